"""The peer port refuses clients, and never a member."""

from __future__ import annotations

from tests.harness.etcd.lines import lines
from tests.harness.nodes.certificates import (
    admits,
    assert_restricted,
    await_warning,
    certs,
    give_ca,
    give_next,
    join,
    rotate,
    run,
    start,
)
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, KEY, POLL, Cluster
from tests.harness.snapshots.restores import RestoreTestCase, command, lose, save
from tests.harness.watching import until
from tests.options import long


def give_foreign(node: Node, pki: str = "pki") -> None:
    """Give it a peer certificate that is named after the node, as kubeadm does."""
    done = node.run(
        *("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "300"),
        *("-CA", f"{pki}/ca.crt", "-CAkey", f"{pki}/ca.key"),
        *("-subj", f"/CN={node.name}", "-addext", "subjectAltName=IP:127.0.0.1"),
        *("-addext", "basicConstraints=critical,CA:false"),
        *("-keyout", f"{pki}/peer.key", "-out", f"{pki}/peer.crt"),
    )
    assert done.code == 0, done


def reboot(cluster: Cluster) -> None:
    """All nodes lose power, and start again."""
    for node in cluster.running():
        node.crash()
    start(cluster)


class AloneTests(RestoreTestCase):
    """A single node."""

    def test_stays_restricted(self) -> None:
        """From its first start, and after an adoption, a reboot and a restore."""
        cluster = self.backed_up(requiredClusterSize=1, discovery=None)
        node = cluster.add("n1")
        give_ca([node])
        start(cluster)
        assert_restricted(node)
        node.kill()
        start(cluster)
        assert_restricted(node)
        reboot(cluster)
        assert_restricted(node)
        save(cluster, node)
        lose(node)
        start(cluster)
        cluster.check(node)
        assert_restricted(node)


@long
class ClusterTests(RestoreTestCase):
    """Three nodes with the CA's key."""

    def prepare(self, cluster: Cluster, count: int = 3) -> list[Node]:
        """Nodes that do not run yet."""
        nodes = cluster.prepare(count)
        give_ca(nodes)
        return nodes

    def test_every_line(self) -> None:
        """A new cluster is restricted, also after a reboot of all nodes."""
        for line in lines():
            cluster = self.cluster(line, evictAfter="5m")
            nodes = self.prepare(cluster)
            start(cluster)
            assert_restricted(*nodes)
            reboot(cluster)
            assert_restricted(*nodes)
            lose(*nodes)

    def test_restored_and_replaced(self) -> None:
        """Members that join are restricted from their first start."""
        cluster = self.cluster(snapshot=self.directory(), evictAfter="10s")
        nodes = first, second, third = self.prepare(cluster)
        start(cluster)
        save(cluster, first)
        lose(*nodes)
        start(cluster)
        self.assert_restored(cluster, *nodes)
        assert_restricted(*nodes)
        third.crash()
        added = join(cluster, "n4", first.root / "pki")
        cluster.await_voters("n1", "n2", "n4")
        assert_restricted(first, second, added)

    def test_foreign_founder(self) -> None:
        """The ports stay open while it is down, and close as the runbook says."""
        cluster = self.cluster(evictAfter="5m")
        nodes = first, _, third = self.prepare(cluster)
        give_foreign(third)
        start(cluster)
        await_warning(first, "of n3 is not named")
        third.stop()
        first.crash()
        first.serve()
        await_warning(first, "no e2d has reported")
        self.assertTrue(admits(first, "client"))
        (third.root / "pki/peer.crt").rename(third.root / "peer.crt")
        third.serve()
        await_warning(first, "e2d restart --rolling")
        command(first, "restart", "--rolling", "--yes")
        assert_restricted(*nodes)

    def test_foreign_later(self) -> None:
        """A member that comes back with another name keeps its place."""
        cluster = self.cluster(evictAfter="5m")
        nodes = *_, third = self.prepare(cluster)
        start(cluster)
        cluster.write(third)
        member = third.identity()
        third.stop()
        give_foreign(third)
        third.start()
        self.await_open(cluster, nodes)
        self.assertEqual(third.identity(), member)

    def test_acknowledged(self) -> None:
        """An operator who keeps another tool's certificates can end the warning."""
        node = self.cluster(tls=self.tls(), requiredClusterSize=1).add("n1")
        node.serve()
        await_warning(node, "this node's peer certificate")
        node.stop()
        node.configure(acknowledged=["E2D-W56", "E2D-W34"])
        node.serve()
        self.assertNotRegex(str(node.status()["warnings"]), "peer port|power failure")

    def test_foreign_joins(self) -> None:
        """An empty node with another name joins."""
        cluster = self.cluster()
        nodes = *_, third = self.prepare(cluster)
        start(cluster)
        cluster.write(third)
        lose(third)
        give_foreign(third)
        third.start()
        self.await_open(cluster, nodes)

    def test_rotation_to_foreign(self) -> None:
        """The ports open before any node changes its certificate."""
        cluster = self.cluster(evictAfter="5m")
        nodes = self.prepare(cluster)
        give_next(nodes)
        for node in nodes:
            certs(node, "generate", "all")
            run(node, "generate", "all", "--cert-dir", "pki/next")
            give_foreign(node, "pki/next")
            node.configure(caKey=None, gossip={"profile": "local", "keys": [KEY]})
        start(cluster)
        cluster.write(nodes[0])
        assert_restricted(*nodes)
        rotate(nodes[0], "trust")
        self.assertEqual([admits(node, "client") for node in nodes], [True] * 3)
        rotate(nodes[0], "issue")
        rotate(nodes[0], "drop")
        self.await_open(cluster, nodes)

    def await_open(self, cluster: Cluster, nodes: list[Node]) -> None:
        """All serve with open ports and all data, and the status says so."""
        until("open", lambda: all(admits(n, "client") for n in nodes), FORMING, POLL)
        cluster.await_voters(*cluster.nodes)
        cluster.check(*nodes)
        await_warning(nodes[0], "peer port")
