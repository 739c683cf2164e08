"""Clusters with certificates that do not fit, and the remedies that e2d names."""

from __future__ import annotations

from typing import Any

from tests.harness.machines.network import Machine
from tests.harness.nodes.cluster_node import Node, Places
from tests.harness.nodes.clusters import FORMING, POLL, ClusterTestCase
from tests.harness.watching import until


def at(host: str) -> Places:
    """Another address of loopback."""
    return Places(machine=Machine(host, host))


class CertificateTests(ClusterTestCase):
    """TLS is also used between the members."""

    def told(self, node: Node, code: str) -> dict[str, Any]:
        """The plan of a node, as soon as it has this code."""

        def plan() -> dict[str, Any] | None:
            found: dict[str, Any] | None = (node.view() or {"plan": None})["plan"]
            return found if found is not None and found["code"] == code else None

        return until(f"{node.name} says {code}", plan, FORMING, POLL)

    def test_a_node_at_another_address(self) -> None:
        """A new certificate heals a node with a new address, without a restart."""
        tls = self.tls()
        peer = tls.authority.issue("third", names=["127.0.0.1", "127.0.0.3"])
        cluster = self.cluster(tls=tls, evictAfter="5m")
        nodes = cluster.prepare_at(Places(), Places(), at("127.0.0.3"))
        first, _second, third = nodes
        pair = {"cert": str(peer.cert), "key": str(peer.key)}
        third.configure(certs={**third.keys["certs"], "peer": pair})
        for node in nodes:
            node.start()
        cluster.await_voters("n1", "n2", "n3")
        cluster.write(first)
        self.assertEqual(third.stop(), 0)
        third.move(at("127.0.0.4"))
        checked = third.e2d("config", "check")
        self.assertEqual(checked.code, 2, checked)
        problem = f"{peer.cert} names 127.0.0.1, 127.0.0.3 but not 127.0.0.4"
        self.assertIn(problem, checked.err)
        third.start()
        plan = self.told(third, "E2D-W30")
        self.assertIn(problem, plan["reason"])
        self.assertIn("that names 127.0.0.4, may be used", plan["remedy"])
        # The plan gives way to the steps of the move, and comes back after them.
        until("/readyz says it", lambda: problem in third.get("/readyz")[1], FORMING)
        self.assertIn(problem, third.log())
        cluster.write(first)
        tls.authority.issue("third", names=["127.0.0.1", "127.0.0.4"])
        cluster.await_voters("n1", "n2", "n3")
        cluster.check(third)

    def test_one_name_for_all(self) -> None:
        """A certificate with one name for all nodes works for clients and for e2d."""
        tls = self.tls()
        server = tls.authority.issue("server", names=["etcd.example"])
        pair = {"cert": str(server.cert), "key": str(server.key)}
        certs = {**tls.keys()["certs"], "server": pair}
        cluster = self.cluster(tls=tls, certs=certs)
        cluster.options = (*tls.options(), "--insecure-skip-tls-verify")
        nodes = cluster.found()
        cluster.write(nodes[0])
        cluster.replace(nodes[2], "n4")
