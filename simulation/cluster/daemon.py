"""
One run of e2d on a simulated machine: from its start until it exits or is killed.

Note [The clock of a process]
-----------------------------
Each run has its own clock. It stands still while the process is stopped, is a little
fast or slow, and leaves out time that the process did not see, as the daemon's own
clock does. Requests to etcd continue without the process: their answers wait until it
runs again, and for ever once it is dead.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import nullcontext
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Protocol, cast

from attrs import define, evolve, field

from twisted.internet.defer import Deferred, succeed
from twisted.internet.task import Clock, deferLater
from twisted.logger import ILogObserver, LogEvent, Logger, LogLevel, formatEvent

from e2d.cluster.membership.confirmed import ConfirmedKeys
from e2d.cluster.policy import Policy
from e2d.cluster.restarts.record import Task
from e2d.discovery.service import DiscoveryService
from e2d.etcd.client.errors import NoConnection
from e2d.etcd.client.peer_identity import ANSWER_SECONDS
from e2d.interfaces import (
    EtcdUnavailable,
    IEtcdClient,
    IEtcdDataDirectory,
    IEtcdPeers,
    IGossipRing,
)
from e2d.loop.act import StepRunner
from e2d.loop.node_control import NodeControl
from e2d.loop.observe import Observer
from e2d.loop.operator_requests import OperatorRequests
from e2d.loop.recovery_orders import RecoveryOrders
from e2d.loop.recovery_steps import RecoveryRunner
from e2d.loop.reporter import Reporter
from e2d.loop.reservations import Reservations
from e2d.loop.restarts import RestartOrders
from e2d.loop.service import LoopService
from e2d.loop.waiting import NodeChecks
from e2d.model import ChildFailed, ChildState, HoldsMember, NodeName, Serving, Starting
from e2d.snapshots.writing.changes.service import ChangeLogService
from e2d.support.jobs import JobRunner
from e2d.support.loop_state import LoopState
from simulation.cluster.backups import BackupContext, Backups, make_backups
from simulation.cluster.calls import DaemonClient, DaemonPeers, Network
from simulation.cluster.cloud import Cloud
from simulation.cluster.defragmenter import FakeDefragmenter
from simulation.cluster.parts import DaemonParts
from simulation.cluster.ring import NodeContext, SimulatedRing
from simulation.cluster.stores import SimulatedStore
from simulation.encryption import Encryption
from simulation.etcd.process import Machine
from simulation.etcd.restorer import FakeRestorer, SyncingDirectory
from simulation.etcd.server import WorldServer
from simulation.etcd.world import EtcdWorld
from simulation.fake_daemon import unnamed_node

__all__ = ["Host", "SimulatedDaemon"]


_NOON = datetime(2026, 1, 1, 12, tzinfo=UTC)

BEAT_SECONDS = 1.0
LATE_SECONDS = 2.0
"""As in ``RunningTimeClock``: the clock leaves out pauses longer than both together."""


@define(eq=False)
class Host:
    """
    A machine and the e2d on it.

    :param number: counts from 1.
    :param size: ``requiredClusterSize`` in its configuration.
    :param named: whether ``overrideName`` is set.
    :param address: the number in the addresses that it advertises: another host's if
        two are configured alike.
    :param machine: where its etcd runs.
    :ivar place: the number in the addresses that it has.
    :ivar daemon: the e2d that runs; None: none does.
    :ivar gone: whether it was switched off for good.
    :ivar wall: by how many seconds its wall clock was set wrong.
    :ivar boots: how often the machine was rebooted.
    :ivar store: where its backups go; None: no store answers.
    :ivar encryption: in its configuration, for the daemons that start from now on.
    """

    number: int
    size: int
    named: bool
    world: EtcdWorld
    address: int
    machine: Machine
    place: int = field(init=False)
    daemon: SimulatedDaemon | None = field(default=None, init=False)
    boots: int = field(default=0, init=False)
    gone: bool = field(default=False, init=False)
    wall: float = field(default=0.0, init=False)
    store: SimulatedStore | None = field(default=None, init=False)
    encryption: Encryption = field(default=Encryption.IGNORED, init=False)

    def __attrs_post_init__(self) -> None:
        self.place = self.number

    @property
    def name(self) -> str:
        """The name of the machine."""
        return self.machine.name


class _Simulation(Network["SimulatedDaemon"], Protocol):
    """What a daemon needs of `simulation.cluster.simulation.ClusterSimulation`."""

    ring: SimulatedRing
    cloud: Cloud | None
    hosts: list[Host]
    killed: list[SimulatedDaemon]
    walls: float
    maintained: bool
    spools: str | None

    @property
    def now(self) -> float:
        """Seconds on the clock of the simulation."""

    def told(self, host: Host, line: str) -> None:
        """Keep a line that a daemon logged."""


@define(eq=False)
class _Server(WorldServer):
    """
    A server whose times are on the clock of its daemon.

    :ivar lag: how many seconds that clock is behind.
    """

    lag: Callable[[], float] = field(kw_only=True)

    def state(self) -> ChildState:
        """See `IEtcdServer.state`."""
        state = super().state()
        match state:
            case Starting() | Serving():
                return evolve(state, since=state.since - self.lag())
            case ChildFailed():
                return evolve(state, retry_at=state.retry_at - self.lag())
            case _:
                return state


@define(eq=False)
class SimulatedDaemon:
    """
    One run of e2d. See Note [The clock of a process].

    :param rate: seconds that its clock counts in a real second.
    :param wall: by how many seconds its wall clock is wrong.
    :ivar dead: whether it was killed or has exited.
    :ivar unseen: how many seconds its clock has left out.
    :ivar defects: errors of its own that it logged.
    """

    simulation: _Simulation
    host: Host
    parts: DaemonParts
    policy: Policy
    rate: float
    wall: float
    override: NodeName | None
    encryption: Encryption
    clock: Clock = field(factory=Clock, init=False)
    dead: bool = field(default=False, init=False)
    paused_at: float | None = field(default=None, init=False)
    unseen: float = field(default=0.0, init=False)
    defects: list[str] = field(factory=list, init=False)
    membership: IGossipRing = field(init=False)
    loop: LoopState = field(init=False)
    service: LoopService = field(init=False)
    view: Reporter = field(init=False)
    control: NodeControl = field(init=False)
    confirmed: ConfirmedKeys = field(init=False)
    server: WorldServer = field(init=False)
    orders: RecoveryOrders = field(init=False)
    restarts: RestartOrders = field(init=False)
    defrags: RestartOrders = field(init=False)
    checks: NodeChecks = field(init=False)
    reservations: Reservations = field(init=False)
    defragmenter: FakeDefragmenter = field(init=False)
    _jobs: JobRunner = field(init=False)
    _backups: Backups | None = field(default=None, init=False)
    _discovery: DiscoveryService | None = field(default=None, init=False)
    _held: list[Deferred[None]] = field(factory=list, init=False)
    _logger: Logger = field(init=False)

    def __attrs_post_init__(self) -> None:
        simulation, name = self.simulation, self.host.name
        world = simulation.world
        self.clock.advance(world.clock.seconds())
        self._logger = Logger(observer=cast("ILogObserver", self._note), namespace=name)
        self.loop = LoopState(self.clock, self.wall_clock, self._logger)
        self.membership = self._enter()
        self.server = _Server(world, world.machines[name], lag=self._lag)
        self._jobs = JobRunner(self.clock, self._logger)
        self._jobs.subscribe(self.wake)
        if self.host.store is not None:
            context = BackupContext(
                daemon=self,
                parts=self.parts,
                policy=self.policy,
                machine=self.host.machine,
                keys=self.encryption.keys,
                loop=self.loop,
                spools=simulation.spools,
            )
            self._backups = make_backups(
                context, self.host.store, self._side_log("store")
            )
        if simulation.cloud is not None:
            self._discovery = simulation.cloud.discovery(
                self.host,
                self.clock,
                simulation.random,
                self.wake,
                self._side_log("cloud"),
            )
        self.service = self._compose()

    def start(self) -> None:
        """Start the loop."""
        self.service.startService()
        if self._discovery is not None:
            self._discovery.startService()
        for each in () if self._backups is None else self._backups.services:
            each.startService()
        if self.simulation.maintained:
            self.parts.repair(
                clock=self.clock,
                loop=self.loop,
                client=self.client(self.simulation.world.client(self.host.name)),
                defragmenter=self.defragmenter,
                snapshots=None,
                compacts=lambda: True,
                skipped_seconds=lambda: self.unseen,
                log=self._logger,
            ).startService()

    def wake(self) -> None:
        """Start a turn of the loop."""
        self.loop.wake()

    @property
    def change_log(self) -> ChangeLogService | None:
        """None if the simulation has none."""
        return None if self._backups is None else self._backups.changes

    def wall_clock(self) -> datetime:
        """Its time of day."""
        wrong = self.simulation.walls * (self.wall + self.host.wall)
        return _NOON + timedelta(seconds=self.simulation.now + wrong)

    def pause(self) -> None:
        """SIGSTOP."""
        if self.paused_at is None:
            self.paused_at = self.simulation.now

    def resume(self) -> None:
        """SIGCONT."""
        if self.paused_at is None:
            return
        lasted = self.simulation.now - self.paused_at
        self.paused_at = None
        seen = lasted if lasted <= BEAT_SECONDS + LATE_SECONDS else BEAT_SECONDS
        self.unseen += lasted - seen
        self.clock.advance(seen)
        self.unseen += (lasted - seen) * self.rate
        held, self._held = self._held, []
        for each in held:
            each.callback(None)

    def kill(self) -> None:
        """SIGKILL: its pending calls never happen, and its etcd keeps running."""
        self.dead, self.paused_at = True, None
        self.server.abandon()
        self.simulation.killed.append(self)

    async def stop(self) -> None:
        """SIGTERM."""
        await self.service.stopService()
        await self.server.stop()
        if not self.dead:
            await self.simulation.ring.leave(self.host.number)
        if not self.dead:
            self.dead = True
            self.simulation.killed.append(self)

    def client(self, client: IEtcdClient) -> IEtcdClient:
        """A client that works only while this daemon runs."""
        return cast("IEtcdClient", DaemonClient(self, client))

    async def running(self) -> None:
        """Return when this daemon runs: never, if it is dead."""
        while self.dead or self.paused_at is not None:
            goes_on: Deferred[None] = Deferred()
            self._held.append(goes_on)
            await goes_on

    # -- inside ---------------------------------------------------------------------

    def _lag(self) -> float:
        return self.simulation.now - self.clock.seconds()

    def _enter(self) -> IGossipRing:
        simulation, host = self.simulation, self.host
        return simulation.ring.enter(
            NodeContext(
                number=host.number,
                place=host.place,
                address=host.address,
                seeds=tuple(each.address for each in simulation.hosts if not each.gone),
                clock=self.clock,
                rate=self.rate,
                wall_clock=self.wall_clock,
                unseen=lambda: self.unseen,
                disk=lambda: host.machine.mount.disk,
                log=self._side_log("ring"),
            )
        )

    def _compose(self) -> LoopService:
        parts, world, name = self.parts, self.simulation.world, self.host.name
        random = self.simulation.random
        directory = parts.directory(self.host.machine.mount)
        client = self.client(world.client(name))
        peers = cast("IEtcdPeers", DaemonPeers(self, world.peers(name)))
        backups, changes = self._backups, self.change_log
        self.defragmenter = FakeDefragmenter(self, self.host.machine, client)
        copy_check = parts.copy_check(
            peer_url=self.policy.peer_url, runs_as=self._runs_as, log=self._logger
        )
        observer = parts.observer(
            clock=self.clock,
            wall_clock=self.wall_clock,
            policy=self.policy,
            server=self.server,
            directory=directory,
            queries=parts.queries(clock=self.clock, client=client, peers=peers),
            override=self.override,
            fresh_name=NodeName(f"f{random.getrandbits(60):015x}"),
            nonce=random.randbytes,
            boot_id=str(self.host.boots),
            ignores_new_clients=self._ignores_new_clients,
            member_elsewhere=copy_check.member_elsewhere,
            ring=self.membership,
            store=backups.check.current_answer if backups else lambda _age: None,
            store_fails=backups.store_fails if backups and changes else bool,
            change_log=changes.state if changes else lambda: None,
            instances=self._discovery.current if self._discovery else None,
            absences=self._discovery.absences if self._discovery else dict,
            look_up_after=self._discovery.look_up_after
            if self._discovery
            else lambda _at: False,
            watch=self._discovery.watch if self._discovery else lambda _ids: None,
            settings=self.encryption.settings,
            jobs=self._jobs.jobs,
            space=self.defragmenter.space if self.simulation.maintained else None,
            log=self._logger,
        )
        changer = parts.changer(
            clock=self.clock,
            client=client,
            peers=peers,
            node_id=observer.node_id,
            skipped_seconds=lambda: self.unseen,
            log=self._logger,
        )
        handover = parts.handover(clock=self.clock, client=client, log=self._logger)
        orders = partial(
            RestartOrders,
            client=client,
            situation=self.loop.next_situation,
            wake=self.wake,
            reported=observer.reported,
            log=self._logger,
        )
        self.restarts, self.defrags = orders(), orders(task=Task.DEFRAG)
        restarts = parts.restarts(
            server=self.server,
            client=client,
            handover=handover,
            node_id=observer.node_id,
            check_fresh=changer.check_fresh,
            reload_configuration=lambda: nullcontext(()),
            reported=observer.reported,
            defrag=parts.defrag(
                server=self.server,
                defragmenter=self.defragmenter,
                jobs=self._jobs,
                log=self._logger,
            ),
        )
        step_runner = parts.step_runner(
            clock=self.clock,
            server=self.server,
            directory=directory,
            client=client,
            changer=changer,
            peer_url=self.policy.peer_url,
            stop_with_failure=self.defects.append,
            recovery=self._compose_recovery(client, peers),
            restarts=restarts,
        )
        self._compose_beside_loop(observer, step_runner, directory)
        self.checks = NodeChecks(
            loop=self.loop,
            view=self.view,
            queries=parts.queries(clock=self.clock, client=client, peers=peers),
            join_problem=lambda _voters, _size: succeed(None),
            store_problem=None,
        )
        self.reservations = parts.reservations(
            loop=self.loop, checks=self.checks, runner=restarts, log=self._logger
        )
        return parts.service(
            clock=self.clock,
            wall_clock=self.wall_clock,
            state=self.loop,
            observer=observer,
            step_runner=step_runner,
            handover=handover,
            server=self.server,
            policy=self.policy,
            ring=self.membership,
        )

    def _compose_beside_loop(
        self, observer: Observer, step_runner: StepRunner, directory: IEtcdDataDirectory
    ) -> None:
        self.view = Reporter(
            clock=self.clock,
            wall_clock=self.wall_clock,
            loop=self.loop,
            step_runner=step_runner,
            server=self.server,
            node=unnamed_node(),
            client_url=self.host.machine.client_url,
            peer_url=self.policy.peer_url,
            ring=self.membership,
            jobs=self._jobs.jobs,
        )
        self.confirmed = observer.confirmed
        self.control = NodeControl(
            wall_clock=self.wall_clock,
            loop=self.loop,
            observer=observer,
            server=self.server,
            directory=directory,
            policy=self.policy,
            log=self._logger,
        )

    async def _runs_as(self, peer_url: str, member: HoldsMember) -> bool:
        """See `e2d.etcd.client.peer_identity.runs_as`."""
        world, own = self.simulation.world, self.host.machine
        other = world.at_peer_url(peer_url, own)
        process = other.process if other else None
        is_frozen = process is not None and process.paused_since is not None
        is_reached = other is not None and world.linked(own, other)
        if is_frozen or not is_reached:
            await deferLater(self.clock, ANSWER_SECONDS)
            kind = EtcdUnavailable if is_reached else NoConnection
            raise kind(peer_url, "no answer")
        if process is None or process.node is None or process.consensus is None:
            raise NoConnection(peer_url, "connection refused")
        found = process.consensus.cluster_id, process.node.member_id
        return found == (member.cluster_id, member.member_id)

    def _ignores_new_clients(self) -> bool:
        process = self.host.machine.process
        return bool(process and process.node and process.node.ignores_new_clients)

    @property
    def requests(self) -> OperatorRequests:
        """Takes ``e2d scale`` and ``e2d member``."""
        return OperatorRequests(
            client=self.simulation.world.client(self.host.machine.name),
            loop=self.loop,
            confirmed=self.confirmed,
            configured_size=self.policy.required_size,
        )

    def _compose_recovery(
        self, client: IEtcdClient, peers: IEtcdPeers
    ) -> RecoveryRunner:
        backups, machine = self._backups, self.host.machine
        store = None if backups is None else backups.store
        runner = self.parts.recovery(
            server=self.server,
            directory=SyncingDirectory(machine.mount, clock=self.clock),
            client=client,
            peers=peers,
            jobs=self._jobs,
            restorer=FakeRestorer(
                self.clock, self.simulation.world, machine, store, self.parts.log_reader
            ),
            claims=None if backups is None else backups.claims,
            log=self._logger,
        )
        self.orders = self.parts.orders(
            situation=self.loop.next_situation,
            runner=runner,
            log=self._logger,
        )
        return runner

    def _note(self, event: LogEvent) -> None:
        line = formatEvent(event)
        self.simulation.told(self.host, line)
        if self.dead:
            return
        if event["log_level"] in {LogLevel.error, LogLevel.critical} or (
            "E2D-W10" in line
        ):
            self.defects.append(line)

    def _side_log(self, part: str) -> Logger:
        observer = cast("ILogObserver", lambda event: self._note_side(part, event))
        return Logger(observer=observer, namespace=self.host.name)

    def _note_side(self, part: str, event: LogEvent) -> None:
        """Messages about other nodes, the disk or the store are no defects."""
        line = formatEvent(event)
        self.simulation.told(self.host, f"{part}: {line}")
        if event["log_level"] is LogLevel.critical and not self.dead:
            self.defects.append(line)
