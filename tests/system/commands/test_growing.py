"""The steps that ``e2d scale`` prints on a single node, typed under a writer."""

from __future__ import annotations

import json
import os
import re
import shutil
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.harness.cases import SynchronousTestCase
from tests.harness.etcd.lines import newest
from tests.harness.machines.network import Network, namespaces_missing
from tests.harness.manual.growing import Steps
from tests.harness.manual.pages import shell_at
from tests.harness.nodes.clusters import RESEATING
from tests.harness.snapshots.steady_writes import meanwhile
from tests.harness.watching import is_running, until
from tests.options import long, scaled
from tests.packaging.tree import ROOT

RUN = "e2d run -c node/e2d.yaml"
SERVING = f"e2d wait --for serving --timeout {scaled(60):.0f}s"
BACKED_UP = f"e2d wait --for backed-up --timeout {scaled(90):.0f}s"
WITH_TLS = (
    "etcdctl --cacert keep/client/ca.crt --cert keep/client/client.crt"
    " --key keep/client/client.key --endpoints https://127.0.0.1:2379"
)


class GrowingTests(SynchronousTestCase):
    """Three machines, numbered from 1. Their homes stand for the same path."""

    skip = namespaces_missing()

    def setUp(self):
        """Make the machines."""
        self.root = Path(self.enterContext(TemporaryDirectory(prefix="e2d-")))
        network = Network()
        self.addCleanup(network.close)
        self.shells = {}
        for number in (1, 2, 3):
            home = self.root / str(number)
            home.mkdir()
            variables = {
                "PATH": f"{newest().directory}:{os.defpath}",
                "PYTHONPATH": str(ROOT),
                "XDG_RUNTIME_DIR": str(home),
            }
            self.shells[number] = shell_at(network.machine(number), home, variables)
        self.file = self.root / "1/node/e2d.yaml"

    def sh(self, line, number=1, code=0):
        """Type a command on a machine. A daemon runs on in the background."""
        line = line.replace(f"{self.root}/1/", f"{self.root}/{number}/")
        if re.search(r"\be2d run\b", line):
            line += " >>e2d.log 2>&1 &"
        done = self.shells[number](line)
        self.assertEqual(done.returncode, code, done.stdout)
        if killed := re.fullmatch(r"kill (\d+)", line):
            until("e2d has ended", lambda: not is_running(int(killed[1])))
        return done.stdout

    def status(self, number=1):
        """A machine's status; empty while its daemon does not answer."""
        done = self.shells[number]("e2d status --json 2>/dev/null")
        return json.loads(done.stdout or "{}")

    def start(self, line=RUN):
        """Start the first node, and wait until it has recorded its size."""
        self.sh(line)
        self.sh(SERVING)
        until("the size is recorded", lambda: self.status()["cluster"]["size"])

    def stop(self, number=1):
        """Stop a machine's e2d."""
        self.sh(f"kill {self.status(number)['node']['pid']}", number)

    def copy_to(self, number):
        """
        Give a machine the first one's directory. The third gets only the files that the
        configuration names, and the second also the first one's certificates.
        """
        own = ("client.*", "server.*", "peer.*") if number == 3 else ()
        target = self.root / f"{number}/node"
        shutil.copytree(
            self.file.parent,
            target,
            ignore=shutil.ignore_patterns(*own),
            dirs_exist_ok=True,
        )

    @contextmanager
    def writing(self, etcdctl):
        """Write on the first machine meanwhile; the keys that etcd acknowledged."""
        acknowledged = []
        tried = []

        def write():
            tried.append(key := f"steady/{len(tried)}")
            if self.shells[1](f"{etcdctl} put {key} x").returncode == 0:
                acknowledged.append(key)

        with meanwhile(write, 0.2):
            until("a write before", lambda: acknowledged)
            yield acknowledged
            before = len(acknowledged)
            until("a write afterwards", lambda: len(acknowledged) > before)

    def grow(self, etcdctl):
        """Follow the steps. The three are then the same cluster, with every write."""
        before = self.status()["cluster"]
        steps = Steps.read(self.sh("e2d scale 3", code=1), "10.77.0.")
        self.assertEqual(self.status()["cluster"]["size"], before["size"])
        with self.writing(etcdctl) as acknowledged:
            self.file.write_text(steps.edited(self.file.read_text()))
            for line in steps.restart:
                self.sh(line)
            self.sh(SERVING)
            for number in (2, 3):
                self.copy_to(number)
                self.sh(steps.start, number)

            def have_joined():
                words = self.shells[1](steps.check).stdout.split()
                return "3 of 3 voters up" in " ".join(words)

            until("all have joined", have_joined, RESEATING, 1.0)
        for number in (2, 3):
            self.sh(SERVING, number)
            found = self.sh("e2d etcdctl get --prefix steady/ --keys-only", number)
            self.assertEqual(set(acknowledged) - set(found.split()), set())
            cluster = self.status(number)["cluster"]
            self.assertEqual(
                cluster["member"]["cluster_id"], before["member"]["cluster_id"]
            )
            urls = sorted(
                url for each in cluster["members"] for url in each["peer_urls"]
            )
            hosts = [url.partition("//")[2] for url in urls]
            self.assertEqual(hosts, [f"10.77.0.{each}:2380" for each in (1, 2, 3)])

    def assert_backed_up(self):
        """The store has all writes, and a new machine can read them."""
        self.sh(BACKED_UP)
        self.sh("e2d snapshot verify -c node/e2d.yaml", 3)

    def test_after_init(self):
        """With TLS and a store."""
        (self.root / "store").mkdir()
        self.sh(f"e2d init --store {self.root}/store")
        self.start()
        self.grow(WITH_TLS)
        self.assert_backed_up()

    @long
    def test_from_loopback(self):
        """
        With TLS and a store, the member and its backups move to the network. A machine
        that came too early says why it halts.
        """
        (self.root / "store").mkdir()
        self.sh(f"e2d init --store {self.root}/store")
        self.copy_to(2)
        with self.file.open("a") as file:
            file.write("clientAddr: 127.0.0.1:2379\npeerAddr: 127.0.0.1:2380\n")
        self.start()
        self.sh(BACKED_UP)
        self.sh(RUN, 2)
        until("it halts", lambda: "for a single node" in str(self.status(2)), poll=1.0)
        self.stop(2)
        self.grow(WITH_TLS)
        self.assert_backed_up()

    @long
    def test_without_file(self):
        """A node with all defaults first gets a file. It has no TLS and no store."""
        self.start("e2d run")
        data_dir = re.search("`(dataDir: .*)`", self.sh("e2d scale 3", code=1))[1]
        self.stop()
        self.file.parent.mkdir()
        # Relative, since the machines of this test share their disk.
        data_dir = data_dir.replace(f"{self.root}/1/", "")
        self.file.write_text(f"apiVersion: e2d.crit.sh/v1beta1\n{data_dir}\n")
        self.start()
        self.grow("etcdctl")
