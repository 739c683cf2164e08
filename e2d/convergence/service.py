"""
The service that runs a node's loop: observe, decide, act.

In each turn `e2d.convergence.observe` gathers what is known, `e2d.cluster.planning`
decides, and `e2d.convergence.act` carries out the plan. The service also reports the
node's status, and takes an operator's commands.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import datetime

from attrs import define, evolve, field, frozen

from twisted.application.service import Service
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger
from zope.interface import implementer

from e2d.cluster.announcement import announcement, farewell, own_state
from e2d.cluster.diagnosis.tls import certificate_warnings
from e2d.cluster.drills import DrillView, drill_view
from e2d.cluster.etcd_keys import LastSnapshot
from e2d.cluster.membership.joining import invitation, spares_warning
from e2d.cluster.membership.size import size_warning
from e2d.cluster.observation import Observation
from e2d.cluster.peers import own_lineage
from e2d.cluster.planning import plan
from e2d.cluster.policy import Policy, pause_in_force
from e2d.cluster.situation import Situation
from e2d.cluster.snapshots import (
    heartbeat_content,
    may_prune,
    should_take_snapshots,
    snapshots_are_late,
)
from e2d.cluster.stopping import safe_to_stop
from e2d.convergence.act import DONE, StepFailed, StepRunner
from e2d.convergence.decision_log import DecisionLog, PlanLog
from e2d.convergence.handover import Handover
from e2d.convergence.loop_health import LoopHealth, LoopMonitor, describe_error
from e2d.convergence.observe import Observer
from e2d.interfaces import (
    DataDirectoryError,
    IDaemonControl,
    IDaemonView,
    IEtcdDataDirectory,
    IEtcdServer,
    IGossipRing,
)
from e2d.model import (
    Announcement,
    CertificateExpiry,
    GossipState,
    Job,
    JobKind,
    Pause,
    Serving,
)
from e2d.services import Repeater
from e2d.status.node_status import (
    EtcdIdentity,
    abandoned_report,
    child_report,
    cluster_report,
    describe_data,
    failed_report,
    plan_report,
    refused_report,
)
from e2d.status.recovery_status import job_reports, recovery_report, recovery_warnings
from e2d.status.report import (
    ClusterReport,
    Decision,
    DiscoveryReport,
    NodeReport,
    RecoveryReport,
    Report,
    RotationReport,
    SnapshotReport,
)
from e2d.status.restart_status import restart_report
from e2d.status.ring_report import RingReport
from e2d.status.ring_status import ring_report, ring_warnings

__all__ = ["ConvergenceService", "NodeSettings"]

RING_INTERVAL_SECONDS = 1.0
"""Seconds between turns for a ring that changes all the time."""

RING_BURST = 5
"""Turns without that pause: a node that joins changes the ring as many times."""

COLLECT_SECONDS = 0.02
"""Seconds to wait after a change of the ring, since changes often come together."""

_CANNOT_RESTORE = (
    "snapshots are sealed for public keys only, so this node cannot open them: to"
    " restore one takes the private key"
)


@frozen(kw_only=True)
class NodeSettings:
    """What the report says of this node that stays the same while the daemon runs."""

    cluster_name: str
    e2d_version: str
    pid: int
    started_at: datetime
    config: str
    socket: str
    client_url: str


@implementer(IDaemonView, IDaemonControl)
@define(eq=False, kw_only=True)
class ConvergenceService(Service):
    """
    Takes a turn of the loop at once when something changes, and every few seconds.

    :param binary: returns the configured etcd binary.
    :param extra_warnings: returns more warnings for the report. Like the binary, they
        may change when the configuration is reloaded.
    :param reload_configuration: reads the configuration again, before etcd is stopped
        for a restart. Returns the changed keys that need a restart of e2d itself.
        Raises `ConfigurationRefused`.
    :param ring: None where this node does not gossip.
    :param snapshots: returns what this node does about snapshots; None: no store.
    :param store_fails: whether the last heartbeat could not be written.
    :param jobs: returns the last job of each kind.
    :param ca_rotation: returns the last rotation of the CA.
    :param discovery: returns what the provider answers; None: there is none.
    :param expiries: returns when this node's certificates end.
    """

    _clock: IReactorTime
    _wall_clock: Callable[[], datetime]
    _policy: Policy
    _settings: NodeSettings
    _observer: Observer
    _step_runner: StepRunner
    _handover: Handover
    _server: IEtcdServer
    _directory: IEtcdDataDirectory
    _binary: Callable[[], str]
    _extra_warnings: Callable[[], Sequence[str]]
    _reload_configuration: Callable[[], Sequence[str]] = tuple
    _ring: IGossipRing | None = None
    _snapshots: Callable[[], SnapshotReport | None] = lambda: None
    _store_fails: Callable[[], bool] = lambda: False
    _jobs: Callable[[], Mapping[JobKind, Job]] = dict
    _ca_rotation: Callable[[], RotationReport | None] = lambda: None
    _discovery: Callable[[], DiscoveryReport | None] = lambda: None
    _expiries: Callable[[], tuple[CertificateExpiry, ...]] = tuple
    _log: Logger = field(factory=Logger)
    _waiting_for_turn: list[Deferred[Situation]] = field(factory=list, init=False)
    _repeater: Repeater = field(init=False)
    _adopted: bool = field(default=False, init=False)
    _situation: Situation | None = field(default=None, init=False)
    _last_snapshot: LastSnapshot | None = field(default=None, init=False)
    _announced: Announcement | None = field(default=None, init=False)
    _ring_timer: IDelayedCall | None = field(default=None, init=False)
    _ring_paced_until: float = field(default=0.0, init=False)
    _decision_log: DecisionLog = field(init=False)
    _loop_health: LoopHealth = field(init=False)
    _loop_monitor: LoopMonitor = field(init=False)

    def __attrs_post_init__(self) -> None:
        self._loop_health = LoopHealth(self._clock.seconds())
        plans = PlanLog(seconds=self._clock.seconds, log=self._log)
        self._decision_log = DecisionLog(wall_clock=self._wall_clock, log=plans)
        self._loop_monitor = LoopMonitor(
            clock=self._clock, loop_health=self._loop_health, report=plans.write
        )
        self._repeater = Repeater(clock=self._clock, turn=self._turn)

    # -- IService ---------------------------------------------------------------

    def startService(self) -> None:
        """Start the loop with a turn at once."""
        super().startService()
        self._server.subscribe(self._repeater.wake)
        if self._ring is not None:
            self._ring.subscribe(self._ring_changed)
        self._repeater.start()
        self._loop_monitor.start()

    def stopService(self) -> Deferred[None]:
        """Fires when no turn is under way. etcd keeps running."""
        super().stopService()
        if self._ring_timer is not None and self._ring_timer.active():
            self._ring_timer.cancel()
        return Deferred.fromCoroutine(self._stop())

    async def _stop(self) -> None:
        await self._repeater.stop()
        await self._loop_monitor.stop()
        if self._ring is not None and self._announced is not None:
            self._ring.announce(farewell(self._announced))
        if self._situation is not None:
            await self._handover.leave(self._situation)

    def wake(self) -> None:
        """Take a turn now."""
        self._repeater.wake()

    def last_situation(self) -> Situation | None:
        """What the last turn has seen; None before the first."""
        return self._situation

    async def next_situation(self) -> Situation:
        """Take a turn, and return what it has seen. Turns that act are passed over."""
        seen: Deferred[Situation] = Deferred()
        self._waiting_for_turn.append(seen)
        self.wake()
        return await seen

    async def recent_situation(self) -> Situation:
        """
        The same, or the last one if etcd has no quorum: a turn takes seconds then.
        """
        last = self._situation
        slow = (
            last is not None and last.observation.status and not last.observation.quorum
        )
        if last is not None and slow and self._decision_log.plan.kind != "acting":
            return last
        return await self.next_situation()

    def _ring_changed(self) -> None:
        """
        Take a turn for a change of the ring, or once a second if there are many.

        While etcd doesn't serve, each change gets its turn at once: the node is waiting
        for others then.
        """
        if not self.running or (
            self._ring_timer is not None and self._ring_timer.active()
        ):
            return
        now, delay = self._clock.seconds(), COLLECT_SECONDS
        if isinstance(self._server.state(), Serving):
            self._ring_paced_until = (
                max(self._ring_paced_until, now) + RING_INTERVAL_SECONDS
            )
            delay = max(
                delay, self._ring_paced_until - now - RING_BURST * RING_INTERVAL_SECONDS
            )
        self._ring_timer = self._clock.callLater(delay, self._repeater.wake)

    # -- the turn ---------------------------------------------------------------

    async def _turn(self) -> float:
        self._loop_health.began(self._clock.seconds())
        try:
            look_again = await self._look_decide_act()
        except BaseException as error:
            self._loop_health.failed(self._clock.seconds(), error)
            self._decision_log.show_plan(abandoned_report(describe_error(error)))
            raise
        self._loop_health.ended(self._clock.seconds(), self._wall_clock(), look_again)
        return look_again

    async def _look_decide_act(self) -> float:
        if not self._adopted:
            self._adopted = await self._step_runner.adopt()
        self._step_runner.begin_turn()
        waiting = tuple(self._waiting_for_turn)
        began = self._clock.seconds()
        observation = await self._observer.observe(self._step_runner.recorded_member)
        look_seconds = self._clock.seconds() - began
        if not self.running:
            return self._policy.turn_interval  # the service is stopping
        situation = self._situation = Situation(observation, self._policy)
        decided = plan(situation)
        report = plan_report(decided)
        if observation.keys is not None:
            self._last_snapshot = observation.keys.snapshot
        self._decision_log.show_plan(report)
        self._announce(situation)
        try:
            outcome = await self._step_runner.perform(decided)
        except StepFailed as error:
            outcome = str(error)
            of_disk = isinstance(error.__cause__, DataDirectoryError)
            tell = failed_report if of_disk else refused_report
            report = tell(error.step, outcome, decided.look_again)
            self._decision_log.show_plan(report)
        self._decision_log.record(report, observation, outcome)
        if outcome != DONE:
            for each in waiting:
                self._waiting_for_turn.remove(each)
                each.callback(situation)
        # Steps change what is observed, so observe again at once.
        return 0.0 if outcome == DONE else decided.pause(look_seconds)

    def _announce(self, situation: Situation) -> None:
        """Announce this node's state in the ring."""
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
                store_fails=self._store_fails(),
            ),
            lineage=own_lineage(situation.observation),
        )
        if current is not None:
            self._announced = current
            self._ring.announce(current)

    @property
    def _observation(self) -> Observation | None:
        """The observation of the last turn."""
        return None if self._situation is None else self._situation.observation

    # -- IDaemonView ------------------------------------------------------------

    def report(self) -> Report:
        """See `IDaemonView.report`."""
        situation, observation = self._situation, self._observation
        now = self._clock.seconds()
        settings = self._settings
        loop = self._loop_health.report(now)
        ring = self._ring_report(now)
        snapshots = self._snapshots()
        return Report(
            at=self._wall_clock(),
            node=NodeReport(
                name=None if observation is None else observation.local_name,
                node_id=None if observation is None else observation.node_id,
                cluster_name=settings.cluster_name,
                e2d_version=settings.e2d_version,
                pid=settings.pid,
                started_at=settings.started_at,
                data_dir=self._directory.path,
                config=settings.config,
                socket=settings.socket,
            ),
            child=child_report(self._server.state(), now, self._etcd_identity()),
            cluster=ClusterReport(status=None, members=None, alarms=None)
            if situation is None
            else cluster_report(situation, self._step_runner.changes),
            data="not read yet"
            if observation is None
            else describe_data(observation.data),
            plan=self._decision_log.plan,
            loop=loop,
            pause=None if situation is None else situation.pause,
            safe_to_stop=situation is not None
            and loop.problem is None
            and safe_to_stop(situation),
            warnings=(
                *self._server.warnings(),
                *filter(None, [self._step_runner.warning]),
                *ring_warnings(ring),
                *self._size_warnings(),
                *self._certificate_warnings(),
                *self._snapshot_warnings(snapshots),
                *self._recovery_warnings(),
                *self._extra_warnings(),
            ),
            ring=ring,
            recovery=RecoveryReport()
            if situation is None
            else recovery_report(situation, self._step_runner.restores),
            restart=None if situation is None else restart_report(situation),
            ca_rotation=self._ca_rotation(),
            discovery=self._discovery(),
            certificates=self._expiries(),
            jobs=job_reports(self._jobs().values(), now),
            snapshots=snapshots,
            last_snapshot=self._last_snapshot,
        )

    def takes_snapshots(self) -> bool:
        """Whether this node takes the cluster's snapshots, as of the last turn."""
        situation, snapshots = self._situation, self._snapshots()
        if situation is None or snapshots is None:
            return False
        return should_take_snapshots(situation, snapshots.interval)

    def heartbeat_content(self) -> object:
        """What the heartbeat in the store has to say, as of the last turn."""
        observation = self._observation
        return None if observation is None else heartbeat_content(observation)

    def drill_view(self) -> DrillView | None:
        """What drills need to know, as of the last turn."""
        return None if self._observation is None else drill_view(self._observation)

    def may_prune(self) -> bool:
        """Whether old snapshots may be removed, as of the last turn."""
        return self._situation is not None and may_prune(self._situation)

    def _snapshot_warnings(self, snapshots: SnapshotReport | None) -> Sequence[str]:
        if snapshots is None or self._observation is None:
            return ()
        why = snapshots.prune_problem
        unpruned = why and f"old snapshots were not removed: {why}"
        if snapshots.problem is not None:
            failed = f"no snapshot was taken: {snapshots.problem}"
            return tuple(filter(None, (failed, unpruned)))
        late = snapshots_are_late(self._observation, snapshots.interval)
        blind = _CANNOT_RESTORE if snapshots.blind else None
        return tuple(filter(None, (late, blind, unpruned)))

    def _size_warnings(self) -> Sequence[str]:
        membership = None if self._situation is None else self._situation.membership
        if membership is None:
            return ()
        warnings = size_warning(membership), spares_warning(membership)
        return tuple(filter(None, warnings))

    def _certificate_warnings(self) -> Sequence[str]:
        if self._observation is None:
            return ()
        return certificate_warnings(self._observation, self._decision_log.plan.code)

    def _recovery_warnings(self) -> Iterable[str]:
        if self._situation is None:
            return ()
        return recovery_warnings(self._situation, self._decision_log.plan.code)

    def decisions(self) -> Sequence[Decision]:
        """See `IDaemonView.decisions`."""
        return self._decision_log.decisions()

    def alive(self) -> bool:
        """See `IDaemonView.alive`."""
        return self._loop_health.stuck(self._clock.seconds()) is None

    def _ring_report(self, now: float) -> RingReport | None:
        if self._ring is None:
            return None
        view, observation = self._ring.view(), self._observation
        local = None if observation is None else observation.local_name
        if view.members is not None and observation is not None:
            names = {each.name for each in view.members}
            departed = [
                each
                for each in observation.gossip or ()
                if each.gossip_state is GossipState.FORGOTTEN and each.name not in names
            ]
            view = evolve(view, members=(*view.members, *departed))
        return ring_report(view, now, local)

    def _etcd_identity(self) -> EtcdIdentity:
        return EtcdIdentity(
            binary=self._binary(),
            version=self._etcd_version(),
            client_url=self._settings.client_url,
            peer_url=self._policy.peer_url,
            starts=self._step_runner.starts,
        )

    def _etcd_version(self) -> str | None:
        """The version of the running etcd, else of the installed one."""
        observation = self._observation
        if (
            observation is not None
            and observation.status is not None
            and isinstance(self._server.state(), Serving)
        ):
            return observation.status.version
        installed = self._server.version()
        return None if installed is None else str(installed)

    # -- IDaemonControl -----------------------------------------------------------

    async def pause(self, pause: Pause) -> None:
        """See `IDaemonControl.pause`."""
        await self._directory.record_pause(pause)
        self._log.info(
            "Paused until {until} by {by}: {reason}",
            until=pause.until_at.isoformat(),
            by=pause.by,
            reason=pause.reason,
        )
        self._repeater.wake()

    async def resume(self, by: str) -> Pause | None:
        """See `IDaemonControl.resume`."""
        # From disk: no turn need have seen it yet.
        recorded = await self._observer.pause()
        now_at = self._wall_clock()
        ended = pause_in_force(recorded, now_at, self._policy)
        if ended is None:
            return None
        # Over, not absent: with recovery.observe, absent would mean "born paused".
        await self._directory.record_pause(Pause(until_at=now_at, by=by))
        self._log.info("Resumed by {by}", by=by)
        self._repeater.wake()
        return ended

    async def restart_etcd(self, by: str) -> Sequence[str]:
        """See `IDaemonControl.restart_etcd`."""
        not_applied = self._reload_configuration()
        self._log.info("Restart of etcd asked for by {by}", by=by)
        self._server.reset_failures()
        await self._server.stop()
        self._decision_log.show_restart()
        self._repeater.wake()
        return not_applied
