"""systemd units of the original e2d's older releases start this e2d unchanged."""

from __future__ import annotations

from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_newest_line
from tests.harness.nodes.daemon import TWISTD, Daemon, DaemonTestCase
from tests.harness.ports import free_ports


@on_newest_line
class UnitTests(DaemonTestCase):
    """The file has only what the original did not know, and what a test needs."""

    def unit(self, etcd: EtcdLine) -> tuple[Daemon, dict[str, str]]:
        """A node, and its environment file."""
        node = self.daemon(
            etcd, apiVersion=None, dataDir=None, clientAddr=None, peerAddr=None
        )
        return node, {
            "E2D_DATA_DIR": str(node.data),
            "E2D_CLIENT_ADDR": f"127.0.0.1:{node.client}",
            "E2D_PEER_ADDR": f"127.0.0.1:{node.peer}",
        }

    def test_alone(self, etcd: EtcdLine) -> None:
        """Variables are read by ``twistd e2d`` too, and a node alone serves."""
        node, environment = self.unit(etcd)
        node.start("-c", str(node.config), program=TWISTD, env=environment)
        node.wait_ready()
        self.assertEqual(node.etcdctl("put", "a", "b").out, "OK\n")
        self.assertTrue((node.data / "member").is_dir())

    def test_with_peers(self, etcd: EtcdLine) -> None:
        """Who names others waits for them, and founds nothing alone."""
        node, environment = self.unit(etcd)
        gossip, nobody = free_ports(2)
        environment["E2D_GOSSIP_ADDR"] = f"127.0.0.1:{gossip}"
        environment["E2D_BOOTSTRAP_ADDRS"] = f"127.0.0.1:{nobody}"
        node.start("-c", str(node.config), "-n", "3", env=environment)
        node.wait_status(
            "its plan names the missing peer",
            lambda status: str(nobody) in status["plan"]["reason"],
        )
        self.assertEqual(node.etcds(), [])
        self.assertFalse((node.data / "member").exists())
        self.assertIn("requiredClusterSize: 3", node.log())
