"""A test case whose nodes have machines of their own."""

from __future__ import annotations

from typing import Any

from tests.harness.machines.network import Machine, Network
from tests.harness.nodes.cluster_node import Node, Places
from tests.harness.nodes.clusters import Cluster, ClusterTestCase


def sources(node: Node) -> int:
    """How many messages a node dropped because of their source address."""
    dropped: dict[str, int] = node.status()["gossip"]["traffic"]["packets_dropped"]
    return dropped.get("source", 0)


class NetworkTestCase(ClusterTestCase):
    """Has a network of machines for the nodes."""

    def setUp(self) -> None:
        """Make the network."""
        super().setUp()
        self.network = Network()
        # Whatever runs on it is ended first.
        self.addCleanup(self.network.close)

    def found(
        self,
        *machines: Machine,
        **keys: Any,  # noqa: ANN401 - YAML
    ) -> tuple[Cluster, list[Node]]:
        """Found a cluster in which no message is dropped for its source."""
        cluster = self.cluster(**keys)
        nodes = cluster.found_at(*(Places(machine=each) for each in machines))
        self.assertEqual([sources(each) for each in nodes], [0] * len(nodes))
        return cluster, nodes
