"""Tests of `e2d.cluster.bootstrap.rivals`."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.bootstrap.rivals import (
    cluster_exists,
    committed_proposal,
    withdrawal_check,
)
from e2d.cluster.observation import Observation
from e2d.cluster.peers import Peer, peers_of
from e2d.cluster.situation import Situation
from e2d.model import (
    BootstrapPhase,
    BootstrapProposal,
    BootstrapRecord,
    DataKind,
    PeerState,
)
from tests.cluster.builders import (
    PENDING,
    THREE,
    acknowledged,
    committed,
    founding,
    holder,
    member_ref,
    node,
    released,
    says,
    started,
    with_node,
    withdrawn,
)

TRIO = founding(2, 3, 4, proposal_id="beef")


def told(said: PeerState) -> Peer:
    """A node that says so."""
    (other,) = peers_of(with_node(PENDING, node(2), said), THREE)
    return other


def never(_founding: BootstrapProposal) -> bool:
    """No founding is over."""
    return False


class ClusterExistsTests(SynchronousTestCase):
    """`cluster_exists`."""

    def test_data(self) -> None:
        """Who holds data is of a cluster, whatever became of its founding."""
        seen = with_node(PENDING, holder(2), says(DataKind.HOLDS, member_ref(2)))
        (other,) = peers_of(seen, THREE)
        self.assertTrue(cluster_exists(other, never))
        lived = says(DataKind.HOLDS, member_ref(2), record=started(TRIO))
        self.assertTrue(cluster_exists(told(lived), lambda _: True))

    def test_a_seat(self) -> None:
        """Somebody invited it to a cluster."""
        self.assertTrue(
            cluster_exists(told(says(DataKind.NEVER_WRITTEN, member_ref(2))), never)
        )

    def test_a_founding(self) -> None:
        """From when it knows that all have agreed."""
        for record in (committed(TRIO), started(TRIO)):
            for kind in (None, DataKind.EMPTY, DataKind.NEVER_WRITTEN):
                other = told(says(kind, record=record))
                self.assertTrue(cluster_exists(other, never))
                self.assertEqual(committed_proposal(other), TRIO)
                self.assertFalse(cluster_exists(other, lambda _: True))

    def test_not_yet(self) -> None:
        """A founding to which somebody has agreed may come to nothing."""
        for record in (None, BootstrapRecord(), acknowledged(TRIO), withdrawn(TRIO)):
            self.assertFalse(cluster_exists(told(says(record=record)), never))

    def test_not_any_more(self) -> None:
        """It will not start, or has nothing to start on."""
        gave_up = evolve(withdrawn(TRIO), phase=BootstrapPhase.COMMITTED)
        self.assertFalse(cluster_exists(told(says(record=gave_up)), never))
        for kind in (DataKind.LOST, DataKind.LONG_MISSING):
            lost = says(kind, member_ref(2), record=started(TRIO))
            self.assertFalse(cluster_exists(told(lost), never))


class WithdrawalCheckTests(SynchronousTestCase):
    """`withdrawal_check`."""

    def over(self, observation: Observation) -> bool:
        """Whether the founding of the three is."""
        return withdrawal_check(Situation(observation, THREE))(TRIO)

    def test_nothing_heard(self) -> None:
        """Silence ends none."""
        self.assertFalse(self.over(PENDING))
        self.assertFalse(
            self.over(evolve(PENDING, bootstrap_record=None, node_id=None))
        )

    def test_a_majority(self) -> None:
        """It can never have quorum."""
        one = with_node(PENDING, node(3), says(record=withdrawn(TRIO)))
        self.assertFalse(self.over(one))
        two = with_node(one, node(4), says(record=withdrawn(TRIO)))
        self.assertTrue(self.over(two))

    def test_somebody_is_free_again(self) -> None:
        """Who withdrew is free only of what is over: others need not be there."""
        one = with_node(PENDING, node(3), says(record=released(TRIO)))
        self.assertTrue(self.over(one))
        self.assertTrue(self.over(evolve(PENDING, bootstrap_record=released(TRIO))))
        bound = evolve(acknowledged(founding(3, 5)), withdrawn=(TRIO.proposal_id,))
        other = with_node(PENDING, node(3), says(record=bound))
        self.assertTrue(self.over(other))

    def test_this_node_is_one_of_them(self) -> None:
        """Its own record counts."""
        mine = founding(1, 3, 4, proposal_id="beef", proposer=3)
        seen = evolve(PENDING, bootstrap_record=withdrawn(mine))
        seen = with_node(seen, node(4), says(record=withdrawn(mine)))
        self.assertTrue(withdrawal_check(Situation(seen, THREE))(mine))
