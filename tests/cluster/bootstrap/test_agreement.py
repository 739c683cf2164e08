"""Tests of `e2d.cluster.bootstrap.agreement`."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.bootstrap.agreement import BootstrapRules
from e2d.model import BootstrapPhase, BootstrapProposal, BootstrapRecord
from tests.cluster.builders import (
    acknowledged,
    committed,
    disk,
    founding,
    released,
    started,
    withdrawn,
)

TRIO = founding(1, 2, 3)
OTHER = founding(2, 3, 4, proposal_id="beef")
NOTHING = BootstrapRecord()


class AgreementTests(SynchronousTestCase):
    """Asserts the next record of a node."""

    def after(
        self,
        me: int,
        record: BootstrapRecord,
        voices: dict[int, BootstrapRecord] | None = None,
        *,
        proposal: BootstrapProposal | None = None,
        give_up: bool = False,
        refused: BootstrapProposal | None = None,
        may_bind: bool = True,
        may_commit: bool = True,
    ) -> BootstrapRecord:
        """The next record of a node after it has heard others."""
        rules = BootstrapRules(
            node_id=disk(me), may_bind=lambda _: may_bind, may_commit=may_commit
        )
        heard = {disk(number): said for number, said in (voices or {}).items()}
        return rules.advance(
            record, heard, proposal=proposal, give_up=give_up, refused=refused
        )


class BindingTests(AgreementTests):
    """A node binds itself to one proposal at a time."""

    def test_proposes(self) -> None:
        """A proposer is bound to its own proposal."""
        self.assertEqual(self.after(1, NOTHING, proposal=TRIO), acknowledged(TRIO))

    def test_acknowledges(self) -> None:
        """
        A node binds itself to a proposal that names its disk, once its proposer is
        bound.
        """
        self.assertEqual(
            self.after(2, NOTHING, {1: acknowledged(TRIO)}), acknowledged(TRIO)
        )

    def test_on_the_proposers_word_only(self) -> None:
        """The record of another node is not enough: the proposal may be over."""
        self.assertEqual(self.after(2, NOTHING, {3: acknowledged(TRIO)}), NOTHING)

    def test_not_where_it_is_not_named(self) -> None:
        """It does not bind itself to a proposal that does not name its disk."""
        self.assertEqual(self.after(4, NOTHING, {1: acknowledged(TRIO)}), NOTHING)

    def test_not_by_name(self) -> None:
        """A node that lost its disk has another id, and is not named any more."""
        self.assertEqual(self.after(7, NOTHING, {1: acknowledged(TRIO)}), NOTHING)

    def test_not_what_it_may_not(self) -> None:
        """It does not bind itself if ``may_bind`` refuses."""
        self.assertEqual(
            self.after(2, NOTHING, {1: acknowledged(TRIO)}, may_bind=False), NOTHING
        )

    def test_not_what_its_proposer_withdrew(self) -> None:
        """It does not bind itself to a withdrawn proposal."""
        self.assertEqual(self.after(2, NOTHING, {1: withdrawn(TRIO)}), NOTHING)

    def test_never_twice(self) -> None:
        """It never binds itself again to one from which it withdrew."""
        record = released(TRIO)
        self.assertEqual(self.after(2, record, {1: acknowledged(TRIO)}), record)
        self.assertEqual(self.after(1, record, proposal=TRIO), record)

    def test_one_at_a_time(self) -> None:
        """A bound node binds itself to no other proposal."""
        record = acknowledged(TRIO)
        self.assertEqual(
            self.after(2, record, {4: acknowledged(founding(4, 2, 3))}), record
        )

    def test_the_lowest_of_two(self) -> None:
        """Of two proposals all nodes choose the same."""
        heard = {2: acknowledged(OTHER), 1: acknowledged(TRIO)}
        self.assertEqual(self.after(3, NOTHING, heard), acknowledged(TRIO))

    def test_anothers_before_its_own(self) -> None:
        """A node that is named in a proposal makes none of its own."""
        mine = founding(2, 3, 4, proposal_id="aaaa")
        self.assertEqual(
            self.after(2, NOTHING, {1: acknowledged(TRIO)}, proposal=mine),
            acknowledged(TRIO),
        )


class CommittingTests(AgreementTests):
    """The proposer commits when all nodes are bound."""

    ALL = {2: acknowledged(TRIO), 3: acknowledged(TRIO)}

    def test_the_proposer_commits(self) -> None:
        """It commits when it has heard that from all."""
        self.assertEqual(self.after(1, acknowledged(TRIO), self.ALL), committed(TRIO))

    def test_not_with_one_missing(self) -> None:
        """It does not commit if one is missing."""
        self.assertEqual(
            self.after(1, acknowledged(TRIO), {2: acknowledged(TRIO)}),
            acknowledged(TRIO),
        )

    def test_not_with_one_that_withdrew(self) -> None:
        """It does not commit if one withdrew."""
        heard = {2: acknowledged(TRIO), 3: withdrawn(TRIO)}
        self.assertEqual(self.after(1, acknowledged(TRIO), heard), acknowledged(TRIO))

    def test_not_with_one_that_is_bound_to_another(self) -> None:
        """The others must be bound to exactly this proposal."""
        for other in (OTHER, evolve(TRIO, lineage="x")):
            heard = {2: acknowledged(TRIO), 3: acknowledged(other)}
            self.assertEqual(
                self.after(1, acknowledged(TRIO), heard), acknowledged(TRIO)
            )

    def test_nobody_else_counts(self) -> None:
        """No other node commits."""
        heard = {1: acknowledged(TRIO), 3: acknowledged(TRIO)}
        self.assertEqual(self.after(2, acknowledged(TRIO), heard), acknowledged(TRIO))

    def test_not_while_it_may_not(self) -> None:
        """It does not commit if ``may_commit`` is false."""
        self.assertEqual(
            self.after(1, acknowledged(TRIO), self.ALL, may_commit=False),
            acknowledged(TRIO),
        )

    def test_not_after_it_gave_up(self) -> None:
        """It does not commit after it withdrew."""
        record = released(TRIO)
        self.assertEqual(self.after(1, record, self.ALL), record)


class StartingTests(AgreementTests):
    """A node starts etcd once the proposer has committed."""

    def test_the_proposer(self) -> None:
        """The proposer starts after its own commit."""
        self.assertEqual(self.after(1, committed(TRIO)), started(TRIO))

    def test_who_hears_it(self) -> None:
        """A bound node starts when it hears of the commit from the proposer."""
        self.assertEqual(
            self.after(2, acknowledged(TRIO), {1: committed(TRIO)}), started(TRIO)
        )

    def test_who_hears_it_from_another(self) -> None:
        """It may hear of the commit from another node that is named."""
        self.assertEqual(
            self.after(2, acknowledged(TRIO), {3: started(TRIO)}), started(TRIO)
        )

    def test_not_who_withdrew(self) -> None:
        """A node that withdrew never starts."""
        self.assertEqual(
            self.after(2, withdrawn(TRIO), {1: committed(TRIO)}), withdrawn(TRIO)
        )

    def test_not_from_who_is_not_named(self) -> None:
        """The record of a node that is not named does not count."""
        self.assertEqual(
            self.after(2, acknowledged(TRIO), {9: started(TRIO)}), acknowledged(TRIO)
        )

    def test_not_of_another(self) -> None:
        """A commit of another proposal does not count."""
        self.assertEqual(
            self.after(2, acknowledged(TRIO), {3: started(OTHER)}), acknowledged(TRIO)
        )

    def test_who_started_has_started(self) -> None:
        """A node that has started stays so until the proposal is over."""
        self.assertEqual(
            self.after(2, started(TRIO), {1: acknowledged(TRIO)}, give_up=True),
            started(TRIO),
        )


class WithdrawingTests(AgreementTests):
    """Nodes withdraw from a proposal, which is over once a majority has."""

    def test_the_proposer(self) -> None:
        """A proposer that has not committed withdraws and is free at once."""
        self.assertEqual(
            self.after(1, acknowledged(TRIO), give_up=True), released(TRIO)
        )

    def test_the_proposer_that_committed(self) -> None:
        """A proposer that committed never withdraws: a node may have started."""
        self.assertEqual(self.after(1, committed(TRIO), give_up=True), started(TRIO))

    def test_another(self) -> None:
        """Another node withdraws and stays bound."""
        self.assertEqual(
            self.after(2, acknowledged(TRIO), give_up=True), withdrawn(TRIO)
        )
        self.assertEqual(self.after(2, withdrawn(TRIO)), withdrawn(TRIO))
        self.assertEqual(self.after(2, withdrawn(TRIO), give_up=True), withdrawn(TRIO))

    def test_another_that_hears_the_word_at_last(self) -> None:
        """A node that hears of the commit starts, even if it was about to give up."""
        self.assertEqual(
            self.after(2, acknowledged(TRIO), {1: committed(TRIO)}, give_up=True),
            started(TRIO),
        )

    def test_free_with_a_majority(self) -> None:
        """A node is free once a majority, itself included, withdrew."""
        self.assertEqual(
            self.after(2, withdrawn(TRIO), {3: withdrawn(TRIO)}), released(TRIO)
        )

    def test_free_with_a_majority_of_others(self) -> None:
        """It is free without having withdrawn itself if a majority of others did."""
        heard = {2: withdrawn(TRIO), 3: released(TRIO)}
        self.assertEqual(self.after(1, acknowledged(TRIO), heard), released(TRIO))

    def test_not_free_with_two_of_four(self) -> None:
        """Half of the nodes is no majority."""
        four = founding(1, 2, 3, 4)
        heard = {3: withdrawn(four)}
        self.assertEqual(self.after(2, withdrawn(four), heard), withdrawn(four))

    def test_free_with_the_proposer(self) -> None:
        """It is free if the proposer withdrew, which then never commits."""
        self.assertEqual(
            self.after(2, acknowledged(TRIO), {1: released(TRIO)}), released(TRIO)
        )

    def test_who_is_not_named_does_not_count(self) -> None:
        """Nodes that are not named do not count."""
        heard = {8: withdrawn(TRIO), 9: withdrawn(TRIO)}
        self.assertEqual(self.after(2, acknowledged(TRIO), heard), acknowledged(TRIO))

    def test_who_started_what_a_majority_withdrew(self) -> None:
        """
        A node that started for such a proposal is free as well: it never had a quorum.
        """
        heard = {2: withdrawn(TRIO), 3: withdrawn(TRIO)}
        self.assertEqual(self.after(1, started(TRIO), heard), released(TRIO))

    def test_keeps_what_it_withdrew_before(self) -> None:
        """All withdrawn proposals stay on record."""
        record = evolve(acknowledged(TRIO), withdrawn=("beef",))
        self.assertEqual(
            self.after(1, record, give_up=True).withdrawn, ("beef", "f00d")
        )


class AdvanceFullyTests(SynchronousTestCase):
    """`BootstrapRules.advance_fully`."""

    def settled(
        self,
        me: int,
        record: BootstrapRecord,
        voices: dict[int, BootstrapRecord],
        *,
        proposal: BootstrapProposal | None = None,
        give_up: bool = False,
    ) -> BootstrapRecord:
        """The last record."""
        rules = BootstrapRules(node_id=disk(me), may_bind=lambda _: True)
        heard = {disk(number): said for number, said in voices.items()}
        return rules.advance_fully(record, heard, proposal=proposal, give_up=give_up)

    def test_a_cluster_of_one(self) -> None:
        """A single node proposes, commits and starts at once."""
        one = founding(1)
        self.assertEqual(self.settled(1, NOTHING, {}, proposal=one), started(one))

    def test_the_last_word(self) -> None:
        """A proposer starts when it hears of the last node."""
        heard = {2: acknowledged(TRIO), 3: acknowledged(TRIO)}
        self.assertEqual(self.settled(1, acknowledged(TRIO), heard), started(TRIO))

    def test_gives_up_once(self) -> None:
        """A node that gives up one proposal does not give up the next."""
        self.assertEqual(
            self.settled(
                1,
                acknowledged(TRIO),
                {},
                proposal=founding(1, 4, 5, proposal_id="cafe"),
                give_up=True,
            ),
            released(TRIO),
        )

    def test_refuses_once(self) -> None:
        """A node that refuses a proposal is not bound to another in the same call."""
        rules = BootstrapRules(node_id=disk(3), may_bind=lambda _: True)
        after = rules.advance_fully(
            NOTHING, {}, proposal=None, give_up=False, refused=TRIO
        )
        self.assertEqual(after, released(TRIO))

    def test_stays(self) -> None:
        """A record without anything to do stays the same."""
        self.assertEqual(self.settled(2, acknowledged(TRIO), {}), acknowledged(TRIO))


class DeadlockTests(AgreementTests):
    """Nodes that wait for each other are free in the end."""

    def test_two_proposers(self) -> None:
        """
        R=3, four nodes: 1 proposed {1, 2, 3} and 2, not seeing it, {2, 3, 4}.

        2 gives up its own for the lower one; 3 is free of it at once, and all agree.
        """
        second = self.after(2, acknowledged(OTHER), give_up=True)
        self.assertEqual(second, released(OTHER))
        third = self.after(3, acknowledged(OTHER), {2: second})
        self.assertEqual(third, released(OTHER))
        first = {1: acknowledged(TRIO)}
        self.assertEqual(self.after(2, second, first).proposal, TRIO)
        self.assertEqual(self.after(3, third, first).proposal, TRIO)

    def test_a_founder_that_died(self) -> None:
        """A proposer whose node died makes another proposal."""
        first = self.after(1, acknowledged(TRIO), give_up=True)
        again = founding(1, 2, 7, proposal_id="cafe")
        first = self.after(1, first, proposal=again)
        self.assertEqual(first.proposal, again)
        second = self.after(2, acknowledged(TRIO), {1: first})
        self.assertEqual(second, released(TRIO))
        second = self.after(2, second, {1: first})
        self.assertEqual(second.proposal, again)

    def test_the_proposer_died(self) -> None:
        """
        If the proposer died, the other two withdraw, are a majority, and are free.
        """
        second = self.after(2, acknowledged(TRIO), give_up=True)
        third = self.after(3, acknowledged(TRIO), give_up=True)
        self.assertEqual(self.after(2, second, {3: third}), released(TRIO))
        self.assertEqual(self.after(3, third, {2: second}), released(TRIO))

    def test_the_proposer_died_before_all_were_bound(self) -> None:
        """
        A named node that was never bound withdraws as well, which frees the other.
        """
        second = self.after(2, acknowledged(TRIO), give_up=True)
        third = self.after(3, NOTHING, {2: second}, refused=TRIO)
        self.assertEqual(third, released(TRIO))
        self.assertEqual(self.after(2, second, {3: third}), released(TRIO))
        self.assertEqual(self.after(3, third, {1: acknowledged(TRIO)}), third)

    def test_phases(self) -> None:
        """A record has a founding, or none, and a phase with it."""
        with self.assertRaises(AssertionError):
            BootstrapRecord(proposal=None, phase=BootstrapPhase.STARTED)
