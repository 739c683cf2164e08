"""Tests of `e2d.cluster.membership.size`."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.etcd_keys import SizeInForce
from e2d.cluster.membership.size import size_to_record, size_warning
from e2d.cluster.observation import Observation
from e2d.cluster.policy import Policy
from e2d.cluster.steps import RecordCluster, RecordLineage
from e2d.model import DataKind, GossipState
from tests.cluster.builders import (
    FIVE,
    LINEAGE,
    THREE,
    cluster,
    committed,
    founding,
    holder,
    member,
    member_ref,
    membership,
    node,
    says,
    with_candidate,
    with_gossip_state,
    with_member,
    with_node,
    without_node,
)

SEVEN = evolve(THREE, required_size=7)
BEFORE = SizeInForce(size=3, configured=3)


def said(observation: Observation, number: int, size: int) -> Observation:
    """Set the size that another node is configured for."""
    return with_node(
        observation,
        holder(number),
        says(DataKind.HOLDS, member_ref(number), size=size),
    )


def size_of(
    observation: Observation, policy: Policy = THREE
) -> RecordCluster | RecordLineage | None:
    """The size and the configured size that are written; None if none is."""
    return size_to_record(membership(observation, policy))


class LineageTests(SynchronousTestCase):
    """The lineage key."""

    def test_deleted(self) -> None:
        """It is written again from the disk, and the size stays."""
        seen = cluster(3)
        assert seen.keys is not None
        keys = evolve(seen.keys, lineage=None, size=SizeInForce(size=3, configured=5))
        self.assertEqual(
            size_of(evolve(seen, keys=keys)),
            RecordLineage(lineage=LINEAGE),
        )


class FirstSizeTests(SynchronousTestCase):
    """No size is on record."""

    def unknown(self, observation: Observation) -> Observation:
        """Delete the size."""
        assert observation.keys is not None
        return evolve(observation, keys=evolve(observation.keys, size=None))

    def test_the_founding_carries_it(self) -> None:
        """The size of the proposal counts, not the present configuration."""
        seen = evolve(
            self.unknown(cluster(3)), bootstrap_record=committed(founding(1, 2, 3))
        )
        self.assertEqual(
            size_of(seen, FIVE),
            RecordCluster(lineage=LINEAGE, size=3, configured=3, before=None),
        )

    def test_a_cluster_that_has_grown(self) -> None:
        """A cluster that has grown since keeps its voters."""
        seen = evolve(
            self.unknown(cluster(5)), bootstrap_record=committed(founding(1, 2, 3))
        )
        self.assertEqual(
            size_of(seen, THREE),
            RecordCluster(lineage=LINEAGE, size=5, configured=3, before=None),
        )

    def test_a_cluster_that_is_found(self) -> None:
        """A cluster that e2d did not found keeps its size."""
        self.assertEqual(
            size_of(self.unknown(cluster(3)), FIVE),
            RecordCluster(lineage=LINEAGE, size=3, configured=5, before=None),
        )

    def test_a_cluster_that_lacks_one(self) -> None:
        """Two voters count as a cluster of three."""
        found = size_of(self.unknown(cluster(3, voters=2)))
        assert found is not None
        self.assertEqual((found.size, found.configured), (3, 3))

    def test_a_cluster_of_one(self) -> None:
        """One voter counts as a cluster of one."""
        found = size_of(self.unknown(cluster(1)))
        assert found is not None
        self.assertEqual((found.size, found.configured), (1, 3))

    def test_its_lineage(self) -> None:
        """A cluster without a lineage gets its cluster id, in 16 digits."""
        seen = self.unknown(cluster(3))
        assert seen.keys is not None
        seen = evolve(seen, lineage=None, keys=evolve(seen.keys, lineage=None))
        found = size_of(seen)
        assert found is not None
        self.assertEqual(found.lineage, "00000000000000c1")


class GrowingTests(SynchronousTestCase):
    """The size grows if the coordinator and a majority of the live nodes want it."""

    def test_a_majority(self) -> None:
        """Two of three are enough if one of them is the coordinator."""
        self.assertEqual(
            size_of(said(cluster(3), 2, 5), FIVE),
            RecordCluster(lineage=LINEAGE, size=5, configured=5, before=BEFORE),
        )

    def test_one_alone(self) -> None:
        """The coordinator alone is not enough."""
        self.assertIsNone(size_of(cluster(3), FIVE))

    def test_not_the_one_that_acts(self) -> None:
        """A majority without the coordinator is not enough."""
        self.assertIsNone(size_of(said(said(cluster(3), 2, 5), 3, 5), THREE))

    def test_half_is_no_majority(self) -> None:
        """Two of four are not enough."""
        seen = said(cluster(5, voters=4), 2, 7)
        self.assertIsNone(size_of(seen, SEVEN))
        self.assertIsNotNone(size_of(said(seen, 3, 7), SEVEN))

    def test_the_dead_say_nothing(self) -> None:
        """Dead nodes do not count."""
        seen = with_gossip_state(said(cluster(3), 2, 5), 3, GossipState.DEAD)
        self.assertIsNotNone(size_of(seen, FIVE))
        gone = with_gossip_state(said(cluster(3), 2, 5), 2, GossipState.DEAD)
        self.assertIsNone(size_of(gone, FIVE))

    def test_who_has_no_seat_says_nothing(self) -> None:
        """Nodes that are no members do not count."""
        seen = with_node(cluster(3), node(8), says(size=5))
        seen = with_node(seen, node(9), says(size=5))
        self.assertIsNone(size_of(seen, FIVE))

    def test_who_has_not_said(self) -> None:
        """A member whose configuration is not known has not agreed."""
        seen = with_node(said(cluster(3), 2, 5), holder(3))
        self.assertIsNotNone(size_of(seen, FIVE))
        silent = with_node(with_node(cluster(3), holder(2)), holder(3))
        self.assertIsNone(size_of(silent, FIVE))

    def test_nobody_heard_yet(self) -> None:
        """Nor have members that were not heard yet."""
        alone = without_node(without_node(cluster(3), 2), 3)
        self.assertIsNone(size_of(alone, FIVE))

    def test_a_seat_that_was_never_taken(self) -> None:
        """An unstarted member does not count."""
        seen = with_member(cluster(3, voters=2), member(3, started=False))
        self.assertIsNotNone(size_of(said(without_node(seen, 3), 2, 5), FIVE))


class ShrinkingTests(SynchronousTestCase):
    """The size shrinks if all nodes of members want it."""

    def all_say(self, size: int) -> Observation:
        """Five members that are configured for a smaller size."""
        seen = cluster(5)
        for number in (2, 3, 4, 5):
            seen = said(seen, number, size)
        return seen

    def test_all(self) -> None:
        """If all want three, the size becomes three."""
        found = size_of(self.all_say(3))
        assert found is not None
        self.assertEqual((found.size, found.configured), (3, 3))

    def test_all_but_one(self) -> None:
        """One node with the old size is enough to prevent it."""
        self.assertIsNone(size_of(said(self.all_say(3), 4, 5)))

    def test_one_that_is_not_heard(self) -> None:
        """So is one that is not heard."""
        self.assertIsNone(size_of(without_node(self.all_say(3), 5)))
        self.assertIsNone(
            size_of(with_gossip_state(self.all_say(3), 5, GossipState.DEAD))
        )

    def test_one_that_has_not_said(self) -> None:
        """So is one whose configuration is not known."""
        self.assertIsNone(size_of(with_node(self.all_say(3), holder(5))))

    def test_one_that_has_no_seat(self) -> None:
        """A node that is no member does not prevent it."""
        self.assertIsNotNone(size_of(with_candidate(self.all_say(3), 9)))


class UnchangedTests(SynchronousTestCase):
    """The size stays."""

    def test_as_it_is(self) -> None:
        """All nodes are configured for it."""
        self.assertIsNone(size_of(cluster(3)))

    def test_a_size_by_hand(self) -> None:
        """A person set it, and the configuration has not changed since."""
        seen = cluster(3)
        assert seen.keys is not None
        scaled = SizeInForce(size=5, configured=3)
        seen = evolve(seen, keys=evolve(seen.keys, size=scaled))
        self.assertIsNone(size_of(seen, THREE))
        new = said(said(seen, 2, 7), 3, 7)
        self.assertEqual(
            size_of(new, SEVEN),
            RecordCluster(lineage=LINEAGE, size=7, configured=7, before=scaled),
        )

    def test_files_that_follow(self) -> None:
        """
        Once the configuration agrees with it, an earlier number counts as new again.
        """
        seen = cluster(3)
        assert seen.keys is not None
        scaled = SizeInForce(size=3, configured=5)
        seen = evolve(seen, keys=evolve(seen.keys, size=scaled))
        self.assertEqual(
            size_of(seen),
            RecordCluster(lineage=LINEAGE, size=3, configured=3, before=scaled),
        )
        self.assertIsNone(size_of(said(seen, 2, 5)))


class SizeWordsTests(SynchronousTestCase):
    """`size_warning`."""

    def test_a_number_without_effect(self) -> None:
        """It warns of a configured size that will have no effect."""
        seen = said(said(cluster(3), 2, 5), 3, 5)
        assert seen.keys is not None
        size = SizeInForce(size=3, configured=5)
        seen = evolve(seen, keys=evolve(seen.keys, size=size))
        self.assertIn("n1 5, n2 5, n3 5", size_warning(membership(seen, FIVE)).text)

    def test_all_alike(self) -> None:
        """It does not warn if all agree."""
        self.assertIsNone(size_warning(membership(cluster(3))))

    def test_who_says_what(self) -> None:
        """It names the nodes."""
        seen = said(said(cluster(3), 2, 5), 3, 5)
        words = size_warning(membership(seen, evolve(THREE, required_size=5)))
        assert words is not None
        self.assertRegex(
            words.text, "size is 3.*requiredClusterSize.* n1 5, n2 5, n3 5"
        )

    def test_nothing_known(self) -> None:
        """It does not warn if the size in force is not known."""
        seen = said(cluster(3), 3, 5)
        self.assertIsNone(size_warning(membership(evolve(seen, keys=None))))
        assert seen.keys is not None
        unknown = evolve(seen, keys=evolve(seen.keys, size=None))
        self.assertIsNone(size_warning(membership(unknown)))
