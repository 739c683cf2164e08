"""Tests of `e2d.cluster.stopping`: the next leader after a clean stop."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.situation import Situation
from e2d.cluster.stopping import safe_to_stop, successor
from e2d.model import NodeStatus
from tests.cluster.builders import THREE, cluster, holder, membership, mute, with_node


class SafeToStopTests(SynchronousTestCase):
    """`safe_to_stop`."""

    def test_stopped_together(self) -> None:
        """The ring tells of another node's stop, although the loop has ended."""
        ring = with_node(cluster(3), holder(2, state=NodeStatus.STOPPING)).gossip
        self.assertTrue(safe_to_stop(Situation(cluster(3), THREE)))
        self.assertFalse(safe_to_stop(Situation(cluster(3), THREE), ring))

    def listed_at(self, url: str) -> Situation:
        """Three members that serve, and etcd has this peer URL for the second."""
        first, second, third = cluster(3).members
        members = first, evolve(second, peer_urls=(url,)), third
        return Situation(evolve(cluster(3), members=members), THREE)

    def test_moved(self) -> None:
        """A member does not count until etcd has its new peer address."""
        self.assertFalse(safe_to_stop(self.listed_at("http://old:2380")))

    def test_other_scheme(self) -> None:
        """A switch to TLS is no move."""
        url = holder(2).meta.peer_url.replace("http:", "https:")
        self.assertTrue(safe_to_stop(self.listed_at(url)))


class SuccessorTests(SynchronousTestCase):
    """`successor`."""

    def named(self, *others: NodeStatus) -> str | None:
        """Who it is, where nodes 2 and on say so."""
        seen = cluster(3)
        for number, state in enumerate(others, 2):
            seen = with_node(seen, holder(number, state=state))
        found = successor(membership(seen))
        return None if found is None else found.name

    def test_another(self) -> None:
        """Never the one that is stopped."""
        self.assertIn(self.named(), ("n2", "n3"))

    def test_who_has_just_begun_to_serve(self) -> None:
        """It answers, and the ring may be a moment late to tell that it serves."""
        self.assertEqual(self.named(NodeStatus.STOPPING, NodeStatus.PENDING), "n3")

    def test_who_ends(self) -> None:
        """Not even for a moment."""
        self.assertEqual(self.named(NodeStatus.STOPPING), "n3")
        self.assertEqual(self.named(NodeStatus.RUNNING, NodeStatus.FAILED), "n2")
        self.assertIsNone(self.named(NodeStatus.STOPPING, NodeStatus.STOPPING))

    def test_who_does_not_answer(self) -> None:
        """Whatever its node says."""
        found = successor(membership(mute(cluster(3), 2)))
        assert found is not None
        self.assertEqual(found.name, "n3")
