"""A kept snapshot that vanishes is missed, and one that was released is not."""

from attrs import evolve

from twisted.logger import capturedLogs, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.retention import RetentionPolicy
from e2d.cluster.backups.inventory import Inventory, Revisions, Rules
from e2d.cluster.etcd_keys import MAX_VALUE_BYTES
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.reading.marks import FOREVER, Mark
from e2d.snapshots.stores.listing import first_snapshots
from e2d.snapshots.writing.pruning import Pruner
from e2d.snapshots.writing.vanished.kept import KeptCheck
from tests.archive.snapshot_names import FOLDER
from tests.options import slow
from tests.snapshots.crowded import old_backup
from tests.snapshots.writing.changes.logged import result
from tests.snapshots.writing.troubled import Troubled, objects_of

LATER = evolve(FOLDER, generation=FOLDER.generation + 1)
EMPTY = Inventory(store="0" * 16, folder=LATER, rules=Rules(1, 0, 0, 0, 0))


class KeptTests(SynchronousTestCase):
    """The generation before this one has a kept snapshot."""

    def setUp(self):
        """Let the inventory learn that."""
        self.own = old_backup(FOLDER, 1, 9)
        others = [old_backup(FOLDER, 2, 9), old_backup(LATER, 3, 9)]
        self.store = Troubled(content=objects_of([self.own, *others]))
        self.mark(FOREVER)
        self.check, self.inventory = KeptCheck(self.store), EMPTY
        self.assertIsNone(self.loss())

    def mark(self, until):
        """Write its mark."""
        mark = Mark(snapshot=self.own, until=until, serial=1)
        self.store.content[self.own.mark] = mark.encode(SnapshotKeys())

    def loss(self):
        """Compare, and return the warning as other nodes read it."""
        listed, _ = result(first_snapshots(self.store, LATER))
        found = result(self.check.compare(self.inventory, listed))
        self.inventory = Inventory.decode(found.encode(), LATER)
        return self.inventory.loss

    def release(self):
        """Let it be pruned before the next look, which another node takes."""
        self.mark(None)
        policy = RetentionPolicy(last=1, hourly=0, daily=0, weekly=0)
        self.assertTrue(result(Pruner(self.store, policy).remove([self.own])).removed)
        self.check = KeptCheck(self.store)

    def test_vanished(self):
        """Each of its objects is missed, until it is back."""
        paths = self.own.mark, self.own.manifest, self.own.snapshot
        for gone in (paths, *zip(paths, strict=True)):
            held = {path: self.store.content.pop(path) for path in gone}
            for _ in range(2):
                self.assertIn(f"kept snapshot {self.own.version}", self.loss())
            self.store.content |= held
            self.assertIsNone(self.loss())

    def test_listing_lags(self):
        """The store is asked for the objects themselves."""
        self.store.unlisted = {self.own.mark, self.own.manifest, self.own.snapshot}
        self.assertIsNone(self.loss())

    def test_released(self):
        """Its pruning is no loss."""
        self.release()
        self.assertNotIn(self.own.mark, self.store.content)
        self.assertEqual((self.loss(), self.inventory.kept), (None, ()))

    def test_released_in_full_store(self):
        """The mark stays in place of a note."""
        self.store.unreadable = {f"{FOLDER}/pruned.json"}
        self.release()
        self.assertIsNone(self.loss())

    def warnings(self):
        """What two comparisons log."""
        with capturedLogs() as events:
            self.assertEqual([self.loss(), self.loss()], [None, None])
        return list(map(formatEvent, events))

    def test_many_kept(self):
        """The log says once that the inventory has room only for a sample."""
        for number in range(3, 50):
            self.own = old_backup(FOLDER, number, 99)
            self.store.content |= objects_of([self.own])
            self.mark(FOREVER)
        self.assertEqual(self.warnings(), [])
        self.own = old_backup(FOLDER, 2, 9)
        self.mark(FOREVER)
        (warning,) = self.warnings()
        self.assertIn("only 48 of the 49", warning)

    @slow
    def test_long_generation(self):
        """The log says once that an earlier generation is not listed whole."""
        names = [old_backup(FOLDER, number, 1500) for number in range(3, 1500)]
        self.store.content |= objects_of(names)
        (warning,) = self.warnings()
        self.assertIn("first 900 snapshots", warning)

    def test_largest(self):
        """The fullest inventory fits into its key."""
        names = [old_backup(LATER, number, 999) for number in range(999)]
        versions, most = [name.version for name in names], 2**63 - 1
        full = evolve(
            EMPTY,
            rules=Rules(*[10**6] * 7),
            spans=(Revisions(most, most),) * 3,
            bases=tuple(versions[:3]),
            accepted_at=most,
        )
        full = full.with_snapshots(names).with_kept(versions, ())
        full = full.with_kept((), versions).with_loss(full.snapshots, most)
        self.assertLessEqual(len(full.encode()), MAX_VALUE_BYTES)
