"""Tests of `e2d.api.systemd`."""

from __future__ import annotations

import os
import socket
from pathlib import Path

from attrs import evolve

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.api.systemd import NotifySocket, SystemdNotifier
from simulation.fake_daemon import FakeDaemon, serving_report, starting_report

SERVING = "serving: healthy; no backups; n1 is the leader; 1 of 1 voter up"


class SystemdNotifierTests(SynchronousTestCase):
    """What systemd is told, and when."""

    def setUp(self) -> None:
        """A daemon that still starts, and a watchdog of ten seconds."""
        self.clock = Clock()
        self.view = FakeDaemon(starting_report())
        self.sent: list[str] = []
        self.looks: list[int] = []
        self.refuses = False
        self.notifier = SystemdNotifier(
            clock=self.clock,
            view=self.view,
            notify=self.notify,
            watchdog=10.0,
            reload_if_changed=lambda: self.looks.append(len(self.sent)),
        )
        self.notifier.startService()
        self.clock.advance(0)

    def notify(self, lines: str) -> None:
        """Take it, or not."""
        if self.refuses:
            raise BlockingIOError(11, "Resource temporarily unavailable")
        self.sent.append(lines)

    def test_says_for_what_it_waits(self) -> None:
        """Not ready, and STATUS says why, with the code."""
        self.assertEqual(
            self.sent,
            [
                "STATUS=NOT serving (E2D-W01): etcd has been starting for 3 s"
                " and does not serve yet\nWATCHDOG=1"
            ],
        )

    def test_ready_once_etcd_serves(self) -> None:
        """READY is said when etcd serves with quorum, and only once."""
        self.view.current = serving_report()
        self.clock.advance(1)
        self.clock.advance(1)
        self.assertEqual(
            self.sent[1:],
            [
                f"READY=1\nSTATUS={SERVING}\nWATCHDOG=1",
                "WATCHDOG=1",
            ],
        )

    def test_steady(self) -> None:
        """A ready node reports every five seconds, and feeds the watchdog between."""
        self.view.current = serving_report()
        self.clock.advance(1)
        self.view.current = starting_report()
        self.clock.pump([1] * 5)
        self.assertEqual(self.sent[2:], ["WATCHDOG=1"] * 4 + self.sent[:1])

    def test_new_decision(self) -> None:
        """A new decision is reported at once."""
        self.view.current = serving_report()
        self.clock.advance(1)
        self.view.current, self.view.past = starting_report(), ["start etcd"]
        self.clock.advance(1)
        self.assertEqual(self.sent[2:], self.sent[:1])

    def test_reloads_until_ready(self) -> None:
        """It looks at the file for the last time right before READY."""
        self.view.current = serving_report()
        self.clock.pump([1, 1, 1])
        self.assertEqual(self.looks, [0, 1])

    def test_a_stuck_loop_starves_the_watchdog(self) -> None:
        """A loop whose turns do not end is not alive, however the reactor turns."""
        self.view.is_alive = False
        self.clock.advance(1)
        self.assertEqual(len(self.sent), 1)

    def test_failing_turns_feed_the_watchdog(self) -> None:
        """What a restart of e2d would not mend does not kill it."""
        report = starting_report()
        loop = evolve(report.loop, problem="every turn of the loop has failed for 60 s")
        self.view.current = evolve(report, loop=loop)
        self.clock.advance(1)
        self.assertEqual(
            self.sent[1:],
            [
                "STATUS=NOT KNOWN: every turn of the loop has failed for 60"
                " s\nWATCHDOG=1"
            ],
        )

    def test_status_is_one_short_line(self) -> None:
        """Systemd drops a datagram that is too long, and WATCHDOG=1 with it."""
        report = starting_report()
        plan = evolve(report.plan, reason="a\nWATCHDOG=trigger " + "\xe4" * 5000)
        self.view.current = evolve(report, plan=plan)
        self.clock.advance(1)
        status, watchdog = self.sent[1].split("\n")
        self.assertIn(
            "STATUS=NOT serving (E2D-W01): a WATCHDOG=trigger \xe4\xe4", status
        )
        self.assertLess(len(status.encode()), 2048)
        self.assertEqual(watchdog, "WATCHDOG=1")

    def test_stopping_is_said(self) -> None:
        """Systemd is told that the end is on purpose, and nothing is left running."""
        self.successResultOf(self.notifier.stopService())
        self.assertEqual(self.sent[-1], "STOPPING=1")
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def test_what_is_not_taken_is_said_again(self) -> None:
        """Of a systemd that stands still nothing is lost, READY least of all."""
        self.view.current = serving_report()
        self.refuses = True
        self.clock.advance(1)
        self.clock.advance(1)
        self.refuses = False
        self.clock.advance(1)
        self.clock.advance(1)
        self.assertEqual(
            self.sent[1:],
            [
                f"READY=1\nSTATUS={SERVING}\nWATCHDOG=1",
                "WATCHDOG=1",
            ],
        )

    def test_a_stop_waits_for_nobody(self) -> None:
        """Nor does the end fail when it is not taken."""
        self.refuses = True
        self.successResultOf(self.notifier.stopService())
        self.assertEqual(self.clock.getDelayedCalls(), [])


class DatagramsTests(SynchronousTestCase):
    """What is sent through a real socket."""

    def setUp(self) -> None:
        """Systemd's side of it, which reads when it is told to."""
        os.mkdir(directory := self.mktemp())
        # A path that is short enough, wherever tests are run.
        self.path = Path(os.path.relpath(directory), "notify")
        self.systemd = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.addCleanup(self.systemd.close)
        self.systemd.bind(str(self.path))
        self.systemd.setblocking(False)

    def test_utf_8(self) -> None:
        """Systemd takes nothing else, and more than Latin 1."""
        NotifySocket(str(self.path))("STATUS=caf\xe9 \u2026")
        self.assertEqual(self.systemd.recv(4096), b"STATUS=caf\xc3\xa9 \xe2\x80\xa6")

    def test_abstract_name(self) -> None:
        """``@`` stands for the zero byte with which an abstract name begins."""
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
            systemd.bind("")  # the kernel chooses an unused abstract name
            systemd.setblocking(False)
            NotifySocket("@" + systemd.getsockname()[1:].decode())("READY=1")
            self.assertEqual(systemd.recv(4096), b"READY=1")

    def test_nobody_reads(self) -> None:
        """Who stands still is not waited for."""
        notify = NotifySocket(str(self.path))
        with self.assertRaises(BlockingIOError):
            for _ in range(100_000):
                notify("WATCHDOG=1")
        self.systemd.recv(4096)
        notify("WATCHDOG=1")

    def test_what_is_no_text(self) -> None:
        """Half a character, as in the name of a file, keeps nothing back."""
        NotifySocket(str(self.path))("STATUS=/data\udcff")
        self.assertEqual(self.systemd.recv(4096), b"STATUS=/data?")

    def test_another_is_there(self) -> None:
        """Who listens at the same path later hears it."""
        notify = NotifySocket(str(self.path))
        notify("WATCHDOG=1")
        self.systemd.close()
        self.path.unlink()
        with self.assertRaises(OSError):
            notify("WATCHDOG=1")
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as another:
            another.bind(str(self.path))
            notify("READY=1")
            self.assertEqual(another.recv(4096), b"READY=1")

    def test_nobody_is_there(self) -> None:
        """A socket that is not there is an error to be told, and may be there later."""
        self.path.rename(self.path.with_name("elsewhere"))
        notify = NotifySocket(str(self.path))
        with self.assertRaises(OSError):
            notify("WATCHDOG=1")
        self.path.with_name("elsewhere").rename(self.path)
        notify("WATCHDOG=1")
        self.assertEqual(self.systemd.recv(4096), b"WATCHDOG=1")
