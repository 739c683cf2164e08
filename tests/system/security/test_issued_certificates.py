"""Clusters on certificates that e2d has made."""

from __future__ import annotations

import time

from e2d.pki.keys import KEY_TYPES
from tests.harness.etcd.lines import lines
from tests.harness.nodes.certificates import certs, give_ca, start, verify
from tests.harness.nodes.clusters import ClusterTestCase
from tests.options import long


class IssuedTests(ClusterTestCase):
    """Each node has the CA."""

    @long
    def test_server_restart_cert_renewal(self) -> None:
        """The original's ServerRestartCertRenewal: all files are new, all restart."""
        cluster = self.cluster(evictAfter="5m")
        nodes = cluster.prepare(3)
        give_ca(nodes)
        start(cluster)
        cluster.write(nodes[0])
        give_ca(nodes)
        for node in nodes:
            certs(node, "generate", "all")
        for node in nodes:
            self.assertEqual(node.stop(), 0)
        start(cluster)
        cluster.check(*nodes)

    @long
    def test_every_key_on_every_line(self) -> None:
        """Members, etcdctl, e2d and OpenSSL accept them, and nothing is logged."""
        for line in lines():
            for key_type in KEY_TYPES:
                cluster = self.cluster(line)
                nodes = cluster.prepare(3)
                give_ca(nodes, "--key-type", key_type)
                certs(nodes[0], "generate", "all", "--key-type", key_type)
                verify(nodes[0])
                start(cluster)
                cluster.write(nodes[0], 1)
                self.assertNotIn("key usage", nodes[0].log())
                for node in nodes:
                    node.crash()

    @long
    def test_certificates_of_thirty_seconds(self) -> None:
        """For ten minutes each new connection is accepted, also between members."""
        cluster = self.cluster(evictAfter="5m", certs={"lifetime": "30s"})
        nodes = cluster.prepare(3)
        give_ca(nodes)
        start(cluster)
        end = time.perf_counter() + 600
        while time.perf_counter() < end:
            for node in nodes:
                cluster.write(node, 1)
            cluster.await_looks(1, nodes[0])
        self.assertEqual([each.status()["etcd"]["starts"] for each in nodes], [1] * 3)
        self.assertEqual(nodes[0].e2d("restart", "--yes").code, 0)
        cluster.check(*nodes)
        for node in nodes:
            self.assertNotIn("E2D-W30", node.log())
            self.assertGreater(node.log().count("peer.crt, valid until"), 20)
