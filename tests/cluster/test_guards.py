"""Tests of `e2d.cluster.guards`: nothing is changed before all nodes were heard."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.guards import hearing_conditions
from e2d.cluster.membership.changes import new_peer_url
from e2d.cluster.observation import Observation
from e2d.cluster.situation import Situation
from e2d.cluster.steps import PromoteLearner, Step, UpdatePeerURL, Wait
from e2d.model import Address, RecoveryRecord, RestorePhase
from tests.cluster.builders import (
    MEMBER,
    NOW,
    THREE,
    change,
    cluster,
    done,
    holder,
    lasting,
    node,
    with_learner,
    with_member,
    with_node,
    without_node,
)

CAUGHT_UP = with_learner(cluster(3, voters=2), 3, behind=0)
"""The third is to be promoted."""


def decided(observation: Observation, seconds: float = 0.0) -> Step | None:
    """The step of a node that has run for some seconds, and seen nothing change."""
    return change(lasting(observation, seconds), THREE)


class HearingTests(SynchronousTestCase):
    """An e2d has just started, and its etcd has served all the time."""

    def waits_for(self, observation: Observation, who: str) -> None:
        """Assert that it waits for a node, and not for ever."""
        for seconds in (0.0, 14.9):
            step = decided(observation, seconds)
            assert isinstance(step, Wait), step
            self.assertIn(f"from {who} before", step.reason)
        self.assertIsInstance(decided(observation, 15.0), PromoteLearner)

    def test_all_are_heard(self) -> None:
        """It acts at once if all nodes are heard."""
        self.assertIsInstance(decided(CAUGHT_UP), PromoteLearner)

    def test_nobody_is_heard(self) -> None:
        """It waits if it does not gossip yet: any node may be paused."""
        alone = evolve(CAUGHT_UP, gossip=None, listening_since=None, reports=())
        self.waits_for(alone, "n2 (a2), n3 (a3)")

    def test_a_member_is_not_heard(self) -> None:
        """It waits for the node of each member."""
        self.waits_for(without_node(CAUGHT_UP, 2), "n2 (a2)")

    def test_a_member_said_nothing_yet(self) -> None:
        """It waits until the state of that node has arrived."""
        self.waits_for(with_node(CAUGHT_UP, holder(2)), "n2")

    def test_another_said_nothing_yet(self) -> None:
        """It waits for nodes that could become members, too."""
        self.waits_for(with_node(CAUGHT_UP, node(4)), "n4")

    def test_somebody_is_not_met(self) -> None:
        """It waits for seeds that were not reached."""
        at = Address("10.0.0.7", 7980)
        self.waits_for(evolve(CAUGHT_UP, unreached_seeds=(at,)), "10.0.0.7:7980")

    def test_restorer_has_listened(self) -> None:
        """A restorer waits for seeds only if it has not listened long enough."""
        restorer = evolve(
            CAUGHT_UP,
            unreached_seeds=(Address("10.0.0.7", 7980),),
            recovery_record=RecoveryRecord(phase=RestorePhase.QUARANTINE),
            listening_since=NOW - 15.0,
        )
        self.assertIsInstance(decided(restorer), PromoteLearner)
        self.waits_for(evolve(restorer, listening_since=NOW - 14.9), "10.0.0.7:7980")
        self.waits_for(without_node(restorer, 2), "n2 (a2)")

    def test_its_address(self) -> None:
        """The correction of its own peer URL waits as well."""
        old = evolve(MEMBER, peer_urls=("http://10.0.0.99:2380",))
        moved = with_member(cluster(3), old)
        self.assertIsInstance(done(new_peer_url, moved, THREE), UpdatePeerURL)
        deaf = without_node(moved, 2)
        self.assertIsInstance(done(new_peer_url, lasting(deaf, 14.9), THREE), Wait)
        self.assertIsInstance(
            done(new_peer_url, lasting(deaf, 15.0), THREE), UpdatePeerURL
        )

    def test_what_is_waited_for_is_told_first(self) -> None:
        """A change that has to wait anyway reports its own reason."""
        behind = with_learner(cluster(3, voters=2), 3, behind=5000)
        step = decided(without_node(behind, 2))
        assert isinstance(step, Wait)
        self.assertIn("catch up", step.reason)

    def test_claim(self) -> None:
        """The time starts again once all were heard."""
        self.assertEqual(hearing_conditions(Situation(CAUGHT_UP, THREE)), ())
        self.assertEqual(
            len(hearing_conditions(Situation(without_node(CAUGHT_UP, 2), THREE))), 1
        )

    def test_no_cluster(self) -> None:
        """Without a quorum it waits for no node."""
        self.assertEqual(
            hearing_conditions(Situation(evolve(CAUGHT_UP, members=None), THREE)), ()
        )
