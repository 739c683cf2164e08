"""
Finds the references that a restore leaves broken, and what Kubernetes then does.

The controllers are in ``pkg/controller``: ``garbagecollector`` for owners,
``volume/persistentvolume`` for ``claimRef``, and ``serviceaccount`` for tokens.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from enum import Enum, auto
from typing import NamedTuple

from e2d.undo.kubernetes.envelope import CLAIM, Envelope, Reference
from e2d.undo.kubernetes.keys import DEFINITIONS
from e2d.undo.kubernetes.objects import Objects
from e2d.undo.kubernetes.routine import is_generated


class Harm(Enum):
    """The ways in which a restore can harm a Kubernetes object, the worst first."""

    ERASED = auto()
    RELEASED = auto()
    DELETED = auto()
    UNBOUND = auto()
    UNUSABLE = auto()
    ADDRESS_TAKEN = auto()
    LEFT_BEHIND = auto()
    SUPERSEDED = auto()
    """
    The restore deletes or replaces the controller that generated this Kubernetes
    object, so the object is garbage-collected. That is no loss.
    """


class Broken(NamedTuple):
    """
    A Kubernetes object that a restore harms through its relation to another object.

    :param other: the other object's etcd key; or its kind and name, if it did not exist
        at the restored revision either.
    :param is_by_write: whether the restore itself deletes or replaces the other object.
    """

    harm: Harm
    key: bytes
    other: bytes
    is_by_write: bool = False


class References:
    """
    Checks the references between Kubernetes objects as they will be after a restore.

    :param written: the etcd keys that the restore puts or deletes.
    """

    def __init__(self, objects: Objects, written: Collection[bytes]) -> None:
        self._objects = objects
        self._written = set(written)
        self._doomed: set[bytes] = set()
        self._after = dict(objects.now)
        for key in written:
            if key in objects.then:
                self._after[key] = objects.then[key]
            else:
                del self._after[key]

    def broken(self) -> Iterator[Broken]:
        """
        Yield the references between Kubernetes objects that a restore leaves broken,
        except for the volumes in `erased`.
        """
        for broken in self._touching(self._written):
            if broken.harm is Harm.ERASED:
                continue
            if broken.other not in self._written:
                yield broken
            elif broken.key not in self._written and broken.other in self._objects.now:
                # Between two restored objects, it was already broken in the past.
                yield self._by_write(broken)
        yield from self._taken_addresses()
        yield from self._left_behind()

    def erased(self) -> list[bytes]:
        """
        The keys of the volumes and volume snapshots that Kubernetes will erase after
        the restore, because they lose their claim, such as a PersistentVolumeClaim.

        That includes claims that will be garbage-collected because their owners are
        gone.
        """
        while True:
            harmed = list(self._touching(self._written | self._doomed))
            doomed = {broken.key for broken in harmed if broken.harm is Harm.DELETED}
            if doomed <= self._doomed:
                break
            self._doomed |= doomed
        self._doomed.clear()
        return sorted(broken.key for broken in harmed if broken.harm is Harm.ERASED)

    def needed_for(self, key: bytes) -> list[bytes]:
        """
        The keys to restore for a Kubernetes object to work: its missing dependencies,
        then itself.
        """
        then = self._objects.then
        keys = [key] if key in then else []
        for needed in keys:
            others = {
                broken.other for broken in self._broken_references(needed, then[needed])
            }
            keys += sorted((others & then.keys()) - self._written - set(keys))
        return keys[::-1]

    def _touching(self, keys: set[bytes]) -> Iterator[Broken]:
        for key, envelope in self._after.items():
            if not self._objects.cluster.is_transient(key):
                for broken in self._broken_references(key, envelope):
                    if key in keys or broken.other in keys:
                        yield broken

    def _by_write(self, broken: Broken) -> Broken:
        envelope = self._after[broken.key]
        is_collected = broken.harm is Harm.DELETED and envelope and envelope.controller
        if is_collected and is_generated(self._objects.cluster, broken.key):
            return broken._replace(harm=Harm.SUPERSEDED)
        return broken._replace(is_by_write=True)

    def _broken_references(
        self, key: bytes, envelope: Envelope | None
    ) -> Iterator[Broken]:
        objects = self._objects
        is_left = envelope and envelope.is_derived and key not in self._written
        for other in () if is_left else objects.cluster.containers(key):
            is_known = other in objects.then or other in objects.now
            is_aggregated = not is_known and DEFINITIONS in other  # it has no CRD
            if not (self._stays(other) or is_aggregated):
                harm = Harm.DELETED if other in self._after else Harm.UNUSABLE
                yield Broken(harm, key, other)
        if envelope is None:
            return
        yield from self._lost(key, envelope)
        if envelope.volume:
            other = objects.cluster.volume_key(envelope.volume)
            volume = self._after.get(other)
            bound = volume.references[len(volume.owners) :] if volume else ()
            if not self._stays(other) or any(
                claim.uid != envelope.uid for claim in bound
            ):
                yield Broken(Harm.UNBOUND, key, other)

    def _lost(self, key: bytes, envelope: Envelope) -> Iterator[Broken]:
        lost = [
            reference
            for reference in envelope.references
            if not self._holds(key, reference)
        ]
        has_owner = set(envelope.owners) - {owner.uid for owner in lost}
        for reference in lost:
            target = self._objects.target(key, reference)
            other = target or f"{reference.kind}/{reference.name}".encode()
            if reference.uid in envelope.owners:
                if not has_owner:
                    yield Broken(Harm.DELETED, key, other)
            elif envelope.kind == "Secret":
                yield Broken(Harm.DELETED, key, other)
            elif not envelope.is_retained:
                yield Broken(Harm.ERASED, key, other)
            elif target:
                yield Broken(Harm.RELEASED, key, other)

    def _stays(self, key: bytes) -> bool:
        envelope = self._after.get(key)
        is_going = key in self._doomed or (envelope and envelope.is_marked)
        return key in self._after and not is_going

    def _holds(self, key: bytes, reference: Reference) -> bool:
        target = self._objects.target(key, reference)
        if target is None or not self._stays(target):
            return False
        if envelope := self._after[target]:
            return envelope.uid == reference.uid
        is_of_same_time = (key in self._written) == (target in self._written)
        return is_of_same_time or target not in self._objects.recreated

    def _taken_addresses(self) -> Iterator[Broken]:
        users: dict[str, bytes] = {}
        for key in sorted(self._after, key=self._written.__contains__):
            envelope = self._after[key]
            for address in envelope.addresses if envelope else ():
                if users.setdefault(address, key) != key and key in self._written:
                    yield Broken(Harm.ADDRESS_TAKEN, key, users[address])

    def _left_behind(self) -> Iterator[Broken]:
        """
        Yield the deleted objects that refer to a restored object, but are neither
        restored themselves nor recreated by a controller.
        """
        objects = self._objects
        for key, envelope in objects.then.items():
            if (
                envelope is None
                or envelope.is_derived
                or key in self._after
                or objects.cluster.is_transient(key)
            ):
                continue
            for reference in envelope.references:
                other = objects.target(key, reference) or b""
                is_back = other not in objects.now or other in objects.recreated
                is_handled = (
                    reference.uid == envelope.controller or reference.kind == CLAIM
                )
                if other in self._written and is_back and not is_handled:
                    yield Broken(Harm.LEFT_BEHIND, key, other)
