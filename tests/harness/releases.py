"""Lets a node run the last release without a change log, or this e2d again."""

from __future__ import annotations

import subprocess
import sys
import tempfile
from contextlib import suppress
from functools import cache
from pathlib import Path

from twisted.trial.unittest import SkipTest

from tests.harness.daemon import Daemon
from tests.packaging.tree import ROOT
from tests.tarballs import extract

__all__ = ["roll_back", "upgrade"]

OLD = "ba3a8d1"


@cache
def _old_source() -> Path:
    """Where the packages of that release are; git unpacks them once."""
    source = ROOT / "build/releases" / OLD
    if source.exists():
        return source
    source.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=source.parent) as work:
        archive, unpacked = Path(work, "source.tar"), Path(work, "source")
        try:
            subprocess.run(
                ["git", "archive", f"--output={archive}", OLD, "e2d", "twisted"],
                cwd=ROOT,
                capture_output=True,
                check=True,
            )
        except (OSError, subprocess.CalledProcessError):
            raise SkipTest(f"needs git, and a clone with the commit {OLD}") from None
        extract(archive, unpacked)
        with suppress(OSError):  # another test was faster
            unpacked.rename(source)
    return source


def roll_back(*nodes: Daemon) -> None:
    """Their next start and their commands are of the old release."""
    for node in nodes:
        node.variables = {**node.variables, "PYTHONPATH": str(_old_source())}
        snapshot = node.keys["snapshot"].items()
        node.configure(snapshot={k: v for k, v in snapshot if k != "continuous"})
        found = node.run(sys.executable, "-c", "import e2d; print(e2d.__file__)")
        assert found.out.startswith(str(_old_source())), found


def upgrade(*nodes: Daemon) -> None:
    """Their next start and their commands are of this e2d, with the change log."""
    for node in nodes:
        node.variables = {**node.variables, "PYTHONPATH": str(ROOT)}
        logged = {"continuous": {"enabled": True}}
        node.configure(snapshot={**node.keys["snapshot"], **logged})
