"""One cluster under ``twistd e2d`` loses its leader, an e2d, and then all power."""

from __future__ import annotations

from functools import partial

from tests.harness.clients.load import Load
from tests.harness.etcd.lines import newest
from tests.harness.nodes.cluster_node import UNSETTLED, Node
from tests.harness.nodes.clusters import POLL, Cluster, ClusterTestCase
from tests.harness.nodes.daemon import TWISTD
from tests.harness.stories import step
from tests.harness.watching import until
from tests.options import scaled
from tests.system.clusters.cold_starts import serve_without_third


class TwistdCluster(Cluster):
    """A cluster whose nodes are started by ``twistd e2d``."""

    def add(self, *arguments, **keys) -> Node:
        """See `Cluster.add`."""
        node = super().add(*arguments, **keys)
        node.start = partial(node.start, program=TWISTD)
        return node


def missed_for_long(node: Node, name: str) -> bool:
    """Whether a node has missed another for much longer than ``evictAfter``."""
    members = node.ring()
    if not members:
        return False
    # After fifteen seconds the ring forgets its dead, each node at its own time.
    missed = members.get(name, {"rank": "dead", "for_seconds": 15.0})
    return missed["rank"] in {"dead", "departed"} and missed["for_seconds"] > 12.0


class StoryTests(ClusterTestCase):
    """Three nodes, and a fourth that replaces one of them."""

    def test_story(self) -> None:
        """The cluster survives each fault, and loses no write."""
        cluster = TwistdCluster(newest(), evictAfter="5s")
        self.addCleanup(self._end_cluster, cluster)
        self.cluster_forms(cluster)
        self.leader_is_replaced(cluster)
        self.etcd_outlives_e2d(cluster)
        self.two_serve_after_power_failure(cluster)

    @step
    def cluster_forms(self, cluster: Cluster) -> None:
        """Three empty nodes create one cluster, which accepts writes."""
        first, *_ = cluster.found()
        cluster.write(first)

    @step
    def leader_is_replaced(self, cluster: Cluster) -> None:
        """The lost leader is removed, and a new node gets all data, during writes."""
        leader, follower, _ = cluster.leader_first()
        with cluster.writing(follower):
            cluster.replace(leader, "n4")
        cluster.check(cluster["n4"], follower)

    @step
    def etcd_outlives_e2d(self, cluster: Cluster) -> None:
        """No request fails, no member is removed, and the next e2d adopts etcd."""
        killed, first, second = nodes = cluster.running()
        names = [each.name for each in nodes]
        identity = killed.identity()
        pids = [each.etcd_pid() for each in nodes]
        load = Load(killed.client, count=1, pause=0.05)
        with load.running():
            killed.kill()
            served = load.done
            dead: set[str] = set()

            def dead_to_both() -> bool:
                dead.update(e.name for e in (first, second) if e.misses(killed.name))
                return len(dead) == 2

            until("it is dead to both", dead_to_both, scaled(60), POLL)
            for each in (first, second):
                until(
                    "it is missed",
                    lambda e=each: missed_for_long(e, killed.name),
                    scaled(60),
                    POLL,
                )
            cluster.await_voters(*names, on=[first, second])
            until(
                "its etcd serves on", lambda: load.done > served + 100, scaled(60), POLL
            )
            killed.start()
            cluster.await_voters(*names)
        self.assertEqual(killed.identity(), identity)
        after = [each.etcd_pid() for each in nodes]
        self.assertEqual(after, pids)
        # An election of etcd's own, on a busy machine, is none of e2d's.
        failures = [
            each
            for each in load.failures
            if "etcdserver: " not in each or not UNSETTLED.search(each)
        ]
        self.assertEqual(failures, [])

    @step
    def two_serve_after_power_failure(self, cluster: Cluster) -> None:
        """After all nodes have crashed, two serve all data without the third."""
        nodes = cluster.running()
        cluster.write(nodes[2])
        for each in nodes:
            each.crash()
            each.configure(evictAfter="5m")  # so that the third stays a member
        serve_without_third(cluster, *nodes)
