"""
Finds the backups that a snapshot store has lost, among its bucket's old object versions
and in the second store to which backups are copied.

Note [The way back]
-------------------
An accidental recursive delete takes minutes, and the cluster may write backups
meanwhile. Then the bucket never held both the snapshot and the end of the change log at
once. Nor do the times of deletions show when the accident began, since e2d deletes all
the time. So the recovery does not return the bucket to one moment. It takes all that
the bucket has held since before its newest snapshot was written.
"""

from __future__ import annotations

from collections.abc import Awaitable, Mapping
from contextlib import suppress
from datetime import UTC, datetime, timedelta

from attrs import evolve

from twisted.internet.interfaces import IReactorTime

from e2d.advice import Advice, Command
from e2d.advice.failure import Cause
from e2d.advice.problem import Problem
from e2d.archive.cluster_choice import MAX_WATCHED
from e2d.archive.errors import ArchiveError
from e2d.archive.history import History
from e2d.archive.names import SNAPSHOT_SUFFIX, ClusterFolder, SnapshotName
from e2d.interfaces import ISnapshotStore, StoreError
from e2d.interfaces.snapshot_store import (
    IOldVersions,
    NoOldVersions,
    ObjectVersion,
    Period,
)
from e2d.model.store import Elsewhere, FoundingClaim, StoreAnswer, StoreState
from e2d.snapshots.reading import contents
from e2d.snapshots.reading.backup_store import BackupStore
from e2d.snapshots.reading.outline import catalogue_in
from e2d.snapshots.stores.adapters import AdaptedStore
from e2d.snapshots.stores.as_of import StoreAsOf
from e2d.snapshots.stores.stalls import unanswered
from e2d.snapshots.stores.versions import NotVersioned, folders_in, skim
from e2d.support.deadlines import within

_UNDELETE_MARGIN = timedelta(hours=1)
"""
How long before the newest snapshot the time range begins that e2d suggests for
recovering deleted backups from a versioned bucket.

This allows for the duration of that snapshot's upload, and for a deletion of backups
that began before the snapshot.
"""

_CLOCK_SKEW = timedelta(minutes=15)
"""
The largest possible difference between a node's clock and S3's.

S3 refuses a client whose clock is further off (``RequestTimeTooSkewed``).
"""

_ALWAYS = Period(datetime.min.replace(tzinfo=UTC), None)
_FIRST_CLAIM = FoundingClaim(number=1, proposal_id="").name

_COPY_SECONDS = 15.0
"""
The time limit in seconds for searching the secondary store (``snapshot.copy``) for
backups that the main store has lost. The search delays the check of the main store.
"""


def undelete(url: str, newest_at: datetime) -> Command:
    """The command that recovers deleted backups, given the newest snapshot's time."""
    period = f"{newest_at.astimezone(UTC) - _UNDELETE_MARGIN:%Y-%m-%dT%H:%M:%SZ}..now"
    return Command("e2d snapshot copy --store-as-of", period, "--to", url)


def copy_back(copy_url: str, url: str) -> Command:
    """The command that copies backups from the second store back to the main one."""
    return Command("e2d snapshot copy --from", copy_url, "--to", url)


def lacks_backups(answer: StoreAnswer) -> bool:
    """Whether a store is empty, or shows that some of its backups are missing."""
    has_none = not any(cluster.has_snapshot for cluster in answer.clusters)
    lacks = has_none or answer.has_lost or answer.unlisted is not None
    is_doubted = answer.newest is None and answer.state is not StoreState.UNCLEAR
    return is_doubted and (lacks or _looks_overwritten(answer))


def _looks_overwritten(answer: StoreAnswer) -> bool:
    """
    Whether a store's objects seem overwritten: no backup is missing, but the newest
    cluster's heartbeat is unreadable.
    """
    is_garbled = any(
        cluster.has_snapshot and not cluster.voters for cluster in answer.clusters[-1:]
    )
    return is_garbled and not (answer.has_lost or answer.unlisted or answer.advice)


async def look_elsewhere(
    store: ISnapshotStore,
    copy: ISnapshotStore | None,
    clock: IReactorTime,
    answer: StoreAnswer | None = None,
) -> Elsewhere:
    """
    Search for the backups that a store has lost: in its old object versions, and in the
    second store ``copy``.

    Errors are returned as part of the result.
    """
    found = await _with_errors(_in_old_versions(store))
    if found.folders and answer and _looks_overwritten(answer):
        command = Command("e2d snapshot copy --store-as-of TIME --to", store.url)
        way = Advice("to undo damage, run ", command, " with the last time before it")
        found = evolve(found, ways=(way,))
    if copy is None:
        return found
    _, copied = await newer_in_copy(store, copy, clock)
    lacks = " (it may lack the last writes)" if found.folders else ""
    return evolve(
        found,
        places=found.places + copied.places,
        ways=(*found.ways, *(way + lacks for way in copied.ways if copied.places)),
        folders=found.folders + copied.folders,
        problem=copied.problem or found.problem,
    )


async def newer_in_copy(
    store: ISnapshotStore,
    copy: ISnapshotStore,
    clock: IReactorTime,
    own: ClusterFolder | None = None,
    revision: int = 0,
) -> tuple[Problem | None, Elsewhere]:
    """
    Search the copy for backups after ``revision`` of ``own``; by default, for any.

    :return: why the store may be outdated, or None; and how to copy the backups back.
    """

    async def search() -> tuple[Problem | None, Elsewhere]:
        catalogue = await catalogue_in(copy)
        folders = tuple(
            folder
            for folder in catalogue.folders
            if own is None
            or folder == own
            or (folder.lineage == own.lineage and folder.generation > own.generation)
        )
        if not folders:
            return None, Elsewhere()
        newer = f"the later generation {folders[-1].generation}"
        if folders[-1] == own:
            history = History(folders[-1], contents.contents_of(copy, catalogue))
            last = await contents.answer(lambda: history.last_revision)
            if last <= revision:
                return None, Elsewhere()
            newer = f"revision {last}, but the store ends at {revision}"
        place = f"the copy {copy.url}"
        way = Advice("to use the copy, run ", copy_back(copy.url, store.url))
        found = Elsewhere(places=(place,), ways=(way,), folders=folders)
        if own and (heartbeat := await BackupStore(copy).heartbeat(own)):
            found = evolve(found, heartbeat_at=heartbeat.written_at)
        return Problem(f"{place} has {newer}"), found

    try:
        silent = StoreError(unanswered(copy.url))
        return await within(clock, _COPY_SECONDS, search(), silent)
    except (StoreError, ArchiveError) as error:
        failure = Problem.of(error).after("snapshot.copy.file: ")
        if own and failure.cause is Cause.NOT_FOUND:
            # A new, empty directory would pass the comparison.
            failure = evolve(failure, remedy="mount its file system")
        doubt = failure.after("cannot check whether the copy has newer backups: ")
        wait = "make the copy readable"
        return doubt, Elsewhere(ways=(wait,), problem=failure)


async def deleted_after(
    store: ISnapshotStore, newest: SnapshotName, reached_at: datetime | None = None
) -> tuple[Problem | None, Elsewhere]:
    """
    Search a versioned store for deleted backups of a later generation, which would
    supersede ``newest``, the newest listed snapshot.

    :param reached_at: the time from which to search; by default, when ``newest`` was
        taken.
    :return: why ``newest`` may be outdated, or None; and how to recover the deleted
        backups.
    """
    since = (reached_at or newest.taken_at) - _CLOCK_SKEW
    found = await _with_errors(
        _in_later_folders(store, newest.folder, since), NotVersioned
    )
    if not found.folders:
        return found.problem, found
    generation = found.folders[-1].generation
    return Problem(f"the later generation {generation} was deleted"), found


async def _with_errors(
    search: Awaitable[Elsewhere], *ignored: type[StoreError]
) -> Elsewhere:
    try:
        return await search
    except ignored:
        return Elsewhere()
    except NoOldVersions as error:
        return Elsewhere(unchecked=f"cannot check for deleted backups: {error}")
    except StoreError as error:
        return Elsewhere(problem=Problem.of(error))


async def _in_later_folders(
    store: ISnapshotStore, own: ClusterFolder, since: datetime
) -> Elsewhere:
    """
    Search a store's old object versions for deleted snapshots of generations after
    ``own``.

    A folder whose last snapshot is no newer than ``since`` is ignored: it belonged to a
    rival cluster, not to a successor.
    """
    if (versions := await AdaptedStore(store).versions()) is None:
        return Elsewhere()
    saved = {}
    async for later in skim(versions, f"{own.lineage}/", f"{own}/~"):
        if isinstance(later, ClusterFolder) and later.generation > own.generation:
            last = await _last_snapshot(store.url, versions, later)
            if last and not last.is_latest and last.made_at > since:
                saved[later] = last
    if saved and (
        heartbeat := await BackupStore(store).heartbeat(own)
    ):  # the cluster may be idle
        since = heartbeat.written_at - _CLOCK_SKEW
        saved = {later: last for later, last in saved.items() if last.made_at > since}
    return _way_back(store, versions, saved)


async def _in_old_versions(store: ISnapshotStore) -> Elsewhere:
    if (versions := await AdaptedStore(store).versions()) is None:
        return Elsewhere()
    try:
        folders = await folders_in(versions)
    except NoOldVersions as error:
        if not await versions.is_deleted(_FIRST_CLAIM):
            raise
        place = f"old versions, to judge by the deleted {_FIRST_CLAIM}"
        return Elsewhere(places=(place,), ways=(str(error),))
    saved = {
        folder: last
        for folder in folders[-MAX_WATCHED:]
        if (last := await _last_snapshot(store.url, versions, folder))
    }
    return _way_back(store, versions, saved)


def _way_back(
    store: ISnapshotStore,
    versions: IOldVersions,
    saved: Mapping[ClusterFolder, ObjectVersion],
) -> Elsewhere:
    if not saved and versions.unlisted:
        raise NoOldVersions(f"{store.url}: {versions.unlisted}")
    if not saved:
        return Elsewhere()
    command = undelete(store.url, max(last.made_at for last in saved.values()))
    way = Advice("to bring deleted backups back, run ", command)
    return Elsewhere(
        places=("the bucket's old versions",),
        ways=(versions.manual_way_back or way,),
        folders=tuple(saved),
    )


async def _last_snapshot(
    url: str, versions: IOldVersions, folder: ClusterFolder
) -> ObjectVersion | None:
    """A cluster's newest snapshot, whether it is deleted or not."""
    past = StoreAsOf(url, versions, _ALWAYS)
    named = last = None
    with suppress(StoreError):  # the heartbeat only shortens the listing
        if not versions.manual_way_back:
            named = await BackupStore(past).named_by_heartbeat(folder)
    for after in dict.fromkeys((named or "", "")):
        async for version in past.existing(f"{folder}/0", after):
            if version.name.endswith(SNAPSHOT_SUFFIX):
                last = version
        if last is not None:
            break
    return last
