"""
The scenarios with which the original e2d was tested, under their original names.

Each test checks at its end that no write was lost. ``SingleFaultRecoveryLeader`` is a
step in ``test_story.py``.
"""

from __future__ import annotations

import urllib.request
from http import HTTPStatus
from http.client import HTTPException

from simulation.certificates import trusting
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_newest_line
from tests.harness.nodes.cluster_node import Node, Places
from tests.harness.nodes.clusters import FORMING, RESEATING, ClusterTestCase
from tests.harness.ports import free_ports
from tests.harness.watching import get, until
from tests.options import long, scaled

REFUSED = "(?i)certificate.required|bad.certificate"


@on_newest_line
class SingleFaultRecoveryFollowerTests(ClusterTestCase):
    """A follower is lost."""

    @long
    def test_follower(self, etcd: EtcdLine) -> None:
        """The follower is removed, and a new node gets all data."""
        cluster = self.cluster(etcd)
        first, *_ = cluster.found()
        cluster.write(first)
        cluster.replace(cluster.followers()[0], "n4")


class SingleFaultRecoveryTests(ClusterTestCase):
    """A node is lost, and an empty one starts at its addresses."""

    def test_same_addresses(self) -> None:
        """The new node replaces the old one as a new member."""
        cluster = self.cluster()
        first, second, _third = cluster.found()
        cluster.write(first)
        (_, old) = first.identity()
        first.crash()
        fourth = cluster.add("n4", places=first.places)
        fourth.start()
        cluster.await_voters("n2", "n3", "n4", seconds=RESEATING)
        self.assertNotEqual(fourth.identity()[1], old)
        cluster.check(fourth, second)


class SingleNodeRestartTests(ClusterTestCase):
    """A node is restarted before others remove it."""

    def test_restart(self) -> None:
        """It is the same member, with all data."""
        cluster = self.cluster(evictAfter="1h")
        first, second, third = cluster.found()
        cluster.write(first)
        before = first.identity()
        self.assertEqual(first.stop(), 0)
        cluster.write(second)
        first.start()
        cluster.await_voters("n1", "n2", "n3")
        self.assertEqual(first.identity(), before)
        cluster.check(first, second, third)


class NodeReplacementUsedPeerAddrTests(ClusterTestCase):
    """An empty node starts at the peer address of a lost one."""

    @long
    def test_after_removal(self) -> None:
        """
        The old one was stopped for good, and has been removed. Files of the original's
        version mean the same as there: that it was stopped cleanly makes no difference.
        """
        cluster = self.cluster(
            apiVersion="e2d.crit.sh/v1alpha1",
            evictAfter=None,
            healthCheckTimeout="15s",
        )
        first, *_ = cluster.found()
        cluster.write(first)
        self.assertEqual(first.stop(), 0)
        cluster.await_removal("n1")
        fourth = cluster.add("n4", places=first.places)
        fourth.start()
        cluster.await_voters("n2", "n3", "n4")
        cluster.check(fourth)

    @long
    def test_at_once(self) -> None:
        """
        The old one has just died, and would be kept for long: it is removed because
        its address is somebody else's now.
        """
        cluster = self.cluster(evictAfter="1h")
        first, second, third = cluster.found()
        cluster.write(first)
        first.crash()
        old = first.places
        places = Places(client=old.client, peer=old.peer)
        fourth = cluster.add("n4", places=places)
        fourth.start()
        cluster.await_removal("n1", on=[second, third], seconds=RESEATING)
        cluster.await_voters("n2", "n3", "n4")
        cluster.check(fourth)


class SecurityConfigTests(ClusterTestCase):
    """Three nodes with certificates of a CA that others run."""

    def test_tls(self) -> None:
        """Clients need a certificate, which all nodes accept."""
        cluster = self.cluster(tls=self.tls())
        first, second, _third = cluster.found()
        first.ctl("put", "testkey1", "testvalue1")
        read = second.ctl("get", "--print-value-only", "testkey1")
        self.assertEqual(read, "testvalue1\n")
        for each in cluster.nodes.values():
            self.check_peer_port(each)
        second.options = second.options[:1]
        self.assertNotEqual(second.etcdctl("get", "testkey1").code, 0)

    @long
    def test_replacement(self) -> None:
        """A lost node is replaced with TLS as well."""
        cluster = self.cluster(tls=self.tls())
        first, _second, third = cluster.found()
        cluster.write(first)
        cluster.replace(third, "n4")

    def check_peer_port(self, node: Node) -> None:
        """The peer port only accepts members, with TLS."""
        place = f"127.0.0.1:{node.peer}"
        urls = [url for each in node.listed() for url in each["peer_urls"]]
        self.assertIn(f"https://{place}", urls)
        self.assertEqual([url for url in urls if not url.startswith("https://")], [])
        url = f"https://{place}/version"
        context = trusting(node.keys["caCert"])
        with self.assertRaisesRegex(OSError, REFUSED):
            urllib.request.urlopen(url, timeout=scaled(30), context=context)
        # It answers those who have one.
        leaf = node.keys["certs"]["peer"]
        context.load_cert_chain(leaf["cert"], leaf["key"])
        with urllib.request.urlopen(url, timeout=scaled(30), context=context) as answer:
            self.assertEqual(answer.status, HTTPStatus.OK)
        with self.assertRaises((OSError, HTTPException)):
            urllib.request.urlopen(f"http://{place}/version", timeout=scaled(30))


class ReadExistingNameTests(ClusterTestCase):
    """A single node without a configured name."""

    def test_name(self) -> None:
        """It keeps its name after a restart."""
        cluster = self.cluster(requiredClusterSize=1, overrideName=None)
        node = cluster.add("n1")
        node.serve()
        cluster.write(node)
        name = node.status()["node"]["name"]
        self.assertRegex(name, r"^\S+$")
        self.assertEqual(node.stop(), 0)
        node.serve()
        self.assertEqual(node.status()["node"]["name"], name)
        self.assertEqual([each["name"] for each in node.listed()], [name])
        cluster.check(node)


class RollingUpdateTests(ClusterTestCase):
    """A node is replaced by one that was started before."""

    def test_rolling_update(self) -> None:
        """The fourth node waits, and then replaces the one that was stopped."""
        cluster = self.cluster(membership={"keepSeat": "10s"})
        first, *_ = cluster.found()
        cluster.write(first)
        fourth = cluster.add("n4")
        fourth.start()
        until("the fourth waits", fourth.waits, FORMING)
        cluster.await_voters("n1", "n2", "n3")
        self.assertEqual(fourth.etcds(), [])
        self.assertEqual(first.stop(), 0)
        cluster.await_voters("n2", "n3", "n4", seconds=RESEATING)
        cluster.check(fourth)


class MetricsDisableAuthTests(ClusterTestCase):
    """A single node with TLS, whose metrics need no certificate."""

    def test_metrics(self) -> None:
        """Metrics are served without a certificate, and nothing else is."""
        (port,) = free_ports(1)
        cluster = self.cluster(
            tls=self.tls(),
            requiredClusterSize=1,
            metrics={"addr": f"127.0.0.1:{port}", "disableAuth": True},
        )
        node = cluster.add("n1")
        node.serve()
        until(
            "there are metrics of one that serves",
            lambda: "etcd_server_has_leader 1" in get(port, "/metrics")[1],
        )
        url = f"https://{node.endpoint}/version"
        context = trusting(node.keys["caCert"])
        with self.assertRaisesRegex(OSError, REFUSED):
            urllib.request.urlopen(url, timeout=scaled(30), context=context)
