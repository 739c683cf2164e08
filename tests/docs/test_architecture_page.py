"""What ``architecture.rst`` and ``BEHAVIOURS.md`` name is in the tree."""

from __future__ import annotations

import re
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

ROOT = Path(__file__).parents[2]
TEXT = (ROOT / "docs/internals/architecture.rst").read_text()
BEHAVIOURS = (ROOT / "docs/BEHAVIOURS.md").read_text()
TEXT += BEHAVIOURS.replace("`", "``")
LITERALS = frozenset(" ".join(each.split()) for each in re.findall(r"``(.+?)``", TEXT))
OURS = re.compile(r"[A-Z]\w+(\.\w+)?|[a-z]+(_[a-z]+)+|_[a-z_]+")
"""Classes, their methods, constants and functions: not keys, such as ``evictAfter``."""


def exists(path: str) -> bool:
    """Whether a file or directory is there, or below ``e2d``."""
    return (ROOT / path).exists() or (ROOT / "e2d" / path).exists()


class ArchitecturePageTests(SynchronousTestCase):
    """A newcomer finds what the page sends him to."""

    def test_paths(self) -> None:
        """Every file and directory exists."""
        paths = {each for each in LITERALS if re.fullmatch(r"[\w./-]+/[\w./-]*", each)}
        self.assertIn("cluster/planning.py", paths)
        self.assertIn("tests/hooks/test_service.py", paths)
        self.assertEqual([], sorted(path for path in paths if not exists(path)))

    def test_links(self) -> None:
        """Every link of ``BEHAVIOURS.md`` leads to a page. Sphinx does not read it."""
        pages = set(re.findall(r"\]\(([^)#]+)", BEHAVIOURS))
        self.assertIn("internals/architecture.rst", pages)
        self.assertEqual([], sorted(p for p in pages if not exists(f"docs/{p}")))

    def test_names(self) -> None:
        """Every class, function and constant is defined in the package."""
        sources = [path.read_text() for path in (ROOT / "e2d").rglob("*.py")]
        distinct = set("\n".join(sources).split())
        words = set(re.findall(r"\w+", " ".join(distinct)))
        names = {each for each in LITERALS if OURS.fullmatch(each)}
        self.assertIn("ConditionTimers", names)
        missing = {name for name in names if not words.issuperset(name.split("."))}
        self.assertEqual(set(), missing)
