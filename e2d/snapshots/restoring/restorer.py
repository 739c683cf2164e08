"""
Builds the data of a new cluster from a backup, or from a surviving member's data.

Either source first becomes a plain snapshot, for `e2d.snapshots.restoring.steps`. The
result is synced, and left where the node installs it from.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING

from attrs import evolve, frozen

from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger
from zope.interface import implementer

from e2d.advice import Advice
from e2d.advice.recovery import restore_command
from e2d.archive.bbolt.reader import BboltError
from e2d.archive.errors import ArchiveError
from e2d.interfaces import (
    FirstMember,
    IEtcdTools,
    IRestorer,
    JobFailed,
    ReportProgress,
)
from e2d.model import (
    GIVEN_FILE,
    JobProgress,
    RestoredData,
    RestoreRequest,
    SnapshotSource,
    SurvivorSource,
)
from e2d.snapshots.restoring.drill.room import etcd_bytes
from e2d.snapshots.restoring.scanning import Scanner
from e2d.snapshots.restoring.sessions import wait_for_later_leases
from e2d.snapshots.restoring.steps import RestoreSteps
from e2d.snapshots.restoring.work_directory import WorkDirectory
from e2d.support.files import database_in, remove_file
from e2d.support.machine.usage import require_memory
from e2d.support.thread_calls import ThreadCalls

if TYPE_CHECKING:
    from e2d.snapshots.restoring.from_store import StoredBackups

_log = Logger()


@implementer(IRestorer)
@frozen(kw_only=True)
class Restorer:
    """
    Builds a new cluster's data directory from a backup or a survivor's data, using
    etcd's own programs. It handles one call at a time.

    :param threads: runs blocking calls, also those of the tools and the store.
    :param stored: None if no snapshot store is configured.
    :param member: see `RestoreSteps`. Only a command gives one, which need not pause
        as a daemon beside a serving cluster does.
    :param given_version: the etcd version that wrote that command's file, if known.
    :param old_directory: the data directory that the command's result will replace.
    """

    _clock: IReactorTime
    _threads: ThreadCalls
    _tools: IEtcdTools
    _work: WorkDirectory
    _stored: StoredBackups | None
    _quota_bytes: int
    _member: FirstMember | None = None
    _given_version: str = ""
    _old_directory: str | None = None

    async def prepare(
        self, request: RestoreRequest, progress: ReportProgress
    ) -> RestoredData:
        """
        Build a new cluster's data in the work directory, and test that etcd starts.

        See `IRestorer.prepare`.
        """
        self._work.beside_etcd = request.old_serves
        is_command = self._member is not None
        pauses = request.old_serves and not is_command
        steps = RestoreSteps(
            run_in_pool=self._threads.run,
            scanner=Scanner(
                self._clock, self._threads.run, pauses, measures=is_command
            ),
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
                if request.old_serves and self._work.shares_memory:
                    await self._threads.run(partial(_require_memory, 0))
                    steps = evolve(steps, require_memory=_require_memory)
                if isinstance(source, SurvivorSource):
                    version = await self._save_survivor(steps, source, progress)
                    with _as_job_failure():
                        data = await steps.from_saved(request, version)
                else:
                    data = await self._from_snapshot(steps, source, request, progress)
                data = await self._with_later_leases(data, steps.restored, progress)
                progress(JobProgress("syncing"))
                await self._threads.run(partial(self._work.keep, steps.restored))
            except BaseException:
                await self._empty()
                raise
        return data

    async def _with_later_leases(
        self, data: RestoredData, built: str, progress: ReportProgress
    ) -> RestoredData:
        old = database_in(self._old_directory or self._work.data_directory)
        read = partial(wait_for_later_leases, old, database_in(built))
        try:
            seconds = await self._threads.run(read)
        except (OSError, BboltError) as error:
            text = (
                f"cannot read the leases in {old} ({error}), so the restore does not"
                " wait for the holders of locks that are newer than the backup"
            )
            _log.warn("e2d {text}", text=text)
            progress(JobProgress(text))  # a command without a daemon has no log
            return data
        return evolve(data, wait_seconds=max(data.wait_seconds, seconds))

    async def check(self) -> None:
        """
        Check that the etcd programs that a restore needs are installed.

        :raises JobFailed: etcd or its restore tool is missing.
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
        written_by = self._given_version
        as_of = None
        if fetched:
            if self._stored is None:
                raise JobFailed(
                    f"cannot fetch snapshot {source.version}: this node has no snapshot"
                    " store: set snapshot.file"
                )
            written_by, as_of, was_encrypted = await self._stored.fetch(
                source, path, progress
            )
        elif not os.path.isfile(path):
            raise JobFailed(
                Advice(f"{path} is missing: run ", restore_command(), " again")
            )
        else:
            was_encrypted = await self._threads.run(self._work.given_was_encrypted)
        with _as_job_failure():
            data = await steps.from_snapshot(request, path, written_by)
        return evolve(data, as_of=as_of, was_encrypted=was_encrypted)

    async def _save_survivor(
        self, steps: RestoreSteps, source: SurvivorSource, progress: ReportProgress
    ) -> str:
        member = os.path.join(self._work.data_directory, "member")
        await self._threads.run(lambda: self._work.require_space(_needed_for(member)))
        copy = self._tools.boot_survivor(member, source, steps.scratch, progress)
        async with copy as client:
            await steps.disarm(client)
            return await steps.save(client)


@contextmanager
def _as_job_failure() -> Iterator[None]:
    try:
        yield
    except ArchiveError as error:
        raise JobFailed(Advice(error)) from None


def _require_memory(index_bytes: int) -> None:
    """Raise `JobFailed` unless a temporary etcd fits beside the one that serves."""
    # Unlike in a drill, no limit makes Go collect its garbage early.
    require_memory(etcd_bytes(index_bytes * 3 // 2), JobFailed)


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
