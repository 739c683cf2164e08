"""
Writes groups of Kubernetes objects, each whole or not at all, while controllers run.

The keys are read again before each transaction. What Kubernetes did since the preview
is no conflict: a new status, a deletion that went on, or an object that it creates at
once. Any other write is left alone, with its whole group.

Note [Deleted first]
--------------------
The watchers of Kubernetes take a put for an update. So a key with another object is
deleted in a revision of its own, and then put. After an interrupt between the two, the
next run finds a deleted key. Before the delete, the put is sent with a condition that
never holds, to learn whether etcd would refuse its size.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator

from attrs import define, evolve, field

from e2d.cluster.maintenance.prefixes import escape_key
from e2d.interfaces import KeyValue
from e2d.undo.comparison import Comparison, Difference
from e2d.undo.kubernetes.envelope import (
    Envelope,
    has_only_new_status,
    is_marked,
    read_envelope,
)
from e2d.undo.kubernetes.keys import JOBS, NAMESPACES, PODS
from e2d.undo.kubernetes.order import Group, Order, Rank
from e2d.undo.kubernetes.outcomes import Outcomes
from e2d.undo.kubernetes.routine import is_generated
from e2d.undo.kubernetes.status import with_status_of
from e2d.undo.putting_back import (
    MAX_BYTES,
    MAX_OPERATIONS,
    WRITES,
    Fate,
    Writer,
)
from e2d.undo.temporary_files import UndoError

_ATTEMPTS = 10

_EMPTY_REVISION = 1
"""The revision of an empty etcd, at which no key was written."""


@define(eq=False)
class Transactions:
    """
    The transactions of one restore of Kubernetes objects.

    :param deleted_again: the keys that were put and deleted since the preview.
    :ivar saved: the guarded objects, which the comparison may lack.
    :ivar fates: what has become of each key.
    :ivar revisions: when each key was last written.
    :ivar writes: the number of puts and deletes so far.
    :ivar divided: whether etcd's limits have divided a group.
    """

    _writer: Writer
    _order: Order
    _outcomes: Outcomes
    _deleted_again: Container[bytes]
    saved: Comparison = field(factory=Comparison, init=False)
    fates: dict[bytes, Fate] = field(factory=dict, init=False)
    revisions: dict[bytes, int] = field(factory=dict, init=False)
    writes: int = field(default=0, init=False)
    divided: bool = field(default=False, init=False)
    _deleted: set[bytes] = field(factory=set, init=False)

    def planned(self, key: bytes) -> Difference:
        """A key's value to restore, and what the preview has seen there."""
        source = self._order.objects if key in self._order.written else self.saved
        return source.difference(key)

    def fits(self, group: Group) -> bool:
        """Whether etcd's default limits allow a group in one transaction."""
        count = len(group.keys)
        return count == 1 or (
            count <= MAX_OPERATIONS and self._size(group) <= MAX_BYTES
        )

    def _size(self, group: Group) -> int:
        return sum(
            2 * len(key) + len(self.planned(key).was or b"") for key in group.keys
        )

    def batches(self, groups: Iterable[Group]) -> Iterator[list[Group]]:
        """Pack groups into transactions, in their order."""
        batch: list[Group] = []
        count = size = 0
        for group in self._parts(groups):
            more = self._size(group)
            is_full = (
                count + len(group.keys) > MAX_OPERATIONS or size + more > MAX_BYTES
            )
            if batch and is_full:
                yield batch
                batch = []
                count = size = 0
            batch.append(group)
            count += len(group.keys)
            size += more
        if batch:
            yield batch

    def _parts(self, groups: Iterable[Group]) -> Iterator[Group]:
        for group in groups:
            yield from [group] if self.fits(group) else self._parts(_halves(group))

    async def write(self, groups: list[Group]) -> None:
        """
        Write what a batch still lacks.

        :raises UndoError: a CRD, namespace or volume has changed since the preview.
        """
        failure: Fate | None = Fate.RACED
        changes: list[Difference] = []
        for _ in range(_ATTEMPTS):
            groups, changes = await self._changes(groups)
            failure = await self._attempt(changes)
            if failure is not Fate.RACED:
                break
        if failure is None:
            self._record_written(groups, {change.key for change in changes})
        elif half := len(groups) // 2:
            await self.write(groups[:half])
            await self.write(groups[half:])
        elif failure is Fate.RACED or len(groups[0].keys) == 1:
            self._leave(groups[0], groups[0].keys[0], failure)
        else:
            self.divided = True
            for part in _halves(groups[0]):
                await self.write([part])

    async def delete(self, group: Group) -> None:
        """Delete the objects of a late group, which `write` puts back."""
        for part in self._parts([group]):
            for _ in range(_ATTEMPTS):
                now = {key: item async for key, item in self._writer.read(part.keys)}
                if not all(self._is_expected(*pair) for pair in now.items()):
                    self.record(Fate.RACED, group.keys)
                    return
                changes = [self._change(key, now[key]) for key in now if now[key]]
                if await self._delete_first(changes, changes) is not Fate.RACED:
                    break

    def missing(self) -> list[bytes]:
        """The keys that the restore may have deleted, and has not put back."""
        done = {*WRITES.values(), Fate.LOST}
        return sorted(key for key in self._deleted if self.fates.get(key) not in done)

    def record(self, fate: Fate, keys: Iterable[bytes]) -> None:
        """Count keys under an outcome, unless they already have it."""
        for key in keys:
            if self.fates.get(key) is not fate:
                self.fates[key] = fate
                self._writer.done.add(fate, key)

    def _record_written(self, groups: list[Group], changed: set[bytes]) -> None:
        for key in _keys(groups):
            if key in self._order.written:
                self.record(WRITES[self.planned(key).kind], [key])
            elif key in changed or key in self._deleted:
                self.record(Fate.PUT_BACK, [key])

    def _leave(self, group: Group, key: bytes, fate: Fate) -> None:
        if fate is Fate.RACED and group.rank <= Rank.VOLUME:
            raise UndoError(
                f"{escape_key(key)} has changed since the preview, and other objects"
                " may need it: run the same command again, and read its preview"
            )
        self.record(fate, group.keys)

    async def _changes(
        self, groups: list[Group]
    ) -> tuple[list[Group], list[Difference]]:
        """The groups without a conflict, and the writes that they need now."""
        now = {key: item async for key, item in self._writer.read(_keys(groups))}
        ready = []
        changes = []
        for group in groups:
            keys = [key for key in group.keys if not self._is_done(key, now[key])]
            if raced := [key for key in keys if not self._is_expected(key, now[key])]:
                self._leave(group, raced[0], Fate.RACED)
            else:
                ready.append(group)
                changes += [self._change(key, now[key]) for key in keys]
        return ready, changes

    def _is_done(self, key: bytes, item: KeyValue | None) -> bool:
        """Whether a key needs no write."""
        planned = self.planned(key)
        is_guarded = key not in self._order.written
        if item is None or planned.was is None:
            return planned.was is None and (item is None or is_guarded)
        if (item.value, item.lease or 0) == (planned.was, planned.lease or 0):
            return True
        old = read_envelope(planned.was)
        new = read_envelope(item.value)
        is_settled = is_guarded or self.fates.get(key) in WRITES.values()
        if not (old and new):
            return is_settled
        objects = self._order.objects
        # A deletion that was in progress ends by removing the namespace's finalizer.
        if (
            objects.place(key).resource == NAMESPACES
            and new.finalizers < old.finalizers
        ):
            return False
        is_back = old.uid == new.uid and not new.is_marked
        return is_back and (is_settled or not objects.is_intact(key))

    def _is_expected(self, key: bytes, item: KeyValue | None) -> bool:
        """Whether a key is as in the preview, but for the work of Kubernetes."""
        planned = self.planned(key)
        objects = self._order.objects
        if item is None:
            return self._may_be_missing(planned)
        new = read_envelope(item.value)
        if new and new.is_forced_by(read_envelope(planned.was)):
            return False
        if item.value == planned.now or new is None:
            return item.value == planned.now
        known = objects.now.get(key), objects.then.get(key)
        if any(seen and seen.uid == new.uid for seen in known):
            is_going = self._is_going(key, read_envelope(planned.now), new)
            return is_going or has_only_new_status(planned.now, item.value)
        is_automatic = objects.cluster.comes_with_namespace(key) and item.version == 1
        return is_automatic or self._is_memory(key, new)

    def _may_be_missing(self, planned: Difference) -> bool:
        """Whether nobody but Kubernetes or this restore has deleted a missing key."""
        key = planned.key
        objects = self._order.objects
        if key in self._deleted_again:
            old = read_envelope(planned.was)
            is_memory = old is not None and self._is_memory(key, old)
            return is_memory or objects.cluster.comes_with_namespace(key)
        if planned.now is None or key in self._deleted:
            return True
        is_going = key in self._order.endangered or is_marked(planned.now)
        return (is_going or key in objects.recreated) and not self._is_erased(key)

    def _is_memory(self, key: bytes, new: Envelope) -> bool:
        is_controlled = bool(new.controller) and not new.is_work
        return is_controlled and is_generated(self._order.objects.cluster, key)

    def _is_going(self, key: bytes, seen: Envelope | None, new: Envelope) -> bool:
        """Whether Kubernetes would discard a change anyway, or has made it itself."""
        if seen is None:
            return new.is_marked
        is_passing = seen.is_marked or new.is_marked or self._is_memory(key, new)
        return is_passing and seen.is_retained == new.is_retained

    def _is_erased(self, key: bytes) -> bool:
        """Whether the deletion of a volume or claim erases data."""
        objects = self._order.objects
        envelope = objects.now.get(key)
        if envelope and envelope.volume:
            envelope = objects.now.get(objects.cluster.volume_key(envelope.volume))
        return bool(envelope and envelope.erased_with)

    def _change(self, key: bytes, item: KeyValue | None) -> Difference:
        """The write that restores a key from what it holds now."""
        value = (planned := self.planned(key)).was
        if value and self._order.objects.place(key).resource in {JOBS, PODS}:
            old = read_envelope(value)
            new = read_envelope(item.value if item else None)
            if item and old and new and old.uid == new.uid and not new.is_marked:
                value = with_status_of(value, item.value)
            else:
                value = self._outcomes.revived(value)
        if item is None:
            return planned._replace(was=value, now=None, revision=0)
        return planned._replace(was=value, now=item.value, revision=item.mod_revision)

    async def _attempt(self, changes: list[Difference]) -> Fate | None:
        await self._writer.reserve(changes)
        replaced = {change.key for change in changes if self._replaces(change)}
        if replaced:
            # A newer volume must not outlive its claim.
            first = [
                change
                for change in changes
                if change.key in replaced or change.was is None
            ]
            if failure := await self._delete_first(first, changes):
                return failure
            changes = [
                change._replace(revision=0) if change.key in replaced else change
                for change in changes
                if change.was is not None
            ]
        return await self._send(changes)

    def _replaces(self, change: Difference) -> bool:
        if change.was is None or change.now is None:
            return False
        old = read_envelope(change.was)
        new = read_envelope(change.now)
        if old and new:  # kube-scheduler exits if an update changes a pod's node
            return (old.uid, old.node) != (new.uid, new.node)
        return change.key in self._order.objects.recreated

    async def _delete_first(
        self, deleted: list[Difference], put: list[Difference]
    ) -> Fate | None:
        """Delete keys, if etcd accepts the later puts; see Note [Deleted first]."""
        if not deleted:
            return None
        trial = [change._replace(revision=_EMPTY_REVISION) for change in put]
        if await self._writer.attempt(trial) is Fate.TOO_LARGE:
            return Fate.TOO_LARGE
        self._deleted.update(
            change.key for change in deleted
        )  # the answer may get lost
        return await self._send([change._replace(was=None) for change in deleted])

    async def _send(self, changes: list[Difference]) -> Fate | None:
        self.writes += len(changes)
        failure = await self._writer.attempt(changes) if changes else None
        self.revisions.update((change.key, self._writer.revision) for change in changes)
        return failure


def _keys(groups: Iterable[Group]) -> list[bytes]:
    return [key for group in groups for key in group.keys]


def _halves(group: Group) -> list[Group]:
    half = len(group.keys) // 2
    return [evolve(group, keys=keys) for keys in (group.keys[:half], group.keys[half:])]
