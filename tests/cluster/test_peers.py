"""
Tests of `e2d.cluster.peers`, `e2d.cluster.guards.two_clusters` and
`e2d.cluster.situation`.
"""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.etcd_keys import ClusterKeys
from e2d.cluster.guards import two_clusters
from e2d.cluster.observation import Observation
from e2d.cluster.peers import (
    Peer,
    bootstrap_records,
    copies_of_this_disk,
    may_still_bootstrap,
    own_lineage,
    peers_of,
    undecodable_members,
    unidentified_nodes,
)
from e2d.cluster.situation import Situation
from e2d.model import (
    Address,
    BootstrapRecord,
    ClusterID,
    DataKind,
    GossipState,
    NameClash,
    NodeMeta,
    NodeName,
    PeerState,
)
from tests.cluster.builders import (
    HOLDS,
    LINEAGE,
    LOOK,
    ORIGINAL,
    PENDING,
    SELF,
    STRANGER,
    THREE,
    acknowledged,
    cluster,
    committed,
    disk,
    founding,
    holder,
    member_id,
    member_ref,
    name,
    node,
    pending,
    says,
    started,
    with_node,
    withdrawn,
)

TRIO = founding(1, 2, 3)


def names(observation: Observation) -> list[NodeName]:
    """Who is of this cluster."""
    return [each.name for each in peers_of(observation, THREE)]


def one(
    state: PeerState | None,
    *,
    holds: bool = False,
    gossip_state: GossipState = GossipState.ALIVE,
) -> Peer:
    """Another node."""
    meta = (holder(2) if holds else node(2)).meta
    assert isinstance(meta, NodeMeta)
    return Peer(
        name=name(2),
        gossip_state=gossip_state,
        address=node(2).address,
        meta=meta,
        state=state,
    )


OTHER = Address("10.0.0.7", 7980)


class PeersOfTests(SynchronousTestCase):
    """`peers_of`."""

    def test_dead_or_alive(self) -> None:
        """Who is of this cluster, by name, with what it said."""
        seen = with_node(pending(2), node(3, gossip_state=GossipState.DEAD))
        found = peers_of(seen, THREE)
        self.assertEqual([each.name for each in found], ["n2", "n3"])
        self.assertEqual([each.state for each in found], [says(), None])

    def test_not_this_node(self) -> None:
        """By its name, or by its disk under another name."""
        self.assertEqual(names(PENDING), [])
        renamed = evolve(PENDING, gossip=(evolve(SELF, name=NodeName("old")),))
        self.assertEqual(names(renamed), [])

    def test_not_of_another_name(self) -> None:
        """Members of another cluster are ignored."""
        self.assertEqual(names(with_node(PENDING, STRANGER, says())), [])

    def test_not_of_another_lineage(self) -> None:
        """Nor those of another cluster of the same name, once it is of one."""
        other = node(2, lineage="0123")
        self.assertEqual(names(with_node(PENDING, other)), ["n2"])
        ours = evolve(with_node(PENDING, other), lineage=LINEAGE)
        self.assertEqual(names(ours), [])
        fresh = evolve(with_node(PENDING, node(2)), lineage=LINEAGE)
        self.assertEqual(names(fresh), ["n2"])

    def test_not_who_cannot_be_read(self) -> None:
        """Nobody knows of which cluster it is."""
        seen = evolve(PENDING, gossip=(SELF, ORIGINAL, evolve(ORIGINAL, meta=None)))
        self.assertEqual(names(seen), [])

    def test_without_a_ring(self) -> None:
        """Nobody is known."""
        self.assertEqual(names(LOOK), [])

    def test_what_is_said_goes_by_disks(self) -> None:
        """A report of another disk under the same name is another's."""
        seen = with_node(pending(2), node(7, called=name(2)))
        found = {each.node_id: each.state for each in peers_of(seen, THREE)}
        self.assertEqual(found, {disk(2): says(), disk(7): None})

    def test_voices(self) -> None:
        """What they say of foundings, if they say it."""
        seen = with_node(pending(3), node(2), says(record=acknowledged(TRIO)))
        seen = with_node(seen, node(4), says(record=None))
        seen = with_node(seen, node(5))
        self.assertEqual(
            bootstrap_records(peers_of(seen, THREE)),
            {disk(2): acknowledged(TRIO), disk(3): BootstrapRecord()},
        )


class LineageTests(SynchronousTestCase):
    """`own_lineage`, `two_clusters`."""

    def test_own(self) -> None:
        """The keys, then the disk, which may have left the cluster that it created."""
        of_trio = evolve(TRIO, lineage="0f")
        seen = evolve(LOOK, lineage="0d")
        self.assertEqual(own_lineage(seen), "0d")
        seen = evolve(seen, bootstrap_record=started(of_trio))
        self.assertEqual(own_lineage(seen), "0d")
        seen = evolve(seen, keys=ClusterKeys(lineage="0e"))
        self.assertEqual(own_lineage(seen), "0e")

    def test_none(self) -> None:
        """Who is not of any: a founding that is not started makes nobody of it."""
        for record in (None, BootstrapRecord(), acknowledged(TRIO), committed(TRIO)):
            self.assertIsNone(own_lineage(evolve(LOOK, bootstrap_record=record)))

    def test_two(self) -> None:
        """Data of two clusters meets under one name; it is said where."""
        other = node(9, data=member_ref(9, ClusterID(0xC2)))
        for seen in (cluster(3), evolve(PENDING, data=HOLDS), evolve(PENDING)):
            mixed = with_node(with_node(seen, holder(2)), other)
            found = two_clusters(Situation(mixed, THREE))
            assert found is not None
            self.assertIn("n9 (10.0.0.9:7980)", found.reason)

    def test_one(self) -> None:
        """Of one cluster, or of another name, or gone, or without data."""
        for other in (
            holder(4),
            node(9, cluster="other", data=member_ref(9, ClusterID(0xC2))),
            node(9, gossip_state=GossipState.DEAD, data=member_ref(9, ClusterID(0xC2))),
            node(9),
            ORIGINAL,
        ):
            seen = evolve(cluster(3), gossip=(*(cluster(3).gossip or ()), other))
            self.assertIsNone(two_clusters(Situation(seen, THREE)))

    def test_one_elsewhere(self) -> None:
        """For who holds nothing, one cluster is one."""
        other = node(9, data=member_ref(9, ClusterID(0xC2)))
        self.assertIsNone(two_clusters(Situation(with_node(PENDING, other), THREE)))


class NodeTests(SynchronousTestCase):
    """`Peer`."""

    def test_alive(self) -> None:
        """Whom the ring hears, suspected or not."""
        living = {
            gossip_state
            for gossip_state in GossipState
            if one(None, gossip_state=gossip_state).alive
        }
        self.assertEqual(living, {GossipState.ALIVE, GossipState.SUSPECT})

    def test_data(self) -> None:
        """What it tells everybody, else what it tells its cluster."""
        self.assertIs(one(says(), holds=True).data, DataKind.HOLDS)
        self.assertIs(one(says(DataKind.LOST)).data, DataKind.LOST)
        self.assertIsNone(one(says(None)).data)
        self.assertIsNone(one(None).data)

    def test_member(self) -> None:
        """As which member it holds data, or will."""
        self.assertEqual(one(says(), holds=True).member_id, member_id(2))
        holding = {
            kind for kind in DataKind if one(says(kind, member_ref(2))).member_id
        }
        self.assertEqual(
            holding, {DataKind.HOLDS, DataKind.NEVER_WRITTEN, DataKind.SWAPPING}
        )
        self.assertIsNone(one(says(DataKind.HOLDS)).member_id)
        self.assertIsNone(one(None).member_id)

    def test_vacant(self) -> None:
        """What is missing for a while is not gone."""
        vacant = {kind for kind in DataKind if one(says(kind)).has_no_data}
        self.assertEqual(vacant, {DataKind.EMPTY, DataKind.LOST, DataKind.LONG_MISSING})
        self.assertFalse(one(says(), holds=True).has_no_data)
        self.assertFalse(one(says(None)).has_no_data)
        self.assertFalse(one(None).has_no_data)

    def test_vacant_and_bound(self) -> None:
        """Who is bound to a founding will start for it."""
        self.assertFalse(one(says(record=acknowledged(TRIO))).has_no_data)
        self.assertFalse(one(says(record=None)).has_no_data)
        self.assertTrue(one(says(record=withdrawn(TRIO))).has_no_data)
        self.assertTrue(one(says(DataKind.LOST, record=started(TRIO))).has_no_data)

    def test_pending(self) -> None:
        """Alive, and empty."""
        self.assertTrue(one(says()).can_bootstrap)
        self.assertFalse(one(says(), gossip_state=GossipState.DEAD).can_bootstrap)
        self.assertFalse(one(None).can_bootstrap)
        empty = {kind for kind in DataKind if one(says(kind)).can_bootstrap}
        self.assertEqual(empty, {DataKind.EMPTY})

    def test_pending_and_holding(self) -> None:
        """What it tells everybody counts: word of one may be older."""
        self.assertFalse(one(says(), holds=True).can_bootstrap)

    def test_bound(self) -> None:
        """Not known counts as that."""
        self.assertTrue(may_still_bootstrap(None))
        self.assertFalse(may_still_bootstrap(BootstrapRecord()))
        self.assertTrue(may_still_bootstrap(acknowledged(TRIO)))
        self.assertTrue(may_still_bootstrap(started(TRIO)))
        self.assertFalse(may_still_bootstrap(withdrawn(TRIO)))


class StrangersTests(SynchronousTestCase):
    """`copies_of_this_disk`, `undecodable_members` and `unidentified_nodes`."""

    def test_another_that_is_this_disk(self) -> None:
        """By another name, and alive."""
        copy = evolve(node(1, called=name(7)), address=OTHER)
        seen = evolve(PENDING, gossip=(SELF, copy, node(2)))
        self.assertEqual(copies_of_this_disk(seen), (copy,))
        self.assertEqual(unidentified_nodes(seen), ("n7",))
        dead = evolve(seen, gossip=(SELF, evolve(copy, gossip_state=GossipState.DEAD)))
        self.assertEqual(copies_of_this_disk(dead), ())

    def test_what_is_left_of_an_earlier_name(self) -> None:
        """It was this node itself: nobody else is at its address."""
        earlier = node(1, called=name(7))
        seen = evolve(PENDING, gossip=(SELF, earlier))
        self.assertEqual(copies_of_this_disk(seen), ())
        self.assertEqual(unidentified_nodes(seen), ())

    def test_who_cannot_be_read(self) -> None:
        """It may be of this cluster, but if it left."""
        newer = evolve(node(2), meta=None)
        seen = evolve(PENDING, gossip=(evolve(SELF, meta=None), newer, node(3)))
        self.assertEqual(undecodable_members(seen), (newer,))
        self.assertEqual(unidentified_nodes(seen), ())
        left = evolve(seen, gossip=(SELF, evolve(newer, gossip_state=GossipState.LEFT)))
        self.assertEqual(undecodable_members(left), ())

    def test_who_has_this_name(self) -> None:
        """The ring knows of one node under each, and says where the other is."""
        for held, claimed in ((SELF.address, OTHER), (OTHER, SELF.address)):
            clash = NameClash(
                name=SELF.name, held=held, claimed=claimed, ours=True, last=0.0
            )
            seen = evolve(PENDING, clashes=(clash,))
            self.assertEqual(unidentified_nodes(seen), ("n1 (10.0.0.7:7980)",))
            theirs = evolve(seen, clashes=(evolve(clash, ours=False),))
            self.assertEqual(unidentified_nodes(theirs), ())


class OnceTests(SynchronousTestCase):
    """`e2d.cluster.situation.Situation`."""

    def test_of_one_observation_the_same_follows(self) -> None:
        """Many rules ask in a turn, and the ring is looked through once."""
        situation = Situation(cluster(3), THREE)
        self.assertIs(situation.peers, situation.peers)

    def test_of_another_observation_another_thing_follows(self) -> None:
        """What was worked out is not kept where something is seen that is new."""
        seen = cluster(3)
        self.assertEqual(names(seen), [name(2), name(3)])
        self.assertEqual(names(evolve(seen, gossip=())), [])

    def test_under_another_policy_another_thing_follows(self) -> None:
        """What was worked out is of one policy."""
        seen = cluster(3)
        self.assertEqual(names(seen), [name(2), name(3)])
        self.assertEqual(peers_of(seen, evolve(THREE, cluster_name="other")), ())
