"""Tests of `e2d.cluster.guards`: steps that wait while originals are in the ring."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.guards import forbidden
from e2d.cluster.observation import Observation
from e2d.cluster.planning import plan
from e2d.cluster.situation import Situation
from e2d.cluster.steps import (
    ClearLeaving,
    JoinCluster,
    PromoteLearner,
    RecordBootstrap,
    RemoveMember,
    RestartMember,
    StartCluster,
    Wait,
)
from e2d.model import (
    DataKind,
    GossipMember,
    GossipState,
    Invitation,
    Joining,
    UndecodableMeta,
)
from e2d.model.codes import Code
from tests.cluster.builders import (
    ALONE,
    CLUSTER_ID,
    FIVE,
    HOLDS,
    LINEAGE,
    NOW,
    ORIGINAL,
    PENDING,
    SELF,
    STRANGER,
    THREE,
    cluster,
    code,
    dead,
    disk,
    holder,
    lasting,
    member_id,
    member_ref,
    pending,
    says,
    step,
    with_keys,
    with_learner,
    with_node,
)

MIXED = evolve(ALONE, allows_originals=True)
MIXED_THREE = evolve(THREE, allows_originals=True)
MIXED_FIVE = evolve(FIVE, allows_originals=True)


class BesideOriginalsTests(SynchronousTestCase):
    """With ``gossip.compat`` originals forbid a new cluster."""

    def waits(self, observation: Observation) -> str:
        """Assert that nothing is founded, and return the reason."""
        only = step(observation, MIXED)
        assert isinstance(only, Wait)
        self.assertIs(only.code, Code.ORIGINALS)
        return only.reason

    def beside(self, original: GossipMember) -> Observation:
        """A node that has listened for long, and another one."""
        return evolve(PENDING, gossip=(SELF, original))

    def test_founds_without_any(self) -> None:
        """Without an original in the ring a cluster is founded."""
        self.assertIsInstance(step(PENDING, MIXED), StartCluster)
        self.assertIsInstance(step(self.beside(STRANGER), MIXED), StartCluster)

    def test_beside_an_original(self) -> None:
        """An original counts, alive, suspected or dead."""
        for gossip_state in (
            GossipState.ALIVE,
            GossipState.SUSPECT,
            GossipState.DEAD,
            GossipState.FORGOTTEN,
        ):
            reason = self.waits(
                self.beside(evolve(ORIGINAL, gossip_state=gossip_state))
            )
            self.assertIn("old", reason)

    def test_one_that_left(self) -> None:
        """It does not count after it left."""
        left = evolve(ORIGINAL, gossip_state=GossipState.LEFT)
        self.assertIsInstance(step(self.beside(left), MIXED), StartCluster)

    def test_may_be_an_original(self) -> None:
        """A node that cannot be decoded may be one."""
        self.waits(self.beside(evolve(ORIGINAL, meta=None)))
        meta = UndecodableMeta(reason="not gob")
        self.waits(self.beside(evolve(ORIGINAL, meta=meta)))

    def test_listens_first(self) -> None:
        """The node listens for a while first."""
        self.waits(evolve(PENDING, gossip=None, listening_since=None))
        self.waits(evolve(PENDING, listening_since=NOW - 14.0))

    def test_data_is_started_all_the_same(self) -> None:
        """Data is started beside originals, too."""
        holds = evolve(self.beside(ORIGINAL), data=HOLDS)
        self.assertIsInstance(step(holds, MIXED), RestartMember)


class ClusterBesideOriginalsTests(SynchronousTestCase):
    """Originals forbid all steps that need the agreement of all nodes."""

    def mixed(self, observation: Observation) -> Observation:
        """Add an original to the ring."""
        return evolve(observation, gossip=(*(observation.gossip or ()), ORIGINAL))

    def test_three_do_not_found(self) -> None:
        """No proposal is made."""
        self.assertIsInstance(step(pending(2, 3), MIXED_THREE), RecordBootstrap)
        seen = self.mixed(pending(2, 3))
        self.assertEqual(code(seen, MIXED_THREE), Code.ORIGINALS)

    def test_nobody_is_removed(self) -> None:
        """No member is removed: an original confirms no death."""
        seen = lasting(dead(cluster(3), 3), 3600.0)
        self.assertIsInstance(step(seen, MIXED_THREE), RemoveMember)
        self.assertEqual(code(self.mixed(seen), MIXED_THREE), Code.ORIGINALS)

    def test_nobody_is_promoted(self) -> None:
        """No learner is promoted."""
        seen = lasting(with_learner(cluster(3, voters=2), 3), 3600.0)
        self.assertIsInstance(step(seen, MIXED_THREE), PromoteLearner)
        self.assertEqual(code(self.mixed(seen), MIXED_THREE), Code.ORIGINALS)

    def test_all_is_well_beside_one(self) -> None:
        """Nothing is reported if nothing would be changed."""
        self.assertEqual(plan(Situation(self.mixed(cluster(3)), MIXED_THREE)).steps, ())

    def test_what_concerns_one_node_is_done(self) -> None:
        """A step that concerns one node is done."""
        seen = self.mixed(with_keys(cluster(3), leaving=[1]))
        self.assertEqual(step(seen, MIXED_THREE), ClearLeaving(member_id=member_id(1)))

    def test_ours_joins_a_cluster_with_quorum(self) -> None:
        """A seat that was offered is taken."""
        joining = Joining(
            cluster_id=CLUSTER_ID, member_id=member_id(4), lineage=LINEAGE, peers=()
        )
        offer = Invitation(node_id=disk(1), joining=joining)
        seen = with_node(
            PENDING,
            holder(2),
            says(DataKind.HOLDS, member_ref(2), invitation=offer),
        )
        self.assertIsInstance(step(self.mixed(seen), MIXED_THREE), JoinCluster)

    def test_without_compat(self) -> None:
        """Without ``gossip.compat`` there can be none in the ring."""
        seen = self.mixed(lasting(dead(cluster(3), 3), 3600.0))
        self.assertIsInstance(step(seen, THREE), RemoveMember)

    def test_a_wait_stays_what_it_is(self) -> None:
        """A wait for another reason stays as it is."""
        waits = Wait(code=Code.STARTING, reason="x")
        seen = self.mixed(cluster(5))
        self.assertIsNone(forbidden(waits, Situation(seen, MIXED_FIVE)))
