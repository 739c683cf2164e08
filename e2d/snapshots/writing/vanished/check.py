"""
Detects that backups have vanished from the store.

See Note [Vanished or pruned] in `e2d.snapshots.writing.vanished.comparison`.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from attrs import asdict, define, evolve, field

from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from e2d.advice import Command
from e2d.archive.catalogue import Catalogue
from e2d.archive.change_log import LogObject
from e2d.archive.errors import ArchiveError, LaterFormat
from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.archive.retention import KEPT_SPANS, MAX_LOG_OBJECTS
from e2d.cluster.backups.inventory import Inventory, Rules
from e2d.cluster.etcd_keys import INVENTORY, same_stores
from e2d.interfaces import (
    Compare,
    EtcdRefused,
    IEtcdClient,
    ISnapshotStore,
    Put,
    StoreError,
)
from e2d.model.limits import Usage
from e2d.snapshots.reading.backup_store import BackupStore
from e2d.snapshots.reading.cluster_state import ClusterState
from e2d.snapshots.stores.listing import MAX_CHECKED, first_snapshots
from e2d.snapshots.writing.pruning import Pruner, is_whole, pruned_by_command
from e2d.snapshots.writing.vanished.comparison import Listing, kept
from e2d.snapshots.writing.vanished.kept import KeptCheck

LAG_SECONDS = 50.0
"""
Seconds for which a hole in the change log must last before it counts as a loss.

A listing may miss an object during a merge.
"""

_USAGE_SECONDS = 1800.0
"""The age at which a listing's counts are dropped: another node checks by then."""


class _Hole(NamedTuple):
    revision: int
    since: float


class _Comparison(NamedTuple):
    """
    A cached comparison of the store with the inventory of backups in etcd.

    It is valid while etcd has the same inventory.
    """

    folder: ClusterFolder
    recorded: Inventory | None
    found: Inventory


@define(eq=False, repr=False, kw_only=True)
class InventoryCheck:
    """
    Detects lost backups by comparing the store with the inventory.

    The methods raise `EtcdError`.

    :param store_id: identifies the store, as in `Inventory.store`.
    :param log_hours: the hours for which the change log is kept, as in `Rules`.
    :param is_command: whether this runs in a command rather than the daemon. A command
        creates no inventory, since it may use any store.
    :ivar hole: the revision that the change log lacked at the last check, if any.
    """

    _clock: IReactorTime
    _client: IEtcdClient
    _store: ISnapshotStore
    _pruner: Pruner
    _store_id: str
    _log_hours: int
    _is_command: bool = False
    hole: _Hole | None = field(default=None, init=False)
    _last_look: _Comparison | None = field(default=None, init=False)
    _unchecked: str | None = field(default=None, init=False)
    _usage: tuple[Usage, ...] = field(default=(), init=False)
    _listed_at: float = field(default=0.0, init=False)
    _kept: KeptCheck = field(init=False)

    def __attrs_post_init__(self) -> None:
        self._kept = KeptCheck(self._store)

    def usage(self) -> tuple[Usage, ...]:
        """How many objects a recent check has listed, of those that it may list."""
        is_recent = self._clock.seconds() - self._listed_at < _USAGE_SECONDS
        return self._usage if is_recent else ()

    def value_with(self, state: ClusterState, taken: SnapshotName) -> bytes | None:
        """
        Return the encoded inventory, with a new snapshot added.

        :return: None if the inventory is about another store than the snapshot went to,
            or if a command took the snapshot and etcd has no inventory yet.
        """
        old = self._expected(state)
        if old.store != self._store_id or (self._is_command and not state.inventory):
            return None
        rules = old.rules.within(self._empty(state.folder).rules)
        return evolve(old, rules=rules).with_snapshots([taken]).encode()

    async def update(self, state: ClusterState) -> bool:
        """
        Compare the store with the inventory.

        The inventory is rewritten if its record of missing backups has changed, the
        store has another URL, the retention is shorter, or another snapshot is kept.

        :return: whether backups have begun or ceased to be missing. Either calls for a
            new snapshot.
        """
        old = state.inventory or self._empty(state.folder)
        try:
            # A longer retention counts only once it is recorded.
            expected = evolve(self._expected(state), rules=old.rules)
            if expected.folder != state.folder:  # the log of that generation expires
                expected = evolve(expected, spans=())
            new = await self._compare(expected)
            if new.folder != state.folder and not new.loss:
                new = await self._compare(self._empty(state.folder))
        except StoreError as error:
            self._log_unchecked(str(error))
            return False
        is_shorter = old.rules.within(new.rules) != old.rules
        keeps_more = not set(new.kept).issubset(old.kept)
        if new.loss != old.loss or new.store != old.store or is_shorter or keeps_more:
            await self._record(state, new)
        self._last_look = _Comparison(state.folder, state.inventory, new)
        if new.loss and not old.loss:
            Logger().error("Backups go on, but {loss} (E2D-W58)", loss=new.loss)
        elif old.loss and not new.loss:
            self._log_return(state, new)
        return bool(new.loss) != bool(old.loss)

    async def accept_loss(self, state: ClusterState, taken: SnapshotName) -> str | None:
        """
        Accept that backups have vanished, by resetting the inventory to what is stored.

        :param taken: the snapshot that was just saved.
        :return: a description of the loss; None if there was none.
        :raises StoreError: the store failed, or the inventory is about another store.
        """
        old = state.inventory
        if old is None or not old.loss:
            return None
        if not self._is_own(old, state):
            raise StoreError(
                "the snapshot is saved, but the loss is not accepted: use the"
                " snapshot.file and snapshot.s3.endpoint of the node that takes backups"
            )
        new = evolve(self._empty(taken.folder), accepted_at=taken.revision)
        new = await self._compare(new)
        await self._client.put(INVENTORY, new.with_snapshots([taken]).encode(), None)
        return old.loss

    def _empty(self, folder: ClusterFolder) -> Inventory:
        rules = Rules(**asdict(self._pruner.policy), log_hours=self._log_hours)
        return Inventory(store=self._store_id, folder=folder, rules=rules)

    def _expected(self, state: ClusterState) -> Inventory:
        """The inventory from the last check if that still applies, or else etcd's."""
        look = self._last_look
        if look and look.folder == state.folder and look.recorded == state.inventory:
            return look.found
        last = _last_snapshot(state)
        old = state.inventory or self._empty(state.folder).with_snapshots(last)
        return evolve(old, store=self._store_id) if self._is_own(old, state) else old

    def _is_own(self, inventory: Inventory, state: ClusterState) -> bool:
        """Whether an inventory is about this store, through any of its endpoints."""
        return inventory.store in same_stores(self._store_id, state.keys.gateways)

    async def _record(self, state: ClusterState, new: Inventory) -> None:
        """
        Write the inventory of backups to etcd, unless another node has changed it.

        That node may have been pruning.
        """
        unchanged = Compare.written_at(INVENTORY, 0)
        if state.keys.inventory is not None:
            unchanged = Compare.holds(INVENTORY, state.keys.inventory)
        with suppress(EtcdRefused):  # etcd is full: the snapshot carries the news
            await self._client.transact([unchanged], [Put(INVENTORY, new.encode())], [])

    async def _compare(self, old: Inventory) -> Inventory:
        """
        Compare the inventory with the store.

        :return: if backups have vanished, the old inventory with those marked as lost;
            otherwise a new one of what the store holds.
        """
        listing, first = await self._list(old.folder)
        old = self._adopted(old, listing)
        present, missing = await self._find_snapshots(old, listing)
        hole = listing.hole(old)
        rest = listing.still_lost(await self._kept.compare(old, first), present)
        has_returned = evolve(rest, kept=old.kept) != old and not hole
        is_lost = self._has_lasted(hole) or missing or rest.lost_kept
        if is_lost or (old.loss and not has_returned):
            return rest.with_loss(missing, hole)
        return evolve(await self._renewed(old, listing, present), kept=rest.kept)

    def _adopted(self, old: Inventory, listing: Listing) -> Inventory:
        """
        Adapt the inventory to this node's store and retention settings.

        If the store's URL has changed, the result is an empty inventory. The old one is
        kept, though, if the store has some of its snapshots, or if it records that
        backups were lost. A store that was copied cannot have lost what was written
        only to the former store afterwards.
        """
        own = self._empty(old.folder)
        known = set(old.snapshots).intersection(listing.snapshots or ())
        if old.store != own.store and known and not old.loss:
            old = old.up_to(max(known))
        if old.store == own.store or known or old.loss:
            return evolve(old, store=own.store, rules=old.rules.within(own.rules))
        return own

    async def _renewed(
        self, old: Inventory, listing: Listing, present: set[SnapshotName]
    ) -> Inventory:
        spans = old.spans if self.hole else listing.spans[-KEPT_SPANS:]
        bases = old.bases if self.hole else listing.bases(old)
        if spans and listing.snapshots and not bases and not self.hole:
            needed = await self._pruner.needed_by_log(old.folder)
            # Not the next base: no restore needs it yet.
            bases = tuple(sorted(name.version for name in needed.bases))
        if listing.snapshots is None:
            present = present.union(old.snapshots[-1:])
        new = self._empty(old.folder)
        new = evolve(new, spans=spans, bases=bases, accepted_at=old.accepted_at)
        return new.with_snapshots(kept(new, present))

    async def _list(self, folder: ClusterFolder) -> tuple[Listing, Catalogue]:
        first, is_all = await first_snapshots(self._store, folder)
        names = {snapshot.name for snapshot in first.snapshots}
        log = await BackupStore(self._store).log(folder, 0, _is_too_long)
        self._listed_at = self._clock.seconds()
        self._usage = (
            Usage("checked_snapshots", len(names), MAX_CHECKED),
            Usage("checked_log_objects", len(log), MAX_LOG_OBJECTS),
        )
        if not is_all or _is_too_long(log):
            self._log_unchecked(f"{self._store.url} has too many objects to list")
        listing = Listing(
            snapshots=names if is_all else None,
            log=None if _is_too_long(log) else log,
        )
        return listing, first

    async def _find_snapshots(
        self, old: Inventory, listing: Listing
    ) -> tuple[set[SnapshotName], set[SnapshotName]]:
        """
        Return the snapshots that the store has, and the expected ones that have
        vanished from it.
        """
        unlisted = listing.unlisted(old)
        pruned = await pruned_by_command(self._store, old.folder) if unlisted else ()
        gone = sorted(name for name in unlisted if name.version not in pruned)
        present = set(listing.snapshots or ())
        while gone and await is_whole(self._store, gone[-1]):  # the listing lags
            present.add(gone.pop())
        overwritten = await self._overwritten(old, present)
        return present - overwritten, overwritten.union(gone)

    async def _overwritten(
        self, old: Inventory, present: set[SnapshotName]
    ) -> set[SnapshotName]:
        """
        Find the snapshots whose manifests were overwritten with invalid content.

        Normally this reads only the oldest manifest, and those of snapshots that are
        recorded as lost. Once one is invalid, all later ones are read too.

        :param present: the snapshots that the store lists now.
        """
        known = sorted(present.intersection(old.snapshots))
        names = [name for name in known if name.revision >= old.accepted_at]
        invalid: set[SnapshotName] = set()
        for name in names:
            was_lost = name.version in old.lost
            if not (invalid or was_lost or name == names[0]):
                continue
            try:
                with suppress(LaterFormat):
                    (await BackupStore(self._store).manifest_file(name)).decode()
            except ArchiveError:
                invalid.add(name)
            except StoreError:  # just pruned, or a store that denies reading
                if was_lost:
                    raise
        return invalid

    def _has_lasted(self, revision: int) -> bool:
        now = self._clock.seconds()
        if self.hole is None or self.hole.revision != revision:
            self.hole = _Hole(revision, now) if revision else None
        return self.hole is not None and now - self.hole.since >= LAG_SECONDS

    def _log_unchecked(self, reason: str) -> None:
        if reason != self._unchecked:
            self._unchecked = reason
            Logger().warn("Cannot check whether old backups vanish: {why}", why=reason)

    def _log_return(self, state: ClusterState, new: Inventory) -> None:
        Logger().info(
            "The vanished backups are listed again; {verify} checks the content of one",
            verify=Command("e2d snapshot verify VERSION"),
        )
        if new.snapshots and not _last_snapshot(state).issubset(new.snapshots):
            Logger().warn(
                "Backups made since {since} UTC are missing. If a mount now hides them,"
                " make them visible as DIR and run {copy}: see E2D-W58",
                since=f"{new.snapshots[-1].taken_at:%Y-%m-%d %H:%M:%S}",
                copy=Command(
                    "e2d snapshot copy --from file:///DIR/ --to", self._store.url
                ),
            )


def _last_snapshot(state: ClusterState) -> set[SnapshotName]:
    name = state.last_snapshot and SnapshotName.parse(state.last_snapshot.name)
    return {name} if name else set()


def _is_too_long(log: Sequence[LogObject]) -> bool:
    return len(log) >= MAX_LOG_OBJECTS
