"""What the loop has last seen and decided, for the parts of the daemon beside it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import datetime

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger
from zope.interface import implementer

from e2d.cluster.etcd_keys import ClusterKeys
from e2d.cluster.situation import Situation
from e2d.interfaces import ILoop
from e2d.model.summary import NodeSummary
from e2d.status.report import PlanReport
from e2d.support.decision_log import DecisionLog, PlanLog
from e2d.support.loop_health import LoopHealth, LoopMonitor

_LOG = Logger(namespace="e2d.convergence.service")
"""Plans are logged in the name of the service that makes them."""


@implementer(ILoop)
class LoopState:
    """
    `ConvergenceService` writes it. It is made first, for all other parts to use.

    :ivar last_keys: e2d's keys in etcd, when they could last be read.
    """

    def __init__(
        self,
        clock: IReactorTime,
        wall_clock: Callable[[], datetime],
        log: Logger = _LOG,
    ) -> None:
        plans = PlanLog(seconds=clock.seconds, log=log)
        self.decisions = DecisionLog(wall_clock=wall_clock, log=plans)
        self.health = LoopHealth(clock.seconds())
        self.monitor = LoopMonitor(
            clock=clock, loop_health=self.health, report=self._report_stuck
        )
        self._plans = plans
        self._on_stuck: list[Callable[[], None]] = []
        self.last_keys: ClusterKeys | None = None
        self._summarize: Callable[[], NodeSummary | None] = lambda: None
        self._situation: Situation | None = None
        self._waiting: list[Deferred[Situation]] = []
        self._subscribers: list[Callable[[], None]] = []
        self._followers: list[Callable[[Situation, PlanReport], None]] = []

    def wake(self) -> None:
        """See `ILoop.wake`."""
        for each in self._subscribers:
            each()

    def last_situation(self) -> Situation | None:
        """See `ILoop.last_situation`."""
        return self._situation

    async def next_situation(self) -> Situation:
        """See `ILoop.next_situation`."""
        seen: Deferred[Situation] = Deferred()
        self._waiting.append(seen)
        self.wake()
        return await seen

    async def recent_situation(self) -> Situation:
        """The same, or the last one if etcd has no quorum: turns take seconds then."""
        last = self._situation
        slow = (
            last is not None and last.observation.status and not last.observation.quorum
        )
        if last is not None and slow and self.decisions.plan.kind != "acting":
            return last
        return await self.next_situation()

    def follow(self, on_plan: Callable[[Situation, PlanReport], None]) -> None:
        """See `ILoop.follow`."""
        self._followers.append(on_plan)

    def summarize_with(self, summarize: Callable[[], NodeSummary]) -> None:
        """Name the source of `summary`: the status, which is made last."""
        self._summarize = summarize

    def _report_stuck(self, report: PlanReport) -> None:
        self._plans.write(report)
        for each in self._on_stuck:
            each()

    # -- for the service that takes the turns ------------------------------------------

    def subscribe(self, take_turn: Callable[[], None]) -> None:
        """Have `wake` call a function."""
        self._subscribers.append(take_turn)

    def when_stuck(self, tell: Callable[[], None]) -> None:
        """Have a function called at each check that finds the loop stuck."""
        self._on_stuck.append(tell)

    def summary(self) -> NodeSummary | None:
        """What the other nodes show of this one. A defect does not end the turn."""
        try:
            return self._summarize()
        except Exception:  # noqa: BLE001 - awaits nothing; etcd must be looked after
            self._summarize = lambda: None
            _LOG.failure(
                "Other nodes cannot show this node's warnings until e2d restarts"
            )
            return None

    def waiting(self) -> Sequence[Deferred[Situation]]:
        """The calls of `next_situation` that a turn which begins now may answer."""
        return tuple(self._waiting)

    def publish(self, situation: Situation) -> None:
        """Make a situation the last one."""
        self._situation = situation
        if situation.observation.keys is not None:
            self.last_keys = situation.observation.keys

    def publish_plan(self, situation: Situation, plan: PlanReport) -> None:
        """Make a plan the current one. A defect of a follower does not end the turn."""
        self.decisions.show_plan(plan)
        for each in tuple(self._followers):
            try:
                each(situation, plan)
            except Exception:  # noqa: BLE001 - awaits nothing; etcd must be looked after
                self._followers.remove(each)
                _LOG.failure("No more events are recorded until e2d is restarted")

    def answer(
        self, waiting: Sequence[Deferred[Situation]], situation: Situation
    ) -> None:
        """Let these calls of `next_situation` return."""
        for each in waiting:
            self._waiting.remove(each)
            each.callback(situation)
