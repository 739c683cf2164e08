"""What e2d decides in situations where Go e2d loses data or gets stuck."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.bootstrap.proposal import bootstrap
from e2d.cluster.etcd_keys import SizeInForce
from e2d.cluster.membership.joining import (
    Offer,
    acceptable_offer,
    candidates,
    pending_offer,
)
from e2d.cluster.observation import Observation
from e2d.cluster.peers import peers_of
from e2d.cluster.planning import plan
from e2d.cluster.situation import Situation
from e2d.cluster.steps import (
    AddMember,
    RecordBootstrap,
    RemovalReason,
    RemoveMember,
    RestartMember,
    SetAside,
    StartCluster,
    Wait,
)
from e2d.model import (
    BootstrapProposal,
    BootstrapRecord,
    ClusterID,
    DataKind,
    EtcdRole,
    NodeID,
    ProblemKind,
)
from e2d.model.codes import Code
from tests.cluster.builders import (
    FIVE,
    HOLDS,
    LOOK,
    NAME,
    NOW,
    SELF,
    THREE,
    acknowledged,
    cluster,
    code,
    dead,
    disk,
    failed,
    founding,
    holder,
    lasting,
    member,
    member_id,
    member_ids,
    member_ref,
    membership,
    mute,
    name,
    node,
    pending,
    report,
    says,
    started,
    step,
    url,
    with_candidate,
    with_keys,
    with_member,
    with_node,
    without_node,
)

LONG = 3600.0
RESTART = RestartMember(name=NAME, member_id=member_id(1))


def proposed(observation: Observation) -> BootstrapProposal | None:
    """What a node is bound to in its next record."""
    only = bootstrap(Situation(observation, THREE))
    return only.record.proposal if isinstance(only, RecordBootstrap) else None


class PeersTests(SynchronousTestCase):
    """Which members a new cluster starts with."""

    def test_empty_node_waits_beside_data(self) -> None:
        """
        An empty node waits to be invited if another has data; one with data starts.
        """
        ring = (node(1), holder(2), node(3))
        said = says(DataKind.HOLDS, member_ref(2))
        empty = with_node(evolve(pending(3), gossip=ring), holder(2), said)
        full = evolve(empty, data=HOLDS, gossip=empty.gossip)
        self.assertEqual(code(empty, THREE), Code.NOT_INVITED)
        self.assertEqual(step(full, THREE), RESTART)

    def test_members_come_from_the_proposal(self) -> None:
        """A node starts etcd with the agreed members, whoever is in the ring now."""
        trio = founding(1, 2, 3)
        seen = evolve(pending(2, 3, 4), bootstrap_record=started(trio))
        only = step(seen, THREE)
        assert isinstance(only, StartCluster) and only.record.proposal is not None
        self.assertEqual(
            only.record.proposal.peers,
            ((name(1), url(1)), (name(2), url(2)), (name(3), url(3))),
        )

    def test_views_differ(self) -> None:
        """
        Nodes that see different peers all take the proposal of the lowest node id.
        """
        first = pending(2, 3, 4)
        second = evolve(
            pending(),
            node_id=disk(2),
            local_name=name(2),
            gossip=(node(1), node(2), node(3)),
            reports=(report(1, says()), report(3, says())),
        )
        proposal = proposed(lasting(first, 3.0))
        assert proposal is not None
        self.assertEqual(len(proposal.members), 3)
        self.assertIsNone(proposed(lasting(second, 3.0)))
        heard = with_node(second, node(1), says(record=acknowledged(proposal)))
        only = bootstrap(Situation(heard, evolve(THREE, peer_url=url(2))))
        assert isinstance(only, RecordBootstrap)
        self.assertEqual(only.record.proposal, proposal)

    def test_each_bootstrap_has_its_own_token(self) -> None:
        """
        A second cluster at the same addresses gets another id, etcd's cluster token.
        """
        tokens = set()
        for fresh in ("aaaa", "bbbb"):
            proposal = proposed(evolve(pending(2, 3), fresh_id=fresh))
            assert proposal is not None
            tokens.add(proposal.proposal_id)
        self.assertEqual(tokens, {"aaaa", "bbbb"})


class ColdStartTests(SynchronousTestCase):
    """After all were stopped, two of three have come back with their data."""

    def test_starts_without_waiting_for_all(self) -> None:
        """A node with data starts etcd without waiting for the third node."""
        seen = with_node(
            evolve(LOOK, data=HOLDS, gossip=(SELF,)),
            holder(2),
            says(DataKind.HOLDS, member_ref(2)),
        )
        self.assertEqual(step(seen, THREE), RESTART)


class FiveTests(SynchronousTestCase):
    """Of five, two are lost."""

    def test_replaced_one_at_a_time(self) -> None:
        """The dead are removed one at a time; then a learner joins the three voters."""
        rest = with_candidate(cluster(5, voters=3), 6)
        two = lasting(dead(dead(cluster(5), 4), 5), LONG, FIVE)
        first = step(two, FIVE)
        assert isinstance(first, RemoveMember)
        self.assertEqual(first.member_id, member_id(4))
        one = with_keys(dead(cluster(4), 4), size=5)
        second = step(lasting(one, LONG, FIVE), FIVE)
        assert isinstance(second, RemoveMember)
        self.assertEqual(second.member_id, member_id(4))
        self.assertEqual(
            step(lasting(rest, LONG, FIVE), FIVE),
            AddMember(
                node_id=disk(6),
                name=name(6),
                peer_url=url(6),
                voter=False,
                expected_members=member_ids(1, 2, 3),
                size=SizeInForce(size=5, configured=5),
            ),
        )


class SuspectsTests(SynchronousTestCase):
    """Members that died before this e2d started, or that never started."""

    def test_never_seen_alive(self) -> None:
        """A dead member is removed even if this e2d has never seen it in the ring."""
        gone = mute(without_node(cluster(3), 3), 3)
        only = step(lasting(gone, 300.0), THREE)
        assert isinstance(only, RemoveMember)
        self.assertEqual(
            (only.member_id, only.reason), (member_id(3), RemovalReason.DEAD)
        )

    def test_not_at_once(self) -> None:
        """A member that was never seen is not removed before the usual delay."""
        gone = mute(without_node(cluster(3), 3), 3)
        self.assertIsInstance(step(lasting(gone, 0.0), THREE), Wait)

    def test_an_orphan(self) -> None:
        """
        An unstarted member is offered to its node, or removed if that node is gone.
        """
        added = member(3, role=EtcdRole.LEARNER, started=False)
        seen = with_member(cluster(3, voters=2), added)
        known = with_keys(with_candidate(seen, 3), joining=3)
        self.assertEqual(
            pending_offer(membership(known)),
            Offer(node_id=disk(3), name=name(3), member_id=member_id(3)),
        )
        only = step(lasting(seen, 600.0), THREE)
        assert isinstance(only, RemoveMember)
        self.assertEqual(only.reason, RemovalReason.ORPHAN)


class PrematureWipeTests(SynchronousTestCase):
    """A member that failed to start."""

    def test_failed_once(self) -> None:
        """After a failed start, etcd is started again on the same data."""
        for kind in (ProblemKind.PORT_IN_USE, ProblemKind.NOT_READY):
            seen = evolve(LOOK, data=HOLDS, child=failed(retry_at=NOW, kind=kind))
            self.assertEqual(step(seen, THREE), RESTART)

    def test_data_beside_a_running_cluster(self) -> None:
        """
        A node starts on its data, and sets it aside only once its member is removed.
        """
        seen = with_node(
            evolve(LOOK, data=HOLDS), holder(2), says(DataKind.HOLDS, member_ref(2))
        )
        self.assertEqual(step(seen, THREE), RESTART)
        removed = evolve(seen, child=failed(kind=ProblemKind.MEMBER_REMOVED))
        self.assertEqual(step(removed, THREE), SetAside(member_id=member_id(1)))


class SameAddressTests(SynchronousTestCase):
    """The replacement has the peer address of the one that it replaces."""

    joined = with_node(
        without_node(mute(cluster(3), 3), 3), node(7, peer_url=url(3)), says()
    )

    def test_removed_once_there_is_quorum(self) -> None:
        """The old member is removed later if there was no quorum when the node came."""
        no_quorum = evolve(self.joined, members=None)
        self.assertNotIsInstance(step(lasting(no_quorum, 30.0), THREE), RemoveMember)
        later = step(lasting(self.joined, 30.0), THREE)
        assert isinstance(later, RemoveMember)
        self.assertEqual(later.reason, RemovalReason.REPLACED)

    def test_healthy_member_stays(self) -> None:
        """A healthy member is not removed because a new node has its address."""
        healthy = with_node(cluster(3), node(7, peer_url=url(3)), says())
        self.assertEqual(plan(Situation(lasting(healthy, LONG), THREE)).steps, ())


class UnboundedTests(SynchronousTestCase):
    """How many nodes join, and how."""

    def test_no_more_than_the_target_size(self) -> None:
        """A complete cluster adds no member, however many empty nodes wait."""
        seen = with_candidate(with_candidate(cluster(3), 4), 5)
        self.assertEqual(plan(Situation(lasting(seen, LONG), THREE)).steps, ())

    def test_one_at_a_time(self) -> None:
        """
        Of two waiting nodes one is added, and the other not while the first joins.
        """
        lacking = with_candidate(with_candidate(cluster(5, voters=3), 4), 5)
        only = step(lasting(lacking, LONG, FIVE), FIVE)
        assert isinstance(only, AddMember)
        self.assertEqual(only.node_id, disk(4))
        added = with_keys(
            with_member(lacking, member(4, role=EtcdRole.LEARNER, started=False)),
            joining=4,
        )
        self.assertIsInstance(step(lasting(added, 30.0, FIVE), FIVE), Wait)

    def test_as_a_learner(self) -> None:
        """A new member is added as a learner."""
        lacking = with_candidate(cluster(3, voters=2), 3)
        only = step(lasting(lacking, LONG), THREE)
        assert isinstance(only, AddMember)
        self.assertFalse(only.voter)


class IdentityTests(SynchronousTestCase):
    """Which node may become which member."""

    def test_another_node_at_the_address(self) -> None:
        """
        A member added for one node id is not offered to another at the same address.
        """
        entry = member(3, role=EtcdRole.LEARNER, started=False)
        seen = with_keys(with_member(cluster(3, voters=2), entry), joining=3)
        successor = with_node(seen, node(7, peer_url=url(3)), says())
        self.assertIsNone(pending_offer(membership(successor)))
        self.assertEqual(candidates(membership(successor)), ())
        nodes = peers_of(successor, THREE)
        self.assertIsNone(acceptable_offer(nodes, NodeID(disk(7)), BootstrapRecord()))

    def test_data_of_another_cluster(self) -> None:
        """A node with another cluster's data stops membership changes."""
        other = member_ref(9, ClusterID(0xC2))
        seen = with_node(with_candidate(cluster(3, voters=2), 3), node(9, data=other))
        self.assertIs(code(lasting(seen, LONG), THREE), Code.TWO_LINEAGES)
