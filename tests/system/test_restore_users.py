"""Restores of clusters that have etcd's authentication on."""

from __future__ import annotations

from tests.harness.cluster_node import Node
from tests.harness.clusters import Cluster, long
from tests.harness.etcds import EtcdLine
from tests.harness.lines import on_each_line
from tests.harness.restores import RestoreTestCase, command, save

LOGIN = {"auth": {"user": "root", "password": "secret"}}


@long
@on_each_line
class SetBackTests(RestoreTestCase):
    """The daemons run on, with tokens of the old cluster."""

    def set_back(self, cluster: Cluster, *nodes: Node) -> None:
        """Enable authentication, and restore a snapshot on the first node."""
        first = nodes[0]
        cluster.write(first, 60)  # a token has the index of its login
        first.ctl("user", "add", "root:secret")
        first.ctl("auth", "enable")
        for each in nodes:
            each.options = ("--user=root:secret",)
        cluster.await_looks(2, *nodes)
        save(cluster, first)
        done = command(first, "snapshot", "restore", "--yes")
        self.assertEqual(done.out, "restored as generation 2: etcd serves\n")
        self.assert_restored(cluster, *nodes)

    def test_one(self, etcd: EtcdLine) -> None:
        """A single node logs in to its new etcd."""
        cluster, node = self.alone(line=etcd, etcd=LOGIN)
        self.set_back(cluster, node)

    def test_password_changed(self, etcd: EtcdLine) -> None:
        """A snapshot from before a new password is refused, and nothing is stopped."""
        cluster, node = self.alone(line=etcd, etcd=LOGIN)
        node.ctl("user", "add", "root:former")
        node.ctl("auth", "enable")
        former = str(node.root / "former.db")
        node.ctl("--user=root:former", "snapshot", "save", former)
        node.ctl("--user=root:former", "auth", "disable")
        pid = node.etcd_pid()
        save(cluster, node)
        refused = command(node, "snapshot", "restore", former, "--yes", code=1)
        self.assertRegex(
            refused.err.splitlines()[-1],
            r"nothing was restored: .*authentication failed.*set etcd\.auth",
        )
        self.assertEqual(node.etcds(), [pid])
        node.ctl("put", "still", "served")

    def test_three(self, etcd: EtcdLine) -> None:
        """So do the nodes that join, and the clients of other members."""
        cluster = self.backed_up(etcd, etcd=LOGIN)
        self.set_back(cluster, *cluster.found())
