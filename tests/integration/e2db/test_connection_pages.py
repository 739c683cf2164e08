"""The pages on connections, watches and locks run as they are printed."""

from __future__ import annotations

from tests.harness.cases import SynchronousTestCase
from tests.harness.etcd.lines import on_newest_line
from tests.harness.manual.python_blocks import run_page


@on_newest_line
class PageTests(SynchronousTestCase):
    """Each ends well, and prints no warning."""

    def test_connecting(self, line) -> None:
        """All three kinds of connection work in one process."""
        self.assertEqual((0, ""), run_page("connecting", line))

    def test_watches(self, line) -> None:
        """The changes are those that the page asserts."""
        self.assertEqual((0, ""), run_page("watches", line))

    def test_locks(self, line) -> None:
        """Locks, elections, leases and counters do what the page asserts."""
        self.assertEqual((0, ""), run_page("locks", line))
