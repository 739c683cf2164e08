"""The only survivor is a former leader, which has writes that were never committed."""

from __future__ import annotations

import contextlib
import json
import os
import signal
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from tests.harness.clients.load import Gateway, GatewayError
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_each_line, on_newest_line
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING
from tests.harness.nodes.releases import PREVIOUS, install
from tests.harness.snapshots.change_log import LogCase
from tests.harness.snapshots.restores import await_no_quorum, command, lose, start
from tests.harness.watching import until
from tests.options import long

UNCOMMITTED = 15

Store = Callable[[int, list[Node]], object]


def fill_log(leader: Node, followers: list[Node]) -> None:
    """Cut a leader off, give it writes, and kill all etcds."""

    def put(number: int) -> None:
        gateway = Gateway(leader.client)
        with contextlib.closing(gateway), contextlib.suppress(GatewayError):
            gateway.put(f"uncommitted/{number}", "x")

    def has_all() -> bool:
        wal = b"".join(map(_beginning, leader.data.glob("member/wal/*.wal")))
        return wal.count(b"uncommitted/") == UNCOMMITTED

    pids = [each.etcd_pid() for each in followers]
    with ThreadPoolExecutor(UNCOMMITTED) as clients:
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        clients.map(put, range(UNCOMMITTED))
        try:
            until("the leader's WAL has the writes", has_all)
        finally:
            for each in (leader, *followers):
                each.crash()


def _beginning(path: os.PathLike[str]) -> bytes:
    with open(path, "rb") as file:
        return file.read(1024 * 1024)


class FormerLeaderCase(LogCase):
    """Three nodes, of which two elect a new leader, and are lost."""

    def recovers(self, etcd: EtcdLine, store: Store, **continuous: object) -> None:
        """
        ``e2d recover`` brings back the new leader's write, and no uncommitted one.

        :param store: gets a revision into the store, from the two nodes.
        """
        snapshot = {**self.directory(), "interval": "1h", "continuous": continuous}
        cluster = self.backed_up(etcd, snapshot=snapshot)
        cluster.found()
        leader, *others = cluster.leader_first()
        command(leader, "snapshot", "save")
        fill_log(leader, others)
        (heartbeat,) = self.store.glob("*/*/head.json")
        before_election = heartbeat.read_bytes()
        start(*others)
        for each in others:
            each.wait_ready(FORMING)
        store(self.put(cluster, others[0]), others)
        lose(*others)
        heartbeat.write_bytes(before_election)  # they were lost before the next one
        leader.start()
        await_no_quorum(leader, *others)
        done = command(leader, "recover", "--now", "--yes")
        command(leader, "recover", "--now", "--yes")  # to serve with one voter
        leader.wait_ready(FORMING)
        self.assertEqual(leader.all("uncommitted/"), {}, done.err)
        cluster.check(leader)
        self.assertIn("missed an election", leader.log())


@on_newest_line
class LoggedTests(FormerLeaderCase):
    """See the module."""

    def test_segment(self, etcd: EtcdLine) -> None:
        """Only a segment of the change log shows the new term."""
        self.recovers(
            etcd, lambda revision, nodes: self.stored(revision, *nodes), enabled=True
        )


@long
@on_each_line
class UnloggedTests(FormerLeaderCase):
    """The running change log does not get the write."""

    def test_snapshot(self, etcd: EtcdLine) -> None:
        """Only a manifest shows the new term."""

        def save(_revision: int, nodes: list[Node]) -> None:
            command(nodes[0], "snapshot", "save")

        self.recovers(etcd, save, enabled=False)

    def test_last_writes(self, etcd: EtcdLine) -> None:
        """The write is stored from a database, after etcd has exited."""

        def stop(_revision: int, nodes: list[Node]) -> None:
            for each in nodes:
                each.send(signal.SIGTERM)
            for each in nodes:
                each.wait()

        self.recovers(etcd, stop, enabled=True, interval="1m")


@long
@on_newest_line
class ReleaseTests(LogCase):
    """e2d 1.6 knows no terms in manifests and segments."""

    def test_read_by_both(self, etcd: EtcdLine) -> None:
        """Each release continues and verifies the signed backups of the other."""
        _, node = self.one(etcd, snapshot=self.sealed())
        for release in (PREVIOUS, None):
            node.stop()
            install(node, release)
            node.serve()
            answer = json.loads(node.ctl("put", "key", "x", "-w", "json"))
            revision = answer["header"]["revision"]
            self.stored(revision, node)
            self.assertEqual(self.fetch(node, f"--revision={revision}")[1], revision)
        self.assertEqual(len(list(self.store.glob("*/*/head.json"))), 1)
