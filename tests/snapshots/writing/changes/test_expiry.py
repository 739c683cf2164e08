"""The change log expires, in the store and its copy, although writes are rare."""

from __future__ import annotations

from collections.abc import Sequence

from twisted.trial.unittest import SynchronousTestCase

from simulation.backups.days import FEW_BACKUPS, Days
from simulation.backups.product import Parts
from simulation.backups.world import date_of
from tests.options import long, slow, thorough
from tests.simulation.history_mutants import NO_NEXT_BASE

ONE_HOUR = [[9]] * 7
OFFICE_HOURS = [range(9, 17)] * 5 + [[]] * 2


class ExpiryTests(SynchronousTestCase):
    """The real services run for weeks. No drill leaves a snapshot behind."""

    def age_after(self, days: Days, count: int, week: Sequence[Sequence[int]]) -> int:
        """Pass days without a warning or a loss; return the older log's age in days."""
        for _ in range(count):
            days.pass_day(week[days.day % 7])
            days.copy()
            self.assertEqual([*days.problems(), *days.losses()], [], days.day)
        began = min(days.log(store)[0].ended_at for store in days.stores)
        return (date_of(days.world.now) - began).days

    @slow
    def test_outlasts_the_retention(self) -> None:
        """The log is cut even if its hours span more days than the snapshots do."""
        days = Days(Parts(), FEW_BACKUPS)
        self.assertLessEqual(self.age_after(days, 14, ONE_HOUR), 2 * 5)

    @long
    def test_one_busy_hour(self) -> None:
        """With the defaults, the log has at most twice the 26 hours that are kept."""
        self.assertLessEqual(self.age_after(Days(Parts()), 71, ONE_HOUR), 2 * 26)

    @long
    def test_office_hours(self) -> None:
        """168 office hours are four weeks, so the log has at most eight."""
        days = Days(Parts(), "continuous: {keep: 168h}")
        self.assertLessEqual(self.age_after(days, 63, OFFICE_HOURS), 8 * 7)

    @thorough
    def test_already_too_long(self) -> None:
        """A log that an older release has never cut expires after the upgrade."""
        days = Days(NO_NEXT_BASE.load(), FEW_BACKUPS)
        self.assertGreaterEqual(self.age_after(days, 20, ONE_HOUR), 19)
        world, cluster = days.world, days.world.clusters[0]
        cluster.process.kill()
        cluster.daemon.stop()
        world.parts = Parts()
        world.start_writer(cluster, cluster.disk)
        self.assertLessEqual(self.age_after(days, 5, ONE_HOUR), 2 * 5)
