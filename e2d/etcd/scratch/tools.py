"""Restores, defragments and tests etcd's data offline; implements `IEtcdTools`."""

from __future__ import annotations

import os
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager
from datetime import datetime

from attrs import evolve, field, frozen

from zope.interface import implementer

from e2d.advice import Advice
from e2d.advice.problem import Problem
from e2d.archive.bbolt.reader import BboltError
from e2d.archive.bump import bump_revision
from e2d.etcd.client.session import Login
from e2d.etcd.data.database import (
    DatabaseSummary,
    DataFormat,
    read_applied_index,
    read_data_format,
    summarize_database,
)
from e2d.etcd.data.first_index import choose_first_index, set_first_index
from e2d.etcd.data.wal import WalError, read_newest_head
from e2d.etcd.process.binary import Binary, LaunchFailed
from e2d.etcd.process.choice import BinaryChooser
from e2d.etcd.process.command_line import EtcdSettings, max_learners
from e2d.etcd.process.upgrades import newer_line_needed, upgrade_problem
from e2d.etcd.process.versions import version_refusal
from e2d.etcd.scratch.passwords import set_passwords
from e2d.etcd.scratch.programs import ProgramRunner
from e2d.etcd.scratch.restore_tool import RestoreTool, find_restore_tool
from e2d.etcd.scratch.server import ScratchServer
from e2d.etcd.scratch.survivor import copy_survivor
from e2d.etcd.scratch.trial import try_out
from e2d.interfaces import (
    SCRATCH_MEMBER,
    DataDirectoryError,
    FirstMember,
    IEtcdClient,
    IEtcdTools,
    JobFailed,
    ReportProgress,
)
from e2d.model import (
    Alarm,
    ChildProblem,
    EtcdVersion,
    JobProgress,
    RestoredData,
    SurvivorSource,
)
from e2d.model.etcd import line_text, parse_line
from e2d.model.recovery import FailureCause, RestoreFailure
from e2d.support.editing import edit_database
from e2d.support.files import RunInPool, database_in, explain_error, remove_file

ADDED_REVISIONS = 1_000_000_000
"""
How many revisions a restore adds to the revision of the data.

Thus a client that watches never sees a revision twice with different content, whatever
was written after the snapshot. It is the number of
https://etcd.io/docs/v3.6/op-guide/recovery/ ("Restoring with revision bump").
"""


@implementer(IEtcdTools)
@frozen(eq=False, repr=False, kw_only=True)
class EtcdTools:
    """
    Restores, defragments and tests etcd's data offline, with the versions of etcd and
    its restore tool that fit the data.

    :param settings: the settings of this node's own etcd.
    :param is_agent: whether e2d only backs etcd up, and so does not know its quota.
    :param as_root: whether to access a temporary etcd as root with a new certificate,
        instead of with the node's own certificate and login.
    :param logins: the users whose passwords a restore sets.
    :param found: the path of each etcd's restore tool, until the next `check`.
    """

    _run_in_pool: RunInPool
    _chooser: BinaryChooser
    _runner: ProgramRunner
    _server: ScratchServer
    _settings: EtcdSettings
    _wall_clock: Callable[[], datetime]
    _is_agent: bool = False
    _as_root: bool = False
    _logins: tuple[Login, ...] = ()
    _found: dict[Binary, str] = field(factory=dict)

    def with_memory(self, size_bytes: int) -> EtcdTools:
        """The same tools with another limit; see `IEtcdTools.with_memory`."""
        runner = evolve(self._runner, memory_bytes=size_bytes)
        return evolve(self, runner=runner, server=evolve(self._server, runner=runner))

    async def check(self, version: str = "") -> EtcdVersion:
        """Check that etcd and its restore tool are installed; return etcd's version."""
        self._found.clear()
        etcd = await _chosen(self._chooser.for_line(parse_line(version)))
        await self._find_tool(etcd)
        return etcd.version

    async def defragment(self, directory: str) -> None:
        """Defragment a data directory that no etcd is using, with etcd's own tool."""
        etcd = await _chosen(self._chooser.for_data(directory))
        tool = await self._find_tool(etcd)
        await tool.defragment(directory)

    async def has_alarms(self, snapshot: str) -> bool:
        """Whether a snapshot file contains active alarms."""
        return (await self._summarize(snapshot)).has_alarms

    async def restore(
        self,
        snapshot: str,
        directory: str,
        member: FirstMember = SCRATCH_MEMBER,
        *,
        above_revision: int | None = None,
        above_index: int = 0,
        verified: bool = False,
        written_by: str = "",
    ) -> RestoredData:
        """
        Restore a snapshot file into a new data directory.

        See `IEtcdTools.restore`.
        """
        old = await self._summarize(snapshot)
        etcd = await _chosen(self._chooser.for_snapshot(snapshot, written_by))
        tool = await self._find_tool(etcd)
        flags = [f"--initial-cluster-token={member.token or secrets.token_hex(16)}"]
        if verified:
            flags.append("--skip-hash-check")
        await tool.restore(snapshot, directory, member, flags)
        try:
            await self._chooser.record(directory, etcd.version.line)
        except DataDirectoryError as error:
            raise JobFailed(Problem.of(error)) from None
        database = database_in(directory)
        if etcd.version.line < (3, 5):
            with _as_job_failure(database, "write"):
                await self._run_in_pool(lambda: _drop_old_members(database))
        if above_revision is not None:
            first = max(old.revision, above_revision) + ADDED_REVISIONS
            with _as_job_failure(database, "write"):
                await self._run_in_pool(lambda: _raise_revision(database, first))
        with _as_job_failure(directory, "write"):
            await self._run_in_pool(
                lambda: self._raise_index(snapshot, directory, member, above_index)
            )
        new = await self._summarize(database)
        wal = os.path.join(directory, "member", "wal")
        with _as_job_failure(wal, "read"):
            head = await self._run_in_pool(lambda: read_newest_head(wal))
        return RestoredData(
            cluster_id=head.cluster_id,
            member_id=head.member_id,
            revision=old.revision,
            first_revision=new.revision,
            old_members=old.members,
        )

    async def set_passwords(self, directory: str) -> Mapping[str, str]:
        """Set the passwords in a restored directory; see `IEtcdTools.set_passwords`."""
        if not self._logins:
            return {}
        database = database_in(directory)
        with _as_job_failure(database, "write"):
            return await self._run_in_pool(
                lambda: set_passwords(database, self._logins)
            )

    @asynccontextmanager
    async def boot(
        self, directory: str, *, old_passwords: bool = False, alone: bool = False
    ) -> AsyncIterator[IEtcdClient]:
        """Run a temporary etcd on a directory, and yield its client once it serves."""
        etcd = await _chosen(self._chooser.for_data(directory))
        written = await self._run_in_pool(
            lambda: read_data_format(directory, read_log=False)
        )
        self._require_fit(etcd.version, written)
        server = await self._server_for(directory, old_passwords=old_passwords)
        async with server.serving(etcd, directory, alone=alone) as client:
            yield client

    async def _server_for(
        self, directory: str, *, old_passwords: bool
    ) -> ScratchServer:
        if self._as_root or (old_passwords and self._logins):
            return await self._run_in_pool(lambda: self._server.as_root(directory))
        return self._server

    async def try_out(self, client: IEtcdClient) -> str | None:
        """
        Rehearse the last steps of a restore on a temporary etcd.

        :return: a message if the data is too large for the quota. A backup agent,
            which does not know the quota, always gets None.
        """
        too_large = await try_out(client, self._settings.quota_bytes)
        return None if self._is_agent else too_large

    @asynccontextmanager
    async def boot_survivor(
        self,
        member: str,
        source: SurvivorSource,
        directory: str,
        progress: ReportProgress,
    ) -> AsyncIterator[IEtcdClient]:
        """
        Copy a stopped member's data, run a temporary etcd on the copy as a cluster of
        one, and yield its client.
        """
        etcd = await _chosen(self._chooser.for_data(os.path.dirname(member)))
        abandoned = False

        def report(copied: JobProgress) -> None:
            if abandoned:
                raise JobFailed("copying the data was cancelled")
            progress(copied)

        try:
            with _as_job_failure(member, "copy"):
                wal = os.path.join(member, "wal")
                own = (await self._run_in_pool(lambda: read_newest_head(wal))).member_id
                database = await self._run_in_pool(
                    lambda: copy_survivor(member, source, directory, report)
                )
        finally:
            abandoned = True
        progress(JobProgress("replaying the log"))
        if database is not None:
            directory = os.path.join(directory, "restored")
            version = str(etcd.version)
            await self.restore(database, directory, verified=True, written_by=version)
            await self._run_in_pool(lambda: remove_file(database))
        server = await self._server_for(directory, old_passwords=True)
        async with server.serving(etcd, directory, alone=True) as client:
            if Alarm.CORRUPT in (await client.alarms()).get(own, ()):
                raise JobFailed(
                    f"{member}: etcd reports this member's data as corrupt: recover"
                    " the cluster without this node, or restore a snapshot"
                )
            yield client

    def _raise_index(
        self, snapshot: str, directory: str, member: FirstMember, above: int
    ) -> None:
        """Raise the Raft index of freshly restored data; see `FirstMember`. Blocks."""
        index = member.first_index
        if index is None:
            replaced = database_in(self._settings.data_dir)
            known = map(read_applied_index, (snapshot, replaced))
            index = choose_first_index(self._wall_clock(), above, *known)
        if index:
            set_first_index(os.path.join(directory, "member"), index)

    def _require_fit(self, version: EtcdVersion, written: DataFormat | None) -> None:
        """
        Raise `JobFailed` if e2d would refuse to start this etcd version on the data.
        """
        settings = self._settings
        options = self._settings.options
        flags = [f"{flag}={value}" for flag, value in options.extra_args]
        if written and (needed := newer_line_needed(version, written, flags)):
            newer = f"etcd {line_text(needed)}"
            raise JobFailed(
                f"the data was written by {newer}, and the installed etcd {version} is"
                f" older; install {newer} to restore it, or choose another backup"
            )
        problem = version_refusal(
            version, cluster_size=settings.cluster_size, allowed=options.allow_version
        ) or upgrade_problem(
            version,
            written,
            (),
            max_learners=max_learners(settings, version),
            flags=flags,
        )
        if problem is not None:
            raise _unfit(problem)

    async def _summarize(self, path: str) -> DatabaseSummary:
        with _as_job_failure(path, "read"):
            return await self._run_in_pool(lambda: summarize_database(path))

    async def _find_tool(self, etcd: Binary) -> RestoreTool:
        if etcd not in self._found:
            path = os.environ.get("PATH", os.defpath)
            self._found[etcd] = (await find_restore_tool(self._runner, etcd, path)).path
        return RestoreTool(self._runner, self._found[etcd])


async def _chosen(choice: Awaitable[Binary]) -> Binary:
    try:
        return await choice
    except LaunchFailed as error:
        raise _unfit(error.problem) from None


def _unfit(problem: ChildProblem) -> JobFailed:
    """The error of a job for which there is no suitable etcd."""
    message = Advice(f"{problem.message}; ", problem.remedy)
    failure = RestoreFailure(message, cause=FailureCause(setting=problem.setting))
    return JobFailed(message, failure, problem.message)


def _drop_old_members(database: str) -> None:
    """
    Empty the member lists of a freshly restored database, as etcdutl does and etcdctl
    3.4 fails to (https://github.com/etcd-io/etcd/issues/20967). Blocks.

    Each new member adds itself when it starts.
    """
    with edit_database(database) as writer:
        writer.replace(b"members")
        writer.replace(b"members_removed")


def _raise_revision(database: str, revision: int) -> None:
    """Raise the revision of a freshly restored database file. Blocks."""
    with edit_database(database) as writer:
        bump_revision(writer, revision)


@contextmanager
def _as_job_failure(path: str, action: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise JobFailed(explain_error(error, path, action)) from None
    except (BboltError, WalError, ValueError, RecursionError) as error:
        raise JobFailed(
            f"{path} is damaged: {error}; restore from another source"
        ) from None
