"""What code and tests cite by name is in the docs."""

from __future__ import annotations

import re
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

ROOT = Path(__file__).parents[2]
PLACES = ("benchmarks", "e2d", "simulation", "tests")
CITED = re.compile(r'See "([^"]+)" in (docs/[\w/-]+\.rst)')
HEADING = re.compile(r"^(.+)\n([-~])\2+$", re.MULTILINE)


def cited(path: Path) -> list[tuple[str, str]]:
    """The page and the name of each citation, also where it is wrapped."""
    source = path.read_text()
    if "docs/" not in source:
        return []
    text = re.sub(r"\s+(?:# )?", " ", source)
    return [(page, name) for name, page in CITED.findall(text)]


class NamedRulesTests(SynchronousTestCase):
    """The one form of citation: the name of an entry, and its page."""

    def test_each_is_there(self) -> None:
        """Each name that is cited is a heading of the page."""
        paths = [path for place in PLACES for path in (ROOT / place).rglob("*.py")]
        names = {name for path in paths for name in cited(path)}
        there = {
            (str(page.relative_to(ROOT)), match[1])
            for page in (ROOT / "docs").rglob("*.rst")
            for match in HEADING.finditer(page.read_text())
        }
        self.assertIn(("docs/internals/safety.rst", "Lost is not new"), names)
        self.assertEqual(names - there, set())
