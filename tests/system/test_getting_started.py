"""The first cluster of the manual, on three machines with the default ports."""

from __future__ import annotations

import os
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.docs.pages import blocks
from tests.harness.cases import SynchronousTestCase
from tests.harness.lines import newest
from tests.harness.machines import Network, namespaces_missing
from tests.harness.manual import Reader, shell_at
from tests.harness.watching import is_running, until
from tests.packaging.tree import ROOT


class GettingStartedTests(SynchronousTestCase):
    """``docs/getting-started.rst``."""

    skip = namespaces_missing()

    def test_page(self) -> None:
        """Three nodes form a cluster, and two of them keep it serving."""
        reader = Reader(self, "getting-started")
        (config,) = blocks("getting-started", "yaml")
        root = Path(self.enterContext(TemporaryDirectory(prefix="e2d-")))
        network = Network()
        self.addCleanup(network.close)
        shells = []
        for number in (15, 16, 17):
            home = root / str(number)
            home.mkdir()
            (home / "config.yaml").write_text(config.replace("10.0.2.", "10.77.0."))
            variables = {
                "PATH": f"{newest().directory}:{os.defpath}",
                "PYTHONPATH": str(ROOT),
                "XDG_RUNTIME_DIR": str(home),
            }
            shells.append(shell_at(network.machine(number), home, variables))
        reader.type_next(*shells)
        reader.type_next(shells[0])
        reader.type_next(shells[0])
        pid = int((root / "15/e2d.pid").read_text())
        until("e2d has stopped", lambda: not is_running(pid))
        reader.type_next(*shells[1:])
