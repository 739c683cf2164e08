"""packaging/e2d.spec agrees with the program."""

from __future__ import annotations

import re

from twisted.trial.unittest import SynchronousTestCase

from e2d import __version__
from tests.packaging.tree import ROOT


class SpecTests(SynchronousTestCase):
    """What the spec repeats."""

    def test_version_is_the_same(self) -> None:
        """Else rpmbuild does not find the source archive."""
        spec = (ROOT / "packaging/e2d.spec").read_text(encoding="utf-8")
        self.assertEqual(re.findall(r"(?m)^Version: +(.*)", spec), [__version__])
