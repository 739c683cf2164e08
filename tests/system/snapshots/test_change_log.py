"""The change log brings a restore to the last second, or to any revision."""

import json
import os
from datetime import UTC, datetime, timedelta
from random import Random

from tests.harness.etcd.histories import rows, write_history
from tests.harness.etcd.lines import on_each_line, on_newest_line
from tests.harness.nodes.clusters import FORMING
from tests.harness.snapshots.change_log import LogCase
from tests.harness.snapshots.restores import command, lose, start
from tests.harness.watching import until
from tests.options import long


class ReplayCase(LogCase):
    """Compares what is restored with its source."""

    def replay(self, etcd, seed, count) -> None:
        """Any revision has the source's rows, and the newest one serves again."""
        random = Random(seed)
        _, node = self.one(etcd)
        middle = write_history(self.gateway, random, count)
        self.stored(middle, node)
        moment = datetime.now(UTC).isoformat()  # noqa: TID251 - for real processes
        last = write_history(self.gateway, random, count)
        source = os.path.abspath(self.mktemp())
        node.ctl("snapshot", "save", source)
        self.stored(last, node)
        history = rows(source, b"key")
        for revision in (random.randrange(middle, last), last):
            path, fetched = self.fetch(node, f"--revision={revision}")
            wanted = [e for e in history if int.from_bytes(e[0][:8]) <= revision]
            self.assertEqual(
                (fetched, len(rows(path, b"key"))), (revision, len(wanted))
            )
            self.assertTrue(rows(path, b"key") == wanted)
        revision = self.fetch(node, f"--time={moment}")[1]
        self.assertTrue(middle <= revision < middle + 5, (middle, revision))
        before = self.lasting_keys(node)
        lost_at = datetime.now(UTC)  # noqa: TID251 - for real processes
        self.recover(node)
        self.assertEqual(self.lasting_keys(node), before)
        as_of = until("it names the time", lambda: node.view()["recovery"]["as_of"])
        self.assertGreaterEqual(as_of[:19], moment[:19])
        self.assertLessEqual(
            datetime.fromisoformat(as_of), lost_at + timedelta(seconds=2)
        )

    def lasting_keys(self, node):
        """The keys whose leases do not end by themselves soon, each with the TTL."""
        found = json.loads(node.ctl("get", "--prefix", "k/", "-w", "json"))["kvs"]
        ttls = {0: "forever"}
        for lease in {each.get("lease", 0) for each in found} - {0}:
            answer = self.gateway.call("/v3/lease/timetolive", ID=lease)
            ttls[lease] = answer.get("grantedTTL")
        lasting = {"forever", "900", "3600"}
        with_ttl = ((each, ttls[each.get("lease", 0)]) for each in found)
        return [each for each in with_ttl if each[1] in lasting]


@on_newest_line
class NewestTests(ReplayCase):
    """On the newest etcd."""

    def test_replay(self, etcd) -> None:
        """One short history."""
        self.replay(etcd, 1, 150)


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
