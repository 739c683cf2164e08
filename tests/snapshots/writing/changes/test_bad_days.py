"""Whatever keeps the log from being restored is noticed, and brings a snapshot."""

import os
from datetime import timedelta
from pathlib import Path

from attrs import evolve

from e2d.archive.errors import ArchiveError
from e2d.interfaces import EtcdUnavailable, RemovalDenied, StoreError
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from tests.options import slow, thorough
from tests.snapshots.writing.changes.cases import AWAY, LogCase, sealing
from tests.snapshots.writing.changes.logged import result


class BadDayTests(LogCase):
    """Snapshots are a day apart."""

    @property
    def spool(self):
        """Node 0's directory."""
        return Path(self.log.nodes[0]._spool.directory)

    @thorough
    def test_keys_replaced(self) -> None:
        """The new key alone soon restores, also if e2d was restarted for it."""
        for byte in (b"a", b"b"):
            self.log.kill(0)
            self.log.keys = self.saving.keys = sealing(byte)
            self.log.start(0)
            self.log.write(70)
            fetcher = SnapshotFetcher(self.store, sealing(byte))
            backup, _ = result(fetcher.choose_point(None))
            self.assertEqual(result(fetcher.verify(backup, bool)), self.revision)
        self.log.write(130)
        self.assertEqual(self.saving.etcd.sent, 3)

    def test_snapshot_gone(self) -> None:
        """A log without its snapshot is no backup."""
        self.store.content.clear()
        self.log.write(65)
        self.assertEqual(self.log.restorable(), self.revision)

    @slow
    def test_hole_and_removals_fail(self) -> None:
        """The log is examined although it cannot be merged."""
        self.store.refused["remove"] = StoreError("locked")
        self.log.write(130)
        del self.store.content[str(self.log.names()[-5])]
        self.log.write(65)
        self.assertEqual(self.saving.etcd.sent, 2)

    @slow
    def test_removals_allowed_again(self) -> None:
        """Merging goes on after the next snapshot."""
        self.store.refused["remove"] = RemovalDenied("no")
        self.log.write(130)
        self.store.refused.clear()
        result(self.saving.save())
        self.log.write(130)
        self.assertLess(len(self.log.names()), 100)

    def test_spool_unreadable(self) -> None:
        """That is a problem in the status."""
        self.log.write(2)
        spool = self.spool
        self.log.kill(0)
        (spool / f"{1:06d}-{1:020d}").mkdir()
        self.log.start(0)
        self.log.write(35)
        self.assertIn(str(spool), str(self.log.nodes[0].report().problem))

    def test_disk_full(self) -> None:
        """It leaves no part of a segment."""
        self.log.write(2)
        name = f"{1:06d}-{self.revision + 1:020d}"
        (self.spool / name).symlink_to("/dev/full")
        self.log.write(1)
        self.assertNotIn(name, os.listdir(self.spool))

    def test_clock_set_back(self) -> None:
        """The lag grows all the same."""
        self.log.write(2)
        self.saving.off, self.store.refusal = -3600.0, AWAY
        self.log.write(40)
        self.assertGreaterEqual(self.lag(), 39)

    def test_stop_without_etcd(self) -> None:
        """What waits is stored."""
        self.log.write(2)
        self.store.refusal = AWAY
        self.log.write(3)

        async def down():
            raise EtcdUnavailable("n1", "no leader")

        self.log.history.revision, self.store.refusal = down, None
        self.assertFalse(self.successResultOf(self.log.stop(0)))
        self.assertEqual(self.log.restorable(), self.revision)

    @slow
    def test_old_cluster_goes_on(self) -> None:
        """Its log shows that, long before its next snapshot."""
        self.log.write(200)
        old = self.saving.names()[0]
        later = old.taken_at + timedelta(seconds=60)
        new = evolve(old, folder=evolve(old.folder, generation=2), taken_at=later)
        self.store.content |= {new.snapshot: b"", new.manifest: b""}
        self.assertRaisesRegex(ArchiveError, "side by side", self.log.restorable)
