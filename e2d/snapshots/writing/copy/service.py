"""
Keeps the copy of the backups in a second store (``snapshot.copy``) up to date, and
measures its lag.

The cluster's heartbeat, a small object that it keeps rewriting, is written to the
second store last. So its age there is the lag, and each node reads it there. Recording
the lag in etcd would be a write that needs a backup itself.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from datetime import datetime
from math import inf

from attrs import define, field

from twisted.internet.defer import Deferred, succeed
from twisted.logger import Logger

from e2d.archive.names import ClusterFolder
from e2d.cluster.wording import duration_text
from e2d.interfaces import ISnapshotStore, StoreError
from e2d.snapshots.reading.backup_store import BackupStore
from e2d.snapshots.writing.copy.run import CopyRun
from e2d.status.report import CopyReport
from e2d.support.services import InterruptibleService

_POLL_SECONDS = 1.0

_LOOK_SECONDS = 60.0
"""
Seconds between checks of how far the second backup store lags, on nodes that do not
copy to it. A check reads that store's copy of the heartbeat, the status object that the
cluster keeps rewriting.
"""

_RUN_SECONDS = 600.0
"""Seconds that copying the backups may take before the copy counts as late."""

_RETRY_SECONDS = 300.0

_LOST = (
    "the copy has lost its backups, and is filled anew: check its mount and lifecycle"
    " rules, then reload e2d to end this warning"
)


def allowed_lag(interval: float) -> float:
    """
    The seconds by which the second store, to which backups are copied, may lag behind
    the first before it counts as late.
    """
    return 2 * interval + _RUN_SECONDS


@define(eq=False, repr=False, kw_only=True)
class CopyService(InterruptibleService):
    """
    Copies the backups to a second store at each interval, on the responsible node.

    :param folder: returns the cluster's folder; None until it has a snapshot.
    :param reconnect: has both stores read their credentials again.
    """

    _wall_clock: Callable[[], datetime]
    _target: ISnapshotStore
    _make_run: Callable[[], Awaitable[CopyRun]]
    _folder: Callable[[], ClusterFolder | None]
    _is_responsible: Callable[[], bool]
    _reconnect: Callable[[], None]
    _interval: float
    _log: Logger = field(factory=Logger)
    _followed: ClusterFolder | None = field(default=None, init=False)
    _followed_since: float = field(default=inf, init=False)
    _copied_at: datetime | None = field(default=None, init=False)
    _problem: str | None = field(default=None, init=False)
    _loss: str | None = field(default=None, init=False)
    _notes: tuple[str, ...] = field(default=(), init=False)
    _due: float = field(default=-inf, init=False)

    def stopService(self) -> Deferred[None]:
        """
        Stop copying backups. A copy in progress is cancelled, not awaited: a store may
        hang.
        """
        super().stopService()  # type: ignore[unused-awaitable]
        return succeed(None)

    def reload(self) -> None:
        """
        Retry copying the backups to the second store now, with fresh credentials, and
        clear any warning of lost backups.
        """
        self._reconnect()
        self._due = -inf
        self._loss = None

    def report(self) -> CopyReport:
        """
        Report, for the status, how far the second backup store lags behind the main
        one, and any problem in copying to it.
        """
        lag = None
        if self._copied_at is not None:
            lag = max(0.0, (self._wall_clock() - self._copied_at).total_seconds())
        return CopyReport(
            store=self._target.url,
            lag_seconds=lag,
            problem=self._problem or self._loss or self._lateness(lag),
            notes=self._notes,
        )

    def _lateness(self, lag: float | None) -> str | None:
        waited = self._clock.seconds() - self._followed_since
        behind = waited if lag is None else lag
        if waited <= _RUN_SECONDS or behind <= allowed_lag(self._interval):
            return None
        return f"no copy has been completed for {duration_text(behind)}"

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
                self._problem = str(error)
                self._due = min(self._due, self._clock.seconds() + _RETRY_SECONDS)
            for text in {self._problem, self._loss, *self._notes} - before:
                self._log.warn("snapshot.copy: {text}", text=text)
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
        self._notes = tuple(run.warnings)
