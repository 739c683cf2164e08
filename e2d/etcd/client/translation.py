"""Converts between etcd's protobuf messages and e2d's values."""

from __future__ import annotations

from e2d.interfaces import Compare, CompareTarget, Delete, KeyValue, Put
from e2d.model import ClusterID, EtcdMember, EtcdRole, EtcdStatus, MemberID, Revision
from e2d.rpc.methods import Fields, Reply

ALARMS = {1: "NOSPACE", 2: "CORRUPT"}
"""Etcd's alarms by their numbers. ``etcd3`` has a name only for the first."""

_TARGETS = {
    CompareTarget.VERSION: ("VERSION", "version"),
    CompareTarget.MOD_REVISION: ("MOD", "mod_revision"),
    CompareTarget.VALUE: ("VALUE", "value"),
}


def key_value_of(reply: Reply) -> KeyValue:
    """Convert etcd's protobuf message ``KeyValue`` to a `KeyValue`."""
    return KeyValue(
        reply.key,
        reply.value,
        reply.create_revision,
        reply.mod_revision,
        reply.version,
        reply.lease or None,
    )


def member_of(reply: Reply) -> EtcdMember:
    """Convert etcd's protobuf message ``Member`` to an `EtcdMember`."""
    return EtcdMember(
        member_id=MemberID(reply.ID),
        name=reply.name,
        role=_role(reply.isLearner),
        peer_urls=tuple(reply.peerURLs),
        client_urls=tuple(reply.clientURLs),
    )


def status_of(reply: Reply) -> EtcdStatus:
    """Convert etcd's protobuf message ``StatusResponse`` to an `EtcdStatus`."""
    return EtcdStatus(
        cluster_id=ClusterID(reply.header.cluster_id),
        member_id=MemberID(reply.header.member_id),
        leader=MemberID(reply.leader) if reply.leader else None,
        role=_role(reply.isLearner),
        revision=Revision(reply.header.revision),
        raft_term=reply.raftTerm,
        raft_index=reply.raftIndex,
        raft_applied_index=reply.raftAppliedIndex or None,
        version=reply.version,
        db_size_bytes=reply.dbSize,
        db_size_in_use_bytes=reply.dbSizeInUse or None,
        errors=tuple(reply.errors),
    )


def compare_fields(compare: Compare) -> Fields:
    """Convert a transaction's condition to the fields of etcd's ``Compare``."""
    target, name = _TARGETS[compare.target]
    return {
        "key": compare.key,
        "target": target,
        "result": "EQUAL",
        name: compare.operand,
    }


def operation_fields(operation: Put | Delete) -> Fields:
    """Convert a transaction's operation to the fields of etcd's ``RequestOp``."""
    match operation:
        case Put(key, value, lease):
            put = {"key": key, "value": value, "lease": lease or 0}
            return {"request_put": put}
        case Delete(key, range_end):
            delete = {"key": key, "range_end": range_end or b""}
            return {"request_delete_range": delete}


def _role(is_learner: bool) -> EtcdRole:
    return EtcdRole.LEARNER if is_learner else EtcdRole.VOTER
