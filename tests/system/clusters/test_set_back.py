"""Members whose disks are reset to an older state."""

from __future__ import annotations

import shutil
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from e2d.cluster.memory.raft_progress import LogPositions
from e2d.etcd.data.wal_tail import read_tail
from e2d.model import (
    ClusterID,
    EtcdMember,
    EtcdRole,
    EtcdStatus,
    LogPosition,
    MemberID,
    Revision,
    SeenPosition,
)
from tests.harness.clients.load import Gateway, GatewayError, Writers
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_newest_line
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import POLL, RESEATING, Cluster, ClusterTestCase
from tests.harness.watching import until
from tests.options import LONG, long, scaled

LOOKS = 4
"""Of others at a member, while it writes: two that succeed are enough."""

ROUNDS = 5 if LONG else 1
"""How often two members are killed while they write."""

RETRY = 0.02


def restore(copy: Path, node: Node) -> None:
    """Put an old copy of a node's data directory back, as a snapshot of a VM does."""
    shutil.rmtree(node.data)
    shutil.copytree(copy, node.data)


def aside(node: Node) -> list[str]:
    """What a node has set aside."""
    return sorted(each.name for each in (node.data / "e2d/aside").glob("*"))


class SetBackCase(ClusterTestCase):
    """One of three nodes is reset to an older state."""

    def _set_back(self, cluster: Cluster, node: Node, through: Node) -> None:
        """Kill a node, and start it with the data from before the last writes."""
        node.crash()
        copy = node.root / "copy"
        shutil.copytree(node.data, copy, ignore=shutil.ignore_patterns("*.sock"))
        node.start()
        cluster.await_voters("n1", "n2", "n3")
        others = [each for each in cluster.running() if each is not node]
        with cluster.writing(through):
            cluster.await_looks(LOOKS, *others)
        node.crash()
        restore(copy, node)


@on_newest_line
class SetBackTests(SetBackCase):
    """The other nodes have quorum without it."""

    def test_follower(self, line: EtcdLine) -> None:
        """Its data is set aside, and it joins again as a new member."""
        cluster = self.cluster(line, evictAfter="1h", unsafeNoFsync=False)
        cluster.found()
        cluster.write(cluster["n1"])
        through, node, _ = cluster.leader_first()
        old = node.identity()
        self._set_back(cluster, node, through)
        with cluster.writing(through) as writers:
            before = writers.count()
            node.start()
            until("its data is set aside", lambda: aside(node), scaled(120), POLL)
            cluster.await_voters("n1", "n2", "n3", seconds=RESEATING)
            self.assertGreater(writers.count(), before)
        self.assertEqual(node.identity()[0], old[0])
        self.assertNotEqual(node.identity()[1], old[1])
        (name,) = aside(node)
        self.assertIn("set-back", name)
        self.assertIn("saw entry", node.log())
        cluster.check(*cluster.nodes.values())


class NeededTests(SetBackCase):
    """There is no quorum without it."""

    @long
    def test_needed(self) -> None:
        """Without a known majority nothing is set aside, and a person has to decide."""
        cluster = self.cluster(evictAfter="1h", unsafeNoFsync=False)
        cluster.found()
        cluster.write(cluster["n1"])
        through, node, other = cluster.leader_first()
        self._set_back(cluster, node, through)
        other.kill()
        until("it is missed", lambda: through.misses(other.name), scaled(60), POLL)
        node.start()

        def halts() -> bool:
            plan = (node.view() or {"plan": {"code": None}})["plan"]
            return bool(plan["code"] == "E2D-H19")

        until("it halts", halts, scaled(120), POLL)
        until("its etcd has ended", lambda: not node.etcds(), scaled(60), POLL)
        self.assertEqual(aside(node), [])
        other.start()
        until("its data is set aside", lambda: aside(node), scaled(120), POLL)
        cluster.await_voters("n1", "n2", "n3", seconds=RESEATING)
        cluster.check(*cluster.nodes.values())


class Watcher:
    """
    Asks a member how far it is, as fast as it answers, as another node would.

    :ivar last: what it answered last.
    :ivar asked: how often it answered, and
    :ivar progress: was further than before.
    """

    def __init__(self, node: Node) -> None:
        self._node = node
        self._ids = node.identity()
        self._positions = LogPositions()
        self._stop = threading.Event()
        self.last: EtcdStatus | None = None
        self.asked = self.progress = 0

    @contextmanager
    def watching(self) -> Iterator[None]:
        """Ask in the background."""
        thread = threading.Thread(target=self._watch, daemon=True)
        thread.start()
        try:
            yield
        finally:
            self._stop.set()
            thread.join()

    def seen(self) -> SeenPosition | None:
        """What is told of it once it does not answer."""
        told = self._update(None)
        return told[0] if told else None

    def _watch(self) -> None:
        gateway = Gateway(self._node.client)
        while not self._stop.is_set():
            try:
                said = gateway.call("/v3/maintenance/status")
            except GatewayError:
                time.sleep(RETRY)
                continue
            self.asked += 1
            before = self.last
            self.last = self._status(int(said["raftTerm"]), int(said["raftIndex"]))
            if before is not None and self.last.raft_index > before.raft_index:
                self.progress += 1
            self._update(self.last)
        gateway.close()

    def _update(self, answer: EtcdStatus | None) -> tuple[SeenPosition, ...]:
        member_id = MemberID(int(self._ids[1], 16))
        return self._positions.update(
            0.0,
            status=self._status(1, 1),
            members=(EtcdMember(member_id=member_id, name=self._node.name),),
            answers={member_id: answer},
        )

    def _status(self, term: int, index: int) -> EtcdStatus:
        return EtcdStatus(
            cluster_id=ClusterID(int(self._ids[0], 16)),
            member_id=MemberID(int(self._ids[1], 16)),
            leader=None,
            role=EtcdRole.VOTER,
            revision=Revision(1),
            raft_term=term,
            raft_index=index,
            raft_applied_index=None,
            version=self._node.etcd.version,
            db_size_bytes=0,
            db_size_in_use_bytes=None,
        )


def tail(node: Node) -> LogPosition:
    """The last entry of a node's log, while its etcd does not run."""
    found = read_tail(str(node.data / "member/wal"))
    assert found is not None
    return found


@on_newest_line
class HealthyTests(ClusterTestCase):
    """A healthy log never looks older than what others have seen of it."""

    def test_kill_under_load(self, line: EtcdLine) -> None:
        """A member that is killed while writing still has all that others saw."""
        cluster = self.cluster(line, evictAfter="1h", unsafeNoFsync=False)
        cluster.found()
        for _ in range(ROUNDS):
            for node in cluster.leader_first()[:2]:
                self._kill(node)
                node.start()
                cluster.await_voters("n1", "n2", "n3")
                self.assertEqual(aside(node), [])

    def _kill(self, node: Node) -> None:
        writers, watcher = Writers(node.client, "scene/kill", count=8), Watcher(node)
        with writers.writing(), watcher.watching():
            until(
                "much was written, and seen",
                lambda: writers.count() > 100 and watcher.progress > 5,
                scaled(120),
                0.01,
            )
            node.crash()
        seen = watcher.seen()
        assert seen is not None
        self.assertLessEqual(seen.index, tail(node).index)
        self.assertLessEqual(seen.term, tail(node).term)

    def test_same_numbers(self, line: EtcdLine) -> None:
        """The raft index that etcd reports is the number of an entry in its log."""
        cluster = self.cluster(line, evictAfter="1h", unsafeNoFsync=False)
        cluster.found()
        cluster.write(cluster["n1"], 20)
        node = cluster.followers()[0]
        for _ in range(3):
            seen, entered = self._asked_and_killed(node)
            self.assertLessEqual(seen, entered)
            if seen == entered:
                return
            node.start()  # etcd itself entered something in between
            cluster.await_voters("n1", "n2", "n3")
        self.fail(f"{seen} was told, and {entered} is the last entry")

    def _asked_and_killed(self, node: Node) -> tuple[LogPosition, LogPosition]:
        """The last reported index, and the last entry of the log after a kill."""
        watcher = Watcher(node)
        with watcher.watching():
            until("it was asked", lambda: watcher.asked > 50, scaled(60), 0.01)
        node.crash()
        last = watcher.last
        assert last is not None
        return LogPosition(term=last.raft_term, index=last.raft_index), tail(node)
