"""Each changed rule of the decisions violates an invariant, and does not just crash."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from simulation.cluster.parts import DaemonParts
from simulation.cluster.scenario import ClusterScenario
from simulation.etcd.data_directory import FakeDataDirectory
from tests.options import LONG, thorough
from tests.simulation.cluster_mutants import (
    DISK_MUTANTS,
    MUTANTS,
    STORED,
    ClusterMutant,
)
from tests.simulation.mutants import MUTANTS as SWIM_MUTANTS
from tests.simulation.trying import (
    failing_seeds,
    failures,
    not_noticed_by,
    noticed_by,
)

SLACK = 5
"""A mutant may take so many times more seeds than when it was listed."""


def unnoticed(mutant: ClusterMutant) -> str | None:
    """Why the mutant is not caught; None: it is."""
    scenario = evolve(mutant.scenario, parts=mutant.load())
    return not_noticed_by(
        scenario, SLACK * mutant.took, mutant.properties, first=mutant.took - 1
    )


def unnoticed_disk(
    mutant: tuple[type[FakeDataDirectory], ClusterScenario, frozenset[str]],
) -> str | None:
    """Why the mutant is not caught; None: it is."""
    directory, scenario, properties = mutant
    changed = evolve(scenario, parts=DaemonParts(directory=directory))
    return not_noticed_by(changed, 20, properties)


def noticed_unchanged(mutant: ClusterMutant) -> str | None:
    """Which invariant notices the unchanged rule; None: none does."""
    scenario = evolve(mutant.scenario, parts=evolve(mutant, new=mutant.old).load())
    found = noticed_by(scenario, 20 if LONG else 1)
    return None if found is None else f"{found[0]} notices it, though it is unchanged"


@thorough
class ClusterMutantTests(SynchronousTestCase):
    """The simulated clusters notice wrong rules."""

    timeout = 7200.0

    def test_there_are_enough(self) -> None:
        """There are at least 25 mutants, each with a rule of its own."""
        self.assertGreaterEqual(len(MUTANTS) + len(DISK_MUTANTS), 25)
        rules = {(each.module, each.old, each.new) for each in MUTANTS}
        self.assertEqual(len(rules), len(MUTANTS))

    def test_defects_of_the_original(self) -> None:
        """
        There is a mutant for each defect of the original that is a decision about a
        cluster.
        """
        defects = {each.defect for each in (*MUTANTS, *SWIM_MUTANTS)}
        self.assertEqual(
            defects - {None},
            {
                "empty cluster beside a backup",
                "data of a cluster of one is not started",
                "too many keys are cleared",
                "founders do not agree",
                "seats are anybody's",
                "removal without evidence",
                "data is set aside too early",
                "one token for all clusters",
                "metadata is changed in place",
            },
        )

    def test_unchanged_decisions_are_not_noticed(self) -> None:
        """
        Neither a fresh copy of the modules nor the further edits of a mutant are
        noticed.
        """
        tried = {
            each.name: each
            for each in MUTANTS
            if (each.besides and LONG) or each is MUTANTS[0]
        }
        self.assertEqual(failures(noticed_unchanged, tried), [])

    def test_nothing_is_founded_beside_a_store(self) -> None:
        """
        Nothing is founded while the store can't be asked, whatever happens; each node
        says why.
        """
        self.assertEqual(failing_seeds(STORED, range(500 if LONG else 20)), [])

    def test_decisions(self) -> None:
        """Each mutant of a decision or an action is noticed."""
        tried = {each.name: each for each in MUTANTS}
        self.assertEqual(failures(unnoticed, tried), [])

    def test_disks(self) -> None:
        """Each mutant of the data directory is noticed."""
        tried = {
            name: (disk, scenario, by) for name, disk, scenario, by in DISK_MUTANTS
        }
        self.assertEqual(failures(unnoticed_disk, tried), [])
