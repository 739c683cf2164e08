"""Tests of `e2d.etcd.data.first_index`. Integration tests give its files to etcd."""

from datetime import UTC, datetime

from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.data.first_index import choose_first_index

NOW = datetime.fromtimestamp(2_000_000_000, UTC)


class ChoiceTests(SynchronousTestCase):
    """The index at which a restored cluster begins."""

    def test_clock(self) -> None:
        """It never runs ahead of a right clock, which may be all that is left later."""
        self.assertEqual(choose_first_index(NOW, 5, 2 * 10**15 - 1), 2 * 10**15)

    def test_clock_behind(self) -> None:
        """It is well above the highest index known."""
        self.assertEqual(choose_first_index(NOW, 3 * 10**15, 5), 3_000_100_000_000_000)

    def test_clock_unset(self) -> None:
        """In 1970 it is still above a cluster that was never restored."""
        self.assertEqual(choose_first_index(datetime.fromtimestamp(9, UTC)), 10**11)

    def test_damaged(self) -> None:
        """An index that would overflow is ignored."""
        self.assertEqual(choose_first_index(NOW, 2**63 - 1), 2 * 10**15)
