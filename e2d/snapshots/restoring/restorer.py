"""
Builds the data of a new cluster from a backup, or from a surviving member's data.

Either source first becomes a plain snapshot, which etcd's own tool restores. That
snapshot is never synced to disk, and is deleted before the restored data is synced.

Note [Old alarms]: alarms are stored in the database, and etcd's tool keeps them. The
new cluster would refuse writes (NOSPACE), or reads as well (CORRUPT), for a member that
it does not have. So a temporary etcd disarms them first.

Note [Replayed history]: replaying the changes that were backed up after the snapshot
adds all history since then, which the cluster had compacted as it went. If that nearly
fills the quota, the same temporary etcd compacts and defragments it. A snapshot file
that an operator supplies may hold replayed history too, and nothing in it shows that.

Note [Trial start]: etcd is started on a copy of the restored data, because etcd writes
to its data and lets leases expire. Checking each database page takes longer than the
restore, so it is done only if a cluster still serves. If none does, a disk that has no
room for the copy does not prevent the restore.

Note [One of several]: where e2d is only a backup agent, each member restores by itself,
and all must get the same data. So the data is always compacted, whatever the local
quota, and no lease expires meanwhile. The member list is written after the trial start,
whose etcd must have a quorum alone.
"""

from __future__ import annotations

import os
import shutil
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
from e2d.archive.refusals import Alternative
from e2d.archive.segments import Segment
from e2d.interfaces import (
    FirstMember,
    IEtcdClient,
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
    format_id,
)
from e2d.operations.compacting import shrink
from e2d.snapshots.reading.backup_store import BackupStore, reaching
from e2d.snapshots.reading.choosing import Backup
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.restoring.fetching import SnapshotFetcher, create_private_file
from e2d.snapshots.restoring.leases import prolong_leases, put_leases
from e2d.snapshots.restoring.page_checking import check_pages
from e2d.snapshots.restoring.work_directory import WorkDirectory
from e2d.support.files import remove_file
from e2d.support.thread_calls import ThreadCalls

_COMPACTION_QUOTA_FRACTION = 0.7
"""
The fraction of etcd's quota above which a restored database is compacted after the
change log was replayed onto it.

See Note [Replayed history].
"""


@implementer(IRestorer)
@frozen(kw_only=True)
class Restorer:
    """
    Builds a new cluster's data directory from a backup or a surviving member's data,
    using etcd's own programs. It handles one call at a time.

    :param threads: runs blocking calls, also those of the tools and the store.
    :param store: the snapshot store; None if none is configured.
    :param keys: reads the keys that decrypt backups; blocks.
    :param member: the etcd member to build the data for, in place of the one in the
        restore request. It is given when each member restores by itself; see
        Note [One of several].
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
        with self._work.locked():
            try:
                await self._empty()
                await self._tools.check()
                if isinstance(request.source, SurvivorSource):
                    data = await self._from_survivor(request.source, request, progress)
                else:
                    data = await self._from_snapshot(request.source, request, progress)
                await self._threads.run(partial(remove_file, self._snapshot))
                database = f"{self._restored}/member/snap/db"
                size = await self._threads.run(partial(os.path.getsize, database))
                too_large = await self._start_on_trial(request, progress)
                data = evolve(data, database_bytes=size, too_large=too_large)
                if self._member is not None:
                    await self._threads.run(
                        partial(os.rename, database, self._snapshot)
                    )
                    await self._threads.run(partial(shutil.rmtree, self._restored))
                    own = await self._tools.restore(
                        self._snapshot, self._restored, self._member, verified=True
                    )
                    await self._threads.run(partial(remove_file, self._snapshot))
                    data = evolve(
                        data, cluster_id=own.cluster_id, member_id=own.member_id
                    )
                progress(JobProgress("syncing"))
                await self._threads.run(partial(self._work.keep, self._restored))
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

    @property
    def _snapshot(self) -> str:
        return os.path.join(self._work.path, "snapshot.db")

    @property
    def _scratch(self) -> str:
        return os.path.join(self._work.path, "scratch")

    @property
    def _restored(self) -> str:
        return os.path.join(self._work.path, "restored")

    async def _empty(self) -> None:
        await self._threads.all_ended()
        try:
            await self._threads.run(self._work.empty)
        finally:
            await self._threads.all_ended()

    async def _from_snapshot(
        self, source: SnapshotSource, request: RestoreRequest, progress: ReportProgress
    ) -> RestoredData:
        fetched = source.name != GIVEN_FILE
        path = self._snapshot if fetched else self._work.given_snapshot
        written_by = ""
        as_of = None
        if fetched:
            written_by, as_of = await self._fetch(source, progress)
        elif not os.path.isfile(path):
            raise JobFailed(
                Advice(f"{path} is missing: run ", restore_command(), " again")
            )
        if request.old_serves:
            await self._check_pages(path, progress)
        size = await self._threads.run(partial(os.path.getsize, path))
        may_be_replayed = not fetched or source.revision is not None
        shrinks = (
            may_be_replayed and size > _COMPACTION_QUOTA_FRACTION * self._quota_bytes
        )
        shrinks = shrinks or self._member is not None
        if not shrinks and not await self._tools.has_alarms(path):
            data = await self._restore(
                path, request, progress, written_by, verified=fetched
            )
            return evolve(data, as_of=as_of)
        progress(JobProgress("compacting" if shrinks else "clearing old alarms"))
        await self._require_space_for(path)
        old = await self._tools.restore(
            path, self._scratch, verified=fetched, written_by=written_by
        )
        if fetched or self._member is not None:  # a daemon may need a given file again
            await self._threads.run(partial(remove_file, path))
        database = f"{self._scratch}/member/snap/db"
        if request.old_serves:
            await self._require_space_for(database)
        leases = await self._threads.run(partial(prolong_leases, database))
        async with self._tools.boot(self._scratch) as client:
            await self._disarm(client)
            if shrinks:
                await shrink(client)
            written_by = await self._save(client, progress)
        data = await self._restore_saved(request, progress, written_by)
        database = f"{self._restored}/member/snap/db"
        await self._threads.run(partial(put_leases, database, leases))
        return evolve(data, old_members=old.old_members, as_of=as_of)

    async def _from_survivor(
        self, source: SurvivorSource, request: RestoreRequest, progress: ReportProgress
    ) -> RestoredData:
        member = os.path.join(self._work.data_directory, "member")
        await self._threads.run(lambda: self._work.require_space(_needed_for(member)))
        copy = self._tools.boot_survivor(member, source, self._scratch, progress)
        async with copy as client:
            own = (await client.status()).member_id
            if Alarm.CORRUPT in (await client.alarms()).get(own, ()):
                raise JobFailed(
                    f"{member}: etcd reports this member's data as corrupt: recover"
                    " the cluster without this node, or restore a snapshot"
                )
            await self._disarm(client)
            written_by = await self._save(client, progress)
        return evolve(
            await self._restore_saved(request, progress, written_by), old_members=()
        )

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

    async def _start_on_trial(
        self, request: RestoreRequest, progress: ReportProgress
    ) -> str | None:
        """
        Start etcd on a copy of the restored data, to test it: see Note [Trial start].

        :return: why the data is too large; None if it fits, or the test was skipped.
        """
        progress(JobProgress("starting etcd on trial"))
        try:
            await self._require_space_for(f"{self._restored}/member/snap/db")
        except JobFailed as error:
            if request.old_serves:
                raise
            self._log.warn(
                "The restore continues. Only its trial start of etcd is skipped, for"
                " lack of room for a second copy: {reason}",
                reason=str(error),
            )
            return None
        await self._threads.run(partial(shutil.copytree, self._restored, self._scratch))
        async with self._tools.boot(self._scratch) as client:
            too_large = await self._tools.try_out(client)
        await self._threads.run(partial(shutil.rmtree, self._scratch))
        return too_large

    async def _fetch(
        self, source: SnapshotSource, progress: ReportProgress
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
                await fetcher.fetch_unsynced(backup, self._snapshot, on_fetched)
            except ArchiveError as error:
                raise await fetcher.offered(error, source) from None
        except ArchiveError as error:
            failure = error.failure
            if isinstance(error, KeyMissing):
                point = Alternative("", source.version, source.revision).arguments
                offers = (error.offer(*point),)
                failure = evolve(failure, reason=error.reason, offers=offers)
            unread = f"; {keys.missing[0]}" if keys.missing else ""
            failure = evolve(failure, reason=failure.reason + unread)
            raise JobFailed(str(failure), failure) from None
        except StoreError as error:
            raise JobFailed(str(error)) from None
        self._log.info("Fetched {what}", what=source.title)
        return backup.etcd_version, await _as_of(backup, fetcher)

    async def _disarm(self, client: IEtcdClient) -> None:
        """
        Clear the etcd alarms that restored data has inherited from the old cluster.

        They would make the new cluster refuse writes, or even reads; see
        Note [Old alarms].
        """
        for member_id, alarms in (await client.alarms()).items():
            for alarm in alarms:
                await client.disarm(member_id, alarm)
                self._log.warn(
                    "Cleared the alarm {alarm} of the old member {member} in the"
                    " restored data",
                    alarm=alarm,
                    member=format_id(member_id),
                )

    async def _save(self, client: IEtcdClient, progress: ReportProgress) -> str:
        """
        Save a snapshot of the temporary etcd that a restore has started, and return the
        version of that etcd.
        """
        # A snapshot is not linearizable by itself, but it is after this.
        await client.members()
        status = await client.status()
        total = status.db_size_bytes
        done = 0
        stream = await client.snapshot()
        try:
            with create_private_file(self._snapshot) as file:
                while piece := await stream.read():
                    done += await self._threads.run(partial(file.write, piece))
                    progress(JobProgress("taking a snapshot", done, max(done, total)))
        finally:
            await stream.close()
        return status.version

    async def _restore_saved(
        self, request: RestoreRequest, progress: ReportProgress, written_by: str
    ) -> RestoredData:
        await self._threads.run(partial(shutil.rmtree, self._scratch))
        return await self._restore(
            self._snapshot, request, progress, written_by, verified=False
        )

    async def _restore(
        self,
        path: str,
        request: RestoreRequest,
        progress: ReportProgress,
        written_by: str,
        *,
        verified: bool,
    ) -> RestoredData:
        progress(JobProgress("restoring"))
        await self._require_space_for(path)
        return await self._tools.restore(
            path,
            self._restored,
            FirstMember(name=request.name, peer_url=request.peer_url),
            above_revision=request.above_revision,
            above_index=request.above_index,
            verified=verified,
            written_by=written_by,
        )

    async def _require_space_for(self, path: str) -> None:
        await self._threads.run(lambda: self._work.require_space(os.path.getsize(path)))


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
