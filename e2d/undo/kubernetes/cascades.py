"""Traces each deletion in Kubernetes back to the one that somebody asked for."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence

from attrs import frozen

from e2d.undo.kubernetes.deletions import (
    GRACE_SECONDS,
    INCIDENT_GAP_SECONDS,
    Deletion,
)
from e2d.undo.kubernetes.keys import CLAIMS, DEFINITIONS, JOBS, SERVICES

type _Index = dict[object, list[Deletion]]


@frozen
class Cascade:
    """
    A requested deletion, with the deletions that Kubernetes derived from it.

    :param deletions: all of them, beginning with the cause.
    """

    cause: Deletion
    deletions: Sequence[Deletion]


def find_cascades(deletions: Sequence[Deletion]) -> list[Cascade]:
    """Group deletions by their cause, unless that is a controller or an undo."""
    index = _index(deletions)
    parents = {gone: next(_parents(gone, index), None) for gone in deletions}
    effects: dict[Deletion, list[Deletion]] = {}
    for deletion in deletions:
        chain = [deletion]
        parent = parents[deletion]
        while parent is not None and parent not in chain:
            chain.append(parent)
            parent = parents[parent]
        cause = chain[-1]
        if cause.is_generated:  # the loss of a declared claim is never routine
            claims = (gone for gone in chain if gone.name.resource == CLAIMS)
            cause = next((gone for gone in claims if not gone.is_generated), cause)
        is_cycle = parent is not None
        if is_cycle or not (cause.is_generated or cause.is_displaced):
            members = effects.setdefault(cause, [cause])
            if deletion is not cause:
                members.append(deletion)
    return [Cascade(cause, members) for cause, members in effects.items()]


def left_to_kubernetes(deletions: Sequence[Deletion]) -> set[Deletion]:
    """
    The deletions that no undo reverses: of derived objects, of what those own, and of
    generated objects other than Jobs two levels below a deleted owner.
    """
    by_uid = {gone.state.uid: gone for gone in deletions if gone.state}
    left = {gone for gone in deletions if gone.is_derived}
    for gone in deletions:
        owner = by_uid.get(gone.owner)
        is_memory = gone.is_generated and gone.name.resource != JOBS
        is_deep = owner and is_memory and owner.owner in by_uid
        if is_deep or (owner and owner.is_derived):
            left.add(gone)
    return left | {gone for gone in deletions if by_uid.get(gone.owner) in left}


def _index(deletions: Iterable[Deletion]) -> _Index:
    """
    Index deletions by the ways in which other objects refer to the deleted one.

    That is its UID or, if it is unreadable, its namespace and name. Some resources are
    also indexed by resource, namespace and name.
    """
    index: _Index = defaultdict(list)
    for deletion in deletions:
        _key, resource, namespace, name = deletion.name
        if deletion.state and deletion.state.is_readable:
            index[deletion.state.uid].append(deletion)
        elif not deletion.is_displaced:  # its name now means the restored object
            index[namespace, name].append(deletion)
        if resource in {b"namespaces", b"minions", DEFINITIONS, SERVICES}:
            index[resource, namespace, name].append(deletion)
    return index


def _parents(deletion: Deletion, index: _Index) -> Iterator[Deletion]:
    """Yield the deletions that may have caused this one, the likeliest first."""
    if deletion.is_displaced:
        return
    _key, resource, namespace, name = deletion.name
    group, _, plural = resource.partition(b"/")
    containers = (
        *index.get((b"namespaces", namespace, namespace), ()),
        *index.get((DEFINITIONS, b"", plural + b"." + group), ()),
    )
    yield from (other for other in containers if _empties(other, deletion))
    if (state := deletion.state) is None:
        return
    if state.owner:
        by_name = index.get((namespace, state.owner_name.encode()), ())
        owners = index.get(state.owner, by_name)
        yield from (owner for owner in owners if _collects(owner, deletion))
    if resource == b"services/endpoints":
        named = index.get((SERVICES, namespace, name), ())
    else:
        named = index.get((b"minions", b"", state.node.encode()), ())
    for other in named:
        if other.began.revision < deletion.began.revision < other.absent_until:
            yield other


def _empties(container: Deletion, deletion: Deletion) -> bool:
    """Whether an object went because its namespace or CRD was terminating."""
    start = 0 if container.is_cut else container.began.revision
    if container is deletion or deletion.began.revision <= start:
        return False
    if container.ended:
        return deletion.began.revision <= container.ended.revision
    # After an undo has removed the mark, the controller ends its pass, and the undo
    # itself deletes the surviving workloads to put them again.
    seconds = GRACE_SECONDS if deletion.is_back else INCIDENT_GAP_SECONDS
    return container.back is None or container.back.is_near(deletion.began, seconds)


def _collects(owner: Deletion, deletion: Deletion) -> bool:
    """Whether an object went with its owner, or a volume with its claim."""
    if owner.back and owner.back.revision <= deletion.began.revision:
        return False
    # `kubectl delete all` deletes pods just before their owners.
    return deletion.began.is_near(owner.began, INCIDENT_GAP_SECONDS)
