"""Restores of data that is larger than etcd's quota."""

from __future__ import annotations

import json
from itertools import count

from tests.harness.clients.load import Gateway
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_each_line, on_newest_line
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, Cluster
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    await_code,
    await_no_quorum,
    command,
    lose,
    newest_version,
    record_of,
    save,
    set_aside,
    start,
)
from tests.harness.watching import until
from tests.options import long

SMALL = {"quotaBackendBytes": "2MiB"}


class QuotaTestCase(RestoreTestCase):
    """Clusters with 3 MB of keys."""

    def fill(self, cluster: Cluster, node: Node) -> None:
        """Write them, and wait for their snapshot."""
        gateway = Gateway(node.client)
        for number in range(60):
            gateway.put(f"large/{number}", "x" * 50_000)
        gateway.close()
        save(cluster, node)

    def assert_readable(self, cluster: Cluster, node: Node) -> None:
        """It has the alarm and all keys but the volatile ones, and is open."""
        await_code(node, "E2D-W12")
        cluster.await_voters(node.name)
        cluster.check(node)
        self.assertEqual(len(node.all("large/")), 60)
        self.assertEqual(list(node.all("/_e2d/")), ["/_e2d/snapshot"])
        self.assertIn("space exceeded", node.etcdctl("put", "a", "b").err)
        self.assertNotIn("E2D-W09", node.log())

    def make_room(self, node: Node) -> None:
        """As the page of E2D-W12 says. Under the alarm, e2d may be first."""
        node.ctl("del", "--prefix", "large/")
        header = json.loads(node.ctl("get", "any", "-w", "json"))["header"]
        done = node.etcdctl("compact", "--physical", str(header["revision"]))
        self.assertTrue(done.code == 0 or "has been compacted" in done.err, done.err)
        node.ctl("defrag")
        node.ctl("alarm", "disarm")


@on_newest_line
class OneNodeTests(QuotaTestCase):
    """A single node whose quota was lowered."""

    def test_refused_then_lost(self, etcd: EtcdLine) -> None:
        """While it serves, restore and drill fail. After a loss it is readable."""
        cluster, node = self.alone(
            line=etcd, snapshot={**self.directory(), "retention": {"last": 500}}
        )
        self.fill(cluster, node)
        version = newest_version(node)
        self.make_room(node)
        node.stop()
        node.configure(etcd=SMALL)
        node.serve()
        pid = node.etcd_pid()

        refused = command(node, "snapshot", "restore", version, "--yes", code=1)
        self.assertRegex(
            refused.err.splitlines()[-1],
            r"nothing was restored: .* quota is 2\.0 MiB.* etcd\.quotaBackendBytes",
        )
        self.assertEqual((node.etcds(), set_aside(node)), ([pid], []))
        node.ctl("put", "still", "served")
        drill = command(node, "snapshot", "verify", "--drill", version, code=1)
        self.assertIn("quota is 2.0 MiB", drill.err)

        lose(node)
        command(node, "snapshot", "restore", version, "--now", "--yes")
        node.start()
        self.assert_readable(cluster, node)
        self.make_room(node)
        self.assert_restored(cluster, node)

    def saved_when_full(self, etcd: EtcdLine, key: str) -> Node:
        """Write until the alarm, and take a snapshot. The key may take a number."""
        _, node = self.alone(line=etcd, etcd=SMALL, maintenance={"onNoSpace": "report"})
        numbers = count()
        while node.etcdctl("put", key.format(next(numbers)), "x" * 100_000).code == 0:
            pass
        await_code(node, "E2D-W12")
        command(node, "snapshot", "save")
        return node

    @long
    def test_full_of_history(self, etcd: EtcdLine) -> None:
        """A snapshot with the alarm is compacted, and then has room for writes."""
        node = self.saved_when_full(etcd, "large")
        command(node, "snapshot", "verify", "--drill")
        command(node, "snapshot", "restore", "--yes")
        node.ctl("put", "large-too", "x" * 100_000)
        self.assertEqual(list(node.all("large")), ["large", "large-too"])

    @long
    def test_snapshot_under_the_alarm(self, etcd: EtcdLine) -> None:
        """A cluster is not stopped for a snapshot whose keys do not fit the quota."""
        node = self.saved_when_full(etcd, "large/{}")
        node.stop()
        node.configure(etcd={"quotaBackendBytes": "1MiB"})
        node.start()
        await_code(node, "E2D-W12")
        pid = node.etcd_pid()
        for words in (("restore", "--yes"), ("verify", "--drill")):
            refused = command(node, "snapshot", *words, code=1)
            self.assertIn("quota is 1.0 MiB", refused.err.splitlines()[-1])
        self.assertEqual((node.etcds(), set_aside(node)), ([pid], []))


@long
@on_each_line
class ThreeNodeTests(QuotaTestCase):
    """Three nodes come back with a lower quota, as one voter at first."""

    def test_total_loss(self, etcd: EtcdLine) -> None:
        """The others join once there is room."""
        cluster = self.backed_up(etcd)
        nodes = cluster.found()
        self.fill(cluster, nodes[0])
        lose(*nodes)
        for each in nodes:
            each.configure(etcd=SMALL)
        start(*nodes)
        restorer = until(
            "one has restored",
            lambda: next((each for each in nodes if record_of(each).phase), None),
            FORMING,
        )
        self.assert_readable(cluster, restorer)
        self.make_room(restorer)
        self.assert_restored(cluster, *nodes)

    def test_survivor(self, etcd: EtcdLine) -> None:
        """The others join once the quota is raised."""
        cluster = self.backed_up(etcd)
        first, *others = nodes = cluster.found()
        self.fill(cluster, first)
        lose(*others)
        first.crash()
        first.configure(etcd=SMALL)
        first.start()
        await_no_quorum(first, *others)
        done = command(first, "recover", "--now", "--yes")
        self.assertIn("refuses writes", done.out)
        start(*others)
        self.assert_readable(cluster, first)
        first.configure(etcd={"quotaBackendBytes": "1GiB"})
        command(first, "restart", "--yes")
        first.ctl("alarm", "disarm")
        self.assert_restored(cluster, *nodes)


@long
class OtherNodeTests(RestoreTestCase):
    """The data fits the quota of the restorer only."""

    def test_refused(self) -> None:
        """The command names the node, and the cluster goes on taking writes."""
        _, source = self.alone()
        gateway = Gateway(source.client)
        self.addCleanup(gateway.close)
        for number in range(6):
            gateway.put(f"large/{number}", "x" * 500_000)
        path = str(source.root / "large.db")
        source.ctl("snapshot", "save", path)
        cluster = self.backed_up()
        nodes = first, _, last = cluster.prepare(3)
        last.configure(etcd={**last.keys["etcd"], "quotaBackendBytes": "2MiB"})
        start(*nodes)
        cluster.await_voters("n1", "n2", "n3")
        before = first.identity()
        done = command(first, "snapshot", "restore", path, "--yes", code=1)
        self.assertIn("on n3, the database", done.err)
        cluster.write(first)
        self.assertEqual(first.identity(), before)
