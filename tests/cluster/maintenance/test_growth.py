"""Tests of `e2d.cluster.maintenance.growth`. Sizes are in MB, and times in seconds."""

from itertools import groupby
from math import inf
from random import Random

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.maintenance.growth import DAY, HOUR, Growth, Sample
from tests.options import slow

MB = 1_000_000


def follow(use, seconds, *, every=5, interval=300):
    """Yield the same `Growth` after each sample. The quota is 2000 MB."""
    growth = Growth()
    for now in range(0, int(seconds) + 1, every):
        if (used := use(now)) is not None:
            growth.add(Sample(now, int(used * MB)), 2000 * MB, interval)
        yield growth


def estimates(use, seconds, **options):
    """The seconds until it is full, after each sample."""
    return [each.full_in_seconds for each in follow(use, seconds, **options)]


def warnings(use, seconds, **options):
    """Whether there is a warning, once for each time that this changes."""
    states = (e.nearly_full or e.full_soon for e in follow(use, seconds, **options))
    return [state for state, _ in groupby(states)]


def saw(now, period=300):
    """History that grows by 150 MB, and is compacted."""
    return 300 + 150 * (now % period) / period


class EstimateTests(SynchronousTestCase):
    """`Growth.full_in_seconds`."""

    def test_start(self) -> None:
        """It is not known until two compactions were seen."""
        self.assertEqual(set(estimates(saw, 715)), {None})
        self.assertEqual(estimates(saw, 720)[-1], inf)

    def test_steady(self) -> None:
        """A saw does not grow, though the load varies by a third in each tooth."""
        random = Random(1)
        loads = [random.uniform(0.35, 0.65) for _ in range(100)]

        def use(now):
            tooth, age = divmod(now, 300)
            return 200 + 300 * loads[tooth] + age * loads[tooth + 1]

        self.assertEqual(set(estimates(use, 6 * HOUR, every=20)), {None, inf})

    def test_hourly_compaction(self) -> None:
        """Nor does one with long teeth."""
        found = estimates(
            lambda now: saw(now, 3600), 12 * HOUR, every=60, interval=7200
        )
        self.assertEqual(set(found), {None, inf})

    def test_late_compaction(self) -> None:
        """A new leader begins to count the interval again."""

        def use(now):
            return 300 + (now - 1500) / 2 if 1500 <= now < 2100 else saw(now)

        self.assertEqual(set(estimates(use, HOUR)), {None, inf})

    def test_flood(self) -> None:
        """5 MB a second show within a minute, also right after a compaction."""
        found = estimates(lambda now: saw(now) + 5 * max(0, now - 1800), 1860)
        self.assertEqual(round(found[-1]), 280)

    def test_flood_at_the_start(self) -> None:
        """One that leaves no time for a compaction shows at once."""
        self.assertEqual(estimates(lambda now: 10 * now, 60)[-1], 140)

    def test_flood_ends(self) -> None:
        """Its estimate goes with it."""
        found = estimates(lambda now: 5 * min(100, max(0, now - 1800)), 2 * HOUR)
        self.assertEqual(set(found[1930 // 5 :]), {inf})

    @slow
    def test_steps(self) -> None:
        """An import, a large delete and a defragmentation are no growth."""
        for before, after in ((0, 900), (900, 0), (100, 80)):
            found = estimates(
                lambda now, a=before, b=after: saw(now) + (a if now < 4000 else b),
                4 * HOUR,
                every=10,
            )
            self.assertEqual(set(found), {None, inf})

    def test_delete_after_growth(self) -> None:
        """The old estimate ends at once."""
        found = estimates(lambda now: now / 5 if now < 7200 else 50, 7200)
        self.assertEqual((round(found[-2]), found[-1]), (2805, inf))

    @slow
    def test_slow_growth(self) -> None:
        """20 MB a day show beneath teeth of 150 MB."""
        found = estimates(lambda now: saw(now) + 20 * now / DAY, 4 * DAY, every=200)
        self.assertEqual(round(found[-1] / DAY), 81)

    def test_gap(self) -> None:
        """After an hour without answers it is not known again."""
        found = estimates(lambda now: None if 1000 < now < 4600 else now / 10, 4700)
        self.assertIsNone(found[-1])

    @slow
    def test_bounded(self) -> None:
        """Neither time nor frequent turns fill the memory."""
        *_, old = follow(saw, 10 * DAY, every=300)
        *_, busy = follow(saw, 2000, every=1)
        self.assertLess(len(old._floors), 2600)
        self.assertLess(len(busy._samples), 200)


@slow
class WarningTests(SynchronousTestCase):
    """`Growth.nearly_full` and `Growth.full_soon`."""

    def test_nearly_full(self) -> None:
        """It stays while the use wavers around 80 %, and ends with a delete."""

        def use(now):
            return 1550 + 100 * (now // 300 % 2) if now < HOUR else 900

        self.assertEqual(warnings(use, HOUR), [False, True, False])

    def test_history(self) -> None:
        """A flood that is compacted early is no lasting growth."""

        def use(now):
            return 100 if now < HOUR else 1000 + 8 * (now % 90)

        self.assertEqual(warnings(use, 3 * HOUR), [False])

    def test_new_load(self) -> None:
        """Nor is the history that builds up when a steady load begins."""

        def use(now):
            age = max(0, now - 4000)
            return 1000 + (age if age < 600 else 300 + age % 300)

        self.assertEqual(warnings(use, 3 * HOUR), [False])

    def test_soon(self) -> None:
        """Growth with pauses gives one warning, which ends after the growth."""

        def use(now):
            rounds, rest = divmod(min(now, 4 * 5400), 5400)
            return 1000 + 100 * rounds + min(rest, 3600) / 36

        self.assertEqual(warnings(use, 12 * HOUR, every=20), [False, True, False])

    def test_soon_ends_with_a_delete(self) -> None:
        """An operator sees that it has helped."""
        found = warnings(lambda now: 1000 + now / 36 if now < 7200 else 900, 7200)
        self.assertEqual(found, [False, True, False])
