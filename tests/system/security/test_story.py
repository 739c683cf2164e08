"""A cluster issues its certificates, gets new ones, and changes its CA."""

from __future__ import annotations

import json

from tests.harness.clients.load import GatewayError
from tests.harness.nodes.certificates import (
    assert_restricted,
    certs,
    give_ca,
    give_next,
    rotate,
    start,
    verify,
)
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import Cluster
from tests.harness.snapshots.restores import RestoreTestCase, command
from tests.harness.stories import step
from tests.system.security.rotations import StaleClient, trusted


class StoryTests(RestoreTestCase):
    """Three nodes that have the CA's key, and later one."""

    def test_story(self) -> None:
        """The certificates and the CA are replaced while the cluster serves."""
        cluster = self.cluster()
        nodes = first, second, _ = cluster.prepare(3)
        give_ca(nodes)
        self.certificates_are_issued(cluster, first, second)
        self.peer_ports_refuse_clients(nodes)
        self.issued_again_while_running(cluster, first)
        self.cluster_shrinks(cluster, second)
        client = StaleClient(second)
        self.addCleanup(client.close)
        self.ca_is_rotated(second, client)
        self.abort_lets_client_back(cluster, second, client)

    @step
    def certificates_are_issued(
        self, cluster: Cluster, first: Node, second: Node
    ) -> None:
        """One node gets its files from the command, the others issue their own."""
        certs(first, "generate", "all")
        self.assertEqual(second.e2d("config", "check").code, 0)
        start(cluster)
        cluster.write(second)
        verify(second)
        self.assertNotIn("Issued", first.log())

    @step
    def peer_ports_refuse_clients(self, nodes: list[Node]) -> None:
        """A client's certificate does not open the peer port of a new cluster."""
        assert_restricted(*nodes)

    @step
    def issued_again_while_running(self, cluster: Cluster, node: Node) -> None:
        """Etcd serves new certificates without a restart, and e2d reports them."""
        etcd = node.etcd_pid()
        certs(node, "generate", "all", "--days", "50")
        shown = node.run(
            "sh", "-c", f"openssl s_client -connect localhost:{node.client} </dev/null"
        )
        self.assertIn((node.root / "pki/server.crt").read_text(), shown.out)
        cluster.check(*cluster.nodes.values())
        node.wait_status(
            "the new end", lambda status: status["certificates"][1]["days_left"] < 50
        )
        self.assertIn(
            "server, peer, client: 49 days left", node.e2d("status", "--full").out
        )
        self.assertIn('expiry_timestamp_seconds{kind="ca"}', node.get("/metrics")[1])
        self.assertEqual(node.etcd_pid(), etcd)

    @step
    def ca_is_rotated(self, node: Node, client: StaleClient) -> None:
        """A single node changes its CA, which a client with the old file refuses."""
        new = give_next([node])
        self.assertIn("Give all clients", rotate(node, "trust"))
        self.assertIn("next step", node.e2d("certs", "rotate", "drop", "--yes").err)
        self.assertIn("kube-apiserver", rotate(node, "issue", "--dry-run"))
        client.put("connected", "yes")
        rotate(node, "issue")
        client.take_certificate()
        client.put("hidden", "by the open connection")
        self.assertTrue(
            json.loads(rotate(node, "drop", "--json"))["ca_rotation"]["finished"]
        )
        self.assertEqual(trusted([node]), {new})
        client.close()
        with self.assertRaisesRegex(GatewayError, "CERTIFICATE_VERIFY_FAILED"):
            client.put("refused", "yes")

    @step
    def abort_lets_client_back(
        self, cluster: Cluster, node: Node, client: StaleClient
    ) -> None:
        """After ``--abort``, a client that was not restarted is served again."""
        self.assertIn("no longer trust", rotate(node, "--abort", "--dry-run"))
        self.assertIn("--abort again", rotate(node, "--abort"))
        client.put("served", "again")
        cluster.check(node)

    @step
    def cluster_shrinks(self, cluster: Cluster, node: Node) -> None:
        """One node remains, and gets encrypted backups and etcd's JSON gateway."""
        others = [each for each in cluster.running() if each is not node]
        removals = (f"--remove={each.name}" for each in others)
        command(node, "scale", "1", *removals, "--yes")
        cluster.await_voters(node.name)
        for each in others:
            each.crash()
        node.stop()
        node.configure(
            requiredClusterSize=1,
            discovery=None,
            snapshot={"file": self.directory()["file"], "encryption": True},
            certs={"jsonGateway": True},
        )
        node.start()
        cluster.await_voters(node.name)
