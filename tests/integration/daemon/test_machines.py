"""The tests' own networks leave nothing behind."""

from __future__ import annotations

import signal
import subprocess
import sys
from pathlib import Path

from tests.harness.cases import TestCase
from tests.harness.machines.network import namespaces_missing
from tests.harness.watching import PATIENCE, is_running, until
from tests.packaging.tree import ROOT

KILLED = """
import os, signal, subprocess
from tests.harness.machines.network import Network
machine = Network().machine(1)
command = machine.command("sh", "-c", "echo there; exec sleep 1000")
child = subprocess.Popen(command, stdout=subprocess.PIPE)
child.stdout.readline()
print(machine.namespace, child.pid, flush=True)
os.kill(os.getpid(), signal.SIGKILL)
"""


class KilledTests(TestCase):
    """Tests were killed half-way."""

    skip = namespaces_missing()

    def test_nothing_is_left(self) -> None:
        """Their namespaces go, and with them whatever ran there."""
        ended = subprocess.run(
            [sys.executable, "-c", KILLED],
            check=False,
            capture_output=True,
            text=True,
            cwd=ROOT,
            timeout=PATIENCE,
        )
        self.assertEqual(ended.returncode, -signal.SIGKILL, ended.stderr)
        namespace, pid = ended.stdout.split()
        until("the process is gone", lambda: not is_running(int(pid)))
        path = Path("/run/netns", namespace)
        until("the namespace is gone", lambda: not path.exists())
