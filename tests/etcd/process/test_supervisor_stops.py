"""Tests of `e2d.etcd.process.supervisor`: stops and adoptions."""

from __future__ import annotations

import fcntl
import json
import os
import signal

from attrs import evolve

from twisted.internet.defer import Deferred

from e2d.etcd.process.supervisor import EtcdSupervisor
from e2d.model import Absent, ProblemKind, Serving, Starting, Stopping
from tests.etcd.process.pidfds import provide_pidfd_open
from tests.etcd.process.supervised import VERSION, SupervisorTests
from tests.etcd.samples import START, options, status


class QuarantineTests(SupervisorTests):
    """The stop of a quarantined etcd."""

    def setUp(self) -> None:
        """Given one that serves, and has locked its database."""
        super().setUp()
        self.answer = status()
        start = evolve(START, quarantined=True)
        starting = Deferred.fromCoroutine(self.supervisor.start(start))
        self.reactor.processes[-1].prints(VERSION)
        self.successResultOf(starting)
        self.reactor.advance(0)
        self.etcd = self.reactor.processes[-1]
        os.makedirs(f"{self.directory}/member/snap")
        self.database = open(f"{self.directory}/member/snap/db", "wb")  # noqa: SIM115
        self.addCleanup(self.database.close)
        fcntl.flock(self.database, fcntl.LOCK_EX)

    def test_lingers(self) -> None:
        """It is killed only after it has closed its database, and that is no crash."""
        stopping = self._stop()
        self.reactor.pump([1, 1, 1])
        self.assertEqual(self.etcd.signals, [signal.SIGTERM])
        self.database.close()
        self.reactor.pump([0.1, 0.1])
        self.assertEqual(self.etcd.signals, [signal.SIGTERM, signal.SIGKILL])
        self.etcd.end(signal=9)
        self.successResultOf(stopping)
        self.assertFalse(self.supervisor.has_crashed())

    def test_exits(self) -> None:
        """Its exit leaves no timer that could kill the next etcd."""
        stopping = self._stop()
        self.etcd.end(signal=15)
        self.successResultOf(stopping)
        self.assertEqual(self.reactor.getDelayedCalls(), [])

    def test_never_locked(self) -> None:
        """A free lock proves nothing unless it was seen to be held."""
        self.database.close()
        self._stop()
        self.reactor.pump([1, 1, 1])
        self.assertEqual(self.etcd.signals, [signal.SIGTERM])

    def test_unknown(self) -> None:
        """A lock that cannot be checked does not count as free."""
        self._stop()
        os.unlink(self.database.name)
        self.reactor.pump([1, 1, 1])
        self.assertEqual(self.etcd.signals, [signal.SIGTERM])

    def test_reopened(self) -> None:
        """It is not killed if it has only replaced its database."""
        self._stop()
        fcntl.flock(self.database, fcntl.LOCK_UN)
        self.reactor.advance(0.1)
        fcntl.flock(self.database, fcntl.LOCK_EX)
        self.reactor.pump([1, 1, 1])
        self.assertEqual(self.etcd.signals, [signal.SIGTERM])

    def test_panic(self) -> None:
        """A panic frees the lock too, and is still a crash."""
        self._stop()
        self.database.close()
        self.reactor.pump([0.1, 0.1])
        self.etcd.end(code=2)
        self.assertTrue(self.supervisor.has_crashed())


class StopTests(SupervisorTests):
    """`EtcdSupervisor.stop`."""

    def test_clean(self) -> None:
        """It sends SIGTERM, returns after the exit, and leaves nothing."""
        etcd = self._serving()
        stopping = self._stop()
        self.assertNoResult(stopping)
        self.assertEqual(etcd.signals, [signal.SIGTERM])
        self.assertEqual(self.supervisor.state(), Stopping(pid=4002, since=0.0))
        etcd.end(signal=15)
        self.successResultOf(stopping)
        self.assertEqual(self.supervisor.state(), Absent())
        self.assertEqual(self.reactor.getDelayedCalls(), [])
        self.assertIsNone(self._record())

    def test_deaf(self) -> None:
        """An etcd that does not end in time is killed."""
        etcd = self._serving()
        stopping = self._stop()
        self.reactor.advance(16.9)
        self.assertEqual(etcd.signals, [signal.SIGTERM])
        self.reactor.advance(0.1)
        self.assertEqual(etcd.signals, [signal.SIGTERM, signal.SIGKILL])
        etcd.end(signal=9)
        self.successResultOf(stopping)

    def test_unkillable(self) -> None:
        """An etcd that survives SIGKILL for 30 s is a warning."""
        etcd = self._serving()
        stopping = self._stop()
        self.reactor.advance(17.0)
        self.reactor.advance(30.0)
        self.assertNoResult(stopping)
        self.assertIn("dmesg", self.supervisor.failures()[-1])
        self.assertEqual(self.supervisor.standing_warnings(), ())
        etcd.end(signal=9)
        self.successResultOf(stopping)
        self.assertEqual(self.supervisor.failures(), ())

    def test_twice(self) -> None:
        """A second stop waits for the same end."""
        etcd = self._serving()
        first, second = self._stop(), self._stop()
        etcd.end(signal=15)
        self.successResultOf(first)
        self.successResultOf(second)
        self.assertEqual(etcd.signals, [signal.SIGTERM])
        self.successResultOf(self._stop())

    def test_while_starting(self) -> None:
        """An etcd that is not ready can be stopped."""
        etcd = self._started()
        stopping = self._stop()
        etcd.end(signal=15)
        self.successResultOf(stopping)

    def test_before_there_is_a_process(self) -> None:
        """A start that is still being prepared is cancelled."""
        starting = self._start(None)
        stopping = self._stop()
        self.assertNoResult(stopping)
        self.reactor.processes[0].prints(VERSION)
        self.successResultOf(starting)
        self.successResultOf(stopping)
        self.assertEqual(len(self.reactor.processes), 1)
        self.assertEqual(self.supervisor.state(), Absent())

    def test_after_a_failure(self) -> None:
        """After a failure, a stop leads to Absent."""
        self._started().end(signal=9)
        self.successResultOf(self._stop())
        self.assertEqual(self.supervisor.state(), Absent())

    def test_start_again(self) -> None:
        """After a stop etcd can start again."""
        etcd = self._serving()
        stopping = self._stop()
        etcd.end(code=0)
        self.successResultOf(stopping)
        self._serving()


class AdoptionTests(SupervisorTests):
    """`EtcdSupervisor.adopt`."""

    def _adopted(self, supervisor: EtcdSupervisor) -> bool:
        adopting = Deferred.fromCoroutine(supervisor.adopt())
        last = self.reactor.processes[-1] if self.reactor.processes else None
        if last is not None and "--version" in last.command and last.running:
            last.prints(VERSION)
        return self.successResultOf(adopting)

    def test_nothing(self) -> None:
        """On a new machine there is nothing to adopt."""
        self.assertFalse(self._adopted(self.supervisor))
        self.assertEqual(self.supervisor.state(), Absent())

    def test_version_is_asked_ahead(self) -> None:
        """
        If nothing runs, the binary is asked for its version before the first start.
        """
        Deferred.fromCoroutine(self.supervisor.adopt())
        (asked,) = self.reactor.processes
        starting = self._start(None)
        self.assertNoResult(starting)
        asked.prints(VERSION)
        self.successResultOf(starting)
        self.assertEqual(len(self.reactor.processes), 2)

    def test_stopped_while_the_version_is_asked(self) -> None:
        """A stop kills the binary that was asked, and waits for its end."""
        Deferred.fromCoroutine(self.supervisor.adopt())
        (asked,) = self.reactor.processes
        stopping = self._stop()
        self.assertEqual(asked.signals, [signal.SIGKILL])
        self.assertNoResult(stopping)
        asked.end(signal=9)
        self.successResultOf(stopping)
        self.assertEqual(self.reactor.getDelayedCalls(), [])

    def _orphan(self, **environment: str) -> int:
        """Use our parent as the process, because it must exist to be watched."""
        pid = os.getppid()
        self._serving()
        self._runs(pid, 777, **environment)
        return pid

    def test_by_its_pid(self) -> None:
        """The etcd in the launch record is adopted, and its end is noticed."""
        provide_pidfd_open(self)
        pid = self._orphan()
        record = {**self._record(), "pid": pid, "start_time": 777}
        with open(os.path.join(self.directory, "e2d", "launch.json"), "w") as file:
            json.dump(record, file)
        second = self._supervisor()
        self.assertTrue(self._adopted(second))
        self.assertEqual(second.state(), Starting(pid=pid, since=0.0, adopted=True))
        self.reactor.advance(0)
        self.assertEqual(second.state(), Serving(pid=pid, since=0.0, adopted=True))
        (reader,) = self.reactor.getReaders()
        reader.doRead()
        self.assertIn("unknown", second.state().problem.message)
        self.assertEqual(self.reactor.getReaders(), [])

    def test_by_its_launch(self) -> None:
        """If e2d was killed before it wrote the pid, etcd is found by the launch id."""
        pid = self._orphan(E2D_LAUNCH="0000000000000001")
        second = self._supervisor()
        self.assertTrue(self._adopted(second))
        self.assertEqual(second.state().pid, pid)
        second._process.child.stop_watching()

    def test_pid_of_another_process(self) -> None:
        """Another process with the recorded pid is not our etcd."""
        pid = self._orphan()
        record = {**self._record(), "pid": pid, "start_time": 776}
        with open(os.path.join(self.directory, "e2d", "launch.json"), "w") as file:
            json.dump(record, file)
        second = self._supervisor()
        self.assertFalse(self._adopted(second))
        self.assertEqual(second.state().problem.kind, ProblemKind.DATA_LOCKED)

    def test_other_settings(self) -> None:
        """An etcd with other settings is adopted, with a warning until its restart."""
        self._orphan(E2D_LAUNCH="0000000000000001")
        self.settings = evolve(self.settings, options=options(log_level="info"))
        second = self._supervisor()
        self.assertTrue(self._adopted(second))
        (warning,) = second.warnings()
        self.assertRegex(warning, r"\(--log-level\).*e2d restart")
        second._process.child.stop_watching()

    def test_ended_meanwhile(self) -> None:
        """An etcd that ended before e2d returned is not adopted."""
        self._serving()
        self.assertFalse(self._adopted(self._supervisor()))

    def test_other_boot(self) -> None:
        """A pid from before a reboot does not count."""
        self._runs(4002, 777)
        self._started_and_recorded()
        self._write_proc("sys/kernel/random/boot_id", "other")
        second = self._supervisor()
        self.assertFalse(self._adopted(second))
        self.assertEqual(second.state().problem.kind, ProblemKind.DATA_LOCKED)

    def _started_and_recorded(self) -> None:
        starting = Deferred.fromCoroutine(self.supervisor.start(START))
        os.rename(os.path.join(self.proc, "4002"), os.path.join(self.proc, "hidden"))
        self.reactor.processes[-1].prints(VERSION)
        os.rename(os.path.join(self.proc, "hidden"), os.path.join(self.proc, "4002"))
        self.successResultOf(starting)

    def test_garbage_on_record(self) -> None:
        """An invalid launch record is ignored."""
        os.makedirs(os.path.join(self.directory, "e2d"))
        for content in ("[]", '{"pid": -1}', "{", '{"start": {"peers": [[1]]}}'):
            with open(os.path.join(self.directory, "e2d", "launch.json"), "w") as file:
                file.write(content)
            self.assertFalse(self._adopted(self._supervisor()))

    def test_stranger(self) -> None:
        """An etcd on our data that no e2d started is named, and not touched."""
        self._runs(99, 5)
        self.assertFalse(self._adopted(self.supervisor))
        self.assertIn("etcd (pid 99)", self._failed().problem.message)


class WarningTests(SupervisorTests):
    """`EtcdSupervisor.warnings`."""

    def test_settings(self) -> None:
        """Dangerous settings are among the warnings."""
        self.settings = evolve(self.settings, options=options(compaction_interval=0.0))
        self.assertIn("compaction is off", self._supervisor().standing_warnings()[0])
