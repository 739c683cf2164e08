"""Many processes write to the same rows and counters, and some are killed."""

from __future__ import annotations

import subprocess
import sys
import time
from collections import Counter, defaultdict
from itertools import pairwise
from pathlib import Path
from random import Random

from e2d import e2db
from tests.harness.children import dying_with_parent
from tests.harness.e2db.concurrency import worker
from tests.harness.e2db.concurrency.stores import Bank, Player, read_store
from tests.harness.e2db.databases import (
    PATIENCE,
    QUICK,
    DatabaseTestCase,
    RawEtcd,
    etcd_of,
)
from tests.harness.etcd.etcds import Etcds
from tests.harness.etcd.lines import newest, on_each_line
from tests.harness.watching import until
from tests.options import long, scaled

_DEFAULT_TIMEOUT = 15


class Journal:
    """
    What the processes have printed.

    :ivar results: for each kind of operation, the numbers that it has returned.
    :ivar unfinished: how many of each kind were under way at a kill.
    """

    def __init__(self, paths) -> None:
        self.results = defaultdict(list)
        self.unfinished, self.starved = Counter(), Counter()
        self._seconds = []
        for path in paths:
            *lines, last = path.read_text().split("\n")
            self.unfinished.update(last.split()[:1])
            for name, seconds, result in map(str.split, lines):
                self._seconds.append(float(seconds))
                if result == "starved":
                    self.starved[name] += 1
                elif result != "None":
                    self.results[name].append(int(result))

    def __str__(self) -> str:
        seconds = sorted(self._seconds)
        return (
            f"{len(seconds)} operations; median {seconds[len(seconds) // 2]} s,"
            f" 99% {seconds[len(seconds) * 99 // 100]} s, longest {seconds[-1]} s;"
            f" {self.unfinished.total()} cut off, {self.starved.total()} starved"
        )


class StressTestCase(DatabaseTestCase):
    """Runs the processes, and compares what they were told with a full scan."""

    timeout = 600

    def stress(
        self, etcd, processes, pauses, names=worker.MIXED, timeout=_DEFAULT_TIMEOUT
    ):
        """After each pause, kill a process and start another."""
        with e2db.connect(etcd.endpoint, namespace=self.namespace) as db:
            db.table(Player).insert(Player(0, None))
            db.table(Bank).insert(Bank(1))
        arguments = [etcd.endpoint, self.namespace, str(timeout), *names]
        self._paths = []
        running = [self._start(arguments) for _ in range(processes)]
        for process, path in zip(running, self._paths, strict=True):
            while process.poll() is None and not path.stat().st_size:
                time.sleep(0.05)
        random = Random(0)
        for pause in pauses:
            time.sleep(pause)
            killed = running.pop(random.randrange(processes))
            self.assertIsNone(killed.poll())
            killed.kill()
            running.append(self._start(arguments))
        for each in running:
            each.stdin.close()
        self.assertEqual({each.wait(PATIENCE) for each in running}, {0})
        journal = Journal(self._paths)
        print(f"stress: {journal}", file=sys.stderr)  # noqa: T201 - the figures
        self._check(etcd, journal)

    def _start(self, arguments):
        self._paths.append(Path(self.mktemp()))
        with self._paths[-1].open("wb") as output:
            process = subprocess.Popen(
                dying_with_parent([sys.executable, "-m", worker.__name__, *arguments]),
                stdin=subprocess.PIPE,
                stdout=output,
                cwd=Path(__file__).resolve().parents[3],
            )
        for cleanup in (process.stdin.close, process.wait, process.kill):
            self.addCleanup(cleanup)
        return process

    def _check(self, etcd, journal) -> None:
        store, _ = read_store(etcd, self.prefix)
        results, unfinished = journal.results, journal.unfinished
        for name, numbers in results.items():
            self.assertEqual(len(numbers), len(set(numbers)), f"{name} repeats itself")
        totals = {
            "increment": store.players.pop(1).coins,
            "add": store.counter,
            "transfer": store.bank,
        }
        for name, total in totals.items():
            self.assertIn(total - len(results[name]), range(unfinished[name] + 1), name)
        inserted, deleted = set(results["insert"]), set(results["delete"])
        present = set(store.players)
        self.assertEqual(present & deleted, set())
        self.assertLessEqual(len(inserted - deleted - present), unfinished["delete"])
        self.assertLessEqual(len((present | deleted) - inserted), unfinished["insert"])
        self.assertEqual(journal.starved, {})


@on_each_line
class LineTests(StressTestCase):
    """On each line of etcd."""

    @long
    def test_a_minute(self, line):
        """16 processes, with 20 kills, lose no update and leave the indexes right."""
        self.stress(etcd_of(line), 16, [3] * 20)


class StressTests(StressTestCase):
    """On the newest line."""

    def with_fsync(self) -> RawEtcd:
        """An etcd whose writes take as long as the disk needs."""
        etcds = Etcds(newest(), settings={**QUICK, "unsafe-no-fsync": "false"})
        self.addCleanup(etcds.close)
        etcds.found(1)
        return RawEtcd(etcds)

    def test_few_processes(self):
        """Three processes, with a kill, lose no update and leave the indexes right."""
        self.stress(etcd_of(newest()), 3, [0.7], timeout=PATIENCE)

    @long
    def test_fsync(self):
        """Slower commits starve nobody."""
        self.stress(self.with_fsync(), 16, [3] * 20)

    @long
    def test_one_counter(self):
        """Nobody starves if all do nothing but add to one counter."""

        def added() -> int:
            return sum(path.read_bytes().count(b"\n") for path in self._paths)

        def pauses():
            for _ in range(3):
                goal = added() + 2000
                until(
                    "the counter grows", lambda n=goal: added() >= n, scaled(180), 0.5
                )
                yield 0

        # A wait is measured in the additions of the others, whatever their speed.
        self.stress(self.with_fsync(), 16, pauses(), ["add"], timeout=self.timeout)
        own = (Journal([path]).results["add"] for path in self._paths)
        waits = [after - before for each in own for before, after in pairwise(each)]
        self.assertLess(max(waits), added() / 2)
