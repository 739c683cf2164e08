"""Another version of etcd on the data of one node: e2d only stops what is not safe."""

from __future__ import annotations

from tests.harness.daemon import Daemon, DaemonTestCase
from tests.harness.etcds import EtcdLine
from tests.harness.lines import line_at_hand
from tests.harness.watching import get


def run_with(node: Daemon, etcd: EtcdLine) -> None:
    """Install another etcd, and restart."""
    node.configure(etcd={**node.keys["etcd"], "binary": etcd.binary("etcd")})
    node.e2d("restart", "--yes")


class AloneTests(DaemonTestCase):
    """A cluster of one."""

    def test_way_back(self) -> None:
        """What is older is held, and the data serves again with what wrote it."""
        old, new = line_at_hand("3.5"), line_at_hand("3.6")
        node = self.serving(new)
        node.etcdctl("put", "a", "b")
        node.wait_status(
            "the cluster's version is written down",
            lambda _: '"etcdcluster":"3.6' in self.version(node),
        )
        run_with(node, old)
        held = node.wait_status("it is held", lambda s: s["plan"]["code"] == "E2D-H22")
        self.assertIn("run etcd 3.6 here", str(held["plan"]))
        self.assertEqual(node.etcds(), [])
        run_with(node, new)
        node.wait_ready()
        self.assertIn("b", node.etcdctl("get", "a").out)

    def test_skipped(self) -> None:
        """It may go where etcd lets it."""
        node = self.serving(line_at_hand("3.4"))
        node.etcdctl("put", "a", "b")
        run_with(node, line_at_hand("3.6"))
        node.wait_ready()
        self.assertIn("b", node.etcdctl("get", "a").out)

    def version(self, node: Daemon) -> str:
        """What etcd says of the cluster."""
        return get(node.client, "/version", 5.0)[1]
