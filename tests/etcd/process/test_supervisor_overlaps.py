"""
Tests of `e2d.etcd.process.supervisor`: overlapping calls, other etcds and full disks.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable

from attrs import evolve

from twisted.internet.defer import Deferred

from e2d.etcd.process.command_line import etcd_arguments
from e2d.etcd.process.supervisor import EtcdSupervisor
from e2d.model import (
    Absent,
    ChildFailed,
    EtcdVersion,
    InitialState,
    MemberID,
    ProblemKind,
    Serving,
    Starting,
    Stopping,
)
from tests.etcd.process.pidfds import provide_pidfd_open
from tests.etcd.process.supervised import VERSION, SupervisorTests
from tests.etcd.samples import START, status

_EXISTING = evolve(START, state=InitialState.EXISTING)


class OverlapTests(SupervisorTests):
    """Calls during slow work."""

    def setUp(self) -> None:
        """Given a pool that the test can hold up."""
        self.holding = False
        self.held: list[Callable[[], None]] = []
        super().setUp()

    def _now[T](self, function: Callable[[], T]) -> Deferred[T]:
        if not self.holding:
            return super()._now(function)
        done: Deferred[None] = Deferred()
        self.held.append(lambda: done.callback(None))
        return done.addCallback(lambda _: function())

    def _release(self) -> None:
        self.holding = False
        while self.held:
            self.held.pop(0)()

    def _start_again(self) -> Deferred[None]:
        return Deferred.fromCoroutine(self.supervisor.start(START))

    def test_absent_after_the_last_line(self) -> None:
        """The state is not Absent before the last log lines are read."""
        etcd = self._serving()
        stopping = self._stop()
        self.holding = True
        etcd.end(signal=15)
        self.assertIsInstance(self.supervisor.state(), Stopping)
        self.assertNoResult(stopping)
        self._release()
        self.successResultOf(stopping)
        self.assertEqual(self.supervisor.state(), Absent())
        self.assertEqual(self.seen, [Starting, Serving, Stopping, Absent])

    def test_record_of_the_next_start(self) -> None:
        """A slow stop does not remove the record of the next start."""
        self._serving().end(signal=9)
        self.holding = True
        stopping = self._stop()
        starting = self._start_again()
        self.assertNoResult(starting)
        self._release()
        self.successResultOf(stopping)
        self.successResultOf(starting)
        self.assertEqual(self._record()["launch_id"], "0000000000000002")
        self.assertIsInstance(self.supervisor.state(), Starting)

    def test_stopped_again_before_the_next_start(self) -> None:
        """A start that waits for a stop is cancelled by another stop."""
        self._serving().end(signal=9)
        self.holding = True
        first = self._stop()
        starting = self._start_again()
        second = self._stop()
        self._release()
        for each in (first, second, starting):
            self.successResultOf(each)
        self.assertEqual(self.supervisor.state(), Absent())
        self.assertIsNone(self._record())

    def test_last_words_take_long(self) -> None:
        """
        A failure is reported after two seconds, and the next log is still followed.
        """
        etcd = self._serving()
        self.holding = True
        etcd.end(signal=9)
        self.reactor.advance(2.0)
        self.assertIsInstance(self.supervisor.state(), ChildFailed)
        starting = self._start_again()
        self._release()
        self.successResultOf(starting)
        path = os.path.join(self.directory, "e2d", "etcd.log")
        with open(path, "ab") as log:
            log.write(b'{"level":"fatal","msg":"no space left on device"}\n')
        self.reactor.processes[-1].end(code=1)
        self.assertEqual(self._failed().problem.kind, ProblemKind.DISK_FULL)

    def test_stopped_before_it_is_written_down(self) -> None:
        """The pid of an etcd that has ended is not recorded afterwards."""
        starting = self._start(None)
        self.reactor.spawnProcess = self._hold_after(self.reactor.spawnProcess)
        self.reactor.processes[-1].prints(VERSION)
        self.assertNoResult(starting)
        stopping = self._stop()
        self.reactor.processes[-1].end(signal=15)
        self._release()
        self.successResultOf(starting)
        self.successResultOf(stopping)
        self.assertIsNone(self._record())

    def _hold_after(self, spawn: Callable[..., object]) -> Callable[..., object]:
        def spawn_and_hold(*arguments: object, **named: object) -> object:
            self.holding = True
            return spawn(*arguments, **named)

        return spawn_and_hold


class ForeignAnswerTests(SupervisorTests):
    """Another etcd answers at the address of ours."""

    def _adopted(self, **environment: str) -> EtcdSupervisor:
        self._runs(os.getppid(), 777, **environment)
        second = self._supervisor()
        adopting = Deferred.fromCoroutine(second.adopt())
        self.assertTrue(self.successResultOf(adopting))
        self.addCleanup(second._cancel_comparison)
        child = second._process.child
        self.addCleanup(child.stop_watching)
        return second

    def test_ours_all_the_same(self) -> None:
        """An adopted etcd stays ours, with a warning."""
        self._serving()
        self.expected = MemberID(0xAB)
        second = self._adopted(E2D_LAUNCH="0000000000000001")
        self.reactor.advance(0)
        self.assertIsInstance(second.state(), Starting)
        self.assertRegex(second.failures()[-1], "member 1 .* 127.0.0.1:0.*e2d restart")
        self.assertEqual(self._record()["launch_id"], "0000000000000001")

    def test_ours_is_found_by_a_start(self) -> None:
        """An etcd that could not be adopted at first is adopted by the next start."""
        self._runs(os.getppid(), 777, E2D_LAUNCH="feed")
        self.successResultOf(self._start())
        self.addCleanup(self.supervisor._process.child.stop_watching)
        self.assertEqual(
            self.supervisor.state(),
            Starting(pid=os.getppid(), since=0.0, adopted=True),
        )

    def test_ours_answers(self) -> None:
        """When our etcd answers, it serves, and the warning ends."""
        self._serving()
        self.expected = MemberID(0xAB)
        second = self._adopted(E2D_LAUNCH="0000000000000001")
        self.reactor.advance(0)
        self.answer = status(member_id=0xAB)
        self.reactor.advance(0.02)
        self.assertIsInstance(second.state(), Serving)
        self.assertFalse([each for each in second.failures() if "answers" in each])

    def test_adopted_before_its_binary_is_asked(self) -> None:
        """An adoption does not wait for a binary that hangs."""
        second = self._adopted(E2D_LAUNCH="feed")
        self.assertTrue(self.reactor.processes[-1].running)
        self.reactor.processes[-1].prints(VERSION)
        self.assertEqual(str(second.version()), "3.5.26")

    def test_binary_that_hangs_is_ended(self) -> None:
        """
        A binary that hangs is killed when etcd is stopped, and its end is waited for.
        """
        provide_pidfd_open(self)
        second = self._adopted(E2D_LAUNCH="feed")
        (asked,) = self.reactor.processes
        (reader,) = self.reactor.getReaders()
        reader.doRead()
        stopping = Deferred.fromCoroutine(second.stop())
        self.assertEqual(asked.signals[0], 9)
        asked.end(signal=9)
        self.successResultOf(stopping)
        self.assertEqual(self.reactor.getDelayedCalls(), [])

    def test_lost_record(self) -> None:
        """An etcd that an e2d started on our data is adopted without a record."""
        second = self._adopted(E2D_LAUNCH="feed")
        self.assertEqual(second.state().pid, os.getppid())

    def test_stale_record(self) -> None:
        """So it is with the record of an earlier start, which stays."""
        self._started()
        second = self._adopted(E2D_LAUNCH="feed")
        self.assertEqual(second.state().pid, os.getppid())
        self.assertEqual(self._record()["launch_id"], "0000000000000001")

    def test_other_settings_without_a_record(self) -> None:
        """Its settings are then read from its arguments."""
        command = (
            self.binary,
            *etcd_arguments(self.settings, START, EtcdVersion(3, 5, 26)),
        )
        changed = (*command[:-1], "--log-level=warn")
        self._runs(os.getppid(), 777, E2D_LAUNCH="feed")
        self._write_proc(f"{os.getppid()}/cmdline", "\0".join(changed) + "\0")
        second = self._supervisor()
        adopting = Deferred.fromCoroutine(second.adopt())
        self.assertTrue(self.successResultOf(adopting))
        self.addCleanup(second._process.child.stop_watching)
        self.reactor.processes[-1].prints(VERSION)
        (warning,) = second.warnings()
        self.assertIn("with settings", warning)


class DiskTests(SupervisorTests):
    """Errors of the disk."""

    def _start_existing(self) -> None:
        starting = Deferred.fromCoroutine(self.supervisor.start(_EXISTING))
        self.reactor.processes[-1].prints(VERSION)
        self.successResultOf(starting)

    def test_full_disk(self) -> None:
        """A member with data starts on a full disk, with a warning."""
        with open(os.path.join(self.directory, "e2d"), "w"):
            pass
        self._start_existing()
        self.assertIsInstance(self.supervisor.state(), Starting)
        record, log = self.supervisor.failures()
        self.assertIn("can't be recorded", record)
        self.assertIn("etcd's log can't be opened", log)
        stopping = self._stop()
        self.reactor.processes[-1].end(signal=15)
        self.successResultOf(stopping)
        self.assertEqual(self.supervisor.failures(), ())

    def test_record_of_another_start(self) -> None:
        """A stop removes the record of its own etcd only."""
        etcd = self._started()
        path = os.path.join(self.directory, "e2d", "launch.json")
        other = {**self._record(), "launch_id": "feed"}
        with open(path, "w") as file:
            json.dump(other, file)
        stopping = self._stop()
        etcd.end(signal=15)
        self.successResultOf(stopping)
        self.assertEqual(self._record(), other)

    def _refusing(self, number: int) -> None:
        """Make the pool fail at one piece of work."""
        left = iter(range(number))
        work = self._now

        def refuse[T](function: Callable[[], T]) -> Deferred[T]:
            if next(left, None) is None and not self.refused:
                self.refused = True
                return work(self._fail)
            return work(function)

        self.refused = False
        self._now = refuse
        self.supervisor = self._supervisor()

    def _fail(self) -> None:
        raise OSError(24, "Too many open files")

    def test_any_work_refused(self) -> None:
        """Whatever fails, a start fails or succeeds, and can be stopped."""
        for number in range(12):
            self._refusing(number)
            starting = Deferred.fromCoroutine(self.supervisor.start(START))
            if self.reactor.processes[-1].running:
                self.reactor.processes[-1].prints(VERSION)
            self.successResultOf(starting)
            self.assertIsInstance(self.supervisor.state(), Starting | ChildFailed)
            if isinstance(self.supervisor.state(), ChildFailed):
                self.assertIn("Too many open files", self._failed().problem.message)
            stopping = self._stop()
            if self.reactor.processes[-1].running:
                self.reactor.processes[-1].end(signal=15)
            self.successResultOf(stopping)
            self.assertEqual(self.supervisor.state(), Absent())

    def test_any_work_of_an_adoption_refused(self) -> None:
        """So it is for an adoption."""
        self._runs(os.getppid(), 777, E2D_LAUNCH="feed")
        for number in range(4):
            self._refusing(number)
            adopting = Deferred.fromCoroutine(self.supervisor.adopt())
            if self.successResultOf(adopting):
                self.supervisor._cancel_comparison()
                self.supervisor._process.child.stop_watching()
            else:
                self.assertIn("Too many open files", self._failed().problem.message)
                self.successResultOf(self._stop())
