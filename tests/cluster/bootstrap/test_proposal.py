"""Tests of `e2d.cluster.bootstrap.proposal`."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.bootstrap.proposal import (
    bootstrap,
    bootstrap_conditions,
    withdrawn_bootstrap,
)
from e2d.cluster.conditions import BoundTo, ProposerSilent, SameCandidates
from e2d.cluster.describing import describe
from e2d.cluster.observation import LastHeard, Observation
from e2d.cluster.planning import plan
from e2d.cluster.policy import Policy
from e2d.cluster.situation import Situation
from e2d.cluster.steps import (
    AbandonBootstrap,
    Halt,
    RecordBootstrap,
    RestartMember,
    StartCluster,
    Step,
    Wait,
)
from e2d.model import (
    Absent,
    Address,
    BootstrapPhase,
    BootstrapProposal,
    BootstrapRecord,
    DataKind,
    GossipState,
    NeverWritten,
    Starting,
    StoreAnswer,
    StoreState,
)
from e2d.model.codes import Code
from tests.cluster.builders import (
    ALONE,
    HOLDS,
    LINEAGE,
    NAME,
    NOW,
    PAUSE,
    PENDING,
    STRANGER,
    THREE,
    URL,
    acknowledged,
    cluster,
    code,
    committed,
    disk,
    founding,
    holder,
    lasting,
    member_id,
    member_ref,
    name,
    node,
    pending,
    released,
    report,
    says,
    started,
    url,
    with_gossip_state,
    with_node,
    withdrawn,
)

TRIO = evolve(founding(1, 2, 3), lineage="f00d")
"""What node 1 proposes."""

SEEDED = evolve(THREE, discovery_keys=("discovery.initialPeers",))


def recorded(observation: Observation, record: BootstrapRecord) -> Observation:
    """Set the bootstrap record of this node."""
    return evolve(observation, bootstrap_record=record)


def as_node(number: int, observation: Observation) -> Observation:
    """The same seen by another node, which is not heard itself."""
    return evolve(observation, node_id=disk(number), local_name=f"n{number}")


class FoundingTests(SynchronousTestCase):
    """Asserts the step of `bootstrap`."""

    def step(self, observation: Observation, policy: Policy = THREE) -> Step:
        """The next step."""
        return bootstrap(Situation(observation, policy))

    def waits(
        self,
        observation: Observation,
        code: Code = Code.AGREEING,
        policy: Policy = THREE,
    ) -> str:
        """Assert that the node waits, and return the reason."""
        step = bootstrap(Situation(observation, policy))
        assert isinstance(step, Wait | Halt), step
        self.assertIs(step.code, code)
        return step.reason

    def agreed(
        self, observation: Observation, policy: Policy = THREE
    ) -> BootstrapRecord:
        """Assert that a record is written, and return it."""
        step = bootstrap(Situation(observation, policy))
        assert isinstance(step, RecordBootstrap), step
        self.assertEqual(step.before, observation.bootstrap_record)
        return step.record


class ProposingTests(FoundingTests):
    """A node makes a proposal."""

    def test_the_lowest_proposes(self) -> None:
        """
        The candidate with the lowest id proposes, with names, peer URLs and a fresh id.
        """
        self.assertEqual(self.agreed(pending(2, 3)), acknowledged(TRIO))

    def test_nobody_else(self) -> None:
        """No other candidate proposes."""
        seen = evolve(as_node(4, pending(2, 3)), gossip=(node(2), node(3)))
        self.assertIn("n2 to propose", self.waits(seen))
        seen = evolve(seen, local_name="a")
        self.assertIn("n2 to propose", self.waits(seen))

    def test_too_few(self) -> None:
        """With too few candidates it waits, and names those that are heard."""
        self.assertIn("2 more nodes", self.waits(PENDING))
        self.assertIn("none", self.waits(PENDING))
        self.assertIn("1 more node", self.waits(pending(2)))
        self.assertIn("so far: n2", self.waits(pending(2)))

    def test_who_cannot_be_a_founder(self) -> None:
        """Only live nodes with empty disks are candidates."""
        for other, said in (
            (node(3, gossip_state=GossipState.DEAD), says()),
            (node(3), says(DataKind.NEVER_WRITTEN)),
            (node(3, cluster="other"), says()),
        ):
            seen = with_node(pending(2), other, said)
            self.assertIn("1 more", self.waits(seen))

    def test_exactly_as_many_as_are_needed(self) -> None:
        """It proposes at once if there are exactly enough candidates."""
        self.assertIsInstance(self.step(pending(2, 3)), RecordBootstrap)

    def test_more_than_are_needed(self) -> None:
        """With more it waits until they have been the same for 3 s."""
        seen = pending(2, 3, 4)
        self.waits(seen)
        self.waits(lasting(seen, 2.9))
        self.assertEqual(self.agreed(lasting(seen, 3.0)), acknowledged(TRIO))

    def test_a_fifth_pending_node_is_left_out(self) -> None:
        """No more nodes are named than the size says."""
        seen = lasting(pending(2, 3, 4, 5), 3.0)
        record = self.agreed(seen)
        assert record.proposal is not None
        self.assertEqual(record.proposal.node_ids, (disk(1), disk(2), disk(3)))

    def test_another_view_begins_anew(self) -> None:
        """If the candidates change, the 3 s start again."""
        held = lasting(pending(2, 3, 5), 3.0)
        seen = evolve(pending(2, 3, 4), since=held.since)
        self.waits(seen)

    def test_others_that_may_be_there(self) -> None:
        """It also waits 3 s if other nodes or unreached seeds may be there."""
        for seen in (
            with_node(pending(2, 3), node(4, gossip_state=GossipState.DEAD), says()),
            evolve(pending(2, 3), unreached_seeds=(Address("10.0.0.7", 7980),)),
        ):
            self.waits(seen)
            self.assertIsInstance(self.step(lasting(seen, 3.0)), RecordBootstrap)

    def test_whom_it_did_not_hear(self) -> None:
        """The step names the seeds that it no longer waits for."""
        unheard = (Address("10.0.0.7", 7980),)
        step = self.step(lasting(evolve(pending(2, 3), unreached_seeds=unheard), 3.0))
        assert isinstance(step, RecordBootstrap), step
        self.assertEqual(step.unreached_seeds, unheard)

    def test_not_what_it_withdrew(self) -> None:
        """It never uses an id again from which it withdrew."""
        seen = recorded(pending(2, 3), released(TRIO))
        self.assertNotIsInstance(self.step(seen), RecordBootstrap)

    def test_not_without_a_fresh_id(self) -> None:
        """It makes no proposal without a fresh id."""
        self.waits(evolve(pending(2, 3), fresh_id=None))

    def test_not_beside_another_founding(self) -> None:
        """It makes none while another proposal is known."""
        other = founding(2, 3, 4, proposal_id="beef")
        for who in (2, 3):
            bound = says(record=acknowledged(other))
            self.waits(lasting(with_node(pending(2, 3), node(who), bound), 3.0))

    def test_beside_one_whose_record_is_not_known(self) -> None:
        """It may name a node whose record is not known yet."""
        seen = with_node(pending(2, 3), node(3), says(record=None))
        self.assertEqual(self.agreed(seen), acknowledged(TRIO))

    def test_beside_one_that_is_over(self) -> None:
        """It may propose once a majority withdrew from the other proposal."""
        other = founding(4, 5, 6, proposal_id="beef")
        seen = pending(2, 3)
        for who in (4, 5):
            seen = with_node(seen, node(who), says(record=withdrawn(other)))
        self.assertIsInstance(self.step(lasting(seen, 3.0)), RecordBootstrap)

    def test_beside_one_that_its_proposer_gave_up(self) -> None:
        """It may propose once the other proposer withdrew."""
        other = founding(4, 5, 6, proposal_id="beef")
        seen = with_node(pending(2, 3), node(5), says(record=acknowledged(other)))
        seen = with_node(seen, node(4), says(record=released(other)))
        self.assertIsInstance(self.step(lasting(seen, 3.0)), RecordBootstrap)

    def test_beside_one_who_withdrew_alone(self) -> None:
        """It waits if only one node withdrew, and says what a person can do."""
        other = founding(2, 6, 7, proposal_id="beef", proposer=6)
        seen = with_node(pending(2, 3), node(2), says(record=withdrawn(other)))
        step = self.step(lasting(with_node(seen, node(4), says()), 3.0))
        assert isinstance(step, Wait), step
        self.assertIs(step.code, Code.AGREEING)
        self.assertRegex(step.reason, "n2 .*agreed.* n2, n6, n7")
        self.assertIn("unreachable: n6, n7", step.reason)
        assert step.remedy is not None
        self.assertIn("away on n2", step.remedy)

    def test_beside_one_who_fell_silent(self) -> None:
        """
        It waits for a silent bound node until ``bootstrapTimeout``, and then names it.
        """
        word = LastHeard(
            node_id=disk(4), name=name(4), state=founding(4, 6, 7, proposal_id="beef")
        )
        seen = evolve(pending(2, 3), last_heard=(word,))
        step = self.step(lasting(seen, 1799.9))
        assert isinstance(step, Wait), step
        self.assertRegex(step.reason, "n4 .*agreed.* n4, n6, n7")
        self.assertIn("unreachable: n4, n6, n7", step.reason)
        self.assertIn("restart e2d here", step.remedy or "")
        step = self.step(lasting(seen, 1800.0))
        assert isinstance(step, RecordBootstrap), step
        self.assertEqual(step.silent_peers, (name(4),))
        self.assertIn("any longer for n4", describe(step))

    def test_with_nobody_but_its_founders_to_wait_for(self) -> None:
        """
        While all nodes of the other proposal are heard, there is nothing for a person
        to do.
        """
        other = founding(3, 4, 5, proposal_id="beef")
        seen = pending(2)
        for who in other.node_ids:
            number = int(who, 16)
            seen = with_node(seen, node(number), says(record=acknowledged(other)))
        step = self.step(lasting(seen, 3.0))
        assert isinstance(step, Wait), step
        self.assertIn("n3 has already", step.reason)
        self.assertIsNone(step.remedy)

    def test_alone(self) -> None:
        """A cluster of one is proposed, committed and started in one step."""
        one = evolve(founding(1), lineage="f00d")
        self.assertEqual(
            self.step(PENDING, ALONE),
            StartCluster(name=NAME, peer_url=URL, record=started(one)),
        )

    def test_alone_beside_another_pending(self) -> None:
        """A cluster of one is not founded beside another node."""
        seen = lasting(with_node(PENDING, node(2), says(size=1)), 3600.0, ALONE)
        self.waits(seen, Code.OTHERS, policy=ALONE)
        gone = with_node(PENDING, node(2, gossip_state=GossipState.DEAD), says(size=1))
        self.assertIsInstance(self.step(lasting(gone, 3.0, ALONE), ALONE), StartCluster)

    def test_what_forbids_it(self) -> None:
        """It makes no proposal if `bootstrap_forbidden` returns a reason."""
        self.waits(evolve(pending(2, 3), pause=PAUSE), Code.PAUSED)
        self.waits(pending(2, 3, size=5), Code.DISAGREE)

    def test_without_a_record(self) -> None:
        """It makes none if its own record cannot be read."""
        self.waits(evolve(pending(2, 3), bootstrap_record=None), Code.DATA_NOT_READ)
        self.waits(evolve(pending(2, 3), node_id=None), Code.DATA_NOT_READ)

    def test_strangers(self) -> None:
        """Nodes of another cluster are no candidates, and delay nothing."""
        seen = with_node(pending(2, 3), STRANGER, says())
        self.assertEqual(self.agreed(seen), acknowledged(TRIO))


OFFERED = founding(1, 2, 3)
SECOND = evolve(
    PENDING,
    node_id=disk(2),
    local_name="n2",
    gossip=(node(1), node(2), node(3)),
    reports=(report(1, says(record=acknowledged(OFFERED))), report(3, says())),
)
"""Node 2, to whom node 1 proposes."""

AS_SECOND = evolve(THREE, peer_url=url(2))


class AcknowledgingTests(FoundingTests):
    """A node binds itself to the proposal of another."""

    def offered(self, proposal: BootstrapProposal) -> Observation:
        """Node 1 makes this proposal."""
        return with_node(SECOND, node(1), says(record=acknowledged(proposal)))

    def test_not_founders_that_are_alike(self) -> None:
        """It refuses a proposal in which two nodes share an address or a name."""
        first, second, third = OFFERED.members
        for alike in (
            evolve(third, peer_url=first.peer_url),
            evolve(third, name=first.name),
        ):
            seen = self.offered(evolve(OFFERED, members=(first, second, alike)))
            self.assertNotIsInstance(self.step(seen, AS_SECOND), RecordBootstrap)

    def test_acknowledges(self) -> None:
        """It writes that to disk before any other node hears of it."""
        self.assertEqual(self.agreed(SECOND, AS_SECOND), acknowledged(OFFERED))

    def test_whom_it_did_not_hear(self) -> None:
        """The step names the seeds that it no longer waits for, unless it gives up."""
        unheard = (Address("10.0.0.7", 7980),)
        step = self.step(evolve(SECOND, unreached_seeds=unheard), AS_SECOND)
        assert isinstance(step, RecordBootstrap), step
        self.assertEqual(step.unreached_seeds, unheard)
        bound = recorded(evolve(SECOND, unreached_seeds=unheard), acknowledged(OFFERED))
        gone = with_node(bound, node(1), says(record=released(OFFERED)))
        step = self.step(gone, AS_SECOND)
        assert isinstance(step, RecordBootstrap), step
        self.assertEqual(step.unreached_seeds, ())

    def test_needs_no_view_that_held_still(self) -> None:
        """It does not wait 3 s: the proposer did."""
        seen = with_node(SECOND, node(4), says())
        self.assertEqual(self.agreed(seen, AS_SECOND), acknowledged(OFFERED))

    def test_what_it_does_not_agree_to(self) -> None:
        """It refuses another name, size or generation, or a wrong entry for itself."""
        first, second, third = OFFERED.members
        for wrong in (
            evolve(OFFERED, cluster_name="other"),
            evolve(OFFERED, generation=2),
            evolve(OFFERED, required_size=5),
            evolve(OFFERED, members=(first, second)),
            evolve(OFFERED, members=(first, evolve(second, name="x"), third)),
            evolve(OFFERED, members=(first, evolve(second, peer_url="x"), third)),
        ):
            self.waits(self.offered(wrong), policy=AS_SECOND)

    def test_of_another_than_the_lowest(self) -> None:
        """It refuses a proposal if it hears a lower candidate than the proposer."""
        seen = evolve(
            SECOND,
            node_id=disk(3),
            local_name="n3",
            gossip=(node(1), node(2), node(3)),
            reports=(
                report(1, says()),
                report(2, says(record=acknowledged(founding(2, 3, 4)))),
            ),
        )
        self.waits(seen, policy=evolve(THREE, peer_url=url(3)))

    def test_while_somebody_is_bound_to_another(self) -> None:
        """It refuses while it knows of another proposal."""
        other = founding(3, 4, 5, proposal_id="beef")
        seen = with_node(SECOND, node(3), says(record=acknowledged(other)))
        self.waits(seen, policy=AS_SECOND)

    def test_while_somebody_has_withdrawn_from_another(self) -> None:
        """It refuses while another one is not over, even if a node withdrew."""
        other = founding(4, 5, 6, proposal_id="beef")
        bound = says(record=withdrawn(other))
        self.waits(with_node(SECOND, node(5), bound), policy=AS_SECOND)

    def test_what_forbids_it(self) -> None:
        """It refuses if `bootstrap_forbidden` returns a reason."""
        self.waits(evolve(SECOND, pause=PAUSE), Code.PAUSED, AS_SECOND)
        seen = with_node(SECOND, holder(7), says(DataKind.HOLDS, member_ref(7)))
        self.waits(seen, Code.NOT_INVITED, AS_SECOND)
        policy = evolve(AS_SECOND, store="snapshot.file")
        unclear = evolve(SECOND, store=StoreAnswer(StoreState.UNCLEAR, "403"))
        self.waits(unclear, Code.STORE_UNCLEAR, policy)

    def test_what_forbids_it_later(self) -> None:
        """Once it is bound, it waits for the proposer whatever is forbidden."""
        seen = evolve(recorded(SECOND, acknowledged(OFFERED)), pause=PAUSE)
        self.assertIn("n1 proposed", self.waits(seen, policy=AS_SECOND))

    def test_then_it_waits_for_the_word(self) -> None:
        """It waits for the proposer, and names it."""
        seen = recorded(SECOND, acknowledged(OFFERED))
        self.assertIn("n1 proposed", self.waits(seen, policy=AS_SECOND))

    def test_on_the_word_it_starts(self) -> None:
        """It writes that it starts before it first starts etcd."""
        seen = with_node(
            recorded(SECOND, acknowledged(OFFERED)),
            node(1),
            says(record=committed(OFFERED)),
        )
        self.assertEqual(
            self.step(seen, AS_SECOND),
            StartCluster(
                name=SECOND.local_name, peer_url=url(2), record=started(OFFERED)
            ),
        )


def said(*records: tuple[int, BootstrapRecord]) -> Observation:
    """Node 1 has made a proposal, and the others have these records."""
    observation = recorded(pending(2, 3), acknowledged(TRIO))
    for number, record in records:
        observation = with_node(observation, node(number), says(record=record))
    return observation


ALL = said((2, acknowledged(TRIO)), (3, acknowledged(TRIO)))


class CommittingTests(FoundingTests):
    """The proposer commits."""

    def test_with_all(self) -> None:
        """
        It writes the commit before it starts etcd, so that all nodes start together.
        """
        committed = BootstrapRecord(proposal=TRIO, phase=BootstrapPhase.COMMITTED)
        self.assertEqual(
            self.step(ALL), RecordBootstrap(record=committed, before=acknowledged(TRIO))
        )

    def test_not_before(self) -> None:
        """It waits for the nodes that are not bound, and names them."""
        seen = said((2, acknowledged(TRIO)))
        self.assertIn("agree: n3", self.waits(seen))

    def test_not_while_it_is_forbidden(self) -> None:
        """It does not commit if something forbids a new cluster since the proposal."""
        held = with_node(ALL, holder(7), says(DataKind.HOLDS, member_ref(7)))
        self.waits(held, Code.NOT_INVITED)
        self.waits(evolve(ALL, pause=PAUSE), Code.PAUSED)

    def test_not_beside_another(self) -> None:
        """It does not commit while another proposal is known."""
        other = founding(4, 5, 6, proposal_id="beef")
        for record in (acknowledged(other), withdrawn(other)):
            seen = with_node(ALL, node(5), says(record=record))
            self.assertIn("n5 has already", self.waits(seen))
            self.assertEqual(self.agreed(lasting(seen, 15.0)), released(TRIO))

    def test_once_committed_it_starts(self) -> None:
        """After the commit it starts, whatever it hears: others may have started."""
        seen = recorded(pending(2, 3), committed(TRIO))
        self.assertIsInstance(self.step(seen), StartCluster)
        held = with_node(seen, holder(2), says(DataKind.HOLDS, member_ref(2)))
        self.assertIsInstance(self.step(held), StartCluster)

    def test_once_started_it_starts_again(self) -> None:
        """It starts again until etcd has written data."""
        seen = evolve(
            PENDING, bootstrap_record=started(TRIO), data=NeverWritten(start=TRIO)
        )
        self.assertEqual(
            self.step(seen),
            StartCluster(name=NAME, peer_url=URL, record=started(TRIO)),
        )


class GivingUpTests(FoundingTests):
    """A node gives up a proposal."""

    def test_the_proposer_after_a_while(self) -> None:
        """The proposer gives up after 15 s: a node may be gone."""
        seen = with_gossip_state(said((2, acknowledged(TRIO))), 3, GossipState.DEAD)
        self.waits(lasting(seen, 14.9))
        self.assertEqual(self.agreed(lasting(seen, 15.0)), released(TRIO))

    def test_the_proposer_not_for_the_same_again(self) -> None:
        """It does not if it would make the same proposal again."""
        self.waits(lasting(said((2, acknowledged(TRIO))), 3600.0))

    def test_the_proposer_for_one_at_another_address(self) -> None:
        """It does if a node has another address now."""
        seen = with_node(said(), node(3, peer_url=url(9)), says())
        self.assertEqual(self.agreed(lasting(seen, 15.0)), released(TRIO))

    def test_the_proposer_where_nothing_may_be_founded(self) -> None:
        """It does if a new cluster is forbidden: a bound node is offered no seat."""
        seen = with_node(said(), holder(4), says(DataKind.HOLDS, member_ref(4)))
        self.waits(lasting(seen, 14.9), Code.NOT_INVITED)
        self.assertEqual(self.agreed(lasting(seen, 15.0)), released(TRIO))

    def test_the_proposer_waits_longer_each_time(self) -> None:
        """
        It waits longer each time, since there is room for few proposals on record.
        """
        seen = with_gossip_state(said((2, acknowledged(TRIO))), 3, GossipState.DEAD)
        record = evolve(acknowledged(TRIO), withdrawn=("beef", "cafe"))
        seen = recorded(seen, record)
        self.waits(lasting(seen, 59.9))
        self.assertIsInstance(self.step(lasting(seen, 60.0)), RecordBootstrap)

    def test_the_proposer_for_one_that_withdrew(self) -> None:
        """It gives up at once if a node withdrew."""
        seen = said((2, acknowledged(TRIO)), (3, withdrawn(TRIO)))
        self.assertEqual(self.agreed(seen), released(TRIO))
        never = said((2, acknowledged(TRIO)), (3, released(TRIO)))
        self.assertEqual(self.agreed(never), released(TRIO))

    def test_the_proposer_for_a_lower_one(self) -> None:
        """It gives up at once if a lower candidate appears."""
        late = evolve(
            PENDING,
            node_id=disk(2),
            local_name="n2",
            gossip=(node(1), node(2), node(3), node(4)),
            reports=(report(1, says()), report(3, says()), report(4, says())),
            bootstrap_record=acknowledged(founding(2, 3, 4)),
        )
        self.assertEqual(self.agreed(late, AS_SECOND), released(founding(2, 3, 4)))

    def test_the_proposer_not_for_a_lower_one_that_cannot(self) -> None:
        """It does not if that node is dead."""
        late = evolve(
            PENDING,
            node_id=disk(2),
            local_name="n2",
            gossip=(node(1, gossip_state=GossipState.DEAD), node(2), node(3), node(4)),
            reports=(report(1, says()), report(3, says()), report(4, says())),
            bootstrap_record=acknowledged(founding(2, 3, 4)),
        )
        self.waits(late, policy=AS_SECOND)

    def test_the_proposer_for_a_founder_that_will_not(self) -> None:
        """It gives up at once if a node's disk is not empty any more."""
        seen = with_node(said(), node(3), says(DataKind.NEVER_WRITTEN))
        self.assertEqual(self.agreed(seen), released(TRIO))

    def test_the_proposer_not_for_a_founder_that_is_away(self) -> None:
        """It does not for a node that is dead or silent, and may yet agree."""
        self.waits(
            with_node(
                said(),
                node(3, gossip_state=GossipState.DEAD),
                says(DataKind.NEVER_WRITTEN),
            )
        )
        self.assertIn(
            "to report",
            self.waits(with_node(said(), node(3), says(None)), Code.LISTENING),
        )

    def test_another_after_a_minute_without_the_proposer(self) -> None:
        """Another node withdraws if the proposer was not heard for 60 s."""
        bound = recorded(SECOND, acknowledged(OFFERED))
        seen = with_node(
            bound,
            node(1, gossip_state=GossipState.DEAD),
            says(record=acknowledged(OFFERED)),
        )
        self.waits(lasting(seen, 59.9, AS_SECOND), policy=AS_SECOND)
        self.assertEqual(
            self.agreed(lasting(seen, 60.0, AS_SECOND), AS_SECOND),
            withdrawn(OFFERED),
        )

    def test_another_while_the_proposer_is_heard(self) -> None:
        """It does not while the proposer is heard."""
        bound = recorded(SECOND, acknowledged(OFFERED))
        self.waits(lasting(bound, 3600.0, AS_SECOND), policy=AS_SECOND)

    def test_another_stays_bound(self) -> None:
        """After that it is bound until a majority or the proposer withdrew."""
        seen = recorded(SECOND, withdrawn(OFFERED))
        reason = self.waits(seen, policy=AS_SECOND)
        self.assertIn("for: n1, n3", reason)

    def test_another_is_free_with_a_majority(self) -> None:
        """Then it is free for another proposal or a seat."""
        seen = with_node(
            recorded(SECOND, withdrawn(OFFERED)),
            node(3),
            says(record=withdrawn(OFFERED)),
        )
        self.assertEqual(self.agreed(seen, AS_SECOND), released(OFFERED))


class RefusingTests(FoundingTests):
    """A node is named in a proposal, was never bound, and the proposer is gone."""

    named = evolve(
        SECOND,
        reports=(report(3, says(record=acknowledged(OFFERED))),),
        gossip=(node(2), node(3)),
    )

    def test_after_a_minute_without_the_proposer(self) -> None:
        """It withdraws after 60 s, which may free the bound nodes."""
        self.waits(lasting(self.named, 59.9, AS_SECOND), policy=AS_SECOND)
        seen = lasting(self.named, 60.0, AS_SECOND)
        self.assertEqual(self.agreed(seen, AS_SECOND), released(OFFERED))

    def test_while_the_proposer_is_heard(self) -> None:
        """It does not while the proposer is heard."""
        seen = with_node(self.named, node(1), says(None))
        self.waits(lasting(seen, 3600.0, AS_SECOND), Code.LISTENING, AS_SECOND)

    def test_not_named(self) -> None:
        """It does not if the proposal does not name it."""
        other = founding(1, 3, 4)
        seen = with_node(self.named, node(3), says(record=acknowledged(other)))
        self.waits(lasting(seen, 3600.0, AS_SECOND), policy=AS_SECOND)

    def test_bound_to_another(self) -> None:
        """It stays bound to another proposal."""
        proposed = founding(2, 3, 4, proposal_id="beef")
        other = acknowledged(evolve(proposed, proposer=disk(4)))
        seen = with_node(recorded(self.named, other), node(4), says(record=other))
        seen = lasting(seen, 60.0, AS_SECOND)
        refused = evolve(other, withdrawn=(OFFERED.proposal_id,))
        self.assertEqual(self.agreed(seen, AS_SECOND), refused)

    def test_once(self) -> None:
        """It withdraws once."""
        seen = recorded(self.named, released(OFFERED))
        seen = lasting(seen, 3600.0, AS_SECOND)
        self.assertIn("1 more node", self.waits(seen, policy=AS_SECOND))

    def test_whom_it_ignored(self) -> None:
        """The step names no unreached seeds, since it founds nothing."""
        seen = evolve(self.named, unreached_seeds=(Address("10.0.0.9", 7980),))
        step = self.step(lasting(seen, 3600.0, AS_SECOND), AS_SECOND)
        self.assertRegex(describe(step), "withdraw.* another")


class ConditionsTests(SynchronousTestCase):
    """`bootstrap_conditions`."""

    def test_the_view(self) -> None:
        """The candidates are sorted by id, and include this node."""
        self.assertEqual(
            list(bootstrap_conditions(Situation(pending(3, 2), THREE))),
            [SameCandidates((disk(1), disk(2), disk(3)))],
        )

    def test_bound(self) -> None:
        """The time of a proposal starts when it is on record."""
        self.assertIn(BoundTo("f00d"), bootstrap_conditions(Situation(said(), THREE)))
        seen = recorded(pending(2, 3), started(TRIO))
        self.assertNotIn(BoundTo("f00d"), bootstrap_conditions(Situation(seen, THREE)))

    def test_the_proposer_is_not_heard(self) -> None:
        """A proposer is silent while it is dead or unknown."""
        bound = recorded(SECOND, acknowledged(OFFERED))
        claim = ProposerSilent("f00d")
        self.assertNotIn(claim, bootstrap_conditions(Situation(bound, AS_SECOND)))
        gone = with_node(bound, node(1, gossip_state=GossipState.DEAD))
        self.assertIn(claim, bootstrap_conditions(Situation(gone, AS_SECOND)))
        unknown = evolve(bound, gossip=(node(2), node(3)))
        self.assertIn(claim, bootstrap_conditions(Situation(unknown, AS_SECOND)))

    def test_nothing_known(self) -> None:
        """There are none if the record of this node is not known."""
        self.assertEqual(
            bootstrap_conditions(
                Situation(evolve(PENDING, bootstrap_record=None), THREE)
            ),
            (),
        )
        self.assertEqual(
            bootstrap_conditions(Situation(evolve(PENDING, node_id=None), THREE)), ()
        )


class OverTests(SynchronousTestCase):
    """A majority withdrew from a proposal that was started here."""

    gone = evolve(
        recorded(pending(2, 3), started(TRIO)),
        child=Starting(pid=7, since=NOW),
        data=None,
    )
    ended = with_node(
        with_node(gone, node(2), says(record=withdrawn(TRIO))),
        node(3),
        says(record=released(TRIO)),
    )

    def test_is_abandoned(self) -> None:
        """The etcd is ended, since it never had a quorum."""
        self.assertEqual(withdrawn_bootstrap(Situation(self.ended, THREE)), TRIO)
        self.assertEqual(
            plan(Situation(self.ended, THREE)).steps,
            (AbandonBootstrap(proposal_id="f00d"),),
        )

    def test_not_while_paused(self) -> None:
        """Nothing is done while the node is paused."""
        self.assertEqual(code(evolve(self.ended, pause=PAUSE), THREE), Code.PAUSED)

    def test_who_has_not_said(self) -> None:
        """A node whose record is not known does not count as withdrawn."""
        for said in (None, says(record=None)):
            reports = (report(2, said), report(3, says(record=withdrawn(TRIO))))
            self.assertIsNone(
                withdrawn_bootstrap(
                    Situation(evolve(self.gone, reports=reports), THREE)
                )
            )

    def test_another_clusters_word(self) -> None:
        """Nor does a node of another cluster name."""
        reports = tuple(
            evolve(each, cluster_name="other") for each in self.ended.reports
        )
        self.assertIsNone(
            withdrawn_bootstrap(Situation(evolve(self.ended, reports=reports), THREE))
        )

    def test_who_founded_another_since(self) -> None:
        """A node that founded another cluster since still counts."""
        gone = evolve(self.ended, gossip=(node(2, lineage="0e"), node(3)))
        self.assertEqual(withdrawn_bootstrap(Situation(gone, THREE)), TRIO)

    def test_a_minority_withdrew(self) -> None:
        """A minority is not enough."""
        seen = with_node(self.gone, node(2), says(record=withdrawn(TRIO)))
        self.assertIsNone(withdrawn_bootstrap(Situation(seen, THREE)))

    def test_whoever_founded_another_since(self) -> None:
        """Nodes count even if they have another lineage by now."""
        seen = self.gone
        for each in (2, 3):
            other = node(each, data=member_ref(each), lineage=LINEAGE)
            told = says(DataKind.HOLDS, member_ref(each), record=released(TRIO))
            seen = with_node(seen, other, told)
        self.assertEqual(
            plan(Situation(seen, THREE)).steps, (AbandonBootstrap(proposal_id="f00d"),)
        )

    def test_of_another_name(self) -> None:
        """Reports of nodes with another cluster name do not count."""
        reports = [evolve(each, cluster_name="other") for each in self.ended.reports]
        seen = evolve(self.ended, reports=tuple(reports))
        self.assertIsNone(withdrawn_bootstrap(Situation(seen, THREE)))

    def test_with_quorum(self) -> None:
        """An etcd with a quorum is never ended, whatever is heard."""
        seen = evolve(
            cluster(3),
            bootstrap_record=started(TRIO),
            lineage="f00d",
            gossip=self.ended.gossip,
            reports=self.ended.reports,
        )
        seen = evolve(seen, keys=None)
        self.assertEqual(withdrawn_bootstrap(Situation(seen, THREE)), TRIO)
        self.assertNotIn(
            AbandonBootstrap(proposal_id="f00d"), plan(Situation(seen, THREE)).steps
        )

    def test_of_a_member_that_lived(self) -> None:
        """A member that once had a quorum is started again."""
        seen = evolve(self.ended, had_quorum=True, child=Absent(), data=HOLDS)
        self.assertEqual(
            plan(Situation(seen, THREE)).steps,
            (RestartMember(name=NAME, member_id=member_id(1)),),
        )

    def test_where_e2d_may_not_ask(self) -> None:
        """A refusal by etcd proves a quorum as well."""
        denied = evolve(self.ended, list_denied=True, denied="permission denied")
        self.assertNotIn(
            AbandonBootstrap(proposal_id="f00d"), plan(Situation(denied, THREE)).steps
        )

    def test_not_started(self) -> None:
        """A proposal that was not started here needs no such step."""
        self.assertIsNone(
            withdrawn_bootstrap(
                Situation(recorded(self.ended, acknowledged(TRIO)), THREE)
            )
        )
        self.assertIsNone(
            withdrawn_bootstrap(
                Situation(recorded(self.ended, BootstrapRecord()), THREE)
            )
        )
        self.assertIsNone(
            withdrawn_bootstrap(
                Situation(evolve(self.ended, bootstrap_record=None), THREE)
            )
        )
        self.assertIsNone(
            withdrawn_bootstrap(Situation(evolve(self.ended, node_id=None), THREE))
        )
