"""Takes snapshots at intervals, while this node is the one that is responsible."""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from datetime import datetime
from math import inf
from typing import Any, TypeVar

from attrs import define, field

from twisted.internet.defer import CancelledError, Deferred, DeferredLock
from twisted.internet.defer import TimeoutError as DeferredTimeout
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger
from zope.interface import implementer

from e2d.archive.names import SnapshotName
from e2d.cluster.etcd_keys import LastSnapshot
from e2d.interfaces import EtcdError, ISnapshotControl, SnapshotFailed
from e2d.snapshots.reading.cluster_state import ClusterState
from e2d.snapshots.writing.pruning import Pruner, PruningTrouble
from e2d.snapshots.writing.taking import (
    NotFound,
    NotReady,
    SnapshotTaker,
    TakenSnapshot,
    as_failure,
)
from e2d.status.report import SnapshotReport
from e2d.support.repeats import RepeatFilter
from e2d.support.services import PeriodicService, Repeater

_T = TypeVar("_T")

POLL_SECONDS = 1.0
"""Seconds between checks of whether this node is responsible for snapshots."""

WATCH_SECONDS = 2.0
"""
Seconds between checks for changes that the change log cannot hold, such as users.

See `e2d.snapshots.writing.unlogged`.
"""

_MAX_EARLY_SNAPSHOTS = 10
"""
The maximum number of snapshots that are taken ahead of schedule within
`_EARLY_WINDOW_SECONDS`.

Such snapshots save what the continuous backup of keys cannot, such as a change of
etcd's users. They are limited because users may change all the time.
"""

_EARLY_WINDOW_SECONDS = 600.0
"""The window, in seconds, in which snapshots ahead of schedule are counted."""

REVIEW_SECONDS = 600.0
"""
Seconds between checks for backups that have vanished from the store. If ten snapshot
intervals are shorter, that time is used instead.
"""

MAX_AGE_SECONDS = 24 * 3600.0
"""Seconds after which even an unchanged cluster is saved: stores may lose data."""

RETRY_SECONDS = 60.0
"""Seconds to wait after a failed snapshot, unless the interval is shorter."""

START_GRACE_SECONDS = 60.0
"""
Seconds for which etcd may be unavailable before a snapshot counts as failed.

etcd may be electing a leader.
"""

HANG_SECONDS = 300.0
"""
Seconds without progress after which a snapshot counts as failed. Each further such
period counts as another failure.
"""

STOP_SECONDS = 5.0
"""Seconds that stopping the snapshot service may take, since a store may hang."""


_STOPPED = "e2d is shutting down"


@implementer(ISnapshotControl)
@define(eq=False, repr=False, kw_only=True)
class SnapshotService(PeriodicService):
    """
    Takes snapshots when they are due, and on request.

    Of all nodes of a cluster, one is responsible for snapshots. It looks at the cluster
    at each interval, and takes a snapshot if there were changes.

    :param is_responsible: whether this node is responsible now.
    :param may_prune: whether old snapshots may be removed, which a pause forbids.
    :param on_taken: writes a heartbeat; awaited before old snapshots are removed.
    :param url: the store's URL, for the status.
    :param interval: seconds between two snapshots.
    :param logged_interval: returns a longer interval if the change log has all that has
        happened since a snapshot; else 0.
    :param has_loss: whether the cluster warns that backups have vanished.
    """

    retry_seconds = RETRY_SECONDS
    _wall_clock: Callable[[], datetime]
    _taker: SnapshotTaker
    _pruner: Pruner
    _is_responsible: Callable[[], bool]
    _may_prune: Callable[[], bool]
    _on_taken: Callable[[], Awaitable[object]]
    _url: str
    _interval: float
    _logged_interval: Callable[[LastSnapshot], float] = lambda _last: 0.0
    _has_loss: Callable[[], bool] = lambda: False
    _log: Logger = field(factory=Logger)
    _watcher: Repeater = field(init=False)
    _early: deque[float] = field(
        factory=lambda: deque(maxlen=_MAX_EARLY_SNAPSHOTS), init=False
    )
    _reviewed_at: float = field(default=-inf, init=False)
    _store_differs: bool = field(default=False, init=False)
    _denied_until: float = field(default=0.0, init=False)
    _rests_until: float = field(default=0.0, init=False)
    _next_retry: float = field(default=0.0, init=False)
    _lock: DeferredLock = field(factory=DeferredLock, init=False)
    _work: Deferred[Any] | None = field(default=None, init=False)
    _hang_timer: IDelayedCall | None = field(default=None, init=False)
    _progress_at: float = field(default=0.0, init=False)
    _unready_since: float | None = field(default=None, init=False)
    _taking: bool = field(default=False, init=False)
    _problem: str | None = field(default=None, init=False)
    _trouble: PruningTrouble = field(factory=PruningTrouble, init=False)
    _unpruned: SnapshotName | None = field(default=None, init=False)
    _taken: int = field(default=0, init=False)
    _failures: int = field(default=0, init=False)
    _last_seconds: float | None = field(default=None, init=False)
    _rest_seconds: float = field(default=0.0, init=False)
    _repeats: RepeatFilter = field(init=False)

    def __attrs_post_init__(self) -> None:
        self._repeats = RepeatFilter(self._clock)
        self._watcher = Repeater(
            clock=self._clock, turn=self._watch, retry_seconds=RETRY_SECONDS
        )

    def startService(self) -> None:
        """Check at once whether a snapshot is due."""
        super().startService()
        self._watcher.start()

    def stopService(self) -> Deferred[None]:
        """Abort a running snapshot; fires when it is cleaned up."""
        idle = super().stopService()
        return stop_within(self._clock, STOP_SECONDS, self._stop(idle))

    async def _stop(self, idle: Deferred[None]) -> None:
        self._watcher.stop()  # type: ignore[unused-awaitable]
        if self._work is not None:
            self._work.cancel()
        await idle
        async with self._lock:
            return  # requests that were waiting have ended as well

    def report(self) -> SnapshotReport:
        """This node's part of the status of snapshots."""
        return SnapshotReport(
            store=self._url,
            interval=self._interval,
            taking=self._taking,
            taken=self._taken,
            failures=self._failures,
            problem=self._taker.stalls.problem or self._problem,
            last_seconds=self._last_seconds,
            prune_problem=self._trouble.warning,
            blind=self._taker.only_seals,
            users_unsaved_seconds=self._taker.unlogged.users_unsaved_seconds,
            unrestorable=self._taker.unlogged.unrestorable,
            users_unknown=self._taker.unlogged.users_stay_unknown,
        )

    def retry(self) -> None:
        """
        Retry a failed snapshot now, since the cause may be gone; at most once a minute.
        """
        now = self._clock.seconds()
        if self._problem is not None and now >= self._next_retry:
            self._next_retry = now + max(RETRY_SECONDS, 2 * self._rest_seconds)
            self._repeater.wake()

    @property
    def removal_denied(self) -> str | None:
        """The error of a store that has denied all removals of snapshots."""
        return None if self._trouble.warning else self._trouble.problem

    @property
    def stalled_seconds(self) -> float:
        """The total seconds for which calls to the snapshot store have hung."""
        return self._taker.stalls.stalled_seconds

    async def save_changes(self) -> tuple[LastSnapshot, bool]:
        """
        Take a snapshot, unless the last one is up to date and still in the store.

        See `ISnapshotControl.save_changes`.

        :return: the newest snapshot, and whether it was taken just now.
        """
        return await self._run_exclusively(self._save_changes)

    def record_last(self) -> None:
        """
        Try again, in the background, to note in etcd which snapshot this node took
        last, if that write had failed.

        See `ISnapshotControl.record_last`.
        """
        reading = Deferred.fromCoroutine(self._run_exclusively(self._taker.read_state))
        reading.addErrback(lambda failure: failure.trap(SnapshotFailed))  # type: ignore[unused-awaitable]

    async def _save_changes(self) -> tuple[LastSnapshot, bool]:
        state = await self._taker.read_state()
        last = state.last_snapshot
        if (
            last is None
            or state.changed
            or state.unfound is not None
            or not await self._is_stored(last, state)
        ):
            return (await self._take(state)).record, True
        return last, False

    async def save(self) -> TakenSnapshot:
        """
        Take a snapshot, even if nothing changed.

        :raises SnapshotFailed: none was taken.
        """
        return await self._run_exclusively(self._save_out_of_turn)

    async def _save_out_of_turn(self) -> TakenSnapshot:
        taken = await self._take(await self._taker.read_state())
        self._repeater.wake()  # to prune: the log may ask for many within one interval
        return taken

    async def save_first(self) -> None:
        """Take the cluster's first snapshot, unless one exists or is being taken."""

        async def save() -> None:
            if (state := await self._taker.read_state()).last_snapshot is None:
                await self._take(state)

        await self._run_exclusively(save)

    async def save_keys(self) -> None:
        """
        Take a snapshot, unless the last one uses the configured encryption and signing
        keys.
        """

        async def save() -> None:
            if not await self._taker.unlogged.look():
                await self._save_out_of_turn()

        await self._run_exclusively(save)

    async def save_with_hash(self) -> TakenSnapshot:
        """
        Take a snapshot, and record with it a hash of etcd's keys that a test restore
        can check. Then remove expired backups.
        """

        async def save() -> TakenSnapshot:
            state = await self._taker.with_hash(await self._taker.read_state())
            taken = await self._take(state)
            # An idle cluster may take no other snapshots than those for drills.
            await self._prune()
            return taken

        return await self._run_exclusively(save)

    async def hashed_state(self, log: Callable[[int], Awaitable[bool]]) -> ClusterState:
        """
        Read the cluster's state, with a hash of its keys. A test restore of the
        backed-up changes (the change log) is compared with that hash.

        :param log: waits until the change log has the given revision. If it returns
            False, the state has no hash.
        :raises SnapshotFailed: etcd failed.
        """
        state = await self._taker.observe()  # the hash is last: it stalls the log
        if not await log(state.revision):
            return state
        if (hashed := await self._taker.with_hash(state)).key_hash is not None:
            return hashed
        # That revision was compacted during the wait, so now the hash comes first.
        hashed = await self._taker.with_hash(await self._taker.observe())
        return hashed if await log(hashed.revision) else state

    async def is_still_last(self, state: ClusterState) -> bool:
        """
        Whether the last snapshot that ``state`` names is still the cluster's last.
        """
        return (await self._taker.observe()).last_snapshot == state.last_snapshot

    async def still_has_last(self, state: ClusterState) -> bool:
        """Whether the store still has the snapshot that ``state`` names as the last."""
        last = state.last_snapshot
        return last is not None and await self._taker.is_stored(last, state)

    async def _run_exclusively(self, work: Callable[[], Coroutine[Any, Any, _T]]) -> _T:
        """
        Run one task of the snapshot service at a time, and none after the service has
        stopped.
        """
        async with self._lock:
            if not self.running:
                raise SnapshotFailed(_STOPPED)
            self._progress_at = self._clock.seconds()
            self._hang_timer = self._clock.callLater(HANG_SECONDS, self._report_hang)
            working = Deferred.fromCoroutine(work())
            self._work = working
            try:
                return await working
            except CancelledError:
                if self.running:
                    raise
                raise SnapshotFailed(_STOPPED) from None
            finally:
                self._work = None
                if self._hang_timer.active():
                    self._hang_timer.cancel()

    async def _watch(self) -> float:
        unlogged = self._taker.unlogged
        if not self._is_responsible():
            unlogged.forget()
            self._reviewed_at = -inf
            if self._problem is not None:
                self._repeater.wake()  # to drop the failure, which is outdated now
            return WATCH_SECONDS
        await unlogged.look()
        if (self._is_review_due() or self._is_due_early()) and not self._taking:
            self._repeater.wake()
        return WATCH_SECONDS

    def _is_review_due(self) -> bool:
        """
        Whether it is time to check the store for vanished backups.

        The check waits while snapshots fail, since the status has a warning already.
        """
        inventory = self._taker.inventory
        if inventory is None or self._problem is not None:
            return False
        pause = min(REVIEW_SECONDS, 10 * self._interval)
        if self._has_loss() or inventory.hole:
            pause /= 10
        is_time = self._clock.seconds() >= self._reviewed_at + pause
        return is_time or self._taker.generations.store_went_back

    async def _review(self, state: ClusterState) -> None:
        """
        Check for vanished backups, and make a snapshot due if the store was swapped.
        """
        taker = self._taker
        assert taker.inventory is not None
        is_suspect = taker.generations.store_went_back or self._reviewed_at == -inf
        taker.generations.store_went_back = False
        self._reviewed_at = self._clock.seconds()
        if (last := state.last_snapshot) is None:
            return
        with as_failure(EtcdError, may_wait=True):
            if await taker.stalls.time(taker.inventory.update(state)):
                self._store_differs = True
        if is_suspect and not state.unfound and not await self._is_stored(last, state):
            self._store_differs = True

    def _is_due_early(self) -> bool:
        now = self._clock.seconds()
        recent = sum(now - taken_at < _EARLY_WINDOW_SECONDS for taken_at in self._early)
        is_allowed = now >= self._rests_until and recent < _MAX_EARLY_SNAPSHOTS
        return is_allowed and self._taker.unlogged.needs_snapshot

    async def _turn(self) -> float:
        if not self._is_responsible():
            self._problem = self._unready_since = None
            self._trouble = PruningTrouble()
            self._unpruned = None
            self._store_differs = False
            return POLL_SECONDS
        self._rest_seconds = 0.0
        try:
            wait = await self._run_exclusively(self._save_when_due)
        except SnapshotFailed as error:
            if not self.running or self._is_still_starting(error):
                return POLL_SECONDS
            self._failed(str(error))
            pause = max(min(RETRY_SECONDS, self._interval), self._rest_seconds)
            retry_at = self._rests_until = self._clock.seconds() + pause
            if not isinstance(error, NotReady):
                with suppress(SnapshotFailed):  # the status has a failure already
                    await self._run_exclusively(self._prune_from_last_good)
            return max(0.0, retry_at - self._clock.seconds())
        except Exception:
            self._failures += 1
            self._problem = "a bug in e2d or in a store plugin: see e2d's log"
            raise
        self._problem = self._unready_since = None  # also that of a removal that hung
        return wait

    def _is_still_starting(self, error: SnapshotFailed) -> bool:
        """
        Whether to overlook a failed snapshot because etcd is not ready, and may still
        be starting. This holds for at most ``START_GRACE_SECONDS``.
        """
        if not isinstance(error, NotReady):
            self._unready_since = None
            return False
        now = self._clock.seconds()
        if self._unready_since is None:
            self._unready_since = now
        return now - self._unready_since < START_GRACE_SECONDS

    async def _save_when_due(self) -> float:
        """
        Take a snapshot if one is due.

        :return: seconds until the next check.
        """
        state = await self._taker.read_state()
        if self._is_review_due():
            await self._review(state)
            state = await self._taker.observe()
        wait = await self._seconds_until_due(state)
        if self._is_due_early():
            self._early.append(self._clock.seconds())
            await self._on_taken()  # the heartbeat tells at once that auth is on
            wait = 0.0
        if wait > 0:
            if state.unfound is not None:
                raise SnapshotFailed(state.unfound)
            self._problem = None
            await self._prune()
            return wait
        began = self._clock.seconds()
        await self._take(state)
        lasted = self._clock.seconds() - began
        await self._prune()
        return max(min(self._interval, MAX_AGE_SECONDS) - lasted, self._rest_seconds)

    async def _seconds_until_due(self, state: ClusterState) -> float:
        """Seconds until a snapshot may be due; 0 if one is due now."""
        last = state.last_snapshot
        if last is None or (self._store_differs and not state.unfound):
            return 0.0
        age = (self._wall_clock() - last.taken_at).total_seconds()
        if not 0 <= age < MAX_AGE_SECONDS:
            return 0.0
        if age < self._interval:
            return min(self._interval, MAX_AGE_SECONDS) - age
        # The log has neither users nor members. Alerts wait for a success to follow.
        is_due = not state.fits(last) or self._problem is not None
        if self._taker.unlogged.needs_snapshot:
            return 0.0
        is_logged = not is_due and age < self._logged_interval(last)
        if (state.changed and not is_logged) or not await self._is_stored(last, state):
            return 0.0
        return min(self._interval, MAX_AGE_SECONDS - age)

    async def _is_stored(self, last: LastSnapshot, state: ClusterState) -> bool:
        """Whether the store still has the last snapshot. Warns once if it is gone."""
        is_stored = await self._taker.is_stored(last, state)
        if not is_stored and state.unfound is None and self._repeats.is_new("missing"):
            self._log.warn(
                "Snapshot {version} is missing from {url} or incomplete, so a new one"
                " is taken. Check whether something else deletes files there",
                version=last.version,
                url=self._url,
            )
        return is_stored

    async def _take(self, state: ClusterState) -> TakenSnapshot:
        if state.last_snapshot is None:
            await self._on_taken()  # without a heartbeat, it looks like half a copy
        stalls = self._taker.stalls
        began = self._clock.seconds()
        stalled = stalls.stalled_seconds
        self._taking = True
        try:
            taken = await self._taker.take(state, self._on_progress)
        except NotFound:
            await self._on_taken()  # see Note [Recorded when found] in `taking`
            raise
        finally:
            self._taking = False
            lasted = self._clock.seconds() - began
            # etcd gets as much rest as it had work. It had none while the store hung.
            self._rest_seconds = max(0.0, lasted - (stalls.stalled_seconds - stalled))
            self._rests_until = self._clock.seconds() + self._rest_seconds
        await self._on_taken()
        if self._taker.unlogged.needs_snapshot:
            await self._taker.unlogged.look()
        self._unpruned = taken.name if taken.is_newest else None
        self._store_differs = False
        self._denied_until = 0.0
        self._succeeded(taken, lasted)
        return taken

    def _on_progress(self, _done: int) -> None:
        self._progress_at = self._clock.seconds()
        if self._hang_timer is not None and self._hang_timer.active():
            self._hang_timer.reset(HANG_SECONDS)

    def _report_hang(self) -> None:
        # A thread that hangs can't be stopped. The failure makes other nodes take over.
        if self.running:  # again and again: an alert waits for failures that go on
            self._hang_timer = self._clock.callLater(HANG_SECONDS, self._report_hang)
        seconds = self._clock.seconds() - self._progress_at
        if not self._taker.hashing.locked:  # that call has a time limit of its own
            self._failed(
                f"the snapshot store {self._url} has not answered for {seconds:.0f}"
                " s: check the store and the network"
            )

    async def _prune_from_last_good(self) -> None:
        """Remove old snapshots although new ones fail, since the store may be full."""
        if self._may_prune():
            self._unpruned = await self._taker.last_good(await self._taker.observe())
            await self._prune()

    async def _prune(self) -> None:
        """
        Remove some expired snapshots, unless pruning has finished since the last
        snapshot was taken.
        """
        now = self._clock.seconds()
        if self._unpruned is None or not self._may_prune() or now < self._denied_until:
            return
        pruning = await self._pruner.prune(self._unpruned)
        trouble = self._trouble
        if pruning.problem is not None and trouble.problem is None:
            self._log.warn(
                "Could not remove old snapshots: {problem}", problem=pruning.problem
            )
        trouble.note(pruning)
        if trouble.warning is None and pruning.is_forbidden:
            self._denied_until = now + REVIEW_SECONDS
        elif trouble.problem is None and pruning.is_finished:
            self._unpruned = None

    def _succeeded(self, taken: TakenSnapshot, lasted: float) -> None:
        if self._problem is not None:
            self._log.info("Snapshots are succeeding again")
        self._repeats.clear()
        self._taken += 1
        self._problem = None
        self._last_seconds = lasted
        self._log.debug(
            "Took snapshot {version} of revision {revision} in {seconds} s",
            version=taken.name.version,
            revision=taken.manifest.revision,
            seconds=round(lasted, 1),
        )
        if taken.unrecorded is not None:
            self._log.warn(
                "Snapshot {version} was saved, but could not be recorded in etcd:"
                " {problem}; e2d retries",
                version=taken.name.version,
                problem=taken.unrecorded,
            )

    def _failed(self, problem: str) -> None:
        self._failures += 1
        self._problem = problem
        if self._repeats.is_new(problem):
            self._log.error("No snapshot was taken: {problem}", problem=problem)


def stop_within(
    clock: IReactorTime, seconds: float, stop: Coroutine[Any, Any, Any]
) -> Deferred[None]:
    """Run a service's shutdown work, and cancel it on timeout: a store may hang."""
    stopping = Deferred.fromCoroutine(stop).addTimeout(seconds, clock)
    return stopping.addErrback(lambda failure: failure.trap(DeferredTimeout) and None)
