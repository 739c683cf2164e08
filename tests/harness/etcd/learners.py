"""A real learner that is killed during its first start."""

from __future__ import annotations

import re
import shutil
import subprocess
from collections.abc import Awaitable, Callable, Coroutine
from datetime import UTC, datetime
from pathlib import Path
from random import Random
from typing import Any

from twisted.internet.defer import Deferred, succeed

from e2d.etcd.data.directory import DataDirectory
from e2d.etcd.data.lock import DataDirectoryLock
from e2d.model import (
    ClusterID,
    DataState,
    HoldsMember,
    Joining,
    MemberID,
    NeverWritten,
    NodeName,
)
from tests.harness.cases import TestCase
from tests.harness.etcd.etcds import EtcdLine, Etcds, Node
from tests.harness.watching import until
from tests.options import scaled

HEAD_BYTES = 80
"""The three records that a new log starts with."""

SNAPSHOTS = {
    "3.5": "experimental-snapshot-catchup-entries",
    "3.6": "snapshot-catchup-entries",
    "3.7": "snapshot-catchup-entries",
}
"""How a leader is told to send a snapshot instead of old entries; 3.4 cannot be."""


def at_once[T](function: Callable[[], T]) -> Awaitable[T]:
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
            nonce=Random(7).randbytes,
            utc_now=lambda: datetime(2026, 3, 1, tzinfo=UTC),
            lock=self.lock,
        )

    def done[T](self, work: Coroutine[Any, Any, T]) -> T:
        """What it returns."""
        result: T = self.successResultOf(Deferred.fromCoroutine(work))
        return result

    def examine(self) -> DataState:
        """What a new e2d says of it."""
        return self.done(self.make().examine(0.0))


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
