"""
e2d is killed at each step before it starts etcd, and a real learner after its start.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Awaitable, Callable, Coroutine
from datetime import UTC, datetime
from itertools import count
from pathlib import Path
from random import Random
from typing import Any, TypeVar

from attrs import evolve

from twisted.internet.defer import Deferred, succeed

from e2d.etcd.data.directory import DataDirectory
from e2d.etcd.data.lock import DataDirectoryLock
from e2d.model import (
    BootstrapRecord,
    ClusterID,
    DataState,
    Empty,
    HoldsMember,
    Joining,
    Lost,
    MemberID,
    NeverWritten,
    NodeName,
    Swapping,
)
from simulation.contracts.data_directory import FOUNDING, JOINING, STARTED, lost
from tests.etcd.on_disk import ORIGINAL, write_database, write_log, write_snapshot
from tests.harness.cases import TestCase
from tests.harness.etcd.etcds import EtcdLine, Etcds, Node
from tests.harness.etcd.lines import lines, on_each, on_each_line
from tests.harness.watching import until
from tests.options import scaled

T = TypeVar("T")

WITHDRAWN = BootstrapRecord(withdrawn=(FOUNDING.proposal_id,))
NEXT_SEAT = evolve(JOINING, member_id=MemberID(0xA2))

HEAD_BYTES = 80
"""The three records that a new log starts with."""

SNAPSHOTS = {
    "3.5": "experimental-snapshot-catchup-entries",
    "3.6": "snapshot-catchup-entries",
    "3.7": "snapshot-catchup-entries",
}
"""How a leader is told to send a snapshot instead of old entries; 3.4 cannot be."""

KILLED = 9
MOST_STEPS = 200


def at_once(function: Callable[[], T]) -> Awaitable[T]:
    """A pool that has no threads."""
    return succeed(function())


class OnOneDisk(TestCase):
    """A data directory, and one e2d after the other on it."""

    def use(self, path: Path) -> None:
        """Lock it."""
        self.path = path
        lock = DataDirectoryLock(str(path))
        lock.acquire()
        self.addCleanup(lock.release)
        self.lock = lock

    def make(self) -> DataDirectory:
        """The next e2d."""
        return DataDirectory(
            run_in_pool=at_once,
            path=str(self.path),
            state_directory=None,
            peer_url=None,
            nonce=Random(7).randbytes,
            utc_now=lambda: datetime(2026, 3, 1, tzinfo=UTC),
            lock=self.lock,
        )

    def done(self, work: Coroutine[Any, Any, T]) -> T:
        """What it returns."""
        result: T = self.successResultOf(Deferred.fromCoroutine(work))
        return result

    def examine(self) -> DataState:
        """What a new e2d says of it."""
        return self.done(self.make().examine(0.0))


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

    def is_killed(self, step: int, work: Callable[[], Coroutine[Any, Any, T]]) -> bool:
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

    def every_kill(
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


class Learner(OnOneDisk):
    """A learner that is killed between its first exec and what the leader sends."""

    def join(self, etcd: EtcdLine, *options: str) -> None:
        """
        Given a seat, right before the exec of its etcd.

        :param options: of the leader's, besides.
        """
        self.etcds = Etcds(etcd)
        self.addCleanup(self.etcds.close)
        self.etcds.found(1)
        (self.leader,) = self.etcds.nodes
        until("the leader serves", lambda: self.put(self.leader))
        if options:
            self.leader.arguments += options
            self.restart_leader()
            for _ in range(30):
                self.etcds.etcdctl("put", "k", "v")
        url = self.etcds.new_peer_url()
        said = self.etcds.etcdctl(
            "member", "add", "n2", "--learner", f"--peer-urls={url}"
        )
        added = re.search(r"Member +(\w+) added .*cluster +(\w+)", said)
        assert added is not None, said
        peers = {"n1": self.leader.peer_url, "n2": url}
        self.node = self.etcds.prepare("n2", peers, url)
        self.seat = Joining(
            cluster_id=ClusterID(int(added[2], 16)),
            member_id=MemberID(int(added[1], 16)),
            lineage=None,
            peers=tuple((NodeName(name), each) for name, each in peers.items()),
        )
        self.use(self.etcds.directory / "n2")
        self.done(self.make().record_joining(self.seat))

    def put(self, node: Node) -> bool:
        """Whether a write succeeds."""
        return self.ctl(node, "put", "k", "v") == "OK\n"

    def ctl(self, node: Node, *arguments: str) -> str:
        """What etcdctl prints."""
        return subprocess.run(
            [
                node.line.binary("etcdctl"),
                f"--endpoints={node.client}",
                "--command-timeout=2s",
                *arguments,
            ],
            env={"ETCDCTL_API": "3"},
            check=False,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            text=True,
            timeout=scaled(20),
        ).stdout

    def restart_leader(self) -> None:
        """Have it forget how far its follower was."""
        self.leader.kill()
        self.leader.start()
        until("the leader serves again", lambda: self.put(self.leader))

    def is_filled(self) -> bool:
        """Whether the learner has what the leader has."""
        return self.ctl(self.node, "get", "k", "--consistency=s") == "k\nv\n"

    def kill_when(self, pattern: str) -> None:
        """Kill it as soon as something appears in ``member/``."""
        member = self.path / "member"
        self.node.start()
        until(pattern, lambda: [*member.glob(pattern)])
        self.node.kill()

    def assert_joins(self) -> None:
        """The next start, as e2d does it, is filled; and then it holds a member."""
        state = self.examine()
        self.assertIsInstance(state, NeverWritten | HoldsMember)
        if isinstance(state, NeverWritten):
            self.assertEqual(state, NeverWritten(start=self.seat))
            self.done(self.make().record_joining(self.seat))
        self.node.start()
        until("it is filled", self.is_filled)
        self.node.kill()
        self.assert_holds()

    def assert_holds(self) -> None:
        """It is the data of the member that was to join."""
        state = self.examine()
        assert isinstance(state, HoldsMember), state
        self.assertEqual(
            (state.member_id, state.cluster_id),
            (self.seat.member_id, self.seat.cluster_id),
        )

    def behead(self) -> None:
        """Have a log as it is before the leader sends anything."""
        self.node.start()
        until("it is filled", self.is_filled)
        self.node.kill()
        shutil.rmtree(self.path / "member" / "snap")
        (log,) = (self.path / "member" / "wal").glob("*.wal")
        with log.open("r+b") as file:
            file.truncate(HEAD_BYTES)
            file.truncate(64_000_000)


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
