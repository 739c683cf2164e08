"""Builds all services of the daemon, and connects them."""

from __future__ import annotations

import os
import secrets
import socket
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING

from attrs import frozen

from twisted.application.service import IService

from e2d.cluster.codes import Code
from e2d.cluster.observation import Observation
from e2d.cluster.restarts.record import Task
from e2d.config.configuration import Configuration
from e2d.config.host_addresses import ChosenAddress
from e2d.convergence.act import StepRunner
from e2d.convergence.defrag_job import DefragJob
from e2d.convergence.etcd_queries import EtcdQueries
from e2d.convergence.handover import Handover
from e2d.convergence.membership_changes import MembershipChanger
from e2d.convergence.observe import Observer
from e2d.convergence.recovery_steps import RecoveryRunner
from e2d.convergence.reporter import Reporter
from e2d.convergence.reservations import Reservations
from e2d.convergence.restarts import RestartOrders, RestartRunner
from e2d.convergence.service import ConvergenceService
from e2d.convergence.waiting import NodeChecks
from e2d.etcd.defrag import Defragmenter
from e2d.etcd.process.procfs import Processes
from e2d.gossip.codec.errors import MetadataTooLong
from e2d.interfaces import Command, IFeature, IGossipRing, ILoop
from e2d.model import Absent, HoldsMember, NodeKeys, NodeName
from e2d.status.performance import Performance
from e2d.support.loop_state import LoopState
from e2d.support.machine.clock import wall_clock
from e2d.support.machine.threads import SnapshotThreads
from e2d.support.services import ResourceService
from e2d.tap.api import api_parts
from e2d.tap.backups.restoring import LazyRestorer, make_restorer
from e2d.tap.backups.tools import make_tools
from e2d.tap.configuration import etcd_url, name_from_host, policy_of
from e2d.tap.etcd import EtcdParts, etcd_parts, released
from e2d.tap.events import event_parts
from e2d.tap.feature import Feature, LateFeature
from e2d.tap.process import BaseComposition, CompositionError, Parts

if TYPE_CHECKING:
    from e2d.gossip.service import GossipService
    from e2d.snapshots.feature import Backups
    from e2d.tap.ring import RingParts
    from e2d.tap.rotation import RotationParts


@frozen(eq=False, repr=False)
class DaemonParts(Parts):
    """The assembled services of a daemon that runs etcd."""

    observer: Observer
    recovery: RecoveryRunner
    _etcd: EtcdParts
    _restorer: LazyRestorer
    _ring: RingParts | None
    _api: LateFeature

    @property
    def resources(self) -> Sequence[IService]:
        """The passive services: the data directory's lock, threads and connections."""
        return _resources(self._services)

    def open_api(self) -> None:
        """
        Start serving the daemon's control API now, without waiting for etcd's start.
        """
        self._api.start_now()

    def gossip_keys(self) -> NodeKeys | None:
        """The encryption keys that gossip uses now; None if it uses none."""
        return None if self._ring is None else self._ring.current_keys()

    def reconfigure(self, configuration: Configuration) -> None:
        """Change etcd's settings from its next start on, and e2d's login at once."""
        self._etcd.reconfigure(configuration)
        self._restorer.reconfigure(configuration)

    def look_for_peers(self, configuration: Configuration) -> None:
        """
        Look for gossip peers at once: contact this configuration's seed addresses, and
        run discovery.
        """
        if self._ring is not None:
            self._ring.look_for_peers(configuration.discovery.initial_peers)


@frozen(eq=False, repr=False)
class _LoopParts(Feature):
    """
    The feature that runs the node's loop: observe, decide, act.

    Its services also stop etcd and the background jobs once the loop has ended.
    """

    step_runner: StepRunner
    restarts: RestartRunner
    _make_commands: Callable[[], Mapping[str, Command]]

    def commands(self) -> Mapping[str, Command]:
        """The API commands for this node, members, recoveries, restarts and defrags."""
        return self._make_commands()


@frozen(eq=False, repr=False)
class _WaitParts(Feature):
    """The feature that answers ``e2d wait`` about this node's role in the cluster."""

    _checks: NodeChecks
    _reservations: Reservations

    def commands(self) -> Mapping[str, Command]:
        """An API command for each condition of ``e2d wait`` about this node's role."""
        from e2d.api.control_commands import reservation_commands, wait_commands

        return wait_commands(self._checks.by_condition()) | reservation_commands(
            self._reservations.reserve,
            self._reservations.withdraw,
            self._reservations.warning,
        )


class Composition(BaseComposition):
    """Builds the services of a daemon that runs etcd (``kind: Configuration``)."""

    def build(self) -> DaemonParts:
        """
        Create all services of the daemon, without starting them.

        The features start in the order in which they are listed, and stop in reverse.

        :raises CompositionError: the configuration can't be carried out.
        """
        reactor = self._reactor
        configuration = self._current()
        loop = self._make_loop("e2d.convergence.service")
        self._jobs.subscribe(loop.wake)
        ring = self._make_ring()
        gossip = None if ring is None else ring.gossip
        etcd = etcd_parts(reactor, configuration, gossip, loop)
        backups = self._make_backups(etcd, loop, gossip)
        refresh = None if backups is None else backups.refresh
        rotation = self._make_rotation(etcd, ring, loop)
        defragmenter = self._make_defragmenter(etcd)
        restorer = make_restorer(reactor, configuration)
        recovery = RecoveryRunner(
            server=etcd.server,
            directory=etcd.directory,
            client=etcd.client,
            peers=etcd.peers,
            jobs=self._jobs,
            restorer=restorer,
            claims=None if backups is None else backups.claims,
        )
        observer = self._make_observer(etcd, ring, backups, rotation, defragmenter)
        turns = self._make_loop_parts(
            loop, etcd, gossip, observer, recovery, defragmenter
        )
        performance = Performance()

        def make_maintenance() -> Feature:
            from e2d.tap.maintenance import maintenance_parts

            return maintenance_parts(
                reactor,
                self._current,
                etcd,
                backups,
                loop,
                defragmenter=defragmenter,
                skipped_seconds=self._skipped_seconds,
            )

        def make_diagnosis() -> Feature:
            from e2d.tap.diagnosis import diagnosis_parts

            return diagnosis_parts(reactor, etcd, loop, performance)

        late = partial(LateFeature, reactor, etcd.server)
        maintenance = late(make_maintenance)
        diagnosis = late(make_diagnosis)
        api = late(
            lambda: api_parts(
                reactor, configuration, view, features, self.target, refresh=refresh
            )
        )
        events = event_parts(
            reactor,
            configuration,
            loop,
            self.target,
            lambda: view.turn_report(),  # noqa: PLW0108 - the view is made later
            lambda: performance.warnings,
        )
        # The ring stops after etcd, so that the other nodes hear of that first.
        # Between them, the resources of the backups store etcd's last writes.
        last_writes = None if backups is None else Feature(list(backups.last_writes))
        first = (self._process(), etcd, events, ring, last_writes, turns)
        listed = (*first, rotation, backups, maintenance, diagnosis, api)
        features: list[IFeature] = [
            feature for feature in listed if feature is not None
        ]
        view: Reporter = Reporter(
            clock=reactor,
            wall_clock=wall_clock,
            loop=loop,
            step_runner=turns.step_runner,
            server=etcd.server,
            node=self._node_report(),
            client_url=etcd_url(configuration, configuration.client.advertise),
            peer_url=etcd_url(configuration, configuration.peer.advertise),
            binary=etcd.server.binary,
            ring=gossip,
            jobs=self._jobs.jobs,
            features=features,
            shows=self.shows,
            timeline=(lambda: None) if backups is None else backups.timeline.current,
        )
        loop.summarize_with(view.summary)
        checks = NodeChecks(
            loop=loop,
            view=view,
            queries=EtcdQueries(clock=reactor, client=etcd.client, peers=etcd.peers),
            join_problem=etcd.launcher.join_problem,
            store_problem=backups.checks.store_problem if backups else None,
        )
        reservations = Reservations(loop=loop, checks=checks, runner=turns.restarts)
        features.append(_WaitParts((), checks, reservations))
        # A service that two features list has its place with the first.
        services = list(dict.fromkeys(self._services_of(features, view)))
        return DaemonParts(
            services, events, backups, observer, recovery, etcd, restorer, ring, api
        )

    def may_change_address(self) -> bool:
        """Whether the address is provisional, and the node is looking for peers."""
        address = self._current().address
        loop = self._loop
        if loop is None or (situation := loop.last_situation()) is None:
            return False
        if not (isinstance(address, ChosenAddress) and address.is_provisional):
            return False
        plan = loop.decisions.plan
        return (
            not isinstance(situation.observation.data, HoldsMember)
            and isinstance(situation.observation.child, Absent)
            and not any(job.running for job in self._jobs.jobs().values())
            and plan.code is not None
            and (plan.code == Code.LISTENING.value or not situation.peers)
        )

    def _may_act(self, observation: Observation) -> bool:
        if isinstance(observation.data, HoldsMember) and isinstance(
            observation.child, Absent
        ):
            self._before_member_starts()
        return not self.is_replaced

    def _current(self) -> Configuration:
        """The daemon's current configuration, which a reload may change."""
        return self._loaded.configuration

    def _make_loop_parts(
        self,
        loop: LoopState,
        etcd: EtcdParts,
        ring: IGossipRing | None,
        observer: Observer,
        recovery: RecoveryRunner,
        defragmenter: Defragmenter,
    ) -> _LoopParts:
        """
        Create the node's control loop (observe, decide, act), and its API commands.
        """
        reactor = self._reactor
        configuration = self._current()
        jobs = self._jobs
        policy = policy_of(configuration)
        changer = MembershipChanger(
            clock=reactor,
            client=etcd.client,
            peers=etcd.peers,
            node_id=observer.node_id,
            skipped_seconds=self._skipped_seconds,
        )
        handover = Handover(clock=reactor, client=etcd.client)
        restarts = RestartRunner(
            server=etcd.server,
            client=etcd.client,
            handover=handover,
            node_id=observer.node_id,
            check_fresh=changer.check_fresh,
            reported=observer.reported,
            defrag=DefragJob(server=etcd.server, defragmenter=defragmenter, jobs=jobs),
            reload_configuration=self._reload_configuration,
        )
        step_runner = StepRunner(
            clock=reactor,
            server=etcd.server,
            directory=etcd.directory,
            client=etcd.client,
            changer=changer,
            peer_url=policy.peer_url,
            stop_with_failure=self._stop_with_failure,
            recovery=recovery,
            restarts=restarts,
        )
        service = ConvergenceService(
            clock=reactor,
            wall_clock=wall_clock,
            state=loop,
            observer=observer,
            step_runner=step_runner,
            handover=handover,
            server=etcd.server,
            policy=policy,
            ring=ring,
            may_act=self._may_act,
        )

        def make_commands() -> Mapping[str, Command]:
            from e2d.api import control_commands
            from e2d.convergence.node_control import NodeControl
            from e2d.convergence.operator_requests import OperatorRequests
            from e2d.convergence.recovery_orders import RecoveryOrders

            node = NodeControl(
                wall_clock=wall_clock,
                loop=loop,
                observer=observer,
                server=etcd.server,
                directory=etcd.directory,
                policy=policy,
                reload_configuration=self._reload_configuration,
            )
            members = OperatorRequests(
                client=etcd.client,
                loop=loop,
                confirmed=observer.confirmed,
                configured_size=configuration.required_cluster_size,
            )
            recoveries = RecoveryOrders(
                situation=loop.next_situation,
                recent=loop.recent_situation,
                runner=recovery,
            )
            orders = partial(
                RestartOrders,
                client=etcd.client,
                situation=loop.next_situation,
                wake=loop.wake,
                reported=observer.reported,
            )
            return {
                **control_commands.node_commands(node, wall_clock),
                **control_commands.member_commands(members),
                **control_commands.recovery_commands(recoveries),
                **control_commands.restart_commands(orders(task=Task.RESTART)),
                **control_commands.defrag_commands(orders(task=Task.DEFRAG)),
            }

        services = [released(etcd.server.stop), released(jobs.stop), service]
        return _LoopParts(services, step_runner, restarts, make_commands)

    def _make_backups(
        self, etcd: EtcdParts, loop: ILoop, ring: GossipService | None
    ) -> Backups | None:
        if self._current().snapshot.file is None:
            return None
        # Imported here: without snapshots there is no need to load the compressors.
        from e2d.tap.backups.building import make_snapshots

        return make_snapshots(
            self._reactor,
            self._current,
            etcd.client,
            self._jobs,
            loop,
            ring=ring,
            skipped_seconds=self._skipped_seconds,
            has_crashed=etcd.server.has_crashed,
        )

    def _make_defragmenter(self, etcd: EtcdParts) -> Defragmenter:
        reactor = self._reactor
        window = self._current().maintenance.window
        return Defragmenter(
            data_dir=etcd.directory.path,
            server=etcd.server,
            client=etcd.client,
            # They start no etcd here, so their threads are never needed.
            tools=lambda: make_tools(
                self._current(),
                SnapshotThreads(reactor),
                run_in_pool=etcd.on_disk,
            ),
            run_in_pool=etcd.on_disk,
            in_window=lambda: (
                window is None or wall_clock().astimezone().time() in window
            ),
        )

    def _make_rotation(
        self, etcd: EtcdParts, ring: RingParts | None, loop: ILoop
    ) -> RotationParts | None:
        configuration = self._current()
        if not configuration.tls:
            return None
        # Imported here: without TLS there is no need to load cryptography.
        from e2d.tap.rotation import rotation_parts

        return rotation_parts(self._reactor, configuration, etcd, ring, loop)

    def _make_ring(self) -> RingParts | None:
        if not self._current().gossip_ring.enabled:
            return None
        # Imported here: a single node need not load the code of gossip.
        from e2d.tap.ring import check_metadata_length, ring_parts

        configuration = self._current()
        try:
            check_metadata_length(configuration)
        except MetadataTooLong as error:
            raise CompositionError(str(error)) from None
        data_dir = os.path.abspath(configuration.data_dir)
        return ring_parts(self._reactor, configuration, data_dir, self._skipped_seconds)

    def _make_observer(
        self,
        etcd: EtcdParts,
        ring: RingParts | None,
        backups: Backups | None,
        rotation: RotationParts | None,
        defragmenter: Defragmenter,
    ) -> Observer:
        discovery = None if ring is None else ring.discovery
        configuration = self._current()
        policy = policy_of(configuration)
        override = configuration.override_name
        return Observer(
            clock=self._reactor,
            wall_clock=wall_clock,
            policy=policy,
            server=etcd.server,
            directory=etcd.directory,
            queries=EtcdQueries(
                clock=self._reactor, client=etcd.client, peers=etcd.peers
            ),
            override=None if override is None else NodeName(override),
            fresh_name=default_name(self._current()),
            nonce=secrets.token_bytes,
            boot_id=Processes().boot_id() or None,
            ring=None if ring is None else ring.gossip,
            instances=None if discovery is None else discovery.current,
            absences=dict if discovery is None else discovery.absences,
            look_up_after=discovery.look_up_after if discovery else lambda _at: False,
            watch=(lambda _ids: None) if discovery is None else discovery.watch,
            certificates=etcd.certificates.findings,
            refuses_plaintext=etcd.server.refuses_plaintext,
            ca_file=(lambda: None) if rotation is None else rotation.ca_file,
            store=_no_store if backups is None else backups.store_check.current_answer,
            store_fails=bool if backups is None else backups.store_fails,
            change_log=(lambda: None) if backups is None else backups.change_log,
            jobs=self._jobs.jobs,
            space=defragmenter.space,
        )


def _resources(services: Sequence[IService]) -> list[IService]:
    return [service for service in services if isinstance(service, ResourceService)]


def default_name(configuration: Configuration) -> NodeName:
    """Choose the name for a member that never had one."""
    host = socket.gethostname()
    if not configuration.gossip_ring.enabled:
        return name_from_host(host, "")
    # Imported here: a single node need not load the code of gossip.
    from e2d.tap.ring import check_metadata_length

    name = name_from_host(host, secrets.token_hex(3))
    try:
        check_metadata_length(configuration, name)
    except MetadataTooLong:
        return NodeName(secrets.token_hex(8))
    return name


def _no_store(_max_age: float) -> None:
    """Stand in for the check of the snapshot store when no store is configured."""
