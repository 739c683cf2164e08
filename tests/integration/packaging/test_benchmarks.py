"""The benchmarks print their help. Their results are not tested."""

from __future__ import annotations

import sys

from tests.harness.cases import SynchronousTestCase
from tests.harness.packaging.environments import Outcome, run
from tests.packaging.tree import ROOT


class HelpTests(SynchronousTestCase):
    """Each script has ``--help``."""

    def test_help(self) -> None:
        """It tells how the script is called, and measures nothing."""
        scripts = sorted((ROOT / "benchmarks").glob("*.py"))
        self.assertTrue(scripts)
        for script in scripts:
            ended = run(sys.executable, script, "--help")
            self.assertIn(f"usage: {script.name}", ended.out)
            self.assertEqual(ended, Outcome(code=0, out=ended.out, err=""))
