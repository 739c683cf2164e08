"""Builds the services that keep etcd's database from filling, and repair a full one."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from attrs import evolve, frozen

from twisted.application.service import IService

from e2d.advice import Advice
from e2d.cluster.codes import Code
from e2d.cluster.maintenance.defrag import defrag_warning
from e2d.config.configuration import Configuration
from e2d.config.sections.maintenance import OnNoSpace
from e2d.etcd.defrag import Defragmenter
from e2d.etcd.growth_watch import GrowthWatch
from e2d.etcd.recount import Recounts
from e2d.interfaces import IDaemonReactor, ILoop
from e2d.model.maintenance import DefragMode
from e2d.model.warning_codes import WarningCode
from e2d.status.report import Report
from e2d.status.space_status import room_warnings, space_report, space_warning
from e2d.status.warnings import StatusWarning, coded
from e2d.tap.etcd import EtcdParts
from e2d.tap.feature import Feature

if TYPE_CHECKING:
    from e2d.etcd.largest_prefixes import LargestPrefixes
    from e2d.etcd.repair import SpaceRepair
    from e2d.snapshots.feature import Backups


@frozen(eq=False, repr=False)
class MaintenanceParts(Feature):
    """
    The feature that watches the database's size, and repairs the alarm NOSPACE.

    It also reports on defragmentation, which the loop decides on.

    :param repair: None if the alarm is only reported.
    """

    _defragmenter: Defragmenter
    _repair: SpaceRepair | None
    _loop: ILoop
    _watch: GrowthWatch
    _largest: LargestPrefixes | None = None

    def report(self, report: Report) -> Report:
        """
        Add the database's size and growth, and the free disk space, to the status.
        """
        if (situation := self._loop.last_situation()) is None:
            return report
        space = space_report(situation, self._watch.growth, self._defragmenter.counts)
        return evolve(report, space=space)

    def warnings(self) -> Iterator[StatusWarning]:
        """Warn of a NOSPACE repair, a failing defragmentation, or too little space."""
        if self._repair is not None and self._repair.doing is not None:
            doing = Advice("repair of the full database: ", self._repair.doing)
            yield StatusWarning(Code.NO_SPACE, doing)
        if self._largest is not None:
            yield from self._largest.warnings()
        if (situation := self._loop.last_situation()) is not None:
            yield from coded(WarningCode.DEFRAG, defrag_warning(situation))
            compacts = self._watch.compaction_interval() > 0
            filling = space_warning(situation, self._watch.growth, compacts=compacts)
            yield from filter(None, (filling, *room_warnings(situation)))


def maintenance_parts(
    reactor: IDaemonReactor,
    current: Callable[[], Configuration],
    etcd: EtcdParts,
    backups: Backups | None,
    loop: ILoop,
    *,
    defragmenter: Defragmenter,
    skipped_seconds: Callable[[], float],
) -> MaintenanceParts:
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
    )
    services: list[IService] = [watch]
    if settings.defrag is not DefragMode.OFF:
        services.append(Recounts(clock=reactor, loop=loop, client=etcd.client))
    if settings.on_no_space is OnNoSpace.REPORT:
        return MaintenanceParts(services, defragmenter, None, loop, watch)
    from e2d.etcd.compaction import no_log
    from e2d.etcd.largest_prefixes import LargestPrefixes
    from e2d.etcd.repair import SpaceRepair

    repair = SpaceRepair(
        clock=reactor,
        loop=loop,
        client=etcd.client,
        defragmenter=defragmenter,
        snapshots=None if backups is None else backups.snapshots,
        await_log=no_log if backups is None else backups.log_wait.until_stored,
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
    services += [repair, largest]
    return MaintenanceParts(services, defragmenter, repair, loop, watch, largest)
