"""``packaging/bundle/locks``, which ``scripts/build-dist --refresh-locks`` writes."""

from __future__ import annotations

import re

from packaging.requirements import Requirement

from twisted.trial.unittest import SynchronousTestCase

from tests.packaging.requirements import name_of
from tests.packaging.tree import ROOT, lines, setup_cfg

LOCKS = ROOT / "packaging/bundle/locks"
ADVICE = "run scripts/build-dist --refresh-locks"


def locked(name: str) -> dict[str, str]:
    """The version of each distribution that has a hash."""
    entry = r"(\S+)==(\S+) \\\n +--hash=sha256:\w{64}"
    return dict(re.findall(entry, (LOCKS / name).read_text()))


class LockTests(SynchronousTestCase):
    """The locks keep up with the rest of the tree."""

    def test_requirements(self) -> None:
        """The wheels were chosen for the requirements in setup.cfg, and meet them."""
        wanted = [
            *lines(setup_cfg(), "options", "install_requires"),
            *lines(setup_cfg(), "options.extras_require", "azure"),
        ]
        recorded = re.findall(r"(?m)^# for (.*)", (LOCKS / "wheels.txt").read_text())
        self.assertEqual(recorded, wanted, ADVICE)
        for line in wanted:
            version = locked("wheels.txt")[name_of(line)]
            self.assertIn(version, Requirement(line).specifier, ADVICE)

    def test_tested_versions(self) -> None:
        """The bundle has the versions that all other tests run with."""
        pins = re.findall(r"(\S+)==(\S+)", (ROOT / "tests/constraints.txt").read_text())
        tested = {(name_of(name), version) for name, version in pins}
        bundled = locked("wheels.txt") | locked("tools.txt")
        self.assertEqual(bundled.items() - tested, set(), ADVICE)

    def test_conda(self) -> None:
        """Each package is one file of its platform, with a hash and without a host."""
        for arch, platform in (("amd64", "linux-64"), ("arm64", "linux-aarch64")):
            for line in (LOCKS / f"conda-{arch}.txt").read_text().splitlines()[1:]:
                self.assertRegex(line, rf"^({platform}|noarch)/[^/]+#[0-9a-f]{{64}}$")
