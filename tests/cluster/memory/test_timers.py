"""Tests of `e2d.cluster.memory.timers`, and of other memories of time."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.conditions import RemovalEvidence
from e2d.cluster.memory.last_heard import ForgottenHolders
from e2d.cluster.memory.raft_progress import RaftTraffic
from e2d.cluster.memory.timers import ConditionTimers
from e2d.cluster.steps import RemovalReason
from e2d.model import GossipState, MemberID
from tests.cluster.builders import holder, member, member_id, node

DEAD = RemovalEvidence(RemovalReason.DEAD, member_id(3))
LEADER = MemberID(0xA1)
OTHERS = (member_id(2), member_id(3))


class ConditionTimersTests(SynchronousTestCase):
    """`ConditionTimers`."""

    def test_since_it_was_first_seen(self) -> None:
        """What counts is what this e2d has seen, from its start on."""
        evidence = ConditionTimers()
        self.assertEqual(evidence.update(10.0, [DEAD]), {DEAD: 10.0})
        self.assertEqual(evidence.update(15.0, [DEAD]), {DEAD: 10.0})

    def test_a_gap_begins_anew(self) -> None:
        """Without a gap."""
        evidence = ConditionTimers()
        evidence.update(10.0, [DEAD])
        self.assertEqual(evidence.update(15.0, []), {})
        self.assertEqual(evidence.update(20.0, [DEAD]), {DEAD: 20.0})

    def test_each_for_itself(self) -> None:
        """Another member's evidence begins when it begins."""
        evidence = ConditionTimers()
        evidence.update(10.0, [DEAD])
        self.assertEqual(
            evidence.update(
                15.0, [DEAD, RemovalEvidence(RemovalReason.DEAD, member_id(2))]
            ),
            {DEAD: 10.0, RemovalEvidence(RemovalReason.DEAD, member_id(2)): 15.0},
        )

    def test_an_e2d_that_was_started_anew(self) -> None:
        """Absent is not dead since ever."""
        ConditionTimers().update(10.0, [DEAD])
        self.assertEqual(ConditionTimers().update(500.0, [DEAD]), {DEAD: 500.0})

    def test_what_was_told_stays(self) -> None:
        """An observation does not change after it was made."""
        evidence = ConditionTimers()
        told = evidence.update(10.0, [DEAD])
        evidence.update(15.0, [])
        self.assertEqual(told, {DEAD: 10.0})


class RaftTrafficTests(SynchronousTestCase):
    """`RaftTraffic`: what the leader has received from each."""

    def setUp(self) -> None:
        """Nothing is known."""
        self.traffic = RaftTraffic()

    def read(
        self,
        now: float,
        *counts: int,
        leader: MemberID | None = LEADER,
    ) -> None:
        """Counts of the two others."""
        self.traffic.update(now, leader, OTHERS, dict(zip(OTHERS, counts, strict=True)))

    def test_one_reading_says_nothing(self) -> None:
        """Not who is silent, nor that anybody could be."""
        self.read(10.0, 5, 5)
        self.assertIsNone(self.traffic.silent_since)
        self.assertEqual(self.traffic.linked_since, {})

    def test_who_moves_and_who_does_not(self) -> None:
        """Since the first of the two readings."""
        self.read(10.0, 5, 5)
        self.read(11.0, 6, 5)
        self.assertEqual(self.traffic.silent_since, {member_id(3): 10.0})
        self.assertEqual(self.traffic.linked_since, {member_id(2): 10.0})

    def test_for_how_long(self) -> None:
        """From when it began, without a gap."""
        for now, count in ((10.0, 5), (11.0, 6), (12.0, 7)):
            self.read(now, count, 5)
        self.assertEqual(self.traffic.silent_since, {member_id(3): 10.0})
        self.assertEqual(self.traffic.linked_since, {member_id(2): 10.0})

    def test_two_readings_too_close(self) -> None:
        """Heartbeats of a slow etcd are a second apart."""
        self.read(10.0, 5, 5)
        self.read(10.8, 5, 5)
        self.assertIsNone(self.traffic.silent_since)
        self.read(10.9, 5, 6)
        self.assertEqual(self.traffic.silent_since, {member_id(2): 10.0})

    def test_one_that_is_heard_again(self) -> None:
        """Linked from the last reading in which it was not."""
        self.read(10.0, 5, 5)
        self.read(11.0, 6, 5)
        self.read(12.0, 7, 6)
        self.assertEqual(self.traffic.silent_since, {})
        self.assertEqual(
            self.traffic.linked_since, {member_id(2): 10.0, member_id(3): 11.0}
        )

    def test_one_that_falls_silent(self) -> None:
        """From when it was last heard."""
        self.read(10.0, 5, 5)
        self.read(11.0, 6, 6)
        self.read(12.0, 6, 7)
        self.read(13.0, 6, 8)
        self.assertEqual(self.traffic.silent_since, {member_id(2): 11.0})
        self.assertEqual(self.traffic.linked_since, {member_id(3): 10.0})

    def test_a_leader_that_started_anew(self) -> None:
        """Its counts begin anew, and it hears who made them move."""
        self.read(10.0, 500, 500)
        self.read(11.0, 3, 3)
        self.assertEqual(self.traffic.silent_since, {})

    def test_one_that_the_leader_does_not_name(self) -> None:
        """It has received nothing from it."""
        counts = {member_id(2): 5}
        self.traffic.update(10.0, LEADER, OTHERS, counts)
        self.traffic.update(11.0, LEADER, OTHERS, counts)
        self.assertEqual(
            self.traffic.silent_since, {member_id(2): 10.0, member_id(3): 10.0}
        )

    def test_another_leader(self) -> None:
        """From when leadership came there, at the earliest."""
        self.read(10.0, 5, 5)
        self.read(11.0, 6, 5)
        self.read(12.0, 6, 5, leader=member_id(9))
        self.assertIsNone(self.traffic.silent_since)
        self.assertEqual(self.traffic.linked_since, {})
        self.read(13.0, 7, 5, leader=member_id(9))
        self.assertEqual(self.traffic.silent_since, {member_id(3): 12.0})

    def test_a_leader_that_does_not_tell(self) -> None:
        """Nobody can tell; then, whose number did not move was silent all the while."""
        self.read(10.0, 5, 5)
        self.read(11.0, 6, 5)
        self.traffic.update(12.0, LEADER, OTHERS, None)
        self.assertEqual(
            (self.traffic.silent_since, self.traffic.linked_since), (None, {})
        )
        self.read(13.0, 7, 5)
        self.assertEqual(
            (self.traffic.silent_since, self.traffic.linked_since), (None, {})
        )
        self.read(14.0, 8, 5)
        self.assertEqual(self.traffic.silent_since, {member_id(3): 10.0})
        self.assertEqual(self.traffic.linked_since, {member_id(2): 13.0})

    def test_a_leader_that_does_not_tell_and_starts_anew(self) -> None:
        """Nothing is no number that could have stayed the same."""
        self.read(10.0, 5, 0)
        self.read(11.0, 6, 0)
        self.traffic.update(12.0, LEADER, OTHERS, None)
        self.read(13.0, 0, 0)
        self.assertIsNone(self.traffic.silent_since)
        self.read(14.0, 1, 0)
        self.assertEqual(self.traffic.silent_since, {member_id(3): 13.0})

    def test_no_leader(self) -> None:
        """Nobody leads: nobody can tell."""
        self.read(10.0, 5, 5)
        self.read(11.0, 6, 5)
        self.read(12.0, 6, 5, leader=None)
        self.assertIsNone(self.traffic.silent_since)

    def test_who_is_no_member_any_more(self) -> None:
        """Is forgotten, and begins anew if it is ever one again."""
        self.read(10.0, 5, 5)
        self.read(11.0, 6, 5)
        self.traffic.update(12.0, LEADER, (), {})
        self.assertEqual(self.traffic.silent_since, {})
        self.assertEqual(self.traffic.linked_since, {})
        self.read(13.0, 6, 5)
        self.assertEqual(self.traffic.silent_since, {})
        self.assertEqual(self.traffic.linked_since, {})


class ForgottenHoldersTests(SynchronousTestCase):
    """`ForgottenHolders`: DEPARTED for as long as etcd lists the member."""

    listed = (member(1), member(2))

    def test_departs(self) -> None:
        """The ring forgets the dead after half a minute; etcd does not."""
        remembered = ForgottenHolders()
        remembered.update(10.0, (holder(2),), self.listed)
        gone = evolve(holder(2), gossip_state=GossipState.FORGOTTEN, since=20.0)
        self.assertEqual(remembered.update(20.0, (), self.listed), (gone,))
        self.assertEqual(remembered.update(30.0, (), self.listed), (gone,))

    def test_is_removed(self) -> None:
        """Whoever is no member is nobody."""
        remembered = ForgottenHolders()
        remembered.update(10.0, (holder(2),), self.listed)
        self.assertEqual(remembered.update(20.0, (), self.listed[:1]), ())
        self.assertEqual(remembered.update(30.0, (), self.listed), ())

    def test_without_quorum_nobody_is_forgotten(self) -> None:
        """A list that is not known removes nobody."""
        remembered = ForgottenHolders()
        remembered.update(10.0, (holder(2),), self.listed)
        gone = evolve(holder(2), gossip_state=GossipState.FORGOTTEN, since=20.0)
        self.assertEqual(remembered.update(20.0, (), None), (gone,))

    def test_leaves_without_quorum(self) -> None:
        """A node that leaves while etcd has no quorum is remembered as having left."""
        remembered = ForgottenHolders()
        remembered.update(10.0, (holder(2),), self.listed)
        left = evolve(holder(2), gossip_state=GossipState.LEFT)
        remembered.update(20.0, (left,), None)
        remembered.update(60.0, (), self.listed)
        self.assertEqual(remembered.ends, {member_id(2): GossipState.LEFT})

    def test_comes_back(self) -> None:
        """As the ring has it."""
        remembered = ForgottenHolders()
        remembered.update(10.0, (holder(2),), self.listed)
        remembered.update(20.0, (), self.listed)
        self.assertEqual(
            remembered.update(30.0, (holder(2),), self.listed), (holder(2),)
        )

    def test_comes_back_with_an_empty_disk(self) -> None:
        """One name is one node: what it says now counts."""
        remembered = ForgottenHolders()
        remembered.update(10.0, (holder(2),), self.listed)
        empty = (node(2),)
        self.assertEqual(remembered.update(20.0, empty, self.listed), empty)
