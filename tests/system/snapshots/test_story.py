"""A cluster's backups have each write: after two losses, and after a stop."""

from random import Random

from tests.harness.etcd.lines import newest
from tests.harness.nodes.clusters import FORMING
from tests.harness.snapshots.restores import await_code, command, lose, start
from tests.harness.stories import step
from tests.system.snapshots.cases import OfferCase, ReplayCase, StopCase


class StoryTests(ReplayCase, OfferCase, StopCase):
    """One node with a change log, and later three."""

    # A node that joins takes note of the last restore.
    doubts = "keep that data|(?<!has restored this cluster )as generation"

    def test_story(self) -> None:
        """The backups have every write, after each kind of loss and stop."""
        cluster, self.node = self.first_node_serves()
        moment = self.any_revision_is_fetched()
        self.newest_revision_is_restored(moment)
        self.truncated_snapshot_is_bypassed()
        self.cluster_grows(cluster)
        self.all_stop_at_once(cluster.running())

    @step
    def first_node_serves(self) -> tuple:
        """An empty node creates a cluster of one, with a change log."""
        return self.one(newest())

    @step
    def any_revision_is_fetched(self) -> str:
        """A revision or a time of a random history has the source's rows."""
        return self.assert_any_revision(self.node, Random(1), 150)

    @step
    def newest_revision_is_restored(self, moment) -> None:
        """After the loss of the disk, the node serves the same keys and leases."""
        self.assert_newest_serves(self.node, moment)

    @step
    def truncated_snapshot_is_bypassed(self) -> None:
        """E2D-H24 has the command that brings back all writes."""
        node = self.node
        self.stored(self.gateway.put("restored", "x"), node)
        command(node, "snapshot", "save")
        self.stored(self.gateway.put("only logged", "x"), node)
        lose(node)
        last = max(self.store.rglob("*.snap"))
        last.write_bytes(last.read_bytes()[:100])
        node.start()
        self.paste(await_code(node, "E2D-H24")["remedy"], " --now")
        node.wait_ready(FORMING)
        self.assertEqual(node.all("only logged"), {"only logged": "x"})

    @step
    def all_stop_at_once(self, nodes) -> None:
        """No write is lost if a group is scaled to zero, the log's writer first."""
        with self.load(nodes) as writer:
            self.stop(sorted(nodes, key=lambda node: node is not writer), 0.1)
        self.assert_nothing_lost(nodes)

    @step
    def cluster_grows(self, cluster) -> None:
        """Two nodes join, and the first node begins a new log."""
        first = self.node
        first.stop()
        seeds = {"initialPeers": [f"127.0.0.1:{first.places.gossip}"]}
        three = {"requiredClusterSize": 3, "discovery": seeds}
        first.configure(**three)
        start(first, cluster.add("n2", **three), cluster.add("n3", **three))
        cluster.await_voters(*cluster.nodes)
