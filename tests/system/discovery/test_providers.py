"""Three machines that know of each other by a provider alone."""

from __future__ import annotations

import time

from twisted.names import dns

from tests.harness.clouds.discovery_sources import DigitalOcean, NameServer
from tests.harness.machines.network import Network, namespaces_missing
from tests.harness.nodes.cluster_node import Node, Places
from tests.harness.nodes.clusters import KEY, ClusterTestCase
from tests.options import long

HOSTS = {number: f"10.77.0.{number}" for number in (1, 2, 3)}


class DiscoveryTests(ClusterTestCase):
    """The source is on a fourth machine."""

    skip = namespaces_missing()

    def setUp(self) -> None:
        """Make the network."""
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

    def test_digitalocean(self) -> None:
        """A droplet is replaced long before ``evictAfter``; then the API goes away."""
        with self.source.entered():
            cloud = DigitalOcean(self, self.source.host)
        for number, host in HOSTS.items():
            cloud.create(number, host)
        self.form(
            {"type": "digitalocean/tags", "matches": {"etcd": ""}}, cloud.variables
        )
        began = time.perf_counter()
        self.network.cut(self.nodes["n3"].places.machine)
        self.nodes["n3"].crash()
        del cloud.droplets[3]
        cloud.create(4, "10.77.0.4")
        new = self.start(4)
        self.nodes.await_voters("n1", "n2", "n4")
        print(f"replaced in {time.perf_counter() - began:.1f} s")  # noqa: T201
        cloud.api.shutdown()
        cloud.api.server_close()
        new.kill()
        new.start()
        status = new.wait_status(
            "it fails", lambda status: status["discovery"]["problem"]
        )
        self.assertEqual(status["discovery"]["instances"]["running"], 3)
        self.nodes.await_voters("n1", "n2", "n4")
        self.nodes.check(new)

    @long
    def test_dns(self) -> None:
        """By the A records of a name, whose lookups stay out of the log."""
        with self.source.entered():
            server = NameServer(self, self.source.host)
        server.records = [dns.Record_A(each) for each in HOSTS.values()]
        self.form({"type": "dns", "name": "etcd.test", "nameservers": [server.address]})
        self.assertNotIn("UDP", self.nodes["n1"].log())

    @long
    def test_exec(self) -> None:
        """By what a program prints."""
        self.form({"type": "exec", "command": ["printf", r"%s\n", *HOSTS.values()]})
