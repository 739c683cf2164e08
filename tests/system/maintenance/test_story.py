"""The members of one cluster are rebooted, and then restarted, in turn."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor

from tests.harness.clients.failover import write
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, Cluster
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
        self.reboots_take_turns(nodes)
        self.rolling_restart_under_load(cluster, nodes)

    @step
    def cluster_forms(self, cluster: Cluster) -> list[Node]:
        """Three empty nodes create one cluster."""
        return cluster.found()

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
            self.assertIn(
                f"{holder.name} has the turn", other.e2d("status", "--full").out
            )
            self.assertEqual(holder.stop(), 0)
            other.ctl("put", "without", holder.name)
            self.assertEqual(answered(), [])
            boot(holder)

    @step
    def rolling_restart_under_load(self, cluster: Cluster, nodes: list[Node]) -> None:
        """All get the new configuration, and no request needs a second retry."""
        cluster.await_voters(*cluster.nodes)
        for node in nodes:  # This also brings back etcd's default election timeout.
            node.configure(
                etcd={**node.keys["etcd"], "extraArgs": {"max-txn-ops": 256}}
            )
        roll = ("restart", "--rolling", "--yes", "-c", str(nodes[0].config))
        stop = threading.Event()
        with ThreadPoolExecutor(3) as pool:
            clients = [pool.submit(write, nodes, each, stop) for each in range(3)]
            try:
                done = nodes[0].run(*nodes[0].program, *roll, seconds=2 * FORMING)
            finally:
                stop.set()
        self.assertEqual(
            (done.code, done.out), (0, "all members were restarted\n"), done
        )
        flags = [node.etcd_arguments().get("max-txn-ops") for node in nodes]
        self.assertEqual(flags, ["256"] * 3)
        for each in clients:
            cluster.written.update(each.result())
        cluster.check(*nodes)
