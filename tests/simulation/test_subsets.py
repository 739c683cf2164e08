"""Any part of a store gives its newest state, and says what shows that more is lost."""

from twisted.trial.unittest import SynchronousTestCase

from simulation.backups.subsets import run_subsets
from tests.options import long
from tests.simulation.history_mutants import HistoryMutant
from tests.simulation.trying import failures, some_seeds

HISTORY, HISTORIES = "archive.history", "archive.cluster_choice"
REMAINS, SURVEY = "archive.remains", "snapshots.reading.before_start"

EDITS = {
    "restored from a part": [(SURVEY, "if heartbeats[folder] is None:", "if False:")],
    "needless halt": [
        (SURVEY, "[folder] is None:", "[folder] is None or folders[1:]:")
    ],
    "false alarm": [(HISTORIES, "(name.folder, name.revision) > (own", "() < (own")],
    "no witness": [(HISTORIES, "self.require_no_traces()", "pass")],
    "no warning": [
        ("snapshots.reading.choosing", "warning = _NO_HEARTBEAT", "warning = None"),
        (HISTORIES, "if later and generation is None:", "if False:"),
    ],
    "less than is known": [
        (HISTORIES, "in reversed(catalogue.missing):", "in ():"),
        (HISTORIES, "list(catalogue.traces)", "[]"),
        (HISTORIES, "traces.append(", "bool("),
        (HISTORY, "if reached < logged:", "if False:"),
    ],
    "newest not offered": [
        (REMAINS, "point.base.version, point.revision)", "point.base.version)"),
        (HISTORY, "if other and other.revision > point.revision:", "if False:"),
    ],
    "offer fails": [
        (HISTORY, "self.require_whole(name)", "pass"),
        (REMAINS, "self._contents.ends[part])", "part.name.last)"),
        (REMAINS, " if points[choice]]", "]"),
    ],
    "authentication off": [(HISTORY, "manifest.auth_was_on if manifest else 0", "0")],
}
"""Faults, by the violation that each causes."""

SEARCHED = 300


def story_of(seed: int) -> str | None:
    """The moves and the violations of a seed; None if it has no violation."""
    outcome = run_subsets(seed)
    return f"\n{outcome}" if outcome.violations else None


def unnoticed(mutant: HistoryMutant) -> str | None:
    """Why the mutant is not caught; None: it is."""
    parts = mutant.load()
    found = (mutant.kind in run_subsets(seed, parts).kinds for seed in range(SEARCHED))
    return None if any(found) else f"no seed shows {mutant.kind}"


class SubsetTests(SynchronousTestCase):
    """See `simulation.backups.subsets`."""

    timeout = 3600.0

    def test_seeds(self) -> None:
        """The newest state is given or offered, and each offer works."""
        seeds = {f"seed {seed}": seed for seed in some_seeds(10, 500)}
        self.assertEqual(failures(story_of, seeds), [])

    @long
    def test_mutants(self) -> None:
        """Each fault violates the invariant that is about it."""
        mutants = {
            edit[1]: HistoryMutant(edit[1], kind, (), 0, [edit])
            for kind, edits in EDITS.items()
            for edit in edits
        }
        self.assertEqual(failures(unnoticed, mutants), [])
