"""A single node restores by itself: as the original does, and what that has saved."""

from __future__ import annotations

import gzip
import shutil

from tests.etcd.original import FIXTURES
from tests.harness.nodes.clusters import FORMING
from tests.harness.snapshots.restores import RestoreTestCase, save
from tests.options import long


@long
class VolatileTests(RestoreTestCase):
    """The original's ``TestManagerDeleteVolatile``."""

    def test_deleted(self) -> None:
        """Only the marker is left below ``/_e2d/``; the keys beside it stay."""
        cluster, old = self.alone()
        for key in ("/_e2d", "/_e2d0", "/_e2d/", "/_e2d/snapshot", "/_e2d/snapshots"):
            old.ctl("put", key, "old")
        save(cluster, old)
        self.assertEqual(old.stop(), 0)
        node = cluster.add("n2", places=old.places)
        node.serve(FORMING)
        found = node.all("/_e2d")
        self.assertRegex(found.pop("/_e2d/snapshot"), r"^[\d-]+T[\d:]+Z$")
        self.assertEqual(found, {"/_e2d": "old", "/_e2d0": "old"})
        self.assert_restored(cluster, node)


@long
class FormatTests(RestoreTestCase):
    """``snapshot.file`` names the original's one file."""

    def restored(self, content: bytes) -> None:
        """A node with Go e2d's file and keys restores it, and leaves it alone."""
        snapshot = self.directory()
        snapshot["file"] += "etcd.snapshot"
        file = self.store / "etcd.snapshot"
        file.write_bytes(content)
        cluster = self.backed_up(snapshot=snapshot, recovery={"after": "3s"})
        node = cluster.add("n1", requiredClusterSize=1, discovery=None)
        shutil.unpack_archive(FIXTURES / "pki.tar.gz", node.root, filter="data")
        pki = node.root / "pki"
        node.configure(apiVersion="e2d.crit.sh/v1alpha1")
        node.configure(caCert=f"{pki}/ca.crt", caKey=f"{pki}/ca.key")
        node.options = (
            f"--cacert={pki}/ca.crt",
            f"--cert={pki}/client.crt",
            f"--key={pki}/client.key",
        )
        node.serve(FORMING)
        keys = node.ctl("get", "--prefix", "/app/", "--keys-only").split()
        # The fixture has a tombstone for the sixth.
        self.assertEqual(keys, [f"/app/key{n:03}" for n in range(40) if n != 5])
        cluster.write(node, 1)
        self.assert_restored(cluster, node)
        save(cluster, node)
        self.assertEqual(file.read_bytes(), content)

    def test_raw(self) -> None:
        """A bare database."""
        self.restored((FIXTURES / "snapshot-raw").read_bytes())

    def test_gzip(self) -> None:
        """A compressed one."""
        self.restored(gzip.compress((FIXTURES / "snapshot-raw").read_bytes()))

    def test_encrypted(self) -> None:
        """A compressed and encrypted one."""
        self.restored((FIXTURES / "snapshot-gzip-encrypted").read_bytes())
