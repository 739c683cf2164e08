"""Tests of `tests.simulation.trying`."""

from __future__ import annotations

import os
from collections import Counter
from functools import partial

from twisted.trial.unittest import SynchronousTestCase

from simulation.swim.simulation import PropertyViolated
from tests.options import thorough
from tests.simulation import trying
from tests.simulation.trying import (
    SeedScenario,
    failing_seeds,
    failures,
    failures_on_cores,
    story_of,
)


class _Weak:
    """Fails with all seeds from five on."""

    def run(self, seed: int) -> float:
        """Fail or not."""
        if seed >= 5:
            raise PropertyViolated("weak", f"seed {seed} was too much")
        return 0.0


def _weakness(scenario: SeedScenario, seed: int) -> str | None:
    if seed == 3:
        os._exit(7)
    return story_of(scenario, seed)


def _process(_case: int) -> str | None:
    return str(os.getpid())


class TryingTests(SynchronousTestCase):
    """`failing_seeds` and `failures`."""

    def setUp(self) -> None:
        """Keep them in this process, also in the long run."""
        self.patch(trying, "LONG", False)

    def test_stories(self) -> None:
        """All failures are told, with the invariant that was violated."""
        self.assertEqual(failing_seeds(_Weak(), range(5)), [])
        told = failing_seeds(_Weak(), range(4, 7))
        self.assertEqual(len(told), 2)
        self.assertIn("seed 5 was too much", told[0])
        self.assertIn("seed 6 was too much", told[1])

    def test_a_crash_is_no_story(self) -> None:
        """
        Only violated invariants are results; other errors are defects of the tests.
        """
        cases = {"a": 1, "b": 0}
        self.assertRaises(ZeroDivisionError, failures, lambda n: str(1 / n), cases)


@thorough
class CoresTests(SynchronousTestCase):
    """`failures_on_cores`: see Note [A process for some dozens]."""

    def test_stories(self) -> None:
        """Failures in other processes are told here, with the names of the cases."""
        attempt = partial(_weakness, _Weak())
        told = failures_on_cores(attempt, {"five": 5, "four": 4}, 2)
        self.assertEqual(len(told), 1)
        self.assertTrue(told[0].startswith("five: "), told)
        self.assertIn("seed 5 was too much", told[0])

    def test_a_process_that_ends_too_early(self) -> None:
        """
        It is a failure of the case that it ran, and the other cases are still tried.
        """
        attempt = partial(_weakness, _Weak())
        cases = {f"seed {number}": number for number in (3, 6, 0, 1, 2, 4, 0, 1)}
        told = sorted(failures_on_cores(attempt, cases, 1))
        self.assertEqual(len(told), 2)
        self.assertEqual(told[0], "seed 3: its process ended with 7")
        self.assertTrue(told[1].startswith("seed 6: "), told)

    def test_processes_are_followed_by_others(self) -> None:
        """No process grows with the number of seeds."""
        cases = {str(number): number for number in range(8)}
        told = failures_on_cores(_process, cases, 1)
        pids = Counter(story.partition(" ")[2] for story in told)
        self.assertEqual(sorted(pids.values()), [2, 2, 2, 2])
        self.assertNotIn(str(os.getpid()), pids)
