"""Restores of clusters that have etcd's authentication on."""

from __future__ import annotations

import os
import signal

from e2d.status.restore_notes import RESTART_CACHES
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_each_line
from tests.harness.etcd.tokens import assert_refused, log_in
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, Cluster
from tests.harness.snapshots.restores import RestoreTestCase, command, lose, save
from tests.harness.watching import until
from tests.options import long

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
        token = log_in(first.client)
        done = command(first, "snapshot", "restore", "--yes")
        self.assertEqual(
            done.out, f"restored as generation 2: etcd serves. {RESTART_CACHES}\n"
        )
        self.assert_restored(cluster, *nodes)
        for each in nodes:
            assert_refused(each.client, token)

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
        self.assertRegex(refused.err, "login to the restored data will fail")
        self.assertRegex(
            refused.err.splitlines()[-1],
            r"nothing was restored: .*authentication failed.*set etcd\.auth",
        )
        self.assertEqual(node.etcds(), [pid])
        node.ctl("put", "still", "served")

    def test_all_lost_with_a_new_password(self, etcd: EtcdLine) -> None:
        """``e2d recover`` predicts the failure, and its way out works."""
        cluster, node = self.alone(line=etcd, etcd=LOGIN, recovery={"mode": "manual"})
        node.ctl("user", "add", "root:secret")
        node.ctl("auth", "enable")
        node.options = ("--user=root:secret",)
        save(cluster, node)
        lose(node)
        file = node.root / "root-password"
        file.write_text("new\n")
        auth = {"rootPasswordFile": str(file)}
        node.configure(etcd={**node.keys["etcd"], "auth": auth})
        node.start()
        until(
            "the preview warns", lambda: "will fail" in self.preview(node), FORMING, 1
        )
        node.configure(etcd={**node.keys["etcd"], "auth": {**auth, "enable": True}})
        os.kill(node.process.pid, signal.SIGHUP)
        until("it has reloaded", lambda: "in their files" in self.preview(node))
        done = command(node, "recover", "--now", "--yes")
        # So soon after the loss, --now may warn that the old cluster still runs.
        self.assertNotRegex(done.err, "WARNING(?!: the cluster to be replaced may)")
        node.options = ("--user=root:new",)
        self.assert_restored(cluster, node)
        self.assertIn(f"root now has the password from {file}", node.log())

    def preview(self, node: Node) -> str:
        """What ``e2d recover`` prints before it would ask."""
        return node.e2d("recover", "--now", "--dry-run").out

    def test_three(self, etcd: EtcdLine) -> None:
        """So do the nodes that join, and the clients of other members."""
        cluster = self.backed_up(etcd, etcd=LOGIN)
        self.set_back(cluster, *cluster.found())


@long
@on_each_line
class PreviewTests(RestoreTestCase):
    """``e2d snapshot restore`` tells what becomes of users and authentication."""

    def preview(self, node: Node, *words: str) -> str:
        """What it prints before it would ask."""
        return command(node, "snapshot", "restore", "--dry-run", *words).out

    def saved(self, node: Node) -> str:
        """The version of a new snapshot."""
        return command(node, "snapshot", "save").out.split()[1]

    def test_kubernetes(self, etcd: EtcdLine) -> None:
        """Its precautions are shown only if it uses the cluster."""
        cluster, node = self.alone(line=etcd)
        save(cluster, node)
        self.assertNotIn("Kubernetes", self.preview(node))
        node.ctl("put", "/registry/namespaces/kube-system", "x")
        save(cluster, node)
        node.ctl("del", "--prefix", "/registry/")
        self.assertRegex(self.preview(node), "(?s)volumes.*Jobs.*crictl stop")

    def test_differences(self, etcd: EtcdLine) -> None:
        """They are named, for a file and for a snapshot in the store."""
        rarely = {**self.directory(), "interval": "1h"}
        cluster = self.backed_up(
            etcd, requiredClusterSize=1, discovery=None, snapshot=rarely
        )
        node = cluster.add("n1")
        node.configure(etcd={**node.keys["etcd"], **LOGIN})
        node.serve()
        for words in ("user add ann:a", "user add bob:b", "role add app"):
            node.ctl(*words.split())
        file = str(node.root / "saved.db")
        node.ctl("snapshot", "save", file)
        old = [file, self.saved(node)]
        same = "Users and roles stay the same.\nAuthentication stays off.\n"
        self.assertIn(same, self.preview(node, old[1]))
        for words in (
            "user delete ann",
            "user delete bob",
            "user add bob:other",
            "role grant-permission app read /a",
            "user add root:secret",
            "user grant-role root root",
            "auth enable",
        ):
            node.ctl(*words.split())
        for each in old:
            self.assertIn(
                "Users that come back: ann\nUsers that go away: root\n"
                "Users that are changed: bob\nRoles that are changed: app\n"
                "WARNING: authentication will be OFF: anybody can read and write.\n",
                self.preview(node, each),
            )
        secured = self.saved(node)
        (stored,) = self.store.glob(f"*/*/*{secured}.snap")
        stored.write_bytes(b"The manifest is enough.")
        self.assertIn("same.\nAuthentication stays on.", self.preview(node, secured))
        lose(node)
        self.assertIn("today's: etcd is not serving.\n", self.preview(node, secured))
        self.assertIn("Authentication will be on.", self.preview(node, secured))
        self.assertIn("will be OFF", self.preview(node, old[1]))
