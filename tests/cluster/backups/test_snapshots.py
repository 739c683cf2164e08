"""Tests of `e2d.cluster.backups.snapshots`."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice.problem import printed
from e2d.cluster.backups.snapshots import (
    may_prune,
    should_take_snapshots,
    snapshots_are_late,
)
from e2d.cluster.observation import Observation
from e2d.cluster.situation import Situation
from e2d.model import Absent, DataKind, GossipState, Serving
from tests.cluster.backups.builders import saved_before, with_stores
from tests.cluster.builders import (
    NOW,
    PAUSE,
    THREE,
    WELL,
    cluster,
    dead,
    holder,
    member_id,
    member_ref,
    says,
    status,
    with_gossip_state,
    with_learner,
    with_node,
)


def behind(observation: Observation, number: int) -> Observation:
    """A member that lacks more than a moment's writes."""
    answers = {
        each: answer and evolve(answer, raft_applied_index=5000, raft_index=5000)
        for each, answer in observation.answers.items()
    }
    answers[member_id(number)] = status(number)
    own = evolve(status(1, leader=3), raft_applied_index=5000, raft_index=5000)
    return evolve(observation, answers=answers, status=own)


class TurnTests(SynchronousTestCase):
    """`should_take_snapshots`, as node 1 sees it."""

    def takes(self, observation: Observation) -> bool:
        """Whether it is its turn, where all have a store."""
        return should_take_snapshots(Situation(with_stores(observation), THREE), 60.0)

    def test_alone(self) -> None:
        """A single node has nobody else to do it."""
        self.assertTrue(self.takes(WELL))

    def test_follower(self) -> None:
        """The follower with the lowest id does, and never the leader beside one."""
        self.assertTrue(self.takes(cluster(leader=2)))
        self.assertTrue(self.takes(cluster(leader=3)))
        self.assertFalse(self.takes(cluster(leader=1)))

    def test_leader_left_alone(self) -> None:
        """The leader does where no other e2d lives."""
        seen = cluster(leader=1)
        self.assertFalse(self.takes(dead(seen, 2)))
        self.assertTrue(self.takes(dead(dead(seen, 2), 3)))

    def test_daemon_dies(self) -> None:
        """Whose e2d is gone can't, though its etcd serves on."""
        seen = cluster(leader=1)
        for number in (2, 3):
            seen = with_gossip_state(seen, number, GossipState.DEAD)
        self.assertTrue(self.takes(seen))

    def test_behind(self) -> None:
        """One that lags leaves it to another."""
        seen = cluster(leader=3)
        self.assertTrue(self.takes(behind(seen, 2)))
        lagging = evolve(behind(seen, 2), status=status(1, leader=3))
        self.assertFalse(self.takes(lagging))

    def test_first_fails(self) -> None:
        """The next one helps out when the newest is late, the last one later."""
        for leader, age, takes in [
            (2, 0, True),
            (1, 1200, False),
            (1, 1201, True),
        ]:
            seen = saved_before(cluster(leader=leader), age)
            self.assertEqual(self.takes(seen), takes, (leader, age))
        seen = saved_before(cluster(leader=1), 1201)
        self.assertFalse(self.takes(saved_before(seen, 86_400, revision=11)))

    def test_no_store(self) -> None:
        """One that takes none is passed over; where others put theirs is their own."""
        seen = cluster(leader=1)
        for store, first in [(None, True), ("5d1f0a7b", False)]:
            told = says(DataKind.HOLDS, member_ref(3), store=store)
            beside = with_node(seen, holder(3), told)
            self.assertEqual(
                should_take_snapshots(Situation(beside, THREE), 60.0), first, store
            )

    def test_learner(self) -> None:
        """A learner never does."""
        seen = with_learner(cluster(1), 2)
        self.assertTrue(self.takes(seen))

    def test_no_quorum(self) -> None:
        """Nobody does who does not know the members, or whose etcd does not serve."""
        self.assertFalse(self.takes(evolve(WELL, members=None)))
        self.assertFalse(self.takes(evolve(WELL, child=Absent())))


class PruningTests(SynchronousTestCase):
    """`may_prune`."""

    def test_paused(self) -> None:
        """Not while any node is, this one or another that lives."""
        self.assertTrue(may_prune(Situation(WELL, THREE)))
        self.assertFalse(may_prune(Situation(evolve(WELL, pause=PAUSE), THREE)))
        told = says(DataKind.HOLDS, member_ref(2), paused=True)
        seen = with_node(cluster(leader=1), holder(2), told)
        self.assertFalse(may_prune(Situation(seen, THREE)))
        self.assertTrue(
            may_prune(Situation(with_gossip_state(seen, 2, GossipState.DEAD), THREE))
        )


class LateTests(SynchronousTestCase):
    """`snapshots_are_late`."""

    def late(
        self, age: float, revision: int = 5, interval: float = 60.0, seconds: int = 0
    ) -> str | None:
        """With a newest one so old; etcd is at revision 12."""
        seen = saved_before(WELL, age, revision, seconds)
        return printed(snapshots_are_late(seen, interval))

    def test_late(self) -> None:
        """After ten minutes with changes."""
        self.assertEqual(self.late(600), None)
        self.assertIn("is 10 m 1 s old", self.late(601) or "")

    def test_nothing_changed(self) -> None:
        """Its own record is no change."""
        self.assertEqual(self.late(80000, revision=11), None)

    def test_seldom(self) -> None:
        """Who wants one a day is not told after ten minutes."""
        self.assertEqual(self.late(3 * 86400, interval=86400), None)
        self.assertIn("old", self.late(3 * 86400 + 1, interval=86400) or "")

    def test_large(self) -> None:
        """One that takes half an hour is followed by another after an hour."""
        self.assertEqual(self.late(7200, seconds=1800), None)
        self.assertIn("old", self.late(7201, seconds=1800) or "")

    def test_none(self) -> None:
        """That there is none at all is told, too, once there was time for one."""
        young = evolve(WELL, child=Serving(pid=77, since=NOW - 600.0))
        self.assertEqual(snapshots_are_late(young, 60.0), None)
        old = evolve(WELL, child=Serving(pid=77, since=NOW - 601.0))
        self.assertIn("no snapshot", str(snapshots_are_late(old, 60.0)))

    def test_inherited(self) -> None:
        """The record that a restored cluster has inherited is not its snapshot."""
        seen = saved_before(evolve(WELL, child=Serving(pid=77, since=NOW - 601.0)), 5)
        restored = evolve(seen, keys=evolve(seen.keys, generation=2))
        self.assertIn("no snapshot", str(snapshots_are_late(restored, 60.0)))

    def test_denied(self) -> None:
        """Where e2d is not let in there are none, however well etcd is."""
        seen = evolve(WELL, denied="permission denied", keys=None)
        self.assertIn("E2D-W11", str(snapshots_are_late(seen, 60.0)))

    def test_not_known(self) -> None:
        """Without a quorum nobody knows."""
        self.assertEqual(snapshots_are_late(evolve(WELL, keys=None), 60.0), None)
