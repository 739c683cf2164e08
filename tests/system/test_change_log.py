"""The change log brings a restore to the last second, or to any revision."""

import base64
import contextlib
import json
import os
from datetime import UTC, datetime
from pathlib import Path
from random import Random

from e2d.archive.bbolt import open_database
from tests.harness.clusters import FORMING, long
from tests.harness.lines import on_each_line, on_newest_line
from tests.harness.load import Gateway, GatewayError
from tests.harness.restores import RestoreTestCase, command, lose, start
from tests.harness.s3_server import CREDENTIALS
from tests.harness.watching import until

LOGGED = {"interval": "1h", "continuous": {"enabled": True}}
PASSWORD = "not a secret"


def b64(data):
    """As etcd's gateway takes bytes."""
    return base64.b64encode(data).decode()


def rows(path, bucket):
    """The rows of a bucket in a snapshot."""
    content = Path(path).read_bytes()
    database = open_database(lambda at, size: content[at : at + size], whole=True)
    return list(database.pairs(bucket))


def write_history(gateway, random, count):
    """Puts, transactions, deletes of ranges, leases that end, and large values."""
    leases = [0]

    def key():
        return b64(b"k/%c\xff%d" % (random.choice(b"abc"), random.randrange(200)))

    def put():
        size = random.choice([0, 10, 300, 5000] * 30 + [1_200_000])
        value = b64(random.randbytes(size))
        return {"key": key(), "value": value, "lease": random.choice(leases)}

    def everything():
        return {"key": b64(b"k/b"), "range_end": b64(b"k/c")}

    def grant():
        ttl = random.choice([2, 900, 900, 3600])
        leases.append(gateway.call("/v3/lease/grant", TTL=ttl)["ID"])

    def transaction():
        puts = [{"request_put": put() | {"value": "eA=="}} for _ in range(5)]
        gateway.call(
            "/v3/kv/txn", success=[*puts, {"request_delete_range": {"key": key()}}]
        )

    actions = [
        *[lambda: gateway.call("/v3/kv/put", **put())] * 20,
        *[transaction] * 5,
        lambda: gateway.call("/v3/kv/deleterange", **everything()),
        lambda: gateway.call("/v3/lease/revoke", ID=leases.pop() if leases[1:] else 1),
        grant,
        grant,
    ]
    for _ in range(count):
        with contextlib.suppress(
            GatewayError
        ):  # a lease has ended, or a key is there twice
            random.choice(actions)()
    return gateway.put("last", "x")


class LogCase(RestoreTestCase):
    """Clusters whose snapshots are an hour apart."""

    def one(self, etcd, *, snapshot=None, **keys):
        """A cluster of one node, which has its first snapshot."""
        snapshot = {**self.directory(), **LOGGED, **(snapshot or {})}
        cluster = self.backed_up(
            etcd, requiredClusterSize=1, discovery=None, snapshot=snapshot
        )
        node = cluster.add("n1")
        node.configure(etcd={**node.keys["etcd"], **keys})
        node.serve()
        self.gateway = Gateway(node.client)
        self.addCleanup(self.gateway.close)
        self.stored(self.gateway.put("first", "x"), node)
        return cluster, node

    def stored(self, revision, *nodes):
        """Wait until a node says that the store has a revision, and return it."""

        def says(node):
            changes = ((node.view() or {}).get("snapshots") or {}).get("changes") or {}
            return (changes.get("revision") or 0) >= revision

        return until(
            f"revision {revision} is stored",
            lambda: next(filter(says, nodes), None),
            FORMING,
            0.1,
        )

    def fetch(self, node, *words):
        """The file that ``fetch`` writes, and its revision."""
        path = os.path.abspath(self.mktemp())
        done = command(node, "snapshot", "fetch", "--output", path, "--json", *words)
        return path, json.loads(done.out)["revision"]

    def objects(self):
        """The files of the log, the oldest first."""
        return sorted(self.store.glob("*/*/changes/*.log"))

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
        self.recover(node)
        self.assertEqual(self.lasting_keys(node), before)

    def recover(self, node) -> None:
        """Kill the only node, delete its disk, and restore the newest state."""
        lose(node)
        self.gateway.close()
        node.start()
        until("it sees the loss", lambda: node.view() and node.view()["plan"]["code"])
        command(node, "recover", "--yes", "--now")
        node.wait_ready(FORMING)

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
class NewestTests(LogCase):
    """On the newest etcd."""

    def test_replay(self, etcd) -> None:
        """One short history."""
        self.replay(etcd, 1, 150)


@on_each_line
class LongTests(LogCase):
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
        auth, key = (
            {"user": "root", "password": PASSWORD},
            Path(self.mktemp()).absolute(),
        )
        key.write_text("ab" * 32)
        cluster = self.backed_up(
            etcd,
            self.tls(),
            etcd={"binary": etcd.binary("etcd"), "auth": auth},
            snapshot={
                **self.bucket(),
                **LOGGED,
                "encryption": True,
                "keyFiles": str(key),
            },
        )
        cluster.variables = CREDENTIALS
        nodes = cluster.found()
        nodes[0].ctl("user", "add", f"root:{PASSWORD}")
        nodes[0].ctl("user", "grant-role", "root", "root")
        nodes[0].ctl("auth", "enable")
        for each in nodes:
            each.options = (*each.options, f"--user=root:{PASSWORD}")
        command(nodes[0], "snapshot", "save")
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

    def put(self, cluster, node):
        """Write keys that the cluster checks later, and return their revision."""
        cluster.write(node)
        answer = json.loads(node.ctl("put", "mark", "x", "-w", "json"))
        return int(answer["header"]["revision"])
