"""Keys like Patroni's go through a restore."""

from __future__ import annotations

from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import Cluster
from tests.harness.snapshots.restores import RestoreTestCase, command, save
from tests.harness.stories import step


class StoryTests(RestoreTestCase):
    """One node, and etcdctl in place of Patroni."""

    def test_story(self) -> None:
        """A restored cluster names no former primary, and its leases still work."""
        cluster, node = self.node_serves()
        lease = node.ctl("lease", "grant", "3600").split()[1]
        self.restore_leaves_out_the_leader(cluster, node, lease)
        self.restored_lease_holds_its_key(node, lease)

    @step
    def node_serves(self) -> tuple[Cluster, Node]:
        """An empty node creates a cluster of one, and takes a snapshot."""
        return self.alone()

    @step
    def restore_leaves_out_the_leader(
        self, cluster: Cluster, node: Node, lease: str
    ) -> None:
        """
        A restore leaves out the leader's key and a switchover, but no other keys. It
        says so before and afterwards.
        """
        node.ctl("put", "/db/a/failover", '{"leader":"pg1","member":"pg2"}')
        node.ctl("put", "/db/a/sync", '{"leader":"pg1","sync_standby":"pg2"}')
        node.ctl("put", "/db/a/initialize", "7310452398871234567")
        for key in ("/db/a/leader", "/db/a/members/pg1"):
            node.ctl("put", key, "pg1", "--lease", lease)
        save(cluster, node)
        done = command(node, "snapshot", "restore", "--yes")
        kept = ["/db/a/initialize", "/db/a/members/pg1", "/db/a/sync"]
        self.assertEqual([*node.all("/db/")], kept)
        self.assertRegex(done.out + done.err, "(?s)CANCELLED.*patronictl pause")
        for text in (done.out, node.e2d("status").out):
            self.assertRegex(text, "(?s)restore cancelled.*uses synchronous_mode")

    @step
    def restored_lease_holds_its_key(self, node: Node, lease: str) -> None:
        """The member's key is still deleted when its lease ends."""
        node.ctl("lease", "revoke", lease)
        self.assertEqual([*node.all("/db/")], ["/db/a/initialize", "/db/a/sync"])
