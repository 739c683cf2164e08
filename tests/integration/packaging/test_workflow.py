"""The workflows for GitHub Actions."""

from __future__ import annotations

import json
import re
import shutil

from twisted.trial.unittest import SkipTest

from tests.harness.cases import SynchronousTestCase
from tests.harness.packaging.environments import must, run
from tests.packaging.tree import ROOT
from tests.suites import long_parts

WORKFLOW = ROOT / ".github/workflows/ci.yml"


class WorkflowTests(SynchronousTestCase):
    """What can be checked without GitHub."""

    def test_actionlint(self) -> None:
        """Their syntax, expressions and the inputs of known actions are valid."""
        fetched = ROOT / "build/actionlint/bin/actionlint"
        program = shutil.which(fetched) or shutil.which("actionlint")
        if program is None:
            raise SkipTest("actionlint is missing: run `make programs`")
        must(run(program, *WORKFLOW.parent.glob("*.yml"), cwd=ROOT))

    def test_go(self) -> None:
        """All workflows, and the image, get the minor version that builds accept."""
        pin = "packaging/bundle/go-version"
        for path in WORKFLOW.parent.glob("*.yml"):
            chosen = re.findall(r"go-version(?:-file)?: (.*)", path.read_text())
            self.assertEqual(set(chosen), {pin}, path.name)
        image = f"/golang:{(ROOT / pin).read_text().strip()} "
        self.assertIn(image, (ROOT / "packaging/Containerfile").read_text())

    def test_packages(self) -> None:
        """Scheduled jobs skip .ci/run, so the workflow installs all that it would."""
        needed = re.findall(r"missing\+=\((.+)\)", (ROOT / ".ci/run").read_text())
        [installed] = re.findall(
            r"apt-get install((?:.*\\\n)*.*)", WORKFLOW.read_text()
        )
        self.assertIn("rsync", needed)
        self.assertEqual(set(needed) - set(installed.split()), set())

    def test_targets(self) -> None:
        """The schedule has each suite and each part, and the Makefile has those."""
        scheduled = re.findall(r"'(\[[^']+\])'", WORKFLOW.read_text())
        named = {name for text in scheduled[1:] for name in json.loads(text) if name}
        parts = {f"test-long-{part}" for part in long_parts().keys() - {"debian"}}
        others = {"test-release", "deb-test", "coverage", "fuzz"}
        pythons = {"test-full PYTHON=python3.13", "test-full PYTHON=python3.15"}
        self.assertEqual(named, parts | others | pythons)
        must(run("make", "-C", ROOT, "--dry-run", "test-full", *parts, *others))
