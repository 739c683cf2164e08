"""Nodes find each other by a list, and then by DigitalOcean's tags."""

from __future__ import annotations

from twisted.trial.unittest import SkipTest

from tests.harness.clouds.discovery_sources import DigitalOcean
from tests.harness.machines.case import sources
from tests.harness.machines.network import Machine, namespaces_missing
from tests.harness.nodes.cluster_node import Places
from tests.harness.stories import step
from tests.system.discovery.cases import HOSTS, ProviderCase


class StoryTests(ProviderCase):
    """The first step has nodes of its own, so that it runs without root too."""

    def test_story(self) -> None:
        """A cluster forms, follows its provider, and serves without it."""
        self.listed_nodes_form_cluster()
        if reason := namespaces_missing():
            raise SkipTest(reason)
        self.make_network()
        with self.source.entered():
            cloud = DigitalOcean(self, self.source.host)
        self.tagged_droplets_form_cluster(cloud)
        self.destroyed_droplet_is_replaced(cloud)
        self.node_restarts_without_api(cloud)

    @step
    def listed_nodes_form_cluster(self) -> None:
        """Nodes send from their own addresses, so that others accept their messages."""
        # The system would not choose these addresses for connections.
        hosts = [f"127.0.0.{number}" for number in (11, 12, 13)]
        cluster = self.cluster()
        nodes = cluster.found_at(
            *(Places(machine=Machine(host, host)) for host in hosts)
        )
        self.assertEqual([sources(each) for each in nodes], [0, 0, 0])
        cluster.close()

    @step
    def tagged_droplets_form_cluster(self, cloud: DigitalOcean) -> None:
        """Three droplets that share only a tag create one cluster."""
        for number, host in HOSTS.items():
            cloud.create(number, host)
        self.form(
            {"type": "digitalocean/tags", "matches": {"etcd": ""}}, cloud.variables
        )

    @step
    def destroyed_droplet_is_replaced(self, cloud: DigitalOcean) -> None:
        """A new droplet replaces a destroyed one long before ``evictAfter``."""
        self.network.cut(self.nodes["n3"].places.machine)
        self.nodes["n3"].crash()
        del cloud.droplets[3]
        cloud.create(4, "10.77.0.4")
        self.start(4)
        self.nodes.await_voters("n1", "n2", "n4")

    @step
    def node_restarts_without_api(self, cloud: DigitalOcean) -> None:
        """A restarted e2d reports the failure, remembers the droplets, and serves."""
        cloud.api.shutdown()
        cloud.api.server_close()
        new = self.nodes["n4"]
        new.kill()
        new.start()
        status = new.wait_status(
            "it fails", lambda status: status["discovery"]["problem"]
        )
        self.assertEqual(status["discovery"]["instances"]["running"], 3)
        self.nodes.await_voters("n1", "n2", "n4")
        self.nodes.check(new)
