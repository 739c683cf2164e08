"""The part of a restore that needs a store. Nodes without one do not load it."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import datetime
from functools import partial

from attrs import evolve, field, frozen

from twisted.logger import Logger

from e2d.advice.problem import Problem
from e2d.archive.errors import ArchiveError, KeyMissing
from e2d.archive.segments import Segment
from e2d.interfaces import (
    ISnapshotStore,
    JobFailed,
    ReportProgress,
    StoreError,
)
from e2d.model import (
    JobProgress,
    SnapshotSource,
)
from e2d.snapshots.reading.backup_store import BackupStore, reaching
from e2d.snapshots.reading.choosing import Backup
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.snapshots.restoring.work_directory import WorkDirectory
from e2d.support.thread_calls import ThreadCalls


@frozen(kw_only=True)
class StoredBackups:
    """
    Fetches backups into the work directory of a restore.

    :param keys: reads the keys that decrypt backups; blocks.
    """

    _threads: ThreadCalls
    _work: WorkDirectory
    _store: ISnapshotStore
    _keys: Callable[[], SnapshotKeys]
    _log: Logger = field(factory=Logger)

    async def fetch(
        self, source: SnapshotSource, path: str, progress: ReportProgress
    ) -> tuple[str, datetime | None, bool | None]:
        """
        Fetch the backup to restore.

        :return: the version of the etcd that wrote the backup, the time up to which the
            backup has all writes, and whether it is encrypted. The last two are None if
            they are not known.
        """
        keys = SnapshotKeys()
        stage = f"fetching {source.version}"
        progress(JobProgress(stage))
        try:
            keys = await self._threads.run(self._keys)
            fetcher = SnapshotFetcher(
                self._store,
                keys,
                run_in_pool=self._threads.run,
                progress=partial(_in_tenths, progress),
            )
            backup = await fetcher.named(source.name)
            total = None if backup.manifest is None else backup.manifest.snapshot_bytes

            def on_fetched(done: int) -> None:
                self._work.require_space_to_fetch(done, total)
                if total is None or done <= total:  # the rest is the change log's
                    progress(JobProgress(stage, done, total))

            await self._threads.run(partial(on_fetched, 0))
            try:
                await fetcher.fetch_unsynced(backup, path, on_fetched)
            except ArchiveError as error:
                raise await fetcher.offered(error, source) from None
            was_encrypted = await fetcher.was_encrypted(backup)
        except ArchiveError as error:
            failure = error.failure
            if isinstance(error, KeyMissing):
                offers = (error.offer(*source.arguments),)
                failure = evolve(failure, reason=error.reason, offers=offers)
            unread = f"; {keys.missing[0]}" if keys.missing else ""
            failure = evolve(failure, reason=failure.reason + unread)
            raise JobFailed(str(failure), failure) from None
        except StoreError as error:
            raise JobFailed(Problem.of(error)) from None
        self._log.info("Fetched {what}", what=source.title)
        return backup.etcd_version, await _as_of(backup, fetcher), was_encrypted


@contextmanager
def _in_tenths(
    report: ReportProgress, label: str, total: int
) -> Iterator[Callable[[int], None]]:
    """Report work that is not counted in bytes, with its share in the stage's name."""
    report(JobProgress(f"{label}, 0% done"))
    yield lambda done: report(JobProgress(f"{label}, {done * 10 // total * 10}% done"))


async def _as_of(backup: Backup, fetcher: SnapshotFetcher) -> datetime | None:
    """The time up to which a backup has all writes; None if that is not known."""
    if backup.manifest is None or backup.folder is None:
        return None
    times = [backup.manifest.taken_at]
    if (revision := backup.up_to) is None:
        return times[-1]

    def take(segment: Segment) -> None:
        marks = (segment.header.start.mark, segment.header.end.mark)
        times.extend(mark.began_at for mark in marks if mark.revision <= revision)

    try:
        parts = await BackupStore(fetcher.store).log(
            backup.folder, revision - 1, reaching(revision)
        )
        if parts:
            await fetcher.log.read(parts[0].name, take)
    except (ArchiveError, StoreError):
        return None
    return times[-1]
