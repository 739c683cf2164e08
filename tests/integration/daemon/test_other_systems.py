"""e2d in a Python that pretends to run on macOS or Windows."""

from __future__ import annotations

import sys
from pathlib import Path

from tests.harness.cases import SynchronousTestCase
from tests.harness.packaging.environments import Outcome, run

# The libraries come first: they would look for the modules of the other system.
PRETEND = """
import asyncio, os, select, signal, socket, sys, time
import click, grpc, ifaddr, twisted.scripts.twistd
sys.platform = sys.argv.pop(1)
sys.modules.update(dict.fromkeys(["fcntl", "grp", "pwd", "resource", "termios"]))
del os.O_CLOEXEC, os.O_DIRECTORY, os.O_NOFOLLOW, os.O_NONBLOCK, os.O_PATH
del os.fdatasync, os.fork, os.pread, os.register_at_fork, os.statvfs, os.sysconf
del select.epoll, signal.SIGHUP, signal.SIGKILL, socket.AF_UNIX, socket.SO_PEERCRED
del time.CLOCK_BOOTTIME, time.clock_gettime
"""
E2D = "from e2d.cli import main; main()"
TWISTD = "twisted.scripts.twistd.run()"
REFUSED = Outcome(
    code=1,
    out="",
    err="e2d: the daemon runs only on Linux: use a container or a virtual machine\n",
)


class MacTests(SynchronousTestCase):
    """The daemon refuses before it reads its configuration, so an agent does too."""

    system = "darwin"

    def python(self, code: str, *arguments: str) -> Outcome:
        """Run this code there, in an empty directory."""
        directory = Path(self.mktemp())
        directory.mkdir()
        command = [sys.executable, "-c", PRETEND + code, self.system, *arguments]
        return run(*command, cwd=directory)

    def test_run(self) -> None:
        """``e2d run`` refuses in one line."""
        self.assertEqual(self.python(E2D, "run", "-c", "missing.yaml"), REFUSED)

    def test_twistd(self) -> None:
        """``twistd e2d`` refuses in one line."""
        done = self.python(TWISTD, "-n", "e2d", "-c", "missing.yaml")
        self.assertEqual(done, REFUSED)

    def test_e2db(self) -> None:
        """The library can be imported."""
        done = self.python("import e2d.e2db")
        self.assertEqual(done, Outcome(code=0, out="", err=""))


class WindowsTests(MacTests):
    """Likewise."""

    system = "win32"
