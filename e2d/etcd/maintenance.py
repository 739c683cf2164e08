"""Builds the services that keep etcd's database from filling, and diagnose etcd."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from attrs import define, evolve

from e2d.cluster.maintenance.defrag import defrag_warning
from e2d.config.configuration import Configuration
from e2d.config.sections.maintenance import OnNoSpace
from e2d.etcd.building import Etcd
from e2d.etcd.compaction import AwaitLog
from e2d.etcd.corruption import CorruptionCheck
from e2d.etcd.defrag import Defragmenter
from e2d.etcd.growth_cause import GrowthCause
from e2d.etcd.growth_watch import GrowthWatch
from e2d.etcd.largest_prefixes import LargestPrefixes
from e2d.etcd.performance_watch import PerformanceWatch
from e2d.etcd.recount import Recounts
from e2d.etcd.repair import SpaceRepair
from e2d.etcd.role_check import RoleCheck
from e2d.etcd.tool_check import ToolCheck
from e2d.interfaces import IDaemonReactor, IEtcdTools, ILoop, ISnapshotControl
from e2d.model.codes import Code
from e2d.model.maintenance import DefragMode
from e2d.status.performance import Performance
from e2d.status.report import Report
from e2d.status.space_status import room_warnings, space_report
from e2d.status.warnings import StatusWarning, coded
from e2d.support.machine.clock import wall_clock
from e2d.support.tree import Feature


@define(eq=False, repr=False, kw_only=True)
class Space(Feature):
    """
    The feature that watches the database's size, and repairs the alarm NOSPACE.

    It also reports on defragmentation, which the loop decides on.

    :param repair: None if the alarm is only reported.
    """

    _defragmenter: Defragmenter
    _repair: SpaceRepair | None
    _loop: ILoop
    _watch: GrowthWatch
    _cause: GrowthCause
    _largest: LargestPrefixes | None

    def report(self, report: Report) -> Report:
        """
        Add the database's size and growth, and the free disk space, to the status.
        """
        if (situation := self._loop.last_situation()) is None:
            return report
        space = space_report(situation, self._watch.growth, self._defragmenter.counts)
        times_full = self._repair.times_full if self._repair else 0
        return evolve(report, space=space, times_full=times_full)

    def warnings(self) -> Iterator[StatusWarning]:
        """Warn of a NOSPACE repair, a failing defragmentation, or too little space."""
        if self._repair is not None and self._repair.doing is not None:
            doing = self._repair.doing.after("repair of the full database: ")
            yield from coded(Code.NO_SPACE, doing)
        if self._largest is not None:
            yield from self._largest.warnings()
        if (situation := self._loop.last_situation()) is not None:
            yield from coded(Code.DEFRAG, defrag_warning(situation))
            yield from self._cause.warnings()
            yield from room_warnings(situation)


def make_space(
    reactor: IDaemonReactor,
    current: Callable[[], Configuration],
    etcd: Etcd,
    loop: ILoop,
    *,
    defragmenter: Defragmenter,
    snapshots: ISnapshotControl | None,
    await_log: AwaitLog,
    skipped_seconds: Callable[[], float],
) -> Space:
    """
    Create the services that watch the size of etcd's database, and free space after the
    alarm NOSPACE.

    :param current: returns the configuration, which a reload may change.
    :param skipped_seconds: returns the total time for which this process has been
        suspended.
    """
    settings = current().maintenance
    watch = GrowthWatch(
        clock=reactor,
        loop=loop,
        compaction_interval=lambda: current().etcd.compaction_interval,
        quota_bytes=lambda observation: observation.space.quota_bytes,
    )
    cause = GrowthCause(clock=reactor, client=etcd.client, watch=watch)
    recounts = repair = largest = None
    if settings.defrag is not DefragMode.OFF:
        recounts = Recounts(clock=reactor, loop=loop, client=etcd.client)
    if settings.on_no_space is OnNoSpace.REPAIR:
        repair = SpaceRepair(
            clock=reactor,
            loop=loop,
            client=etcd.client,
            defragmenter=defragmenter,
            snapshots=snapshots,
            await_log=await_log,
            skipped_seconds=skipped_seconds,
            compacts=lambda: current().etcd.compaction_interval > 0,
        )
        repair.follow(loop)
        largest = LargestPrefixes(
            clock=reactor,
            loop=loop,
            client=etcd.client,
            still_full=lambda: repair.still_full,
        )
    return Space(
        children={
            "growth": watch,
            "growth-cause": cause,
            "recounts": recounts,
            "repair": repair,
            "prefixes": largest,
        },
        defragmenter=defragmenter,
        repair=repair,
        loop=loop,
        watch=watch,
        cause=cause,
        largest=largest,
    )


@define(eq=False, repr=False, kw_only=True)
class Diagnosis(Feature):
    """The feature that diagnoses a slow etcd, corrupt members and wide roles."""

    _performance: Performance
    _corruption: CorruptionCheck
    _roles: RoleCheck
    _tools: ToolCheck | None

    def slowness(self) -> Sequence[StatusWarning] | None:
        """The warnings about a slow etcd; None until that is known."""
        return self._performance.warnings

    def report(self, report: Report) -> Report:
        """Add etcd's recent metrics to the status report."""
        limits = (*report.limits, *self._performance.usage())
        return evolve(report, samples=tuple(self._performance.samples), limits=limits)

    def warnings(self) -> list[StatusWarning]:
        """The warnings of all checks."""
        slowness = self.slowness() or ()
        tools = self._tools.warnings() if self._tools else ()
        roles = self._roles.warnings()
        return [*self._corruption.warnings(), *slowness, *roles, *tools]


def make_diagnosis(
    reactor: IDaemonReactor,
    etcd: Etcd,
    loop: ILoop,
    tools: Callable[[], IEtcdTools] | None,
) -> Diagnosis:
    """
    Create the services that diagnose a slow etcd, corrupt members and wide roles.

    :param tools: makes the tools that a restore needs; None without a snapshot store.
    """
    performance = Performance()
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
    check = None if tools is None else ToolCheck(clock=reactor, loop=loop, tools=tools)
    return Diagnosis(
        children={
            "performance": watch,
            "corruption": corruption,
            "roles": roles,
            "tools": check,
        },
        tools=check,
        performance=performance,
        corruption=corruption,
        roles=roles,
    )
