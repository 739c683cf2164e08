"""Old releases, mostly the last without a change log, share a ring and a store."""

import re
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

from attrs import evolve

from e2d.archive.change_log import LogName
from tests.harness.nodes.clusters import FORMING
from tests.harness.nodes.releases import (
    OLD_WATCH,
    RELEASE_1_2,
    RELEASE_1_3,
    install,
    roll_back,
    upgrade,
)
from tests.harness.snapshots.change_log import LOGGED, LogCase
from tests.harness.snapshots.restores import command, lose, newest_version, save, start
from tests.harness.snapshots.steady_writes import SteadyWriter
from tests.harness.stores.s3_server import CREDENTIALS, shared_s3
from tests.harness.watching import until
from tests.options import long

FEW = {"retention": {"last": 2, "hourly": 0, "daily": 0}}

MANY = 1200
"""More objects than a page of S3's listing has."""

_ALARM = re.compile(r"E2D-H|E2D-W3[89]|Traceback|\[error\]|\[warn\] e2d\.snapshots")


class ReleaseCase(LogCase):
    """Stores are encrypted and signed, and keep few snapshots."""

    def nodes(self, store, count, **snapshot):
        """A cluster and its nodes, which have not been started."""
        snapshot = {**store, **self.sealed(), **FEW, "signingKey": "s" * 32, **snapshot}
        alone = {"requiredClusterSize": 1, "discovery": None} if count == 1 else {}
        cluster = self.backed_up(snapshot=snapshot, **alone)
        cluster.variables = CREDENTIALS
        return cluster, cluster.prepare(count)

    def change(self, cluster, release, *nodes) -> None:
        """Restart one after the other with another release."""
        for each in nodes:
            self.assertEqual(each.stop(), 0)
            release(each)
            each.start()
            cluster.await_voters(*cluster.nodes)

    def assert_calm(self, cluster) -> None:
        """No node has halted, or has warned of backups or of the store."""
        logs = "".join(each.log() for each in cluster.nodes.values())
        self.assertEqual(list(filter(_ALARM.search, logs.splitlines())), [])

    def versions(self, node):
        """Those of the snapshots that a node lists."""
        return {each["version"] for each in self.listing(node)["snapshots"]}

    def await_pruned(self, cluster, node, versions) -> None:
        """Write until the snapshots with these versions have been removed."""
        self.assertTrue(versions)

        def pruned():
            save(cluster, node)
            return not versions & self.versions(node)

        until("old snapshots are removed", pruned, FORMING)

    def assert_spans_hold(self, node, newest) -> None:
        """The log reaches a revision, and all ends of its spans can be fetched."""
        spans = self.listing(node)["changes"]
        self.assertGreaterEqual(spans[-1]["last_revision"], newest)
        for each in spans:
            for revision in (each["first_revision"], each["last_revision"]):
                fetched = self.fetch(node, f"--revision={revision}")[1]
                self.assertEqual(fetched, revision)


@long
class UpgradeTests(ReleaseCase):
    """The old release has written the store."""

    def test_s3(self) -> None:
        """This e2d restores it by itself, and goes on with a log."""
        cluster, (node,) = self.nodes(self.bucket(), 1, compression=True)
        roll_back(node)
        node.serve()
        save(cluster, node)
        lose(node)
        upgrade(node)
        command(node, "snapshot", "verify")
        node.start()
        self.assert_restored(cluster, node)
        self.stored(self.put(cluster, node), node)
        self.assert_calm(cluster)


@long
class MixedRingTests(ReleaseCase):
    """Old and new nodes in one cluster."""

    def mixed(self, **snapshot):
        """A cluster, the new node that takes its snapshots, and two old nodes."""
        cluster, nodes = self.nodes(self.directory(), 3, **snapshot)
        roll_back(*nodes)
        start(*nodes)
        cluster.await_voters(*cluster.nodes)
        leader, *followers = cluster.leader_first()
        first, second = sorted(followers, key=lambda n: int(n.identity()[1], 16))
        self.change(cluster, upgrade, first)
        self.stored(self.put(cluster, leader), first)
        return cluster, first, second, leader

    def test_turns(self) -> None:
        """Either release backs up and prunes, and the old one may remove the base."""
        cluster, first, second, leader = self.mixed()
        save(cluster, leader)
        save(cluster, leader)
        self.await_pruned(cluster, leader, {newest_version(leader)})
        self.assert_spans_hold(first, save(cluster, leader))
        self.assert_calm(cluster)

        self.change(cluster, roll_back, first)
        self.change(cluster, upgrade, second)
        self.await_pruned(cluster, leader, self.versions(leader))
        self.assertTrue(self.objects())
        self.assertNotIn("changes", self.listing(second))
        logged = LogName.parse(str(self.objects()[-1].relative_to(self.store))).last
        refused = command(second, "snapshot", "verify", f"--revision={logged}", code=1)
        self.assertIn("before the oldest snapshot", refused.err)
        self.assert_calm(cluster)

        lose(first, second, leader)
        start(first, second, leader)
        self.assert_restored(cluster, first, second, leader)
        self.assert_calm(cluster)

    def test_total_loss(self) -> None:
        """The old nodes agree to a restore with the log, which they cannot read."""
        cluster, *nodes = self.mixed(interval="1h")
        self.assertEqual(len(self.versions(nodes[0])), 1)
        lose(*nodes)
        start(*nodes)
        cluster.await_voters(*cluster.nodes, seconds=OLD_WATCH + FORMING)
        self.assert_restored(cluster, *nodes)
        self.assert_calm(cluster)


@long
class HandoverTests(ReleaseCase):
    """One node of this e2d and two older ones take turns at the change log."""

    def test_beside_1_2(self) -> None:
        """The old nodes run 1.2.0."""
        self.back_and_forth(RELEASE_1_2)

    def test_beside_1_3(self) -> None:
        """The old nodes run 1.3.0."""
        self.back_and_forth(RELEASE_1_3)

    def back_and_forth(self, release) -> None:
        """Under writes, neither a stop nor a crash leaves a gap."""
        cluster, nodes = self.nodes(self.directory(), 3, **LOGGED)
        for node in nodes:
            install(node, release)
        start(*nodes)
        cluster.await_voters(*cluster.nodes)
        self.stored(self.put(cluster, nodes[0]), *nodes)
        # The follower with the lowest ID writes the log.
        new, *old = sorted(nodes, key=lambda node: int(node.identity()[1], 16))
        self.assertEqual(new.stop(), 0)
        install(new)
        writer = SteadyWriter.to(old)

        def await_writer(*wanted):
            others = [node for node in nodes if node not in wanted]

            def has_taken_over():
                revision = writer.next_write().revision
                self.stored(revision, *wanted)
                views = filter(None, (node.view() for node in others))
                logs = (view["snapshots"]["changes"] for view in views)
                return {log["writer"] for log in logs} <= {n.name for n in wanted}

            until("the log is handed over", has_taken_over, FORMING)

        with writer.writing():
            await_writer(*old)
            versions = self.versions(new)
            for leave in (new.stop, new.crash):
                new.start()
                await_writer(new)
                leave()
                await_writer(*old)
            new.start()
            await_writer(new)
        newest = self.put(cluster, new)
        self.stored(newest, new)

        for node in (new, old[0]):
            listing = self.listing(node)
            (span,) = listing["changes"]
            self.assertLessEqual(span["first_revision"], writer.writes[0].revision)
            self.assertEqual({s["version"] for s in listing["snapshots"]}, versions)
            self.assertGreaterEqual(self.fetch(node)[1], newest)
        lose(*nodes)
        start(*nodes)
        self.assert_restored(cluster, *nodes)
        written = {write.key.decode() for write in writer.writes}
        self.assertEqual(written - set(new.all("steady/")), set())
        self.assert_calm(cluster)


@long
class RollbackTests(ReleaseCase):
    """All nodes go back to the old release, and later forward again."""

    def names(self, url):
        """The names in a store, and a function that adds an object to it."""
        if url.scheme == "file":
            found = [str(each.relative_to(self.store)) for each in self.objects()]
            return found, lambda name: (self.store / name).write_bytes(b"x")
        client, bucket, prefix = shared_s3().client(), url.netloc, url.path[1:]
        listed = client.list_objects_v2(Bucket=bucket, Prefix=prefix)["Contents"]
        return (
            [each["Key"].removeprefix(prefix) for each in listed],
            lambda name: client.put_object(Bucket=bucket, Key=prefix + name, Body=b"x"),
        )

    def lengthen_log(self, store) -> None:
        """Add the names of twenty minutes. The old release reads no such object."""
        names, add = self.names(urlsplit(store["file"]))
        last = max(filter(None, map(LogName.parse, names)))
        revisions = range(last.last + 1, last.last + 1 + MANY)
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(add, (str(evolve(last, first=n, last=n)) for n in revisions)))

    def total_loss(self, store) -> None:
        """The old release restores beside a log and its heartbeat; this e2d again."""
        cluster, nodes = self.nodes(store, 3)
        upgrade(*nodes)
        start(*nodes)
        cluster.await_voters(*cluster.nodes)
        save(cluster, nodes[0])
        self.stored(save(cluster, nodes[0]), *nodes)
        save(cluster, nodes[0])
        lose(*nodes)
        self.lengthen_log(store)
        versions = self.versions(nodes[0])

        roll_back(*nodes)
        self.assertEqual(self.versions(nodes[0]), versions)
        command(nodes[0], "snapshot", "verify")
        start(*nodes)
        self.assert_restored(cluster, *nodes)
        save(cluster, nodes[0])
        self.await_pruned(cluster, nodes[0], {newest_version(nodes[0])})
        self.assert_calm(cluster)

        lose(*nodes)
        upgrade(*nodes)
        start(*nodes)
        self.assert_restored(cluster, *nodes)
        self.stored(self.put(cluster, nodes[0]), *nodes)
        self.assert_calm(cluster)

    def test_directory(self) -> None:
        """In a directory."""
        self.total_loss(self.directory())

    def test_s3(self) -> None:
        """On S3."""
        self.total_loss(self.bucket())

    def there_and_back(self, meanwhile):
        """
        The old release runs for a while, and the cluster stays.

        :return: the node, a revision of that while, and the spans of the log.
        """
        cluster, (node,) = self.nodes(self.directory(), 1, interval="1h")
        upgrade(node)
        node.serve()
        self.stored(self.put(cluster, node), node)
        self.stored(self.put(cluster, node), node)
        self.change(cluster, roll_back, node)
        unlogged = self.put(cluster, node)
        meanwhile(cluster, node)
        self.change(cluster, upgrade, node)
        self.stored(self.put(cluster, node), node)
        newest = self.put(cluster, node)
        self.stored(newest, node)
        self.assert_spans_hold(node, newest)
        spans = self.listing(node)["changes"]
        self.recover(node)
        cluster.check(node)
        return node, unlogged, spans

    def test_history_is_left(self) -> None:
        """The log goes on where it ended."""
        node, unlogged, spans = self.there_and_back(lambda *_: None)
        self.assertEqual(len(spans), 1)
        self.assertEqual(self.fetch(node, f"--revision={unlogged}")[1], unlogged)

    def compact(self, cluster, node) -> None:
        """Write, and compact all history."""
        node.ctl("compact", str(self.put(cluster, node)))

    def test_history_is_compacted(self) -> None:
        """The log goes on with a snapshot, and the hole is named."""
        node, unlogged, spans = self.there_and_back(self.compact)
        self.assertEqual(len(spans), 2)
        refused = command(node, "snapshot", "verify", f"--revision={unlogged}", code=1)
        self.assertIn("hole", refused.err)

    def test_base_is_pruned(self) -> None:
        """The old release has removed the snapshot that the log begins with."""

        def prune(cluster, node):
            base = self.versions(node)
            self.compact(cluster, node)
            for _ in range(2):
                cluster.write(node, 1)
                command(node, "snapshot", "save")

            def pruned():  # not while the heartbeat names it
                command(node, "snapshot", "prune", "--yes")
                return not base & self.versions(node)

            until("the first snapshot is removed", pruned)

        _, unlogged, spans = self.there_and_back(prune)
        self.assertEqual(len(spans), 1)
        self.assertGreater(spans[0]["first_revision"], unlogged)
