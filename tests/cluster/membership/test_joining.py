"""Tests of `e2d.cluster.membership.joining`: offers and candidates."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.membership.joining import (
    Offer,
    acceptable_offer,
    candidates,
    invitation,
    pending_offer,
    refused_candidate,
)
from e2d.cluster.observation import Observation
from e2d.cluster.peers import peers_of
from e2d.model import (
    BootstrapRecord,
    ClusterID,
    DataKind,
    EtcdRole,
    GossipState,
    Invitation,
    Joining,
    NodeName,
)
from tests.cluster.builders import (
    CLUSTER_ID,
    LINEAGE,
    PENDING,
    THREE,
    acknowledged,
    cluster,
    disk,
    founding,
    holder,
    lasting,
    member,
    member_id,
    member_ref,
    membership,
    name,
    node,
    says,
    started,
    url,
    with_candidate,
    with_gossip_state,
    with_keys,
    with_member,
    with_node,
    with_offer,
    withdrawn,
)

LACKING = cluster(3, voters=2)
ON_OFFER = with_offer(LACKING, 3)


class OfferedTests(SynchronousTestCase):
    """`pending_offer` and `invitation`."""

    def test_is_offered(self) -> None:
        """An unstarted member is offered to the live node that it was added for."""
        self.assertEqual(
            pending_offer(membership(ON_OFFER)),
            Offer(node_id=disk(3), name=name(3), member_id=member_id(3)),
        )

    def test_survives_who_made_it(self) -> None:
        """Any coordinator offers it, since it is recorded in etcd."""
        seen = with_offer(cluster(3, voters=2, leader=2), 3)
        self.assertIsNone(invitation(membership(seen)))
        self.assertIsNotNone(pending_offer(membership(seen)))

    def test_nobody_was_invited(self) -> None:
        """There is no offer without an unstarted member and a record of its node."""
        self.assertIsNone(pending_offer(membership(LACKING)))
        self.assertIsNone(pending_offer(membership(with_keys(ON_OFFER, joining=None))))
        self.assertIsNone(pending_offer(membership(evolve(ON_OFFER, keys=None))))

    def test_it_has_started(self) -> None:
        """A member that has started is not offered."""
        seen = with_member(ON_OFFER, member(3, role=EtcdRole.LEARNER))
        self.assertIsNone(pending_offer(membership(seen)))

    def test_for_somebody_else(self) -> None:
        """The record must match the address of the member and the id of the node."""
        elsewhere = evolve(
            member(3, role=EtcdRole.LEARNER, started=False), peer_urls=(url(9),)
        )
        self.assertIsNone(pending_offer(membership(with_member(ON_OFFER, elsewhere))))
        successor = with_node(
            with_gossip_state(ON_OFFER, 3, GossipState.DEAD),
            node(7, peer_url=url(3)),
            says(),
        )
        self.assertIsNone(pending_offer(membership(successor)))

    def test_for_who_is_gone(self) -> None:
        """A seat is not offered to a dead node."""
        self.assertIsNone(
            pending_offer(membership(with_gossip_state(ON_OFFER, 3, GossipState.DEAD)))
        )

    def test_the_invitation(self) -> None:
        """The invitation has all that the node needs to start etcd."""
        self.assertEqual(
            invitation(membership(ON_OFFER)),
            Invitation(
                node_id=disk(3),
                joining=Joining(
                    cluster_id=CLUSTER_ID,
                    member_id=member_id(3),
                    lineage=LINEAGE,
                    peers=((name(1), url(1)), (name(2), url(2)), (name(3), url(3))),
                ),
            ),
        )

    def test_another_that_has_not_started(self) -> None:
        """Other unstarted members get a name each, since etcd requires one."""
        seen = with_member(ON_OFFER, member(2, started=False))
        said = invitation(membership(seen))
        assert said is not None
        self.assertEqual(said.joining.peers[1], ("unstarted-a2", url(2)))

    def test_between_two_lineages(self) -> None:
        """No seat is offered while the ring holds data of two clusters."""
        other = node(7, data=member_ref(7, ClusterID(0xC2)))
        self.assertIsNone(invitation(membership(with_node(ON_OFFER, other))))

    def test_no_invitation(self) -> None:
        """Only the coordinator invites a node."""
        self.assertIsNone(invitation(None))
        self.assertIsNone(invitation(membership(LACKING)))


def in_vain(
    observation: Observation, times: int, *, given_up: bool = False
) -> Observation:
    """Node 3 did not take some seats that were made for it."""
    seen = with_keys(observation, joining=3)
    assert seen.keys is not None and seen.keys.joining is not None
    joining = evolve(seen.keys.joining, untaken_seats=times, given_up=given_up)
    return evolve(seen, keys=evolve(seen.keys, joining=joining))


class CandidatesTests(SynchronousTestCase):
    """`candidates`."""

    def found(self, observation: Observation) -> list[NodeName]:
        """The names of the candidates."""
        return [each.name for each in candidates(membership(observation))]

    def test_empty_disks(self) -> None:
        """Candidates are sorted by node id."""
        seen = with_candidate(with_candidate(LACKING, 4), 3)
        self.assertEqual(self.found(seen), ["n3", "n4"])

    def test_what_a_disk_must_be(self) -> None:
        """The disk must be empty, lost, or missing for long."""
        for kind in DataKind:
            seen = with_node(LACKING, node(3), says(kind))
            wanted = {DataKind.EMPTY, DataKind.LOST, DataKind.LONG_MISSING}
            expected = ["n3"] if kind in wanted else []
            self.assertEqual(self.found(seen), expected, kind)

    def test_who_did_not_take_its_seat(self) -> None:
        """A node that did not take its seats waits longer each time."""
        once = in_vain(with_node(LACKING, node(3), says()), 1)
        self.assertEqual(self.found(lasting(once, 59.9)), [])
        self.assertEqual(self.found(lasting(once, 60.0)), ["n3"])
        often = in_vain(once, 3)
        self.assertEqual(self.found(lasting(often, 239.9)), [])
        self.assertEqual(self.found(lasting(often, 240.0)), ["n3"])
        never_written = with_node(
            once, node(3), says(DataKind.NEVER_WRITTEN, member_ref(3))
        )
        self.assertEqual(self.found(lasting(never_written, 59.9)), [])
        self.assertEqual(self.found(lasting(never_written, 60.0)), ["n3"])

    def test_who_lost_what_it_had(self) -> None:
        """A node that took its seat and lost its data does not wait."""
        lost = with_node(LACKING, node(3), says(DataKind.LOST, member_ref(3)))
        self.assertEqual(self.found(in_vain(lost, 1)), ["n3"])

    def test_whose_seat_was_given_up(self) -> None:
        """A node whose seat was given up waits."""
        lost = with_node(LACKING, node(3), says(DataKind.LOST, member_ref(3)))
        seen = in_vain(lost, 1, given_up=True)
        self.assertEqual(self.found(lasting(seen, 59.9)), [])
        self.assertEqual(self.found(lasting(seen, 60.0)), ["n3"])

    def test_who_was_not_added(self) -> None:
        """A node for which no seat was made does not wait."""
        seen = with_node(LACKING, node(3), says())
        self.assertEqual(self.found(in_vain(seen, 0)), ["n3"])

    def test_who_has_not_said(self) -> None:
        """A node whose disk is not known is no candidate."""
        self.assertEqual(self.found(with_node(LACKING, node(3))), [])
        self.assertEqual(self.found(with_node(LACKING, node(3), says(None))), [])

    def test_who_says_so_and_holds_data(self) -> None:
        """Nor is one whose metadata names a member."""
        seen = with_node(LACKING, holder(3), says())
        self.assertEqual(self.found(seen), [])

    def test_who_is_dead(self) -> None:
        """Nor is a dead node."""
        seen = with_gossip_state(with_candidate(LACKING, 3), 3, GossipState.DEAD)
        self.assertEqual(self.found(seen), [])

    def test_who_is_bound_to_a_founding(self) -> None:
        """Nor is one that is bound to a proposal."""
        for record, expected in (
            (acknowledged(founding(3, 4, 5)), []),
            (started(founding(3, 4, 5)), []),
            (None, []),
            (withdrawn(founding(3, 4, 5)), ["n3"]),
        ):
            seen = with_node(LACKING, node(3), says(record=record))
            self.assertEqual(self.found(seen), expected)

    def test_of_another_cluster(self) -> None:
        """Nor is a node of another cluster."""
        for other in (node(3, cluster="other"), node(3, lineage="0123")):
            self.assertEqual(self.found(with_node(LACKING, other, says())), [])

    def test_of_our_lineage(self) -> None:
        """A node of this lineage, or of none, is a candidate."""
        seen = with_node(LACKING, node(3, lineage=LINEAGE), says(DataKind.LOST))
        self.assertEqual(self.found(seen), ["n3"])

    def test_at_anothers_address(self) -> None:
        """A node with the address of a member is no candidate."""
        seen = with_node(LACKING, node(3, peer_url=url(2)), says())
        self.assertEqual(self.found(seen), [])
        refused = refused_candidate(membership(seen))
        assert refused is not None
        self.assertIn("in use by n2 (a2)", refused.reason)

    def test_nobody_is_refused(self) -> None:
        """`refused_candidate` names only nodes that want a seat at a taken address."""
        self.assertIsNone(refused_candidate(membership(with_candidate(LACKING, 3))))
        self.assertIsNone(refused_candidate(membership(LACKING)))

    def test_departed(self) -> None:
        """A node whose member a person removed is no candidate."""
        seen = with_keys(with_candidate(LACKING, 3), departed=[3])
        self.assertEqual(self.found(seen), [])

    def test_whose_seat_is_no_more(self) -> None:
        """
        A node is a candidate again if its seat was removed before etcd wrote there.
        """
        gone = with_node(LACKING, node(3), says(DataKind.NEVER_WRITTEN, member_ref(9)))
        self.assertEqual(self.found(gone), ["n3"])
        holds = with_node(LACKING, node(3), says(DataKind.HOLDS, member_ref(9)))
        self.assertEqual(self.found(holds), [])
        there = with_node(LACKING, node(3), says(DataKind.NEVER_WRITTEN, member_ref(2)))
        self.assertEqual(self.found(there), [])
        elsewhere = with_node(
            LACKING,
            node(3),
            says(DataKind.NEVER_WRITTEN, member_ref(9, ClusterID(0xC2))),
        )
        self.assertEqual(self.found(elsewhere), [])

    def test_a_founder_whose_seat_is_no_more(self) -> None:
        """So is one that was to found the cluster and never started."""
        bound = started(evolve(founding(1, 2, 3), lineage=LINEAGE))
        gone = with_node(
            LACKING,
            node(3, peer_url=url(9)),
            says(DataKind.NEVER_WRITTEN, record=bound),
        )
        self.assertEqual(self.found(gone), ["n3"])
        there = with_member(gone, member(3, started=False))
        self.assertEqual(self.found(there), [])
        other = started(evolve(founding(1, 2, 3), lineage="beef"))
        stranger = with_node(gone, node(3), says(DataKind.NEVER_WRITTEN, record=other))
        self.assertEqual(self.found(stranger), [])

    def test_whose_own_seat_is_there_yet(self) -> None:
        """A node that lost its disk is none while its old member has its address."""
        lost = with_node(cluster(3), node(3), says(DataKind.LOST, member_ref(3)))
        lost = evolve(lost, answers={**lost.answers, member_id(3): None})
        self.assertEqual(candidates(membership(lost)), ())
        self.assertIsNone(refused_candidate(membership(lost)))


class AcceptedTests(SynchronousTestCase):
    """`acceptable_offer`."""

    joining = Joining(
        cluster_id=CLUSTER_ID, member_id=member_id(4), lineage=LINEAGE, peers=()
    )
    invited = with_node(
        PENDING,
        holder(2),
        says(
            DataKind.HOLDS,
            member_ref(2),
            invitation=Invitation(node_id=disk(1), joining=joining),
        ),
    )

    def seat_taken(
        self, observation: Observation, record: BootstrapRecord | None
    ) -> Joining | None:
        """The seat that the node takes; None if it takes none."""
        nodes = peers_of(observation, THREE)
        return acceptable_offer(nodes, observation.node_id, record)

    def test_is_taken(self) -> None:
        """A node that is not bound takes it."""
        self.assertEqual(self.seat_taken(self.invited, BootstrapRecord()), self.joining)

    def test_for_another(self) -> None:
        """A node does not take a seat for another disk."""
        seen = evolve(self.invited, node_id=disk(7))
        self.assertIsNone(self.seat_taken(seen, BootstrapRecord()))

    def test_into_no_lineage(self) -> None:
        """It does not take one with a lineage that cannot be stored."""
        for lineage, taken in (("production", False), ("", False), (None, True)):
            offer = evolve(self.joining, lineage=lineage)
            seen = with_node(
                self.invited,
                holder(2),
                says(
                    DataKind.HOLDS,
                    member_ref(2),
                    invitation=Invitation(node_id=disk(1), joining=offer),
                ),
            )
            expected = offer if taken else None
            self.assertEqual(self.seat_taken(seen, BootstrapRecord()), expected)

    def test_by_who_is_dead(self) -> None:
        """It does not take one from a dead node."""
        seen = with_gossip_state(self.invited, 2, GossipState.DEAD)
        self.assertIsNone(self.seat_taken(seen, BootstrapRecord()))

    def test_bound(self) -> None:
        """It takes none while it may still start for a proposal."""
        trio = founding(1, 2, 3)
        self.assertIsNone(self.seat_taken(self.invited, acknowledged(trio)))
        self.assertEqual(self.seat_taken(self.invited, withdrawn(trio)), self.joining)
        self.assertEqual(self.seat_taken(self.invited, started(trio)), self.joining)

    def test_nothing_known(self) -> None:
        """It takes none without its own id and record."""
        self.assertIsNone(self.seat_taken(self.invited, None))
        nobody = evolve(self.invited, node_id=None)
        self.assertIsNone(self.seat_taken(nobody, BootstrapRecord()))
        self.assertIsNone(self.seat_taken(PENDING, BootstrapRecord()))
