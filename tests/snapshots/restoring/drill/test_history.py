"""Tests of `e2d.snapshots.restoring.drill.history`."""

from __future__ import annotations

import json
from datetime import timedelta
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.catalogue import catalogue_of
from e2d.interfaces import JobFailed, ObjectUnreadable, RemovalDenied, StoreError
from e2d.snapshots.restoring.drill.history import DrillRecorder, past_drills
from e2d.snapshots.restoring.drill.room import Room
from simulation.snapshot_store import MemorySnapshotStore
from tests.archive.snapshot_names import FOLDER
from tests.options import slow
from tests.snapshots.restoring.drill.cases import DrillCase
from tests.snapshots.saved import NOON
from tests.snapshots.writing.changes.logged import result

PATH = f"{FOLDER}/drills-2026-01.ndjson"


class DaemonTests(DrillCase):
    """What the daemon records."""

    def test_failed_and_passed(self) -> None:
        """Each is listed once, with its snapshot."""
        self.tools.hash_error = 1
        self.run_for(20)
        self.tools.hash_error = 0
        self.saving.pass_seconds(70)
        failed, passed = self.history()
        self.assertEqual(
            (failed.passed, failed.by_hand, failed.node), (False, False, "n1")
        )
        self.assertIn("hash", failed.problem)
        self.assertNotIn(failed.version, (None, passed.version))
        self.assertEqual((passed.passed, passed.keys_compared), (True, True))
        self.assertEqual(passed.version, self.record().verified)

    def test_skipped(self) -> None:
        """A drill that could not run has not failed."""
        self.room = Room(disk_bytes=1, memory_bytes=1)
        self.run_for(20)
        self.assertIsNotNone(self.record().skipped)
        self.assertEqual(self.history(), [])


class RecordTests(SynchronousTestCase):
    """The history in a store that denies removals."""

    def setUp(self) -> None:
        """It is empty."""
        self.store = MemorySnapshotStore(refused={"remove": RemovalDenied("403")})
        self.warnings: list[str] = []
        self.recorder = DrillRecorder(self.store, self.warnings.append)

    def add(self, problem: str, **later: float) -> None:
        """Record a failure."""
        at = NOON + timedelta(**later)
        result(self.recorder.failed(FOLDER, "0badf00d", JobFailed(problem), at, "n1"))

    def problems(self, **later: float) -> tuple[list[str | None], int]:
        """The recorded problems, and the number of damaged months."""
        drills, damaged = result(
            past_drills(self.store, FOLDER, NOON + timedelta(**later))
        )
        return [drill.problem for drill in drills], len(damaged)

    def test_months(self) -> None:
        """Each has one object, which is no foreign one. Earlier ones are not read."""
        for day in (0, 1, 40, 45, 399):
            self.add(str(day), days=day)
        self.assertEqual(len(self.store.content), 3)
        self.assertEqual(
            catalogue_of((name, 1) for name in self.store.content).seen, set()
        )
        self.store.content[PATH] += b"damage"
        self.assertEqual(self.problems(days=41), (["45", "399"], 0))

    def test_released(self) -> None:
        """The stored form stays readable, and is written the same."""
        file = Path(__file__).parents[3] / "fixtures/released/drills-1.ndjson"
        self.store.content[PATH] = file.read_bytes()
        drills, damaged = result(past_drills(self.store, FOLDER, NOON))
        self.assertEqual(
            ([each.passed for each in drills], damaged), ([True, False], [])
        )
        lines = [json.dumps(drill.document()) for drill in drills]
        self.assertEqual(lines, file.read_text().splitlines())

    def test_store_is_back(self) -> None:
        """A failure during an outage is written with the next result."""
        self.store.refusal = StoreError("down")
        self.add("first")
        self.store.refusal = None
        self.add("second", hours=1)
        self.assertEqual(self.problems(), (["first", "second"], 0))
        self.assertEqual(self.warnings, ["down"])

    def test_damaged(self) -> None:
        """A torn line is counted, and harms neither earlier nor later ones."""
        self.add("first")
        self.store.content[PATH] += b'{"at": "20'
        self.add("second", hours=1)
        self.assertEqual(self.problems(), (["first", "second"], 1))

    def test_archived(self) -> None:
        """A month that cannot be read hides no other."""

        class Archive(MemorySnapshotStore):
            async def read(self, name, consume):
                if name == PATH:
                    raise ObjectUnreadable("archived")
                return await super().read(name, consume)

        self.add("old")
        self.add("new", days=40)
        self.store = Archive(content=self.store.content)
        self.assertEqual(self.problems(), (["new"], 1))

    def test_any_text(self) -> None:
        """A problem is stored as one short line."""
        self.add("\x1b[2J\n\udc80" + "é" * 10_000)
        (problem,), damaged = self.problems()
        self.assertEqual((len(problem), problem.isprintable(), damaged), (600, True, 0))

    @slow
    def test_bounded(self) -> None:
        """A day has fifty failures at most, which is said. The next has its own."""
        for minute in range(60):
            self.add("again", minutes=minute)
        self.add("next", days=1)
        self.assertEqual(self.problems(), (["again"] * 50 + ["next"], 1))
