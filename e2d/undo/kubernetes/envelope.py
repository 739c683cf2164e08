"""
Reads the metadata of a Kubernetes object in etcd, which is the same for all kinds.

The formats are those of https://kubernetes.io/docs/reference/using-api/api-concepts/.
The numbers of fields are from ``generated.proto`` in apimachinery's ``pkg/runtime`` and
``pkg/apis/meta/v1``, and in ``core/v1`` and ``batch/v1`` of the API.
"""

from __future__ import annotations

import json
from contextlib import suppress
from functools import lru_cache
from itertools import chain
from operator import attrgetter
from typing import Any, NamedTuple

from e2d.archive.bbolt.reader import BboltError
from e2d.archive.rows import read_fields

MAX_BYTES = 4 * 1024 * 1024
"""The size of the largest value that is parsed. Kubernetes accepts 3 MiB."""

MAX_DEPTH = 200
CLAIM = "PersistentVolumeClaim"
SUCCEEDED = "Succeeded"
FAILED = "Failed"

PROTOBUF = b"k8s\0"
_CBOR = b"\xd9\xd9\xf7"

type _Fields = dict[int, tuple[str, Any]]
"""
A protobuf schema: each field's name and type, by number.

A list means repeated. The fields of a message without a name belong to its parent.
"""

_REFERENCE: _Fields = {1: ("kind", str), 3: ("name", str), 4: ("uid", str)}
_MANAGER: _Fields = {
    1: ("manager", str),
    4: ("time", {1: ("seconds", int)}),
    8: ("subresource", str),
}
_METADATA: _Fields = {
    2: ("generateName", str),
    5: ("uid", str),
    7: ("generation", int),
    9: ("deletionTimestamp", bytes),
    11: ("labels", [{1: ("key", str), 2: ("value", str)}]),
    12: ("annotations", [{1: ("key", str), 2: ("value", str)}]),
    13: ("ownerReferences", [{**_REFERENCE, 6: ("controller", int)}]),
    14: ("finalizers", [str]),
    17: ("managedFields", [_MANAGER]),
}
_MARK: _Fields = {2: ("", {1: ("", {9: _METADATA[9]})})}
"""Only the ``deletionTimestamp`` of a stored object."""

_POLICY = "persistentVolumeReclaimPolicy"
_MOUNTED = "persistentVolumeClaim"
_SPECS: dict[str, _Fields] = {
    CLAIM: {3: ("volumeName", str)},
    "PersistentVolume": {
        4: ("claimRef", {**_REFERENCE, 2: ("namespace", str)}),
        5: (_POLICY, str),
    },
    "Deployment": {1: ("replicas", int)},
    "StatefulSet": {1: ("replicas", int)},
    "Namespace": {1: ("finalizers", [str])},
    "Job": {
        1: ("parallelism", int),
        2: ("completions", int),
        8: ("ttlSecondsAfterFinished", int),
        9: ("completionMode", str),
    },
    "Pod": {
        1: ("volumes", [{2: ("", {10: (_MOUNTED, {1: ("claimName", str)})})}]),
        3: ("restartPolicy", str),
        4: ("terminationGracePeriodSeconds", int),
        10: ("nodeName", str),
    },
    "Service": {
        1: ("ports", [{5: ("nodePort", int)}]),
        12: ("healthCheckNodePort", int),
        18: ("clusterIPs", [str]),
    },
}
_CONDITIONS = ("conditions", [{1: ("type", str), 2: ("status", str)}])
_STATUSES: dict[str, _Fields] = {
    "Job": {1: _CONDITIONS},
    "Pod": {1: ("phase", str), 2: _CONDITIONS, 9: ("qosClass", str)},
}
_OUTCOMES = {"Complete": SUCCEEDED, SUCCEEDED: SUCCEEDED, FAILED: FAILED}
"""The conditions of a finished Job, and the phases of a finished pod."""

_MANAGED_BY = {
    ("endpoints.kubernetes.io/managed-by", "endpoint-controller"),
    ("endpointslice.kubernetes.io/managed-by", "endpointslice-controller.k8s.io"),
    (
        "endpointslice.kubernetes.io/managed-by",
        "endpointslicemirroring-controller.k8s.io",
    ),
}
"""https://kubernetes.io/docs/reference/labels-annotations-taints/"""

_ENDPOINTS_MANAGERS = {"kube-controller-manager", "k3s", "kubelite"}
"""Before Kubernetes 1.33, only the field manager shows who keeps Endpoints."""

_MANAGED = ("time", "manager", "subresource")
_ACCOUNT = "kubernetes.io/service-account."

_TRUE = 0xF5
_BYTES = 2
_TEXT = 3
_ARRAY = 4
_MAP = 5
_TAG = 6
_ARGUMENT_BYTES = {**dict.fromkeys(range(24), 0), 24: 1, 25: 2, 26: 4, 27: 8}
"""
The size of a CBOR item's argument, by the low five bits of its first byte.

RFC 8949, section 3. Kubernetes writes no indefinite lengths.
"""


class Reference(NamedTuple):
    """A reference from one Kubernetes object to another, such as to its owner."""

    kind: str
    name: str
    uid: str
    namespace: str = ""

    def may_be_in(self, resource: bytes) -> bool:
        """
        Whether a resource's name looks like the plural of the referenced object's kind.
        """
        # The plural may change the last letter, as in "policies".
        stem = "minion" if self.kind == "Node" else self.kind.lower()[:-1]
        return b"/" + stem.encode() in b"/" + resource


class FieldManager(NamedTuple):
    """
    An entry of a Kubernetes object's ``managedFields``.

    Its time is in whole seconds, and serves only for sorting.
    """

    time: str
    name: str
    subresource: str


class Envelope(NamedTuple):
    """
    The metadata of a Kubernetes object that matters for undoing deletions.

    The object's name and namespace are in its etcd key.

    :param owners: the UIDs of the object's owners.
    :param is_marked: whether it has a ``deletionTimestamp``.
    :param volume: the volume that a PersistentVolumeClaim is bound to; else empty.
    :param controller: the UID of the controlling owner; else empty.
    :param managers: its field managers, the newest last.
    :param references: the owners, and then the object that this one is bound to.
    :param node: the node that a pod is assigned to.
    :param addresses: the cluster IPs and node ports of a service.
    :param is_stopped: whether it is scaled to zero, or is a release that Helm
        uninstalls.
    :param is_retained: whether the data of a volume or snapshot outlives its claim.
    :param is_derived: whether a controller derives it from what runs now.
    :param outcome: `SUCCEEDED` or `FAILED` for a finished Job or pod; else empty.
    :param is_disrupted: whether Kubernetes ends a pod, as when its node is deleted.
    :param expires: whether it is a Job with a time to live.
    :param is_work: whether it is a Job, or a pod that runs to completion.
    :param claims: the names of the claims that a pod mounts.
    :param grace_seconds: how long a pod may take to stop.
    """

    kind: str
    uid: str
    owners: tuple[str, ...]
    is_marked: bool
    volume: str
    controller: str = ""
    managers: tuple[FieldManager, ...] = ()
    references: tuple[Reference, ...] = ()
    node: str = ""
    addresses: tuple[str, ...] = ()
    is_stopped: bool = False
    finalizers: int = 0
    generation: str = ""
    is_retained: bool = False
    has_generated_name: bool = False
    is_derived: bool = False
    outcome: str = ""
    is_disrupted: bool = False
    expires: bool = False
    is_work: bool = False
    claims: tuple[str, ...] = ()
    grace_seconds: int = 0

    @property
    def is_finished(self) -> bool:
        """Whether this Job or pod has succeeded or failed."""
        return bool(self.outcome)

    @property
    def may_run(self) -> bool:
        """Whether a kubelet may have containers of this pod running."""
        return bool(self.node) and not self.outcome

    def is_forced_by(self, other: Envelope | None) -> bool:
        """Whether putting ``other`` here would end or revive a pod that may run."""
        if other is None:
            return self.may_run
        is_same = (self.uid, self.node) == (other.uid, other.node)
        return self.may_run and (self.is_marked or not is_same)

    @property
    def edits(self) -> tuple[FieldManager, ...]:
        """The field managers, except those of the status."""
        return tuple(entry for entry in self.managers if entry.subresource != "status")

    @property
    def controlling(self) -> Reference | None:
        """The reference to the controlling owner."""
        if not self.controller:
            return None
        return self.references[self.owners.index(self.controller)]

    @property
    def erased_with(self) -> Reference | None:
        """
        The object, such as a PersistentVolumeClaim, whose deletion makes Kubernetes
        delete this volume or volume snapshot; None if there is none.
        """
        if self.kind == "Secret" or self.is_retained:
            return None
        bound = self.references[len(self.owners) :]  # the owners come first
        return bound[0] if bound else None


@lru_cache(maxsize=4)  # several checks in a row look at the same past and present value
def read_envelope(value: bytes | None) -> Envelope | None:
    """Parse a Kubernetes object's metadata; None if absent, encrypted or malformed."""
    if value is None or len(value) > MAX_BYTES:
        return None
    try:
        envelope = _from_document(read_document(value))
    except (
        AttributeError,
        BboltError,
        LookupError,
        OverflowError,
        RecursionError,
        TypeError,
        ValueError,
    ):
        return None
    texts = chain((envelope.kind, envelope.uid, envelope.volume), *envelope.references)
    is_valid = all(isinstance(text, str) and text.isprintable() for text in texts)
    return envelope if is_valid else None


def read_document(value: bytes) -> Any:  # noqa: ANN401 - JSON
    """Decode a value that `read_envelope` accepts; of protobuf, the known fields."""
    if value.startswith(PROTOBUF):
        return _read_protobuf(value.removeprefix(PROTOBUF))
    if value.startswith(_CBOR):
        return _read_cbor(value, 0, MAX_DEPTH)[0]
    return json.loads(value)


def is_marked(value: bytes | None) -> bool:
    """
    Whether an etcd value is known to hold a Kubernetes object that is marked for
    deletion.
    """
    envelope = read_envelope(value) if value and _may_be_marked(value) else None
    return envelope is not None and envelope.is_marked


def _may_be_marked(value: bytes) -> bool:
    """Look for a ``deletionTimestamp``, which is much cheaper than to read it all."""
    if not value.startswith(PROTOBUF):
        return b"deletionTimestamp" in value
    with suppress(BboltError, TypeError):  # then `read_envelope` decides
        return len(value) <= MAX_BYTES and bool(_decode(value[len(PROTOBUF) :], _MARK))
    return True


def was_marked_since(was: bytes | None, now: bytes | None) -> bool:
    """Whether two values are the same Kubernetes object, newly marked for deletion."""
    old = read_envelope(was)
    new = read_envelope(now)
    if old is None or new is None:
        return False
    return old.uid == new.uid and new.is_marked and not old.is_marked


def has_only_new_status(was: bytes | None, now: bytes | None) -> bool:
    """Whether two values are known to differ only by updates of the status."""
    old = read_envelope(was)
    new = read_envelope(now)
    if old is None or new is None or new.edits == new.managers:
        return False
    compared = attrgetter("uid", "generation", "edits", "is_marked", "is_retained")
    return compared(old) == compared(new)


def _from_document(document: Any) -> Envelope:  # noqa: ANN401 - JSON
    kind = document["kind"]
    metadata = document["metadata"]
    group = document.get("apiVersion", "").rpartition("/")[0]
    is_core = kind in _SPECS and group in {"", "batch"}
    spec = document.get("spec") if is_core or kind == "VolumeSnapshotContent" else None
    spec = spec if isinstance(spec, dict) else {}
    owners = metadata.get("ownerReferences") or ()
    bound = spec.get("claimRef") or spec.get("volumeSnapshotRef") or {}
    if kind == "Secret":
        annotations = metadata.get("annotations") or {}
        bound = {name: annotations.get(_ACCOUNT + name, "") for name in ("name", "uid")}
        bound["kind"] = "ServiceAccount"
    ports = [port.get("nodePort") for port in spec.get("ports") or ()]
    addresses = [*spec.get("clusterIPs", ()), *ports, spec.get("healthCheckNodePort")]
    states = _states(document) if is_core and kind in _STATUSES else []
    mounted = (volume.get(_MOUNTED) for volume in spec.get("volumes") or ())
    managers = (
        FieldManager(*(str(entry.get(name, "")) for name in _MANAGED))
        for entry in metadata.get("managedFields") or ()
    )
    return Envelope(
        kind=kind,
        uid=metadata["uid"],
        owners=tuple(owner["uid"] for owner in owners),
        is_marked=bool(metadata.get("deletionTimestamp")),
        volume=spec.get("volumeName", ""),
        controller=next(
            (owner["uid"] for owner in owners if owner.get("controller")), ""
        ),
        managers=tuple(sorted(managers)),
        references=tuple(
            Reference(*(other.get(name, "") for name in Reference._fields))
            for other in ([*owners, bound] if bound.get("uid") else owners)
        ),
        node=spec.get("nodeName", ""),
        addresses=tuple(
            str(address) for address in addresses if address and address != "None"
        ),
        is_retained=spec.get(_POLICY, spec.get("deletionPolicy")) == "Retain",
        is_stopped=_is_stopped(document),
        finalizers=sum(len(part.get("finalizers") or ()) for part in (metadata, spec)),
        generation=str(metadata.get("generation", "")),
        has_generated_name=bool(metadata.get("generateName")),
        is_derived=_is_derived(kind, group, metadata),
        outcome=next((_OUTCOMES[state] for state in states if state in _OUTCOMES), ""),
        is_disrupted="DisruptionTarget" in states,
        expires="ttlSecondsAfterFinished" in spec,
        is_work=is_core
        and (kind == "Job" or spec.get("restartPolicy", "Always") != "Always"),
        claims=tuple(str(claim["claimName"]) for claim in mounted if claim),
        grace_seconds=int(spec.get("terminationGracePeriodSeconds", 0)),
    )


def _is_derived(kind: str, group: str, metadata: dict[str, Any]) -> bool:
    if kind == "Pod":
        owners = metadata.get("ownerReferences") or ()
        return any(owner.get("controller") for owner in owners)
    if kind in {"Endpoints", "EndpointSlice"}:
        labels = (metadata.get("labels") or {}).items()
        managers = {
            entry.get("manager") for entry in metadata.get("managedFields") or ()
        }
        return bool(_MANAGED_BY & labels or _ENDPOINTS_MANAGERS & managers)
    return kind == "VolumeAttachment" and group in {"", "storage.k8s.io"}


def _states(document: dict[str, Any]) -> list[str]:
    """The phase of a pod or Job, and the conditions that hold."""
    status = document.get("status") or {}
    conditions = status.get("conditions") or ()
    holding = (entry["type"] for entry in conditions if entry["status"] == "True")
    return [status.get("phase", ""), *holding]


def _is_stopped(document: object) -> bool:
    match document:
        case {"spec": {"replicas": 0}}:
            return True
        case {"metadata": {"labels": {"owner": "helm", "status": "uninstalling"}}}:
            return True
        case _:
            return False


def _read_protobuf(message: bytes) -> dict[str, Any]:
    """Decode the known fields of a Kubernetes object from protobuf to its JSON form."""
    outer = _decode(message, {1: ("type", {2: ("kind", str)}), 2: ("raw", bytes)})
    kind = outer["type"]["kind"]
    fields: _Fields = {1: ("metadata", _METADATA)}
    if kind in _SPECS:
        fields[2] = ("spec", _SPECS[kind])
    if kind in _STATUSES:
        fields[3] = ("status", _STATUSES[kind])
    inner = _decode(outer["raw"], fields)
    metadata = inner["metadata"]
    for name in ("annotations", "labels"):
        metadata[name] = {pair["key"]: pair["value"] for pair in metadata.get(name, ())}
    return {"kind": kind, **inner}


def _decode(message: bytes, fields: _Fields) -> dict[str, Any]:
    """Decode the listed fields of a protobuf message, and skip the others."""
    decoded: dict[str, Any] = {}
    value: Any  # one of the wrong type raises an error that `read_envelope` catches
    for number, value in read_fields(message):
        name, form = fields.get(number, ("", None))
        if isinstance(form, list):
            decoded.setdefault(name, []).append(_convert(value, form[0]))
        elif name:
            decoded[name] = _convert(value, form)
        elif form:
            decoded |= _decode(value, form)
    return decoded


def _convert(value: bytes, form: object) -> object:
    if isinstance(form, dict):
        return _decode(value, form)
    return value.decode(errors="replace") if form is str else value


def _read_cbor(data: bytes, at: int, depth: int) -> tuple[object, int]:
    """
    Decode the CBOR item at an offset; return it and the offset after it.

    Floats, false and the like become None.
    """
    if data[at] == _TRUE:
        return True, at + 1
    kind, short = divmod(data[at], 32)
    width = _ARGUMENT_BYTES[short]
    at = at + 1
    size = int.from_bytes(data[at : at + width]) if width else short
    at = at + width
    is_string = kind in {_BYTES, _TEXT}  # Kubernetes writes its strings as bytes
    if not depth or at + (size if is_string else 0) > len(data):
        raise ValueError("too deep, or cut off")
    if is_string:
        return data[at : at + size].decode(errors="replace"), at + size
    if kind == _TAG:
        return _read_cbor(data, at, depth - 1)
    if kind not in {_ARRAY, _MAP}:
        return None if kind else size, at
    items = []
    for _ in range(2 * size if kind == _MAP else size):
        item, at = _read_cbor(data, at, depth - 1)
        items.append(item)
    if kind == _MAP:
        return dict(zip(items[::2], items[1::2], strict=True)), at
    return items, at
