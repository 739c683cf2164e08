"""
Runs background jobs, one of each kind at a time, and keeps their results.

Nothing here is on disk. After a kill there are no jobs, and whoever started one decides
from what it left behind whether to finish or to undo it.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Mapping
from typing import Any

from attrs import define, evolve, field

from twisted.internet.defer import CancelledError, Deferred, DeferredLock
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure

from e2d.interfaces import JobFailed, ReportProgress
from e2d.model import Job, JobKind, JobProgress
from e2d.support.deadlines import finishes_within

type Work = Callable[[ReportProgress], Coroutine[Any, Any, object]]
"""A function that does a job and returns its result, or raises `JobFailed`."""

STOP_SECONDS = 5.0
"""Seconds for cancelled jobs to end when e2d stops. A backup store may hang."""


@define(eq=False, repr=False)
class _Run:
    """
    One run of a background job.

    :ivar progress: kept apart from ``job``, since threads write it.
    """

    job: Job
    progress: JobProgress
    work: Deferred[Any] | None = None

    def report(self, progress: JobProgress) -> None:
        """Record the progress of the job. Threads may call this."""
        self.progress = progress


@define(eq=False, repr=False)
class JobRunner:
    """Starts and cancels background jobs, and reports their progress."""

    _clock: IReactorTime
    _log: Logger = field(factory=Logger)
    _runs: dict[JobKind, _Run] = field(factory=dict, init=False)
    _locks: dict[JobKind, DeferredLock] = field(factory=dict, init=False)
    _listeners: list[Callable[[], None]] = field(factory=list, init=False)

    def subscribe(self, listener: Callable[[], None]) -> None:
        """Call ``listener`` whenever a job has ended."""
        self._listeners.append(listener)

    def jobs(self) -> Mapping[JobKind, Job]:
        """The last background job of each kind, unless it was cancelled."""
        return {
            kind: evolve(run.job, progress=run.progress)
            for kind, run in self._runs.items()
        }

    def start(self, kind: JobKind, request: object, work: Work) -> None:
        """Start a job, after cancelling and waiting for any job of the same kind."""
        previous = self._runs.get(kind)
        retried = previous.job if previous and previous.job.request == request else None
        self.cancel(kind)
        job = Job(
            kind=kind,
            request=request,
            since=self._clock.seconds(),
            progress=JobProgress("starting"),
            failures=retried.failures if retried else 0,
            last_problem=retried.problem if retried else None,
        )
        run = self._runs[kind] = _Run(job, job.progress)
        run.work = Deferred.fromCoroutine(self._run(run, work)).addBoth(self._end, run)

    def cancel(self, kind: JobKind) -> None:
        """Cancel the background job of the given kind if it runs, and forget it."""
        run = self._runs.pop(kind, None)
        if run is not None and run.work is not None:
            run.work.cancel()

    def forget_failure(self, kind: JobKind) -> None:
        """Forget a job that has failed, so that it is retried without a delay."""
        if kind in self._runs and self._runs[kind].job.problem is not None:
            self.cancel(kind)

    async def stop(self) -> None:
        """Cancel all jobs, and wait some seconds at most until they have ended."""
        for kind in tuple(self._runs):
            self.cancel(kind)
        if not await finishes_within(self._clock, STOP_SECONDS, self._all_ended()):
            self._log.warn(
                "A background job did not stop in time; e2d will clean up after it at"
                " its next start"
            )

    async def _all_ended(self) -> None:
        for lock in tuple(self._locks.values()):
            async with lock:
                continue

    async def _run(self, run: _Run, work: Work) -> object:
        async with self._locks.setdefault(run.job.kind, DeferredLock()):
            return await work(run.report)

    def _end(self, outcome: object, run: _Run) -> None:
        job = evolve(
            run.job, running=False, since=self._clock.seconds(), last_problem=None
        )
        if isinstance(outcome, Failure):
            if isinstance(outcome.value, JobFailed):
                job = evolve(job, failure=outcome.value.failure)
            problem = self._problem(outcome, job.kind)
            run.job = evolve(job, problem=problem, failures=job.failures + 1)
        else:
            run.job = evolve(job, result=outcome, failures=0)
        if self._runs.get(job.kind) is run:
            for listener in self._listeners:
                listener()

    def _problem(self, failure: Failure, kind: JobKind) -> str:
        if failure.check(JobFailed, CancelledError):
            return str(failure.value) or "the job was cancelled"
        self._log.failure(
            "The job {kind} failed because of a bug in e2d",
            failure=failure,
            kind=kind.value,
        )
        return "a bug in e2d: see its log for details"
