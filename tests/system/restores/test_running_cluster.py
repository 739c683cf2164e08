"""A person restores a cluster whose members all have their data."""

from __future__ import annotations

from e2d.status.restore_notes import RESTART_CACHES
from tests.harness.manual.advice import follow
from tests.harness.ports import free_ports
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    await_no_quorum,
    command,
    newest_version,
    one_cluster_at_a_time,
    save,
    set_aside,
    start,
)
from tests.options import long


@long
class LivingTests(RestoreTestCase):
    """Three nodes."""

    def test_set_back(self) -> None:
        """A cluster that serves gets an older snapshot, and keeps its data aside."""
        cluster = self.backed_up(
            snapshot={**self.directory(), "retention": {"last": 500}}
        )
        nodes = cluster.found()
        save(cluster, nodes[0])
        version = newest_version(nodes[0])
        nodes[0].ctl("del", "--prefix", "scene/")
        refused = command(nodes[1], "recover", "--now", "--yes", code=1)
        self.assertIn("nothing to recover", refused.err)
        with one_cluster_at_a_time(*nodes) as writes:
            done = command(nodes[1], "snapshot", "restore", version, "--yes")
            self.assertEqual(
                done.out, f"restored as generation 2: etcd serves. {RESTART_CACHES}\n"
            )
            self.assert_restored(cluster, *nodes)
        cluster.check_logs()
        self.assertEqual(len(writes), 2)
        self.assertEqual([len(set_aside(each)) for each in nodes], [1, 1, 1])

    def test_all_addresses_change(self) -> None:
        """E2D-H21: the cluster is made anew at the new addresses, with every write."""
        cluster = self.cluster(evictAfter="1h")
        nodes = cluster.found()
        cluster.write(nodes[0])
        for node, port in zip(nodes, free_ports(3), strict=True):
            node.crash()
            node.configure(peerAddr=f"127.0.0.1:{port}")
        start(*nodes)
        for each in nodes:
            await_no_quorum(each)
        follow(nodes[0], "E2D-H21", "e2d recover")
        self.assert_restored(cluster, *nodes)
