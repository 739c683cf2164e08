"""The first format of the change log opens."""

import shutil
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.database import SnapshotChecksum
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.snapshots.stores.directory import DirectoryStore
from tests.archive.bbolt.databases import rows_of
from tests.snapshots.saved import at_once
from tests.snapshots.writing.changes.cases import sealing
from tests.snapshots.writing.changes.logged import result

FIXTURE = Path(__file__).parents[3] / "fixtures/released/change-log-1.tar.xz"
"""Of etcd 3.5.16, encrypted and signed with a secret of 32 bytes 0xAB."""


class ReleasedTests(SynchronousTestCase):
    """Format 1."""

    def test_fetch(self) -> None:
        """It has a put with a lease, a delete, and a put."""
        root, output = Path(self.mktemp()).absolute(), self.mktemp()
        shutil.unpack_archive(FIXTURE, root, filter="data")
        store = DirectoryStore("file://", str(root), None, at_once)
        fetcher = SnapshotFetcher(store, sealing(b"\xab"))
        backup, _ = result(fetcher.choose_point(None))
        result(fetcher.fetch(backup, output, lambda _done: None))
        content, checksum = Path(output).read_bytes(), SnapshotChecksum()
        checksum.update(content)
        self.assertTrue(checksum.matches)
        leased, deleted, put = rows_of(content)[-3:]
        self.assertIn(b"leased", leased[1])
        self.assertEqual((deleted[0][-1:], deleted[1]), (b"t", b"\n\x05first"))
        self.assertTrue(put[1].endswith(b"red"))
        [(_, lease)] = rows_of(content, b"lease")
        self.assertTrue(lease.endswith(b"\x10\x84\x07"))  # 900 seconds
