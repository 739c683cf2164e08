"""The committed diagrams agree with their sources. These tests need no Graphviz."""

from __future__ import annotations

import re
from hashlib import sha256

from twisted.trial.unittest import SynchronousTestCase

from tests.docs.pages import DOCS

SOURCES = sorted(DOCS.rglob("*.dot"))


class DiagramTests(SynchronousTestCase):
    """Each diagram is a Graphviz file, and an SVG beside it."""

    def test_each_has_a_source(self) -> None:
        """Sources and pictures come in pairs."""
        pictures = sorted(DOCS.rglob("*.svg"))
        self.assertIn(DOCS / "guide/setup/cluster.svg", pictures)
        self.assertEqual([each.with_suffix(".svg") for each in SOURCES], pictures)

    def test_up_to_date(self) -> None:
        """Each picture has the hash of today's source."""
        stale = [
            source.name
            for source in SOURCES
            if sha256(source.read_bytes()).hexdigest()
            not in source.with_suffix(".svg").read_text()
        ]
        self.assertEqual(stale, [], f"run `make diagrams` for {stale}")

    def test_shown_with_alt_text(self) -> None:
        """Each picture is on a page, with a text for readers who cannot see it."""
        shown = {
            page.parent / name
            for page in DOCS.rglob("*.rst")
            for name in re.findall(r"image:: (\S+\.svg)\n +:alt: \w", page.read_text())
        }
        self.assertEqual(shown, {each.with_suffix(".svg") for each in SOURCES})

    def test_stages_of_a_restore(self) -> None:
        """The diagram has the protocol's steps, in their order."""
        protocol = (DOCS / "internals/recovery-protocol.rst").read_text()
        diagram = (DOCS / "disasters/restore.dot").read_text()
        self.assertEqual(
            re.findall(r"<b>\d\. (\w+)</b>", diagram),
            re.findall(r"(?m)^#\. \*\*(\w+)\.\*\*", protocol),
        )
