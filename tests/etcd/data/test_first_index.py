"""Tests of `e2d.etcd.data.first_index`. Integration tests give its files to etcd."""

import sys
from datetime import UTC, datetime

from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.data.first_index import choose_first_index
from tests.options import thorough
from tests.simulation.changed import load_changed

NOW = datetime.fromtimestamp(2_000_000_000, UTC)


class ChoiceTests(SynchronousTestCase):
    """The index at which a restored cluster begins."""

    def test_clock(self) -> None:
        """It follows a right clock, which may be all that is left later."""
        self.assertEqual(choose_first_index(NOW, 5, 2 * 10**15 - 10**7), 2 * 10**15)

    def test_clock_barely_ahead(self) -> None:
        """The old cluster may have gone beyond its last known index."""
        self.assertEqual(choose_first_index(NOW, 2 * 10**15 - 1), 2_000_000_009_999_999)

    def test_repeated(self) -> None:
        """Six restores in one instant get only a minute ahead of the clock."""
        index = choose_first_index(NOW)
        for _ in range(6):
            index = choose_first_index(NOW, index)
        self.assertEqual(index, 2_000_000_060_000_000)

    def test_clock_behind(self) -> None:
        """It is well above the highest index known."""
        self.assertEqual(choose_first_index(NOW, 3 * 10**15, 5), 3_000_100_000_000_000)

    def test_clock_unset(self) -> None:
        """In 1970 it is still above a cluster that was never restored."""
        self.assertEqual(choose_first_index(datetime.fromtimestamp(9, UTC)), 10**11)

    def test_damaged(self) -> None:
        """An index that would overflow is ignored."""
        self.assertEqual(choose_first_index(NOW, 2**63 - 1), 2 * 10**15)

    def caught(self, old, new, test) -> None:
        """A test fails with this edit."""
        name = "etcd.data.first_index"
        mutant = load_changed(old, [name], [(name, old, new)], [name])[name]
        here = sys.modules[__name__]
        self.patch(here, "choose_first_index", mutant.choose_first_index)
        self.assertRaises(self.failureException, test)

    @thorough
    def test_mutants(self) -> None:
        """Without the clock, the known indexes or the margin, old tokens would hang."""
        self.caught("now_at.timestamp()", "0", self.test_clock)
        self.caught("for index in known", "for index in ()", self.test_clock_behind)
        self.caught(" + _MIN_MARGIN", "", self.test_clock_barely_ahead)
