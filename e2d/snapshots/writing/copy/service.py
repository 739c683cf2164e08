"""
Keeps the copy of the backups in a second store (``snapshot.copy``) up to date, and
measures its lag.

The cluster's heartbeat is written to the second store last. So its age there is the
lag, and each node reads it there. Recording the lag in etcd would be a write that needs
a backup itself.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import datetime
from math import inf

from attrs import define, field

from twisted.internet.defer import CancelledError, Deferred, succeed
from twisted.logger import Logger

from e2d.advice import Command
from e2d.advice.problem import Problem, printed
from e2d.archive.names import ClusterFolder
from e2d.cluster.wording import duration_text
from e2d.interfaces import ISnapshotStore, StoreError
from e2d.snapshots.reading.backup_store import BackupStore
from e2d.snapshots.writing.changes.last_writes import BRIEF_SECONDS, STOP_SECONDS
from e2d.snapshots.writing.copy.run import CopyRun
from e2d.status.report import CopyReport
from e2d.support.deadlines import finishes_within
from e2d.support.services import InterruptibleService, shielded

_POLL_SECONDS = 1.0

_LOOK_SECONDS = 60.0
"""Seconds between reads of the second store's heartbeat, on nodes that do not copy."""

_RUN_SECONDS = 600.0
"""Seconds that copying the backups may take before the copy counts as late."""

_RETRY_SECONDS = 300.0

_LAST_RUN_SECONDS = 30.0
"""The most seconds that copying adds to a stop, and so to a restart's downtime."""

_CLEANUP_SECONDS = 2.0

_LOST = Problem(
    "the copy has lost its backups, and is filled anew",
    "check its mount and lifecycle rules, then reload e2d to end this warning",
)


def allowed_lag(interval: float) -> float:
    """The seconds by which the copy of the backups may lag before it counts as late."""
    return 2 * interval + _RUN_SECONDS


@define(eq=False, repr=False, kw_only=True)
class CopyService(InterruptibleService):
    """
    Copies the backups to a second store at each interval, on the responsible node.

    :param folder: returns the cluster's folder; None until it has a snapshot.
    :param serves: whether this node's etcd serves clients.
    :param others_go_on: whether other nodes go on copying when this one stops.
    :param reconnect: has both stores read their credentials again.
    """

    _wall_clock: Callable[[], datetime]
    _target: ISnapshotStore
    _make_run: Callable[[], Awaitable[CopyRun]]
    _folder: Callable[[], ClusterFolder | None]
    _is_responsible: Callable[[], bool]
    _serves: Callable[[], bool]
    _others_go_on: Callable[[], bool]
    _reconnect: Callable[[], None]
    _interval: float
    _log: Logger = field(factory=Logger)
    _followed: ClusterFolder | None = field(default=None, init=False)
    _followed_since: float = field(default=inf, init=False)
    _copied_at: datetime | None = field(default=None, init=False)
    _problem: Problem | None = field(default=None, init=False)
    _loss: Problem | None = field(default=None, init=False)
    _notes: tuple[str, ...] = field(default=(), init=False)
    _due: float = field(default=-inf, init=False)
    _deadline: float | None = field(default=None, init=False)

    def stopService(self) -> Deferred[None]:
        """
        Stop copying backups. A copy in progress is cancelled, not awaited: a store may
        hang.
        """
        super().stopService()  # type: ignore[unused-awaitable]
        if self._followed or self._serves():
            self._deadline = self._clock.seconds() + STOP_SECONDS
        return succeed(None)

    async def finish(self) -> None:
        """
        Copy once more after a stop has stored the last writes, and log the result.

        Every node does so, since any of them may have stored the very last.
        """
        if self._deadline is None:
            return
        left = min(self._deadline - self._clock.seconds(), _LAST_RUN_SECONDS)
        is_failing = self.problem not in {None, _LOST}
        self._problem = Problem("the last run did not finish in time")
        work = Deferred.fromCoroutine(self._copy_rest())

        async def wait(seconds: float) -> bool:
            # Shielded, since the cleanup after a cancellation may hang as well.
            return await finishes_within(self._clock, max(0.0, seconds), shielded(work))

        if not (await wait(BRIEF_SECONDS) or is_failing or self._others_go_on()):
            # A container may be killed before the result.
            self._log_missing(self._log.info, "e2d is still copying")
            await wait(left - BRIEF_SECONDS)
        work.cancel()
        await wait(_CLEANUP_SECONDS)
        if problem := printed(self._problem):
            log = self._log.info if self._others_go_on() else self._log.warn
            self._log_missing(log, problem)
        else:
            self._log.info("The copy has the newest backups of the snapshot store")

    async def _copy_rest(self) -> None:
        try:
            with suppress(CancelledError):
                run = await self._make_run()
                run.prune = None
                await run.run()
                self._problem = next(iter(run.problems), None)
        except StoreError as error:
            self._problem = Problem.of(error)

    def _log_missing(self, log: Callable[..., None], why: str) -> None:
        at = self._copied_at
        log(
            "The copy may lack {what} ({why}). If no node goes on, run {command}",
            what=f"the writes since about {at:%F %T %Z}" if at else "all backups",
            why=why,
            command=Command("e2d snapshot copy --to", self._target.url),
        )

    def reload(self) -> None:
        """
        Retry copying the backups to the second store now, with fresh credentials, and
        clear any warning of lost backups.
        """
        self._reconnect()
        self._due = -inf
        self._loss = None

    def report(self) -> CopyReport:
        """Report the lag and the problems of the backups' copy, for the status."""
        return CopyReport(
            store=self._target.url,
            lag_seconds=self._lag(),
            problem=self.problem,
            notes=self._notes,
        )

    @property
    def problem(self) -> Problem | None:
        """Why copying fails or is late."""
        return self._problem or self._loss or self._lateness(self._lag())

    def _lag(self) -> float | None:
        if self._copied_at is None:
            return None
        return max(0.0, (self._wall_clock() - self._copied_at).total_seconds())

    def _lateness(self, lag: float | None) -> Problem | None:
        waited = self._clock.seconds() - self._followed_since
        behind = waited if lag is None else lag
        if waited <= _RUN_SECONDS or behind <= allowed_lag(self._interval):
            return None
        return Problem(f"no copy has been completed for {duration_text(behind)}")

    async def _turn(self) -> float:
        folder = self._folder()
        now = self._clock.seconds()
        if folder is not None and folder != self._followed:
            self._followed = folder
            self._followed_since = self._due = now
            self._copied_at = None
        if folder is not None and now >= self._due:
            before = {None, self._problem, self._loss, *self._notes}
            try:
                await self._update(folder)
            except StoreError as error:
                self._problem = Problem.of(error)
                self._due = min(self._due, self._clock.seconds() + _RETRY_SECONDS)
            for text in {self._problem, self._loss, *self._notes} - before:
                self._log.warn("snapshot.copy: {text}", text=str(text))
        return _POLL_SECONDS

    async def _update(self, folder: ClusterFolder) -> None:
        copies = self._is_responsible()
        pause = self._interval if copies else min(self._interval, _LOOK_SECONDS)
        self._due = self._clock.seconds() + pause
        run = await self._make_run()
        heartbeat = await BackupStore(self._target).heartbeat(folder)
        if heartbeat is None and self._copied_at is not None:
            self._loss = _LOST
        # The node that copies counts only its own heartbeats. Otherwise the source
        # under another name would look like a perfect copy.
        if not (copies and heartbeat and self._copied_at):
            self._copied_at = None if heartbeat is None else heartbeat.written_at
        if copies:
            await run.run()
        if run.is_first:
            self._log.info("Began a new copy in the empty {url}", url=self._target.url)
        if folder in run.advanced:
            self._copied_at = run.advanced[folder].written_at
        self._problem = next(iter(run.problems), None)
        self._notes = tuple(map(str, run.warnings))
