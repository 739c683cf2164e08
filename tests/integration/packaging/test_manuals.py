"""scripts/build-manuals writes pages that man can show."""

from __future__ import annotations

import re
import shutil
import sys
from functools import cache
from importlib.metadata import packages_distributions
from importlib.util import find_spec
from pathlib import Path

from twisted.trial.unittest import SkipTest

from e2d.cli.program import COMMANDS
from e2d.config.configuration import KEYS
from tests.harness.cases import SynchronousTestCase
from tests.harness.packaging.environments import Outcome, must, needed, run, workshop
from tests.packaging.tree import DEBIAN_NAMES, ROOT

WITHOUT = """
import runpy, sys
sys.modules.update(dict.fromkeys({modules}))
runpy.run_path(sys.argv.pop(1), run_name="__main__")
"""


def undeclared_modules() -> list[str]:
    """The libraries that a machine lacks if it has only Debian's Build-Depends."""
    source = (ROOT / "debian/control").read_text().partition("\nPackage: ")[0]
    pypi = {debian: name for name, debian in DEBIAN_NAMES.items()}
    declared = [pypi.get(name, name) for name in re.findall(r"python3-(.+),", source)]
    present = {"e2d", *(each.name for each in needed(declared).values())}
    owners = packages_distributions()
    return [module for module in owners if present.isdisjoint(owners[module])]


@cache
def pages() -> Path:
    """The directory of the pages, written once with only the Build-Depends."""
    if find_spec("docutils") is None or shutil.which("groff") is None:
        raise SkipTest("takes docutils and groff")
    place = workshop() / "manuals"
    variables = {"PYTHONPATH": str(ROOT), "SOURCE_DATE_EPOCH": "86400"}
    python = (sys.executable, "-c", WITHOUT.format(modules=undeclared_modules()))
    must(run(*python, ROOT / "scripts/build-manuals", place, env=variables))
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
