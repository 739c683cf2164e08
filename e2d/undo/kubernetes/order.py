"""
Orders and groups the writes of a restore, so that Kubernetes' controllers can run.

Note [Groups]
-------------
The garbage collector deletes a dependant that comes before its owner, and an owner that
comes first creates new ones. So objects that refer to each other by UID are a *group*,
which is written in one transaction. Groups that others need come first: a StatefulSet
that precedes its claim creates an empty one.

Note [Late groups]
------------------
Only a StatefulSet waits for its old pod before it starts a new one. So another workload
is *late* if pods that are stopping have its claims or do its work: it is written when
they are gone. So is every workload of a terminating namespace. Its controller takes a
pod that the namespace refused for created, and waits for it until the workload is
deleted (``NamespaceTerminatingCause`` in ``pkg/controller``).
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator
from enum import IntEnum, auto

from attrs import frozen

from e2d.archive.rows import Selection
from e2d.undo.kubernetes.derived import deleted_with, derived, is_deep
from e2d.undo.kubernetes.envelope import Envelope
from e2d.undo.kubernetes.keys import (
    CLAIMS,
    DEFINITIONS,
    JOBS,
    NAMESPACES,
    PODS,
    VOLUMES,
    WORKLOADS,
)
from e2d.undo.kubernetes.objects import UNKNOWN, Objects
from e2d.undo.kubernetes.routine import MAX_OWNERS_DEEP

_DATA = {b"secrets", b"configmaps"}

type Use = tuple[bytes, str, str]
"""What no two pods may share: a namespace, and the kind and name of something in it."""


class Rank(IntEnum):
    """The order of groups."""

    DEFINITION = auto()
    NAMESPACE = auto()
    VOLUME = auto()
    OTHER = auto()
    CUSTOM = auto()
    UNREAD = auto()
    """An encrypted Secret follows its likely owners."""
    WORKLOAD = auto()
    DEPENDANT = auto()
    WEBHOOK = auto()
    REMOVED = auto()


_RANKS = {
    DEFINITIONS: Rank.DEFINITION,
    NAMESPACES: Rank.NAMESPACE,
    **dict.fromkeys((CLAIMS, *VOLUMES), Rank.VOLUME),
    **dict.fromkeys((b"statefulsets", *WORKLOADS), Rank.WORKLOAD),
    **dict.fromkeys(
        (b"controllerrevisions", b"replicasets", JOBS, PODS), Rank.DEPENDANT
    ),
    b"mutatingwebhookconfigurations": Rank.WEBHOOK,
    b"validatingwebhookconfigurations": Rank.WEBHOOK,
}


@frozen(eq=False)
class Group:
    """
    The objects of one transaction; see Note [Groups] and Note [Late groups].

    :param keys: owners first, in case the group has to be divided.
    :param uses: what its pods used.
    """

    rank: Rank
    keys: tuple[bytes, ...]
    is_late: bool = False
    uses: frozenset[Use] = frozenset()


def uses_of(objects: Objects, key: bytes, envelope: Envelope) -> set[Use]:
    """What a pod or Job must not share with a pod that is stopping."""
    _, namespace, name = objects.place(key)
    uses = {(namespace, "claim", claim) for claim in envelope.claims}
    if envelope.kind in {"Job", "Pod"}:
        uses.add((namespace, envelope.kind, name.decode(errors="replace")))
    if (owner := envelope.controlling) and owner.kind == "Job":
        uses.add((namespace, owner.kind, owner.name))
    return uses


class Order:
    """
    The groups of a restore.

    :param written: the objects that it puts or deletes.
    :ivar terminating: the namespaces whose deletion it calls off.
    :ivar endangered: the existing objects that Kubernetes may still delete because of
        the deletions that are undone.
    :ivar guarded: those of them that are written only if that happens.
    :ivar abandoned: the UIDs of the objects that are replaced, or lose their owners.
    :ivar work: the unfinished Jobs and pods that may have to start again.
    """

    def __init__(
        self, objects: Objects, written: Collection[bytes], selection: Selection
    ) -> None:
        self.objects = objects
        self.written = set(written)
        self._lost = {
            key for key in written if key in objects.then and not objects.is_intact(key)
        }
        marked = set(filter(objects.is_same, self._lost))
        self.terminating = {
            name
            for resource, _, name in map(objects.place, marked)
            if resource == NAMESPACES
        }
        causes = marked | (self._lost - objects.now.keys())
        self.endangered = (
            deleted_with(objects, objects.now, causes) & objects.now.keys()
        )
        others = self.endangered - self.written - derived(objects, self.endangered)
        self.guarded = {
            key
            for key in filter(selection.has, others - objects.recreated)
            if not objects.is_marked(key)
        }
        replaced = {
            key
            for key in objects.recreated & self.written
            if objects.place(key).resource not in {DEFINITIONS, NAMESPACES}
        }
        going = deleted_with(objects, objects.now, {UNKNOWN, *replaced})
        self.abandoned = {new.uid for new in map(objects.now.get, going) if new}
        self._keys = self.written | self.guarded
        self.work = sorted(
            key
            for key in self._lost | self.guarded
            if (old := objects.either(key)) and old.is_work and not old.is_finished
        )
        self.groups = self._groups()

    def risks(self) -> Iterator[tuple[bytes, str]]:
        """Yield the objects for which no order is safe, each with the reason."""
        objects = self.objects
        for group in self.groups:
            if group.uses and not group.is_late:
                yield group.keys[0], "must start no pod until its old ones are gone"
        late = {key for group in self.groups if group.is_late for key in group.keys}
        for key in sorted(self._lost | self.endangered):
            resource, namespace, _ = objects.place(key)
            is_stuck = namespace in self.terminating and key not in late
            if is_stuck and resource in WORKLOADS - {JOBS, PODS}:
                yield key, "may start no pods until its controller is restarted"
            elif key not in self.written or len(self.written) == 1:
                continue
            elif is_deep(objects, key, self.written):
                yield key, "has an owner whose own owner was deleted too"
            elif objects.either(key) is None and resource not in _DATA:
                yield key, "cannot be read, so its owners are not known"

    def is_exposed(self, key: bytes) -> bool:
        """Whether a deletion in progress may take an object after it is written."""
        return not self.endangered.isdisjoint(
            [key, *self.objects.cluster.containers(key)]
        )

    def runs_once(self, key: bytes) -> bool:
        """Whether a key had a running pod that ends when its containers have ended."""
        old = self.objects.either(key)
        return bool(old and old.may_run and old.is_work)

    def forced(self) -> list[bytes]:
        """The pods that a write would end behind their kubelet's back."""
        objects = self.objects
        pods = (key for key in self.written if objects.place(key).resource == PODS)
        return sorted(
            key
            for key in objects.now.keys() & pods
            if not (objects.is_marked(key) and key in objects.then)  # it is waited for
            if (pod := objects.now[key]) is None
            or pod.is_forced_by(objects.then.get(key))
        )

    def rivals(self) -> list[bytes]:
        """The newer pods that stay, and have a claim of a workload that comes back."""
        objects = self.objects
        uses = {use for group in self.groups for use in group.uses}
        known = {old.uid for old in objects.then.values() if old} | self.abandoned
        return sorted(
            key
            for key, pod in objects.now.items()
            if pod and pod.may_run and not pod.is_marked
            if known.isdisjoint([pod.uid, pod.controller])
            and uses & uses_of(objects, key, pod)
        )

    def _groups(self) -> list[Group]:
        late = self._late()
        members = {key: [key] for key in self._keys}
        for key, other in self._bonds(late):
            if other in members and members[key] is not members[other]:
                smaller, larger = sorted((members[key], members[other]), key=len)
                larger += smaller
                members.update(dict.fromkeys(smaller, larger))
        distinct = {id(keys): keys for keys in members.values()}
        groups = [self._group(keys, late) for keys in distinct.values()]
        return sorted(groups, key=lambda group: (group.rank, group.keys))

    def _group(self, keys: list[bytes], late: dict[bytes, set[Use]]) -> Group:
        ranks = {key: self._rank(key) for key in keys}
        put = set(ranks.values()) - {Rank.REMOVED} or {Rank.REMOVED}
        rank = min(put) if min(put) <= Rank.NAMESPACE else max(put)
        keys.sort(
            key=lambda key: (
                self.objects.cluster.comes_with_namespace(key),
                len(self._chain(key)),
                ranks[key],
                key,
            )
        )
        return Group(
            rank,
            tuple(keys),
            is_late=any(key in late for key in keys)
            and not any(map(self._must_stay, keys)),
            uses=frozenset(use for key in keys for use in late.get(key, ())),
        )

    def _must_stay(self, key: bytes) -> bool:
        """Whether deleting an object loses data, or what no second run puts back."""
        if key in self.endangered and self._rank(key) <= Rank.VOLUME:
            return True
        old = self.objects.then.get(key)
        new = self.objects.now.get(key)
        is_newer = new is not None and (old is None or old.generation != new.generation)
        is_memory = self.objects.place(key).resource == b"replicasets" and bool(
            new and new.controller
        )
        return key in self.guarded and is_newer and not is_memory

    def _rank(self, key: bytes) -> Rank:
        resource = self.objects.place(key).resource
        if key in self.written and key not in self.objects.then:
            return Rank.REMOVED
        if resource in _RANKS:
            return _RANKS[resource]
        if b"." in resource:
            return Rank.CUSTOM
        return Rank.OTHER if self.objects.either(key) else Rank.UNREAD

    def _bonds(self, late: Collection[bytes]) -> Iterator[tuple[bytes, bytes | None]]:
        """Yield the pairs of objects that belong in one transaction."""
        objects = self.objects
        for key in self._keys.difference(late):
            for envelope in filter(None, (objects.then.get(key), objects.now.get(key))):
                for reference in envelope.references:
                    yield key, objects.target(key, reference)
            if objects.cluster.comes_with_namespace(key):
                yield key, next(objects.cluster.containers(key), None)
        yield from self._possible_bonds()

    def _possible_bonds(self) -> Iterator[tuple[bytes, bytes]]:
        """Pair encrypted Secrets with the custom resources that may own them."""
        suspects = defaultdict[bytes, list[bytes]](list)
        for key in self._lost:
            resource, namespace, name = self.objects.place(key)
            is_secret = resource in _DATA and self.objects.either(key) is None
            is_suspect = is_secret or self._rank(key) is Rank.CUSTOM
            if is_suspect and not name.startswith(b"sh.helm.release."):
                suspects[namespace].append(key)
        for keys in suspects.values():
            if len(set(map(self._rank, keys))) > 1:
                yield from ((keys[0], key) for key in keys)

    def _chain(self, key: bytes) -> list[bytes]:
        """An object, its controller or what it is bound to, and so on."""
        chain = [key]
        for _ in range(MAX_OWNERS_DEEP):
            envelope = self.objects.either(chain[-1])
            if envelope is None or not envelope.references:
                break
            reference = envelope.controlling or envelope.references[0]
            if (above := self.objects.target(chain[-1], reference)) is None:
                break
            chain.append(above)
        return chain

    def _late(self) -> dict[bytes, set[Use]]:
        """The top objects of the late workloads, with what their pods used."""
        objects = self.objects
        workloads = {
            key
            for key in self._lost | (self.endangered & self._keys)
            if objects.place(key).resource in WORKLOADS and objects.either(key)
        }
        uses = defaultdict[bytes, set[Use]](set)
        for key in objects.then.keys() | objects.now.keys():
            envelope = objects.either(key)
            if envelope and (key in workloads or envelope.claims):
                above = [owner for owner in self._chain(key) if owner in workloads]
                if above:
                    uses[above[-1]] |= uses_of(objects, key, envelope)
        in_use = {
            use
            for key, pod in objects.now.items()
            if pod and pod.kind == "Pod"
            for use in uses_of(objects, key, pod)
        }
        return {
            key: used
            for key, used in uses.items()
            if objects.place(key).namespace in self.terminating
            or used & in_use
            or self.runs_once(key)
            or (used and key in objects.recreated)
        }
