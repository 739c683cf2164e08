"""Builds the objects that manage this node's etcd: data directory, process, clients."""

from __future__ import annotations

import os
import secrets
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from random import SystemRandom
from typing import TYPE_CHECKING

from attrs import evolve, frozen

from twisted.application.service import IService
from twisted.internet.threads import deferToThreadPool

from e2d.config.configuration import Configuration
from e2d.discovery.host import available_addresses
from e2d.etcd.client.access import (
    client_tls,
    etcd_login,
    own_etcd_address,
    own_etcd_tls,
)
from e2d.etcd.client.certificate_monitor import CertificateMonitor
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.etcd.client.peers import EtcdPeers, OwnEtcd
from e2d.etcd.client.session import ClusterSessions
from e2d.etcd.data.directory import DataDirectory
from e2d.etcd.data.lock import DataDirectoryLock
from e2d.etcd.data.record_store import RecordStore
from e2d.etcd.process.command_line import EtcdSettings
from e2d.etcd.process.launcher import Launcher
from e2d.etcd.process.lifecycle import SupervisionLimits
from e2d.etcd.process.supervisor import EtcdSupervisor
from e2d.etcd.process.upgrades import PeerEtcd
from e2d.etcd.refusals import Refusals
from e2d.interfaces import (
    IDaemonReactor,
    IGossipRing,
    ILoop,
)
from e2d.model import Address, NodeMeta, NodeStatus, mark_cluster
from e2d.model.warning_codes import WarningCode
from e2d.status.report import Report
from e2d.status.warnings import StatusWarning, coded
from e2d.support.files import RunInPool
from e2d.support.machine.clock import wall_clock
from e2d.support.machine.threads import ShrinkingThreadPool, SnapshotThreads
from e2d.support.services import ResourceService
from e2d.tap.configuration import etcd_url
from e2d.tap.feature import Feature

if TYPE_CHECKING:
    from e2d.etcd.certs.gateway_user import GatewayUser
    from e2d.etcd.certs.peer_port import PeerPort
    from e2d.etcd.certs.renewer import CertificateRenewer


def released(release: Callable[[], Awaitable[None]]) -> IService:
    """
    Return a service that does nothing at its start, and calls ``release`` to stop.
    """
    return ResourceService(lambda: None, release)


@frozen(eq=False, repr=False)
class EtcdParts(Feature):
    """
    The feature that holds this node's etcd process, data directory and clients.

    Its Twisted services manage the data directory's lock, the threads and the
    connections.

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
    _refusals: Refusals
    _gateway_user: GatewayUser | None

    def report(self, report: Report) -> Report:
        """Add the certificates' expiry dates to the status report."""
        return evolve(report, certificates=self.certificates.expiries)

    def warnings(self) -> Iterator[StatusWarning]:
        """
        Yield warnings about e2d's state files or certificates that cannot be written,
        an unrestricted etcd peer port, the gateway's user, and refused clients.
        """
        yield from coded(WarningCode.NOT_RECORDED, *self.directory.warnings)
        if self.renewer is not None:
            yield from coded(WarningCode.CERTIFICATE, *self.renewer.warnings)
        if self.peer_port is not None:
            access = self.launcher.peer_access
            yield from self.peer_port.warnings(access, self.server.state())
        if self._gateway_user is not None:
            yield from self._gateway_user.warnings()
        yield from self._refusals.warnings()

    def reconfigure(self, configuration: Configuration) -> None:
        """Change etcd's settings from its next start on, and e2d's login at once."""
        self.server.reconfigure(
            EtcdSettings.from_configuration(configuration, self.directory.path)
        )
        self.client.log_in_as(etcd_login(configuration))
        self.peers.log_in_as(etcd_login(configuration))


def etcd_parts(
    reactor: IDaemonReactor,
    configuration: Configuration,
    ring: IGossipRing | None,
    loop: ILoop,
) -> EtcdParts:
    """
    Create the supervisor, the data directory and the clients of this node's etcd.

    :param ring: None if this node does not gossip.
    """
    data_dir = os.path.abspath(configuration.data_dir)
    disk = ShrinkingThreadPool(minthreads=0, maxthreads=4, name="disk")
    network = ShrinkingThreadPool(minthreads=0, maxthreads=8, name="etcd")
    lock = DataDirectoryLock(data_dir)
    on_disk: RunInPool = partial(deferToThreadPool, reactor, disk)

    def quarantine_address() -> Address | None:
        return server.quarantine_address()

    sessions = ClusterSessions()
    client = EtcdClient(
        reactor,
        network,
        own_etcd_address(configuration),
        tls=own_etcd_tls(configuration),
        login=etcd_login(configuration),
        sessions=sessions,
        redirect=quarantine_address,
    )
    directory = DataDirectory(
        run_in_pool=on_disk,
        path=data_dir,
        state_directory=os.environ.get("STATE_DIRECTORY"),
        peer_url=etcd_url(configuration, configuration.peer.advertise),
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
    own = OwnEtcd(
        configuration.client.advertise,
        own_etcd_address(configuration),
        own_etcd_tls(configuration),
        quarantine_address,
    )
    peers = peers_of(configuration)(reactor, network, sessions=sessions, own=own)
    certificates = CertificateMonitor(
        configuration, on_disk, wall_clock, lambda: client.tls_error
    )
    services: list[IService] = [
        ResourceService(lock.acquire, lock.release),
        ResourceService(disk.start, disk.stop),
        ResourceService(network.start, network.stop),
        released(client.close),
        released(peers.close),
    ]
    renewer = _make_renewer(reactor, configuration, on_disk)
    if renewer is not None:
        # The first time before anything else goes on: etcd needs the files to start.
        services += [ResourceService(renewer.renew, lambda: None), renewer]
    gateway_user = _make_gateway_user(reactor, launcher, client, on_disk, loop)
    services += filter(None, (peer_port, gateway_user))
    return EtcdParts(
        services,
        directory,
        server,
        client,
        peers,
        certificates,
        renewer,
        on_disk,
        peer_port,
        launcher,
        refusals,
        gateway_user,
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
            situation.observation.child, has_gateway=launcher.has_gateway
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
    reactor: IDaemonReactor, configuration: Configuration, on_disk: RunInPool
) -> CertificateRenewer | None:
    if configuration.ca_key is None:
        return None
    # Imported here: without a CA there is no need to load cryptography.
    from e2d.etcd.certs.renewer import CertificateRenewer

    return CertificateRenewer(
        clock=reactor,
        configuration=configuration,
        run_in_pool=on_disk,
        utc_now=wall_clock,
        addresses=available_addresses,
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


def peers_of(configuration: Configuration) -> partial[EtcdPeers]:
    """Return a factory for `EtcdPeers` that uses this node's certificates and login."""
    return partial(
        EtcdPeers,
        tls=client_tls(configuration) if configuration.tls_stage.uses_tls else None,
        any_scheme=configuration.tls_stage.is_mixed,
        login=etcd_login(configuration),
    )


def make_client(configuration: Configuration, pool: SnapshotThreads) -> EtcdClient:
    """Create a client of this node's etcd, for use by a command-line tool."""
    # A reply takes four times its size in memory. 12 MiB hold the largest value that
    # etcd recommends (``recommendedMaxRequestBytes`` in its ``server.go``).
    is_raised = "max-request-bytes" in dict(configuration.etcd.extra_args)
    is_raised |= configuration.is_agent  # it does not know etcd's flags
    return EtcdClient(
        pool.reactor,
        pool.threads,
        own_etcd_address(configuration),
        tls=own_etcd_tls(configuration),
        login=etcd_login(configuration),
        grpc=() if is_raised else (("grpc.max_receive_message_length", 12 << 20),),
    )
