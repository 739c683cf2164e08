"""``tests/constraints.txt``, which ``scripts/refresh-constraints`` writes."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from tests.packaging.requirements import name_of
from tests.packaging.tree import ROOT, lines, setup_cfg


class ConstraintsTests(SynchronousTestCase):
    """The file keeps up with setup.cfg."""

    def test_all_are_pinned(self) -> None:
        """Each requirement of e2d, its tests and its checks has an exact version."""
        config = setup_cfg()
        wanted = [
            *lines(config, "options", "install_requires"),
            *lines(config, "options.extras_require", "test"),
            *lines(config, "options.extras_require", "check"),
        ]
        text = (ROOT / "tests/constraints.txt").read_text()
        pinned = {name_of(line) for line in text.splitlines() if "==" in line}
        self.assertEqual(set(map(name_of, wanted)) - pinned, set())
