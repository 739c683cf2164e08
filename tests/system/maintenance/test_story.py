"""The members of one cluster are restarted, and then rebooted, in turn."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor

from tests.harness.clients.failover import write
from tests.harness.etcd.etcds import STEADY
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import Cluster
from tests.harness.snapshots.restores import command
from tests.harness.stories import step
from tests.harness.watching import until
from tests.options import scaled
from tests.system.maintenance.rebooting import RebootCase, boot


def await_holder(node, name):
    """Wait until a node's status names the holder of the turn."""
    until(
        f"{name} has the turn", lambda: node.status()["reserved_by"] == name, scaled(60)
    )


class StoryTests(RebootCase):
    """Three members, of which only one stops at a time."""

    timeout = 600

    def test_story(self) -> None:
        """The cluster serves during each kind of maintenance, and loses no write."""
        cluster = self.cluster()
        nodes = self.cluster_forms(cluster)
        self.rolling_restart_under_load(cluster, nodes)
        self.reboots_take_turns(nodes)

    @step
    def cluster_forms(self, cluster: Cluster) -> list[Node]:
        """Three empty nodes create one cluster."""
        return cluster.found()

    @step
    def rolling_restart_under_load(self, cluster: Cluster, nodes: list[Node]) -> None:
        """All get the new configuration, and no request needs a second retry."""
        for node in nodes:
            extra = {**STEADY, "max-txn-ops": 256}
            node.configure(etcd={**node.keys["etcd"], "extraArgs": extra})
        stop = threading.Event()
        with ThreadPoolExecutor(3) as pool:
            clients = [pool.submit(write, nodes, each, stop) for each in range(3)]
            try:
                done = command(nodes[0], "restart", "--rolling", "--yes")
            finally:
                stop.set()
        self.assertEqual(done.out, "all members were restarted\n", done)
        flags = [node.etcd_arguments().get("max-txn-ops") for node in nodes]
        self.assertEqual(flags, ["256"] * 3)
        for each in clients:
            cluster.written.update(each.result())
        cluster.check(*nodes)

    @step
    def reboots_take_turns(self, nodes: list[Node]) -> None:
        """One node after the other gets a yes, once the previous one is back."""
        waiting = {node: self.ask(node) for node in nodes}

        def answered():
            return [node for node in waiting if waiting[node].poll() is not None]

        while waiting:
            [holder] = until("a node has the turn", answered, scaled(60))
            self.assertEqual(waiting.pop(holder).returncode, 0)
            other = next(node for node in nodes if node is not holder)
            await_holder(other, holder.name)
            self.assertIn(f"{holder.name} has the turn", other.e2d("status").out)
            self.assertEqual(holder.stop(), 0)
            other.ctl("put", "without", holder.name)
            self.assertEqual(answered(), [])
            boot(holder)
