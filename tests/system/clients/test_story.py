"""Keys like Patroni's go through a restore."""

from __future__ import annotations

import json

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
        self.undo_leaves_out_a_released_lock(node)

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
        says so before and afterwards. The holder of a lock loses its lease.
        """
        node.ctl("put", "/db/a/failover", '{"leader":"pg1","member":"pg2"}')
        node.ctl("put", "/db/a/sync", '{"leader":"pg1","sync_standby":"pg2"}')
        node.ctl("put", "/db/a/initialize", "7310452398871234567")
        for key in ("/db/a/leader", "/db/a/members/pg1"):
            node.ctl("put", key, "pg1", "--lease", lease)
        session = node.ctl("lease", "grant", "3600").split()[1]
        node.ctl("put", f"/lock/{session}", "", "--lease", session)
        save(cluster, node)
        done = command(node, "snapshot", "restore", "--yes")
        kept = ["/db/a/initialize", "/db/a/members/pg1", "/db/a/sync"]
        self.assertEqual([*node.all("/db/")], kept)
        self.assertRegex(done.out + done.err, "(?s)CANCELLED.*patronictl pause")
        for text in (done.out, node.e2d("status", "--full").out):
            self.assertIn("restore cancelled", text)
            self.assertIn("Restart the clients", text)
        self.assertIn("Clients lose their locks", done.err)
        self.assertIn("expired", node.ctl("lease", "timetolive", session))
        self.assertEqual([*node.all("/lock/")], [f"/lock/{session}"])

    @step
    def restored_lease_holds_its_key(self, node: Node, lease: str) -> None:
        """The member's key is still deleted when its lease ends."""
        node.ctl("lease", "revoke", lease)
        self.assertEqual([*node.all("/db/")], ["/db/a/initialize", "/db/a/sync"])

    @step
    def undo_leaves_out_a_released_lock(self, node: Node) -> None:
        """Only the data comes back, and the command says so."""
        session = node.ctl("lease", "grant", "3600").split()[1]
        node.ctl("put", f"/app/lock/{session}", "", "--lease", session)
        answer = json.loads(node.ctl("put", "/app/data", "x", "-w", "json"))
        node.ctl("del", "--prefix", "/app/")
        words = ("--prefix", "/app/", "--revision", str(answer["header"]["revision"]))
        done = command(node, "keys", "restore", *words, "--yes")
        self.assertEqual([*node.all("/app/")], ["/app/data"])
        self.assertRegex(done.out, "(?s)Restart that holder.*Restart the clients")
        self.assertIn("Left out 1 key of locks", done.out)
