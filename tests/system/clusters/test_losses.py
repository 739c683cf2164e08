"""Clusters survive losses that the original e2d did not survive."""

from __future__ import annotations

import shutil
import signal

from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_newest_line
from tests.harness.faults.node import starve
from tests.harness.manual.advice import follow
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import (
    FORMING,
    POLL,
    RESEATING,
    Cluster,
    ClusterTestCase,
)
from tests.harness.watching import until
from tests.options import LONG, long, scaled
from tests.system.clusters.cold_starts import serve_without_third

PASSWORD = "correct horse"


class FiveNodesTests(ClusterTestCase):
    """Two of five nodes are lost at once."""

    @long
    def test_two_of_five(self) -> None:
        """Both are removed, and two new nodes replace them."""
        cluster = self.cluster(requiredClusterSize=5)
        first, *_ = cluster.found(5)
        cluster.write(first)
        leader, *followers = cluster.leader_first()
        lost = (leader, followers[0])
        for each in lost:
            each.crash()
        for each in lost:
            cluster.await_removal(each.name)
        stayed = [each.name for each in cluster.running()]
        added = [cluster.add(name) for name in ("n6", "n7")]
        for each in added:
            each.start()
        cluster.await_voters(*stayed, "n6", "n7", seconds=RESEATING)
        cluster.check(*added)


class FailingEtcdTests(ClusterTestCase):
    """One etcd fails at each start."""

    @long
    def test_removed(self) -> None:
        """It is removed, although its e2d retries more often than ``evictAfter``."""
        cluster = self.cluster(evictAfter="70s")
        cluster.found()
        cluster.write(cluster["n1"])
        leader, failing, _ = cluster.leader_first()
        starve(failing)
        until("it gives up", lambda: "E2D-H01" in failing.log(), scaled(200), POLL)
        cluster.await_removal(failing.name, on=[leader], seconds=scaled(150))
        cluster.check(leader)


class ColdStartTests(ClusterTestCase):
    """All nodes were down."""

    def test_stopped(self) -> None:
        """After a clean stop, two of three nodes serve all data without the third."""
        cluster = self.cluster(evictAfter="5m")
        nodes = cluster.found()
        cluster.write(nodes[2])
        for each in nodes:
            each.send(signal.SIGTERM)
        self.assertEqual([each.wait(scaled(60)) for each in nodes], [0, 0, 0])
        serve_without_third(cluster, *nodes)
        cluster["n3"].start()
        cluster.await_voters("n1", "n2", "n3")
        cluster.check(cluster["n3"])


class FourthNodeTests(ClusterTestCase):
    """Four empty nodes start, and three members are wanted."""

    @long
    def test_one_cluster(self) -> None:
        """The fourth node waits until one of the others is lost, and then joins."""
        cluster = self.cluster()
        nodes = cluster.prepare(4)
        for each in nodes:
            each.start()

        def served() -> list[Node] | None:
            ready = [each for each in nodes if each.ready()]
            return ready if len(ready) == 3 else None

        serving = until("three of them serve", served, FORMING, POLL)
        cluster.await_voters(*(each.name for each in serving))
        (spare,) = (each for each in nodes if each not in serving)
        cluster.await_looks(11 if LONG else 3, spare)
        until("it waits", spare.waits, FORMING, POLL)
        self.assertEqual((spare.etcds(), (spare.data / "member").exists()), ([], False))
        (identity,) = {each.identity()[0] for each in serving}
        cluster.write(serving[0])
        serving[0].crash()
        cluster.await_removal(serving[0].name, on=serving[1:])
        cluster.await_voters(*(each.name for each in nodes if each is not serving[0]))
        self.assertEqual(spare.identity()[0], identity)
        cluster.check(spare)


class LostVolumeTests(ClusterTestCase):
    """A node loses its data, and keeps its addresses and its name."""

    def _come_back(self, cluster: Cluster, node: Node, old: tuple[str, str]) -> None:
        """It is a new member; ``evictAfter`` had nothing to do with that."""
        node.start()
        cluster.await_voters("n1", "n2", "n3", on=[node], seconds=RESEATING)
        cluster.await_voters("n1", "n2", "n3")
        self.assertEqual(node.identity()[0], old[0])
        self.assertNotEqual(node.identity()[1], old[1])
        cluster.check(*cluster.nodes.values())

    def test_all_of_it(self) -> None:
        """If all its data is lost, it is removed and added again."""
        cluster = self.cluster(evictAfter="1h")
        first, _second, third = cluster.found()
        cluster.write(first)
        old = third.identity()
        with cluster.writing(first):
            third.crash()
            third.lose_volume()
            self._come_back(cluster, third, old)
        cluster.check(third, first)

    @long
    def test_data_of_etcd(self) -> None:
        """If only etcd's data is lost, it does not bootstrap a new cluster either."""
        cluster = self.cluster(evictAfter="1h")
        first, _second, third = cluster.found()
        cluster.write(first)
        old = third.identity()
        third.crash()
        shutil.rmtree(third.data / "member")
        self._come_back(cluster, third, old)


class EvictionTests(ClusterTestCase):
    """A removed node comes back with its data."""

    def _evicted(self, choice: str) -> tuple[Cluster, Node]:
        cluster = self.cluster(evictAfter="5s", membership={"onEviction": choice})
        first, _second, third = cluster.found()
        cluster.write(first)
        if choice == "rejoin":
            third.e2d("pause")
        third.crash()
        cluster.await_removal("n3")
        cluster.write(first)
        return cluster, third

    @long
    def test_rejoin(self) -> None:
        """
        It joins as a new member; what it had is set aside and not deleted.

        Not before it is resumed, if it was paused when it died.
        """
        cluster, third = self._evicted("rejoin")
        (old,) = third.data.glob("member/snap/db")
        before = old.stat().st_ino
        third.start()
        until("it is paused", lambda: "E2D-H08" in third.e2d("status").out, FORMING)
        follow(third, "E2D-H08", "e2d resume")
        cluster.await_voters("n1", "n2", "n3", seconds=RESEATING)
        cluster.check(third)
        kept = {each.stat().st_ino for each in third.data.rglob("db")}
        self.assertIn(before, kept)
        self.assertGreater(len(kept), 1)

    @long
    def test_exit(self) -> None:
        """If configured so, it exits with an error."""
        cluster, third = self._evicted("exit")
        third.start()
        self.assertGreater(third.wait(FORMING), 0)
        self.assertEqual(third.etcds(), [])
        cluster.await_voters("n1", "n2")


@on_newest_line
class AuthTests(ClusterTestCase):
    """A cluster with etcd's authentication enabled."""

    def test_replacement(self, line: EtcdLine) -> None:
        """e2d logs in, and replaces a lost member."""
        auth = {"user": "root", "password": PASSWORD}
        cluster = self.cluster(line, etcd={"binary": line.binary("etcd"), "auth": auth})
        first, second, third = cluster.found()
        first.ctl("user", "add", f"root:{PASSWORD}")
        first.ctl("user", "grant-role", "root", "root")
        first.ctl("auth", "enable")
        self.assertNotEqual(first.etcdctl("get", "a").code, 0)
        for each in (first, second, third):
            each.options = (f"--user=root:{PASSWORD}",)
        cluster.options = (f"--user=root:{PASSWORD}",)
        cluster.write(first)
        cluster.replace(third, "n4")
