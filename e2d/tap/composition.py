"""Makes every part of the daemon, and puts them together."""

from __future__ import annotations

import gc
import os
import secrets
from collections.abc import Callable, Sequence
from functools import cached_property, partial
from importlib import import_module
from typing import TYPE_CHECKING

from attrs import define, field, frozen

from twisted.application.service import IService

from e2d import __version__
from e2d.api.listen_addresses import SocketLocation, exposure_warning, socket_location
from e2d.cluster.snapshots import member_instances
from e2d.config.configuration import Configuration
from e2d.config.loading import Loaded
from e2d.convergence.act import StepRunner
from e2d.convergence.etcd_queries import EtcdQueries
from e2d.convergence.handover import Handover
from e2d.convergence.membership_changes import MembershipChanger
from e2d.convergence.observe import Observer
from e2d.convergence.operator_requests import OperatorRequests
from e2d.convergence.recovery_orders import RecoveryOrders
from e2d.convergence.recovery_steps import RecoveryRunner
from e2d.convergence.restarts import RestartOrders, RestartRunner
from e2d.convergence.service import ConvergenceService, NodeSettings
from e2d.etcd.client.access import (
    password_file_warnings,
)
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.etcd.process.supervisor import EtcdSupervisor
from e2d.gossip.codec.errors import MetadataTooLong
from e2d.interfaces import (
    IClusterControl,
    IDaemonReactor,
    IRecoveryControl,
    IRestartControl,
    IRingKeys,
    ISnapshotControl,
)
from e2d.jobs import JobRunner
from e2d.model import NodeKeys, NodeName
from e2d.services import DelayedStart, OrderedServices, ResourceService
from e2d.tap.configuration import default_name, etcd_url, policy_of
from e2d.tap.etcd import EtcdParts, etcd_parts, released, wall_clock
from e2d.tap.reexec import Reexec
from e2d.tap.restoring import LazyRestorer, make_restorer

if TYPE_CHECKING:
    from e2d.api.service import ApiService
    from e2d.etcd.certs.rotator import CARotator
    from e2d.tap.backups import BackupParts
    from e2d.tap.ring import RingParts

__all__ = ["Composition", "CompositionError", "DaemonParts"]


class CompositionError(Exception):
    """The configuration can't be carried out. The message says why, in one line."""


@frozen
class DaemonParts:
    """
    The complete daemon.

    :param services: all its services, in order.
    :param gossip_keys: returns the keys that gossip uses now; None: none.
    """

    _services: Sequence[IService]
    gossip_keys: Callable[[], NodeKeys | None]
    observer: Observer
    recovery: RecoveryRunner
    _etcd: EtcdParts
    _restorer: LazyRestorer
    _backups: BackupParts | None
    _ring: RingParts | None

    @cached_property
    def service(self) -> IService:
        """The service that runs them."""
        return OrderedServices(self._services)

    @property
    def resources(self) -> Sequence[IService]:
        """Those that do nothing by themselves: the lock, threads and connections."""
        return [each for each in self._services if isinstance(each, ResourceService)]

    def reconfigure(self, configuration: Configuration) -> None:
        """Change etcd's settings from its next start on, and e2d's login at once."""
        self._etcd.reconfigure(configuration)
        self._restorer.reconfigure(configuration)

    def look_for_peers(self, configuration: Configuration) -> None:
        """Contact the seeds of this configuration, and ask discovery, at once."""
        if self._ring is not None:
            self._ring.look_for_peers(configuration.discovery.initial_peers)

    def reconnect_store(self) -> None:
        """Read the credentials of the snapshot store again."""
        if self._backups is not None:
            self._backups.reconnect()


@define(eq=False, kw_only=True)
class Composition:
    """
    Makes the daemon's parts from a configuration.

    :param loaded: the configuration, and the warnings of its reader.
    :param skipped_seconds: how many seconds the reactor's clock has left out so far.
    :param stop_with_failure: ends the daemon with an exit code that says that something
        failed.
    :param reload_configuration: as for `ConvergenceService`.
    :param reload_if_changed: as for `SystemdNotifier`.
    :param reexec: executes the daemon anew; None if it can't be.
    """

    _reactor: IDaemonReactor
    _loaded: Loaded
    _skipped_seconds: Callable[[], float]
    _stop_with_failure: Callable[[str], None]
    _reload_configuration: Callable[[], Sequence[str]]
    _reload_if_changed: Callable[[], None] = lambda: None
    _reexec: Reexec | None = None
    _api: ApiService | None = field(default=None, init=False)
    _rotator: CARotator | None = field(default=None, init=False)
    _warnings: tuple[str, ...] | None = field(default=None, init=False)
    _jobs: JobRunner = field(init=False)

    @_jobs.default
    def _make_jobs(self) -> JobRunner:
        return JobRunner(self._reactor)

    def build(self) -> DaemonParts:
        """
        Make all parts. The services start in the order of the list below, and stop in
        the reverse order.

        :raises CompositionError: the configuration can't be carried out.
        """
        configuration = self._loaded.configuration
        reactor = self._reactor
        ring_parts = self._make_ring()
        ring = None if ring_parts is None else ring_parts.gossip
        etcd = etcd_parts(reactor, configuration, ring)
        backups = self._make_backups(etcd.client, lambda: loop)
        if configuration.tls:
            # Imported here: without TLS there is no need to load cryptography.
            from e2d.tap.rotation import make_rotator

            self._rotator = make_rotator(
                reactor, configuration, etcd, ring_parts, lambda: loop
            )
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
        observer = self._make_observer(etcd, ring_parts, backups)
        loop = self._make_loop(etcd, ring_parts, observer, backups, recovery)
        self._jobs.subscribe(loop.wake)
        orders = RecoveryOrders(
            situation=loop.next_situation, recent=loop.recent_situation, runner=recovery
        )
        requests = OperatorRequests(
            client=etcd.client,
            report=loop.report,
            configured_size=configuration.required_cluster_size,
            wake=loop.wake,
        )
        restarts = RestartOrders(
            client=etcd.client, situation=loop.next_situation, wake=loop.wake
        )
        services: list[IService] = [
            *etcd.services,
            # Stopped after etcd, so that the ring hears of that first.
            *(() if ring_parts is None else ring_parts.services),
            released(etcd.server.stop),
            released(self._jobs.stop),
            loop,
            *filter(None, [self._rotator]),
            *(() if backups is None else backups.services),
            *self._reporting_services(
                loop,
                etcd.server,
                lambda: self._make_api(
                    loop,
                    None if ring_parts is None else ring_parts.keys,
                    requests,
                    None if backups is None else backups.snapshots,
                    orders,
                    restarts,
                ),
            ),
        ]
        gossip_keys = (lambda: None) if ring_parts is None else ring_parts.current_keys
        return DaemonParts(
            services,
            gossip_keys,
            observer,
            recovery,
            etcd,
            restorer,
            backups,
            ring_parts,
        )

    def _make_backups(
        self, client: EtcdClient, loop: Callable[[], ConvergenceService]
    ) -> BackupParts | None:
        if self._loaded.configuration.snapshot.file is None:
            return None
        # Imported here: without snapshots there is no need to load the compressors.
        from e2d.tap.backups import LoopCallbacks, backup_parts

        return backup_parts(
            self._reactor,
            lambda: self._loaded.configuration,
            client,
            self._jobs,
            LoopCallbacks(
                takes_snapshots=lambda: loop().takes_snapshots(),
                heartbeat_content=lambda: loop().heartbeat_content(),
                instances=lambda: member_instances(loop().last_situation()),
                drill_view=lambda: loop().drill_view(),
                may_prune=lambda: loop().may_prune(),
                wake=lambda: loop().wake(),
            ),
        )

    def _make_ring(self) -> RingParts | None:
        if not self._loaded.configuration.gossip_ring.enabled:
            return None
        # Imported here: a single node need not load the code of gossip.
        from e2d.tap.ring import check_metadata_length, ring_parts

        configuration = self._loaded.configuration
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
        backups: BackupParts | None,
    ) -> Observer:
        discovery = None if ring is None else ring.discovery
        configuration = self._loaded.configuration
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
            fresh_name=default_name(self._loaded.configuration),
            nonce=secrets.token_bytes,
            ring=None if ring is None else ring.gossip,
            instances=None if discovery is None else discovery.current,
            watch=(lambda _ids: None) if discovery is None else discovery.watch,
            certificates=etcd.certificates.findings,
            refuses_plaintext=etcd.server.refuses_plaintext,
            ca_file=lambda: self._rotator.ca_file() if self._rotator else None,
            store=_no_store if backups is None else backups.store_check.current_answer,
            jobs=self._jobs.jobs,
        )

    def _make_loop(
        self,
        etcd: EtcdParts,
        ring_parts: RingParts | None,
        observer: Observer,
        backups: BackupParts | None,
        recovery: RecoveryRunner,
    ) -> ConvergenceService:
        ring = None if ring_parts is None else ring_parts.gossip
        lookups = None if ring_parts is None else ring_parts.discovery
        policy = policy_of(self._loaded.configuration)
        changer = MembershipChanger(
            clock=self._reactor,
            client=etcd.client,
            peers=etcd.peers,
            node_id=observer.node_id,
            skipped_seconds=self._skipped_seconds,
        )
        handover = Handover(clock=self._reactor, client=etcd.client)
        return ConvergenceService(
            clock=self._reactor,
            wall_clock=wall_clock,
            policy=policy,
            settings=self._node_settings(),
            observer=observer,
            step_runner=StepRunner(
                clock=self._reactor,
                server=etcd.server,
                directory=etcd.directory,
                client=etcd.client,
                changer=changer,
                peer_url=policy.peer_url,
                stop_with_failure=self._stop_with_failure,
                recovery=recovery,
                restarts=RestartRunner(
                    server=etcd.server,
                    client=etcd.client,
                    handover=handover,
                    node_id=observer.node_id,
                    check_fresh=changer.check_fresh,
                    restart_problem=etcd.server.restart_problem,
                    reload_configuration=self._reload_configuration,
                ),
            ),
            handover=handover,
            server=etcd.server,
            directory=etcd.directory,
            binary=lambda: self._loaded.configuration.etcd.binary or "etcd",
            extra_warnings=lambda: (
                *self.warnings(),
                *etcd.directory.warnings,
                *(
                    [f"discovery fails: {lookups.problem}"]
                    if lookups and lookups.problem
                    else []
                ),
                *(() if etcd.renewer is None else etcd.renewer.warnings),
                *(() if backups is None else backups.warnings()),
                *(() if self._rotator is None else self._rotator.warnings()),
                *self._api_warnings(),
            ),
            reload_configuration=self._reload_configuration,
            ring=ring,
            snapshots=_no_snapshots if backups is None else backups.report,
            store_fails=lambda: backups is not None and backups.store_fails(),
            ca_rotation=lambda: self._rotator.report() if self._rotator else None,
            discovery=lambda: None if lookups is None else lookups.report(),
            expiries=lambda: etcd.certificates.expiries,
            jobs=self._jobs.jobs,
        )

    def _node_settings(self) -> NodeSettings:
        configuration = self._loaded.configuration
        return NodeSettings(
            cluster_name=configuration.cluster_name,
            e2d_version=__version__,
            pid=os.getpid(),
            started_at=wall_clock(),
            config=_absolute_source(self._loaded.source),
            socket=self._socket_path().path,
            client_url=etcd_url(configuration, configuration.client.advertise),
        )

    def use_configuration(self, loaded: Loaded) -> None:
        """Use another configuration for the warnings and the status from now on."""
        self._loaded, self._warnings = loaded, None

    def warnings(self) -> tuple[str, ...]:
        """
        Warnings about the configuration, a line each.

        They are computed once for each configuration, since that reads files.
        """
        if self._warnings is None:
            self._warnings = self._find_warnings()
        return self._warnings

    def _find_warnings(self) -> tuple[str, ...]:
        configuration = self._loaded.configuration
        return (
            *(str(warning) for warning in self._loaded.warnings),
            *password_file_warnings(configuration),
            *filter(None, [exposure_warning(configuration.api.addr)]),
        )

    def _socket_path(self) -> SocketLocation:
        user_runtime = f"/run/user/{os.geteuid()}"
        configuration = self._loaded.configuration
        return socket_location(
            configured=configuration.api.socket,
            runtime_directory=os.environ.get("RUNTIME_DIRECTORY"),
            data_dir=os.path.abspath(configuration.data_dir),
            uid=os.geteuid(),
            user_runtime=user_runtime if os.path.isdir(user_runtime) else None,
        )

    def _reporting_services(
        self,
        loop: ConvergenceService,
        server: EtcdSupervisor,
        make_api: Callable[[], IService],
    ) -> Sequence[IService]:
        services: list[IService] = [
            DelayedStart(clock=self._reactor, server=server, make_service=make_api)
        ]
        if os.environ.get("NOTIFY_SOCKET"):
            services.append(self._make_notifier(loop))
        return services

    def _make_api(
        self,
        loop: ConvergenceService,
        keys: IRingKeys | None,
        cluster_control: IClusterControl,
        snapshots: ISnapshotControl | None,
        recovery: IRecoveryControl,
        restarts: IRestartControl,
    ) -> IService:
        gc.enable()  # e2d run disabled it, for a faster start
        # Imported here: these take a tenth of a second to load, and etcd starts first.
        from e2d.api.control_socket import link_directories
        from e2d.api.service import ApiService, ApiSettings

        # A reexec compares configurations, when the files are of the next version.
        import_module("e2d.config.writing")
        runtime_directory = os.environ.get("XDG_RUNTIME_DIR")
        self._api = ApiService(
            self._reactor,
            loop,
            loop,
            wall_clock,
            ApiSettings(
                address=self._loaded.configuration.api.addr,
                socket=self._socket_path(),
                link_directories=link_directories(os.geteuid(), runtime_directory),
            ),
            keys,
            cluster_control,
            snapshots,
            recovery,
            None
            if self._reexec is None
            else partial(self._reexec.request, self._jobs.jobs),
            restarts,
            self._rotator,
        )
        return self._api

    def _api_warnings(self) -> Sequence[str]:
        return () if self._api is None else self._api.warnings

    def _make_notifier(self, loop: ConvergenceService) -> IService:
        from e2d.api.systemd import NotifySocket, SystemdNotifier

        microseconds = os.environ.get("WATCHDOG_USEC", "")
        return SystemdNotifier(
            clock=self._reactor,
            view=loop,
            notify=NotifySocket(),
            watchdog=int(microseconds) / 1e6 if microseconds.isdigit() else None,
            reload_if_changed=self._reload_if_changed,
        )


def _absolute_source(source: str) -> str:
    """The absolute path of a configuration file, or the source in words."""
    return os.path.abspath(source) if os.path.isfile(source) else source


def _no_store(_max_age: float) -> None:
    """The answer of the store where none is configured."""


def _no_snapshots() -> None:
    """The report on snapshots where no store is configured."""
