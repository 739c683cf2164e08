"""Tests of `e2d.etcd.process.launcher`: data that cannot be checked."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

from twisted.internet.defer import Deferred
from twisted.logger import capturedLogs, formatEvent

from e2d.etcd.data import membership
from e2d.model import Starting
from tests.etcd.data.samples import FIXTURE
from tests.etcd.process.supervised import SupervisorTests


class UncheckedDataTests(SupervisorTests):
    """Real data of etcd 3.5."""

    def setUp(self) -> None:
        """Put it into the data directory."""
        super().setUp()
        samples = Path(self.mktemp())
        shutil.unpack_archive(FIXTURE, samples, filter="data")
        self.member = (samples / "3.5/member").rename(Path(self.directory, "member"))

    def restart_problem(self, version: str) -> str:
        """The reason against a restart once this version is installed, if any."""
        with open(self.binary, "a") as file:
            file.write("#")
        asking = Deferred.fromCoroutine(self.supervisor.restart_problem())
        while not asking.called:
            self.reactor.processes[-1].prints(f"etcd Version: {version}\n".encode())
        return self.successResultOf(asking) or ""

    def test_long_wal(self) -> None:
        """A running etcd is not stopped for a line that may fail on an unread WAL."""
        self._serving()
        self.assertEqual(self.restart_problem("3.6.14"), "")
        self.patch(membership, "MAXIMUM_LOG_BYTES", 1)
        self.assertRegex(self.restart_problem("3.6.14"), "too long.*snapshot-count")
        self.assertEqual(self.restart_problem("3.5.33"), "")

    def test_large_raft_snapshot(self) -> None:
        """Many v2 keys make a snapshot of Raft too large to be read."""
        self._serving()
        for path in self.member.glob("snap/*.snap"):
            path.write_bytes(bytes(5 << 20))
        self.assertIn("cannot check", self.restart_problem("3.6.14"))

    def test_unreadable_database(self) -> None:
        """That prevents a change of the line, but no other restart."""
        self._serving()
        (self.member / "snap/db").write_bytes(b"\xff" * 9999)
        self.assertIn("cannot check", self.restart_problem("3.6.14"))
        self.assertEqual(self.restart_problem("3.5.33"), "")

    def adopt(self, version: str) -> None:
        """Let the next e2d find etcd without a record, and this version installed."""
        self._serving()
        self._runs(os.getppid(), 777, E2D_LAUNCH=self._record()["launch_id"])
        Path(self.directory, "e2d/launch.json").unlink()
        self.supervisor = self._supervisor()
        self.assertTrue(self.successResultOf(self.supervisor.adopt()))
        self.addCleanup(self.supervisor._process.child.stop_watching)
        self.reactor.processes[-1].prints(f"etcd Version: {version}\n".encode())

    def test_line_not_known(self) -> None:
        """Without a launch record, any restart may be a change of the line."""
        self.adopt("3.6.14")
        self.patch(membership, "MAXIMUM_LOG_BYTES", 1)
        self.assertIn("too long", self.restart_problem("3.6.14"))
        self.assertEqual(self.supervisor.failures(), ())

    def test_restart_would_fail(self) -> None:
        """That is a failure, unlike settings that are not applied."""
        self.adopt("3.2.0")
        self.assertIn("a restart would fail", self.supervisor.failures()[0])

    def test_start(self) -> None:
        """An etcd that is down is started with a warning, and can be restarted."""
        self.patch(membership, "MAXIMUM_LOG_BYTES", 1)
        with capturedLogs() as events:
            self._start(b"etcd Version: 3.6.14\n")
        self.assertIsInstance(self.supervisor.state(), Starting)
        self.assertIn("cannot check", "".join(map(formatEvent, events)))
        self.assertEqual(self.restart_problem("3.6.14"), "")


class HangingBinaryTests(SupervisorTests):
    """An etcd that does not answer a question."""

    def test_flags(self) -> None:
        """Flags that were not checked in time have not passed."""
        self._serving()
        asking = Deferred.fromCoroutine(self.supervisor.restart_problem())
        while not asking.called:
            process = self.reactor.processes[-1]
            self.reactor.advance(60)
            process.prints(b"")
        self.assertIn("did not answer", str(self.successResultOf(asking)))
