"""The first cluster of the manual, on three machines with the default ports."""

from __future__ import annotations

import json
import os
import re
import shutil
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.harness.cases import SynchronousTestCase
from tests.harness.etcd.lines import newest
from tests.harness.machines.network import Network, namespaces_missing
from tests.harness.manual.pages import Reader, shell_at
from tests.harness.nodes.clusters import RESEATING
from tests.harness.nodes.warnings import own_warnings
from tests.harness.snapshots.restores import age_heartbeats
from tests.harness.watching import is_running, until
from tests.packaging.tree import ROOT

NUMBERS = (15, 16, 17)
PROXY = "http://127.0.0.1:3128"
"""Nothing listens there, on any of the test's machines."""
CLIENT = (
    "cd keep/client; NO_PROXY='*' etcdctl --cacert ca.crt"
    " --endpoints https://10.77.0.16:2379"
)
ADMIN = f"{CLIENT} --cert client.crt --key client.key"
OF_THE_MACHINE = re.compile(r"E2D-W5[012]|known bugs")
"""Warnings of a busy machine, and of the etcd that it has."""


class GettingStartedCase(SynchronousTestCase):
    """
    ``docs/guide/setup/getting-started.rst``: nothing but ``e2d init`` configures the
    nodes.
    """

    skip = namespaces_missing()

    def setUp(self) -> None:
        """Open the page. Each machine's first address is not the listed one."""
        self.root = Path(self.enterContext(TemporaryDirectory(prefix="e2d-")))
        network = Network()
        self.addCleanup(network.close)
        self.homes = [self.root / str(number) for number in NUMBERS]
        self.shells = [self.shell(network, number) for number in NUMBERS]
        self.laptop = self.shell(network, 9)
        (self.root / "store").mkdir()
        self.reader = reader = Reader(self, "getting-started")
        reader.blanks["10.0.2."] = "10.77.0."
        reader.blanks["s3://my-bucket/orders/"] = f"{self.root}/store"

    def start_cluster(self):
        """Follow the page until a client has read a key."""
        self.reader.type_next(self.laptop)
        self.install("9/node")
        shutil.rmtree(self.root / "9/node")
        self.reader.type_next(*self.shells)
        self.reader.type_next(self.shells[0])
        self.reader.type_next(self.laptop)

    def shell(self, network, number):
        """A shell on a new machine, whose proxy does not lead to the cluster."""
        home = self.root / str(number)
        home.mkdir()
        variables = {
            "PATH": f"{newest().directory}:{os.defpath}",
            "PYTHONPATH": str(ROOT),
            "XDG_RUNTIME_DIR": str(home),
        }
        for name in ("http_proxy", "https_proxy", "all_proxy", "grpc_proxy"):
            variables[name] = variables[name.upper()] = PROXY
        return shell_at(network.machine_of_two(number), home, variables)

    def sh(self, line, shell=None):
        """Run a command that must succeed, by default on the operator's machine."""
        done = (shell or self.laptop)(line)
        self.assertEqual(done.returncode, 0, done.stdout)
        return done.stdout

    def wait(self, line):
        """Repeat a command there until it succeeds."""
        until(line, lambda: self.laptop(line).returncode == 0, RESEATING, 1.0)

    def install(self, source):
        """Give each machine an empty disk with a copy of that directory."""
        for home in self.homes:
            shutil.rmtree(home)
            shutil.copytree(self.root / source, home / "node")

    def wait_stopped(self, home):
        """Wait for the end of a machine's e2d."""
        pid = int((home / "e2d.pid").read_text())
        until("e2d has stopped", lambda: not is_running(pid))

    def assert_no_warning(self):
        """No node has one, once a write is in the store."""
        put = json.loads(self.sh(f"{ADMIN} put last write -w json"))
        revision = put["header"]["revision"]
        self.wait(f"e2d snapshot verify -c keep/node/e2d.yaml --revision {revision}")
        for number, shell in zip(NUMBERS, self.shells, strict=True):
            status = json.loads(self.sh("e2d status --json", shell))
            found = [w for w in own_warnings(status) if not OF_THE_MACHINE.search(w)]
            self.assertEqual(found, [])
            url = f"https://10.77.0.{number}:2379"
            self.assertEqual(status["etcd"]["client_url"], url)

    def stop_first_node(self):
        """Follow the rest of the page."""
        self.reader.type_next(self.shells[0])
        self.wait_stopped(self.homes[0])
        self.reader.type_next(*self.shells[1:])

    def lose_all_and_restore(self):
        """Stop the other two. Then only keep/ and the store are left."""
        self.reader.type_again(5, *self.shells[1:])
        for home in self.homes:
            self.wait_stopped(home)
        age_heartbeats(self.root / "store")
        self.install("9/keep/node")
        self.reader.type_again(2, *self.shells)
        self.wait(f"{ADMIN} get last | grep -x write")
        self.assertIn("hello", self.sh(f"{ADMIN} get greeting"))
