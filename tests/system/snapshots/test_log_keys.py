"""The escrow key and ``e2d snapshot rekey`` cover the change log."""

import re
import subprocess
from pathlib import Path

from tests.harness.etcd.lines import newest
from tests.harness.manual.pages import shell_of
from tests.harness.nodes.clusters import FORMING
from tests.harness.nodes.releases import OLD_WATCH, install
from tests.harness.snapshots.change_log import LOGGED, LogCase
from tests.harness.snapshots.restores import await_code, command, lose
from tests.options import long


def restore_by_itself(node) -> None:
    """Start a lost node, with an interval that keeps its countdown short."""
    node.configure(snapshot={**node.keys["snapshot"], "interval": "10s"})
    node.serve(OLD_WATCH + FORMING)
    assert "E2D-W23" in node.log()


@long
class KeyTests(LogCase):
    """One node has written a sealed log, and is lost with its key file."""

    def setUp(self) -> None:
        """Only the log has the key ``logged``."""
        super().setUp()
        self.escrow = Path(self.mktemp()).absolute()
        public, sealed = f"{self.escrow}.pub", self.sealed()
        self.key = Path(sealed["keyFiles"])
        for words in (
            ("genrsa", "-out", self.escrow, "2048"),
            ("rsa", "-in", self.escrow, "-pubout", "-out", public),
        ):
            subprocess.run(["openssl", *words], check=True, capture_output=True)
        sealed["keyFiles"] = [str(self.key), public]
        _, self.node = self.one(newest(), snapshot=sealed)
        self.last = self.gateway.put("logged", "x")
        self.stored(self.last, self.node)
        lose(self.node)
        self.key.write_text("cd" * 32)
        command(self.node, "snapshot", "verify", code=1)
        self.opening = (f"--key={self.escrow}", "--unsigned")

    def restore(self, *words) -> None:
        """An operator orders it, since the heartbeat has the old signature."""
        node = self.node
        node.start()
        await_code(node, "E2D-H23")
        command(node, "snapshot", "restore", *words, "--yes", "--now")
        node.wait_ready(FORMING)
        self.assertEqual(node.all("logged"), {"logged": "x"})

    def test_escrow_key(self) -> None:
        """It restores the newest state."""
        self.restore(*self.opening)

    def test_rekey(self) -> None:
        """Afterwards the new key opens the log, and the escrow key still does."""
        node = self.node
        command(node, "snapshot", "rekey", *self.opening)
        self.assertEqual(self.fetch(node)[1], self.last)
        self.key.write_text("ab" * 32)
        command(node, "snapshot", "verify", "--unsigned", code=1)
        self.assertEqual(self.fetch(node, *self.opening)[1], self.last)
        self.key.write_text("cd" * 32)
        restore_by_itself(node)
        self.assertEqual(node.all("logged"), {"logged": "x"})


@long
class PassphraseTests(LogCase):
    """5d52910 has sealed a snapshot for a new passphrase, and its log for the old."""

    def setUp(self) -> None:
        """The node is lost, and has this e2d now."""
        super().setUp()
        self.words = Path(self.mktemp()).absolute()
        self.words.write_text("the old one\n")
        sealed = {"encryption": True, "passphraseFile": str(self.words)}
        snapshot = {**self.directory(), **LOGGED, **sealed}
        cluster = self.backed_up(
            requiredClusterSize=1, discovery=None, snapshot=snapshot
        )
        self.node = node = cluster.add("n1")
        install(node, "5d52910")
        node.serve()
        self.stored(self.put(cluster, node), node)
        self.stored(self.put(cluster, node), node)  # the first may be in the snapshot
        (node.root / "old").write_text(self.words.read_text())
        self.words.write_text("the new one\n")
        command(node, "snapshot", "save")
        self.stored(self.put(cluster, node), node)
        lose(node)
        install(node)
        self.written = cluster

    def follow(self, printed: str) -> None:
        """The message is about the passphrase, and its command works."""
        self.assertIn("needs a different passphrase", printed)
        self.assertNotIn("damaged", printed)
        (line,) = set(re.findall(r"`(e2d snapshot [^`\n]*KEYFILE[^`\n]*)`", printed))
        line = line.replace("KEYFILE", "old")
        at_once = " --yes --now" if " restore " in line else ""
        done = shell_of(self.node)(line + at_once)
        self.assertEqual(done.returncode, 0, done.stdout)

    def test_advice(self) -> None:
        """Each command, and the halted daemon, prints a command that works."""
        node = self.node
        for words in (("verify",), ("fetch", "--output=copy")):
            self.follow(command(node, "snapshot", *words, code=1).err)
        command(node, "snapshot", "verify", "--open-with=old", code=1)
        history = command(node, "keys", "history", "mark", "--key=old")
        self.assertNotIn("passphrase", history.err + history.out)
        node.start()
        await_code(node, "E2D-H24")
        self.follow(node.e2d("status").out)
        self.assert_restored(self.written, node)

    def test_rekey(self) -> None:
        """Afterwards the node restores with the new passphrase alone."""
        command(self.node, "snapshot", "rekey", code=1)
        command(self.node, "snapshot", "rekey", "--key=old")
        restore_by_itself(self.node)
        self.assert_restored(self.written, self.node)
