"""All machines are lost with the CA's key, and only the escrow key is left."""

from __future__ import annotations

import re

from tests.harness.manual.pages import Reader, shell_of
from tests.harness.nodes.certificates import give_ca
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import Cluster
from tests.harness.snapshots.change_log import LOGGED, LogCase
from tests.harness.snapshots.restores import await_code, command, lose
from tests.options import long


def advised(printed: str) -> str:
    """The command that a message advises, as a person completes it."""
    assert "edited" not in printed, printed
    (line,) = re.findall(r"`(e2d snapshot [^`\n]*KEYFILE[^`\n]*)`", printed)
    return str(line).replace("KEYFILE", "escrow.key")


class EscrowTests(LogCase):
    """One node has written encrypted snapshots; a new one has a new CA."""

    def lost(self, **snapshot: object) -> tuple[Cluster, Node]:
        """The cluster, and the new node, which does not run yet."""
        cluster = self.backed_up(requiredClusterSize=1, discovery=None)
        old, new = cluster.add("n1"), cluster.add("n4")
        made = shell_of(new)(
            "openssl genrsa -out escrow.key 2048 &&"
            " openssl rsa -in escrow.key -pubout -out escrow.pub"
        )
        self.assertEqual(made.returncode, 0, made.stdout)
        sealed = {"encryption": True, "keyFiles": str(new.root / "escrow.pub")}
        for node in (old, new):
            give_ca([node])
            node.configure(
                snapshot={**node.keys["snapshot"], **LOGGED, **sealed, **snapshot}
            )
        old.serve()
        self.stored(self.put(cluster, old), old)
        self.stored(self.put(cluster, old), old)  # the first may be in the snapshot
        lose(old)
        return cluster, new

    def test_the_page(self) -> None:
        """Each command names the key and prints one that works, as on the page."""
        cluster, node = self.lost()
        shell = shell_of(node)
        for words in ("verify", "fetch --output 'a copy'", "verify --key escrow.key"):
            failed = shell(f"e2d snapshot {words} -c /etc/e2d/e2d.yaml").stdout
            self.assertNotIn("edited", failed)
            self.assertEqual("escrow.pub" in failed, "--key" not in words, failed)
            again = failed.split("`")[-2].replace("KEYFILE", "escrow.key")
            self.assertEqual(shell(again).returncode, 0, failed)
        early = command(node, "snapshot", "restore", "--unsigned", "--dry-run", code=1)
        self.assertIn("--key escrow.key", advised(early.err))

        reader = Reader(self, "disasters/all-machines-lost", slice(3, None))
        # Or it would watch the heartbeat first, as the other test does.
        reader.blanks["n1,n2,n3"] = "n1 --now"
        reader.type_next(shell)
        node.start()
        await_code(node, "E2D-H23", "escrow.pub")
        whole = "e2d snapshot restore --key escrow.key --unsigned --gone n1"
        whole += f" -c {node.config}"
        self.assertEqual(advised(node.e2d("status").out), whole)
        self.assertIn(f"--unsigned --gone n1 -c {node.config}", node.log())
        self.assertEqual(advised(command(node, "recover", "--yes", code=1).err), whole)
        reader.type_next(shell)
        self.assert_restored(cluster, node)

    @long
    def test_signing_key_is_left(self) -> None:
        """The signature is checked, so that the advice has no ``--unsigned``."""
        cluster, node = self.lost(signingKey="kept in the configuration")
        node.start()
        await_code(node, "E2D-H23")
        failed = command(node, "recover", "--gone=n1", "--yes", code=1).err
        self.assertNotIn("--unsigned", failed)
        done = shell_of(node)(f"{advised(failed)} --gone n1")
        self.assertEqual(done.returncode, 0, done.stdout)
        self.assert_restored(cluster, node)
