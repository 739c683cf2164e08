"""Whatever happens to clusters and their store, a restore gives what was asked for."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from simulation.backups.moves import MOVES
from simulation.backups.running import moves_of, run
from tests.options import LONG, thorough
from tests.simulation.history_mutants import MUTANTS, HistoryMutant
from tests.simulation.trying import failures, sample

SEEDS = range(5000 if LONG else 22)

RARE = [
    *((seed, 22) for seed in (805, 1862, 2588, 2740, 2823, 3028, 4164)),
    *((seed, 25) for seed in (233, 757, 1193, 3797, 4491)),
]
"""Seeds that have found rare faults, each with the number of kinds of moves then."""

CASES = [*((seed, len(MOVES)) for seed in SEEDS), *RARE]

SEARCHED = 60
"""So many seeds may be needed for a mutant, once the moves have changed."""


def story_of(case: tuple[int, int]) -> str | None:
    """The moves and the violations of a seed; None if it has no violation."""
    seed, known = case
    outcome = run(seed, moves_of(seed, known=known))
    return f"\n{outcome}" if outcome.violations else None


def unnoticed(mutant: HistoryMutant) -> str | None:
    """Why the mutant is not caught; None: it is."""
    parts = mutant.load()
    for seed in range(mutant.seed, mutant.seed + SEARCHED):
        moves = moves_of(seed, mutant.moves)
        if mutant.kind in run(seed, moves, parts).kinds:
            unchanged = run(seed, moves) if LONG else None
            return str(unchanged) if unchanged and unchanged.violations else None
    return f"no seed shows {mutant.kind}"


class HistoryTests(SynchronousTestCase):
    """``python -m simulation.backups SEED`` prints the fewest moves that fail."""

    timeout = 7200.0
    maxDiff = None

    def test_seeds(self) -> None:
        """Answers are true, the listing and the promises hold, and little is kept."""
        cases = sample(CASES)
        self.assertEqual(
            failures(story_of, {f"seed {case}": case for case in cases}), []
        )

    @thorough
    def test_all_moves(self) -> None:
        """The seeds make each kind of move."""
        made = {name for seed, known in CASES for name, _ in moves_of(seed, (), known)}
        self.assertEqual(made, set(MOVES))

    @thorough
    def test_repeatable(self) -> None:
        """A seed tells the same story each time."""
        self.assertEqual(run(1), run(1))

    @thorough
    def test_mutants(self) -> None:
        """Each fault that is put back violates the invariant that is about it."""
        self.assertEqual(failures(unnoticed, {e.name: e for e in MUTANTS}), [])
