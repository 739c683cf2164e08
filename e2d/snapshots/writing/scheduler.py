"""
Takes all of a daemon's snapshots, one at a time, when `decide` says so.

A request is decided only when its turn has come, on facts that are read then. So two
services that need the same snapshot get one.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from datetime import datetime
from math import inf
from typing import Any

from attrs import define, evolve, field

from twisted.application.service import Service
from twisted.internet.defer import CancelledError, Deferred, DeferredLock
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.internet.task import LoopingCall
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from e2d.advice.problem import Problem
from e2d.archive.names import ClusterFolder
from e2d.cluster.backups.scheduling import (
    RETRY_SECONDS,
    Facts,
    Later,
    Pace,
    Reason,
    decide,
    is_early,
)
from e2d.cluster.etcd_keys import LastSnapshot
from e2d.interfaces import EtcdError, ILoop, ISnapshotControl, SnapshotFailed
from e2d.snapshots.reading.cluster_state import ClusterState
from e2d.snapshots.stores.stalls import unanswered
from e2d.snapshots.writing.pruning_rounds import PruningRounds
from e2d.snapshots.writing.taking import (
    NotFound,
    NotReady,
    SnapshotTaker,
    TakenSnapshot,
    as_failure,
)
from e2d.status.report import SnapshotReport
from e2d.support.deadlines import cancel_timer, finishes_within
from e2d.support.repeats import RepeatFilter
from e2d.support.services import MAX_REST_SECONDS, Repeater, shielded

POLL_SECONDS = 1.0
"""Seconds between checks of whether this node is responsible for snapshots."""

WATCH_SECONDS = 2.0
"""
Seconds between checks for changes that the change log cannot hold, such as users.

See `e2d.snapshots.writing.unlogged`.
"""

REVIEW_SECONDS = 600.0
"""Seconds between checks for vanished backups, but at most ten snapshot intervals."""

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
class SnapshotService(Service):
    """
    Takes snapshots when they are due, and on request.

    Of all nodes of a cluster, one is responsible for snapshots. It looks at the cluster
    at each interval, and takes a snapshot if there were changes. The looks are a
    ``LoopingCall``, and each look sets the time until the next.

    :param is_responsible: whether this node is responsible now.
    :param on_taken: writes a heartbeat; awaited before old snapshots are removed.
    :param url: the store's URL, for the status.
    :param logged_interval: see `Facts`, also for ``log_bytes``.
    :param has_loss: whether the cluster warns that backups have vanished.
    :param refusal: returns why this node must take no snapshot, even on request.
    """

    _clock: IReactorTime
    _wall_clock: Callable[[], datetime]
    _taker: SnapshotTaker
    _pruning: PruningRounds
    _is_responsible: Callable[[], bool]
    _on_taken: Callable[[], Awaitable[object]]
    _url: str
    _pace: Pace
    _logged_interval: Callable[[], float] = lambda: 0.0
    _log_bytes: Callable[[LastSnapshot], int | None] = lambda _last: None
    _has_loss: Callable[[], bool] = lambda: False
    _refusal: Callable[[], str | None] = lambda: None
    _log: Logger = field(factory=Logger)
    _looks: LoopingCall = field(init=False)
    _looking: Deferred[LoopingCall] | None = field(default=None, init=False)
    _is_woken: bool = field(default=False, init=False)
    _is_idle: bool = field(default=False, init=False)
    _idle_seconds: float = field(default=POLL_SECONDS, init=False)
    _watcher: Repeater = field(init=False)
    _folder: ClusterFolder | None = field(default=None, init=False)
    _reviewed_at: float = field(default=-inf, init=False)
    _store_differs: bool = field(default=False, init=False)
    _reviewed_setbacks: int = field(default=0, init=False)
    _lock: DeferredLock = field(factory=DeferredLock, init=False)
    _work: Deferred[Any] | None = field(default=None, init=False)
    _hang_timer: IDelayedCall | None = field(default=None, init=False)
    _progress_at: float = field(default=0.0, init=False)
    _unready_since: float | None = field(default=None, init=False)
    _taking: bool = field(default=False, init=False)
    _problem: Problem | None = field(default=None, init=False)
    _taken: int = field(default=0, init=False)
    _failures: int = field(default=0, init=False)
    _last_seconds: float | None = field(default=None, init=False)
    _repeats: RepeatFilter = field(init=False)

    def __attrs_post_init__(self) -> None:
        self._repeats = RepeatFilter(self._clock)
        self._watcher = Repeater(
            clock=self._clock, turn=self._watch, retry_seconds=RETRY_SECONDS
        )

    def startService(self) -> None:
        """Check at once whether a snapshot is due."""
        super().startService()
        self._looks = LoopingCall(self._look)
        self._looks.clock = self._clock
        self._looking = self._looks.start(0.0, now=False)
        self._watcher.start()

    def follow(self, loop: ILoop) -> None:
        """Wait for the control loop instead of polling it; see `Repeater.rest`."""
        self._idle_seconds = MAX_REST_SECONDS
        loop.follow(lambda _situation, _plan: self._wake() if self._is_idle else None)
        self._watcher.follow(loop)

    def weigh_log_with(self, log_bytes: Callable[[LastSnapshot], int | None]) -> None:
        """Set the function that returns the change log's size since a snapshot."""
        self._log_bytes = log_bytes

    def stopService(self) -> Deferred[None]:
        """Abort a running snapshot; fires when it is cleaned up."""
        if self.running:
            self._looks.stop()
        super().stopService()
        stopping = finishes_within(self._clock, STOP_SECONDS, self._stop())
        return Deferred.fromCoroutine(stopping).addCallback(lambda _finished: None)

    async def _stop(self) -> None:
        self._watcher.stop()  # type: ignore[unused-awaitable]
        if self._work is not None:
            self._work.cancel()
        looking, self._looking = self._looking, None
        if looking is not None:
            await shielded(looking)
        async with self._lock:
            return  # requests that were waiting have ended as well

    def report(self) -> SnapshotReport:
        """This node's part of the status of snapshots."""
        return SnapshotReport(
            store=self._url,
            interval=self._pace.interval,
            taking=self._taking,
            taken=self._taken,
            failures=self._failures,
            problem=self.problem,
            last_seconds=self._last_seconds,
            prune_problem=self.prune_problem,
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
        if self._problem is not None and now >= self._pace.hurry_at:
            self._pace = self._pace.after_hurry(now)
            self._wake()

    @property
    def problem(self) -> Problem | None:
        """Why the last snapshot failed or hangs."""
        return self._taker.stalls.problem or self._problem

    @property
    def prune_problem(self) -> Problem | None:
        """Why old snapshots were not removed, unless the store denies all removals."""
        return self._pruning.warning

    @property
    def removal_denied(self) -> Problem | None:
        """The error of a store that has denied all removals of snapshots."""
        return None if self._pruning.warning else self._pruning.problem

    @property
    def stalled_seconds(self) -> float:
        """The total seconds for which calls to the snapshot store have hung."""
        return self._taker.stalls.stalled_seconds

    async def request(self, reason: Reason, revision: int = 0) -> LastSnapshot | None:
        """
        Return a snapshot that meets a need, and take one unless the last does.

        :param revision: for a gap, the revision that the snapshot must have.
        :return: None if a rate limit applies; ask again later.
        :raises SnapshotFailed: none was taken.
        """
        snapshot, _ = await self._run_exclusively(lambda: self._serve(reason, revision))
        return snapshot

    async def save_changes(self, *, prune: bool = True) -> tuple[LastSnapshot, bool]:
        """See `ISnapshotControl.save_changes`."""
        snapshot, is_new = await self._run_exclusively(
            lambda: self._serve(Reason.OPERATOR, prune=prune)
        )
        assert snapshot is not None
        return snapshot, is_new

    def record_last(self) -> None:
        """
        Retry, in the background, a failed write of the last snapshot's record to etcd.

        See `ISnapshotControl.record_last`.
        """
        reading = Deferred.fromCoroutine(self._run_exclusively(self._taker.read_state))
        reading.addErrback(lambda failure: failure.trap(SnapshotFailed))  # type: ignore[unused-awaitable]

    async def _serve(
        self, request: Reason, revision: int = 0, *, prune: bool = True
    ) -> tuple[LastSnapshot | None, bool]:
        has_keys = request is not Reason.KEYS or await self._taker.unlogged.look()
        state = await self._taker.read_state()
        facts = evolve(self._facts(state, revision), has_keys=has_keys)
        decision = await self._decide(request, state, facts)
        if not isinstance(decision, Reason):
            return (state.last_snapshot if decision is None else None), False
        if decision is Reason.HASHED_DRILL:
            state = await self._taker.with_hash(state)
        taken = await self._take(request, decision, state)
        if not prune:
            self._pruning.begin(None)
        elif decision is Reason.HASHED_DRILL:
            await self._pruning.run()  # an idle cluster may take no other snapshots
        else:
            self._wake()  # to prune: there may be many within one interval
        return taken.record, True

    async def _decide(
        self, request: Reason, state: ClusterState, facts: Facts
    ) -> Reason | Later | None:
        decision = decide(request, facts, self._pace, self._clock.seconds())
        last = state.last_snapshot
        if decision is None and last and not await self._is_stored(last, state):
            facts = evolve(facts, is_missing=True)
            return decide(request, facts, self._pace, self._clock.seconds())
        return decision

    def _facts(self, state: ClusterState, revision: int = 0) -> Facts:
        unlogged = self._taker.unlogged.reason
        if (last := state.last_snapshot) is None:
            return Facts(age=None, unlogged=unlogged)
        return Facts(
            age=(self._wall_clock() - last.taken_at).total_seconds(),
            changed=state.changed,
            has_members=state.has_members_of(last),
            has_line=state.has_line_of(last),
            has_revision=last.revision >= revision,
            is_found=state.unfound is None,
            is_missing=self._store_differs and state.unfound is None,
            has_failed=self._problem is not None,
            unlogged=unlogged,
            logged_interval=self._logged_interval(),
            stored_bytes=last.stored_bytes,
            log_bytes=self._log_bytes(last),
        )

    async def hashed_state(self, log: Callable[[int], Awaitable[bool]]) -> ClusterState:
        """
        Read the cluster's state, with a hash of its keys for a drill of the change log.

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

    async def _run_exclusively[T](
        self, work: Callable[[], Coroutine[Any, Any, T]]
    ) -> T:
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
                cancel_timer(self._hang_timer)

    async def _watch(self) -> float:
        unlogged = self._taker.unlogged
        if not self._is_responsible():
            unlogged.forget()
            self._reviewed_at = -inf
            if self._problem is not None:
                self._wake()  # to drop the failure, which is outdated now
            return self._watcher.rest(WATCH_SECONDS)
        await unlogged.look()
        is_urgent = unlogged.reason and self._pace.allows_early(self._clock.seconds())
        before = self._folder
        self._folder = self._taker.generations.checked or before
        is_new = before not in (None, self._folder)  # it needs its first snapshot
        if is_new or ((is_urgent or self._is_review_due()) and not self._taking):
            self._wake()
        return WATCH_SECONDS

    def _is_review_due(self) -> bool:
        """
        Whether it is time to check the store for vanished backups.

        The check waits while snapshots fail, since the status has a warning already.
        """
        inventory = self._taker.inventory
        if inventory is None or self._problem is not None:
            return False
        pause = min(REVIEW_SECONDS, 10 * self._pace.interval)
        if self._has_loss() or inventory.hole:
            pause /= 10
        is_time = self._clock.seconds() >= self._reviewed_at + pause
        return is_time or self._taker.generations.setbacks > self._reviewed_setbacks

    async def _review(self, state: ClusterState) -> None:
        """
        Check for vanished backups, and make a snapshot due if the store was swapped.
        """
        taker = self._taker
        assert taker.inventory is not None
        setbacks = taker.generations.setbacks
        is_suspect = setbacks > self._reviewed_setbacks or self._reviewed_at == -inf
        self._reviewed_setbacks = setbacks
        self._reviewed_at = self._clock.seconds()
        if (last := state.last_snapshot) is None:
            return
        with as_failure(EtcdError, may_wait=True):
            if await taker.stalls.time(taker.inventory.update(state)):
                self._store_differs = True
        if is_suspect and not state.unfound and not await self._is_stored(last, state):
            self._store_differs = True

    def _wake(self) -> None:
        """Look at the cluster now, or right after the look in progress."""
        if self.running:
            self._is_woken = True
            self._looks.interval = 0.0
            self._looks.reset()

    async def _look(self) -> None:
        """Never fails, since that would end the ``LoopingCall``."""
        self._is_woken = False
        wait = await Deferred.fromCoroutine(self._turn()).addErrback(self._crashed)
        self._looks.starttime = self._clock.seconds()
        self._looks.interval = 0.0 if self._is_woken else max(0.0, wait)

    def _crashed(self, failure: Failure) -> float:
        self._failures += 1
        self._problem = Problem("a bug in e2d or in a store plugin: see e2d's log")
        if self._repeats.is_new(repr(failure.value)):
            self._log.failure("A snapshot failed unexpectedly; e2d retries", failure)
        return RETRY_SECONDS

    async def _turn(self) -> float:
        self._is_idle = not self._is_responsible()
        if self._is_idle:
            self._problem = self._unready_since = None
            self._pruning = evolve(self._pruning)
            self._store_differs = False
            return self._idle_seconds
        try:
            wait = await self._run_exclusively(self._save_when_due)
        except SnapshotFailed as error:
            if not self.running or self._is_still_starting(error):
                return POLL_SECONDS
            self._failed(Problem.of(error))
            self._pace = self._pace.after_failure(self._clock.seconds())
            if not isinstance(error, NotReady):
                with suppress(SnapshotFailed):  # the status has a failure already
                    await self._run_exclusively(self._prune_from_last_good)
            return max(0.0, self._pace.retry_at - self._clock.seconds())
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
        if self._taker.unlogged.reason:  # it may date from before the last snapshot
            await self._taker.unlogged.look()
        state = await self._taker.read_state()
        if self._is_review_due():
            await self._review(state)
            state = await self._taker.observe()
        facts = self._facts(state)
        decision = await self._decide(Reason.INTERVAL, state, facts)
        if isinstance(decision, Reason):
            await self._take(Reason.INTERVAL, decision, state)
            wait = self._pace.pause_after(self._last_seconds or 0.0)
        elif state.unfound is not None:
            raise SnapshotFailed(state.unfound)
        else:
            self._problem = None
            age = facts.age or 0.0
            wait = decision.seconds if decision else self._pace.next_look(age)
        await self._pruning.run()
        return wait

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

    async def _take(
        self, request: Reason, reason: Reason, state: ClusterState
    ) -> TakenSnapshot:
        if refusal := self._refusal():
            raise SnapshotFailed(refusal)
        # Without a heartbeat, a first snapshot looks like half a copy. A heartbeat also
        # tells at once that authentication is on.
        if state.last_snapshot is None or is_early(request, reason):
            await self._on_taken()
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
            ended = self._clock.seconds()
            hung = stalls.stalled_seconds - stalled
            self._pace = self._pace.after_attempt(request, reason, began, ended, hung)
        await self._on_taken()
        if self._taker.unlogged.reason:
            await self._taker.unlogged.look()
        self._pruning.begin(taken.name if taken.is_newest else None)
        self._store_differs = False
        self._succeeded(taken, reason, ended - began)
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
            self._failed(unanswered(self._url, seconds))

    async def _prune_from_last_good(self) -> None:
        """Remove old snapshots although new ones fail, since the store may be full."""
        if self._pruning.is_allowed():
            last = await self._taker.last_good(await self._taker.observe())
            await self._pruning.run_from(last)

    def _succeeded(self, taken: TakenSnapshot, reason: Reason, lasted: float) -> None:
        if self._problem is not None:
            self._log.info("Snapshots are succeeding again")
        self._repeats.clear()
        self._taken += 1
        self._problem = None
        self._last_seconds = lasted
        self._log.debug(
            "Took snapshot {version} of revision {revision} in {seconds} s,"
            " because {reason}",
            reason=reason.value,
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

    def _failed(self, problem: Problem) -> None:
        self._failures += 1
        self._problem = problem
        if self._repeats.is_new(str(problem)):
            self._log.error("No snapshot was taken: {problem}", problem=str(problem))
