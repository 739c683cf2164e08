"""Tests of `e2d.cluster.membership.evidence`."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.conditions import CaughtUp, LearnerUnreached, RemovalEvidence
from e2d.cluster.membership.evidence import others_are_stopping, removal_conditions
from e2d.cluster.situation import Situation
from e2d.cluster.steps import RemovalReason
from e2d.model import (
    DataKind,
    EtcdRole,
    GossipState,
    NodeStatus,
)
from tests.cluster.builders import (
    LINEAGE,
    THREE,
    cluster,
    dead,
    holder,
    member,
    member_id,
    member_ref,
    membership,
    node,
    says,
    status,
    unreached,
    url,
    with_gossip_state,
    with_learner,
    with_member,
    with_node,
    with_offer,
    without_node,
)


class ConditionsTests(SynchronousTestCase):
    """`removal_conditions`."""

    def test_all_well(self) -> None:
        """There is no evidence against a member of a healthy cluster."""
        self.assertEqual(removal_conditions(Situation(cluster(3), THREE)), [])

    def test_without_quorum(self) -> None:
        """There is none without a proved member list."""
        seen = evolve(dead(cluster(3), 3), members=None)
        self.assertEqual(removal_conditions(Situation(seen, THREE)), ())

    def test_each_with_its_member(self) -> None:
        """Evidence names a member by its id."""
        self.assertEqual(
            removal_conditions(Situation(dead(cluster(3), 3), THREE)),
            [RemovalEvidence(RemovalReason.DEAD, member_id(3))],
        )

    def test_a_learner_that_is_ready(self) -> None:
        """A learner may have caught up even if it does not report its applied index."""
        seen = with_learner(cluster(3, voters=2), 3)
        self.assertEqual(
            removal_conditions(Situation(seen, THREE)), [CaughtUp(member_id(3))]
        )
        said = seen.answers[member_id(3)]
        assert said is not None
        old = evolve(said, raft_applied_index=None)
        seen = evolve(seen, answers={**seen.answers, member_id(3): old})
        self.assertEqual(
            removal_conditions(Situation(seen, THREE)), [CaughtUp(member_id(3))]
        )

    def test_a_learner_that_has_not_applied_it(self) -> None:
        """Entries that it received and has not applied do not count."""
        seen = with_learner(cluster(3, voters=2), 3)
        assert seen.status is not None
        said = seen.answers[member_id(3)]
        assert said is not None
        behind = evolve(said, raft_index=2000, raft_applied_index=900)
        ahead = evolve(seen.status, raft_index=2000)
        seen = evolve(
            seen, status=ahead, answers={**seen.answers, member_id(3): behind}
        )
        self.assertEqual(removal_conditions(Situation(seen, THREE)), [])

    def test_a_learner_that_nobody_can_compare(self) -> None:
        """It has not caught up if it or the leader does not answer."""
        seen = with_learner(cluster(3, voters=2), 3)
        nobody = evolve(seen, status=status(1, leader=None))
        self.assertEqual(removal_conditions(Situation(nobody, THREE)), [])
        led = with_learner(cluster(3, voters=2, leader=2), 3)
        silent = evolve(led, answers={**led.answers, member_id(2): None})
        self.assertEqual(removal_conditions(Situation(silent, THREE)), [])
        silent = unreached(seen, 3)
        self.assertNotIn(
            CaughtUp(member_id(3)), removal_conditions(Situation(silent, THREE))
        )

    def test_a_learner_that_tells_nothing(self) -> None:
        """It is stuck if etcd runs and does not answer."""
        seen = with_learner(cluster(3, voters=2), 3)
        silent = unreached(seen, 3)
        both = [
            RemovalEvidence(RemovalReason.STUCK, member_id(3)),
            LearnerUnreached(member_id(3)),
        ]
        self.assertEqual(removal_conditions(Situation(silent, THREE)), both)
        starts = with_node(
            silent,
            holder(3, state=NodeStatus.PENDING),
            says(DataKind.HOLDS, member_ref(3)),
        )
        self.assertEqual(removal_conditions(Situation(starts, THREE)), both[:1])
        failed = with_node(
            silent,
            holder(3, state=NodeStatus.FAILED),
            says(DataKind.HOLDS, member_ref(3)),
        )
        self.assertTrue(set(both) <= set(removal_conditions(Situation(failed, THREE))))
        self.assertEqual(
            removal_conditions(Situation(without_node(silent, 3), THREE)), both
        )

    def test_a_learner_that_has_not_told_where_it_is(self) -> None:
        """It is stuck, and no orphan, if etcd runs and has published no client URL."""
        seen = with_node(
            with_offer(cluster(3, voters=2), 3),
            node(3, data=member_ref(3), lineage=LINEAGE),
            says(DataKind.HOLDS, member_ref(3)),
        )
        self.assertEqual(
            removal_conditions(Situation(seen, THREE)),
            [RemovalEvidence(RemovalReason.STUCK, member_id(3))],
        )

    def test_nobody_tells_this_node_anything(self) -> None:
        """
        If most voters do not answer, this node is cut off, and the learner is not
        stuck.
        """
        seen = with_learner(cluster(5, voters=4), 5)
        deaf = evolve(seen, answers=dict.fromkeys(seen.answers))
        self.assertEqual(removal_conditions(Situation(deaf, THREE)), [])
        some = {**deaf.answers, member_id(2): status(2)}
        self.assertEqual(
            removal_conditions(Situation(evolve(seen, answers=some), THREE)), []
        )
        most = {**some, member_id(3): status(3)}
        self.assertEqual(
            len(removal_conditions(Situation(evolve(seen, answers=most), THREE))), 2
        )

    def test_a_learner_that_refuses(self) -> None:
        """A refusal counts like no answer."""
        seen = with_learner(cluster(3, voters=2), 3)
        self.assertEqual(
            removal_conditions(
                Situation(evolve(seen, answers={member_id(2): status(2)}), THREE)
            ),
            [
                RemovalEvidence(RemovalReason.STUCK, member_id(3)),
                LearnerUnreached(member_id(3)),
            ],
        )

    def test_a_voter_that_refuses(self) -> None:
        """A voter that refuses is not dead."""
        seen = dead(cluster(3), 3)
        self.assertEqual(
            removal_conditions(
                Situation(evolve(seen, answers={member_id(2): status(2)}), THREE)
            ),
            [],
        )

    def test_a_voter_that_says_it_learns(self) -> None:
        """A voter that still reports itself as a learner was just promoted."""
        learns = status(3, role=EtcdRole.LEARNER)
        seen = evolve(cluster(3), answers={**cluster(3).answers, member_id(3): learns})
        self.assertEqual(removal_conditions(Situation(seen, THREE)), [])

    def test_this_node(self) -> None:
        """A node has no evidence against its own member."""
        replacement = with_node(cluster(3, leader=2), node(7, peer_url=url(1)), says())
        silent = evolve(replacement, silent_since={member_id(1): 0.0})
        self.assertEqual(removal_conditions(Situation(silent, THREE)), [])
        nameless = with_member(cluster(3), member(1, started=False))
        self.assertEqual(removal_conditions(Situation(nameless, THREE)), [])

    def test_a_learner_that_says_it_votes(self) -> None:
        """A learner that reports a vote is compared in a later turn."""
        seen = with_learner(cluster(3, voters=2), 3)
        seen = evolve(seen, answers={**seen.answers, member_id(3): status(3)})
        self.assertEqual(removal_conditions(Situation(seen, THREE)), [])


class StoppingTests(SynchronousTestCase):
    """`others_are_stopping`."""

    def test_somebody_stops(self) -> None:
        """True while a live node says that it stops."""
        seen = with_node(cluster(3), holder(3, state=NodeStatus.STOPPING))
        self.assertTrue(others_are_stopping(membership(seen)))
        self.assertFalse(
            others_are_stopping(
                membership(with_gossip_state(seen, 3, GossipState.DEAD))
            )
        )

    def test_nobody_stops(self) -> None:
        """A failed node is not being stopped."""
        self.assertFalse(others_are_stopping(membership(cluster(3))))
        seen = with_node(cluster(3), holder(3, state=NodeStatus.FAILED))
        self.assertFalse(others_are_stopping(membership(seen)))
