"""Tests of `e2d.cluster.diagnosis.tcp_gossip`."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.conditions import DeathUnconfirmed, RemovalEvidence
from e2d.cluster.diagnosis.tcp_gossip import tcp_gossip_conditions, unknown_disks
from e2d.cluster.membership.evidence import removal_conditions
from e2d.cluster.observation import Observation
from e2d.cluster.planning import conditions
from e2d.cluster.policy import Policy
from e2d.cluster.situation import Situation
from e2d.cluster.steps import RemovalReason, RemoveMember, Step, Wait
from e2d.model import DataKind, GossipState, NodeStatus
from e2d.model.codes import Code
from tests.cluster.builders import (
    ALONE,
    FIVE,
    PENDING,
    THREE,
    change,
    cluster,
    dead,
    holder,
    lasting,
    member_id,
    member_ref,
    name,
    node,
    pending,
    says,
    status,
    step,
    with_keys,
    with_node,
)


def deaf_to(observation: Observation, *numbers: int) -> Observation:
    """Their reports do not arrive: TCP of gossip is blocked, and UDP is not."""
    return evolve(
        observation,
        reports=tuple(
            each for each in observation.reports if each.name not in map(name, numbers)
        ),
    )


class UnknownDisksTests(SynchronousTestCase):
    """`unknown_disks`: before anything is founded."""

    silent = with_node(pending(2, 3), node(4))

    def waits(self, observation: Observation, policy: Policy = THREE) -> Wait | None:
        """For whom."""
        return unknown_disks(Situation(observation, policy))

    def test_a_newcomer(self) -> None:
        """Who has only just appeared is waited for, and nobody is called."""
        wait = self.waits(lasting(self.silent, 44.9))
        assert wait is not None
        self.assertIs(wait.code, Code.LISTENING)
        self.assertIn("n4 (alive)", wait.reason)
        self.assertIsNone(wait.remedy)

    def test_for_long(self) -> None:
        """It is heard by UDP alone, so a person is told what to open."""
        wait = self.waits(lasting(self.silent, 45.0))
        assert wait is not None
        assert wait.remedy is not None
        self.assertIn("for TCP", wait.remedy)

    def test_for_long_and_planned(self) -> None:
        """However long, nothing is founded beside it."""
        wait = step(lasting(self.silent, 99_999.0), THREE)
        assert isinstance(wait, Wait)
        self.assertIs(wait.code, Code.LISTENING)
        self.assertIn("for TCP", wait.remedy or "")

    def test_who_tells_and_does_not_know_yet(self) -> None:
        """Its TCP is open: its disk is not read yet, or being swapped."""
        for kind in (None, DataKind.SWAPPING):
            seen = with_node(self.silent, node(4), says(kind))
            wait = self.waits(lasting(seen, 99_999.0))
            assert wait is not None
            self.assertIsNone(wait.remedy)

    def test_who_is_gone(self) -> None:
        """Who died before it said anything holds nobody up."""
        seen = with_node(pending(2, 3), node(4, gossip_state=GossipState.DEAD))
        self.assertIsNone(self.waits(seen))
        self.assertEqual(tcp_gossip_conditions(Situation(seen, THREE)), ())

    def test_a_cluster_of_one(self) -> None:
        """It waits for another reason."""
        self.assertIsNone(self.waits(with_node(PENDING, node(2)), ALONE))

    def test_everybody(self) -> None:
        """All have said it."""
        self.assertIsNone(self.waits(pending(2, 3)))
        self.assertEqual(tcp_gossip_conditions(Situation(pending(2, 3), THREE)), ())


class DeathNotConfirmedTests(SynchronousTestCase):
    """`not_confirmed`: while etcd serves, and somebody is gone."""

    gone = dead(cluster(3), 3)

    def decided(
        self, observation: Observation, policy: Policy = THREE, seconds: float = 300.0
    ) -> Step | None:
        """After so long of it."""
        return change(lasting(observation, seconds, policy), policy)

    def test_confirmed(self) -> None:
        """The others say that it does not answer them, either."""
        self.assertIsInstance(self.decided(self.gone), RemoveMember)

    def test_not_confirmed(self) -> None:
        """It is not removed, and that is said once it would have been."""
        seen = deaf_to(self.gone, 2)
        wait = self.decided(seen)
        assert isinstance(wait, Wait), wait
        self.assertIs(wait.code, Code.CHANGING)
        self.assertIn("confirmed by n2", wait.reason)
        self.assertIn("n3 (a3)", wait.reason)
        self.assertIn("for TCP", wait.remedy or "")
        self.assertIsNone(self.decided(seen, seconds=299.9))

    def test_contradicted(self) -> None:
        """Who says that it is answered, or said so when it was last heard."""
        seen = with_node(self.gone, holder(2), says(DataKind.HOLDS, member_ref(2)))
        wait = self.decided(seen)
        assert isinstance(wait, Wait), wait
        self.assertIn("confirmed by n2", wait.reason)

    def test_by_some_of_five(self) -> None:
        """A majority of the serving nodes is enough, this one among them."""
        seen = dead(cluster(5), 5)
        self.assertIsInstance(self.decided(deaf_to(seen, 2), FIVE), RemoveMember)
        wait = self.decided(deaf_to(seen, 2, 3), FIVE)
        assert isinstance(wait, Wait), wait
        self.assertIn("confirmed by n2, n3", wait.reason)

    def test_who_does_not_serve_is_not_asked(self) -> None:
        """Of the serving nodes only."""
        failed = holder(2, state=NodeStatus.FAILED)
        seen = with_node(deaf_to(self.gone, 2), failed)
        self.assertEqual(
            removal_conditions(Situation(seen, THREE)),
            [RemovalEvidence(RemovalReason.DEAD, member_id(3))],
        )

    def test_stopped_cleanly(self) -> None:
        """Its seat is kept for as long as anybody's that was."""
        seen = with_keys(deaf_to(self.gone, 2), leaving=[3])
        self.assertIsNone(self.decided(seen, seconds=1799.9))
        self.assertIsInstance(self.decided(seen, seconds=1800.0), Wait)

    def test_while_another_stops(self) -> None:
        """Then nobody is held for dead."""
        seen = with_node(
            dead(cluster(5), 5),
            holder(4, state=NodeStatus.STOPPING),
            says(DataKind.HOLDS, member_ref(4)),
        )
        self.assertIsNone(self.decided(deaf_to(seen, 2, 3), FIVE))

    def test_one_eye(self) -> None:
        """Who is heard by the leader, by the ring or by this node is not gone."""
        heard = evolve(self.gone, silent_since={})
        answers = evolve(
            self.gone, answers={**self.gone.answers, member_id(3): status(3)}
        )
        alive = with_node(self.gone, holder(3), says(DataKind.HOLDS, member_ref(3)))
        for seen in (heard, answers, alive):
            self.assertEqual(removal_conditions(Situation(deaf_to(seen, 2), THREE)), [])

    def test_another_has_to_go(self) -> None:
        """What can be done is not held up by it."""
        seen = dead(cluster(5), 5)
        seen = with_keys(deaf_to(seen, 2, 3), asked={4: False})
        removal = self.decided(seen, FIVE)
        assert isinstance(removal, RemoveMember), removal
        self.assertEqual(removal.member_id, member_id(4))

    def test_timed(self) -> None:
        """By this e2d, and for each member."""
        found = conditions(Situation(deaf_to(self.gone, 2), THREE))
        self.assertIn(DeathUnconfirmed(member_id(3)), found)
        self.assertNotIn(RemovalEvidence(RemovalReason.DEAD, member_id(3)), found)
