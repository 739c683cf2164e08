"""Builds all services of a backup agent, and connects them."""

from __future__ import annotations

import os
import secrets
import socket
from collections.abc import Iterator
from functools import partial

from attrs import evolve, frozen

from e2d.agent.address import AddressCheck
from e2d.agent.client import AgentClient
from e2d.agent.duties import AgentDuties
from e2d.agent.election import Election
from e2d.agent.identity import Identity
from e2d.agent.key_check import KeyCheck
from e2d.agent.monitor import EtcdMonitor
from e2d.agent.reporter import AgentReporter
from e2d.config.configuration import Configuration
from e2d.etcd.client.access import etcd_login, own_etcd_address, own_etcd_tls
from e2d.etcd.client.certificate_monitor import CertificateMonitor
from e2d.etcd.data.lock import DataDirectoryLock
from e2d.etcd.performance_watch import PerformanceWatch
from e2d.etcd.role_check import RoleCheck
from e2d.interfaces import IFeature
from e2d.model import NodeName
from e2d.model.warning_codes import WarningCode
from e2d.snapshots.reading.encryption_keys import load_keys
from e2d.status.performance import AgentPerformance
from e2d.status.report import Report
from e2d.status.warnings import StatusWarning, coded
from e2d.support.machine.clock import wall_clock
from e2d.support.machine.threads import SnapshotThreads
from e2d.support.services import ResourceService
from e2d.tap.api import api_parts
from e2d.tap.backups.building import make_snapshots
from e2d.tap.configuration import etcd_url, name_from_host, policy_of
from e2d.tap.events import event_parts
from e2d.tap.feature import Feature
from e2d.tap.process import BaseComposition, CompositionError, Parts


@frozen(eq=False, repr=False)
class AgentParts(Parts):
    """The assembled services of a backup agent."""

    _client: AgentClient

    def reconfigure(self, configuration: Configuration) -> None:
        """Log in to etcd with the credentials of a reloaded configuration."""
        self._client.log_in_as(etcd_login(configuration))


@frozen(eq=False, repr=False)
class _Checks(Feature):
    """
    Adds early warnings to a backup agent's status: about its certificates, its keys for
    backups, and etcd's disk and roles.
    """

    _certificates: CertificateMonitor
    _keys: KeyCheck
    _disk: AgentPerformance
    _roles: RoleCheck

    def report(self, report: Report) -> Report:
        backups = report.snapshots
        assert backups is not None
        backups = evolve(backups, failure=backups.failure or self._keys.problem)
        report = evolve(report, samples=tuple(self._disk.samples))
        return evolve(
            report, snapshots=backups, certificates=self._certificates.expiries
        )

    def warnings(self) -> Iterator[StatusWarning]:
        yield from self._disk.warnings or ()
        yield from self._roles.warnings()
        findings = self._certificates.findings()
        yield from coded(WarningCode.CERTIFICATE, *map(str, findings))
        if (problem := self._keys.problem) is not None:
            remedy = "give all agents the same passphrase or key files"
            yield StatusWarning(WarningCode.BACKUP, problem, remedy=remedy)


class AgentComposition(BaseComposition):
    """Builds the services of a backup agent (``kind: BackupAgent``)."""

    def build(self) -> AgentParts:
        """
        Create all services of the backup agent, without starting them.

        :raises CompositionError: ``dataDir`` holds etcd's own data.
        """
        reactor = self._reactor
        configuration = self._loaded.configuration
        lock = _lock_of(os.path.abspath(configuration.data_dir))
        pool = SnapshotThreads(reactor)
        address = own_etcd_address(configuration)
        name = configuration.override_name or name_from_host(socket.gethostname(), "")
        client = self._connect(pool)
        loop = self._make_loop("e2d.agent")
        backups = make_snapshots(
            reactor,
            lambda: self._loaded.configuration,
            client,
            self._jobs,
            loop,
            agent=AgentDuties(loop),
        )
        resolve = partial(pool.run, partial(_addresses_of, address.host))
        monitor = EtcdMonitor(
            clock=reactor,
            wall_clock=wall_clock,
            client=client,
            address=AddressCheck(partial(self._connect, pool), resolve),
            identity=Identity(client, secrets.token_bytes),
            election=Election(client),
            generations=backups.taker.generations,
            state=loop,
            policy=policy_of(configuration),
            name=NodeName(name),
            store=backups.store_check.current_answer,
            change_log=backups.change_log,
            fails=backups.fails,
        )
        services = [
            ResourceService(lock.acquire, lock.release),
            ResourceService(pool.threads.start, pool.stop),
            ResourceService(lambda: None, client.close),
            monitor,  # it stops after the backups, and only then hands over
        ]
        files = CertificateMonitor(configuration, pool.run, wall_clock, str)
        keys = KeyCheck(
            clock=reactor,
            loop=loop,
            unlogged=evolve(backups.taker.unlogged),
            check_certificates=files.findings,
            load_keys=partial(pool.run, partial(load_keys, configuration)),
        )
        disk = AgentPerformance()
        watch = PerformanceWatch(
            clock=reactor,
            wall_clock=wall_clock,
            loop=loop,
            scrape=client.metrics,
            election_seconds=lambda: 1.0,  # etcd's default; its flags are not known
            performance=disk,
        )
        events = event_parts(
            reactor,
            configuration,
            loop,
            self.target,
            lambda: view.report(),  # noqa: PLW0108 - the view is made later
            lambda: disk.warnings,
        )
        features: list[IFeature] = [self._process(), Feature(services), events]
        features += [Feature([backups.last_writes]), backups]
        roles = RoleCheck(clock=reactor, loop=loop, client=client)
        features.append(_Checks([keys, watch, roles], files, keys, disk, roles))
        view: AgentReporter = AgentReporter(
            clock=reactor,
            wall_clock=wall_clock,
            loop=loop,
            node=evolve(self._node_report(), name=name),
            client_url=etcd_url(configuration, address),
            features=features,
            shows=self.shows,
            timeline=backups.timeline.current,
            jobs=self._jobs.jobs,
        )
        features.append(api_parts(reactor, configuration, view, features, self.target))
        return AgentParts(self._services_of(features, view), events, backups, client)

    def _connect(self, pool: SnapshotThreads) -> AgentClient:
        configuration = self._loaded.configuration
        return AgentClient(
            self._reactor,
            pool.threads,
            own_etcd_address(configuration),
            tls=own_etcd_tls(configuration),
            login=etcd_login(configuration),
        )


def _lock_of(data_dir: str) -> DataDirectoryLock:
    if os.path.isdir(os.path.join(data_dir, "member")):
        raise CompositionError(
            f"dataDir: {data_dir} holds etcd's data; give the agent its own directory"
        )
    return DataDirectoryLock(data_dir)


def _addresses_of(host: str) -> set[str]:
    """
    Resolve a host to the IP addresses of its first address family. Blocks.

    Other families are left out, since ``localhost`` has an address in each.
    """
    try:
        results = socket.getaddrinfo(host, None)
    except OSError:
        return set()
    return {
        str(address[0]) for family, *_, address in results if family == results[0][0]
    }
