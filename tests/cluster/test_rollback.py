"""Tests of `e2d.cluster.rollback`."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.describing import describe
from e2d.cluster.observation import Observation
from e2d.cluster.planning import plan
from e2d.cluster.rollback import set_aside_old_data
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt, RestartMember, Rollback, SetAside
from e2d.model import (
    ClusterID,
    EtcdRole,
    GossipState,
    LogPosition,
    NodeStatus,
    ProblemKind,
    Starting,
    Stopping,
)
from e2d.model.codes import Code
from tests.cluster.builders import (
    FIVE,
    NOW,
    PAUSE,
    SERVING,
    THREE,
    cluster,
    code,
    done,
    failed,
    holder,
    lasting,
    member,
    member_id,
    member_ref,
    name,
    node,
    status,
    step,
    with_gossip_state,
    with_node,
)
from tests.cluster.rolled_back import SEEN, adds, held, saw, seen, serves, stopped

FOUND = Rollback(
    witness=name(2), seen=seen(), last_entry=LogPosition(term=2, index=500)
)
LOST = SetAside(member_id=member_id(1), rollback=FOUND)

OLD = adds(saw(stopped(), 2, seen()), 3)
"""Two others serve, one of them saw more of this member's log than there is."""


class StoppedTests(SynchronousTestCase):
    """While etcd does not run."""

    def test_lost(self) -> None:
        """A log that ends before what another node saw of it is set aside."""
        self.assertEqual(plan(Situation(OLD, THREE)).steps, (LOST,))

    def test_not_beside_data_of_another_cluster(self) -> None:
        """A person may yet decide that the data of this node is the one to keep."""
        other = node(9, data=member_ref(9, ClusterID(0xC2)))
        self.assertIs(code(with_node(OLD, other), THREE), Code.TWO_LINEAGES)

    def test_said(self) -> None:
        """The step names the witness and both positions."""
        words = describe(LOST)
        self.assertIn("n2 saw entry 1000", words)
        self.assertIn("ends at entry 500", words)

    def test_as_far(self) -> None:
        """A log that ends there, or later, is started."""
        for index in (SEEN, SEEN + 1):
            observation = adds(saw(stopped(index), 2, seen()), 3)
            restart = RestartMember(name=name(1), member_id=member_id(1))
            self.assertEqual(plan(Situation(observation, THREE)).steps, (restart,))

    def test_one_less(self) -> None:
        """A single missing entry is enough."""
        observation = adds(saw(stopped(SEEN - 1), 2, seen()), 3)
        self.assertIsInstance(
            set_aside_old_data(Situation(observation, THREE)), SetAside
        )

    def test_failing(self) -> None:
        """It is set aside, too, if etcd fails on it."""
        observation = evolve(OLD, child=failed(kind=ProblemKind.DATA_CORRUPT))
        self.assertEqual(plan(Situation(observation, THREE)).steps, (LOST,))

    def test_most(self) -> None:
        """The witness that saw most of the log is named."""
        observation = saw(OLD, 3, seen(2000))
        found = set_aside_old_data(Situation(observation, THREE))
        assert isinstance(found, SetAside)
        assert found.rollback is not None
        self.assertEqual(found.rollback.witness, name(3))

    def test_nobody_saw(self) -> None:
        """The member is started at once if no node saw more."""
        restart = RestartMember(name=name(1), member_id=member_id(1))
        for observation in (stopped(), adds(stopped(), 2, 3)):
            self.assertEqual(plan(Situation(observation, THREE)).steps, (restart,))

    def test_not_known(self) -> None:
        """Nothing is set aside if the end of the log is not known."""
        data = evolve(held(), last_entry=None)
        observation = evolve(OLD, data=data, data_at_start=data)
        self.assertIsNone(set_aside_old_data(Situation(observation, THREE)))


class WitnessTests(SynchronousTestCase):
    """Which reports count."""

    def test_of_another_member(self) -> None:
        """The position of another member does not."""
        observation = adds(saw(stopped(), 2, seen(of=member_id(4))), 3)
        self.assertIsNone(set_aside_old_data(Situation(observation, THREE)))

    def test_of_another_cluster(self) -> None:
        """Nor does a position in another cluster."""
        elsewhere = evolve(seen(), cluster_id=ClusterID(0xC2))
        self.assertIsNone(
            set_aside_old_data(Situation(adds(saw(stopped(), 2, elsewhere), 3), THREE))
        )

    def test_dead(self) -> None:
        """Nor does the report of a dead node."""
        observation = with_gossip_state(OLD, 2, GossipState.DEAD)
        self.assertIsNone(set_aside_old_data(Situation(observation, THREE)))


class NeededTests(SynchronousTestCase):
    """The cluster needs this member."""

    def halted(self, observation: Observation) -> str:
        """Assert that a person is called, and return the reason."""
        found = done(set_aside_old_data, observation)
        assert isinstance(found, Halt), found
        self.assertEqual(found.code, Code.ROLLED_BACK)
        return found.reason

    def test_too_few(self) -> None:
        """Nothing is set aside or started, and the message has both numbers."""
        observation = saw(stopped(), 2, seen())
        reason = self.halted(observation)
        self.assertIn("entry 1000", reason)
        self.assertIn("entry 500", reason)
        self.assertIn("1 of 3 voters", reason)
        self.assertIsInstance(step(observation, THREE), Halt)

    def test_not_serving(self) -> None:
        """A member that does not serve does not count."""
        pending = evolve(
            OLD,
            gossip=tuple(
                holder(3, state=NodeStatus.PENDING) if each.name == name(3) else each
                for each in OLD.gossip or ()
            ),
        )
        self.halted(pending)
        self.halted(with_gossip_state(OLD, 3, GossipState.DEAD))

    def test_learner(self) -> None:
        """Nor does a learner."""
        data = evolve(
            held(), members=(member(1), member(2), member(3, role=EtcdRole.LEARNER))
        )
        self.halted(evolve(OLD, data=data, data_at_start=data))

    def test_two_set_back(self) -> None:
        """Nor does a member that may be rolled back itself."""
        observation = adds(saw(stopped(), 2, seen(), seen(of=member_id(3))), 3)
        self.halted(observation)
        self.halted(evolve(OLD, seen_positions=(seen(of=member_id(3)),)))

    def test_larger_than_it_says(self) -> None:
        """An old member list does not make the cluster smaller than configured."""
        self.assertIsInstance(set_aside_old_data(Situation(OLD, FIVE)), Halt)

    def test_paused(self) -> None:
        """Nothing is set aside while the node is paused."""
        self.assertIn("paused", self.halted(evolve(OLD, pause=PAUSE)))


class RunningTests(SynchronousTestCase):
    """etcd was started on the old log."""

    def test_starting(self) -> None:
        """A report soon after the start counts."""
        child = Starting(pid=7, since=NOW - 3.0)
        observation = evolve(OLD, child=child, data=None)
        self.assertEqual(set_aside_old_data(Situation(observation, THREE)), LOST)

    def test_starting_for_long(self) -> None:
        """A later report may be about entries since the start."""
        child = Starting(pid=7, since=NOW - 31.0)
        observation = evolve(OLD, child=child, data=None)
        self.assertIsNone(set_aside_old_data(Situation(observation, THREE)))

    def test_behind(self) -> None:
        """An etcd that reports less for a while is stopped."""
        observation = serves(OLD, 600)
        self.assertIsNone(set_aside_old_data(Situation(observation, THREE)))
        self.assertEqual(
            set_aside_old_data(Situation(lasting(observation, 2.0), THREE)), LOST
        )

    def test_waits_for_a_person(self) -> None:
        """If the data has to stay, turns do not come more often."""
        observation = evolve(cluster(3, voters=4), data_at_start=held(), gossip=())
        observation = saw(observation, 2, seen())
        paused = evolve(adds(observation, 3, 4), pause=PAUSE)
        for each in (observation, paused):
            older = lasting(each, 2.0)
            self.assertEqual(code(older, THREE), Code.ROLLED_BACK)
            self.assertEqual(plan(Situation(older, THREE)).look_again, 5.0)

    def test_healthy(self) -> None:
        """A healthy log is left alone."""
        observation = lasting(serves(OLD, SEEN), 60.0)
        self.assertIsNone(set_aside_old_data(Situation(observation, THREE)))

    def test_no_answer(self) -> None:
        """Nothing is set aside if etcd does not answer."""
        observation = lasting(serves(OLD, None), 60.0)
        self.assertIsNone(set_aside_old_data(Situation(observation, THREE)))

    def test_another_member(self) -> None:
        """Nothing is set aside if another member runs now."""
        observation = evolve(serves(OLD, 600), status=status(2))
        self.assertIsNone(
            set_aside_old_data(Situation(lasting(observation, 60.0), THREE))
        )

    def test_found_running(self) -> None:
        """The start of an adopted etcd is not known."""
        observation = serves(OLD, 600)
        observation = evolve(observation, child=evolve(SERVING, adopted=True))
        self.assertIsNone(
            set_aside_old_data(Situation(lasting(observation, 60.0), THREE))
        )

    def test_stopping(self) -> None:
        """An etcd that is stopping is waited for."""
        observation = evolve(OLD, child=Stopping(pid=7, since=NOW), data=None)
        self.assertIsNone(set_aside_old_data(Situation(observation, THREE)))

    def test_vanished(self) -> None:
        """Files that are gone cannot be set aside."""
        child = Starting(pid=7, since=NOW - 3.0)
        observation = evolve(OLD, child=child, data=None, data_in_place=False)
        self.assertIsNone(set_aside_old_data(Situation(observation, THREE)))
