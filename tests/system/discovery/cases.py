"""What tests share whose nodes know of each other by a provider alone."""

from __future__ import annotations

from tests.harness.machines.network import Network
from tests.harness.nodes.cluster_node import Node, Places
from tests.harness.nodes.clusters import KEY, ClusterTestCase

HOSTS = {number: f"10.77.0.{number}" for number in (1, 2, 3)}


class ProviderCase(ClusterTestCase):
    """Three machines, and a fourth for the provider's source."""

    def make_network(self) -> None:
        """Make the network, and the machine ``self.source``."""
        self.network = Network()
        self.addCleanup(self.network.close)
        self.source = self.network.machine(50)

    def form(self, discovery: dict, variables: dict | None = None) -> None:
        """Start three nodes with the default timings, and write to their cluster."""
        self.nodes = self.cluster(
            discovery=discovery, evictAfter="1h", gossip={"keys": [KEY]}
        )
        self.nodes.variables = variables or {}
        for number in HOSTS:
            self.start(number)
        self.nodes.await_voters("n1", "n2", "n3")
        self.nodes.write(self.nodes["n1"])
        self.nodes.check(*self.nodes.running())

    def start(self, number: int) -> Node:
        """Start a node on a new machine."""
        node = self.nodes.add(
            f"n{number}",
            places=Places(machine=self.network.machine(number), gossip=7980),
        )
        node.start()
        return node
