"""All machines are lost, and new ones restore the cluster by themselves."""

from __future__ import annotations

import json
from typing import Any

from tests.harness.children import freeze, thaw
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_each_line
from tests.harness.manual.advice import follow
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, Cluster
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    await_code,
    command,
    elsewhere,
    lose,
    one_cluster_at_a_time,
    save,
    start,
)
from tests.harness.stores.s3_server import CREDENTIALS
from tests.options import long


def lost(cluster: Cluster) -> list[Node]:
    """Three nodes that had a cluster and its snapshot, and have empty disks now."""
    nodes = cluster.found()
    save(cluster, nodes[1])
    lose(*nodes)
    return nodes


@long
class NewAddressTests(RestoreTestCase):
    """The original's ``TestManagerRestoreClusterFromSnapshot*``, at new addresses."""

    def restored(self, cluster: Cluster, **before: Any) -> None:  # noqa: ANN401 - YAML
        """The old nodes have these options for snapshots, and the new ones do not."""
        plain = {**cluster.keys["snapshot"], "compression": False}
        cluster.keys["snapshot"] = {**plain, **before}
        lost(cluster)
        nodes = elsewhere(cluster, snapshot=plain, recovery={"after": "10s"})
        start(*nodes)
        self.assert_restored(cluster, *nodes)
        decisions = json.loads(nodes[0].get("/decisions")[1])["decisions"]
        plans = [each["plan"] for each in decisions]
        reasons = [each["reason"] for each in plans if each["code"] == "E2D-W23"]
        self.assertIn("unless n1 or n2 or n3", str(reasons))

    def test_no_compression(self) -> None:
        """The silence of ``recovery.after`` fences the old voters."""
        self.restored(self.backed_up())

    def test_compression(self) -> None:
        """Compression is detected."""
        self.restored(self.backed_up(), compression=True)

    def test_encryption(self) -> None:
        """With TLS; the CA's key opens the snapshot."""
        tls = self.tls()
        cluster = self.backed_up(tls=tls, caKey=str(tls.authority.write_key()))
        self.restored(cluster, compression=True, encryption=True)


@long
class OtherSizeTests(RestoreTestCase):
    """Three nodes are lost, and another number comes back."""

    def test_one(self) -> None:
        """One is no majority of the old voters, so a person names the others."""
        cluster = self.backed_up()
        node = lost(cluster)[0]
        node.configure(requiredClusterSize=1, discovery=None)
        node.start()
        self.assertIn("--gone n2,n3", await_code(node, "E2D-H23")["remedy"])
        self.assertIn("--gone n2,n3", command(node, "recover", "--yes", code=1).err)
        follow(node, "E2D-H23", "e2d recover --gone NAMES", NAMES="n2,n3")
        self.assert_restored(cluster, node)

    def test_five(self) -> None:
        """From S3. A client that watches all the time is told to read again."""
        cluster = self.backed_up(snapshot=self.bucket())
        cluster.variables = CREDENTIALS
        nodes = cluster.found()
        first = nodes[0]
        watch = ("watch", "--prefix", "scene/", "--rev=1", "-w", "json")
        watcher = self.spawn(first, "etcdctl", "--endpoints", first.endpoint, *watch)
        nodes += [cluster.add("n4"), cluster.add("n5")]
        with one_cluster_at_a_time(*nodes) as writes:
            save(cluster, first)
            lose(*nodes)
            # For a moment its node may be a learner, and those refuse every watch.
            freeze(watcher.pid)
            for each in nodes:
                each.configure(requiredClusterSize=5)
            start(*nodes)
            self.assert_restored(cluster, *nodes)
        thaw(watcher.pid)
        self.assertEqual(len(writes), 2)
        lines = watcher.communicate(timeout=FORMING)[0].splitlines()
        *before, last = [json.loads(x) for x in lines if x.startswith('{"Header"')]
        self.assertTrue(last["Canceled"])
        self.assertGreater(last["CompactRevision"], before[-1]["Header"]["revision"])


@long
@on_each_line
class RevisionTests(RestoreTestCase):
    """The revision is raised, whether or not etcd's own tool can do that."""

    def test_raised(self, etcd: EtcdLine) -> None:
        """Watchers are told, and the data can be maintained and restored again."""
        cluster = self.backed_up(etcd)
        nodes = cluster.found()
        for _ in range(2):
            revision = save(cluster, nodes[0])
            lose(*nodes)
            start(*nodes)
            self.assert_restored(cluster, *nodes)
            for each in nodes:
                watch = each.etcdctl("watch", "after", f"--rev={revision + 1}")
                self.assertIn("required revision has been compacted", watch.err)
            header = json.loads(nodes[0].ctl("get", "after", "-w", "json"))["header"]
            self.assertGreater(header["revision"], revision + 1_000_000_000)
        nodes[0].ctl("compact", "--physical", str(header["revision"]))
        for each in nodes:
            each.ctl("defrag")
        for each in nodes:
            each.crash()
        start(*nodes)
        self.assert_same_keys(cluster, *nodes)
        after = json.loads(nodes[0].ctl("get", "after", "-w", "json"))["header"]
        self.assertGreater(after["revision"], header["revision"])


@long
@on_each_line
class SecuredTests(RestoreTestCase):
    """Three nodes with TLS and authentication come back at their addresses."""

    def test_three(self, etcd: EtcdLine) -> None:
        """Users are restored; the revision rises, or the log says that it does not."""
        auth = {"user": "root", "password": "secret"}
        settings = {"binary": etcd.binary("etcd"), "auth": auth}
        cluster = self.backed_up(etcd, self.tls(), etcd=settings)
        nodes = cluster.found()
        first = nodes[0]
        first.ctl("user", "add", "root:secret")
        first.ctl("user", "grant-role", "root", "root")
        first.ctl("auth", "enable")
        for each in nodes:
            each.options += ("--user=root:secret",)
        revision = save(cluster, first)
        lose(*nodes)
        start(*nodes)
        self.assert_restored(cluster, *nodes)
        cluster.check_logs(" restores in ")  # until the heartbeat is old
        header = json.loads(first.ctl("get", "after", "-w", "json"))["header"]
        self.assertGreater(header["revision"], revision + 1_000_000_000)
        first.options = cluster.options
        self.assertIn("permission denied", first.etcdctl("get", "after").err)
