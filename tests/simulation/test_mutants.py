"""Each changed rule of the protocol is noticed, by a property and not by a crash."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from simulation.swim.scenario import RingScenario
from simulation.swim.simulation import MakeSwim
from tests.options import LONG, thorough
from tests.simulation.mutants import DRIVING_MUTANTS, MUTANTS, Mutant
from tests.simulation.trying import failures, not_noticed_by, noticed_by

QUICK = 20
"""Mutants that need more seeds than this are tried in the long run only."""

SLACK = 5
"""A mutant may take so many times more seeds than when it was listed."""


def unnoticed(mutant: Mutant) -> str | None:
    """Why the mutant is not caught; None: it is."""
    scenario = evolve(mutant.scenario, make=mutant.load())
    return not_noticed_by(
        scenario, SLACK * mutant.took, mutant.properties, first=mutant.took - 1
    )


def unnoticed_driving(mutant: tuple[RingScenario, frozenset[str]]) -> str | None:
    """Why the mutant is not caught; None: it is."""
    scenario, properties = mutant
    return not_noticed_by(scenario, 60, properties)


@thorough
class MutantTests(SynchronousTestCase):
    """The simulated rings notice wrong rules."""

    timeout = 3600.0

    def test_there_are_enough(self) -> None:
        """There are enough mutants, each with a rule of its own."""
        self.assertGreaterEqual(len(MUTANTS), 15)
        rules = {(each.module, each.old, each.new) for each in MUTANTS}
        self.assertEqual(len(rules), len(MUTANTS))

    def test_an_unchanged_core_is_not_noticed(self) -> None:
        """A fresh copy of the unchanged core is not noticed."""
        same = evolve(MUTANTS[0], new=MUTANTS[0].old)
        make: MakeSwim = same.load()
        self.assertIsNone(noticed_by(evolve(same.scenario, make=make), 3))

    def test_core(self) -> None:
        """Each mutant of the protocol core is noticed."""
        tried = {each.name: each for each in MUTANTS if LONG or each.took <= QUICK}
        self.assertEqual(failures(unnoticed, tried), [])

    def test_driving(self) -> None:
        """Each mutant of the driver is noticed."""
        tried = {name: (scenario, by) for name, scenario, by in DRIVING_MUTANTS}
        self.assertEqual(failures(unnoticed_driving, tried), [])
