"""
Three nodes with one store: which one takes snapshots, and that these can be restored.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, POLL, Cluster, ClusterTestCase
from tests.harness.watching import until


class SnapshotTests(ClusterTestCase):
    """The daemons take snapshots on schedule."""

    def test_taken_and_restored(self) -> None:
        """A follower takes snapshots, another one replaces it, and they restore."""
        store = Path(self.mktemp()).absolute()
        store.mkdir()
        cluster = self.cluster(
            evictAfter="1h", snapshot={"file": f"file://{store}/", "interval": "1s"}
        )
        cluster.found()
        self.saved(cluster)  # at first each may think that it is its turn
        taker = self.saved(cluster)
        self.assertIsNot(taker, cluster.leader())
        for each in cluster.running():
            self.assertNotIn("No snapshot was taken", each.log())
        taker.kill()
        self.assertIsNot(self.saved(cluster), taker)
        taker.start()
        cluster.await_voters("n1", "n2", "n3")
        taker = self.saved(cluster)
        taker.crash()
        last = self.saved(cluster)
        self.assertIsNot(last, taker)
        taker.start()
        cluster.await_voters("n1", "n2", "n3")
        self.restored(cluster)

    def saved(self, cluster: Cluster) -> Node:
        """Write a key, wait for a snapshot that has it, and return who took it."""
        nodes = cluster.running()
        before = {each.name: _taken(each) for each in nodes}
        cluster.write(nodes[0])
        found = json.loads(nodes[0].ctl("get", max(cluster.written), "-w", "json"))
        revision = found["kvs"][0]["mod_revision"]
        for each in nodes:
            newest = until(
                f"{each.name} knows of it",
                lambda each=each: _newest(each, revision),  # type: ignore[misc]
                FORMING,
                POLL,
            )
            self.assertLess(newest["age_seconds"], 60)
        # A snapshot is in the store before the node that took it counts it.
        takers = until(
            "a node has counted it",
            lambda: [node for node in nodes if _taken(node) > before[node.name]],
        )
        return takers[0]

    def restored(self, cluster: Cluster) -> None:
        """All machines are lost. New ones at their addresses bring it back."""
        nodes = cluster.running()
        for each in nodes:
            each.crash()
        for each in nodes:
            each.lose_volume()
            each.start()
        cluster.await_voters(*(each.name for each in nodes))
        cluster.check(*nodes)


def _view(node: Node) -> dict[str, Any]:
    return until(f"{node.name} tells", node.view)


def _taken(node: Node) -> int:
    """How many snapshots a node took since it was started."""
    return int(_view(node)["snapshots"]["taken"])


def _newest(node: Node, revision: int) -> dict[str, Any] | None:
    """The newest snapshot in a node's status, if it has this revision."""
    newest: dict[str, Any] | None = _view(node)["snapshots"]["newest"]
    return newest if newest and newest["revision"] >= revision else None
