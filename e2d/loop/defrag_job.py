"""The background job that defragments this node's member."""

from __future__ import annotations

from functools import partial

from attrs import define, evolve, field

from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import Logger

from e2d.interfaces import (
    EtcdError,
    IDefragmenter,
    IEtcdServer,
    JobFailed,
    ReportProgress,
)
from e2d.loop.membership_changes import StepRefused
from e2d.model import JobKind, JobProgress
from e2d.model.maintenance import DefragRequest
from e2d.support.jobs import JobRunner


@define(eq=False, repr=False, kw_only=True)
class DefragJob:
    """
    Starts the job that defragments this node's member, when that is next in line.

    The control loop does nothing else until the job has ended, and then starts etcd if
    it was stopped.
    """

    _server: IEtcdServer
    _defragmenter: IDefragmenter
    _jobs: JobRunner
    _log: Logger = field(factory=Logger)
    _offline: Deferred[None] | None = field(default=None, init=False)
    _aborted: str | None = field(default=None, init=False)

    async def possible(self, request: DefragRequest) -> DefragRequest:
        """
        Return the defragmentation request, changed from offline to online if etcd
        cannot safely be stopped.
        """
        problem = request.offline and await self._defragmenter.offline_problem()
        if not problem:
            return request
        self._log.warn(
            "This member is defragmented online, which stalls its clients: {problem}",
            problem=problem,
        )
        return evolve(request, offline=False)

    async def start(self, request: DefragRequest) -> None:
        """
        Start the defragmentation job, after stopping etcd if it is to run offline.

        :raises StepRefused: a snapshot has begun since this was planned.
        """
        if (await self._defragmenter.space()).snapshot_open:
            raise StepRefused("a snapshot of this member is being taken")
        if request.offline:
            self._server.reset_failures()
            await self._server.stop()
        self._jobs.start(JobKind.DEFRAG, request, partial(self._work, request))

    async def start_on_spare(self, request: DefragRequest) -> None:
        """
        Start to defragment this node's spare learner offline. If that is impossible the
        job fails, since a learner cannot be defragmented online.
        """
        problem = await self._defragmenter.offline_problem()
        if problem is None:
            await self.start(request)
        else:  # as a job, so that the status shows it and the next attempt waits
            self._jobs.start(JobKind.DEFRAG, request, partial(_fail, problem))

    def abort(self, because: str) -> None:
        """
        Kill the tool of a running offline defragmentation.

        The job ends only when the tool has exited, so etcd cannot start earlier.
        """
        if self._offline is not None and self._aborted is None:
            self._aborted = because
            self._offline.cancel()

    async def _work(self, request: DefragRequest, progress: ReportProgress) -> None:
        progress(JobProgress("defragmenting"))
        try:
            if request.offline:
                await self._run_tool()
            else:
                await self._defragmenter.online()
        except (EtcdError, JobFailed) as error:
            self._log.warn("The defragmentation failed: {reason}", reason=str(error))
            raise JobFailed(str(error)) from None
        self._log.info("The defragmentation of this member has finished")

    async def _run_tool(self) -> None:
        self._offline = Deferred.fromCoroutine(self._defragmenter.offline())
        try:
            await self._offline
        except CancelledError:
            if self._aborted is None:
                raise
            raise JobFailed(f"it was aborted, because {self._aborted}") from None
        finally:
            self._offline = self._aborted = None


async def _fail(problem: str, _progress: ReportProgress) -> None:
    raise JobFailed(problem)
