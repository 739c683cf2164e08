"""Prometheus takes the alert rules of the manual, and they fire when they should."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from tests.docs.pages import DOCS, blocks
from tests.packaging.tree import ROOT

PROMTOOL = shutil.which(ROOT / "build/promtool/usr/bin/promtool")


class PromtoolTests(SynchronousTestCase):
    """``docs/alerts.yml``."""

    skip = None if PROMTOOL else "no promtool: run make programs"

    def assert_accepted(self, *words: str | Path) -> None:
        """Promtool succeeds with these arguments."""
        done = subprocess.run(
            [str(PROMTOOL), *words], capture_output=True, text=True, check=False
        )
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def test_rules(self) -> None:
        """They are well formed."""
        self.assert_accepted("check", "rules", "--lint-fatal", DOCS / "alerts.yml")

    def test_configuration(self) -> None:
        """So is the configuration that the page shows."""
        config = Path(self.mktemp())
        config.write_text(blocks("monitoring", "yaml")[0])
        shutil.copy(DOCS / "alerts.yml", config.parent)
        self.assert_accepted("check", "config", config)

    def test_firing(self) -> None:
        """Each story raises its alerts, and no others."""
        self.assert_accepted("test", "rules", ROOT / "tests/fixtures/alert-stories.yml")
