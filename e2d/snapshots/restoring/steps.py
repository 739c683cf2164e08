"""
The steps that turn a snapshot into a member's data. Every restore and drill runs them.

They write only to the directory that they are given, and sync nothing to disk.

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
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import partial

from attrs import evolve, field, frozen

from twisted.logger import Logger

from e2d.interfaces import (
    FirstMember,
    IEtcdClient,
    IEtcdTools,
    JobFailed,
    ReportProgress,
)
from e2d.model import (
    GIVEN_FILE,
    JobProgress,
    RestoredData,
    RestoreRequest,
    SnapshotSource,
    format_id,
)
from e2d.operations.compacting import shrink
from e2d.snapshots.restoring.leases import prolong_leases, put_leases
from e2d.support.files import RunInPool, create_private_file, database_in, remove_file

_COMPACTION_QUOTA_FRACTION = 0.7
"""
The fraction of etcd's quota above which a restored database is compacted after the
change log was replayed onto it.

See Note [Replayed history].
"""


@frozen(kw_only=True)
class RestoreSteps:
    """
    Builds the data of one restore. The caller deletes the files, also after a failure.

    :param require_space: raises unless there is room for so many bytes; blocks.
    :param member: replaces the member of the request; see Note [One of several].
    :param inspect: called with the etcd of the trial start, before anything is written.
    """

    _run_in_pool: RunInPool
    _tools: IEtcdTools
    _directory: str
    _require_space: Callable[[int], None]
    _progress: ReportProgress
    _quota_bytes: int
    _member: FirstMember | None
    _inspect: Callable[[IEtcdClient, RestoredData], Awaitable[None]] | None = None
    _log: Logger = field(factory=Logger)

    @property
    def snapshot(self) -> str:
        """The path to which a backup is fetched."""
        return f"{self._directory}/snapshot.db"

    @property
    def scratch(self) -> str:
        """The data directory of each temporary etcd."""
        return f"{self._directory}/scratch"

    @property
    def restored(self) -> str:
        """The data directory that is built."""
        return f"{self._directory}/restored"

    async def from_snapshot(
        self, request: RestoreRequest, path: str, written_by: str
    ) -> RestoredData:
        """
        Build the data from a snapshot file, and test it.

        :param path: `snapshot`, or a file whose checksum has not been verified.
        :param written_by: see `IEtcdTools.restore`.
        """
        source = request.source
        assert isinstance(source, SnapshotSource)
        fetched = path == self.snapshot
        size = await self._run_in_pool(partial(os.path.getsize, path))
        may_be_replayed = source.name == GIVEN_FILE or source.revision is not None
        shrinks = self._member is not None or (
            may_be_replayed and size > _COMPACTION_QUOTA_FRACTION * self._quota_bytes
        )
        if not shrinks and not await self._tools.has_alarms(path):
            data = await self._restore(request, path, written_by, verified=fetched)
            return await self._finish(request, data)
        self._progress(JobProgress("compacting" if shrinks else "clearing old alarms"))
        old = await self.restore_to_scratch(path, written_by)
        if fetched or self._member is not None:  # a daemon may need a given file again
            await self._run_in_pool(partial(remove_file, path))
        database = database_in(self.scratch)
        if request.old_serves:
            await self._require_space_for(database)
        leases = await self._run_in_pool(partial(prolong_leases, database))
        async with self.scratch_etcd() as client:
            await self.disarm(client)
            if shrinks:
                await shrink(client)
            written_by = await self.save(client)
        data = await self._restore(request, self.snapshot, written_by, verified=False)
        await self._run_in_pool(partial(put_leases, database_in(self.restored), leases))
        return await self._finish(request, evolve(data, old_members=old.old_members))

    async def from_saved(
        self, request: RestoreRequest, written_by: str
    ) -> RestoredData:
        """Build the data from what `save` got of a survivor's copy, and test it."""
        await self._run_in_pool(partial(shutil.rmtree, self.scratch))
        data = await self._restore(request, self.snapshot, written_by, verified=False)
        return await self._finish(request, evolve(data, old_members=()))

    async def restore_to_scratch(self, path: str, written_by: str) -> RestoredData:
        """Restore a snapshot for `scratch_etcd`, with its revision and history."""
        await self._require_space_for(path)
        return await self._tools.restore(
            path, self.scratch, verified=path == self.snapshot, written_by=written_by
        )

    @asynccontextmanager
    async def scratch_etcd(self) -> AsyncIterator[IEtcdClient]:
        """Run a temporary etcd on `scratch`, and then delete that directory."""
        async with self._tools.boot(self.scratch) as client:
            yield client
        await self._run_in_pool(partial(shutil.rmtree, self.scratch))

    async def disarm(self, client: IEtcdClient) -> None:
        """Clear the alarms of the old cluster; see Note [Old alarms]."""
        for member_id, alarms in (await client.alarms()).items():
            for alarm in alarms:
                await client.disarm(member_id, alarm)
                self._log.warn(
                    "Cleared the alarm {alarm} of the old member {member} in the"
                    " restored data",
                    alarm=alarm,
                    member=format_id(member_id),
                )

    async def save(self, client: IEtcdClient) -> str:
        """Save a temporary etcd to `snapshot`, and return that etcd's version."""
        # A snapshot is not linearizable by itself, but it is after this.
        await client.members()
        status = await client.status()
        total = status.db_size_bytes
        done = 0
        stream = await client.snapshot()
        try:
            with create_private_file(self.snapshot) as file:
                while piece := await stream.read():
                    done += await self._run_in_pool(partial(file.write, piece))
                    total = max(done, total)
                    self._progress(JobProgress("taking a snapshot", done, total))
        finally:
            await stream.close()
        return status.version

    async def _restore(
        self, request: RestoreRequest, path: str, written_by: str, *, verified: bool
    ) -> RestoredData:
        self._progress(JobProgress("restoring"))
        await self._require_space_for(path)
        return await self._tools.restore(
            path,
            self.restored,
            FirstMember(name=request.name, peer_url=request.peer_url),
            above_revision=request.above_revision,
            above_index=request.above_index,
            verified=verified,
            written_by=written_by,
        )

    async def _finish(
        self, request: RestoreRequest, data: RestoredData
    ) -> RestoredData:
        await self._run_in_pool(partial(remove_file, self.snapshot))
        database = database_in(self.restored)
        size = await self._run_in_pool(partial(os.path.getsize, database))
        too_large = await self._start_on_trial(request, data)
        data = evolve(data, database_bytes=size, too_large=too_large)
        if self._member is None:
            return data
        await self._run_in_pool(partial(os.rename, database, self.snapshot))
        await self._run_in_pool(partial(shutil.rmtree, self.restored))
        own = await self._tools.restore(
            self.snapshot, self.restored, self._member, verified=True
        )
        await self._run_in_pool(partial(remove_file, self.snapshot))
        return evolve(data, cluster_id=own.cluster_id, member_id=own.member_id)

    async def _start_on_trial(
        self, request: RestoreRequest, data: RestoredData
    ) -> str | None:
        """
        Start etcd on a copy of the restored data, to test it: see Note [Trial start].

        :return: why the data is too large; None if it fits, or the test was skipped.
        """
        self._progress(JobProgress("starting etcd on trial"))
        try:
            await self._require_space_for(database_in(self.restored))
        except JobFailed as error:
            if request.old_serves:
                raise
            self._log.warn(
                "The restore continues. Only its trial start of etcd is skipped, for"
                " lack of room for a second copy: {reason}",
                reason=str(error),
            )
            return None
        await self._run_in_pool(partial(shutil.copytree, self.restored, self.scratch))
        async with self.scratch_etcd() as client:
            if self._inspect is not None:
                await self._inspect(client, data)
            return await self._tools.try_out(client)

    async def _require_space_for(self, path: str) -> None:
        await self._run_in_pool(lambda: self._require_space(os.path.getsize(path)))
