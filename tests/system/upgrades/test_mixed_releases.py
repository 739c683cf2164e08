"""The last release and this one share a ring and an encrypted, signed store."""

import re

from tests.harness.nodes.clusters import FORMING
from tests.harness.nodes.releases import (
    PREVIOUS,
    install,
)
from tests.harness.snapshots.change_log import LOGGED, LogCase
from tests.harness.snapshots.restores import lose, start
from tests.harness.snapshots.steady_writes import SteadyWriter
from tests.harness.watching import until
from tests.options import long

_ALARM = re.compile(r"E2D-H|E2D-W3[89]|Traceback|\[error\]|\[warn\] e2d\.snapshots")


@long
class HandoverTests(LogCase):
    """One node of this e2d and two older ones take turns at the change log."""

    def assert_calm(self, cluster) -> None:
        """No node has halted, or has warned of backups or of the store."""
        logs = "".join(each.log() for each in cluster.nodes.values())
        self.assertEqual(list(filter(_ALARM.search, logs.splitlines())), [])

    def versions(self, node):
        """Those of the snapshots that a node lists."""
        return {each["version"] for each in self.listing(node)["snapshots"]}

    def of_last_release(self):
        """A cluster that has begun its log, and its nodes."""
        protected = {**self.sealed(), "signingKey": "s" * 32}
        cluster = self.backed_up(snapshot={**self.directory(), **protected, **LOGGED})
        nodes = cluster.prepare(3)
        for node in nodes:
            install(node, PREVIOUS)
        start(*nodes)
        cluster.await_voters(*cluster.nodes)
        self.stored(self.put(cluster, nodes[0]), *nodes)
        return cluster, nodes

    def test_back_and_forth(self) -> None:
        """Under writes, neither a stop nor a crash leaves a gap."""
        cluster, nodes = self.of_last_release()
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
