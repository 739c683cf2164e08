"""The programs in the manual of e2db run as they are printed."""

from __future__ import annotations

from tests.harness.cases import SynchronousTestCase
from tests.harness.e2db.databases import etcd_of
from tests.harness.etcd.lines import on_each_line, on_newest_line
from tests.harness.manual.python_blocks import run_page


@on_each_line
class FirstExampleTests(SynchronousTestCase):
    """What a new user types."""

    def test_runs(self, line) -> None:
        """It ends well, and prints no warning."""
        self.assertEqual((0, ""), run_page("index", line))


@on_newest_line
class PageTests(SynchronousTestCase):
    """The assertions on the pages hold."""

    def test_tutorial(self, line) -> None:
        """It leaves nothing behind."""
        self.assertEqual((0, ""), run_page("tutorial", line))
        self.assertEqual({}, etcd_of(line).items(b"/e2db/tutorial/"))

    def test_queries(self, line) -> None:
        """The page about queries."""
        self.assertEqual((0, ""), run_page("queries", line))

    def test_transactions(self, line) -> None:
        """The page about writes and transactions."""
        self.assertEqual((0, ""), run_page("transactions", line))
