"""Real signals reach commands while a daemon holds back its answer."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
import tempfile
import threading
from typing import Any

from tests.harness.cases import SynchronousTestCase
from tests.harness.nodes.daemon import E2D
from tests.harness.nodes.slow_daemon import ORDER, STATUS, SlowDaemon
from tests.harness.watching import PATIENCE

MEMBERS = STATUS["cluster"]["members"]
MEMBERS.append({**MEMBERS[0], "member_id": "a2", "name": "n2"})

EARLY_INTERRUPT = """
import click, signal
from e2d.cli.terminal import run_with_reactor

async def work(reactor):
    signal.raise_signal(signal.SIGINT)

click.command()(lambda: run_with_reactor(work))()
"""


class EarlyTests(SynchronousTestCase):
    """Ctrl-C comes while a command loads its libraries."""

    def test_before_the_reactor_runs(self) -> None:
        """There is no traceback."""
        command = ["env", "--default-signal", sys.executable, "-c", EARLY_INTERRUPT]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        self.assertEqual((done.returncode, done.stderr.strip()), (1, "Aborted!"))


class InFlightTests(SynchronousTestCase):
    """Ctrl-C comes after a request was sent, and before its answer."""

    def interrupt(self, line: str, held: str, answers: dict[str, Any]) -> None:
        """Run a command until that request is held, and interrupt it."""
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        socket = f"{directory.name}/socket"
        self.daemon = SlowDaemon(socket, held, answers)
        threading.Thread(target=self.daemon.serve_forever, args=(0.05,)).start()
        for end in (self.daemon.server_close, self.daemon.shutdown):
            self.addCleanup(end)
        self.addCleanup(self.daemon.release.set)
        self.command = subprocess.Popen(
            ["env", "--default-signal", *E2D, *line.split(), "--socket", socket],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        self.addCleanup(self.command.__exit__, None, None, None)
        self.addCleanup(self.command.kill)
        self.assertTrue(self.daemon.reached.wait(PATIENCE))
        self.command.send_signal(signal.SIGINT)

    def await_waiting(self) -> None:
        """The command says that it waits for the answer."""
        assert self.command.stdout is not None
        self.assertTrue(any("Ctrl-C again" in line for line in self.command.stdout))

    def rest(self, code: int) -> str:
        """What it prints until it ends, with this code."""
        assert self.command.stdout is not None
        printed = self.command.stdout.read()
        self.assertEqual(self.command.wait(PATIENCE), code, printed)
        self.assertNotIn("Traceback", printed)
        return printed

    def answered(self, code: int) -> str:
        """The same once the daemon answers."""
        self.await_waiting()
        self.daemon.release.set()
        return self.rest(code)

    def test_before_the_order(self) -> None:
        """During the snapshot that comes first, no order follows."""
        self.interrupt("member remove n2 --yes", "/snapshot", {})
        self.assertIn("Aborted!", self.rest(1))
        self.assertEqual(list(self.daemon.posted), ["/snapshot"])

    def test_too_late(self) -> None:
        """A request that cannot be withdrawn has its usual result."""
        answers = {"/member/remove": {"message": "n2 is removed"}}
        self.interrupt("member remove n2 --yes", "/member/remove", answers)
        self.assertRegex(self.answered(0), "too late to interrupt.*\nn2 is removed")

    def test_removal_without_an_answer(self) -> None:
        """After a second Ctrl-C, the command says how to withdraw the request."""
        self.interrupt("member replace n2 --yes", "/member/replace", {})
        self.await_waiting()
        self.command.send_signal(signal.SIGINT)
        self.assertRegex(self.rest(1), "`e2d member remove --cancel .*n2.*`")

    def test_withdrawn(self) -> None:
        """The order is withdrawn by the id in its answer."""
        answers = {"/recover/preview": ORDER, "/recover": ORDER}
        answers["/recover/withdraw"] = {"outcome": "withdrawn"}
        self.interrupt("recover --yes", "/recover", answers)
        self.assertIn("Interrupted: the restore is cancelled", self.answered(1))
        self.assertEqual(
            json.loads(self.daemon.posted["/recover/withdraw"]),
            {"order_id": "a1", "serial": 1, "after_generation": 0},
        )

    def test_repeated_signal(self) -> None:
        """A further SIGTERM or SIGHUP does not keep the order from being withdrawn."""
        answers = {"/recover/preview": ORDER, "/recover": ORDER}
        answers["/recover/withdraw"] = {"outcome": "withdrawn"}
        self.interrupt("recover --yes", "/recover", answers)
        self.await_waiting()
        self.command.send_signal(signal.SIGTERM)
        self.command.send_signal(signal.SIGHUP)
        self.daemon.release.set()
        self.assertIn("Interrupted: the restore is cancelled", self.rest(1))

    def test_older_daemon(self) -> None:
        """It cannot withdraw an order, and the command says how to stop it."""
        answers = {"/recover/preview": ORDER, "/recover": ORDER}
        self.interrupt("recover --yes", "/recover", answers)
        self.assertIn(
            "may still be carried out; `e2d recover --stop --socket ", self.answered(1)
        )

    def test_rotation(self) -> None:
        """A step goes on."""
        step = STATUS["ca_rotation"]
        answers = {"/certs/rotate/preview": step, "/certs/rotate": step}
        self.interrupt("certs rotate trust --yes", "/certs/rotate", answers)
        self.assertRegex(self.answered(1), "still carries.* --abort")

    def test_twice(self) -> None:
        """A second Ctrl-C leaves, and a key that only the command has is not lost."""
        self.interrupt("gossip keys rotate --generate", "/gossip/keys/rotate", {})
        self.await_waiting()
        self.command.send_signal(signal.SIGINT)
        printed = self.rest(1)
        self.assertIn("may still carry out the request", printed)
        key = json.loads(self.daemon.posted["/gossip/keys/rotate"])["key"]
        self.assertIn(key, printed)
