"""Builds the services that diagnose a slow etcd, damaged members and wide roles."""

from __future__ import annotations

from attrs import evolve, frozen

from e2d.etcd.corruption import CorruptionCheck
from e2d.etcd.performance_watch import PerformanceWatch
from e2d.etcd.role_check import RoleCheck
from e2d.interfaces import IDaemonReactor, ILoop
from e2d.status.performance import Performance
from e2d.status.report import Report
from e2d.status.warnings import StatusWarning
from e2d.support.machine.clock import wall_clock
from e2d.tap.etcd import EtcdParts
from e2d.tap.feature import Feature


@frozen(eq=False, repr=False)
class _DiagnosisParts(Feature):
    _performance: Performance
    _corruption: CorruptionCheck
    _roles: RoleCheck

    def report(self, report: Report) -> Report:
        return evolve(report, samples=tuple(self._performance.samples))

    def warnings(self) -> list[StatusWarning]:
        slowness = self._performance.warnings or ()
        return [*self._corruption.warnings(), *slowness, *self._roles.warnings()]


def diagnosis_parts(
    reactor: IDaemonReactor, etcd: EtcdParts, loop: ILoop, performance: Performance
) -> Feature:
    """
    Create the feature that diagnoses a slow etcd, corrupt members and wide roles.

    :param performance: receives etcd's scraped metrics. The event log reads it too.
    """
    watch = PerformanceWatch(
        clock=reactor,
        wall_clock=wall_clock,
        loop=loop,
        scrape=etcd.client.metrics,
        election_seconds=etcd.server.election_seconds,
        performance=performance,
    )
    corruption = CorruptionCheck(clock=reactor, loop=loop, peers=etcd.peers)
    roles = RoleCheck(clock=reactor, loop=loop, client=etcd.client)
    return _DiagnosisParts([watch, corruption, roles], performance, corruption, roles)
