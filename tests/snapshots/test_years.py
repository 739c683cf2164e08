"""400 days of snapshots, heartbeats, retention and drills, on an injected clock."""

from __future__ import annotations

import gc
from collections.abc import Callable
from random import Random

from twisted.internet.defer import Deferred
from twisted.logger import LogLevel

from e2d.archive.retention import RetentionPolicy
from e2d.cluster.backups import scheduling
from e2d.interfaces import StoreError
from e2d.snapshots.restoring.drill import service as drills
from e2d.snapshots.restoring.drill.room import Room
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.snapshots.writing import heartbeats
from e2d.snapshots.writing import scheduler as service
from tests.harness.monitoring.trends import Sample, growth, table
from tests.options import LONG, examples, slow
from tests.snapshots.restoring.drill.cases import PLENTY, DrillCase
from tests.snapshots.saved import Saving

DAYS = 400 if LONG else examples(4)
HOUR, DAY = 3600.0, 86400.0
INTERVAL = HOUR
RETENTION = RetentionPolicy(last=10, hourly=24, daily=7, weekly=8)

MAX_SNAPSHOTS = 10 + 24 + 7 + 8 + 2
"""Those of `RETENTION`, and two for drills."""


class YearsTests(DrillCase):
    """A fault of some hours on every second day, and some idle days."""

    drill_interval = DAY

    def make_saving(self) -> Saving:
        """Snapshots are hourly, and polls and retries rare, to save processor time."""
        self.patch(heartbeats, "POLL_SECONDS", INTERVAL)
        self.patch(heartbeats, "RETRY_SECONDS", INTERVAL)
        self.patch(scheduling, "RETRY_SECONDS", INTERVAL / 2)
        self.patch(service, "WATCH_SECONDS", INTERVAL / 6)
        self.patch(drills, "POLL_SECONDS", INTERVAL / 2)
        return Saving(interval=INTERVAL, retention=RETENTION)

    @slow
    def test_flat(self) -> None:
        """Each day ends with a new backup and no warning, and nothing grows."""
        self.random = Random(400)
        self.saving.etcd.piece_bytes = 8192
        self.saving.heartbeats.startService()
        self.run_for(HOUR)
        self.addCleanup(self.saving.heartbeats.stopService)
        faults = self.faults()
        samples: list[Sample] = []
        for day in range(1, DAYS + 1):
            hours = self.random.randint(2, 12)
            end = faults[day // 2 % len(faults)]() if day % 2 else None
            self.pass_hours(hours, writes=day % 7 != 0)
            if end is not None:
                end()
            self.pass_hours(24 - hours, writes=day % 7 != 0)
            self.assert_sound(day)
            if day % 36 == 0:
                samples.append(self.sample(day))
        self.assertGreater(self.drills.report().passed, 0.8 * DAYS)
        if LONG:
            print(f"\n{table(samples)}", flush=True)  # noqa: T201 - the result
            allowed = {
                "objects": 8,
                "Python objects": 200,
                "timers": 0,
                "log lines": 30,
            }
            self.assertEqual(growth(samples, allowed), [])

    def faults(self) -> list[Callable[[], Callable[[], object]]]:
        """Each begins a fault, and returns what ends it."""
        store, saving = self.store, self.saving

        def change(owner: object, name: str, value: object) -> Callable[[], None]:
            before = getattr(owner, name)
            setattr(owner, name, value)
            return lambda: setattr(owner, name, before)

        def hang() -> Callable[[], None]:
            held: Deferred[None] = Deferred()
            store.delays["append"] = lambda: held
            return lambda: (store.delays.clear(), held.callback(None))[1]

        def refuse(call: str) -> Callable[[], None]:
            return change(store, "refused", {call: StoreError(f"could not {call}")})

        full = Room(disk_bytes=0, memory_bytes=PLENTY.memory_bytes)
        return [
            lambda: change(store, "refusal", StoreError("connection refused")),
            hang,
            lambda: refuse("write"),
            lambda: refuse("read"),
            lambda: refuse("remove"),
            lambda: refuse("objects"),
            lambda: change(self, "room", full),
            lambda: change(saving, "off", -3 * DAY),
            lambda: change(saving, "may_prune", False),
        ]

    def pass_hours(self, hours: int, *, writes: bool) -> None:
        """Let time pass, with a write in each interval or none."""
        for _ in range(int(hours * HOUR / INTERVAL)):
            if writes:
                self.saving.put()
            self.saving.pass_seconds(INTERVAL)

    def assert_sound(self, day: int) -> None:
        """Nothing warns, retention has worked, and a restore finds a recent backup."""
        record, names = self.drills.report().record, self.saving.names()
        problems = (self.service.report().problem, self.saving.heartbeats.problem)
        self.assertEqual((*problems, record.problem, record.skipped), (None,) * 4, day)
        self.assertLessEqual(len(names), MAX_SNAPSHOTS, day)
        self.assertIn(record.verified, [each.version for each in names], day)
        choosing = SnapshotFetcher(self.store, self.keys).choose(None)
        backup = self.successResultOf(Deferred.fromCoroutine(choosing))
        age = self.saving.wall_clock() - backup.manifest.taken_at
        self.assertLessEqual(age.total_seconds(), DAY + INTERVAL, day)
        self.assertFalse(self.directory.exists())
        self.assertEqual(self.saving.etcd.open_streams, 0)
        self.store.calls.clear()
        self.saving.forget_history()

    def sample(self, day: int) -> Sample:
        """The figures now, and the lines that were logged since the last sample."""
        lines = sum(each["log_level"] is not LogLevel.debug for each in self.events)
        self.events.clear()
        gc.collect()
        return {
            "day": day,
            "objects": len(self.store.content),
            "Python objects": len(gc.get_objects()),
            "timers": len(self.saving.clock.getDelayedCalls()),
            "log lines": lines,
            "snapshots": self.service.report().taken,
            "drills": self.drills.report().passed,
        }
