"""Answers questions about many backups, and reads only what each answer needs."""

from __future__ import annotations

from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import closing, suppress
from datetime import datetime
from functools import partial

from attrs import define, evolve, field

from e2d.archive.catalogue import Catalogue, StoredSnapshot
from e2d.archive.change_log import MAX_PART_BYTES, LogName, LogObject
from e2d.archive.contents import Contents, LogPart, Marks, Table, Unread
from e2d.archive.database import AuthState
from e2d.archive.errors import ArchiveError, LaterFormat
from e2d.archive.history import first_base
from e2d.archive.manifest import ClusterHeartbeat, Manifest
from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.archive.segments import SeenTerm, Segment
from e2d.interfaces import ISnapshotStore, ObjectMissing, ObjectUnreadable, StoreError
from e2d.model import Revision
from e2d.snapshots.reading.backup_store import BackupStore, reaching
from e2d.snapshots.reading.change_log import LogReader
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.stores.listing import (
    PAGE,
    all_catalogues,
    listed_as,
    snapshots_in,
)
from e2d.snapshots.stores.read_ahead import NARROW, CallsAhead

_MAX_MANIFESTS_READ = 2000
"""
The most manifests that are read for one list of backups.

Reading them takes some seconds if a request takes 50 ms.
"""

READ_ATTEMPTS = 3
"""How often an object is asked for, where one error must not decide anything."""

type RevisionOf = Callable[[SnapshotName], Awaitable[Revision]]
"""Reads the revision of a snapshot, which may be higher than its name says."""


async def answer[T](question: Callable[[], T]) -> T:
    """
    Return the result of ``question``, a synchronous query about the backups. Whenever
    it needs data that has not been read yet, read that from the store and call it
    again.

    See Note [Reading on demand] in `e2d.archive.contents`.

    :raises ArchiveError: ``question`` raised it, or a stored file is not valid.
    :raises StoreError: the store did not answer.
    """
    while True:
        try:
            return question()
        except Unread as unread:
            entries = unread.entries
        for table, key in entries:
            if key not in table:
                table[key] = await table.read(key)


async def with_retries[T](read: Callable[..., Awaitable[T]], *arguments: object) -> T:
    """
    Return the result of a read from the store, which is tried `READ_ATTEMPTS` times.

    :raises StoreError: each attempt has failed.
    """
    for _ in range(READ_ATTEMPTS - 1):
        with suppress(StoreError):
            return await read(*arguments)
    return await read(*arguments)


async def _skip_auth(_name: SnapshotName) -> None:
    """Skip reading a snapshot's users and roles, for callers that do not need them."""


def contents_of(
    store: ISnapshotStore,
    catalogue: Catalogue,
    *,
    log: Sequence[LogObject] | None = None,
    reader: LogReader | None = None,
    manifest: Callable[[SnapshotName], Awaitable[Manifest]] | None = None,
    auth: Callable[[SnapshotName], Awaitable[AuthState | None]] = _skip_auth,
) -> Contents:
    """
    Return a view of a store's backups that reads each object on demand.

    By default no signatures are checked.

    :param catalogue: the result of a search of the store.
    :param log: the objects of all change logs, if they are listed already.
    :param reader: reads the marks in change log objects.
    :param manifest: reads a snapshot's manifest.
    :param auth: reads the state of a snapshot's users and roles.
    """
    backups = BackupStore(store)
    unreadable: set[ClusterFolder] = set()

    async def read_manifest(name: SnapshotName) -> Manifest | ArchiveError:
        try:
            if manifest is not None:
                return await manifest(name)
            return (await backups.manifest_file(name)).decode()
        except ObjectMissing as error:
            return ArchiveError(str(error))
        except ObjectUnreadable as error:
            if not catalogue.has_later(name.folder.lineage, name.folder.generation):
                raise
            return ArchiveError(str(error))
        except ArchiveError as error:
            return error

    async def is_listed(name: SnapshotName) -> bool:
        return await listed_as(store, name.folder, str(name)) is not None

    return Contents(
        catalogue=catalogue,
        unreadable=unreadable,
        heartbeats=Table(partial(_heartbeat, backups, catalogue, unreadable)),
        restores=Table(backups.restore_of),
        snapshots=Table(partial(snapshots_in, store)),
        is_listed=Table(is_listed),
        manifests=Table(read_manifest),
        auth=Table(auth),
        logs=Table(partial(_log_part, backups, log)),
        marks=Table(partial(_marks, reader or LogReader(store, SnapshotKeys()))),
        ends=Table(partial(_last_readable_revision, LogReader(store, SnapshotKeys()))),
        terms=Table(partial(_last_term, LogReader(store, SnapshotKeys()))),
    )


async def _heartbeat(
    backups: BackupStore,
    catalogue: Catalogue,
    unreadable: set[ClusterFolder],
    folder: ClusterFolder,
) -> ClusterHeartbeat | None:
    """Read a heartbeat, or add an earlier generation's folder to ``unreadable``."""
    try:
        return await backups.heartbeat(folder)
    except ObjectUnreadable:
        if not catalogue.has_later(folder.lineage, folder.generation):
            raise
    unreadable.add(folder)
    return None


async def _log_part(
    backups: BackupStore, log: Sequence[LogObject] | None, part: LogPart
) -> Sequence[LogObject]:
    if log is not None:
        return part.among(log)
    if isinstance(part.until, datetime):
        return await backups.log(part.folder, part.after, partial(_is_past, part.until))
    if part.until is None:
        return await backups.log(part.folder, part.after)
    return await backups.log(part.folder, part.after, reaching(part.until))


def _is_past(moment: datetime, found: Sequence[LogObject]) -> bool:
    """Whether the last half page ends after ``moment``. A few times may be wrong."""
    return all(part.name.ended_at > moment for part in found[-PAGE // 2 :])


async def _marks(reader: LogReader, name: LogName) -> Marks:
    marks = Marks()

    def take(segment: Segment) -> None:
        deque(segment.payload.pieces, maxlen=0)
        marks.extend((segment.header.start.mark, segment.header.end.mark))
        marks.last_revision = segment.header.end.revision

    try:
        await reader.read(name, take)
    except ArchiveError as error:
        if error.failure.cause.lacks_key:
            raise
        marks.damage = error
    return marks


async def _last_readable_revision(reader: LogReader, part: LogObject) -> int:
    """
    Return the last revision that can be read from an object of the change log.

    A large object is assumed to be intact and is not downloaded, since halted nodes
    repeat this check every few seconds.
    """
    if part.stored_bytes <= MAX_PART_BYTES:
        with suppress(ObjectMissing):  # merged since the listing
            marks = await _marks(reader, part.name)
            return marks.last_revision or part.name.first - 1
    return part.name.last


async def _last_term(reader: LogReader, part: LogObject) -> SeenTerm | None:
    """
    Return the term of the last segment in an object of the change log.

    :return: None if the object cannot be read, or is too large to read at each check.
    """
    terms: deque[SeenTerm] = deque(maxlen=1)
    if part.stored_bytes <= MAX_PART_BYTES:
        with suppress(ArchiveError, StoreError):
            await with_retries(
                reader.read, part.name, lambda each: terms.append(each.header.term)
            )
            return terms.pop()
    return None


async def compared_catalogues(store: ISnapshotStore) -> AsyncIterator[Catalogue]:
    """
    List a store page by page, and check up to `_MAX_MANIFESTS_READ` snapshots against
    their manifests.

    A checked snapshot gets the manifest's revision, and is marked as damaged if the
    manifest is invalid or the sizes differ. The check of a page ends at the first
    failure of the store.
    """

    async def compare(page: Catalogue, stored: StoredSnapshot) -> StoredSnapshot:
        folder = stored.name.folder
        try:
            manifest = (await BackupStore(store).manifest_file(stored.name)).decode()
        except (ObjectMissing, LaterFormat):
            return stored
        except ObjectUnreadable:  # see Note [Unreadable generations]
            if not page.has_later(folder.lineage, folder.generation):
                raise
            return stored
        except ArchiveError:
            return evolve(stored, is_damaged=True)
        sizes = manifest.stored_bytes, (manifest.replacement or manifest).stored_bytes
        differs = stored.stored_bytes not in sizes
        return evolve(
            stored,
            revision=manifest.revision,
            is_damaged=differs,
            is_encrypted=bool(manifest.keys),
            verified_at=manifest.verified_at,
        )

    remaining = _MAX_MANIFESTS_READ
    async for page in all_catalogues(store):
        snapshots = list(page.snapshots)
        plan = [(stored, 0) for stored in snapshots[:remaining]]
        remaining -= len(plan)
        calls = CallsAhead(partial(compare, page), plan)
        with suppress(StoreError), closing(calls):
            for index in range(len(plan)):
                snapshots[index] = await calls.result(snapshots[index])
        yield evolve(page, snapshots=tuple(snapshots))


@define
class LogRuns:
    """Collects the unbroken ranges of the change logs from a sorted listing."""

    runs: list[LogName] = field(factory=list)
    snapshots: deque[SnapshotName] = field(factory=lambda: deque(maxlen=10_000))

    def add(self, catalogue: Catalogue) -> None:
        """Take in the next page of the listing."""
        self.snapshots += [snapshot.name for snapshot in catalogue.snapshots]
        for stored in catalogue.log:
            run = stored.name
            while self.runs and _touches(self.runs[-1], run):
                before = self.runs.pop()
                run = evolve(run, first=min(run.first, before.first))
            self.runs.append(run)

    async def restorable(
        self, revision_of: RevisionOf
    ) -> AsyncIterator[tuple[SnapshotName, LogName]]:
        """
        Yield each unbroken range of a change log, with the first snapshot that the
        range can be replayed onto.

        Revisions before that snapshot cannot be restored.
        """

        async def read_revision(name: SnapshotName) -> Revision:
            with suppress(StoreError):  # a store that denies reading is still listed
                return await revision_of(name)
            return name.revision

        revisions = Table(read_revision)

        async def base_of(run: LogName) -> SnapshotName | None:
            own = [name for name in self.snapshots if name.folder == run.folder]
            return await answer(partial(first_base, run, own, revisions))

        plan = [(run, 0) for run in self.runs]
        with closing(CallsAhead(base_of, plan, NARROW)) as bases:
            for run in self.runs:
                if base := await bases.result(run):
                    yield evolve(base, revision=revisions[base]), run


def _touches(before: LogName, run: LogName) -> bool:
    return before.folder == run.folder and run.first <= before.last + 1
