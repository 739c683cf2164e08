"""
The steps that turn a snapshot into a member's data. Every restore and drill runs them.

They write only to the directory that they are given, and sync nothing to disk.

Note [Old alarms]: alarms are stored in the database, and etcd's tool keeps them. The
new cluster would refuse writes (NOSPACE), or reads as well (CORRUPT), for a member that
it does not have. So a temporary etcd disarms them first. It always compacts and
defragments too, which commits all changes: its file can then be used as it is.

Note [Replayed history]: replaying the changes that were backed up after the snapshot
adds all history since then, which the cluster had compacted as it went. If that nearly
fills the quota, that temporary etcd runs as well. A snapshot file that an operator
supplies may hold replayed history too, and nothing in it shows that.

Note [Trial start]: etcd is started on a copy of the restored data, because etcd writes
to its data and lets leases expire. Each database page is checked only if a cluster
still serves. If none does, a disk that has no room for the copy does not prevent the
restore.

Note [One of several]: where e2d is only a backup agent, each member restores by itself,
and its quota may be unknown. So the data is also compacted whenever that is estimated
to save a tenth, which depends only on the backup. All members must get the same keys,
so no lease expires meanwhile. The trial's etcd must have a quorum alone, so it drops
the other members from its copy.

A member whose quota is nearly filled always compacts, since etcd's first start would
grow the file. The hashes are equal even if only some members have compacted, because
raising the revision marks the whole history as compacted. An unknown or disabled quota
counts as the configured one, or else as etcd's default: a needless compaction only
costs time, while a missing one can stop all writes.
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
from e2d.model.etcd import parse_line
from e2d.snapshots.restoring import patroni
from e2d.snapshots.restoring.key_editor import KeyEditor
from e2d.snapshots.restoring.leases import prolong_leases, put_leases, renew_leases
from e2d.snapshots.restoring.scanning import Scanner, ScanResult, check_beside
from e2d.snapshots.restoring.sessions import Edits, end_sessions
from e2d.support.files import RunInPool, create_private_file, database_in, remove_file
from e2d.support.machine.clock import wall_clock
from e2d.support.operations.compacting import shrink

_COMPACTION_QUOTA_FRACTION = 0.7
"""
The fraction of etcd's quota above which a restored database is compacted after the
change log was replayed onto it.

See Note [Replayed history].
"""

_MIN_SAVED_FRACTION = 0.1
_MIN_SAVED_BYTES = 256 * 1024
"""More than the free pages and the small buckets of a new database."""


@frozen(kw_only=True)
class RestoreSteps:
    """
    Builds the data of one restore. The caller deletes the files, also after a failure.

    :param require_space: raises unless there is room for so many bytes; blocks.
    :param require_memory: raises unless there is memory for an etcd with an index of so
        many bytes; blocks.
    :param member: replaces the member of the request; see Note [One of several]. The
        caller has then fetched and verified the file, which is deleted after use.
    :param inspect: called with the etcd of the trial start, before anything is written.
    """

    run_in_pool: RunInPool
    scanner: Scanner
    _tools: IEtcdTools
    _directory: str
    _require_space: Callable[[int], None]
    _progress: ReportProgress
    _quota_bytes: int
    _member: FirstMember | None
    _require_memory: Callable[[int], None] = lambda _size: None
    _inspect: Callable[[IEtcdClient, Edits], Awaitable[None]] | None = None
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
        self,
        request: RestoreRequest,
        path: str,
        written_by: str,
        known: ScanResult | None = None,
    ) -> RestoredData:
        """
        Build the data from a snapshot file, and test it.

        :param path: `snapshot`, or a file that a command has supplied.
        :param written_by: see `IEtcdTools.restore`.
        :param known: the result of checking this file's pages, if the caller has it.
        :raises ArchiveError: a page is damaged.
        """
        size = await self.run_in_pool(partial(os.path.getsize, path))
        is_own = self._is_own(path)

        async def walk() -> ScanResult:
            if known is not None:
                return known
            if request.old_serves or self._member is not None:
                return await self._check_pages(path, size)
            return await self.scanner.find_sessions(path)

        # The tool of etcd 3.4 needs as much memory as etcd, so the check comes first.
        is_early = request.old_serves and (parse_line(written_by) or (0, 0)) < (3, 5)
        known = await walk() if is_early else known
        shrinks = await self._must_shrink(request, path, size)
        if not shrinks and self._member is not None:
            known = await walk()
            saved = size - known.live_bytes
            shrinks = saved > max(_MIN_SAVED_BYTES, _MIN_SAVED_FRACTION * size)
        if shrinks:
            self._progress(JobProgress("restoring"))
            step = self.restore_to_scratch(path, written_by)
        else:
            step = self._restore(request, path, written_by, verified=is_own)
        found, data = await check_beside(walk(), step)
        if is_own:
            await self.run_in_pool(partial(remove_file, path))
        if shrinks:
            written_by = await self._shrink(request)
            new = await self._restore(request, self.snapshot, written_by, verified=True)
            data = evolve(new, old_members=data.old_members)
        return await self._finish(request, data, found)

    async def _check_pages(self, path: str, size: int) -> ScanResult:
        def checked(done: int) -> None:
            self._progress(JobProgress("checking the pages", done, size))

        found = await self.scanner.check_pages(path, checked)
        await self.run_in_pool(partial(self._require_memory, found.index_bytes))
        self._progress(JobProgress("restoring"))  # etcd's tool may take longer
        return found

    def _is_own(self, path: str) -> bool:
        """
        Whether this process has just fetched and verified a file, for this restore.

        A daemon has not verified a file from a command, and may need it again.
        """
        return path == self.snapshot or self._member is not None

    async def _must_shrink(self, request: RestoreRequest, path: str, size: int) -> bool:
        source = request.source
        assert isinstance(source, SnapshotSource)
        may_be_replayed = source.name == GIVEN_FILE or source.revision is not None
        is_large = size > _COMPACTION_QUOTA_FRACTION * self._quota_bytes
        if is_large and (may_be_replayed or self._member is not None):
            return True
        return await self._tools.has_alarms(path)

    async def _shrink(self, request: RestoreRequest) -> str:
        """Shrink the database in `scratch` into `snapshot`; return etcd's version."""
        self._progress(JobProgress("compacting"))
        database = database_in(self.scratch)
        if request.old_serves:
            await self._require_space_for(database)
        leases = await self.run_in_pool(partial(prolong_leases, database))
        async with self._tools.boot(self.scratch, old_passwords=True) as client:
            version = (await client.status()).version
            await self.disarm(client)
            await shrink(client)
        await self.run_in_pool(partial(put_leases, database, leases))
        await self.run_in_pool(partial(os.rename, database, self.snapshot))
        await self.run_in_pool(partial(shutil.rmtree, self.scratch))
        return version

    async def from_saved(
        self, request: RestoreRequest, written_by: str
    ) -> RestoredData:
        """Build the data from what `save` got of a survivor's copy, and test it."""
        await self.run_in_pool(partial(shutil.rmtree, self.scratch))
        found, data = await check_beside(
            self.scanner.find_sessions(self.snapshot),
            self._restore(request, self.snapshot, written_by, verified=False),
        )
        return await self._finish(request, evolve(data, old_members=()), found)

    async def restore_to_scratch(self, path: str, written_by: str) -> RestoredData:
        """Restore a snapshot for `scratch_etcd`, with its revision and history."""
        await self._require_space_for(path)
        return await self._tools.restore(
            path, self.scratch, verified=self._is_own(path), written_by=written_by
        )

    @asynccontextmanager
    async def scratch_etcd(self, **how: bool) -> AsyncIterator[IEtcdClient]:
        """Run `IEtcdTools.boot` on `scratch`, and then delete that directory."""
        async with self._tools.boot(self.scratch, **how) as client:
            yield client
        await self.run_in_pool(partial(shutil.rmtree, self.scratch))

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
                    done += await self.run_in_pool(partial(file.write, piece))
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
            self._member or FirstMember(name=request.name, peer_url=request.peer_url),
            above_revision=request.above_revision,
            above_index=request.above_index,
            verified=verified,
            written_by=written_by,
        )

    async def _finish(
        self, request: RestoreRequest, data: RestoredData, found: ScanResult
    ) -> RestoredData:
        await self.run_in_pool(partial(remove_file, self.snapshot))
        database = database_in(self.restored)
        if found.search is not None:  # otherwise there is no lease
            await self.run_in_pool(partial(renew_leases, database))
        edits, is_synchronous = await self._end_sessions(data, found)
        edits = evolve(edits, users=await self._set_passwords())
        data = evolve(
            data,
            has_synchronous_patroni=is_synchronous,
            first_revision=edits.first_revision,
            revoked_leases=len(edits.revoked),
            wait_seconds=edits.wait_seconds,
            long_locks=edits.long_locks,
        )
        if found.search is not None:
            data = evolve(data, key_endings=frozenset(found.search.seen))
            found.search.found.clear()  # etcd needs the memory
        size = await self.run_in_pool(partial(os.path.getsize, database))
        too_large = await self._start_on_trial(request, edits)
        return evolve(data, database_bytes=size, too_large=too_large)

    async def _end_sessions(
        self, data: RestoredData, found: ScanResult
    ) -> tuple[Edits, bool]:
        """
        Revoke the leases of sessions; in a cluster of e2d's, also help Patroni.

        :return: the edits, and whether Patroni uses ``synchronous_mode``.
        """
        database = database_in(self.restored)
        if found.search is None:
            return Edits(first_revision=data.first_revision), False
        deleted: dict[bytes, bytes] = {}
        is_synchronous = False

        def before(keys: KeyEditor) -> None:
            nonlocal is_synchronous
            is_synchronous = patroni.is_synchronous(keys)
            if self._member is None:  # the note differs from member to member
                cluster = data.cluster_id
                deleted.update(patroni.prepare_election(keys, cluster, wall_clock()))

        edits = await self.run_in_pool(
            partial(end_sessions, database, found.search, data.first_revision, before)
        )
        patroni.log_deleted(self._log, deleted)
        if edits.revoked:
            self._log.info(
                "Revoked the leases of sessions in the restored data: {count}, of"
                " which {with_keys} held keys. Those keys expire after one more TTL",
                count=len(edits.revoked),
                with_keys=sum(map(bool, edits.revoked.values())),
            )
        return edits, is_synchronous

    async def _set_passwords(self) -> tuple[str, ...]:
        notes = await self._tools.set_passwords(self.restored)
        for note in notes.values():
            self._log.warn("{note}", note=note)
        return tuple(notes)

    async def _start_on_trial(
        self, request: RestoreRequest, edits: Edits
    ) -> str | None:
        """
        Start etcd on a copy of the restored data, to test it: see Note [Trial start].

        :return: why the data is too large; None if it fits, or the test was skipped.
        """
        self._progress(JobProgress("starting etcd on trial"))
        database = database_in(self.restored)
        try:
            await self._require_space_for(database)
        except JobFailed as error:
            if request.old_serves:
                raise
            self._log.warn(
                "The restore continues. Only its trial start of etcd is skipped, for"
                " lack of room for a second copy: {reason}",
                reason=str(error),
            )
            return None
        await self.run_in_pool(partial(shutil.copytree, self.restored, self.scratch))
        has_peers = self._member is not None and "," in (self._member.cluster or "")
        async with self.scratch_etcd(alone=has_peers) as client:
            if self._inspect is not None:
                await self._inspect(client, edits)
            return await self._tools.try_out(client)

    async def _require_space_for(self, path: str) -> None:
        await self.run_in_pool(lambda: self._require_space(os.path.getsize(path)))
