"""
Tests of `e2d.cluster.membership.removal`: surplus members, requests, and what forbids a
removal.
"""

from __future__ import annotations

from attrs import evolve

from e2d.cluster.conditions import RemovalEvidence
from e2d.cluster.etcd_keys import SizeInForce
from e2d.cluster.membership.removal import next_removal
from e2d.cluster.steps import MoveLeader, RemovalReason, RemoveMember, Wait
from e2d.model import (
    EtcdRole,
    NodeName,
)
from tests.cluster.builders import (
    FIVE,
    NOW,
    THREE,
    cluster,
    dead,
    disk,
    lasting,
    member,
    member_id,
    member_ids,
    membership,
    mute,
    node,
    says,
    url,
    with_candidate,
    with_keys,
    with_learner,
    with_member,
    with_node,
    with_offer,
    without_node,
)
from tests.cluster.removals import RemovalTests, decided


class SurplusTests(RemovalTests):
    """There are more voters than agreed on."""

    def test_the_last_goes(self) -> None:
        """If all members are healthy, the one with the highest id is removed."""
        seen = with_keys(cluster(5), size=3)
        self.assertEqual(self.removed(seen, 0.0), (member_id(5), RemovalReason.SURPLUS))

    def test_never_the_leader(self) -> None:
        """The leader stays, and so does this node if another can be removed."""
        seen = with_keys(cluster(5, leader=5), size=3)
        self.assertEqual(self.removed(seen, 0.0), (member_id(4), RemovalReason.SURPLUS))

    def test_this_node_last(self) -> None:
        """The coordinator is removed only if just the leader is left besides."""
        seen = with_keys(cluster(2, leader=2), size=1)
        self.assertEqual(self.removed(seen, 0.0), (member_id(1), RemovalReason.SURPLUS))

    def test_the_one_without_a_node_first(self) -> None:
        """A member without e2d is removed before one that has it."""
        seen = with_keys(without_node(cluster(5), 3), size=3)
        self.assertEqual(self.removed(seen, 0.0), (member_id(3), RemovalReason.SURPLUS))

    def test_the_one_that_does_not_answer_first(self) -> None:
        """A member that does not answer is removed before one that does."""
        seen = with_keys(mute(cluster(5), 2), size=3)
        self.assertEqual(self.removed(seen, 0.0), (member_id(2), RemovalReason.SURPLUS))

    def test_the_one_that_never_started_first(self) -> None:
        """A member that never started is removed first of all."""
        seen = with_member(cluster(5), member(2, started=False))
        seen = with_keys(seen, size=3)
        self.assertEqual(self.removed(seen, 0.0), (member_id(2), RemovalReason.SURPLUS))

    def test_those_that_were_told(self) -> None:
        """Members that a person chose go first, the leader last of them."""
        seen = with_keys(cluster(5, leader=2), size=3, going=(2, 3))
        self.assertEqual(self.removed(seen, 0.0), (member_id(3), RemovalReason.SURPLUS))
        seen = with_keys(cluster(5, leader=2), size=3, going=(2, 9))
        self.assertEqual(self.removed(seen, 0.0), (member_id(2), RemovalReason.SURPLUS))

    def test_told_and_needed(self) -> None:
        """Chosen members stay while there are not too many."""
        self.assertIsNone(decided(with_keys(cluster(3), size=3, going=(3,))))

    def test_nobody_but_the_leader(self) -> None:
        """If only the leader could be removed, no member is."""
        seen = with_keys(cluster(1), size=0)
        self.assertIsNone(decided(seen))

    def test_as_many_as_there_are_to_be(self) -> None:
        """No member is removed if the number is right."""
        self.assertIsNone(decided(cluster(3)))
        self.assertIsNone(decided(cluster(3, voters=2)))

    def test_below_a_majority_of_the_size(self) -> None:
        """A person may shrink a cluster of five to one."""
        seen = with_keys(cluster(2), size=1)
        self.assertEqual(self.removed(seen, 0.0), (member_id(2), RemovalReason.SURPLUS))

    def test_a_learner_without_a_seat(self) -> None:
        """A learner that will not be promoted is removed: it takes the only slot."""
        seen = with_learner(cluster(3), 4)
        self.assertEqual(self.removed(seen, 0.0), (member_id(4), RemovalReason.SURPLUS))

    def test_a_learner_that_has_a_seat(self) -> None:
        """A learner that will be promoted stays."""
        self.assertIsNone(decided(with_learner(cluster(3, voters=2), 3)))

    def test_a_spare(self) -> None:
        """As many learners stay as ``membership.spares`` says."""
        policy = evolve(THREE, spares=1)
        self.assertIsNone(decided(with_learner(cluster(3), 4), policy=policy))

    def test_a_spare_too_many(self) -> None:
        """The learner with the lower id stays as the spare."""
        policy = evolve(THREE, spares=1)
        seen = with_learner(with_learner(cluster(3), 4), 5)
        self.assertEqual(
            self.removed(seen, policy=policy), (member_id(5), RemovalReason.SURPLUS)
        )

    def test_a_replacement(self) -> None:
        """A learner that is to replace another member stays."""
        seen = with_keys(with_learner(cluster(3), 4, behind=5000), asked={3: True})
        self.assertIn("asked", self.kept(seen))

    def test_a_learner_beside_one_that_is_to_go(self) -> None:
        """A member that is removed without replacement leaves no seat for a learner."""
        seen = with_learner(cluster(3), 4, behind=5000)
        self.assertEqual(
            self.removed(with_keys(seen, asked={3: False}), 0.0),
            (member_id(4), RemovalReason.SURPLUS),
        )

    def test_a_replacement_for_nobody(self) -> None:
        """A request to replace a member that is gone keeps no learner."""
        seen = with_keys(with_learner(cluster(3), 4), asked={9: True})
        self.assertEqual(self.removed(seen, 0.0), (member_id(4), RemovalReason.SURPLUS))

    def test_a_learner_beside_too_many_voters(self) -> None:
        """A surplus learner is removed before a surplus voter."""
        seen = with_keys(with_learner(cluster(3, voters=4), 5), size=3)
        self.assertEqual(self.removed(seen, 0.0), (member_id(5), RemovalReason.SURPLUS))


class AskedTests(RemovalTests):
    """A person asked to remove a member."""

    def test_is_removed(self) -> None:
        """The member is removed at once, and its node is not invited again."""
        step = decided(with_keys(cluster(3), asked={3: False}), 0.0)
        self.assertEqual(
            step,
            RemoveMember(
                member_id=member_id(3),
                reason=RemovalReason.ASKED,
                evidence="requested by uid 0",
                expected_members=member_ids(1, 2, 3),
                size=SizeInForce(size=3, configured=3),
                departed=disk(3),
            ),
        )

    def test_without_a_node(self) -> None:
        """If the node of the member is not known, no node is kept from coming back."""
        step = decided(with_keys(without_node(cluster(3), 3), asked={3: False}), 0.0)
        assert isinstance(step, RemoveMember)
        self.assertIsNone(step.departed)

    def test_names_cancel(self) -> None:
        """While the wrong member's removal waits, the plan says how to withdraw it."""
        seen = with_keys(dead(cluster(3), 3), asked={2: False})
        self.assertIn("run `e2d member remove --cancel a2`", self.kept(seen, 10.0))

    def test_another_was_asked_to_go(self) -> None:
        """No other member is removed."""
        self.assertIsNone(decided(with_keys(cluster(3), asked={7: False})))

    def test_this_node(self) -> None:
        """A coordinator that does not lead removes itself."""
        step = decided(with_keys(cluster(3, leader=2), asked={1: False}), 0.0)
        assert isinstance(step, RemoveMember)
        self.assertEqual(step.member_id, member_id(1))
        self.assertEqual(step.departed, disk(1))

    def test_the_leader_hands_over_first(self) -> None:
        """A leader transfers the leadership before it is removed."""
        step = decided(with_keys(cluster(3), asked={1: False}), 0.0)
        self.assertEqual(step, MoveLeader(target=member_id(2)))

    def test_to_somebody_that_is_heard(self) -> None:
        """The next leader has an e2d, and the present one hears it."""
        seen = with_keys(without_node(cluster(5), 2), asked={1: False})
        self.assertEqual(decided(seen, 0.0, FIVE), MoveLeader(target=member_id(3)))
        seen = with_keys(mute(cluster(5), 2), asked={1: False})
        self.assertEqual(decided(seen, 0.0, FIVE), MoveLeader(target=member_id(3)))

    def test_to_nobody(self) -> None:
        """If no other member has an e2d, the leader is removed all the same."""
        seen = without_node(without_node(cluster(3), 2), 3)
        step = decided(with_keys(seen, asked={1: False}), 0.0)
        assert isinstance(step, RemoveMember)
        self.assertEqual(step.member_id, member_id(1))

    def test_the_leader_elsewhere(self) -> None:
        """A leader without e2d is removed without a transfer."""
        seen = without_node(cluster(3, leader=2), 2)
        step = decided(with_keys(seen, asked={2: False}), 0.0)
        assert isinstance(step, RemoveMember)
        self.assertEqual(step.member_id, member_id(2))

    def test_a_replacement_comes_first(self) -> None:
        """With ``replace`` the member stays until another has caught up."""
        asked = with_keys(cluster(3), asked={3: True})
        self.assertIn("a new node", self.kept(asked))

    def test_a_replacement_that_catches_up(self) -> None:
        """The member stays while its replacement catches up."""
        seen = with_learner(cluster(3), 4, behind=1001)
        self.assertIn(
            "a new node",
            self.kept(with_keys(seen, asked={3: True})),
        )

    def test_a_replacement_that_has_caught_up(self) -> None:
        """The member is removed although the learner is still one."""
        seen = with_keys(with_learner(cluster(3), 4), asked={3: True})
        self.assertEqual(self.removed(seen, 0.0), (member_id(3), RemovalReason.ASKED))

    def test_below_a_majority_of_the_size(self) -> None:
        """A person may go below a majority of the size, as long as one voter stays."""
        seen = with_keys(cluster(3, voters=2), asked={2: False})
        self.assertEqual(self.removed(seen, 0.0), (member_id(2), RemovalReason.ASKED))

    def test_a_replacement_for_another(self) -> None:
        """
        A learner that has caught up takes a free seat before a member is removed for
        it.
        """
        seen = with_keys(with_learner(cluster(3, voters=2), 4), asked={2: True})
        self.assertIn("a new node", self.kept(seen))

    def test_replacing_a_dead_one(self) -> None:
        """A dead member is removed early if another node can take its seat."""
        gone = with_keys(dead(cluster(3), 3), asked={3: True})
        self.assertIn("a new node", self.kept(gone, 30.0))
        at_hand = with_candidate(gone, 4)
        self.assertIn("a new node", self.kept(at_hand, 29.0))
        self.assertEqual(
            self.removed(at_hand, 30.0), (member_id(3), RemovalReason.ASKED)
        )

    def test_replacing_one_that_stopped(self) -> None:
        """A stopped member is removed once its replacement has caught up."""
        seen = with_learner(dead(cluster(3), 3), 4)
        seen = with_keys(seen, asked={3: True}, leaving=[3])
        self.assertEqual(self.removed(seen, 5.0), (member_id(3), RemovalReason.ASKED))

    def test_replacing_one_of_two_dead_ones(self) -> None:
        """
        Of two dead members none is removed early: etcd would add no node beside the
        other.
        """
        seen = with_candidate(dead(dead(cluster(5), 4), 5), 6)
        seen = with_keys(seen, asked={5: True})
        self.assertIn("if this lasts", self.kept(seen, 60.0, FIVE))

    def test_who_is_down(self) -> None:
        """
        The node of a member that is down is known, and is not invited when it comes
        back.
        """
        step = decided(with_keys(dead(cluster(3), 3), asked={3: False}), 0.0)
        assert isinstance(step, RemoveMember)
        self.assertEqual(step.departed, disk(3))

    def test_the_last_voter(self) -> None:
        """The last voter is never removed."""
        seen = with_keys(cluster(1), asked={1: False})
        self.assertIn("last voter", self.kept(seen))


class ForbiddenTests(RemovalTests):
    """What forbids a removal, whatever its reason."""

    def test_a_majority_of_the_rest_must_serve(self) -> None:
        """A majority of the remaining voters must serve."""
        two = dead(dead(cluster(5), 4), 5)
        self.assertEqual(
            self.removed(two, policy=FIVE), (member_id(4), RemovalReason.DEAD)
        )
        three = evolve(dead(cluster(3), 3), linked_since={})
        self.assertIn("so far 1 of 2", self.kept(three))

    def test_people_do_not_break_quorum(self) -> None:
        """That holds for the request of a person, too."""
        seen = with_keys(mute(cluster(3), 3), asked={2: False})
        self.assertIn("so far 1 of 2", self.kept(seen))

    def test_linked_for_five_seconds(self) -> None:
        """A voter that has only just come back does not count yet."""
        gone = dead(cluster(3), 3)
        just = evolve(gone, linked_since={member_id(2): NOW - 4.9})
        self.assertIn("until n2 (a2)", self.kept(just))
        self.assertEqual(
            self.removed(evolve(gone, linked_since={member_id(2): NOW - 5.0})),
            (member_id(3), RemovalReason.DEAD),
        )

    def test_never_below_a_majority_of_the_size(self) -> None:
        """Of five voters three stay, however many are dead."""
        seen = with_keys(dead(cluster(3), 3), size=5)
        self.assertIn(
            "target size 5",
            self.kept(seen, policy=FIVE),
        )

    def test_down_to_a_majority_of_the_size(self) -> None:
        """Two of five voters may be removed."""
        seen = with_keys(dead(cluster(4), 4), size=5)
        self.assertEqual(
            self.removed(seen, policy=FIVE), (member_id(4), RemovalReason.DEAD)
        )

    def test_the_size_in_force_counts(self) -> None:
        """The size in etcd counts, not the configuration of this node."""
        seen = with_keys(dead(cluster(3), 3), size=5)
        self.assertIn("target size 5", self.kept(seen, policy=THREE))

    def test_somebody_has_not_started(self) -> None:
        """A member that was just added must start first."""
        seen = mute(with_offer(dead(cluster(5, voters=4), 4), 5), 5)
        seen = lasting(seen, 300.0, FIVE)
        since = {
            **seen.since,
            RemovalEvidence(RemovalReason.IDLE, member_id(5)): NOW - 10.0,
        }
        step = next_removal(membership(evolve(seen, since=since), FIVE))
        assert isinstance(step, Wait)
        self.assertIn("has not started yet", step.reason)

    def test_somebody_is_about_to_start(self) -> None:
        """
        A member that the leader hears is starting, even if another node has its
        address.
        """
        seen = with_member(dead(cluster(5), 4), member(5, started=False))
        seen = with_node(without_node(seen, 5), node(15, peer_url=url(5)), says(size=5))
        self.assertIn("has not started yet", self.kept(seen, 300.0, FIVE))

    def test_a_learner_is_catching_up(self) -> None:
        """A learner that is catching up must finish first."""
        seen = with_learner(dead(cluster(5, voters=4), 4), 5, behind=5000)
        self.assertIn("catch up", self.kept(seen, policy=FIVE))

    def test_a_spare_is_not_in_flight(self) -> None:
        """A spare learner delays nothing."""
        policy = evolve(THREE, spares=1)
        seen = with_learner(dead(cluster(3), 3), 4)
        self.assertEqual(
            self.removed(seen, policy=policy), (member_id(3), RemovalReason.DEAD)
        )

    def test_a_learner_takes_no_majority_with_it(self) -> None:
        """A learner may be removed however few voters serve."""
        idle = mute(with_learner(cluster(3, voters=2), 3), 3, unanswered=False)
        for seen in (evolve(idle, linked_since={}), with_keys(idle, size=5)):
            self.assertEqual(
                self.removed(seen, 60.0), (member_id(3), RemovalReason.IDLE)
            )

    def test_a_learner_may_go_itself(self) -> None:
        """A learner that is catching up does not delay its own removal."""
        seen = mute(with_learner(cluster(3, voters=2), 3), 3)
        self.assertEqual(self.removed(seen, 60.0), (member_id(3), RemovalReason.IDLE))

    def test_one_of_two_that_are_due(self) -> None:
        """
        A dead learner is removed before a dead voter, so that neither waits for the
        other.
        """
        seen = dead(dead(with_learner(cluster(5, voters=4), 5), 5), 4)
        step = decided(seen, policy=FIVE)
        assert isinstance(step, RemoveMember)
        self.assertEqual(step.member_id, member_id(5))

    def test_an_orphan_beside_a_dead_voter(self) -> None:
        """So is a member that was added for a dead node."""
        seen = with_member(
            dead(cluster(5, voters=4), 4),
            member(5, role=EtcdRole.LEARNER, started=False),
        )
        self.assertEqual(
            self.removed(seen, policy=FIVE), (member_id(5), RemovalReason.ORPHAN)
        )

    def test_two_learners_that_died(self) -> None:
        """Of two dead learners neither waits for the other to catch up."""
        seen = with_learner(with_learner(cluster(3), 4), 5)
        seen = dead(dead(seen, 4), 5)
        step = decided(seen)
        assert isinstance(step, RemoveMember), step
        self.assertEqual(step.member_id, member_id(4))

    def test_two_orphans(self) -> None:
        """Of two orphans neither waits for the other to start."""
        seen = with_member(cluster(3), member(4, started=False))
        seen = with_member(seen, member(5, started=False))
        self.assertEqual(self.removed(seen), (member_id(4), RemovalReason.ORPHAN))

    def test_two_that_never_started(self) -> None:
        """A member that no node will start does not delay the removal of another."""
        seen = with_member(cluster(5), member(4, started=False))
        seen = with_member(seen, member(5, started=False))
        for each in (4, 5):
            seen = mute(without_node(seen, each), each)
            seen = with_node(seen, node(each + 10, peer_url=url(each)), says(size=5))
        self.assertEqual(
            self.removed(seen, policy=FIVE), (member_id(4), RemovalReason.REPLACED)
        )

    def test_what_is_due_comes_before_what_is_not(self) -> None:
        """A removal that is due does not wait for one that is not."""
        seen = dead(dead(cluster(5), 4), 5)
        seen = lasting(seen, 300.0, FIVE)
        since = {
            **seen.since,
            RemovalEvidence(RemovalReason.DEAD, member_id(4)): NOW - 10.0,
        }
        step = next_removal(membership(evolve(seen, since=since), FIVE))
        assert isinstance(step, RemoveMember)
        self.assertEqual(step.member_id, member_id(5))

    def test_a_seat_that_is_due_for_a_lesser_reason(self) -> None:
        """One reason that is due is enough, even if a stronger one is not yet."""
        seen = with_keys(dead(cluster(3), 3), asked={3: True})
        self.assertEqual(self.removed(seen, 300.0), (member_id(3), RemovalReason.DEAD))

    def test_an_unknown_name(self) -> None:
        """An unknown node in the ring changes nothing."""
        seen = with_node(cluster(3), node(9, called=NodeName("n3"), cluster="x"))
        self.assertIsNone(decided(seen))
