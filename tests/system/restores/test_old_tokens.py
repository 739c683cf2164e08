"""Clients keep their tokens through the restores that daemons make."""

from __future__ import annotations

from tests.harness.etcd.tokens import assert_refused, log_in
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import Cluster
from tests.harness.nodes.releases import RELEASE_1_2, install
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    await_no_quorum,
    command,
    lose,
    save,
    start,
)
from tests.options import long

LOGIN = {"auth": {"user": "root", "password": "secret"}}


def late_token(cluster: Cluster, node: Node) -> str:
    """Enable authentication after many writes, back that up, and log in."""
    cluster.write(node, 60)
    node.ctl("user", "add", "root:secret")
    node.ctl("auth", "enable")
    for each in cluster.running():
        each.options = ("--user=root:secret",)
    cluster.await_looks(2, *cluster.running())
    command(node, "snapshot", "save")
    save(cluster, node)
    return log_in(node.client)


@long
class MixedTests(RestoreTestCase):
    """Some nodes run e2d 1.2, which does not raise the Raft index."""

    def lose_and_run(self, node: Node, release: str | None) -> None:
        """Have a release restore the only node automatically."""
        lose(node)
        install(node, release)
        node.serve()

    def test_restored_by_1_2(self) -> None:
        """The status names the clients to restart, until the next restore."""
        cluster, node = self.alone(etcd=LOGIN)
        tokens = [late_token(cluster, node)]
        self.lose_and_run(node, None)
        assert_refused(node.client, *tokens)
        tokens.append(log_in(node.client))
        save(cluster, node)
        self.lose_and_run(node, RELEASE_1_2)
        save(cluster, node)
        tokens.append(log_in(node.client))
        node.crash()
        install(node)
        node.serve()
        cluster.await_looks(2, node)
        self.assertIn("Patroni", node.e2d("status").out)
        command(node, "snapshot", "restore", "--yes")
        assert_refused(node.client, *tokens)
        self.assertNotIn("Patroni", node.e2d("status").out)

    def test_1_2_joins_a_survivor(self) -> None:
        """Its members refuse the old token too, and its status can be read."""
        cluster = self.backed_up(etcd=LOGIN)
        node, *others = cluster.found()
        token = late_token(cluster, node)
        lose(*others)
        await_no_quorum(node, *others)
        names = ",".join(each.name for each in others)
        command(node, "recover", "--gone", names, "--now", "--yes")
        for each in others:
            install(each, RELEASE_1_2)
        start(*others)
        self.assert_restored(cluster, node, *others)
        for each in (node, *others):
            assert_refused(each.client, token)
            self.assertIn("generation 2", each.e2d("status").out)
