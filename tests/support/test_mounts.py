"""Tests of `e2d.support.machine.mounts`, with their own tables."""

import os
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from e2d.interfaces import StoreError
from e2d.snapshots.opening import make_store
from e2d.support.machine.mounts import missing_mount
from tests.config.loading import loaded
from tests.snapshots.saved import at_once

NFS = "nas:/b @/mnt nfs defaults 0 0"


class MissingMountTests(SynchronousTestCase):
    """In the tables, @ stands for the test's directory."""

    def setUp(self) -> None:
        """There is a link to the mount point."""
        self.root = Path(self.mktemp()).resolve()
        self.root.mkdir()
        (self.root / "link").symlink_to("mnt")
        self.patch(os, "environ", os.environ | {"LIBMOUNT_FSTAB": f"{self.root}/fstab"})

    def missing(self, fstab, mounts="", path="mnt/orders/"):
        """The answer for a path. A table of None does not exist."""
        for name, table in {"fstab": fstab, "mounts": mounts}.items():
            (self.root / name).unlink(missing_ok=True)
            if table is not None:
                lines = "/dev/a / ext4 rw\n" + table.replace("@", str(self.root))
                (self.root / name).write_text(lines)
        return missing_mount(f"{self.root}/{path}", f"{self.root}/mounts")

    def test_late_mount(self) -> None:
        """A URL without a final slash gets its meaning only after the mount."""
        self.missing(NFS)
        backups = self.root / "mnt/orders"
        store = make_store(loaded(f"snapshot: {{file: 'file://{backups}'}}"), at_once)
        self.failureResultOf(store.objects(), StoreError)
        backups.mkdir(parents=True)
        self.successResultOf(store.write("a", b"x"))
        self.assertEqual((backups / "a").read_bytes(), b"x")

    def test_missing(self) -> None:
        """The mount point and all below it lack the mount, and its neighbour not."""
        self.assertIn(f"{self.root}/mnt ", self.missing(NFS))
        self.assertTrue(self.missing(" nas:/b\t@/mnt/ nfs", path="mnt"))
        self.assertTrue(self.missing("/dev/b @/mnt ext4 noauto_da_alloc", "a @ xfs rw"))
        self.assertIsNone(self.missing(NFS, path="mnt2"))

    def test_mounted(self) -> None:
        """An automount counts, and so does a mount that is nearer to the store."""
        self.assertIsNone(self.missing(NFS, NFS))
        self.assertIsNone(self.missing(NFS, "systemd-1 @/mnt autofs rw"))
        self.assertIsNone(self.missing(NFS, "/dev/b @/mnt/orders ext4 rw"))

    def test_not_due(self) -> None:
        """Some lines ask for no mount."""
        self.assertIsNone(self.missing("nas:/b @/mnt nfs rw,noauto"))
        self.assertIsNone(self.missing("/dev/b @/mnt swap sw"))
        self.assertIsNone(self.missing(f" #{NFS}\n\nword\n/dev/b none ext4 rw"))

    def test_links(self) -> None:
        """The store and the entry may each be named by a link."""
        self.assertTrue(self.missing(NFS, path="link/orders"))
        self.assertTrue(self.missing("nas:/b @/link nfs rw"))
        self.assertIsNone(self.missing("nas:/b @/link nfs rw", NFS, "link/orders"))

    def test_escapes(self) -> None:
        """Both tables have them."""
        line = r"nas:/b @/a\040b nfs rw"
        self.assertTrue(self.missing(line, path="a b"))
        self.assertIsNone(self.missing(line, line, "a b"))

    def test_no_table(self) -> None:
        """Nothing is known without either."""
        self.assertIsNone(self.missing(None))
        self.assertIsNone(self.missing(NFS, None))
