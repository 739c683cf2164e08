"""Nodes whose configuration names no host, on machines whose addresses change."""

from __future__ import annotations

import signal
import subprocess

from tests.harness.machines.network import Network, change_network, translation_missing
from tests.harness.nodes.cluster_node import Places
from tests.harness.nodes.clusters import ClusterTestCase
from tests.harness.snapshots.restores import await_code
from tests.options import long

PUBLIC = "198.51.100.1"


def ip(node, *commands):
    """Change the network of a node's machine."""
    change_network(node.places.machine, *commands)


class AddressTests(ClusterTestCase):
    """Machine N is listed as 10.77.0.N."""

    skip = translation_missing()

    def setUp(self):
        """Make the network."""
        super().setUp()
        self.network = Network()
        self.addCleanup(self.network.close)
        self.nodes = self.cluster()

    def node(self, machine, size=1):
        """A node with a file like that of ``e2d init``."""
        places = Places(machine=machine, client=2379, peer=2380, gossip=7980)
        node = self.nodes.add(f"n{machine.host[-1]}", places, places=places)
        node.configure(
            **dict.fromkeys(("clientAddr", "peerAddr", "gossipAddr")),
            portable=True,
            requiredClusterSize=size,
            discovery={"initialPeers": [f"10.77.0.{n + 1}" for n in range(size)]},
        )
        return node

    def only(self, node, address):
        """Leave the machine one address, with a default route."""
        add = f"address add {address}/24 dev eth0"
        ip(node, "address flush eth0", add, "route add default dev eth0")

    def serves_at(self, node, address):
        """The node becomes ready, and its member has this address."""
        node.wait_ready()
        self.assertEqual(node.status()["etcd"]["peer_url"], f"http://{address}:2380")

    def test_late(self):
        """An empty node waits for its address, and so does a member from 1.2."""
        node = self.node(self.network.machine(1))
        ip(node, "address flush eth0")
        node.start()
        await_code(node, "E2D-W63", "no network address")
        self.only(node, PUBLIC)
        await_code(node, "E2D-W63", PUBLIC)
        self.assertIn("NOT serving (E2D-W63)", node.e2d("status").out)
        self.assertIn("waiting for an address", node.e2d("restart", "--yes").err)
        reboot = node.e2d("wait", "--for=safe-to-stop", "--reserve", "--timeout=2s")
        self.assertIn("not safe-to-stop after 2s", reboot.err)
        self.assertEqual((node.get("/readyz")[0], node.get("/metrics")[0]), (503, 200))
        ip(node, "address add 10.77.0.1/24 dev eth0")
        self.serves_at(node, "10.77.0.1")

        node.crash()
        node.data.joinpath("e2d/address.json").unlink()
        self.only(node, PUBLIC)
        node.start()
        await_code(node, "E2D-W63", "this member's address 10.77.0.1")
        self.assertNotIn(PUBLIC, node.run("ss", "-ltun").out)
        ip(node, "address add 10.77.0.1/24 dev eth0")
        self.serves_at(node, "10.77.0.1")

    @long
    def test_early(self):
        """Nodes that began at other private addresses move to the listed ones."""
        nodes = [self.node(self.network.machine(number), 3) for number in (1, 2, 3)]
        for node in nodes:
            self.only(node, f"192.168.0.{node.name[-1]}")
            node.start()
        for node in nodes:
            await_code(node, "E2D-W14", "is not listed")
            ip(node, f"address add {node.places.machine.own}/24 dev eth0")
        for node in nodes:
            self.serves_at(node, node.places.machine.own)

    @long
    def test_changed(self):
        """A member follows its machine's only address, even with an adopted etcd."""
        node = self.node(self.network.machine(1))
        node.configure(discovery=None)
        node.serve()
        node.kill()
        self.only(node, "10.78.0.9")
        node.start()
        await_code(node, "E2D-W63", "lost 10.77.0.1")
        self.serves_at(node, "10.78.0.9")
        self.assertEqual(node.stop(), 0)
        self.only(node, "10.79.0.9")
        node.start()
        self.serves_at(node, "10.79.0.9")

    @long
    def test_late_volume(self):
        """Data that comes after a guess does not start at the guessed address."""
        node = self.node(self.network.machine(1))
        node.configure(discovery=None)
        node.serve()
        self.assertEqual(node.stop(), 0)
        volume = node.data.rename(node.root / "volume")
        self.only(node, PUBLIC)
        node.start()
        await_code(node, "E2D-W06")
        subprocess.run(["mount", "--bind", volume, node.data], check=True)
        self.addCleanup(subprocess.run, ["umount", "--lazy", node.data], check=True)
        await_code(node, "E2D-W63", "this member's address 10.77.0.1")
        ip(node, "address add 10.77.0.1/24 dev eth0")
        self.serves_at(node, "10.77.0.1")

    @long
    def test_corrected(self):
        """A waiting node stops cleanly, and takes a corrected file."""
        node = self.node(self.network.machine(1))
        node.configure(network="wg0")
        node.start()
        await_code(node, "E2D-W63", "wg0")
        self.assertEqual(node.stop(), 0)
        node.start("-c", node.config.name)
        await_code(node, "E2D-W63", "wg0")
        self.assertNotIn(
            "is not set", node.e2d("status", "--full").out + node.get("/")[1]
        )
        self.assertIn("E2D-W63", node.run(*node.program, "etcdctl", "get", "a").err)
        self.assertIn("E2D-W63", node.e2d("gossip", "members").err)
        self.assertEqual(node.e2d("reexec").code, 0)
        node.configure(network="eth0")
        node.send(signal.SIGHUP)
        self.serves_at(node, "10.77.0.1")

    @long
    def test_nat(self):
        """A node that is listed by a NAT's address gives advice that works."""
        node = self.node(self.network.translated(1))
        node.start()
        await_code(node, "E2D-W14", "10.88.1.2 is not listed")
        self.assertIn(
            "10.77.0.1 is this node behind NAT", node.status()["plan"]["remedy"]
        )
        node.stop()
        keys = ("clientAddr", "peerAddr", "gossipAddr")
        node.configure(**{key: {"advertise": "10.77.0.1"} for key in keys})
        node.start()
        self.serves_at(node, "10.77.0.1")
