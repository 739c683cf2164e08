"""scripts/build-manuals writes pages that man can show."""

from __future__ import annotations

import shutil
import sys
from functools import cache
from importlib.util import find_spec
from pathlib import Path

from twisted.trial.unittest import SkipTest

from e2d.cli.program import COMMANDS
from e2d.config.configuration import KEYS
from tests.harness.cases import SynchronousTestCase
from tests.harness.packaging.environments import Outcome, must, run, workshop
from tests.packaging.tree import ROOT


@cache
def pages() -> Path:
    """The directory of the pages, which are written once."""
    if find_spec("docutils") is None or shutil.which("groff") is None:
        raise SkipTest("takes docutils and groff")
    place = workshop() / "manuals"
    variables = {"PYTHONPATH": str(ROOT), "SOURCE_DATE_EPOCH": "86400"}
    must(run(sys.executable, ROOT / "scripts/build-manuals", place, env=variables))
    return place / "man"


def render(pattern: str) -> Outcome:
    """Format some pages as plain text, with all warnings."""
    return must(run("groff", "-man", "-ww", "-Tutf8", "-P-cbu", *pages().glob(pattern)))


class ManualTests(SynchronousTestCase):
    """The man pages."""

    def test_no_warnings(self) -> None:
        """Groff has nothing to say about any page."""
        self.assertEqual(render("*").err, "")

    def test_every_command(self) -> None:
        """Each command has a page, with its options."""
        found = {each.stem.removeprefix("e2d-") for each in pages().iterdir()}
        self.assertEqual(set(COMMANDS) - found, set())
        self.assertIn("--dry-run", render("e2d-snapshot-restore.1").out)

    def test_every_key(self) -> None:
        """e2d.yaml(5) names each key."""
        self.assertEqual(set(KEYS) - set(render("e2d.yaml.5").out.split()), set())

    def test_date(self) -> None:
        """The date is ``SOURCE_DATE_EPOCH``, so a build can be reproduced."""
        self.assertIn("1970-01-02", render("e2d.1").out)
