"""Tests of `e2d.cluster.bootstrap.preconditions`."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice.problem import Problem
from e2d.cluster.bootstrap.preconditions import (
    bootstrap_forbidden,
    listening_conditions,
)
from e2d.cluster.observation import LastHeard, Observation
from e2d.cluster.peers import data_text
from e2d.cluster.policy import Policy
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt, Wait
from e2d.model import (
    Address,
    BootstrapProposal,
    ClusterID,
    DataKind,
    GossipMember,
    GossipState,
    NameClash,
    NodeName,
    NodeStatus,
    StoreAnswer,
    StoreState,
    UndecodableMeta,
)
from e2d.model.codes import Code
from e2d.model.store import Elsewhere, FoundingClaim
from tests.cluster.builders import (
    ALONE,
    FIVE,
    LINEAGE,
    NAME,
    NOON,
    NOW,
    ORIGINAL,
    PAUSE,
    PENDING,
    SELF,
    STRANGER,
    THREE,
    committed,
    disk,
    founding,
    holder,
    lasting,
    member_ref,
    name,
    node,
    pending,
    released,
    says,
    started,
    url,
    with_node,
)

SEEDED = evolve(ALONE, discovery_keys=("discovery.initialPeers",))
SEEDED_THREE = evolve(THREE, discovery_keys=("discovery.initialPeers",))
OTHER = Address("10.0.0.8", 7980)


def ring(*others: GossipMember) -> Observation:
    """A node that has listened for long, with these others."""
    return evolve(PENDING, gossip=(SELF, *others))


def said_last(said: DataKind | BootstrapProposal | None) -> Observation:
    """Three nodes with empty disks; a fourth one had this state and fell silent."""
    word = LastHeard(node_id=disk(4), name=name(4), state=said)
    return evolve(pending(2, 3), last_heard=(word,))


class PreconditionTests(SynchronousTestCase):
    """Asserts the result of `bootstrap_forbidden`."""

    def asked(self, observation: Observation, policy: Policy) -> Halt | Wait | None:
        """Why a new cluster is forbidden; None if it is not."""
        return bootstrap_forbidden(Situation(observation, policy))

    def refused(
        self, code: Code, observation: Observation, policy: Policy = ALONE
    ) -> str:
        """Assert that it is forbidden, and return the reason."""
        refusal = self.asked(observation, policy)
        assert refusal is not None
        self.assertIs(refusal.code, code)
        return refusal.reason

    def allowed(self, observation: Observation, policy: Policy = ALONE) -> None:
        """Assert that it is not forbidden."""
        self.assertIsNone(self.asked(observation, policy))


class ConfigurationTests(PreconditionTests):
    """The configuration of this node forbids a new cluster."""

    def test_beside_a_store(self) -> None:
        """A store must have said that it is empty."""
        policy = evolve(ALONE, store="snapshot.file")
        self.refused(Code.LISTENING, PENDING, policy)
        unclear = StoreAnswer(StoreState.UNCLEAR, "403")
        said = self.refused(Code.STORE_UNCLEAR, evolve(PENDING, store=unclear), policy)
        self.assertIn("403", said)
        holds = StoreAnswer(StoreState.HOLDS, "2 snapshots")
        said = self.refused(Code.STORE_HOLDS, evolve(PENDING, store=holds), policy)
        self.assertIn("2 snapshots", said)
        self.allowed(evolve(PENDING, store=StoreAnswer(StoreState.EMPTY)), policy)

    def test_beside_a_store_and_a_cluster(self) -> None:
        """A node that can join a live cluster is not told to restore a snapshot."""
        holds = StoreAnswer(StoreState.HOLDS, "2 snapshots")
        stored = evolve(PENDING, store=holds)
        policy = evolve(SEEDED_THREE, store="5d1f0a7b")
        strict = evolve(policy, require_snapshot=True)
        told = says(DataKind.HOLDS, member_ref(2), store="5d1f0a7b")
        seen = with_node(stored, holder(2), told)
        self.refused(Code.NOT_INVITED, seen, policy)
        self.refused(Code.NOT_INVITED, seen, strict)
        young = evolve(stored, listening_since=NOW - 1.0)
        self.assertIn("2 snapshots", self.refused(Code.LISTENING, young, policy))
        self.refused(Code.STORE_HOLDS, stored, policy)
        self.refused(Code.STORE_HOLDS, stored, strict)

    def test_remedy_of_the_store(self) -> None:
        """The halt for a store's error has that error's remedy."""
        unclear = StoreAnswer(StoreState.UNCLEAR, problem=Problem("403", "grant it"))
        policy = evolve(ALONE, store="snapshot.file")
        halt = self.asked(evolve(PENDING, store=unclear), policy)
        self.assertRegex(halt.reason, "403$")
        self.assertRegex(halt.remedy, "^grant it")

    def test_emptied_store(self) -> None:
        """An empty store is not new if its backups are elsewhere, or may be."""
        policy = evolve(SEEDED_THREE, store="5d1f0a7b")
        for code, elsewhere in [
            (Code.STORE_UNCLEAR, Elsewhere(problem=Problem("no answer"))),
            (Code.STORE_EMPTIED, Elsewhere(places=("the copy",), ways=("copy it",))),
        ]:
            seen = evolve(
                PENDING, store=StoreAnswer(StoreState.EMPTY, elsewhere=elsewhere)
            )
            self.refused(code, seen, policy)
        young = evolve(seen, listening_since=NOW - 1.0)
        self.assertIn("in the copy", self.refused(Code.LISTENING, young, policy))

    def test_where_a_snapshot_is_required(self) -> None:
        """With ``recovery.requireSnapshot`` an empty store is not enough."""
        policy = evolve(ALONE, require_snapshot=True, store="snapshot.file")
        self.refused(Code.LISTENING, PENDING, policy)
        halt = self.asked(evolve(PENDING, store=StoreAnswer(StoreState.EMPTY)), policy)
        self.assertIs(halt.code, Code.SNAPSHOT_REQUIRED)
        self.assertRegex(halt.reason, "^the snapshot store is empty")
        self.assertRegex(halt.remedy, "mounted.*snapshot restore.*--new-cluster")

    def test_permit(self) -> None:
        """A permit allows an empty cluster, but outweighs no sign of an earlier one."""
        policy = evolve(ALONE, require_snapshot=True, store="snapshot.file")
        store = StoreAnswer(StoreState.EMPTY, has_permit=True)
        self.allowed(evolve(PENDING, store=store), policy)
        claimed = evolve(store, foundings=(FoundingClaim(number=1, proposal_id="a"),))
        self.refused(Code.STORE_HOLDS, evolve(PENDING, store=claimed), policy)
        emptied = evolve(store, elsewhere=Elsewhere(places=("a copy",), ways=("go",)))
        self.refused(Code.STORE_EMPTIED, evolve(PENDING, store=emptied), policy)
        unmounted = evolve(store, unmounted="not mounted")
        self.refused(Code.STORE_UNCLEAR, evolve(PENDING, store=unmounted), policy)

    def test_required_store_fails(self) -> None:
        """Then the halt has the store's error and its remedy, and no other advice."""
        policy = evolve(ALONE, require_snapshot=True, store="snapshot.file")
        error = Problem("403", "grant it")
        for store, remedy in (
            (StoreAnswer(StoreState.UNCLEAR, problem=error), "grant it"),
            (
                StoreAnswer(StoreState.EMPTY, unmounted="403"),
                "fix the cause of that error",
            ),
            (
                StoreAnswer(StoreState.EMPTY, elsewhere=Elsewhere(problem=error)),
                "grant it",
            ),
        ):
            halt = self.asked(evolve(PENDING, store=store), policy)
            self.assertIs(halt.code, Code.STORE_UNCLEAR)
            self.assertIn("403", halt.reason)
            self.assertEqual(halt.remedy, f"{remedy}; e2d retries")

    def test_who_cannot_be_asked(self) -> None:
        """Discovery that this version does not support may name other nodes."""
        policy = evolve(ALONE, unsupported_discovery=("discovery.type dns",))
        self.refused(Code.MUST_LISTEN_FIRST, PENDING, policy)


class PausedTests(PreconditionTests):
    """A pause forbids a new cluster."""

    def test_this_node(self) -> None:
        """The pause of this node does."""
        self.refused(Code.PAUSED, evolve(PENDING, pause=PAUSE))

    def test_another_node(self) -> None:
        """The pause of another node does, too."""
        seen = with_node(PENDING, node(2), says(paused=True))
        self.assertIn("n2", self.refused(Code.PAUSED, seen, THREE))

    def test_a_dead_node(self) -> None:
        """The pause of a dead node does not."""
        seen = with_node(
            PENDING, node(2, gossip_state=GossipState.DEAD), says(paused=True)
        )
        self.allowed(seen, THREE)

    def test_one_that_is_over(self) -> None:
        """A pause that is over does not."""
        self.allowed(evolve(PENDING, pause=evolve(PAUSE, until_at=NOON)))

    def test_observers_are_born_paused(self) -> None:
        """With ``recovery.observe`` a node is paused until a person resumes it."""
        policy = evolve(ALONE, starts_paused=True)
        self.refused(Code.PAUSED, PENDING, policy)
        self.allowed(evolve(PENDING, pause=evolve(PAUSE, until_at=NOON)), policy)


class ListeningTests(PreconditionTests):
    """Configured seeds and discovery must be heard first."""

    def test_does_not_let_what_else_forbids_it_pass(self) -> None:
        """Other reasons still count after all seeds were heard."""
        self.refused(Code.PAUSED, evolve(PENDING, pause=PAUSE), SEEDED)
        seen = evolve(PENDING, gossip=None)
        self.refused(Code.LISTENING, seen, SEEDED)

    def test_alone(self) -> None:
        """A node without seeds and discovery waits for none."""
        self.allowed(evolve(PENDING, gossip=None, listening_since=None))

    def test_heard_all_seeds(self) -> None:
        """It may found a cluster once all seeds were heard."""
        self.allowed(PENDING, SEEDED)
        self.allowed(ring(STRANGER), SEEDED)

    def test_listens_first(self) -> None:
        """A cluster of one waits a while for news from the seeds."""
        just = evolve(PENDING, listening_since=NOW - 14.9)
        self.assertIn("15 s", self.refused(Code.LISTENING, just, SEEDED))
        self.allowed(evolve(PENDING, listening_since=NOW - 15.0), SEEDED)

    def test_several_need_not(self) -> None:
        """A larger cluster does not, since its nodes wait for each other."""
        just = evolve(PENDING, listening_since=NOW - 1.0)
        self.allowed(just, SEEDED_THREE)

    def test_does_not_gossip(self) -> None:
        """A node that cannot gossip waits, and says why it cannot."""
        deaf = evolve(
            PENDING, gossip=None, listening_since=None, ring_problem="7980 is taken"
        )
        self.assertIn("7980", self.refused(Code.LISTENING, deaf, SEEDED))
        silent = evolve(PENDING, listening_since=None)
        self.assertIn("gossip ring yet", self.refused(Code.LISTENING, silent, SEEDED))

    def test_a_silent_seed(self) -> None:
        """A seed that does not answer is waited for and named."""
        silent = evolve(PENDING, unreached_seeds=(Address("10.0.0.7", 7980),))
        reason = self.refused(Code.LISTENING, silent, SEEDED)
        self.assertIn("10.0.0.7:7980", reason)

    def test_a_silent_seed_is_waited_for_by_one_for_ever(self) -> None:
        """A cluster of one waits for it without end."""
        silent = evolve(
            PENDING, unreached_seeds=(Address("10.0.0.7", 7980),), listening_since=0.0
        )
        self.refused(Code.LISTENING, silent, SEEDED)

    def test_a_silent_seed_is_waited_for_by_several_for_a_while(self) -> None:
        """A larger cluster waits until ``bootstrapTimeout``."""
        silent = evolve(PENDING, unreached_seeds=(OTHER,), listening_since=0.0)
        self.refused(Code.LISTENING, silent, SEEDED_THREE)
        self.refused(Code.LISTENING, lasting(silent, 1799.9), SEEDED_THREE)
        self.allowed(lasting(silent, 1800.0), SEEDED_THREE)
        self.refused(Code.LISTENING, lasting(silent, 1800.0), SEEDED)

    def test_each_silent_seed_is_waited_for(self) -> None:
        """The time of each seed counts for itself, without a gap."""
        first = lasting(
            evolve(PENDING, unreached_seeds=(OTHER,), listening_since=0.0), 1800.0
        )
        second = Address("10.0.0.9", 7980)
        both = evolve(first, unreached_seeds=(OTHER, second))
        reason = self.refused(Code.LISTENING, both, SEEDED_THREE)
        self.assertNotIn("10.0.0.8", reason)
        self.assertIn("10.0.0.9", reason)

    def test_nobody_is_silent_to_the_deaf(self) -> None:
        """A node that does not gossip times no seed."""
        for deaf in (
            evolve(
                PENDING,
                unreached_seeds=(OTHER,),
                failed_discovery=(Problem("dns"),),
                gossip=None,
            ),
            evolve(
                PENDING,
                unreached_seeds=(OTHER,),
                failed_discovery=(Problem("dns"),),
                listening_since=None,
            ),
        ):
            self.assertEqual(list(listening_conditions(deaf)), [])

    def test_discovery_is_waited_for_by_several_for_a_while(self) -> None:
        """Discovery that fails is waited for until ``bootstrapTimeout``, too."""
        failing = evolve(
            PENDING, failed_discovery=(Problem("dns: no answer"),), listening_since=0.0
        )
        self.refused(Code.LISTENING, failing, SEEDED_THREE)
        self.refused(Code.LISTENING, lasting(failing, 1799.9), SEEDED_THREE)
        self.allowed(lasting(failing, 1800.0), SEEDED_THREE)
        self.refused(Code.LISTENING, lasting(failing, 1800.0), SEEDED)

    def test_a_seed_that_is_met(self) -> None:
        """A seed counts as unreached although a node claims its address."""
        met = with_node(PENDING, node(2), says())
        self.allowed(met, SEEDED_THREE)
        said = evolve(met, unreached_seeds=(Address("10.0.0.2", 7980),))
        self.refused(Code.LISTENING, said, SEEDED_THREE)

    def test_discovery_that_cannot_tell(self) -> None:
        """Discovery that fails does not count as empty."""
        failing = evolve(
            PENDING,
            failed_discovery=(Problem("the file /etc/peers: it does not exist"),),
        )
        reason = self.refused(Code.LISTENING, failing, SEEDED)
        self.assertIn("/etc/peers", reason)


class OthersTests(PreconditionTests):
    """The other nodes of this cluster forbid a new one."""

    def test_empty(self) -> None:
        """They do not if all of them are empty and always were."""
        self.allowed(pending(2, 3), THREE)

    def test_holders(self) -> None:
        """A node with data does, dead or alive."""
        for gossip_state in GossipState:
            seen = with_node(
                PENDING,
                evolve(holder(2), gossip_state=gossip_state),
                says(DataKind.HOLDS, member_ref(2)),
            )
            reason = self.refused(Code.NOT_INVITED, seen, THREE)
            self.assertIn(f"n2 ({gossip_state.value})", reason)

    def test_all_seats_are_taken(self) -> None:
        """If the cluster is complete, this node is a spare."""
        seen = PENDING
        for number in (2, 3):
            seen = with_node(seen, holder(number), says(DataKind.HOLDS))
        self.assertIn("n2", self.refused(Code.NOT_INVITED, seen, THREE))
        seen = with_node(seen, holder(4), says(DataKind.HOLDS))
        reason = self.refused(Code.NO_SEAT, seen, THREE)
        self.assertIn("(requiredClusterSize is 3): n2, n3, n4;", reason)
        self.refused(Code.NOT_INVITED, seen, evolve(THREE, spares=1))
        self.refused(Code.NOT_INVITED, seen, FIVE)
        self.refused(Code.NO_SEAT, seen, ALONE)

    def test_a_seat_may_be_free(self) -> None:
        """
        It waits for a seat if a member is down, or another node wants a larger size.
        """
        seen = PENDING
        for number in (2, 3, 4):
            seen = with_node(seen, holder(number), says(DataKind.HOLDS))
        down = evolve(holder(4), gossip_state=GossipState.DEAD)
        failed = holder(4, state=NodeStatus.FAILED)
        for other in (down, failed):
            found = with_node(seen, other, says(DataKind.HOLDS))
            self.refused(Code.NOT_INVITED, found, THREE)
        grows = with_node(seen, holder(4), says(DataKind.HOLDS, size=5))
        self.refused(Code.NOT_INVITED, grows, THREE)

    def test_a_holder_by_its_digest_alone(self) -> None:
        """The metadata of a node with data is enough."""
        self.refused(Code.NOT_INVITED, ring(holder(2)), THREE)

    def test_a_holder_by_its_word_alone(self) -> None:
        """So is its state."""
        seen = with_node(PENDING, node(2), says(DataKind.HOLDS))
        self.refused(Code.NOT_INVITED, seen, THREE)

    def test_holders_that_were_heard_once(self) -> None:
        """A node with data still counts after it fell silent."""
        seen = evolve(pending(2, 3), data_holders=(NodeName("n9"),))
        self.assertIn("n9", self.refused(Code.NOT_INVITED, seen, THREE))

    def test_more_holders_than_a_line_has(self) -> None:
        """The message names the first nodes and counts the others."""
        seen = pending()
        for number in range(20, 30):
            seen = with_node(seen, holder(number))
        reason = self.refused(Code.NO_SEAT, seen, THREE)
        self.assertIn("n27 and 2 more", reason)

    def test_one_that_is_about_to_be(self) -> None:
        """A node that took a seat or knows of a commit counts, dead or alive."""
        trio = founding(4, 5, 6, proposal_id="beef")
        for said in (
            says(DataKind.NEVER_WRITTEN, member_ref(4)),
            says(DataKind.NEVER_WRITTEN, record=started(trio)),
            says(record=committed(trio)),
        ):
            for gossip_state in (GossipState.ALIVE, GossipState.DEAD):
                seen = with_node(
                    pending(2, 3), node(4, gossip_state=gossip_state), said
                )
                reason = self.refused(Code.NOT_INVITED, seen, THREE)
                self.assertRegex(reason, "not started.* n4 ")

    def test_one_that_will_never_be(self) -> None:
        """It does not count if a majority withdrew."""
        trio = founding(2, 3, 4, proposal_id="beef")
        seen = pending(2, 3)
        for free in (2, 3):
            seen = with_node(seen, node(free), says(record=released(trio)))
        dead = says(DataKind.NEVER_WRITTEN, record=started(trio))
        self.allowed(
            with_node(seen, node(4, gossip_state=GossipState.DEAD), dead), THREE
        )

    def test_hearsay(self) -> None:
        """The report of a node about data holders counts, also after it fell silent."""
        seen = evolve(pending(2, 3), reported_holders={name(2): (name(9),)})
        reason = self.refused(Code.NOT_INVITED, seen, THREE)
        self.assertRegex(reason, "n2 reports.* n9")

    def test_alone(self) -> None:
        """A cluster of one is not founded beside another node of its name."""
        self.allowed(PENDING)
        for gossip_state in (GossipState.ALIVE, GossipState.SUSPECT):
            seen = with_node(PENDING, node(2, gossip_state=gossip_state), says(size=1))
            self.assertIn("n2", self.refused(Code.OTHERS, seen))

    def test_not_alone_before(self) -> None:
        """Nor is it if such a node was heard once."""
        seen = evolve(PENDING, peers_ever_heard=(name(2),))
        reason = self.refused(Code.OTHERS, seen)
        self.assertIn("unreachable", reason)
        self.assertIn("n2", reason)
        self.allowed(evolve(pending(2, 3), peers_ever_heard=(name(2), name(3))), THREE)

    def test_a_copy_of_this_disk(self) -> None:
        """A copy of this disk forbids a new cluster."""
        copy = evolve(node(1, called=name(7)), address=OTHER)
        for policy in (ALONE, THREE):
            seen = evolve(pending(2, 3, size=policy.required_size))
            seen = evolve(seen, gossip=(*(seen.gossip or ()), copy))
            refusal = self.asked(seen, policy)
            assert isinstance(refusal, Halt)
            self.assertIs(refusal.code, Code.CLONE)
            self.assertIn("n7 (alive)", refusal.reason)

    def test_what_is_left_of_an_earlier_name(self) -> None:
        """An earlier name of this node is no copy."""
        earlier = node(1, called=name(7))
        seen = evolve(pending(2, 3), gossip=(*(pending(2, 3).gossip or ()), earlier))
        self.allowed(seen, THREE)

    def test_unclear(self) -> None:
        """Missing or unreadable data calls a person, and the message names the node."""
        for kind in (
            DataKind.MISSING,
            DataKind.LONG_MISSING,
            DataKind.UNREADABLE,
            DataKind.LOST,
        ):
            seen = with_node(PENDING, node(2), says(kind))
            refusal = self.asked(seen, THREE)
            assert isinstance(refusal, Halt)
            self.assertIs(refusal.code, Code.DATA_UNCLEAR)
            self.assertIn(f"n2 ({data_text(kind)}, alive)", refusal.reason)

    def test_unclear_and_gone(self) -> None:
        """So it does after the node fell silent."""
        for gossip_state in (GossipState.DEAD, GossipState.LEFT):
            seen = with_node(
                pending(2, 3),
                node(4, gossip_state=gossip_state),
                says(DataKind.UNREADABLE),
            )
            self.refused(Code.DATA_UNCLEAR, seen, THREE)

    def test_a_swap(self) -> None:
        """A swap of directories is waited for."""
        seen = with_node(pending(2, 3), node(4), says(DataKind.SWAPPING))
        self.assertIn("n4", self.refused(Code.LISTENING, seen, THREE))

    def test_never_written(self) -> None:
        """A node that never wrote data forbids nothing."""
        seen = with_node(PENDING, node(2), says(DataKind.NEVER_WRITTEN))
        self.allowed(seen, THREE)

    def test_two_lineages(self) -> None:
        """Data of two clusters calls a person."""
        first = with_node(PENDING, holder(2), says(DataKind.HOLDS, member_ref(2)))
        other = member_ref(3, ClusterID(0xC2))
        seen = with_node(first, node(3, data=other), says(DataKind.HOLDS, other))
        refusal = self.asked(seen, THREE)
        assert isinstance(refusal, Halt)
        self.assertIs(refusal.code, Code.TWO_LINEAGES)

    def test_who_has_not_said(self) -> None:
        """A node whose disk is not known is waited for and named."""
        silent = self.refused(Code.LISTENING, ring(node(2)), THREE)
        self.assertIn("n2 (alive)", silent)
        seen = with_node(PENDING, node(2), says(None))
        self.refused(Code.LISTENING, seen, THREE)

    def test_who_has_not_said_beside_a_cluster_of_one(self) -> None:
        """A cluster of one gives another reason: it is founded beside no node."""
        self.assertIn("n2 (alive)", self.refused(Code.OTHERS, ring(node(2))))

    def test_who_has_not_said_and_is_dead(self) -> None:
        """A node that died before it reported its disk delays nothing."""
        self.allowed(ring(node(2, gossip_state=GossipState.DEAD)), THREE)

    def test_somebody_unreadable(self) -> None:
        """A node that cannot be decoded may be of this cluster."""
        newer = evolve(node(2), meta=UndecodableMeta(reason="in format 9"))
        self.refused(Code.OTHERS, ring(newer))
        self.refused(Code.OTHERS, ring(evolve(newer, meta=None)))
        self.refused(Code.OTHERS, ring(evolve(newer, gossip_state=GossipState.DEAD)))

    def test_somebody_unreadable_that_left(self) -> None:
        """It does not count after it left."""
        newer = evolve(node(2), meta=None, gossip_state=GossipState.LEFT)
        self.allowed(ring(newer))

    def test_another_cluster(self) -> None:
        """Nodes of another cluster do not count."""
        self.allowed(ring(STRANGER))
        self.allowed(ring(node(9, cluster="other", data=member_ref(9))))

    def test_another_lineage(self) -> None:
        """For a node without a lineage, all lineages of its cluster name count."""
        self.refused(
            Code.NOT_INVITED, ring(node(9, lineage=LINEAGE, data=member_ref(9)))
        )

    def test_originals_have_a_reason_of_their_own(self) -> None:
        """With ``gossip.compat`` the message names originals."""
        self.allowed(ring(ORIGINAL), evolve(ALONE, allows_originals=True))
        known = evolve(ring(ORIGINAL), undecodable_nodes=(ORIGINAL.name,))
        self.allowed(known, evolve(ALONE, allows_originals=True))
        self.refused(Code.OTHERS, ring(ORIGINAL))
        self.refused(Code.OTHERS, evolve(PENDING, undecodable_nodes=(ORIGINAL.name,)))

    def test_originals_that_were_heard_once(self) -> None:
        """Originals still count after they fell silent."""
        seen = evolve(pending(2, 3), undecodable_nodes=(ORIGINAL.name,))
        compatible = evolve(THREE, allows_originals=True)
        self.assertIn("old", self.refused(Code.ORIGINALS, seen, compatible))

    def test_unreadable_ones_that_were_heard_once(self) -> None:
        """So do nodes that could not be decoded, perhaps of a newer version."""
        seen = evolve(pending(2, 3), undecodable_nodes=(NodeName("newer"),))
        refusal = self.asked(seen, THREE)
        assert refusal is not None
        self.assertIn("newer", self.refused(Code.OTHERS, seen, THREE))
        self.assertIn("restart e2d here", refusal.remedy or "")
        self.assertIn("newer", self.refused(Code.OTHERS, lasting(seen, 9e9), THREE))

    def test_unclear_ones_that_were_heard_once(self) -> None:
        """So do nodes with unclear data, which may be switched off for a repair."""
        for kind in (
            DataKind.MISSING,
            DataKind.LONG_MISSING,
            DataKind.UNREADABLE,
            DataKind.SWAPPING,
        ):
            seen = said_last(kind)
            refusal = self.asked(lasting(seen, 9e9), THREE)
            assert isinstance(refusal, Halt), refusal
            self.assertIs(refusal.code, Code.DATA_UNCLEAR)
            self.assertIn(f"n4 ({data_text(kind)})", refusal.reason)
            self.assertIn("restart e2d here", refusal.remedy or "")

    def test_who_fell_silent_before_it_said_anything(self) -> None:
        """
        A node that fell silent before it reported its disk is waited for like a seed.
        """
        seen = said_last(None)
        self.assertIn("n4", self.refused(Code.LISTENING, seen, THREE))
        self.refused(Code.LISTENING, lasting(seen, 1799.9), THREE)
        self.allowed(lasting(seen, 1800.0), THREE)

    def test_who_is_bound_is_not_for_these_rules(self) -> None:
        """
        A bound node is left to `rival_proposal`, or no node could join its proposal.
        """
        self.allowed(said_last(founding(2, 3, 4)), THREE)


class DisagreementTests(PreconditionTests):
    """Candidates are configured differently."""

    def test_another_size(self) -> None:
        """The message names both sizes."""
        seen = with_node(PENDING, node(2), says(size=5))
        reason = self.refused(Code.DISAGREE, seen, THREE)
        self.assertRegex(reason, "n2 .*requiredClusterSize 5.* 3")

    def test_another_store(self) -> None:
        """Their snapshot stores must be the same."""
        seen = with_node(PENDING, node(2), says(store="s3"))
        self.assertIn("n2", self.refused(Code.DISAGREE, seen, THREE))

    def test_of_who_does_not_found(self) -> None:
        """The configuration of dead nodes, or of those with data, does not matter."""
        for other in (node(2, gossip_state=GossipState.DEAD), node(2)):
            kind = (
                DataKind.NEVER_WRITTEN
                if other.gossip_state is GossipState.ALIVE
                else DataKind.EMPTY
            )
            seen = with_node(PENDING, other, says(kind, size=5, store="s3"))
            self.allowed(seen, THREE)

    def test_one_address(self) -> None:
        """Two candidates must not have one peer URL."""
        mine = with_node(PENDING, node(2, peer_url=url(1)), says())
        reason = self.refused(Code.ADDRESS_TAKEN, mine, THREE)
        self.assertIn("n2 and n1 both have the peer address", reason)
        theirs = with_node(pending(2), node(3, peer_url=url(2)), says())
        reason = self.refused(Code.ADDRESS_TAKEN, theirs, THREE)
        self.assertIn("n3 and n2 both", reason)

    def test_an_earlier_name(self) -> None:
        """An earlier name of a candidate is waited for, and calls no person."""
        other = pending(2).gossip or ()
        earlier = node(2, called=name(7))
        seen = evolve(pending(2), gossip=(*other, earlier))
        refusal = self.asked(seen, THREE)
        assert isinstance(refusal, Wait)
        self.assertIs(refusal.code, Code.LISTENING)
        self.assertIsNone(refusal.remedy)
        self.assertIn("n2 and n7 are the same node", refusal.reason)
        gone = evolve(earlier, gossip_state=GossipState.DEAD)
        self.allowed(evolve(seen, gossip=(*other, gone)), THREE)

    def test_an_earlier_name_beside_one_address(self) -> None:
        """A reason that calls a person comes first."""
        seen = with_node(pending(2), node(3, peer_url=url(2)), says())
        seen = evolve(seen, gossip=(*(seen.gossip or ()), node(2, called=name(7))))
        self.assertIn("n3 and n2", self.refused(Code.ADDRESS_TAKEN, seen, THREE))

    def test_copies_of_another(self) -> None:
        """Two candidates with one disk id at two addresses are copies."""
        copy = evolve(node(2, called=name(7)), address=OTHER)
        seen = evolve(pending(2), gossip=(*(pending(2).gossip or ()), copy))
        self.assertIn("n2 and n7 have the same", self.refused(Code.CLONE, seen, THREE))

    def test_one_address_with_somebody_dead(self) -> None:
        """A dead node may have had the same peer URL."""
        seen = with_node(
            pending(2), node(3, gossip_state=GossipState.DEAD, peer_url=url(2)), says()
        )
        self.allowed(seen, THREE)


class NamesTests(PreconditionTests):
    """Two nodes have one name in the ring."""

    def test_taken(self) -> None:
        """Nothing is founded while another node has the name of this one."""
        for held, claimed in ((SELF.address, OTHER), (OTHER, SELF.address)):
            clash = NameClash(
                name=NAME, held=held, claimed=claimed, ours=True, last=NOW
            )
            reason = self.refused(Code.NAME_TAKEN, evolve(PENDING, clashes=(clash,)))
            self.assertIn("10.0.0.8:7980", reason)

    def test_moved(self) -> None:
        """A node that may only have moved waits too, but names no second node."""
        clash = NameClash(
            name=NAME, held=SELF.address, claimed=OTHER, ours=True, last=SELF.since
        )
        seen = evolve(PENDING, gossip=(SELF, STRANGER), clashes=(clash,))
        self.assertIn("was also seen at", self.refused(Code.NAME_TAKEN, seen))
        seen = evolve(seen, clashes=(evolve(clash, overlap_seconds=30.0),))
        self.assertIn("uses this node's name", self.refused(Code.NAME_TAKEN, seen))

    def test_of_others(self) -> None:
        """A name clash of two other nodes does not matter."""
        clash = NameClash(
            name=STRANGER.name,
            held=STRANGER.address,
            claimed=OTHER,
            ours=False,
            last=NOW,
        )
        self.allowed(evolve(PENDING, clashes=(clash,)))
