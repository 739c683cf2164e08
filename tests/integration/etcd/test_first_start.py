"""
e2d is killed at each step before it starts etcd, and a real learner after its start.
"""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Callable, Coroutine
from itertools import count
from pathlib import Path
from typing import Any

from attrs import evolve

from twisted.internet.defer import Deferred

from e2d.model import (
    BootstrapRecord,
    DataState,
    Empty,
    HoldsMember,
    Lost,
    MemberID,
    NeverWritten,
    Swapping,
)
from simulation.contracts.data_directory import FOUNDING, JOINING, STARTED, lost
from tests.etcd.on_disk import ORIGINAL, write_database, write_log, write_snapshot
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.learners import HEAD_BYTES, SNAPSHOTS, Learner, OnOneDisk
from tests.harness.etcd.lines import lines, on_each, on_each_line
from tests.harness.watching import until

WITHDRAWN = BootstrapRecord(withdrawn=(FOUNDING.proposal_id,))
NEXT_SEAT = evolve(JOINING, member_id=MemberID(0xA2))

KILLED = 9
MOST_STEPS = 200


class KilledAtEveryStepTests(OnOneDisk):
    """A process is killed before the first thing it does to the disk, the second..."""

    def setUp(self) -> None:
        """Given a directory that can be made as often as needed."""
        self.use(Path(self.mktemp()).absolute())

    def reset(self) -> None:
        """Have a new disk."""
        for name in ("member", "e2d/aside"):
            shutil.rmtree(self.path / name, ignore_errors=True)
        for record in (self.path / "e2d").iterdir():
            if record.name != "lock":
                record.unlink()
        self.done(self.make().node_id())

    def is_killed[T](
        self, step: int, work: Callable[[], Coroutine[Any, Any, T]]
    ) -> bool:
        """
        Do it in a child that dies right before so many a step.

        :return: False when it came to its end before.
        """
        child = os.fork()
        if child == 0:
            try:
                die_before(step, str(self.path))
                finished = Deferred.fromCoroutine(work())
                os._exit(0 if finished.result is None else 1)
            finally:
                os._exit(1)  # whatever it was, the tests go on in the parent only
        code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        self.assertIn(code, (0, KILLED))
        return code == KILLED

    def every_kill[T](
        self,
        given: Callable[[], None],
        work: Callable[[], Coroutine[Any, Any, T]],
        then: Callable[[], None],
    ) -> int:
        """How many kills there were until it came to its end."""
        for step in count():
            assert step < MOST_STEPS
            self.reset()
            given()
            killed = self.is_killed(step, work)
            then()
            if not killed:
                return step
        raise AssertionError

    def started(self) -> None:
        """Given a founding whose etcd wrote to its log."""
        self.done(self.make().record_bootstrap(STARTED))
        write_log(self.path)
        write_database(self.path, b"")

    def assert_not_empty_too_early(self) -> DataState:
        """Empty it is only when its record cannot start the founding again."""
        state = self.examine()
        agreement = self.done(self.make().bootstrap_record())
        self.assertEqual(isinstance(state, Empty), agreement == WITHDRAWN, state)
        self.assertIsInstance(state, HoldsMember | Swapping | Lost | Empty)
        return state

    def assert_abandoned(self) -> None:
        """It is, and what etcd wrote lies aside, once."""
        self.assertEqual(self.examine(), Empty())
        self.assertEqual(self.done(self.make().bootstrap_record()), WITHDRAWN)
        (there,) = (self.path / "e2d/aside").iterdir()
        self.assertTrue((there / "member/wal").exists())

    def test_abandon(self) -> None:
        """Killed while it abandons a founding, the next e2d goes on to the end."""

        def then() -> None:
            self.assert_not_empty_too_early()
            self.done(self.make().abandon_bootstrap())
            self.assert_abandoned()

        kills = self.every_kill(
            self.started, lambda: self.make().abandon_bootstrap(), then
        )
        self.assertGreater(kills, 10)

    def test_abandon_with_the_swap_finished_first(self) -> None:
        """So it does when the swap is finished on its own before."""

        def then() -> None:
            if isinstance(self.assert_not_empty_too_early(), Swapping):
                self.done(self.make().finish_swap())
                self.assertEqual(self.assert_not_empty_too_early(), Lost())
            self.done(self.make().abandon_bootstrap())
            self.assert_abandoned()

        kills = self.every_kill(
            self.started, lambda: self.make().abandon_bootstrap(), then
        )
        self.assertGreater(kills, 10)

    def test_abandon_killed_again_and_again(self) -> None:
        """And when each next one is killed at the same step, it comes to an end."""
        for step in range(40):
            self.reset()
            self.started()
            self.is_killed(step, lambda: self.make().abandon_bootstrap())
            self.assert_not_empty_too_early()
            self.is_killed(step, lambda: self.make().abandon_bootstrap())
            self.assert_not_empty_too_early()
            self.done(self.make().abandon_bootstrap())
            self.assert_abandoned()

    def test_record_agreement(self) -> None:
        """Killed before its record says so, a founding was not started."""

        def then() -> None:
            started = self.done(self.make().bootstrap_record()) == STARTED
            expected = NeverWritten(start=FOUNDING) if started else Empty()
            self.assertEqual(self.examine(), expected)
            self.done(self.make().record_bootstrap(STARTED))
            self.assertEqual(self.examine(), NeverWritten(start=FOUNDING))

        def work() -> Coroutine[Any, Any, None]:
            return self.make().record_bootstrap(STARTED)

        self.assertGreater(self.every_kill(lambda: None, work, then), 3)

    def test_record_joining(self) -> None:
        """Killed while a seat follows on another, neither is Empty in between."""

        def given() -> None:
            self.done(self.make().record_joining(JOINING))
            (self.path / "member/snap").mkdir()
            (self.path / "member/snap/0000000000000005.snap.db").touch()

        def then() -> None:
            state = self.examine()
            if isinstance(state, Swapping):
                self.done(self.make().finish_swap())
                state = self.examine()
            allowed = [
                lost(JOINING),
                NeverWritten(start=JOINING),
                NeverWritten(start=NEXT_SEAT),
            ]
            self.assertIn(state, allowed)
            self.done(self.make().record_joining(NEXT_SEAT))
            self.assertEqual(self.examine(), NeverWritten(start=NEXT_SEAT))
            self.assertEqual(os.listdir(self.path / "member"), ["e2d-founding"])

        def work() -> Coroutine[Any, Any, None]:
            return self.make().record_joining(NEXT_SEAT)

        self.assertGreater(self.every_kill(given, work, then), 10)

    def test_record_the_same_joining(self) -> None:
        """Killed while a seat is to be taken again, it is NeverWritten all the time."""

        def given() -> None:
            self.done(self.make().record_joining(JOINING))
            write_log(self.path, HEAD_BYTES)
            write_snapshot(self.path)

        def then() -> None:
            self.assertEqual(self.examine(), NeverWritten(start=JOINING))
            self.done(self.make().record_joining(JOINING))
            self.assertEqual(self.examine(), NeverWritten(start=JOINING))

        def work() -> Coroutine[Any, Any, None]:
            return self.make().record_joining(JOINING)

        self.assertGreater(self.every_kill(given, work, then), 5)

    def test_set_aside(self) -> None:
        """Killed while data is set aside it is never Empty, and Lost at the end."""

        def given() -> None:
            write_log(self.path)
            write_database(self.path, b"")

        def then() -> None:
            state = self.examine()
            self.assertIsInstance(state, HoldsMember | Swapping | Lost)
            if isinstance(state, HoldsMember):
                self.done(self.make().set_aside("evicted"))
            self.done(self.make().finish_swap())
            self.assertEqual(self.examine(), lost(ORIGINAL))

        async def work() -> None:
            await self.make().set_aside("evicted")

        self.assertGreater(self.every_kill(given, work, then), 5)


def die_before(step: int, path: str) -> None:
    """Have this process end right before so many a thing it does below a path."""
    done = count()

    def watch(event: str, arguments: tuple[object, ...]) -> None:
        if not (event == "open" or event.startswith("os.")) or not arguments:
            return
        if not str(arguments[0]).startswith(path) or event == "os.listdir":
            return
        if next(done) == step:
            os._exit(KILLED)

    sys.addaudithook(watch)


@on_each_line
class KilledJoinTests(Learner):
    """Killed before the leader sends anything, or while it does."""

    def test_no_log_yet(self, etcd: EtcdLine) -> None:
        """Killed while its log is in the making."""
        self.join(etcd)
        self.kill_when("snap/db")
        self.assert_joins()

    def test_log_just_made(self, etcd: EtcdLine) -> None:
        """Killed the moment its log is there."""
        self.join(etcd)
        self.kill_when("wal")
        self.assert_joins()

    def test_log_without_entries(self, etcd: EtcdLine) -> None:
        """Killed before the leader sent anything, it joins as if for the first time."""
        self.join(etcd)
        self.behead()
        self.restart_leader()
        self.assertEqual(self.examine(), NeverWritten(start=self.seat))
        self.assert_joins()

    def test_while_it_tries_to_write(self, etcd: EtcdLine) -> None:
        """Killed while it tries whether it may write, it joins all the same."""
        self.join(etcd)
        (self.path / "member/.touch").touch()
        self.assertEqual(self.examine(), NeverWritten(start=self.seat))
        self.assert_joins()

    def test_waiting_for_its_leader(self, etcd: EtcdLine) -> None:
        """While it waits for its leader it holds a member; and it may wait again."""
        self.join(etcd)
        self.behead()
        self.leader.kill()
        self.node.start()
        until("it waits", lambda: isinstance(self.examine(), HoldsMember))
        self.assert_holds()
        self.node.kill()
        self.assertEqual(self.examine(), NeverWritten(start=self.seat))
        self.node.start()
        self.leader.start()
        until("it is filled", self.is_filled)
        self.assert_holds()


class SnapshotTests(Learner):
    """Killed when the leader's snapshot has come, and the log perhaps not yet."""

    def test_snapshot(self, etcd: EtcdLine) -> None:
        """It is filled at the next start."""
        option = SNAPSHOTS[etcd.name]
        self.join(etcd, "--snapshot-count=5", f"--{option}=1")
        self.kill_when("snap/*.snap*")
        self.assert_joins()


on_each([each for each in lines() if each.name in SNAPSHOTS], SnapshotTests)
