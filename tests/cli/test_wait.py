"""Tests of `e2d.cli.wait`, without a daemon."""

from __future__ import annotations

import os
import signal
import tempfile
import time
from pathlib import Path

from click.testing import CliRunner, Result

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.program import program
from tests.harness.machines.other_user import NOBODY


class WaitTests(SynchronousTestCase):
    """The socket's directory is empty."""

    def setUp(self) -> None:
        """Make that directory."""
        self.directory = tempfile.mkdtemp()
        self.addCleanup(os.rmdir, self.directory)

    def wait(self, timeout: str, *more: str) -> Result:
        """Run the command."""
        options = ["--socket", f"{self.directory}/e2d.sock", "--timeout", timeout]
        options.extend(more)
        return CliRunner().invoke(program, ["wait", "--for", "serving", *options])

    def test_wrong_timeout(self) -> None:
        """A time limit that cannot be kept is wrong usage."""
        for timeout in ("0s", "-1s", "soon", "", "99999999h"):
            self.assertEqual(self.wait(timeout).exit_code, 2, timeout)

    def test_two_conditions(self) -> None:
        """A second condition does not silently replace the first."""
        self.assertEqual(self.wait("10ms", "--for", "joined").exit_code, 2)

    def test_interrupt(self) -> None:
        """Ctrl-C prints the reason."""
        self.patch(time, "sleep", lambda _: signal.raise_signal(signal.SIGINT))
        result = self.wait("1m")
        self.assertNotEqual(result.exit_code, 0)
        self.assertIn("not running", result.output)

    def test_warns_once(self) -> None:
        """The file is read for each attempt, but its error is printed once."""
        pauses = iter([lambda: None, lambda: signal.raise_signal(signal.SIGINT)])
        self.patch(time, "sleep", lambda _: next(pauses)())
        file = Path(self.mktemp())
        file.write_text(
            "apiVersion: e2d.crit.sh/v1beta1\n"
            f"api: {{socket: {self.directory}/e2d.sock}}\nsnapshot: {{file: /x}}"
        )
        result = CliRunner().invoke(program, ["wait", "--for=serving", "-c", str(file)])
        self.assertEqual(result.output.count("warning:"), 1, result.output)

    def test_no_alarm_left(self) -> None:
        """A wait that ends early stops its timer, which would kill the process."""
        self.addCleanup(signal.setitimer, signal.ITIMER_REAL, 0)
        self.patch(time, "sleep", lambda _: signal.raise_signal(signal.SIGINT))
        self.wait("1m")
        self.assertEqual(signal.getitimer(signal.ITIMER_REAL), (0, 0))

    def test_no_daemon(self) -> None:
        """The time limit gives exit code 1, also without a daemon."""
        result = self.wait("10ms")
        self.assertEqual(result.exit_code, 1)
        self.assertIn("after 10ms", result.output)

    def test_no_permission(self) -> None:
        """A socket that this user may not use is not waited for."""
        self.wait("10ms")  # loads the modules, which the other user may not read
        os.chmod(self.directory, 0)
        if os.geteuid() == 0:
            os.seteuid(NOBODY)
            self.addCleanup(os.seteuid, 0)
        result = self.wait("1m")
        self.assertEqual(result.exit_code, 3)
        self.assertIn("root", result.output)
