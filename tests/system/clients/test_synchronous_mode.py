"""No restore is automatic if the keys show Patroni's ``synchronous_mode``."""

from __future__ import annotations

import json
import re
import shlex

from tests.harness.etcd.damages import page, wal_header
from tests.harness.etcd.lines import newest
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, POLL, Cluster
from tests.harness.snapshots.change_log import LOGGED, LogCase
from tests.harness.snapshots.restores import (
    age_heartbeats,
    await_code,
    command,
    lose,
    record_of,
    start,
)
from tests.harness.watching import until
from tests.options import long

ON = '{"leader":"pg1","sync_standby":"pg2"}'
OFF = '{"leader":null,"sync_standby":null}'


class PatroniCase(LogCase):
    """Clusters with a change log."""

    def used(self, size: int, before: str, after: str, **recovery: str) -> Cluster:
        """A cluster whose key ``sync`` has changed since its last snapshot."""
        alone = {"requiredClusterSize": 1, "discovery": None} if size == 1 else {}
        snapshot = {**self.directory(), **LOGGED}
        cluster = self.backed_up(
            newest(), snapshot=snapshot, recovery=recovery, **alone
        )
        nodes = cluster.prepare(size)
        start(*nodes)
        cluster.await_voters(*cluster.nodes)
        node = nodes[0]
        lease = node.ctl("lease", "grant", "3600").split()[1]
        node.ctl("put", "/db/a/initialize", "7310452398871234567")
        node.ctl("put", "/db/a/leader", "pg1", "--lease", lease)
        node.ctl("put", "/db/a/sync", before)
        command(node, "snapshot", "save")
        answer = json.loads(node.ctl("put", "/db/a/sync", after, "-w", "json"))
        self.stored(answer["header"]["revision"], *nodes)
        return cluster

    def replace(self, *nodes: Node) -> None:
        """Put empty nodes in their place."""
        lose(*nodes)
        age_heartbeats(self.store)
        start(*nodes)

    def goes_on(self, node: Node, code: str) -> None:
        """A node halts, and the first command that it advises restores the cluster."""
        plan = await_code(node, code, "synchronous_mode")
        self.assertIn("stop Patroni on the replicas", plan["reason"])
        self.assertIsNone(record_of(node).committed)
        advised = re.search("`e2d ((?:recover|snapshot restore)[^`]*)`", plan["remedy"])
        done = command(node, *shlex.split(advised[1].partition(" -c ")[0]), "--yes")
        node.wait_ready(FORMING)
        self.assertEqual(node.all("/db/a/sync"), {"/db/a/sync": ON})
        self.assertNotIn(
            "synchronous_mode", done.out + node.e2d("status", "--full").out
        )


class TotalLossTests(PatroniCase):
    """A single node."""

    def test_switched_on(self) -> None:
        """It halts, although only the change log shows the mode."""
        (node,) = self.used(1, OFF, ON).running()
        self.replace(node)
        self.goes_on(node, "E2D-H23")


@long
class OtherRestoresTests(PatroniCase):
    """Each kind of automatic restore."""

    def test_switched_off(self) -> None:
        """It restores by itself, although the snapshot has the mode."""
        (node,) = self.used(1, ON, OFF).running()
        self.replace(node)
        until("it serves", node.ready, FORMING, POLL)
        self.assertEqual(node.all("/db/a/sync"), {"/db/a/sync": OFF})

    def test_survivor(self) -> None:
        """``recovery.mode: survivor`` halts."""
        survivor, *lost = self.used(3, OFF, ON, mode="survivor").running()
        self.replace(*lost)
        self.goes_on(survivor, "E2D-W01")

    def test_damage(self) -> None:
        """``recovery.onDamage: restore`` halts."""
        (node,) = self.used(1, OFF, ON, onDamage="restore").running()
        node.crash()
        page(node.data / "member")
        node.start()
        self.goes_on(node, "E2D-W03")

    def test_unreadable(self) -> None:
        """So it does if e2d itself cannot read the WAL."""
        (node,) = self.used(1, OFF, ON, onDamage="restore").running()
        node.crash()
        wal_header(node.data / "member")
        node.start()
        self.goes_on(node, "E2D-H02")
