"""Builds the service ``maintenance`` of an agent, which only warns."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial

from attrs import define, evolve

from e2d.agent.client import AgentClient
from e2d.agent.coverage import CoverageCheck
from e2d.agent.key_check import KeyCheck
from e2d.cluster.diagnosis.unserved import NO_NEW_CLIENTS
from e2d.config.configuration import Configuration
from e2d.etcd.client.access import own_etcd_address
from e2d.etcd.client.certificate_monitor import CertificateMonitor
from e2d.etcd.client.new_connections import NewConnectionCheck
from e2d.etcd.growth_cause import GrowthCause
from e2d.etcd.growth_watch import GrowthWatch
from e2d.etcd.performance_watch import PerformanceWatch
from e2d.etcd.role_check import RoleCheck
from e2d.interfaces import ILoop
from e2d.model import Absent, ChildState
from e2d.model.codes import Code
from e2d.snapshots.feature import Backups
from e2d.snapshots.reading.encryption_keys import load_keys
from e2d.status.performance import AgentPerformance
from e2d.status.report import Report
from e2d.status.warnings import StatusWarning, coded
from e2d.support.machine.clock import wall_clock
from e2d.support.machine.threads import SnapshotThreads
from e2d.support.tree import Feature

_COMPACTION_SECONDS = 300.0
"""The assumed seconds between two compactions of etcd: the default of Kubernetes."""


@define(eq=False, repr=False, kw_only=True)
class Checks(Feature):
    """
    Adds early warnings to a backup agent's status: about its certificates, its keys for
    backups, and etcd's disk, database, roles and connections.
    """

    _certificates: CertificateMonitor
    _keys: KeyCheck
    coverage: CoverageCheck
    disk: AgentPerformance
    _filling: GrowthCause
    _roles: RoleCheck
    _connections: NewConnectionCheck

    def report(self, report: Report) -> Report:
        """Add etcd's metrics, the certificates' dates and a problem with the keys."""
        backups = report.snapshots
        assert backups is not None
        if not backups.failure and (problem := self._keys.problem):
            backups = evolve(backups, failure=problem.text)
        if doubt := self.coverage.doubt():
            backups = evolve(backups, loss_seconds=None, no_promise=doubt)
        limits = (*report.limits, *self.disk.usage())
        report = evolve(report, samples=tuple(self.disk.samples), limits=limits)
        return evolve(
            report, snapshots=backups, certificates=self._certificates.expiries
        )

    def warnings(self) -> Iterator[StatusWarning]:
        """The warnings of all checks."""
        yield from coded(Code.BACKUP, self.coverage.problem())
        yield from self.disk.warnings or ()
        yield from self._filling.warnings()
        yield from self._roles.warnings()
        if self._connections.fails():
            yield StatusWarning(
                NO_NEW_CLIENTS.code,
                NO_NEW_CLIENTS.reason,
                remedy="restart the client that holds the most connections (`ss -tn`),"
                " or raise that limit",
            )
        for finding in self._certificates.findings():
            yield from coded(Code.CERTIFICATE_FAULT, finding.as_problem())
        yield from coded(Code.BACKUP, self._keys.problem)


def make_checks(
    current: Callable[[], Configuration],
    loop: ILoop,
    pool: SnapshotThreads,
    client: AgentClient,
    backups: Backups,
) -> Checks:
    """
    Create the services that check an agent's certificates and keys, and its etcd.

    :param current: returns the configuration, whose quota a reload may change.
    """
    configuration = current()
    reactor = pool.reactor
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
    growth = GrowthWatch(
        clock=reactor,
        loop=loop,
        compaction_interval=lambda: _COMPACTION_SECONDS,
        quota_bytes=lambda _observation: _quota_bytes(current(), disk),
    )
    filling = GrowthCause(clock=reactor, client=client, watch=growth)
    roles = RoleCheck(clock=reactor, loop=loop, client=client)
    connections = NewConnectionCheck(
        clock=reactor,
        child=partial(_etcd_state, loop),
        addresses=[own_etcd_address(configuration)],
        probe=client.ignores_new_connections,
    )
    coverage = CoverageCheck(clock=reactor, loop=loop, client=client)
    return Checks(
        children={
            "coverage": coverage,
            "keys": keys,
            "performance": watch,
            "growth": growth,
            "growth-cause": filling,
            "roles": roles,
            "new-connections": connections,
        },
        certificates=files,
        keys=keys,
        coverage=coverage,
        disk=disk,
        filling=filling,
        roles=roles,
        connections=connections,
    )


def _quota_bytes(configuration: Configuration, disk: AgentPerformance) -> int:
    """The quota in etcd's metrics, or else in the configuration; 0 if not known."""
    limits = {usage.name: usage.limit for usage in disk.usage()}
    return limits.get("quota_bytes", configuration.etcd.quota_backend_bytes or 0)


def _etcd_state(loop: ILoop) -> ChildState:
    last = loop.last_situation()
    return Absent() if last is None else last.observation.child
