"""No sequence of events makes two clusters of one founding."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.bootstrap.agreement import BootstrapRecords, BootstrapRules
from e2d.model import BootstrapProposal, BootstrapRecord
from tests.options import long, slow, thorough
from tests.simulation.founding_search import (
    Alone,
    EveryoneCounts,
    Found,
    Search,
    report,
)


class FoundingTests(SynchronousTestCase):
    """
    The rules as they are implemented, and three sets of rules that do not work.

    The numbers of states show that the search still visits everything. Change them only
    with a change of what is searched, and say why.
    """

    timeout = 3600.0

    def gone_through(self, search: Search) -> Found:
        """Search, and print the number of states."""
        found = search.run()
        print(f"\n{report(search, found)}", flush=True)  # noqa: T201 - see above
        return found

    def never_two_clusters(self, search: Search, states: int) -> None:
        """The search visits so many states and finds no violation."""
        found = self.gone_through(search)
        self.assertEqual(found, Found(states=states, violation=None))

    def two_clusters(self, search: Search) -> None:
        """The search finds two clusters."""
        search.strict = False
        violation = self.gone_through(search).violation
        assert violation is not None
        quorums = [
            sum(1 for each, _ in violation.started if each == number)
            > len(founders) // 2
            for number, (_, founders) in enumerate(violation.made)
        ]
        self.assertEqual(quorums, [True, True])

    @thorough
    def test_three_nodes_and_a_lost_disk(self) -> None:
        """Two foundings; messages are lost, late or doubled, and a disk is lost."""
        self.never_two_clusters(Search(nodes=3, foundings=2, losses=1), 95_060)

    @thorough
    def test_four_nodes(self) -> None:
        """With a fourth node foundings overlap only in part."""
        self.never_two_clusters(Search(nodes=4, foundings=2, losses=0), 44_389)

    @long
    def test_four_nodes_and_a_lost_disk(self) -> None:
        """A fourth node, and a lost disk."""
        self.never_two_clusters(Search(nodes=4, foundings=2, losses=1), 514_937)

    @slow
    def test_changed_sizes(self) -> None:
        """``requiredClusterSize`` changes while nodes agree."""
        search = Search(nodes=3, foundings=2, losses=0, sizes=(1, 2, 3))
        self.never_two_clusters(search, 15_807)

    @long
    def test_changed_sizes_and_a_lost_disk(self) -> None:
        """The same with a lost disk, with four nodes and with two."""
        sizes = (1, 2, 3)
        for search, states in (
            (Search(nodes=3, foundings=2, losses=1, sizes=sizes), 161_402),
            (Search(nodes=4, foundings=2, losses=0, sizes=sizes), 65_853),
            (Search(nodes=2, foundings=3, losses=1, sizes=(1, 2)), 27_753),
            (Search(nodes=2, foundings=3, losses=2, sizes=(2,)), 117_374),
        ):
            self.never_two_clusters(search, states)

    @long
    def test_more_of_each(self) -> None:
        """Two lost disks, and three foundings."""
        self.never_two_clusters(Search(nodes=3, foundings=2, losses=2), 555_972)
        self.never_two_clusters(Search(nodes=3, foundings=3, losses=0), 731_758)

    @thorough
    def test_changed_sizes_with_other_rules(self) -> None:
        """Mutants: a cluster of one is founded beside a cluster of three."""
        for rules in (Alone, EveryoneCounts):
            search = Search(
                nodes=3, foundings=2, losses=0, sizes=(1, 2, 3), rules=rules
            )
            self.two_clusters(search)

    @thorough
    def test_by_name(self) -> None:
        """Mutant: a node that lost its disk comes back with its old id."""
        self.two_clusters(Search(nodes=3, foundings=2, losses=1, by_name=True))

    @thorough
    def test_alone(self) -> None:
        """Mutant: a node that withdrew is free at once."""
        self.two_clusters(Search(nodes=4, foundings=2, losses=0, rules=Alone))

    @thorough
    def test_everyone_counts(self) -> None:
        """Mutant: a node starts once it has heard that all founders are bound."""
        search = Search(nodes=4, foundings=2, losses=0, rules=EveryoneCounts)
        self.two_clusters(search)

    def test_who_lost_a_disk_has_its_name(self) -> None:
        """The rules are tried with founders that have the same name and another id."""
        noted: set[tuple[str, str]] = set()

        class Noting(BootstrapRules):
            def is_over(
                self,
                founding: BootstrapProposal,
                record: BootstrapRecord,
                voices: BootstrapRecords,
            ) -> bool:
                noted.update((each.name, each.node_id) for each in founding.members)
                return super().is_over(founding, record, voices)

        Search(nodes=2, foundings=2, losses=1, sizes=(2,), rules=Noting).run()
        names = sorted(name for name, _ in noted)
        self.assertEqual(names, ["n0", "n0", "n1", "n1"])

    def test_report(self) -> None:
        """The printed line names what was searched and the number of states."""
        search = Search(nodes=3, foundings=2, losses=1, sizes=(1, 3))
        self.assertEqual(
            report(search, Found(states=1234, violation=None)),
            "BootstrapRules: 3 nodes, 2 foundings of 1 or 3, lost disks: 1:"
            " 1234 states, never two clusters",
        )

    def test_too_many_states(self) -> None:
        """A search that reaches its limit is an error, not a proof."""
        with self.assertRaises(OverflowError):
            Search(nodes=3, foundings=2, losses=1).run(limit=1000)
