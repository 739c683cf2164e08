"""Seeded runs of several clients on a real etcd, and mutants that they must catch."""

from __future__ import annotations

import sys
from collections import Counter

from e2d import e2db
from tests.harness.cases import SynchronousTestCase
from tests.harness.e2db.concurrency.simulation import Simulation
from tests.harness.e2db.concurrency.workloads import WORKLOADS
from tests.harness.e2db.databases import etcd_of
from tests.harness.etcd.lines import newest, number, on_each_line
from tests.options import long
from tests.simulation.changed import load_changed, modules_in

_COPIED = (
    *modules_in("e2db/tables"),
    *(f"e2db.kv.{each}" for each in ("commits", "stm", "scan", "scopes")),
    *(f"e2db.{each}" for each in ("queries.selection", "query", "table", "database")),
)


def simulate(line, workloads, seeds, database=e2db.Database) -> Counter:
    """Run each workload with each seed, and count the faults and the outcomes."""
    seen = Counter()
    for seed in seeds:
        for name in workloads:
            simulation = Simulation(etcd_of(line), WORKLOADS[name], seed, database)
            try:
                simulation.run()
            except (AssertionError, e2db.Error) as error:
                raise AssertionError(f"{name}, seed {seed}: {error}") from error
            seen += simulation.outcomes + simulation.scheduler.faults
    return seen


class SimulationTests(SynchronousTestCase):
    """On the newest line."""

    def test_few_seeds(self):
        """Operations are serializable and applied once, and the indexes are right."""
        seen = simulate(newest(), WORKLOADS, range(2))
        self.assertGreater(seen["committed"], 50)

    def test_seed_decides(self):
        """Two runs with one seed are the same."""
        runs = [Simulation(etcd_of(newest()), WORKLOADS["everything"], 5) for _ in "ab"]
        for each in runs:
            each.run()
        self.assertEqual(*((each.scheduler.now, each.history.states) for each in runs))


@on_each_line
class LongTests(SynchronousTestCase):
    """Each line has other seeds."""

    @long
    def test_many_seeds(self, line):
        """The same holds in 720 runs, in which the rare things happen too."""
        first = 1000 * number(line)[1]
        seen = simulate(line, WORKLOADS, range(first, first + 120))
        print(f"simulation: {dict(seen)}", file=sys.stderr)  # noqa: T201 - the figures
        rare = {"killed half way", "rotated", "migrated", "LockLost", "Compacted"}
        self.assertEqual(rare - seen.keys(), set())


class MutantTests(SynchronousTestCase):
    """Each takes one safeguard away."""

    def caught(self, edit, workload, harm, first=0):
        """Some seed shows a harm. The seeds below the first are tried last."""
        module, old, new = edit
        edits = [(f"e2db.{module}", old, new)]
        (mutant,) = load_changed(old, _COPIED, edits, ["e2db.database"]).values()
        seeds = (*range(first, 200), *range(first))
        with self.assertRaisesRegex(AssertionError, harm):
            simulate(newest(), [workload], seeds, mutant.Database)

    def test_blind_resend(self):
        """A write without a reply is sent again."""
        edit = ("kv.commits", "if await self._cancel(marker):", "if True:")
        self.caught(edit, "transfers", "applied")

    def test_no_marker_compare(self):
        """A cancellation does not stop a delayed write."""
        edit = (
            "kv.commits",
            "*compare, unchanged_since(marker.revision, marker.key)",
            "*compare",
        )
        self.caught(edit, "transfers", "applied")

    def test_no_unique_compare(self):
        """A unique value is not compared at the commit."""
        edit = ("tables.rows", "and prefix != before.get(field)", "and False")
        self.caught(edit, "rows", "duplicate|not serializable|no snapshot")

    def test_old_index_entry_stays(self):
        """An update does not delete the entry of the old value."""
        edit = ("tables.rows", "in before.values():", "in ():")
        self.caught(edit, "transfers", "orphaned")

    def test_no_last_id_compare(self):
        """An automatic key may be given out again."""
        edit = ("tables.rows", "if key not in self.stm.writes:", "if False:")
        self.caught(edit, "rows", "not serializable|last-id")

    def test_no_range_compare(self):
        """A transaction misses new rows of its queries."""
        edit = ("queries.selection", "_scanned = scan.scanned", "_scanned = list")
        self.caught(edit, "queries", "not serializable")

    def test_no_depend_on(self):
        """A transaction misses that rows of its queries were deleted."""
        edit = ("tables.rows", "if entry.mod_revision:", "if False:")
        self.caught(edit, "queries", "not serializable")

    def test_lookup_in_transaction(self):
        """A transaction reads a unique value past its own writes and its commit."""
        edit = ("queries.selection", "and not self._rows.explicit", "")
        self.caught(edit, "queries", "not serializable|no snapshot", first=104)

    def test_writes_during_migration(self):
        """A write does not wait for a migration."""
        edit = ("tables.state", "not_migrating(self.keys),", "")
        self.caught(edit, "rewrites", "not serializable")

    def test_no_schema_compare(self):
        """A write goes to a generation that was replaced."""
        edit = ("tables.state", "self.is_current(layout),", "")
        self.caught(edit, "rewrites", "not serializable")

    def test_no_generation_check(self):
        """A read takes a generation that was replaced for an empty table."""
        edit = ("tables.rows", "_is_current: bool = False", "_is_current: bool = True")
        self.caught(edit, "rewrites", "not serializable|no snapshot")

    def test_no_fence(self):
        """A write does not depend on the lock in whose block it is."""
        edit = (
            "kv.scopes",
            "import active_fences",
            "import Fence\nactive_fences = lambda _: []",
        )
        self.caught(edit, "locks", "without its lock")
