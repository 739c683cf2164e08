"""Builds the objects that manage this node's etcd: data directory, process, clients."""

from __future__ import annotations

import os
import secrets
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from random import SystemRandom
from typing import TYPE_CHECKING

from attrs import define, evolve

from twisted.internet.threads import deferToThreadPool
from twisted.python.threadpool import ThreadPool

from e2d.config.configuration import Configuration
from e2d.config.endpoints import is_ip
from e2d.etcd.client.access import (
    etcd_login,
    own_etcd_address,
    own_etcd_tls,
    peer_tls,
)
from e2d.etcd.client.building import peers_of
from e2d.etcd.client.certificate_monitor import CertificateMonitor
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.etcd.client.new_connections import NewConnectionCheck
from e2d.etcd.client.peer_identity import runs_as
from e2d.etcd.client.peers import EtcdPeers, OwnEtcd
from e2d.etcd.client.reachability import Reachability, connect
from e2d.etcd.client.session import ClusterSessions
from e2d.etcd.copy_check import CopyCheck, ServedAt
from e2d.etcd.data.directory import DataDirectory
from e2d.etcd.data.lock import DataDirectoryLock
from e2d.etcd.data.record_store import RecordStore
from e2d.etcd.process.command_line import EtcdSettings
from e2d.etcd.process.crashes import CrashHistory
from e2d.etcd.process.launcher import Launcher
from e2d.etcd.process.lifecycle import SupervisionLimits
from e2d.etcd.process.procfs import Processes
from e2d.etcd.process.supervisor import EtcdSupervisor
from e2d.etcd.process.upgrades import PeerEtcd
from e2d.etcd.refusals import Refusals
from e2d.interfaces import (
    IDaemonReactor,
    IGossipRing,
    ILoop,
)
from e2d.model import EtcdVersion, NodeMeta, NodeStatus, mark_cluster
from e2d.model.codes import Code
from e2d.status.report import Report
from e2d.status.warnings import StatusWarning, coded
from e2d.support.files import RunInPool
from e2d.support.machine.clock import wall_clock
from e2d.support.machine.usage import memory_limit_clause
from e2d.support.services import ResourceService, released
from e2d.support.tree import Feature

if TYPE_CHECKING:
    from e2d.etcd.certs.gateway_user import GatewayUser
    from e2d.etcd.certs.peer_port import PeerPort
    from e2d.etcd.certs.renewer import CertificateRenewer


@define(eq=False, repr=False, kw_only=True)
class Etcd(Feature):
    """
    This node's etcd process, data directory, clients and certificates.

    Stopping this service closes the clients. It does not stop etcd: ``server`` does.

    :param renewer: renews the node's certificates; None without ``caKey``.
    :param peer_port: warns if access to etcd's peer port is unrestricted; None without
        TLS.
    """

    directory: DataDirectory
    server: EtcdSupervisor
    client: EtcdClient
    peers: EtcdPeers
    certificates: CertificateMonitor
    renewer: CertificateRenewer | None
    on_disk: RunInPool
    peer_port: PeerPort | None
    launcher: Launcher
    new_connections: NewConnectionCheck
    reachability: Reachability
    copy_check: CopyCheck
    _refusals: Refusals
    _gateway_user: GatewayUser | None

    def report(self, report: Report) -> Report:
        """Add the certificates' expiry dates and room to the status report."""
        limits = report.limits + (self.renewer.usage if self.renewer else ())
        return evolve(report, certificates=self.certificates.expiries, limits=limits)

    def warnings(self) -> Iterator[StatusWarning]:
        """
        Yield warnings about e2d's state files or certificates that cannot be written,
        an unrestricted etcd peer port, the gateway's user, refused clients and crashes.
        """
        yield from coded(Code.NOT_RECORDED, *self.directory.warnings)
        if self.renewer is not None:
            yield from coded(Code.CERTIFICATE_FAULT, *self.renewer.warnings)
        if self.peer_port is not None:
            access = self.launcher.peer_access
            yield from self.peer_port.warnings(access, self.server.state())
        if self._gateway_user is not None:
            yield from self._gateway_user.warnings()
        yield from self._refusals.warnings()
        yield from self.launcher.crash_history.warnings()

    async def restart_versions(
        self, configuration: Configuration
    ) -> tuple[EtcdVersion | None, EtcdVersion | None]:
        """The etcd that ran last, and the one that an operator's restart would run."""
        settings = EtcdSettings.from_configuration(configuration, self.directory.path)
        return self.launcher.last_started, await self.launcher.next_version(settings)

    def reconfigure_etcd(self, configuration: Configuration) -> None:
        """Change etcd's settings from its next start on, and e2d's login at once."""
        self.server.reconfigure(
            EtcdSettings.from_configuration(configuration, self.directory.path)
        )
        self.client.log_in_as(etcd_login(configuration))
        self.peers.log_in_as(etcd_login(configuration))


def make_etcd(
    reactor: IDaemonReactor,
    configuration: Configuration,
    ring: IGossipRing | None,
    loop: ILoop,
    *,
    lock: DataDirectoryLock,
    disk: ThreadPool,
    network: ThreadPool,
    interfaces: Callable[[], Sequence[str]],
) -> Etcd:
    """
    Create the supervisor, the data directory and the clients of this node's etcd.

    :param ring: None if this node does not gossip.
    :param interfaces: returns the addresses of this machine.
    """
    data_dir = os.path.abspath(configuration.data_dir)
    on_disk: RunInPool = partial(deferToThreadPool, reactor, disk)
    sessions = ClusterSessions()
    client = EtcdClient(
        reactor,
        network,
        own_etcd_address(configuration),
        tls=own_etcd_tls(configuration),
        login=etcd_login(configuration),
        sessions=sessions,
    )
    directory = DataDirectory(
        run_in_pool=on_disk,
        path=data_dir,
        state_directory=os.environ.get("STATE_DIRECTORY"),
        nonce=secrets.token_bytes,
        utc_now=wall_clock,
        lock=lock,
    )
    records = RecordStore(os.path.join(data_dir, "e2d"), on_disk)
    peer_port = _make_peer_port(reactor, configuration, records, on_disk, loop)
    launcher = Launcher(
        reactor,
        records,
        on_disk,
        EtcdSettings.from_configuration(configuration, data_dir),
        environment=os.environ,
        make_id=lambda: secrets.token_hex(16),
        crash_history=CrashHistory(
            wall_clock, memory_limit_clause, Processes().boot_id
        ),
        peers=lambda: neighbouring_etcds(ring, configuration.cluster_name),
        may_restrict=None if peer_port is None else peer_port.may_restrict,
    )
    refusals = Refusals(reactor, wall_clock, configuration.ca_key)
    server = EtcdSupervisor(
        reactor,
        client.status,
        on_disk,
        launcher,
        random=SystemRandom(),
        expected_member=lambda: directory.member_id,
        on_log_line=refusals.observe,
        limits=SupervisionLimits(
            health_check_seconds=configuration.health_check_interval
        ),
    )
    client.follow(server.quarantine_address)
    own = OwnEtcd(
        configuration.client.advertise,
        own_etcd_address(configuration),
        own_etcd_tls(configuration),
        server.quarantine_address,
    )
    peers = peers_of(configuration)(reactor, network, sessions=sessions, own=own)
    certificates = CertificateMonitor(
        configuration, on_disk, wall_clock, lambda: client.tls_error
    )
    renewer = _make_renewer(reactor, configuration, on_disk, interfaces)
    gateway_user = _make_gateway_user(reactor, launcher, client, on_disk, loop)
    new_connections = NewConnectionCheck(
        clock=reactor,
        child=server.state,
        addresses=configuration.client.listen_addresses,
        probe=client.ignores_new_connections,
    )
    reachability = Reachability(
        clock=reactor,
        loop=loop,
        client=client,
        peers=peers,
        hosts=(configuration.peer.advertise.host, configuration.gossip.advertise.host),
        connect=partial(connect, reactor),
        is_stopped=lambda pid: on_disk(partial(Processes().is_stopped, pid)),
    )
    return Etcd(
        children={
            "client": released(client.close),
            "peers": released(peers.close),
            # The first time before anything else goes on: etcd needs the files.
            "certificates": renewer and ResourceService(renewer.renew, lambda: None),
            "renewal": renewer,
            "peer-port": peer_port,
            "gateway-user": gateway_user,
            "new-connections": new_connections,
            "reachability": reachability,
        },
        directory=directory,
        server=server,
        client=client,
        peers=peers,
        certificates=certificates,
        renewer=renewer,
        on_disk=on_disk,
        peer_port=peer_port,
        launcher=launcher,
        new_connections=new_connections,
        reachability=reachability,
        copy_check=_make_copy_check(
            reactor, configuration, records, network, interfaces
        ),
        refusals=refusals,
        gateway_user=gateway_user,
    )


def _make_copy_check(
    reactor: IDaemonReactor,
    configuration: Configuration,
    records: RecordStore,
    network: ThreadPool,
    interfaces: Callable[[], Sequence[str]],
) -> CopyCheck:
    listen, advertise = configuration.peer.listen, configuration.peer.advertise

    def addresses() -> list[str]:
        own = interfaces()
        return [str(listen), *([] if listen.host in own else sorted(own))]

    is_direct = listen == advertise and is_ip(listen.host)
    return CopyCheck(
        peer_url=configuration.etcd_url(advertise),
        runs_as=partial(runs_as, reactor, network, peer_tls(configuration)),
        served_at=None if is_direct else ServedAt(records, addresses),
    )


def _make_gateway_user(
    reactor: IDaemonReactor,
    launcher: Launcher,
    client: EtcdClient,
    on_disk: RunInPool,
    loop: ILoop,
) -> GatewayUser | None:
    if (tls := launcher.settings.client_tls) is None:
        return None
    from e2d.etcd.certs.gateway_user import GatewayUser

    user = GatewayUser(
        clock=reactor,
        cert=tls.cert,
        ca=tls.ca,
        run_in_pool=on_disk,
        auth_enabled=client.auth_enabled,
    )
    loop.follow(
        lambda situation, _plan: user.observe(
            situation.observation.child,
            # Without certificates from clients, the gateway's names no user either.
            has_gateway=launcher.has_gateway and not launcher.runs_passwords_only,
        )
    )
    return user


def _make_peer_port(
    reactor: IDaemonReactor,
    configuration: Configuration,
    records: RecordStore,
    on_disk: RunInPool,
    loop: ILoop,
) -> PeerPort | None:
    if not configuration.tls:
        return None
    from e2d.etcd.certs.ca_directory import CADirectory
    from e2d.etcd.certs.peer_port import PeerPort

    files = CADirectory(configuration)
    port = PeerPort(
        clock=reactor, files=files, records=records, run_in_pool=on_disk, loop=loop
    )
    loop.follow(port.observe)
    return port


def _make_renewer(
    reactor: IDaemonReactor,
    configuration: Configuration,
    on_disk: RunInPool,
    interfaces: Callable[[], Sequence[str]],
) -> CertificateRenewer | None:
    if configuration.ca_key is None:
        return None
    from e2d.etcd.certs.renewer import CertificateRenewer

    return CertificateRenewer(
        clock=reactor,
        configuration=configuration,
        run_in_pool=on_disk,
        utc_now=wall_clock,
        addresses=interfaces,
    )


def neighbouring_etcds(
    ring: IGossipRing | None, cluster_name: str
) -> Iterator[PeerEtcd]:
    """
    The etcds of the cluster's other nodes that are alive in the ring.

    :param ring: None where this node does not gossip.
    """
    if ring is None:
        return
    view = ring.view()
    own_cluster = mark_cluster(cluster_name, None).name
    for member in view.members or ():
        meta = member.meta
        if (
            member.name != view.local
            and member.gossip_state.live
            and isinstance(meta, NodeMeta)
            and meta.cluster.name == own_cluster
            and meta.etcd_version is not None
        ):
            yield PeerEtcd(
                meta.name,
                meta.etcd_version,
                is_member=meta.data is not None,
                serves=meta.status in {NodeStatus.RUNNING, NodeStatus.LEARNING},
            )
