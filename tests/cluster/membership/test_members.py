"""Tests of `e2d.cluster.membership.members`."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.etcd_keys import ClusterKeys
from e2d.cluster.membership.members import (
    MemberReport,
    MemberView,
    title,
)
from e2d.cluster.observation import Observation
from e2d.cluster.situation import Situation
from e2d.model import (
    Absent,
    ClusterID,
    DataKind,
    EtcdRole,
    GossipState,
    MemberID,
    NodeName,
    NodeStatus,
)
from tests.cluster.builders import (
    FIVE,
    LINEAGE,
    NOW,
    THREE,
    cluster,
    dead,
    holder,
    lasting,
    member,
    member_id,
    member_ids,
    member_ref,
    membership,
    mute,
    name,
    node,
    says,
    status,
    url,
    with_gossip_state,
    with_keys,
    with_learner,
    with_member,
    with_node,
    with_offer,
    without_node,
)


def at(observation: Observation, number: int) -> MemberView:
    """The view of one member."""
    found = membership(observation).find(member_id(number))
    assert found is not None
    return found


class MembershipTests(SynchronousTestCase):
    """`Situation.membership`."""

    def test_without_quorum(self) -> None:
        """There is none without a list that a quorum proved."""
        self.assertIsNone(Situation(evolve(cluster(3), members=None), THREE).membership)
        self.assertIsNone(Situation(evolve(cluster(3), status=None), THREE).membership)

    def test_who_is_who(self) -> None:
        """It tells voters, learners and unstarted members apart."""
        seen = membership(with_offer(with_learner(cluster(5, voters=3), 4), 5))
        self.assertEqual(
            [each.member_id for each in seen.voters], list(map(member_id, (1, 2, 3)))
        )
        self.assertEqual(
            [each.member_id for each in seen.learners], [member_id(4), member_id(5)]
        )
        self.assertEqual([each.member_id for each in seen.unstarted], [member_id(5)])
        self.assertEqual(seen.member_ids, member_ids(1, 2, 3, 4, 5))
        self.assertIsNone(seen.find(MemberID(9)))

    def test_who_sits_there(self) -> None:
        """A member has the live node that holds its data."""
        sitter = at(cluster(3), 2).peer
        assert sitter is not None
        self.assertEqual(sitter.name, name(2))
        self.assertIsNone(
            at(with_gossip_state(cluster(3), 2, GossipState.DEAD), 2).peer
        )
        self.assertIsNone(at(cluster(3), 1).peer)
        self.assertTrue(at(cluster(3), 1).local)

    def test_ids_are_of_one_cluster(self) -> None:
        """The same id in another cluster is another member."""
        other = member_ref(2, ClusterID(0xC2))
        seen = with_node(cluster(3), node(2, data=other), says(DataKind.HOLDS, other))
        self.assertIsNone(at(seen, 2).peer)

    def test_by_its_word_alone(self) -> None:
        """The state of a node is enough if its metadata names no member yet."""
        seen = with_node(cluster(3), node(2), says(DataKind.HOLDS, member_ref(2)))
        self.assertIsNotNone(at(seen, 2).peer)
        both = with_node(cluster(3), holder(2), says(DataKind.HOLDS))
        self.assertIsNotNone(at(both, 2).peer)
        lost = with_node(cluster(3), node(2), says(DataKind.LOST, member_ref(2)))
        self.assertIsNone(at(lost, 2).peer)

    def test_the_size_in_force(self) -> None:
        """
        The size comes from etcd, and from the configuration only if there is none.
        """
        self.assertEqual(membership(with_keys(cluster(3), size=5)).size, 5)
        self.assertEqual(membership(evolve(cluster(3), keys=None), FIVE).size, 5)
        unknown = evolve(cluster(3), keys=ClusterKeys())
        self.assertEqual(membership(unknown, FIVE).size, 5)

    def test_remaining(self) -> None:
        """`voters_without` counts voters that have been linked for long enough."""
        self.assertEqual(membership(cluster(3)).voters_without(None), (3, 3))
        self.assertEqual(membership(cluster(3)).voters_without(member_id(3)), (2, 2))
        self.assertEqual(
            membership(dead(cluster(3), 3)).voters_without(member_id(2)), (1, 2)
        )
        just = evolve(
            cluster(3), linked_since={member_id(2): NOW - 4.9, member_id(3): NOW - 5.0}
        )
        self.assertEqual(membership(just).voters_without(None), (2, 3))

    def test_learners_do_not_count(self) -> None:
        """Learners count in no majority."""
        seen = with_learner(cluster(3, voters=2), 3)
        self.assertEqual(membership(seen).voters_without(None), (2, 2))

    def test_the_leader_answers(self) -> None:
        """`leader_answers` needs an answer that names itself as the leader."""
        self.assertTrue(membership(cluster(3)).leader_answers)
        led = cluster(3, leader=2)
        self.assertTrue(membership(led).leader_answers)
        self.assertFalse(membership(mute(led, 2)).leader_answers)
        other = evolve(led, answers={**led.answers, member_id(2): status(2, leader=3)})
        self.assertFalse(membership(other).leader_answers)
        nobody = evolve(led, status=status(1, leader=None))
        self.assertFalse(membership(nobody).leader_answers)

    def test_titles(self) -> None:
        """A title has the name and the id."""
        self.assertEqual(title(member(3)), "n3 (a3)")
        self.assertEqual(title(member(3, started=False)), "unstarted (a3)")


class CoordinatorTests(SynchronousTestCase):
    """`Membership.coordinator`."""

    def actor(self, observation: Observation) -> MemberID | None:
        """The id of the coordinator; None if there is none."""
        return membership(observation).coordinator

    def test_the_leaders_node(self) -> None:
        """It is the leader, whatever its id."""
        self.assertEqual(self.actor(cluster(3, leader=3)), member_id(3))
        self.assertFalse(membership(cluster(3, leader=3)).is_coordinator)
        self.assertTrue(membership(cluster(3)).is_coordinator)

    def test_the_lowest_where_the_leaders_e2d_is_dead(self) -> None:
        """It is the lowest voter if the leader's e2d is dead."""
        seen = with_gossip_state(cluster(3, leader=3), 3, GossipState.DEAD)
        self.assertEqual(self.actor(seen), member_id(1))

    def test_the_lowest_where_nobody_leads(self) -> None:
        """It is the lowest voter during an election."""
        seen = evolve(cluster(3), status=status(1, leader=None))
        self.assertEqual(self.actor(seen), member_id(1))

    def test_suspected_is_alive(self) -> None:
        """A suspected leader stays the coordinator."""
        seen = with_gossip_state(cluster(3, leader=3), 3, GossipState.SUSPECT)
        self.assertEqual(self.actor(seen), member_id(3))

    def test_only_who_serves(self) -> None:
        """A node that waits, stops or failed is not the coordinator."""
        for state in (
            NodeStatus.PENDING,
            NodeStatus.STOPPING,
            NodeStatus.FAILED,
            None,
        ):
            other = node(3, status=state, data=member_ref(3), lineage=LINEAGE)
            seen = with_node(
                cluster(3, leader=3), other, says(DataKind.HOLDS, member_ref(3))
            )
            self.assertEqual(self.actor(seen), member_id(1), state)

    def test_not_who_is_barred(self) -> None:
        """Nor is one that etcd refuses, or whose data directory is gone."""
        barred = evolve(says(DataKind.HOLDS, member_ref(3)), cannot_act=True)
        seen = with_node(cluster(3, leader=3), holder(3), barred)
        self.assertEqual(self.actor(seen), member_id(1))
        for own in (
            evolve(cluster(3), denied="permission denied"),
            evolve(cluster(3), data_in_place=False),
        ):
            self.assertEqual(self.actor(own), member_id(2))

    def test_not_a_learner(self) -> None:
        """Nor is a learner."""
        seen = with_learner(cluster(3, voters=2, leader=2), 3)
        seen = with_member(
            without_node(seen, 2), evolve(member(1), role=EtcdRole.LEARNER)
        )
        self.assertIsNone(self.actor(seen))

    def test_nobody(self) -> None:
        """There is none if no e2d can act."""
        seen = evolve(cluster(1), child=Absent())
        self.assertIsNone(self.actor(seen))


class HolderTests(SynchronousTestCase):
    """`replacement_of` and `may_be_held`."""

    def test_a_replacement(self) -> None:
        """
        A replacement has the address, the name or the history of the member, and no
        data.
        """
        for other, said in (
            (node(7, peer_url=url(3)), says()),
            (node(7, called=name(3)), says()),
            (node(7), says(DataKind.LOST, member_ref(3))),
        ):
            replacement = at(with_node(cluster(3), other, said), 3).replacement
            assert replacement is not None
            self.assertEqual(replacement.node_id, "0000000000000007")

    def test_no_replacement(self) -> None:
        """Other nodes are no replacement."""
        self.assertIsNone(at(cluster(3), 3).replacement)
        seen = with_node(cluster(3), node(7), says())
        self.assertIsNone(at(seen, 3).replacement)

    def test_no_replacement_of_the_nameless(self) -> None:
        """An unstarted member has no name that a node could share."""
        seen = with_member(cluster(3), member(3, started=False))
        nameless = node(7, called=NodeName(""))
        seen = with_node(without_node(seen, 3), nameless, says())
        self.assertIsNone(at(seen, 3).replacement)

    def test_attended(self) -> None:
        """A member may be held by this node, or by a live one with its data."""
        self.assertTrue(at(cluster(3), 1).may_be_held)
        self.assertTrue(at(cluster(3), 3).may_be_held)
        self.assertFalse(at(without_node(cluster(3), 3), 3).may_be_held)
        self.assertFalse(
            at(with_gossip_state(cluster(3), 3, GossipState.DEAD), 3).may_be_held
        )

    def test_attended_by_address(self) -> None:
        """It may be held by a node with its address whose disk is not known."""
        seen = with_node(without_node(cluster(3), 3), node(7, peer_url=url(3)))
        self.assertTrue(at(seen, 3).may_be_held)
        elsewhere = with_node(without_node(cluster(3), 3), node(7))
        self.assertFalse(at(elsewhere, 3).may_be_held)

    def test_attended_by_name(self) -> None:
        """It may be held by a node with its name whose disk is not known."""
        seen = with_node(without_node(cluster(3), 3), node(7, called=name(3)))
        self.assertTrue(at(seen, 3).may_be_held)

    def test_attended_by_its_word(self) -> None:
        """It may be held by a node elsewhere that says so."""
        gone = without_node(cluster(3), 3)
        said = says(DataKind.MISSING, member_ref(3))
        self.assertTrue(at(with_node(gone, node(7), said), 3).may_be_held)
        said = says(DataKind.MISSING, member_ref(2))
        self.assertFalse(at(with_node(gone, node(7), said), 3).may_be_held)

    def test_attended_by_nobody_that_is_empty(self) -> None:
        """It is not held by a node with an empty disk."""
        gone = without_node(cluster(3), 3)
        seen = with_node(gone, node(7, called=name(3)), says())
        self.assertFalse(at(seen, 3).may_be_held)

    def test_attended_under_another_name_of_the_cluster(self) -> None:
        """It may be held by a node whose ``cluster.name`` was changed."""
        gone = without_node(cluster(3), 3)
        renamed = node(3, cluster="other", data=member_ref(3))
        self.assertTrue(at(with_node(gone, renamed), 3).may_be_held)
        stranger = node(3, cluster="other", data=member_ref(3, ClusterID(0xC2)))
        self.assertFalse(at(with_node(gone, stranger), 3).may_be_held)
        self.assertFalse(at(with_node(gone, node(3, cluster="other")), 3).may_be_held)

    def test_attended_by_somebody_unreadable(self) -> None:
        """It may be held by a node with its name that cannot be decoded."""
        gone = without_node(cluster(3), 3)
        for called, expected in ((name(3), True), (NodeName("x"), False)):
            mumbling = evolve(node(7, called=called), meta=None)
            seen = evolve(gone, gossip=(*(gone.gossip or ()), mumbling))
            self.assertEqual(at(seen, 3).may_be_held, expected)


class ReportTests(SynchronousTestCase):
    """`Membership.report`."""

    def word(self, observation: Observation, number: int) -> str:
        """The health in the report."""
        return membership(observation).report(at(observation, number)).health

    def test_words(self) -> None:
        """There is one word for each case."""
        three = cluster(3)
        for expected, seen in (
            ("well", three),
            ("unstarted", with_offer(cluster(3, voters=2), 3)),
            ("learner", with_learner(cluster(3, voters=2), 3)),
            ("unmanaged", without_node(three, 3)),
            ("unanswering", mute(three, 3)),
            ("silent", dead(three, 3)),
            ("unheard", evolve(dead(three, 3), silent_since=None)),
        ):
            self.assertEqual(self.word(seen, 3), expected)
        self.assertEqual(self.word(three, 1), "well")

    def test_whole(self) -> None:
        """It has the node, and for how long there has been evidence."""
        seen = lasting(dead(cluster(3), 3), 12.0)
        self.assertEqual(
            membership(seen).report(at(seen, 3)),
            MemberReport(member_id=member_id(3), health="silent", since_seconds=12.0),
        )
        self.assertEqual(
            membership(seen).report(at(seen, 2)),
            MemberReport(member_id=member_id(2), health="well", node="n2"),
        )
        self.assertEqual(
            membership(seen).report(at(seen, 1)),
            MemberReport(member_id=member_id(1), health="well", node="n1"),
        )
