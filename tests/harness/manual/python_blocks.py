"""Runs the Python blocks of a page of the manual."""

from __future__ import annotations

import subprocess
import sys

from tests.docs.pages import blocks
from tests.harness.e2db.databases import PATIENCE, etcd_of
from tests.packaging.tree import ROOT


def run_page(page: str, line) -> tuple[int, str]:
    """Run the Python blocks of a page as one program; return its status and errors."""
    program = "\n".join(blocks(f"e2db/{page}", "python"))
    assert "127.0.0.1:2379" in program
    program = program.replace("127.0.0.1:2379", etcd_of(line).endpoint)
    done = subprocess.run(
        [sys.executable, "-c", program],
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=PATIENCE,
        check=False,
    )
    return done.returncode, done.stderr
