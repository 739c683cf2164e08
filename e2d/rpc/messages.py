"""
The classes of etcd's protobuf messages: those of ``etcd3``, or newer ones.

Importing this module loads gRPC and protobuf. Only `e2d.rpc.channel` imports
it, and late.

Note [Newer messages]
---------------------
The ``.proto`` files of ``etcd3`` are those of etcd 3.2, without learners, linearizable
member lists and what 3.4 added to the status. The few messages that changed since then
are defined here with protobuf's run-time descriptors. Only the numbers of the fields
are sent, so the name of the package does not matter. The descriptors have a pool of
their own and can't clash with those of ``etcd3``.

Note [Events as columns]
------------------------
If a field that is not repeated occurs many times, protobuf merges its messages, and
joins their repeated fields. So a watch's events can be decoded as one list for each
field, without a Python object for each event. Zeros are not sent, so the lists of types
and leases only tell whether there are any deletes or leases.
"""

from __future__ import annotations

from etcd3 import etcdrpc
from google.protobuf import message_factory
from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool

from e2d.rpc.methods import Reply

_PACKAGE = "e2d.etcd"
_TYPES = {
    "bool": FieldDescriptorProto.TYPE_BOOL,
    "bytes": FieldDescriptorProto.TYPE_BYTES,
    "int64": FieldDescriptorProto.TYPE_INT64,
    "string": FieldDescriptorProto.TYPE_STRING,
    "uint64": FieldDescriptorProto.TYPE_UINT64,
}

# For each message: field name -> (number, type); "*" before the type means repeated.
_FIELDS: dict[str, dict[str, tuple[int, str]]] = {
    "ResponseHeader": {
        "cluster_id": (1, "uint64"),
        "member_id": (2, "uint64"),
        "revision": (3, "int64"),
        "raft_term": (4, "uint64"),
    },
    "Member": {
        "ID": (1, "uint64"),
        "name": (2, "string"),
        "peerURLs": (3, "*string"),
        "clientURLs": (4, "*string"),
        "isLearner": (5, "bool"),
    },
    "MemberAddRequest": {"peerURLs": (1, "*string"), "isLearner": (2, "bool")},
    "MemberAddResponse": {"header": (1, "ResponseHeader"), "member": (2, "Member")},
    "MemberPromoteRequest": {"ID": (1, "uint64")},
    "MemberPromoteResponse": {"header": (1, "ResponseHeader")},
    "MemberListRequest": {"linearizable": (1, "bool")},
    "MemberListResponse": {"header": (1, "ResponseHeader"), "members": (2, "*Member")},
    "StatusResponse": {
        "header": (1, "ResponseHeader"),
        "version": (2, "string"),
        "dbSize": (3, "int64"),
        "leader": (4, "uint64"),
        "raftIndex": (5, "uint64"),
        "raftTerm": (6, "uint64"),
        "raftAppliedIndex": (7, "uint64"),
        "errors": (8, "*string"),
        "dbSizeInUse": (9, "int64"),
        "isLearner": (10, "bool"),
    },
    "LeaseStatus": {"ID": (1, "int64")},
    "LeaseLeasesRequest": {},
    "LeaseLeasesResponse": {
        "header": (1, "ResponseHeader"),
        "leases": (2, "*LeaseStatus"),
    },
    "AuthStatusRequest": {},
    "AuthStatusResponse": {"authRevision": (3, "uint64")},
    "WatchCreateRequest": {
        "key": (1, "bytes"),
        "range_end": (2, "bytes"),
        "start_revision": (3, "int64"),
        "prev_kv": (6, "bool"),
        "fragment": (8, "bool"),
    },
    "WatchCancelRequest": {"watch_id": (1, "int64")},
    "WatchRequest": {
        "create_request": (1, "WatchCreateRequest"),
        "cancel_request": (2, "WatchCancelRequest"),
    },
    # Two views of a WatchResponse: see Note [Events as columns].
    "EventRows": {"type": (1, "*int64"), "kv": (2, "*bytes")},
    "WatchRows": {
        "canceled": (4, "bool"),
        "compact_revision": (5, "int64"),
        "cancel_reason": (6, "string"),
        "fragment": (7, "bool"),
        "events": (11, "EventRows"),
    },
    "RowNumbers": {"mod_revision": (3, "*int64"), "lease": (6, "*int64")},
    "EventNumbers": {"kv": (2, "RowNumbers")},
    "WatchNumbers": {"events": (11, "EventNumbers")},
}


def message_class(name: str) -> Reply:
    """
    The class of one of etcd's messages.

    :param name: as in etcd's ``rpc.proto``.
    """
    return _own_classes[name] if name in _own_classes else getattr(etcdrpc, name)


def _describe(descriptor: FieldDescriptorProto, number: int, kind: str) -> None:
    repeated = kind.startswith("*")
    kind = kind.removeprefix("*")
    descriptor.number = number
    descriptor.label = (
        FieldDescriptorProto.LABEL_REPEATED
        if repeated
        else FieldDescriptorProto.LABEL_OPTIONAL
    )
    if kind in _TYPES:
        descriptor.type = _TYPES[kind]
    else:
        descriptor.type = FieldDescriptorProto.TYPE_MESSAGE
        descriptor.type_name = f".{_PACKAGE}.{kind}"


def _build() -> dict[str, Reply]:
    file = FileDescriptorProto(name="e2d/etcd.proto", package=_PACKAGE, syntax="proto3")
    for name, fields in _FIELDS.items():
        message = file.message_type.add(name=name)
        for field_name, (number, kind) in fields.items():
            _describe(message.field.add(name=field_name), number, kind)
    pool = DescriptorPool()
    pool.Add(file)
    return {
        name: _class_of(pool.FindMessageTypeByName(f"{_PACKAGE}.{name}"), pool)
        for name in _FIELDS
    }


def _class_of(descriptor: Reply, pool: DescriptorPool) -> Reply:
    try:
        make = message_factory.GetMessageClass
    except AttributeError:  # protobuf before 4.22, as Debian 13 has it
        factory: Reply = message_factory.MessageFactory(pool)
        return factory.GetPrototype(descriptor)
    return make(descriptor)


_own_classes = _build()
