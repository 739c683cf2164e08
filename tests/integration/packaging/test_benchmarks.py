"""The benchmarks print their help, and that of growth runs. No figure is tested."""

from __future__ import annotations

import json
import sys

from tests.harness.cases import SynchronousTestCase
from tests.harness.packaging.environments import Outcome, run
from tests.options import long, scaled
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


class GrowthTests(SynchronousTestCase):
    """``growth.py`` with real processes."""

    @long
    def test_cases(self) -> None:
        """Each case passes its check at the least size."""
        script = ROOT / "benchmarks/growth.py"
        ended = run(sys.executable, script, "--check", seconds=scaled(1800))
        self.assertEqual(ended.code, 0, ended.out + ended.err)
        cases = json.loads(ended.out.splitlines()[-1])["cases"]
        listed = run(sys.executable, script, "--list").out.splitlines()
        self.assertEqual(list(cases), listed)
