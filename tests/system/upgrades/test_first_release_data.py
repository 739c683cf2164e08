"""This e2d opens all data that the first release stored."""

from __future__ import annotations

import shutil
from pathlib import Path

from tests.harness.etcd.lines import line_at_hand
from tests.harness.nodes.cluster_node import Places
from tests.harness.nodes.clusters import FORMING, POLL, ClusterTestCase
from tests.harness.watching import until

FIXTURE = Path(__file__).parents[2] / "fixtures/released/three-nodes-1.tar.xz"
"""
Data directories of three nodes on etcd 3.5.16, stopped in good order.

Written by 91e9ebc, format 1: nobody named the nodes, and the key of their gossip was
rotated to one that is in no configuration.
"""

MEMBERS = {
    ("21a2c8a500d43f4d", "d4d90dd6b8db075b"),
    ("6428c758c8954df", "c83e74a615b27987"),
    ("9a4c0af6992d3af8", "1e1d3ee441fd6be3"),
}

KEY = "400881ff"


class FirstReleaseTests(ClusterTestCase):
    """e2d is upgraded on three stopped nodes."""

    def test_three_nodes(self) -> None:
        """The cluster keeps its members, names, gossip keys and data."""
        cluster = self.cluster(line_at_hand("3.5"), evictAfter="1h")
        nodes = cluster.prepare_at(
            *(
                Places(client=12370 + each, peer=12380 + each, gossip=17980 + each)
                for each in (1, 2, 3)
            )
        )
        stored = Path(self.mktemp())
        shutil.unpack_archive(FIXTURE, stored, filter="data")
        for node in nodes:
            shutil.move(stored / node.name, node.data)
            node.configure(overrideName=None)
            node.start()
        for node in nodes:
            until(f"{node.name} serves", node.ready, FORMING, POLL)
            listed = node.members() or ()
            self.assertEqual({(e["member_id"], e["name"]) for e in listed}, MEMBERS)
            self.assertEqual(node.all("greeting"), {"greeting": "hello"})
            self.assertIn(KEY, node.e2d("gossip", "keys", "list").out)
