"""The escrow key and ``e2d snapshot rekey`` cover the change log."""

import subprocess
from pathlib import Path

from tests.harness.etcd.lines import newest
from tests.harness.nodes.clusters import FORMING
from tests.harness.snapshots.change_log import LogCase
from tests.harness.snapshots.restores import await_code, command, lose
from tests.options import long


def restore_by_itself(node) -> None:
    """Start a lost node, with an interval that keeps its countdown short."""
    node.configure(snapshot={**node.keys["snapshot"], "interval": "10s"})
    node.serve(FORMING)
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
