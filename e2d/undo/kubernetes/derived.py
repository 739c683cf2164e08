"""Tells what Kubernetes derives by itself: deletions, and objects that it creates."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping

from e2d.undo.kubernetes.envelope import Envelope
from e2d.undo.kubernetes.keys import API_SERVICES, DEFINITIONS, JOBS, PODS
from e2d.undo.kubernetes.objects import UNKNOWN, Objects
from e2d.undo.kubernetes.routine import is_generated

_CONTROLLERS = {
    "DaemonSet",
    "Job",
    "Node",  # of a static pod
    "ReplicaSet",
    "ReplicationController",
    "StatefulSet",
}
"""The built-in kinds that control pods."""

USUALLY_DERIVED = {PODS, b"endpointslices", b"services/endpoints"}


def deleted_with(
    objects: Objects, state: Mapping[bytes, Envelope | None], keys: Iterable[bytes]
) -> set[bytes]:
    """
    The keys, with the objects of ``state`` that Kubernetes deletes after them.

    An object goes with its namespace, its CRD or its last owner, and a volume with its
    claim.
    """
    causes = defaultdict[bytes, list[tuple[bytes, set[bytes]]]](list)
    for key, envelope in state.items():
        for reason in _reasons(objects, key, envelope):
            for other in reason:
                causes[other].append((key, reason))
    deleted = set(keys)
    pending = list(deleted)
    while pending:
        for key, reason in causes.get(pending.pop(), ()):
            if key not in deleted and reason <= deleted:
                deleted.add(key)
                pending.append(key)
    return deleted


def _reasons(
    objects: Objects, key: bytes, envelope: Envelope | None
) -> Iterator[set[bytes]]:
    """Yield each set of objects whose deletion takes this one along."""
    yield from ({container} for container in objects.cluster.containers(key))
    yield objects.owners(key, envelope)
    if envelope and (claim := envelope.erased_with):
        yield {objects.target(key, claim) or UNKNOWN}


def derived(objects: Objects, keys: Collection[bytes]) -> set[bytes]:
    """Pick the objects that a restore of ``keys`` leaves to Kubernetes."""
    state = {key: objects.either(key) for key in keys}
    found = of_api_server(objects, keys)
    for key, envelope in state.items():
        resource = objects.place(key).resource
        is_derived = envelope.is_derived if envelope else resource in USUALLY_DERIVED
        is_memory = is_generated(objects.cluster, key) and resource not in {JOBS, PODS}
        if (
            is_derived
            or objects.cluster.is_transient(key)
            or (is_memory and is_deep(objects, key, keys))
        ):
            found.add(key)
    gone = (key for key in found if not objects.is_intact(key))
    return found | deleted_with(objects, state, gone)


def is_deep(objects: Objects, key: bytes, keys: Collection[bytes]) -> bool:
    """
    Whether a restore of ``keys`` brings back an object's owner, and an owner of that.

    The garbage collector remembers deleted owners (``absentOwnerCache``). If it sees
    the object first, it checks the middle one against that memory, and deletes it.
    """

    def returning_owners(below: bytes) -> list[bytes]:
        owners = objects.owners(below, objects.then.get(below))
        return [
            owner for owner in owners if owner in keys and not objects.is_same(owner)
        ]

    return any(map(returning_owners, returning_owners(key)))


def is_certain(objects: Objects, key: bytes) -> bool:
    """Whether e2d knows what Kubernetes does about a `derived` object."""
    envelope = objects.either(key)
    resource = objects.place(key).resource
    if envelope is None:
        return resource not in USUALLY_DERIVED
    if resource == PODS:
        return bool(envelope.controlling and envelope.controlling.kind in _CONTROLLERS)
    is_transient = objects.cluster.is_transient(key)
    return is_transient or is_generated(objects.cluster, key) or not envelope.owners


def of_api_server(objects: Objects, keys: Collection[bytes]) -> set[bytes]:
    """
    Pick the IPAddresses, and the APIServices of CRDs that are also among ``keys``.

    The API server may take a restored one for leaked and delete it, without creating
    another, even if it was restored in the same transaction as its Service.
    """
    places = {key: objects.place(key) for key in keys}
    groups = {
        name.partition(b".")[2]
        for resource, _, name in places.values()
        if resource == DEFINITIONS
    }
    return {
        key
        for key, (resource, _, name) in places.items()
        if resource == b"ipaddresses"
        or (resource == API_SERVICES and name.partition(b".")[2] in groups)
    }
