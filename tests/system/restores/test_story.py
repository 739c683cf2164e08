"""A cluster loses its majority, and then the survivor's disk is rolled back."""

import shutil

from e2d.archive.names import ClusterFolder
from tests.harness.clients.load import Gateway, GatewayError
from tests.harness.manual.advice import follow
from tests.harness.nodes.copies import store_away
from tests.harness.snapshots.change_log import LOGGED
from tests.harness.snapshots.restores import await_code, await_no_quorum, set_aside
from tests.harness.snapshots.undoing import numbered
from tests.harness.stories import step
from tests.system.restores.choices import ChoiceCase, advised
from tests.system.restores.survivors import kill_under_writes


class StoryTests(ChoiceCase):
    """Three nodes without backups, and later one node with a change log."""

    def test_story(self) -> None:
        """A survivor recovers the cluster, and a rollback of its disk is repaired."""
        cluster = self.cluster(evictAfter="1h")
        *dead, self.node = self.cluster_forms(cluster)
        self.survivor_keeps_clients_out(cluster, dead)
        self.survivor_serves_when_told(cluster)
        self.cluster_shrinks_to_survivor()
        self.disk_image_is_rolled_back()

    @step
    def cluster_forms(self, cluster) -> list:
        """Three empty nodes create a cluster. They are returned, the leader first."""
        cluster.found()
        return cluster.leader_first()

    @step
    def survivor_keeps_clients_out(self, cluster, dead) -> None:
        """E2D-H13: two nodes are lost, and the recovered one accepts no client yet."""
        node = self.node
        node.etcdctl("put", "/registry/namespaces/kube-system", "x")
        kill_under_writes(cluster, dead)
        await_no_quorum(node, *dead)
        names = ",".join(each.name for each in dead)
        done = follow(node, "E2D-H13", "e2d recover --gone NAMES", NAMES=names)
        self.assertIn("crictl stop", done.out + done.err)
        self.assertIn("does not serve here yet", done.out)
        await_code(node, "E2D-W25")
        self.assertFalse(node.ready())
        with self.assertRaisesRegex(GatewayError, "ConnectionRefused"):
            Gateway(node.client).get("colour")

    @step
    def survivor_serves_when_told(self, cluster) -> None:
        """E2D-W25: an operator lets clients in, and the survivor has their writes."""
        follow(self.node, "E2D-W25", "e2d recover --now")
        self.assert_same_keys(cluster, self.node)
        self.assertEqual(len(set_aside(self.node)), 1)

    @step
    def disk_image_is_rolled_back(self) -> None:
        """Two generations have the revision; the advised commands find the keys."""
        node, image = self.node, self.image()
        last = [self.write({key: b"old"}) for key in numbered(5)][-1]
        self.stored(last, node)
        node.stop()
        self.gateway.close()
        (log,) = self.store.glob("*/*/changes")
        old = ClusterFolder.parse(str(log.parent.relative_to(self.store))).generation
        shutil.rmtree(node.data)
        image.rename(node.data)
        with store_away(node):
            node.serve()
        self.await_generation(node, old + 1)
        self.stored([self.gateway.put("other", "x") for _ in range(9)][-1], node)
        refused = self.keys(
            "restore", "--prefix=/k/", f"--revision={last}", "--yes", code=1
        )
        self.assertIn("2 generations", refused.err)
        told = self.keys("history", "--prefix=/k/").out
        self.assertIn("put /k/00004", told)
        self.assertIn("5 deleted", self.keys(*self.advised(told, "diff")).out)
        self.assertEqual(node.e2d(*advised(refused.err, f"generation {old}")).code, 0)
        self.assertEqual(self.content(b"/k/"), dict.fromkeys(numbered(5), b"old"))

    @step
    def cluster_shrinks_to_survivor(self) -> None:
        """Make the survivor a cluster of one, which has its first snapshot."""
        node, snapshot = self.node, {**self.directory(), **LOGGED}
        node.stop()
        node.configure(requiredClusterSize=1, discovery=None, snapshot=snapshot)
        node.serve()
        self.gateway = Gateway(node.client)
        self.addCleanup(self.gateway.close)
        self.stored(self.gateway.put("first", "x"), node)
