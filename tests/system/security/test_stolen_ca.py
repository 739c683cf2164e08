"""The manual's procedure for a CA whose key was stolen."""

from __future__ import annotations

import re
import shutil

from tests.harness.nodes.certificates import give_ca, give_next, rotate, start
from tests.harness.nodes.cluster_node import Node
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    command,
    lose,
    newest_version,
    save,
)
from tests.options import long


def change_ca(node: Node) -> str:
    """Rotate the CA, and return the ID of the old one."""
    give_next([node])
    rotate(node, "trust")
    rotate(node, "issue")
    (old,) = re.findall(r"Keep the key of (\w+)", rotate(node, "drop"))
    return str(old)


def private_keys(node: Node) -> set[bytes]:
    """The keys of the node's own certificates."""
    kinds = ("server", "peer", "client")
    return {(node.root / f"pki/{kind}.key").read_bytes() for kind in kinds}


@long
class StolenKeyTests(RestoreTestCase):
    """A single node whose CA came from an earlier rotation."""

    def test_procedure(self) -> None:
        """The stolen key's signatures are refused, and the node still restores."""
        snapshot = {**self.directory(), "encryption": True, "retention": {"last": 99}}
        cluster = self.backed_up(
            requiredClusterSize=1, discovery=None, snapshot=snapshot
        )
        node = cluster.add("n1")
        give_ca([node])
        start(cluster)
        change_ca(node)
        save(cluster, node)
        signed = newest_version(node)

        leaked = private_keys(node)
        command(node, "certs", "generate", "all")
        stolen = change_ca(node)
        self.assertEqual(private_keys(node) & leaked, set())
        command(node, "snapshot", "save")
        command(node, "snapshot", "verify", signed)
        # First only that CA, to show that the rest has no copy of its key.
        shutil.move(node.root / "pki/aside" / stolen, node.root / "stolen")
        refused = command(node, "snapshot", "verify", signed, code=1)
        self.assertIn("sign", refused.out + refused.err)
        shutil.move(node.root / "pki/aside", node.root / "earlier")
        key = str(node.root / "stolen/ca.key")
        command(node, "snapshot", "verify", signed, "--key", key)

        save(cluster, node)
        lose(node)
        start(cluster)
        cluster.check(node)
