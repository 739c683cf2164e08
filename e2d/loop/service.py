"""
The service that runs a node's loop: observe, decide, act.

In each turn `e2d.loop.observe` gathers what is known, `e2d.cluster.planning`
decides, and `e2d.loop.act` carries out the plan. The service knows no feature:
features read its `LoopState`.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime

from attrs import define, evolve, field

from twisted.application.service import Service
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from e2d.cluster.announcement import announcement, farewell, own_state
from e2d.cluster.membership.joining import invitation
from e2d.cluster.observation import Observation
from e2d.cluster.peers import own_lineage
from e2d.cluster.planning import plan
from e2d.cluster.policy import Policy
from e2d.cluster.situation import Situation
from e2d.interfaces import (
    DataDirectoryError,
    IEtcdServer,
    IGossipRing,
)
from e2d.loop.act import DONE, StepFailed, StepRunner
from e2d.loop.handover import Handover
from e2d.loop.observe import Observer
from e2d.model import (
    Announcement,
    Serving,
)
from e2d.status.node_status import (
    abandoned_report,
    failed_report,
    plan_report,
    refused_report,
)
from e2d.support.deadlines import cancel_timer
from e2d.support.loop_health import describe_error
from e2d.support.loop_state import LoopState
from e2d.support.services import Repeater

RING_INTERVAL_SECONDS = 1.0
"""The seconds between turns while the gossip ring keeps changing."""

RING_BURST = 5
"""
The number of gossip changes in a row that wake the control loop without being
throttled.

A node that joins changes the ring that many times.
"""

COLLECT_SECONDS = 0.02
"""
The seconds between a change of the gossip ring and waking the control loop, since
changes often come together.
"""


@define(eq=False, repr=False, kw_only=True)
class LoopService(Service):
    """
    Runs the node's control loop (observe, decide, act) whenever etcd's process or the
    gossip peers change, and every few seconds.

    :param state: receives what each turn has observed and decided.
    :param ring: the gossip ring; None if this node does not gossip.
    :param may_act: asked in each turn, which ends there unless it agrees.
    """

    _clock: IReactorTime
    _wall_clock: Callable[[], datetime]
    _state: LoopState
    _observer: Observer
    _step_runner: StepRunner
    _handover: Handover
    _server: IEtcdServer
    _policy: Policy
    _ring: IGossipRing | None = None
    _may_act: Callable[[Observation], bool] = lambda _observation: True
    _repeater: Repeater = field(init=False)
    _adopted: bool = field(default=False, init=False)
    _announced: Announcement | None = field(default=None, init=False)
    _ring_timer: IDelayedCall | None = field(default=None, init=False)
    _ring_paced_until: float = field(default=0.0, init=False)

    def __attrs_post_init__(self) -> None:
        self._repeater = Repeater(clock=self._clock, turn=self._turn)
        self._state.subscribe(self._repeater.wake)
        self._state.when_stuck(self._announce_summary)

    def startService(self) -> None:
        """Start the control loop, and run its first turn at once."""
        super().startService()
        self._server.subscribe(self._repeater.wake)
        if self._ring is not None:
            self._ring.subscribe(self._ring_changed)
        self._repeater.start()
        self._state.monitor.startService()

    def stopService(self) -> Deferred[None]:
        """Stop the control loop, but not etcd. Fires when no turn is under way."""
        super().stopService()
        cancel_timer(self._ring_timer)
        return Deferred.fromCoroutine(self._stop())

    async def _stop(self) -> None:
        await self._repeater.stop()
        await self._state.monitor.stopService()
        if self._ring is not None and self._announced is not None:
            self._ring.announce(farewell(self._announced))
        if (situation := self._state.last_situation()) is not None:
            await self._handover.leave(situation)

    def _ring_changed(self) -> None:
        """
        Wake the control loop because the gossip ring has changed. If changes keep
        coming, wake it only once a second.

        That limit does not apply while etcd is not serving, since the node is then
        waiting for other nodes.
        """
        if not self.running or (
            self._ring_timer is not None and self._ring_timer.active()
        ):
            return
        now = self._clock.seconds()
        delay = COLLECT_SECONDS
        if isinstance(self._server.state(), Serving):
            self._ring_paced_until = (
                max(self._ring_paced_until, now) + RING_INTERVAL_SECONDS
            )
            delay = max(
                delay, self._ring_paced_until - now - RING_BURST * RING_INTERVAL_SECONDS
            )
        self._ring_timer = self._clock.callLater(delay, self._repeater.wake)

    async def _turn(self) -> float:
        self._state.health.began(self._clock.seconds())
        try:
            look_again = await self._observe_decide_act()
        except BaseException as error:
            self._state.health.failed(self._clock.seconds(), error)
            self._state.decisions.show_plan(abandoned_report(describe_error(error)))
            raise
        self._state.health.ended(self._clock.seconds(), self._wall_clock(), look_again)
        return look_again

    async def _observe_decide_act(self) -> float:
        if not self._adopted:
            self._adopted = await self._step_runner.adopt()
        self._step_runner.begin_turn()
        waiting = self._state.waiting()
        began = self._clock.seconds()
        observation = await self._observer.observe(self._step_runner.recorded_member)
        look_seconds = self._clock.seconds() - began
        if not (self.running and self._may_act(observation)):
            return self._policy.turn_interval  # the service is stopping
        situation = Situation(observation, self._policy)
        self._state.publish(situation)
        decided = plan(situation)
        report = plan_report(decided)
        self._state.publish_plan(situation, report)
        self._announce(situation)
        try:
            outcome = await self._step_runner.perform(decided)
        except StepFailed as error:
            outcome = str(error)
            is_disk_error = isinstance(error.__cause__, DataDirectoryError)
            make_report = failed_report if is_disk_error else refused_report
            report = make_report(error.step, outcome, decided.look_again)
            self._state.decisions.show_plan(report)
        self._state.decisions.record(report, observation, outcome)
        if outcome != DONE:
            self._state.answer(waiting, situation)
        # Steps change what is observed, so observe again at once.
        return 0.0 if outcome == DONE else decided.pause(look_seconds)

    def _announce(self, situation: Situation) -> None:
        """Announce this node's state in the gossip ring."""
        if self._ring is None:
            return
        before = self._announced
        current = announcement(
            situation.observation,
            etcd_version=self._server.version(),
            before=before,
            state=own_state(
                situation,
                before=None if before is None else before.state,
                invitation=invitation(situation.membership),
                summary=self._state.summary(),
            ),
            lineage=own_lineage(situation.observation),
        )
        if current is not None:
            self._announced = current
            self._ring.announce(current)

    def _announce_summary(self) -> None:
        """
        Gossip a fresh summary of this node's status while its control loop is stuck.

        Otherwise the other nodes would show the status from before the loop got stuck
        as current.
        """
        last = self._announced
        if self._ring is not None and last is not None and last.state is not None:
            state = evolve(last.state, summary=self._state.summary())
            self._announced = evolve(last, state=state)
            self._ring.announce(self._announced)
