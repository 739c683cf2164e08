"""Paths of pages outside the manual, which Sphinx does not check, lead to a page."""

from __future__ import annotations

import re

from twisted.trial.unittest import SynchronousTestCase

from tests.docs.pages import DOCS

SOURCES = (
    "*.md", "newsfragments/*", "scripts/*", "deploy/*/*.tf", "packaging/*",
    "packaging/*/*", "benchmarks/**/*.py", "e2d/**/*.py", "simulation/**/*.py",
    "tests/**/*.py",
)  # fmt: skip


class PagePathTests(SynchronousTestCase):
    """A page that moves leaves no dead reference."""

    def test_cited_pages(self) -> None:
        """Each page that the README, the code or a test names by its path exists."""
        pages = {
            page.decode()
            for pattern in SOURCES
            for path in DOCS.parent.glob(pattern)
            if path.is_file()
            for page in re.findall(
                rb"(?:docs|share/doc/[\w@-]+)/([\w/-]+\.rst)", path.read_bytes()
            )
        }
        self.assertIn("internals/safety.rst", pages)
        self.assertEqual([page for page in pages if not (DOCS / page).exists()], [])
