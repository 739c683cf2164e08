"""A test case for the project's scripts."""

from __future__ import annotations

import os
import shutil
import tempfile
from pathlib import Path

from tests.harness.cases import SynchronousTestCase
from tests.harness.packaging.environments import Outcome, run
from tests.packaging.tree import ROOT


def copy_runner(root: Path) -> Path:
    """A copy of ``scripts/run-tests`` for other tests, which need no etcd."""
    modules = (f"tests/{name}.py" for name in ("options", "prose", "suites"))
    for name in ("scripts/run-tests", *modules):
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, root / name)
    (root / "tests/__init__.py").write_text("from . import prose; prose.note_reads()")
    (root / "scripts/fetch-etcd").write_text("print('/nowhere')")
    return root / "scripts/run-tests"


class ScriptTestCase(SynchronousTestCase):
    """A directory whose commands come before all others."""

    def setUp(self) -> None:
        """An empty directory, and its bin/ on PATH."""
        scratch = tempfile.TemporaryDirectory(prefix="e2d-scripts-")
        self.addCleanup(scratch.cleanup)
        self.directory = Path(scratch.name)
        (self.directory / "bin").mkdir()

    def command(self, name: str, body: str) -> Path:
        """A shell script that takes the place of a command."""
        path = self.directory / "bin" / name
        path.write_text(f"#!/bin/sh\n{body}\n")
        path.chmod(0o755)
        return path

    def run_here(self, *command: str | Path) -> Outcome:
        """Run a command with those scripts in front."""
        path = f"{self.directory / 'bin'}:{os.environ['PATH']}"
        return run(*command, env={"PATH": path})
