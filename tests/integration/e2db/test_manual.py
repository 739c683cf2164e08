"""The programs in the manual of e2db run as they are printed."""

from __future__ import annotations

import subprocess
import sys

from tests.docs.pages import blocks
from tests.harness.cases import SynchronousTestCase
from tests.harness.e2db.databases import PATIENCE, etcd_of
from tests.harness.etcd.lines import on_each_line, on_newest_line
from tests.packaging.tree import ROOT


def run_page(page: str, line) -> tuple[int, str]:
    """Run the Python blocks of a page as one program; return its status and errors."""
    program = "\n".join(blocks(f"e2db/{page}", "python"))
    assert "127.0.0.1:2379" in program
    program = program.replace("127.0.0.1:2379", etcd_of(line).endpoint)
    done = subprocess.run(
        [sys.executable, "-c", program],
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=PATIENCE,
        check=False,
    )
    return done.returncode, done.stderr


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
