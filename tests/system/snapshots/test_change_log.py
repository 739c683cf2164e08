"""The change log brings a restore to the last second, or to any revision."""

import json

from tests.harness.etcd.lines import on_each_line, on_newest_line
from tests.harness.nodes.clusters import FORMING
from tests.harness.snapshots.change_log import LogCase
from tests.harness.snapshots.restores import command, lose, start
from tests.harness.watching import until
from tests.options import long
from tests.system.snapshots.cases import ReplayCase


@on_each_line
class LongTests(ReplayCase):
    """On each release line of etcd."""

    @long
    def test_histories(self, etcd) -> None:
        """A longer one."""
        self.replay(etcd, 2, 1000)

    @long
    def test_history_over_the_quota(self, etcd) -> None:
        """The source compacted as it went, so the restored cluster accepts writes."""
        _, node = self.one(etcd, quotaBackendBytes="16MiB")
        for _ in range(8):
            last = [self.gateway.put("large", "x" * 100_000) for _ in range(30)][-1]
            self.stored(last, node)
            node.ctl("compact", "--physical", str(last))
        self.assertEqual(len(list(self.store.glob("*/*/*.snap"))), 1)
        self.recover(node)
        node.ctl("put", "after", "x")
        self.assertEqual(len(node.all("large")["large"]), 100_000)


@on_newest_line
class FaultTests(LogCase):
    """Bad days."""

    @long
    def test_damaged(self, etcd) -> None:
        """The restore halts with the last good revision, and its command works."""
        _, node = self.one(etcd)
        good = self.gateway.put("good", "x")
        self.stored(good, node)
        self.stored(self.gateway.put("lost", "x"), node)
        lose(node)
        damaged = self.objects()[-1]
        content = damaged.read_bytes()
        damaged.write_bytes(content[:-1] + bytes([content[-1] ^ 1]))
        node.start()
        until("it has halted", lambda: node.view() and node.view()["plan"]["code"])
        refused = command(node, "recover", "--yes", "--now", code=1)
        self.assertIn(f"e2d snapshot restore --revision {good}", refused.err)
        self.assertIn("the last attempt", command(node, "recover", "--dry-run").out)
        self.assertIn(f"--revision {good}", node.view()["plan"]["remedy"])
        command(node, "snapshot", "restore", f"--revision={good}", "--yes", "--now")
        node.wait_ready(FORMING)
        self.assertEqual((node.all("good"), node.all("lost")), ({"good": "x"}, {}))

    @long
    def test_clean_stop(self, etcd) -> None:
        """It stores the rest, however long the interval is."""
        slow = {"continuous": {"enabled": True, "interval": "10s"}}
        _, node = self.one(etcd, snapshot=slow)
        last = self.gateway.put("last", "x")
        node.stop()
        self.assertEqual(self.fetch(node)[1], last)

    @long
    def test_total_loss(self, etcd) -> None:
        """Three nodes on S3 with TLS, users and encryption come back by themselves."""
        cluster, nodes = self.secured(etcd)
        writer = self.stored(self.put(cluster, nodes[0]), *nodes)
        writer.crash()
        others = [each for each in nodes if each is not writer]
        self.stored(self.put(cluster, others[0]), *others)
        listed = json.loads(command(others[0], "snapshot", "list", "--json").out)
        self.assertEqual(len(listed["changes"]), 1)
        lose(*others)
        writer.lose_volume()
        start(*nodes)
        self.assert_restored(cluster, *nodes)
