"""Shares the control loop's last observation and plan with the rest of the daemon."""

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

_LOG = Logger(namespace="e2d.loop.service")
"""The logger for the control loop's plans, in the namespace of the loop's service."""


@implementer(ILoop)
class LoopState:
    """
    The control loop's last observation and plan, and its health.

    ``LoopService`` updates this object. It is created first, so that all other
    parts of the daemon can use it.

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
        """Make the control loop take its next turn as soon as possible."""
        for take_turn in self._subscribers:
            take_turn()

    def last_situation(self) -> Situation | None:
        """The control loop's last view of the cluster; None before its first turn."""
        return self._situation

    async def next_situation(self) -> Situation:
        """Wake the control loop, and return its next view of the cluster."""
        observed: Deferred[Situation] = Deferred()
        self._waiting.append(observed)
        self.wake()
        return await observed

    async def recent_situation(self) -> Situation:
        """
        Wait for the control loop's next view of the cluster. Without quorum that would
        take seconds, so return the last view instead.
        """
        last = self._situation
        slow = (
            last is not None and last.observation.status and not last.observation.quorum
        )
        if last is not None and slow and self.decisions.plan.kind != "acting":
            return last
        return await self.next_situation()

    def follow(self, on_plan: Callable[[Situation, PlanReport], None]) -> None:
        """Call ``on_plan`` with each situation and plan of the control loop."""
        self._followers.append(on_plan)

    def summarize_with(self, summarize: Callable[[], NodeSummary]) -> None:
        """
        Set the function that summarizes this node's status for the other nodes.

        It is set late because the status reporter is created last.
        """
        self._summarize = summarize

    def _report_stuck(self, report: PlanReport) -> None:
        self._plans.write(report)
        for listener in self._on_stuck:
            listener()

    # -- for the service that takes the turns ------------------------------------------

    def subscribe(self, take_turn: Callable[[], None]) -> None:
        """Register a function that is called whenever the control loop is woken."""
        self._subscribers.append(take_turn)

    def when_stuck(self, listener: Callable[[], None]) -> None:
        """Have a function called at each check that finds the control loop stuck."""
        self._on_stuck.append(listener)

    def summary(self) -> NodeSummary | None:
        """
        This node's summary.

        An exception while it is built is only logged, so that the control loop goes on.
        """
        try:
            return self._summarize()
        except Exception:  # noqa: BLE001 - awaits nothing; etcd must be looked after
            self._summarize = lambda: None
            _LOG.failure(
                "Other nodes cannot show this node's warnings until e2d restarts"
            )
            return None

    def waiting(self) -> Sequence[Deferred[Situation]]:
        """
        The Deferreds that wait for the control loop's next view of the cluster
        (`next_situation`). A turn fires only the Deferreds that were created before it
        began.
        """
        return tuple(self._waiting)

    def publish(self, situation: Situation) -> None:
        """Store the control loop's newest view of the cluster."""
        self._situation = situation
        if situation.observation.keys is not None:
            self.last_keys = situation.observation.keys

    def publish_plan(self, situation: Situation, plan: PlanReport) -> None:
        """
        Store the control loop's new plan, and pass it to the listeners added with
        `follow`.

        A listener that raises is removed, and does not end the control loop's turn.
        """
        self.decisions.show_plan(plan)
        for follower in tuple(self._followers):
            try:
                follower(situation, plan)
            except Exception:  # noqa: BLE001 - awaits nothing; etcd must be looked after
                self._followers.remove(follower)
                _LOG.failure("No more events are recorded until e2d is restarted")

    def answer(
        self, waiting: Sequence[Deferred[Situation]], situation: Situation
    ) -> None:
        """Answer pending calls of `next_situation` with a new view of the cluster."""
        for waiter in waiting:
            self._waiting.remove(waiter)
            waiter.callback(situation)
