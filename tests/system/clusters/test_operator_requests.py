"""Operators move, stop, remove and add nodes, and pause e2d."""

from __future__ import annotations

import json
import re
from contextlib import closing

from tests.harness.clients.load import Gateway
from tests.harness.nodes.cluster_node import UNSETTLED, Node, Places
from tests.harness.nodes.clusters import (
    FORMING,
    POLL,
    RESEATING,
    Cluster,
    ClusterTestCase,
)
from tests.harness.nodes.daemon import Outcome
from tests.harness.ports import free_ports
from tests.harness.watching import until
from tests.options import long

STOPS = 3
"""How many leaders are stopped, at the most, until one has time to hand over."""

UNTAKEN = re.compile(
    f"without quorum|has not read|no answer within|{UNSETTLED.pattern}",
    re.IGNORECASE,
)
"""What e2d says of a wish that meets an election: to try again."""


def _peer_urls(node: Node, name: str) -> list[str]:
    members = node.members() or ()
    found = [each for each in members if each["name"] == name]
    return [url for each in found for url in each["peer_urls"]]


def _names(node: Node) -> list[str]:
    return [each["name"] for each in node.listed()]


class AddressTests(ClusterTestCase):
    """Nodes change their addresses."""

    def test_a_new_address(self) -> None:
        """The node stays the same member, whose address is updated."""
        cluster = self.cluster(evictAfter="1h")
        first, _second, third = cluster.found()
        cluster.write(first)
        identity = third.identity()
        self.assertEqual(third.stop(), 0)
        (port,) = free_ports(1)
        third.configure(peerAddr=f"127.0.0.1:{port}")
        third.start()
        until(
            "the list has the new address",
            lambda: _peer_urls(first, "n3") == [f"http://127.0.0.1:{port}"],
            FORMING,
            POLL,
        )
        cluster.await_voters("n1", "n2", "n3")
        self.assertEqual(third.identity(), identity)
        cluster.check(third)

    @long
    def test_all_addresses_change(self) -> None:
        """One that has its old one again, and leads, is enough for all (E2D-H21)."""
        cluster = self.cluster(evictAfter="1h")
        nodes = cluster.found()
        cluster.write(nodes[0])
        before = _peer_urls(nodes[0], "n1")
        ports = free_ports(3)
        for node in nodes:
            self.assertEqual(node.stop(), 0)
        for node, port in zip(nodes, ports, strict=True):
            node.configure(peerAddr=f"127.0.0.1:{port}")
            node.start()
        first = nodes[0]
        moved = f"n1 ({before[0]}) is now at http://127.0.0.1:{ports[0]}"
        until(
            "it is said that all have moved",
            lambda: moved in str((first.view() or {}).get("plan")),
            FORMING,
            POLL,
        )
        self.assertEqual(first.stop(), 0)
        first.configure(peerAddr=before[0].removeprefix("http://"))
        first.start()
        leader = cluster.leader()
        if leader is not first:
            # Who moved as well can't hear it; they all can hear the first.
            self.assertEqual(leader.stop(), 0)
            leader.start()
        for node, port in zip(nodes[1:], ports[1:], strict=True):
            self.await_peer_url(first, node.name, port)
        self.assertEqual(first.stop(), 0)
        first.configure(peerAddr=f"127.0.0.1:{ports[0]}")
        first.start()
        self.await_peer_url(nodes[1], "n1", ports[0])
        cluster.await_voters("n1", "n2", "n3")
        for node in nodes:
            cluster.check(node)

    def await_peer_url(self, node: Node, name: str, port: int) -> None:
        """Wait until etcd lists a member with this port."""
        until(
            f"the list has the new address of {name}",
            lambda: _peer_urls(node, name) == [f"http://127.0.0.1:{port}"],
            FORMING,
            POLL,
        )


class StopTests(ClusterTestCase):
    """A clean stop of one node does not disturb the others."""

    def test_the_leader_stops(self) -> None:
        """The leader hands over before its etcd stops, and stays a member."""
        cluster = self.cluster(evictAfter="3s")
        cluster.found()
        leader, identity = self.handed_over(cluster)
        others = cluster.running()
        until(
            "it is missed",
            lambda: any(
                "stopped cleanly" in str((each.view() or {}).get("plan"))
                for each in others
            ),
            FORMING,
            POLL,
        )
        self.assertIn(leader.name, _names(others[0]))
        with cluster.writing(others[0]):
            leader.start()
            cluster.await_voters("n1", "n2", "n3")
        self.assertEqual(leader.identity(), identity)
        cluster.check(leader)

    @long
    def test_stop_when_full(self) -> None:
        """A member whose stop etcd refused to record is kept after the alarm too."""
        cluster = self.cluster(evictAfter="1s", maintenance={"onNoSpace": "report"})
        first, second, third = cluster.found()
        own = int(first.status()["cluster"]["member"]["member_id"], 16)
        with closing(Gateway(first.client)) as gateway:
            alarm = {"memberID": str(own), "alarm": "NOSPACE"}
            gateway.call("/v3/maintenance/alarm", action="ACTIVATE", **alarm)
            third.stop()
            gateway.call("/v3/maintenance/alarm", action="DEACTIVATE", **alarm)
        self.assertEqual(first.etcdctl("get", "--prefix", "/.e2d/leaving/").out, "")
        until(
            "it is waited for",
            lambda: any(
                "lasts for 30 m" in str((each.view() or {}).get("plan"))
                for each in (first, second)
            ),
            FORMING,
            POLL,
        )
        self.assertIn("n3", _names(first))

    def handed_over(self, cluster: Cluster) -> tuple[Node, tuple[str, str]]:
        """Who led and was stopped, and who it was: one that had the time to tell."""
        for _ in range(STOPS):
            leader, identity = self.stopped(cluster)
            if "Leadership was transferred" in leader.log():
                return leader, identity
            # Another was elected just before, or it was too busy for three seconds.
            leader.start()
            cluster.await_voters("n1", "n2", "n3")
        raise self.failureException("no leader that was stopped handed over")

    def stopped(self, cluster: Cluster) -> tuple[Node, tuple[str, str]]:
        """Stop the leader while clients write through other nodes."""
        leader, other, _ = cluster.leader_first()
        until(
            "the leader knows who may lead after it",
            lambda: (
                [each["standing"] for each in leader.members() or ()].count("well") == 3
            ),
            FORMING,
            POLL,
        )
        identity = leader.identity()
        with cluster.writing(other) as writers:
            self.assertEqual(leader.stop(), 0)
            before = writers.count()
            until(
                "writes are answered", lambda: writers.count() > before, FORMING, POLL
            )
        return leader, identity


class WishTests(ClusterTestCase):
    """`e2d member` and `e2d scale`."""

    def said(self, node: Node, *words: str) -> None:
        """Run a command, which has to succeed."""
        done = self.answered(node, *words)
        self.assertEqual((done.code, done.err), (0, ""), done)

    def answered(self, node: Node, *words: str) -> Outcome:
        """Run a command, and repeat it if etcd was electing a leader."""

        def settled() -> Outcome | None:
            done = node.e2d(*words)
            again = done.code != 0 and UNTAKEN.search(done.err)
            return None if again else done

        return until(f"{words} is taken or refused", settled, FORMING, 1.0)

    def test_replace_and_remove(self) -> None:
        """A replaced member leaves once another has caught up, and stays away."""
        cluster = self.cluster(evictAfter="1h")
        first, _second, third = cluster.found()
        cluster.write(first)
        self.said(first, "member", "replace", "n3", "--yes")
        fourth = cluster.add("n4", first.places)
        fourth.start()
        cluster.await_voters("n1", "n2", "n4")
        until("n3 waits", third.waits, FORMING, POLL)
        cluster.check(fourth)
        cluster.check_logs()
        self.said(fourth, "member", "remove", "n2", "--yes")
        cluster.await_removal("n2", on=[first, fourth])
        refused = self.answered(first, "member", "remove", "nobody", "--yes")
        self.assertEqual(refused.code, 1)
        self.assertIn("nobody", refused.err)

    def test_one_becomes_three(self) -> None:
        """A cluster of one node grows to three without losing data."""
        cluster = self.cluster(requiredClusterSize=1)
        places = Places()
        first = cluster.add("n1", places, places=places)
        first.configure(discovery={})
        first.start()
        cluster.await_voters("n1")
        cluster.write(first)
        for name in ("n2", "n3"):
            cluster.add(name, first.places, requiredClusterSize=3).start()
        self.said(first, "scale", "3", "--yes")
        cluster.await_voters("n1", "n2", "n3", seconds=RESEATING)
        cluster.check(*cluster.nodes.values())
        cluster.check_logs()
        shown = json.loads(first.e2d("status", "--json").out)
        self.assertEqual(shown["cluster"]["size"], 3)

    def test_keys_that_nobody_understands(self) -> None:
        """If e2d's keys in etcd are damaged, the advice works."""
        cluster = self.cluster(requiredClusterSize=1)
        places = Places()
        first = cluster.add("n1", places, places=places)
        first.configure(discovery={})
        first.start()
        cluster.await_voters("n1")
        recorded = {"/.e2d/size", "/.e2d/lineage", "/.e2d/put-back"}
        until(
            "that is on record, and nothing else",
            lambda: set(first.all("/.e2d/")) == recorded,
            FORMING,
            POLL,
        )
        whole = first.all("/.e2d/")
        first.ctl("put", "/.e2d/size", "one")
        first.ctl("put", "/.e2d/lineage", '{"lineage": "production"}')
        self.until_code(first, "E2D-H20")
        self.said(first, "scale", "1", "--yes")
        self.until_code(first, None)
        until("all is written", lambda: first.all("/.e2d/") == whole, FORMING, POLL)

    def until_code(self, node: Node, code: str | None) -> None:
        """Wait until a node has this code, or none."""
        until(
            f"the plan is {code}",
            lambda: (node.view() or {"plan": {"code": ""}})["plan"]["code"] == code,
            FORMING,
            POLL,
        )

    def test_pause(self) -> None:
        """No member is removed while one node is paused."""
        cluster = self.cluster(evictAfter="1s")
        first, second, third = cluster.found()
        self.said(second, "pause", "--reason", "a test")
        third.crash()
        until(
            "the acting node says that it is paused",
            lambda: any(
                (each.view() or {"plan": {}})["plan"].get("code") == "E2D-W07"
                for each in (first, second)
            ),
            FORMING,
            POLL,
        )
        self.assertIn("n3", _names(first))
        self.said(second, "resume")
        cluster.await_removal("n3", on=[first, second])
