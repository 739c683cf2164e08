"""The writers of files on a real disk that has little more than etcd's reserve."""

import os
import subprocess
import sys
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.process.log_file import LogFile
from e2d.interfaces import StoreError
from e2d.snapshots.stores.directory import DirectoryStore
from e2d.support.files import NoRoom, require_room, spare_bytes
from tests.etcd.on_disk import at_once
from tests.harness.machines.disks import mount_disk
from tests.harness.nodes.daemon import ROOT
from tests.options import slow

MIB = 1024 * 1024

_SORT = """
from e2d.undo.comparison import Comparison
comparison = Comparison()
comparison.add_past((b"%d" % n, 0, n, b"") for n in range(100_000))
comparison.as_written()
"""


class RoomTests(SynchronousTestCase):
    """Two mebibytes are spare."""

    def setUp(self) -> None:
        """Mount the disk."""
        self.disk = mount_disk(self, Path(self.mktemp()).absolute(), 98)

    def store(self, data_directory):
        """A store on the disk."""
        return DirectoryStore("x", str(self.disk), None, at_once, str(data_directory))

    def test_rule(self) -> None:
        """All that is spare may be used, and no more."""
        require_room(str(self.disk), 2 * MIB)
        self.assertRaises(NoRoom, require_room, str(self.disk), 2 * MIB + 1)
        (self.disk / "etcd").write_bytes(bytes(3 * MIB))
        self.assertEqual(spare_bytes(str(self.disk)), -MIB)

    def test_sizes(self) -> None:
        """A small disk keeps some room for backups and restores."""
        for size, reserve in (600, 150), (4000, 256):
            disk = mount_disk(self, Path(self.mktemp()).absolute(), size)
            self.assertEqual(spare_bytes(str(disk)), (size - reserve) * MIB)

    def test_upload(self) -> None:
        """A snapshot stops where the reserve begins."""
        upload = self.successResultOf(self.store(self.disk).upload("a.snap", 0))
        self.successResultOf(upload.write(bytes(2 * MIB)))
        self.failureResultOf(upload.write(b"x"), StoreError)
        self.successResultOf(upload.abort())

    def test_documents(self) -> None:
        """The change log pauses. Claims and heartbeats go on."""
        (self.disk / "etcd").write_bytes(bytes(3 * MIB))
        self.failureResultOf(self.store(self.disk).write("a.log", b"x"), StoreError)
        self.successResultOf(self.store(self.disk).write("head.json", b"x"))

    def test_store_elsewhere(self) -> None:
        """A store may fill a disk that has no etcd."""
        for data in (self.disk.parent, self.disk / "missing"):
            self.successResultOf(self.store(data).write("a.log", bytes(3 * MIB)))

    def test_etcd_log(self) -> None:
        """Etcd's log and its copy shrink, and keep the last lines."""
        path, copy = self.disk / "etcd.log", self.disk / "etcd.log.1"
        copy.write_bytes(bytes(16 * MIB))
        path.write_bytes(bytes(8 * MIB))
        log = LogFile(str(path))
        log.open()
        self.addCleanup(log.close)
        with path.open("ab") as file:
            file.write(b"last\n")
        self.assertEqual(log.read().lines, [b"last"])
        self.assertGreater(spare_bytes(str(self.disk)), MIB)
        self.assertTrue(copy.read_bytes().endswith(b"last\n"))

    @slow
    def test_sorting(self) -> None:
        """The index by which keys are put back needs room, too."""
        done = subprocess.run(  # noqa: S603 - SQLite reads the variable only once
            [sys.executable, "-c", _SORT],
            env=os.environ | {"SQLITE_TMPDIR": str(self.disk)},
            cwd=ROOT,
            capture_output=True,
            check=False,
        )
        self.assertIn(b"leaves 96 MiB to etcd", done.stderr)
