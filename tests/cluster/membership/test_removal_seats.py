"""Tests of `e2d.cluster.membership.removal`: orphans, and idle or stuck learners."""

from __future__ import annotations

from attrs import evolve

from e2d.cluster.conditions import LearnerUnreached
from e2d.cluster.etcd_keys import JoiningRecord
from e2d.cluster.membership.removal import next_removal
from e2d.cluster.steps import RemovalReason, RemoveMember
from e2d.model import (
    DataKind,
    EtcdRole,
    GossipState,
    NodeStatus,
)
from tests.cluster.builders import (
    FIVE,
    LINEAGE,
    NOW,
    cluster,
    dead,
    disk,
    holder,
    lasting,
    member,
    member_id,
    member_ref,
    membership,
    mute,
    node,
    says,
    status,
    unreached,
    url,
    with_candidate,
    with_gossip_state,
    with_keys,
    with_learner,
    with_member,
    with_node,
    with_offer,
    without_node,
)
from tests.cluster.removals import RemovalTests, decided


class OrphanTests(RemovalTests):
    """ORPHAN: it never started, and no live node claims it, for ten minutes."""

    added = with_member(
        cluster(3, voters=2), member(3, role=EtcdRole.LEARNER, started=False)
    )

    def test_is_removed(self) -> None:
        """An addition whose answer was lost leaves such a member."""
        self.assertEqual(
            self.removed(self.added, 600.0), (member_id(3), RemovalReason.ORPHAN)
        )

    def test_not_before_its_time(self) -> None:
        """It stays for ten minutes."""
        self.assertIn("orphan", self.kept(self.added, 599.9))

    def test_this_node_does_not_gossip(self) -> None:
        """A node that does not gossip cannot know which nodes claim it."""
        self.assertEqual(self.kept(evolve(self.added, gossip=None)), "")

    def test_it_has_started(self) -> None:
        """A member with client URLs has started."""
        seen = with_member(self.added, member(3, role=EtcdRole.LEARNER))
        told = {**seen.answers, member_id(3): status(3, role=EtcdRole.LEARNER)}
        self.assertEqual(self.kept(evolve(seen, answers=told)), "")

    def test_a_live_node_claims_it(self) -> None:
        """It stays while etcd runs there and has not published its name yet."""
        seen = with_node(
            self.added,
            node(3, data=member_ref(3), lineage=LINEAGE),
            says(DataKind.HOLDS, member_ref(3)),
        )
        self.assertEqual(self.kept(seen, 3599.9), "")

    def test_a_live_node_claims_it_in_vain(self) -> None:
        """It is removed if its etcd has written nothing in ten minutes."""
        seen = with_node(
            self.added, node(3), says(DataKind.NEVER_WRITTEN, member_ref(3))
        )
        self.assertEqual(
            self.removed(seen, 600.0), (member_id(3), RemovalReason.ORPHAN)
        )
        self.assertIn("orphan", self.kept(seen, 599.9))

    def test_who_claims_it_is_dead(self) -> None:
        """The claim of a dead node does not count."""
        seen = with_node(
            self.added,
            node(3, gossip_state=GossipState.DEAD),
            says(DataKind.NEVER_WRITTEN, member_ref(3)),
        )
        self.assertEqual(
            self.removed(seen, 600.0), (member_id(3), RemovalReason.ORPHAN)
        )

    def test_it_is_on_offer(self) -> None:
        """While its node may still take it, no removal is announced."""
        offered = with_offer(cluster(3, voters=2), 3)
        self.assertEqual(self.kept(offered, 599.9), "")

    def test_it_is_being_taken(self) -> None:
        """Nor while its node starts etcd, unless that has written nothing for long."""
        offered = with_offer(cluster(3, voters=2), 3)
        seen = with_node(offered, node(3), says(DataKind.NEVER_WRITTEN, member_ref(3)))
        self.assertEqual(self.kept(seen, 29.9), "")
        self.assertIn("orphan", self.kept(seen, 30.0))

    def test_it_is_on_offer_and_silent(self) -> None:
        """The node that it was added for does not replace it."""
        offered = mute(with_offer(cluster(3, voters=2), 3), 3)
        self.assertNotIn("replaced", self.kept(offered, 59.9))

    def test_it_is_on_offer_for_too_long(self) -> None:
        """If its node does not take it in ten minutes, it is removed."""
        offered = with_offer(cluster(3, voters=2), 3)
        self.assertEqual(
            self.removed(offered, 600.0), (member_id(3), RemovalReason.ORPHAN)
        )

    def test_its_address_is_anothers_now(self) -> None:
        """
        It is removed at once if its node is gone and another disk has its address.
        """
        seen = with_node(
            with_keys(self.added, joining=3), node(7, peer_url=url(3)), says()
        )
        self.assertEqual(self.removed(seen, 0.0), (member_id(3), RemovalReason.ORPHAN))

    def test_its_address_is_anothers_and_its_node_lives(self) -> None:
        """It stays while the node that it was added for is alive."""
        newcomer = with_node(
            with_keys(self.added, joining=3), node(7, peer_url=url(3)), says()
        )
        seen = with_candidate(newcomer, 3)
        self.assertEqual(self.kept(seen, 29.9), "")

    def test_its_address_is_anothers_and_its_node_is_dead(self) -> None:
        """A dead node that the ring still remembers does not keep it."""
        seen = with_gossip_state(
            with_offer(cluster(3, voters=2), 3), 3, GossipState.DEAD
        )
        seen = with_node(seen, node(7, peer_url=url(3)), says())
        self.assertEqual(self.removed(seen, 0.0), (member_id(3), RemovalReason.ORPHAN))

    def test_it_is_on_offer_to_nobody(self) -> None:
        """A node that is dead, or may not take it, is not waited for."""
        offered = with_offer(cluster(3, voters=2), 3)
        elsewhere = evolve(
            member(3, role=EtcdRole.LEARNER, started=False), peer_urls=(url(8),)
        )
        for seen in (
            with_gossip_state(offered, 3, GossipState.DEAD),
            with_node(offered, node(3), says(DataKind.UNREADABLE)),
            with_member(offered, elsewhere),
        ):
            self.assertIn("orphan", self.kept(seen, 10.0))

    def test_nobody_wants_its_address(self) -> None:
        """If no other node has its address, it stays for ten minutes."""
        seen = with_candidate(with_keys(self.added, joining=3), 7)
        self.assertIn("orphan", self.kept(seen, 599.9))

    def test_it_was_added_for_somebody_unknown(self) -> None:
        """A joining record for another address does not concern it."""
        seen = with_node(
            with_keys(self.added, joining=9), node(7, peer_url=url(3)), says()
        )
        self.assertIn("orphan", self.kept(evolve(seen, silent_since={}), 0.0))


class IdleTests(RemovalTests):
    """IDLE: a learner that the leader does not hear for 60 s."""

    sleeping = mute(with_learner(cluster(3, voters=2), 3), 3, unanswered=False)

    def test_is_removed(self) -> None:
        """It is removed, because it takes the only slot for learners."""
        self.assertEqual(
            self.removed(self.sleeping, 60.0), (member_id(3), RemovalReason.IDLE)
        )

    def test_not_before_its_time(self) -> None:
        """It stays for 60 s."""
        self.assertIn("idle", self.kept(self.sleeping, 59.9))

    def test_it_is_heard(self) -> None:
        """A learner that is only slow stays."""
        self.assertEqual(self.kept(with_learner(cluster(3, voters=2), 3)), "")
        self.assertEqual(self.kept(evolve(self.sleeping, silent_since=None), 599.9), "")

    def test_one_that_was_never_taken(self) -> None:
        """A seat that no node takes in a minute is removed, too."""
        offered = mute(with_offer(cluster(3, voters=2), 3), 3)
        self.assertEqual(
            self.removed(offered, 60.0), (member_id(3), RemovalReason.IDLE)
        )

    def test_it_votes(self) -> None:
        """A voter that is silent for a minute stays."""
        self.assertEqual(self.kept(mute(cluster(3), 3)), "")

    def test_also_when_its_node_is_dead(self) -> None:
        """Further evidence against it does not delay the removal."""
        gone = dead(with_learner(cluster(3, voters=2), 3), 3)
        self.assertEqual(self.removed(gone, 60.0), (member_id(3), RemovalReason.IDLE))

    def test_also_after_a_clean_stop(self) -> None:
        """The wait does not promise a learner the 30 minutes of a voter."""
        gone = dead(with_learner(cluster(3, voters=2), 3), 3)
        for seen in (
            evolve(gone, ring_ends={member_id(3): GossipState.LEFT}),
            evolve(gone, may_have_missed_stops=True),
        ):
            self.assertIn("lasts for 1 m", self.kept(seen, 59.9))
            self.assertEqual(self.removed(seen, 60.0)[0], member_id(3))

    def test_it_was_never_taken(self) -> None:
        """The record counts the seat as not taken, so that the next one comes later."""
        offer = mute(with_offer(cluster(3, voters=2), 3), 3, unanswered=False)
        step = decided(offer, 60.0)
        assert isinstance(step, RemoveMember), step
        untaken = JoiningRecord(node_id=disk(3), peer_url=url(3), untaken_seats=1)
        self.assertEqual((step.reason, step.joining), (RemovalReason.IDLE, untaken))
        step = decided(with_keys(self.sleeping, joining=3), 60.0)
        assert isinstance(step, RemoveMember), step
        self.assertIsNone(step.joining)


class StuckTests(RemovalTests):
    """
    STUCK: a joining member that the leader hears and that nobody can ask.

    It can never be promoted, and nothing else is changed while it is there.
    """

    learns = with_learner(cluster(3, voters=2), 3)
    mute = unreached(learns, 3)
    syncs = with_node(
        mute, holder(3, state=NodeStatus.PENDING), says(DataKind.HOLDS, member_ref(3))
    )

    def test_is_removed(self) -> None:
        """
        It is removed after ten minutes if its e2d does not say that it is starting.
        """
        step = decided(self.mute, 600.0)
        assert isinstance(step, RemoveMember), step
        self.assertEqual(
            (step.member_id, step.reason), (member_id(3), RemovalReason.STUCK)
        )
        self.assertRegex(step.evidence, "learner .*not starting.* 600 s")

    def test_not_before_its_time(self) -> None:
        """Until then the wait comes from the promotion."""
        self.assertEqual(self.kept(self.mute, 599.9), "")

    def test_it_may_be_busy(self) -> None:
        """A learner that is starting may copy all data: it has an hour."""
        self.assertEqual(self.kept(self.syncs, 3599.9), "")
        self.assertEqual(self.removed(self.syncs, 3600.0), (member_id(3), self.stuck))

    stuck = RemovalReason.STUCK

    def test_one_that_has_just_become_able_to_answer(self) -> None:
        """The time in which it was starting does not count."""
        seen = lasting(self.mute, 3599.9)
        since = {**seen.since, LearnerUnreached(member_id(3)): NOW - 10.0}
        self.assertIsNone(next_removal(membership(evolve(seen, since=since))))

    def test_without_e2d(self) -> None:
        """It is removed, too, if its e2d is gone and the leader still hears it."""
        seen = without_node(self.mute, 3)
        self.assertEqual(self.kept(seen, 599.9), "")
        self.assertEqual(self.removed(seen, 600.0), (member_id(3), self.stuck))

    def test_it_has_not_told_where_it_is(self) -> None:
        """It is removed, too, if it never published its client URL."""
        seen = with_node(
            with_offer(cluster(3, voters=2), 3),
            node(3, data=member_ref(3), lineage=LINEAGE),
            says(DataKind.HOLDS, member_ref(3)),
        )
        self.assertEqual(self.removed(seen, 3600.0), (member_id(3), self.stuck))

    def test_it_was_to_vote_at_once(self) -> None:
        """So is a voter that never took part (``membership.learners: false``)."""
        seen = with_member(cluster(3, voters=2), member(3, started=False))
        seen = with_node(
            seen,
            node(3, data=member_ref(3), lineage=LINEAGE),
            says(DataKind.HOLDS, member_ref(3)),
        )
        self.assertEqual(self.kept(seen, 1e6), "")
        silent = evolve(seen, silent_since={member_id(3): NOW - 3600.0})
        self.assertEqual(self.kept(silent, 3599.9), "")
        self.assertEqual(self.removed(silent, 3600.0), (member_id(3), self.stuck))

    def test_it_answers(self) -> None:
        """A learner that answers may catch up for as long as it takes."""
        slow = with_learner(cluster(3, voters=2), 3, behind=5000)
        self.assertEqual(self.kept(slow, 1e6), "")

    def test_it_votes(self) -> None:
        """A voter that the leader hears is never removed for this."""
        seen = cluster(3)
        seen = unreached(seen, 3)
        self.assertEqual(self.kept(seen, 1e6), "")

    def test_beside_a_dead_voter(self) -> None:
        """It is removed first, so that the dead voter can be replaced."""
        seen = with_learner(dead(cluster(5, voters=4), 4), 5)
        seen = unreached(seen, 5)
        self.assertIn("catch up", self.kept(seen, 599.9, FIVE))
        self.assertEqual(self.removed(seen, 600.0, FIVE), (member_id(5), self.stuck))

    def test_it_is_not_made_again_at_once(self) -> None:
        """Other nodes come first, as after a seat that was not taken."""
        step = decided(with_keys(self.mute, joining=3), 600.0)
        assert isinstance(step, RemoveMember), step
        untaken = JoiningRecord(
            node_id=disk(3), peer_url=url(3), untaken_seats=1, given_up=True
        )
        self.assertEqual(step.joining, untaken)
        step = decided(with_keys(self.mute, joining=4), 600.0)
        assert isinstance(step, RemoveMember), step
        self.assertIsNone(step.joining)
