"""
Notices that backups have vanished from the store.

Note [Vanished or pruned]
-------------------------
The record of each snapshot in etcd comes with an `Inventory` of the store. A backup of
that list has vanished if it is gone although the retention still keeps it: both the
retention of this node, and that of the node which wrote the list. ``e2d snapshot
prune`` may have any retention and no etcd, so it names in the store what it removes.
e2d 1.1 does neither. After its snapshots only the loss of all older ones counts.

A loss does not expire. The list stays as it is until a lost backup has returned, and
none that the retention keeps is missing.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from operator import lt

from attrs import astuple, define, evolve, field

from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from e2d.archive.catalogue import Catalogue, StoredSnapshot
from e2d.archive.change_log import LogObject, spans_of
from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.archive.retention import KEPT_SPANS, RetentionPolicy, expired_snapshots
from e2d.cluster.backups.inventory import Inventory
from e2d.cluster.etcd_keys import INVENTORY
from e2d.interfaces import (
    Compare,
    EtcdRefused,
    IEtcdClient,
    ISnapshotStore,
    Put,
    StoreError,
)
from e2d.snapshots.cluster_state import ClusterState
from e2d.snapshots.log_reading import list_log
from e2d.snapshots.pruning import Pruner, is_whole, pruned_by_command
from e2d.snapshots.stores.listing import backups_after

LAG_SECONDS = 50.0
"""A hole in the log must last so long: a listing may miss an object during a merge."""

_MAX_SNAPSHOTS = 900
_MAX_LOG_OBJECTS = 5000
"""More are not listed: a store that denies removals may have millions."""


@define(eq=False, repr=False, kw_only=True)
class InventoryCheck:
    """
    Compares the store with its inventory: see Note [Vanished or pruned].

    :param store_id: as `Inventory.store`.
    :param log_hours: how many hours of the log are kept; 0 without a log.
    :param is_command: whether to leave the inventory of another store alone.
    :ivar hole: a revision that the log has lacked at the last look, and since when.
    """

    _clock: IReactorTime
    _client: IEtcdClient
    _store: ISnapshotStore
    _pruner: Pruner
    _store_id: str
    _log_hours: int
    _is_command: bool = False
    hole: tuple[int, float] | None = field(default=None, init=False)
    _last_look: dict[Inventory | None, Inventory] = field(factory=dict, init=False)
    _is_large: bool = field(default=False, init=False)
    _unchecked: str | None = field(default=None, init=False)

    async def review(self, state: ClusterState) -> Inventory | None:
        """The inventory as it is now; None if this store is not the cluster's."""
        recorded = state.inventory
        empty = self._empty(state.folder)
        if self._is_command and (recorded is None or recorded.store != empty.store):
            return None
        last = state.last_snapshot and SnapshotName.parse(state.last_snapshot.name)
        old = self._last_look.get(recorded, recorded)
        is_current = old is not None and bool(old.loss or last in old.snapshots)
        if old is None or old.folder != state.folder:
            old = empty.with_snapshots([last] if last else [])
        elif old.store != empty.store:
            old = empty
        rules = tuple(map(min, empty.rules, (recorded or empty).rules))
        old = evolve(old, rules=rules)
        if self._is_large and is_current:  # only `update` lists such a store
            return old
        try:
            new = await self._compare(old, is_current=is_current)
        except StoreError as error:
            self._log_unchecked(str(error))
            return old if is_current else None
        # A loss counts once etcd has accepted it: another node may have been pruning.
        if not new.loss:
            self._last_look = {recorded: new}
        return new

    async def update(self, state: ClusterState) -> bool:
        """
        Record in etcd a loss, its end, or a shorter retention.

        :return: whether a loss has begun or ended, which calls for a snapshot.
        :raises EtcdError: etcd failed.
        """
        self._is_large = False
        new = await self.review(state)
        old = state.inventory or self._empty(state.folder)
        if new is None:
            return False
        if new.loss != old.loss or any(map(lt, new.rules, old.rules)):
            same = Compare.written_at(INVENTORY, 0)
            if state.keys.inventory is not None:
                same = Compare.holds(INVENTORY, state.keys.inventory)
            with suppress(EtcdRefused):  # etcd is full: the snapshot carries the news
                await self._client.transact([same], [Put(INVENTORY, new.encode())], [])
        if new.loss and not old.loss:
            Logger().error("Backups go on, but {loss} (E2D-W58)", loss=new.loss)
        elif old.loss and not new.loss and new.store == old.store:
            Logger().info("The vanished backups are back; later ones may be elsewhere")
        return bool(new.loss) != bool(old.loss)

    async def accept_loss(self, taken: SnapshotName) -> None:
        """Expect only what the store has now. Raises `EtcdError` and `StoreError`."""
        new = await self._compare(self._empty(taken.folder), is_current=True)
        await self._client.put(INVENTORY, new.with_snapshots([taken]).encode(), None)

    def _empty(self, folder: ClusterFolder) -> Inventory:
        rules = (*astuple(self._pruner.policy), self._log_hours)
        return Inventory(store=self._store_id, folder=folder, rules=rules)

    async def _compare(self, old: Inventory, *, is_current: bool) -> Inventory:
        listed, log = await self._list(old.folder)
        spans = [(s[0].name.first, s[-1].name.last) for s in spans_of(log or ())]
        new = evolve(self._empty(old.folder), spans=tuple(spans[-KEPT_SPANS:]))
        if [span[0] for span in new.spans] == [span[0] for span in old.spans]:
            new = evolve(new, bases=old.bases)
        if listed is None:
            wanted = {name for name in old.snapshots if name.version in old.lost}
        elif not is_current and listed and any(listed[0] <= n for n in old.snapshots):
            wanted = set()
        else:
            wanted = _kept(evolve(old, bases=new.bases), listed) - set(listed)
        present, missing = await self._look_for(old.folder, wanted)
        present.update(listed or ())
        hole = _hole(old, spans, log) if is_current and log is not None else 0
        lost = set(old.lost) - {name.version for name in present}
        is_logged = any(first <= old.lost_revision <= last for first, last in spans)
        has_returned = (lost != set(old.lost) or is_logged) and not hole
        if self._has_lasted(hole) or missing or (old.loss and not has_returned):
            revision = hole or (0 if is_logged else old.lost_revision)
            versions = tuple(sorted(lost | missing))
            return evolve(old, lost=versions, lost_revision=revision)
        if hole:
            new = evolve(new, spans=old.spans, bases=old.bases)
        elif spans and listed and not new.bases:
            bases = await self._pruner.needed_by_log(old.folder)
            new = evolve(new, bases=tuple(sorted(name.version for name in bases)))
        if listed is None:
            present.update(old.snapshots[-1:])
        return new.with_snapshots(_kept(new, present))

    async def _list(
        self, folder: ClusterFolder
    ) -> tuple[list[SnapshotName] | None, list[LogObject] | None]:
        """List the snapshots and the log; None for either if it is too long."""
        names: list[SnapshotName] = []
        after: str | None = ""
        while after is not None and len(names) < _MAX_SNAPSHOTS:
            page, after = await backups_after(self._store, folder, after)
            names += [snapshot.name for snapshot in page.snapshots]
        log = await list_log(self._store, folder, 0, _is_too_long)
        self._is_large = after is not None or _is_too_long(log)
        if self._is_large:
            self._log_unchecked(f"{self._store.url} has too many objects to list")
        return names if after is None else None, None if _is_too_long(log) else log

    async def _look_for(
        self, folder: ClusterFolder, unlisted: set[SnapshotName]
    ) -> tuple[set[SnapshotName], set[str]]:
        """The snapshots that only the listing lacks, and the versions that vanished."""
        pruned = await pruned_by_command(self._store, folder) if unlisted else ()
        names = sorted(name for name in unlisted if name.version not in pruned)
        present = set()
        while names and await is_whole(self._store, names[-1]):
            present.add(names.pop())
        return present, {name.version for name in names}

    def _log_unchecked(self, why: str) -> None:
        if why != self._unchecked:
            self._unchecked = why
            Logger().info("Cannot check whether old backups vanish: {why}", why=why)

    def _has_lasted(self, hole: int) -> bool:
        now = self._clock.seconds()
        if self.hole is None or self.hole[0] != hole:
            self.hole = (hole, now) if hole else None
        return self.hole is not None and now - self.hole[1] >= LAG_SECONDS


def _is_too_long(log: Sequence[LogObject]) -> bool:
    return len(log) >= _MAX_LOG_OBJECTS


def _kept(inventory: Inventory, more: Iterable[SnapshotName]) -> set[SnapshotName]:
    """The snapshots that an inventory's rules keep, of its own and some more."""
    names = {*inventory.snapshots, *more}
    stored = tuple(StoredSnapshot(name=name, stored_bytes=0) for name in names)
    catalogue = Catalogue(snapshots=stored, unfinished=(), unknown=())
    last, hourly, daily, weekly, log_hours = inventory.rules
    policy = RetentionPolicy(last=last, hourly=hourly, daily=daily, weekly=weekly)
    expired = expired_snapshots(catalogue, inventory.folder, policy)
    bases = inventory.bases if log_hours else ()
    return names - {old.name for old in expired if old.name.version not in bases}


def _hole(
    old: Inventory, spans: Sequence[tuple[int, int]], log: Sequence[LogObject]
) -> int:
    """The last revision that the log has lost before its time; 0 if there is none."""
    for first, last in reversed(old.spans):
        begin = next((a for a, b in spans if a <= last <= b), last + 1)
        if begin > first:
            later = (part.name.ended_at for part in log if part.name.last >= begin)
            hours = {(at.date(), at.hour) for at in later}
            # Expiry leaves all kept hours. One is spared, for a listing that lags.
            return begin - 1 if len(hours) < old.rules[-1] - 1 else 0
    return 0
