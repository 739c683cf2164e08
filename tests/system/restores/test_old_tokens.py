"""Clients keep their tokens through the restores that daemons make."""

from __future__ import annotations

from tests.harness.etcd.tokens import assert_refused, log_in
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import Cluster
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
class OldTokenTests(RestoreTestCase):
    """The restored cluster refuses them, so that their clients log in again."""

    def test_automatic(self) -> None:
        """The only node has restored its backup."""
        cluster, node = self.alone(etcd=LOGIN)
        token = late_token(cluster, node)
        lose(node)
        node.serve()
        assert_refused(node.client, token)

    def test_survivor(self) -> None:
        """Two members have joined a survivor."""
        cluster = self.backed_up(etcd=LOGIN)
        node, *others = cluster.found()
        token = late_token(cluster, node)
        lose(*others)
        await_no_quorum(node, *others)
        names = ",".join(each.name for each in others)
        command(node, "recover", "--gone", names, "--now", "--yes")
        start(*others)
        self.assert_restored(cluster, node, *others)
        for each in (node, *others):
            assert_refused(each.client, token)
