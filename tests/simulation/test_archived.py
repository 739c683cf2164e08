"""See Note [Unreadable generations] in `e2d.archive.cluster_choice`."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from simulation.backups.archived import run_archived
from tests.options import slow, thorough
from tests.simulation.history_mutants import HistoryMutant
from tests.simulation.trying import failures, some_seeds

HISTORIES, CONTENTS = "archive.cluster_choice", "snapshots.reading.contents"

EDITS = {
    "wrong state": [
        (HISTORIES, "is_silent and history.last_revision <= revision", "is_silent")
    ],
    "needless refusal": [
        (CONTENTS, "not catalogue.has_later(folder.lineage, folder.generation)", "1"),
    ],
}
"""Faults, by the violation that each causes."""

SEARCHED = 200


def story_of(seed: int) -> str | None:
    """The violations of a seed; None if it has none."""
    return "\n".join(run_archived(seed)) or None


def unnoticed(mutant: HistoryMutant) -> str | None:
    """Why the mutant is not caught; None if it is."""
    parts = mutant.load()
    found = (mutant.kind in str(run_archived(seed, parts)) for seed in range(SEARCHED))
    return None if any(found) else f"no seed shows {mutant.kind}"


class ArchivedTests(SynchronousTestCase):
    """See `simulation.backups.archived`."""

    timeout = 3600.0

    @slow
    def test_seeds(self) -> None:
        """The newest generation gives the same state, and no rival goes unnoticed."""
        seeds = {f"seed {seed}": seed for seed in some_seeds(4, 200)}
        self.assertEqual(failures(story_of, seeds), [])

    @thorough
    def test_mutants(self) -> None:
        """Each fault violates the invariant that is about it."""
        mutants = {
            edit[2]: HistoryMutant(edit[2], kind, (), 0, [edit])
            for kind, edits in EDITS.items()
            for edit in edits
        }
        self.assertEqual(failures(unnoticed, mutants), [])
