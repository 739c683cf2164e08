"""A store is copied by a tool that knows nothing of its order."""

import json
import os
import re
import shutil
import signal
import subprocess
from pathlib import Path
from random import Random

from twisted.trial.unittest import SkipTest

from e2d.support.machine.clock import wall_clock
from tests.harness.etcd.lines import newest
from tests.harness.nodes.clusters import FORMING
from tests.harness.snapshots.restores import await_code, command, lose
from tests.harness.watching import until
from tests.options import long
from tests.system.snapshots.cases import OfferCase


class CopyTests(OfferCase):
    """One node is lost, and its successor has only the copy."""

    def setUp(self) -> None:
        """Start the node."""
        super().setUp()
        _, self.node = self.one(newest())
        self.copy = Path(self.mktemp()).absolute()

    def write(self, key):
        """Put a key, and return its revision once that is stored."""
        revision = self.gateway.put(key, "x")
        self.stored(revision, self.node)
        return revision

    def use(self, store) -> None:
        """Configure another store."""
        keys = {**self.node.keys["snapshot"], "file": f"file://{store}/"}
        self.node.configure(snapshot=keys)

    def rsync(self, *arguments):
        """Start the real program."""
        if not shutil.which("rsync"):
            raise SkipTest("rsync is not installed")
        process = subprocess.Popen(["rsync", "-a", *map(str, arguments)])
        self.addCleanup(process.wait)
        self.addCleanup(process.terminate)
        return process

    @long
    def test_named_snapshot(self) -> None:
        """The offer replaces the version that was typed."""
        command(self.node, "snapshot", "save")
        revision = self.write("last")
        lose(self.node)
        last = max(self.store.rglob("*.snap"))
        last.write_bytes(last.read_bytes()[:100])
        words = "verify", last.stem[-8:], f"--revision={revision}"
        refused = command(self.node, "snapshot", *words, code=1)
        self.assertIn(f"whole, revision {revision}", self.paste(refused.err))

    @long
    def test_time(self) -> None:
        """Commands go round a truncated file, or print one that does."""
        node = self.node
        self.write("first")
        command(node, "snapshot", "save")
        revision = self.write("last")
        lose(node)
        os.truncate(max(self.store.rglob("*.snap")), 100)
        now = "--time", wall_clock().isoformat()
        self.assertEqual(command(node, "keys", "get", "last", *now).out.strip(), "x")
        refused = command(node, "snapshot", "verify", *now, code=1)
        self.assertIn("whole, revision", self.paste(refused.err))
        logs = self.store.rglob("*.log")
        part = min(path for path in logs if int(path.name[:20]) >= revision)
        os.truncate(part, part.stat().st_size - 1)
        self.paste(command(node, "keys", "get", "first", *now, code=1).err)

    @long
    def test_agent(self) -> None:
        """An agent's steps for a restore fetch the state that was offered."""
        node = self.node
        command(node, "snapshot", "save")
        revision = self.write("last")
        lose(node)
        max(self.store.rglob("*.snap")).unlink()
        shared = ("apiVersion", "dataDir", "clientAddr", "api", "snapshot")
        keys = {key: node.keys[key] for key in shared}
        node.config.write_text(json.dumps({**keys, "kind": "BackupAgent"}))
        refused = command(node, "snapshot", "restore", code=1)
        fetch = re.search("e2d snapshot fetch .*", self.paste(refused.err, code=2))[0]
        self.assertIn(f"revision {revision}", self.paste(f"`{fetch}`"))

    @long
    def test_slow(self) -> None:
        """The heartbeat names a snapshot and changes that rsync has not listed."""
        node, source = self.node, f"{self.store}/"
        self.gateway.put("large", Random(0).randbytes(600_000).hex())
        command(node, "snapshot", "save")
        listed = self.write("listed")
        slow = self.rsync("--bwlimit=30", "--no-inc-recursive", source, self.copy)
        until("rsync has its list", self.copy.exists)
        os.kill(slow.pid, signal.SIGSTOP)  # until the heartbeat has moved
        try:
            self.write("later")
            saved = command(node, "snapshot", "save").out.split()[1]
            (head,) = self.store.rglob("head.json")
            until("it is named", lambda: saved in head.read_text())
        finally:
            os.kill(slow.pid, signal.SIGCONT)
        slow.wait()
        lose(node)
        self.use(completed := shutil.copytree(self.copy, f"{self.copy}.2"))
        self.rsync("--exclude=head.json", source, completed).wait()
        self.assertGreater(self.fetch(node)[1], listed)
        self.use(self.copy)
        # A merge may have taken objects from rsync's list.
        names = (path.name for path in self.copy.rglob("0*-*.*"))
        reached = min(listed, max(int(name[:20]) for name in names))
        for words, code in (
            (["list"], 0),
            (["verify"], 1),
            (["fetch", "--output=fetched.db"], 1),
        ):
            said = command(node, "snapshot", *words, code=code).err
            self.assertIn("heartbeat", said)
            given = re.findall(r"revision (\d+)", self.paste(said))[-1]
            self.assertGreaterEqual(int(given), reached)
        self.assertIn("heartbeat", command(node, "keys", "history", "later").err)
        node.start()
        await_code(node, "E2D-H23", "heartbeat")
        self.paste(command(node, "recover", "--yes", code=1).err, " --now")
        node.wait_ready(FORMING)
        self.assertEqual((len(node.all("large")), node.all("later")), (1, {}))

    @long
    def test_half(self) -> None:
        """Commands warn of the oldest snapshot alone, and a node waits for the rest."""
        node = self.node
        command(node, "snapshot", "save")
        self.write("last")
        lose(node)
        oldest = min(self.store.rglob("*.snap")).stem
        only = "--include=*/", f"--include={oldest}.*", "--exclude=*"
        self.rsync(*only, f"{self.store}/", self.copy).wait()
        self.use(self.copy)
        for words in (
            ["snapshot", "fetch", "--output=fetched.db"],
            ["snapshot", "list"],
            ["snapshot", "verify"],
            ["snapshot", "restore", "--dry-run"],
            ["keys", "history", "last"],
        ):
            self.assertIn("head.json", command(node, *words).err)
        node.start()
        self.paste(await_code(node, "E2D-H23", "head.json")["remedy"], " --dry-run")
        self.rsync("--exclude=head.json", f"{self.store}/", self.copy).wait()
        self.rsync(f"{self.store}/", self.copy).wait()
        node.wait_ready(FORMING)
        self.assertEqual(node.all("last"), {"last": "x"})
