"""The benchmark of growth leaves out no command, and flags what it should."""

import subprocess
import sys

import click

from twisted.trial.unittest import SynchronousTestCase

from benchmarks.growth_parts.frame import Case, Cost, Row
from e2d.cli.program import program
from tests.options import scaled, slow
from tests.packaging.tree import ROOT


class CaseTests(SynchronousTestCase):
    """The table of cases."""

    @slow
    def test_every_command(self) -> None:
        """Each command of ``snapshot`` and ``keys`` has a case."""
        listed = subprocess.check_output(  # noqa: S603 - our own script
            [sys.executable, ROOT / "benchmarks/growth.py", "--list"],
            text=True,
            timeout=scaled(60),
        )
        names = (line.partition(": ")[2] for line in listed.splitlines())
        context = click.Context(program)
        commands = {
            (group, name)
            for group in ("snapshot", "keys")
            for name in program.get_command(context, group).list_commands(context)
        }
        self.assertIn(("keys", "diff"), commands)
        self.assertEqual(commands - {tuple(e.split()[:2]) for e in names}, set())


def flags(seconds, peer=(), **options):
    """Judge the seconds that a server has spent at the three sizes."""
    costs = ([Cost(0, each, each) for each in side] for side in (seconds, peer))
    return Row(Case("case", print, print, **options), *costs).flags


class FlagTests(SynchronousTestCase):
    """What counts as too much."""

    def test_growth(self) -> None:
        """A long start hides no growth."""
        self.assertEqual(flags([1, 1.3, 4]), [])
        self.assertEqual(flags([1, 1.3, 9]), ["GROWS"])
        self.assertEqual(flags([1, 1.3, 4], job=1), ["GROWS"])

    def test_noise(self) -> None:
        """A small difference over a smaller one is no growth."""
        self.assertEqual(flags([1, 1.001, 1.1], job=1), [])

    def test_ratio(self) -> None:
        """The start counts neither for the command nor for its peer."""
        self.assertEqual(flags([1, 1, 1.5], [0, 0.01, 0.1]), [])
        self.assertEqual(flags([1, 1.3, 4], [0, 0.01, 0.1]), ["SLOW"])
        self.assertEqual(flags([1, 1.3, 4], [1, 1.1, 2], most=2), ["SLOW"])
