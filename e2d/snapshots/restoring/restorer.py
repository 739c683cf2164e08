"""
Builds the data of a new cluster from a backup, or from a surviving member's data.

Either source first becomes a plain snapshot, for `e2d.snapshots.restoring.steps`. The
result is synced, and left where the node installs it from.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from datetime import datetime
from functools import partial

from attrs import evolve, field, frozen

from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger
from zope.interface import implementer

from e2d.advice import Advice
from e2d.advice.recovery import restore_command
from e2d.archive.errors import ArchiveError, KeyMissing
from e2d.archive.segments import Segment
from e2d.interfaces import (
    FirstMember,
    IEtcdTools,
    IRestorer,
    ISnapshotStore,
    JobFailed,
    ReportProgress,
    StoreError,
)
from e2d.model import (
    GIVEN_FILE,
    Alarm,
    JobProgress,
    RestoredData,
    RestoreRequest,
    SnapshotSource,
    SurvivorSource,
)
from e2d.snapshots.reading.backup_store import BackupStore, reaching
from e2d.snapshots.reading.choosing import Backup
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.snapshots.restoring.page_checking import check_pages
from e2d.snapshots.restoring.steps import RestoreSteps
from e2d.snapshots.restoring.work_directory import WorkDirectory
from e2d.support.files import remove_file
from e2d.support.thread_calls import ThreadCalls


@implementer(IRestorer)
@frozen(kw_only=True)
class Restorer:
    """
    Builds a new cluster's data directory from a backup or a survivor's data, using
    etcd's own programs. It handles one call at a time.

    :param threads: runs blocking calls, also those of the tools and the store.
    :param store: the snapshot store; None if none is configured.
    :param keys: reads the keys that decrypt backups; blocks.
    :param member: see `RestoreSteps`.
    """

    _clock: IReactorTime
    _threads: ThreadCalls
    _tools: IEtcdTools
    _work: WorkDirectory
    _store: ISnapshotStore | None
    _keys: Callable[[], SnapshotKeys]
    _quota_bytes: int
    _member: FirstMember | None = None
    _log: Logger = field(factory=Logger)

    async def prepare(
        self, request: RestoreRequest, progress: ReportProgress
    ) -> RestoredData:
        """
        Build a new cluster's data in the work directory, and test that etcd starts.

        See `IRestorer.prepare`.
        """
        self._work.beside_etcd = request.old_serves
        steps = RestoreSteps(
            run_in_pool=self._threads.run,
            tools=self._tools,
            directory=self._work.path,
            require_space=self._work.require_space,
            progress=progress,
            quota_bytes=self._quota_bytes,
            member=self._member,
        )
        source = request.source
        with self._work.locked():
            try:
                await self._empty()
                await self._tools.check()
                if isinstance(source, SurvivorSource):
                    version = await self._save_survivor(steps, source, progress)
                    data = await steps.from_saved(request, version)
                else:
                    data = await self._from_snapshot(steps, source, request, progress)
                progress(JobProgress("syncing"))
                await self._threads.run(partial(self._work.keep, steps.restored))
            except BaseException:
                await self._empty()
                raise
        return data

    async def check(self) -> None:
        """
        Check that the etcd programs that a restore needs are installed.

        See `IRestorer.check`.
        """
        await self._tools.check()

    async def discard(self) -> None:
        """
        Delete the data that was prepared for a restore, and any snapshot file that a
        command has supplied.

        See `IRestorer.discard`.
        """
        given = await self._threads.run(self._work.given_files)
        if given or os.path.lexists(self._work.path):
            with self._work.locked():
                try:
                    for path in given:
                        await self._threads.run(partial(remove_file, path))
                finally:
                    await self._empty()

    async def _empty(self) -> None:
        await self._threads.all_ended()
        try:
            await self._threads.run(self._work.empty)
        finally:
            await self._threads.all_ended()

    async def _from_snapshot(
        self,
        steps: RestoreSteps,
        source: SnapshotSource,
        request: RestoreRequest,
        progress: ReportProgress,
    ) -> RestoredData:
        fetched = source.name != GIVEN_FILE
        path = steps.snapshot if fetched else self._work.given_snapshot
        written_by = ""
        as_of = None
        if fetched:
            written_by, as_of = await self._fetch(source, path, progress)
        elif not os.path.isfile(path):
            raise JobFailed(
                Advice(f"{path} is missing: run ", restore_command(), " again")
            )
        if request.old_serves:
            await self._check_pages(path, progress)
        return evolve(await steps.from_snapshot(request, path, written_by), as_of=as_of)

    async def _save_survivor(
        self, steps: RestoreSteps, source: SurvivorSource, progress: ReportProgress
    ) -> str:
        member = os.path.join(self._work.data_directory, "member")
        await self._threads.run(lambda: self._work.require_space(_needed_for(member)))
        copy = self._tools.boot_survivor(member, source, steps.scratch, progress)
        async with copy as client:
            own = (await client.status()).member_id
            if Alarm.CORRUPT in (await client.alarms()).get(own, ()):
                raise JobFailed(
                    f"{member}: etcd reports this member's data as corrupt: recover"
                    " the cluster without this node, or restore a snapshot"
                )
            await steps.disarm(client)
            return await steps.save(client)

    async def _check_pages(self, path: str, progress: ReportProgress) -> None:
        total = await self._threads.run(partial(os.path.getsize, path))
        try:
            await check_pages(
                self._clock,
                self._threads.run,
                path,
                lambda done: progress(JobProgress("checking the pages", done, total)),
            )
        except ArchiveError as error:
            raise JobFailed(Advice(error, "; choose another snapshot")) from None

    async def _fetch(
        self, source: SnapshotSource, path: str, progress: ReportProgress
    ) -> tuple[str, datetime | None]:
        """
        Fetch the backup to restore.

        :return: the version of the etcd that wrote the backup, and the time up to which
            the backup has all writes, or None if that time is not known.
        """
        if self._store is None:
            raise JobFailed(
                f"cannot fetch snapshot {source.version}: this node has no snapshot"
                " store: set snapshot.file"
            )
        keys = SnapshotKeys()
        stage = f"fetching {source.version}"
        progress(JobProgress(stage))
        try:
            keys = await self._threads.run(self._keys)
            fetcher = SnapshotFetcher(self._store, keys, run_in_pool=self._threads.run)
            backup = await fetcher.named(source.name)
            total = None if backup.manifest is None else backup.manifest.snapshot_bytes

            def on_fetched(done: int) -> None:
                self._work.require_space_to_fetch(done, total)
                progress(JobProgress(stage, done, total and max(done, total)))

            await self._threads.run(partial(on_fetched, 0))
            try:
                await fetcher.fetch_unsynced(backup, path, on_fetched)
            except ArchiveError as error:
                raise await fetcher.offered(error, source) from None
        except ArchiveError as error:
            failure = error.failure
            if isinstance(error, KeyMissing):
                offers = (error.offer(*source.arguments),)
                failure = evolve(failure, reason=error.reason, offers=offers)
            unread = f"; {keys.missing[0]}" if keys.missing else ""
            failure = evolve(failure, reason=failure.reason + unread)
            raise JobFailed(str(failure), failure) from None
        except StoreError as error:
            raise JobFailed(str(error)) from None
        self._log.info("Fetched {what}", what=source.title)
        return backup.etcd_version, await _as_of(backup, fetcher)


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


def _needed_for(member: str) -> int:
    """
    The bytes of disk needed to copy a member's data, and to save a snapshot of that
    copy. Blocks.
    """
    total = 0
    for folder, _, names in os.walk(member):
        for name in names:
            copies = 2 if name == "db" else 1
            total += copies * os.path.getsize(os.path.join(folder, name))
    return total
