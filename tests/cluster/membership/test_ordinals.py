"""Tests of `e2d.cluster.membership.ordinals`, through its callers."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.membership.joining import candidates
from e2d.cluster.membership.ordinals import numbered_urls
from e2d.cluster.membership.size import removal_order, size_to_record
from e2d.cluster.observation import Observation
from e2d.model import DataKind, GossipState
from tests.cluster.builders import (
    FIVE,
    THREE,
    cluster,
    dead,
    holder,
    member_id,
    member_ref,
    membership,
    name,
    node,
    says,
    url,
    with_candidate,
    with_gossip_state,
    with_keys,
    with_node,
)

URLS = tuple(map(url, range(1, 10)))
OF_THREE = evolve(THREE, numbered_urls=URLS)
OF_FIVE = evolve(FIVE, numbered_urls=URLS)


def third_says_three(seen: Observation) -> Observation:
    """The node with ordinal 2 is configured for three members."""
    return with_node(seen, holder(3), says(DataKind.HOLDS, member_ref(3), size=3))


class OrdinalTests(SynchronousTestCase):
    """Nodes are numbered like the pods of a StatefulSet."""

    def test_urls(self) -> None:
        """The ordinal is one digit at the end of the host's short name."""
        self.assertEqual(
            numbered_urls("https://a-1-2.b-3:2380")[8], "https://a-1-8.b-3:2380"
        )
        self.assertEqual(numbered_urls("http://a-2:2380")[0], "http://a-0:2380")
        for host in ("a1", "a-12", "a.b-1", "10.0.0.1", "[::1]"):
            self.assertEqual(numbered_urls(f"http://{host}:2380"), ())

    def test_highest_leave(self) -> None:
        """The highest ordinals leave, even if one leads and a lower one is down."""
        order = removal_order(membership(dead(cluster(5, leader=5), 2), OF_FIVE))
        self.assertEqual(order[:2], (member_id(5), member_id(4)))

    def test_failed_leaves_first(self) -> None:
        """Of those that leave, a failed one is first, so that a majority remains."""
        seen = with_keys(dead(cluster(3), 2), size=1)
        self.assertEqual(removal_order(membership(seen, OF_THREE))[0], member_id(2))

    def test_member_without_ordinal(self) -> None:
        """Ordinals count only if every member has one."""
        policy = evolve(FIVE, numbered_urls=URLS[:4])
        order = removal_order(membership(dead(cluster(5), 2), policy))
        self.assertEqual(order[0], member_id(2))

    def test_lowest_joins(self) -> None:
        """A node that is about to be stopped does not take a lower one's place."""
        seen = with_candidate(with_candidate(cluster(3, voters=2), 3), 4)
        policy = evolve(THREE, numbered_urls=(url(1), url(2), url(4), url(3)))
        self.assertEqual(candidates(membership(seen, policy))[0].name, name(4))

    def test_grows_when_all_run(self) -> None:
        """The new nodes' size applies once all of them are there."""
        seen = with_node(cluster(3), node(5), says(size=5))
        self.assertIsNone(size_to_record(membership(seen, OF_THREE)))
        seen = with_node(seen, node(4), says(size=5))
        self.assertEqual(size_to_record(membership(seen, OF_THREE)).size, 5)
        self.assertIsNone(size_to_record(membership(seen, THREE)))

    def test_shrinks_when_declared(self) -> None:
        """Stopped nodes lower the size only once the highest remaining one says so."""
        seen = dead(dead(cluster(5), 4), 5)
        self.assertIsNone(size_to_record(membership(seen, OF_FIVE)))
        seen = third_says_three(seen)
        self.assertEqual(size_to_record(membership(seen, OF_FIVE)).size, 3)

    def test_member_still_runs(self) -> None:
        """A member that only left the ring keeps the size as it is."""
        seen = with_gossip_state(dead(cluster(5), 4), 5, GossipState.DEAD)
        self.assertIsNone(size_to_record(membership(third_says_three(seen), OF_FIVE)))

    def test_no_majority_against_highest(self) -> None:
        """Nodes that have not been restarted yet do not bring the old size back."""
        seen = with_node(
            cluster(3), holder(2), says(DataKind.HOLDS, member_ref(2), size=5)
        )
        self.assertIsNone(size_to_record(membership(seen, OF_FIVE)))
