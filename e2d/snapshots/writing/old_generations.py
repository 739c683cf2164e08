"""
Removes the snapshots and the change log of a generation that was replaced.

Note [Removing a generation]
----------------------------
The generation's claim and heartbeat stay: they fence its members, and keep its number
from being used again. Only the latest generation's heartbeat must name a listed
snapshot, so a restore of the newest state does not miss the others.

The change log goes first, since a log without a snapshot is a sign of an incomplete
store. So an interrupted removal leaves no more than the expiry of an old log does, or
an interrupted upload, and the next run goes on from a listing.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import datetime
from itertools import batched

from attrs import frozen

from e2d.advice import Advice, Command
from e2d.archive.catalogue import Catalogue
from e2d.archive.change_log import LogObject
from e2d.archive.cluster_choice import Histories
from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.interfaces import ISnapshotStore, ObjectMissing, ObjectUnreadable, StoreError
from e2d.model import SnapshotSource
from e2d.snapshots.reading.backup_store import MAX_LISTED, BackupStore
from e2d.snapshots.reading.claims import restore_claim_name
from e2d.snapshots.reading.contents import answer, contents_of
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.reading.marks import Mark, read_mark
from e2d.snapshots.reading.outline import catalogue_in
from e2d.snapshots.stores.adapters import AdaptedStore
from e2d.snapshots.stores.listing import backups_after
from e2d.snapshots.writing.pruning import Pruner, Pruning

_MAX_LOG_OBJECTS = MAX_LISTED // 2
"""About how many objects of the change log one run removes, which bounds its memory."""

_BATCH = 100
"""How many objects of the change log are removed between two reports of progress."""

_SEE_LIST = Advice("see ", Command("e2d snapshot list"))


@frozen(kw_only=True)
class Replacement:
    """
    A replaced generation, and the latest one of its lineage.

    :param listed: the store's snapshots, which show that a keep has ended.
    """

    old: ClusterFolder
    latest: ClusterFolder
    listed: Sequence[SnapshotName]


@frozen(kw_only=True)
class Removal:
    """
    The backups of a replaced generation that are due for removal.

    :param snapshots: their stored bytes; 0 for those that are incomplete.
    :param kept: the marks that keep the other snapshots.
    :param is_all: False if the log is too long for one run. No snapshot is due then.
    :param inherited: the generation's last revision that the latest generation was
        restored with. 0 if that descends from an earlier one; None if it is not known.
    """

    replacement: Replacement
    snapshots: dict[SnapshotName, int]
    log: Sequence[LogObject]
    kept: Sequence[Mark]
    is_all: bool
    inherited: int | None

    @property
    def objects(self) -> int:
        """The number of snapshots and objects of the change log."""
        return len(self.snapshots) + len(self.log)

    @property
    def stored_bytes(self) -> int:
        """The space that the removal frees."""
        return sum(self.snapshots.values()) + sum(log.stored_bytes for log in self.log)

    @property
    def states(self) -> list[tuple[int, datetime]]:
        """The revision and the time in each object's name, the earliest first."""
        states = [(int(name.revision), name.taken_at) for name in self.snapshots]
        states += [(part.name.last, part.name.ended_at) for part in self.log]
        return sorted(states)


async def require_replaced(store: ISnapshotStore, generation: int) -> Replacement:
    """
    Check that a generation has one successor with a snapshot, and that no restore has
    claimed another. That snapshot is not read.

    :raises StoreError: the generation must stay, or the store did not answer.
    """
    catalogue = await catalogue_in(store)
    folders = sorted({*catalogue.folders, *catalogue.seen})
    own = [folder for folder in folders if folder.generation == generation]
    if not own:
        raise StoreError(f"the store has no generation {generation}: " + _SEE_LIST)
    if reason := await _why_needed(store, catalogue, folders, own):
        raise StoreError(f"generation {generation} stays, because " + reason)
    listed = [stored.name for stored in catalogue.snapshots]
    return Replacement(old=own[0], latest=folders[-1], listed=listed)


async def _why_needed(
    store: ISnapshotStore,
    catalogue: Catalogue,
    folders: Sequence[ClusterFolder],
    own: Sequence[ClusterFolder],
) -> str | None:
    latest = folders[-1]
    if latest.lineage != folders[0].lineage:
        return "the store has the backups of unrelated clusters: " + _SEE_LIST
    rivals = await answer(Histories(contents_of(store, catalogue)).rivals)
    if rivals or len(own) > 1:
        return Advice(
            "two clusters have written to the store side by side: see ",
            Command("e2d explain E2D-H26"),
        )
    if claimed := await _claimed_after(store, catalogue, latest):
        return f"a restore is creating generation {claimed}, which has no snapshot yet"
    if latest in own:
        return "no later generation has replaced it"
    if latest not in catalogue.folders:
        return Advice(
            f"its successor, generation {latest.generation}, has no snapshot yet: run ",
            Command("e2d snapshot save"),
        )
    return None


async def _claimed_after(
    store: ISnapshotStore, catalogue: Catalogue, latest: ClusterFolder
) -> int | None:
    """The generation of a later claim that is not known to be withdrawn, if any."""
    for number in sorted(catalogue.claimed, reverse=True):
        if number > latest.generation:
            name = restore_claim_name(latest.lineage, number)
            with suppress(ObjectMissing):  # it belongs to another lineage
                claim = await BackupStore(store).restore_claim(name, SnapshotKeys())
                if claim.withdrawn:
                    continue
            return number
    return None


async def plan_removal(
    store: ISnapshotStore, pruner: Pruner, replacement: Replacement
) -> Removal:
    """List a replaced generation's backups, and find those that a mark keeps."""
    folder = replacement.old
    snapshots: dict[SnapshotName, int] = {}
    kept = []
    after: str | None = ""
    while after is not None:
        page, after = await backups_after(store, folder, after)
        halves = (*page.unfinished, *page.missing)
        snapshots |= dict.fromkeys(halves, 0)
        snapshots |= {stored.name: stored.stored_bytes for stored in page.snapshots}
        marked = (stored.name for stored in page.snapshots if stored.is_marked)
        for name in (*halves, *marked):
            mark = await read_mark(store, name)
            if mark and await pruner.marks.keeps(mark, replacement.listed):
                kept.append(mark)
                del snapshots[name]
    log = await BackupStore(store).log(
        folder, 0, lambda found: len(found) >= _MAX_LOG_OBJECTS
    )
    is_all = len(log) < _MAX_LOG_OBJECTS
    return Removal(
        replacement=replacement,
        snapshots=dict(sorted(snapshots.items())) if is_all else {},
        log=log,
        kept=kept,
        is_all=is_all,
        inherited=await _inherited(BackupStore(store), replacement),
    )


async def _inherited(backups: BackupStore, replacement: Replacement) -> int | None:
    """Follow the claims back from the latest generation: see `Removal`."""
    old = replacement.old
    folder = replacement.latest
    with suppress(ObjectUnreadable):  # an old claim may be archived
        while restore := await backups.restore_of((old.lineage, folder.generation)):
            source = restore.source
            if not isinstance(source, SnapshotSource):
                break
            base = SnapshotName.parse(source.snapshot)
            if base is None or base.folder.generation >= folder.generation:
                break
            folder = base.folder
            if folder == old:
                return source.revision or await backups.revision_of(base)
            if folder.generation <= old.generation:
                return 0
    return None


async def remove_generation(
    store: ISnapshotStore,
    pruner: Pruner,
    removal: Removal,
    progress: Callable[[int], None],
) -> Pruning:
    """
    Remove the planned backups, except snapshots that have been kept since.

    See Note [Removing a generation].

    :param progress: called with the number of objects that are done.
    :raises StoreError: an object of the change log could not be removed.
    """
    done = 0
    for names in batched((str(part.name) for part in removal.log), _BATCH):
        gone = await AdaptedStore(store).remove_at_once(names)
        for name in names:
            if name not in gone:
                with suppress(ObjectMissing):
                    await store.remove(name)
        done += len(names)
        progress(done)
    pruning = await pruner.remove(
        removal.snapshots,
        removal.replacement.listed,
        lambda more: progress(done + more),
    )
    pruning.is_finished = removal.is_all
    return pruning
