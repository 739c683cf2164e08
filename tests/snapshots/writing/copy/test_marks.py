"""The copy has each kept snapshot, whatever its own retention."""

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.retention import RetentionPolicy
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.reading.marks import FOREVER, Mark
from e2d.snapshots.writing.pruning import Pruner
from tests.snapshots.writing.copy.copied import Copied


class MarkTests(SynchronousTestCase):
    """The store prunes nothing, and the copy keeps one snapshot."""

    def setUp(self):
        """Take the snapshot that the tests are about, and copy it."""
        self.world = Copied(self.mktemp())
        self.world.saving.may_prune = False
        self.pruner = Pruner(
            self.world.target, RetentionPolicy(last=1, hourly=0, daily=0, weekly=0)
        )
        self.world.save()
        self.own = self.world.saving.names()[-1]
        self.world.copy()

    def mark(self, until, serial):
        """Write its mark in the store, and return that."""
        content = Mark(snapshot=self.own, until=until, serial=serial).encode(
            SnapshotKeys()
        )
        self.world.store.content[self.own.mark] = content
        return content

    def go_on(self):
        """Take and copy two snapshots, a marked one too. Whether the copy has ours."""
        for is_marked in (True, False):
            self.world.save()
            if is_marked:
                newest = self.world.saving.names()[-1]
                plain = Mark(snapshot=newest).encode(SnapshotKeys())
                self.world.store.content[newest.mark] = plain
            self.assertEqual(self.world.copy(prune=self.pruner.prune).problems, [])
        return {self.own.snapshot, self.own.manifest} <= set(self.world.target.content)

    def test_kept_later(self):
        """The mark arrives before the pruning, and so does its release."""
        self.mark(FOREVER, 1)
        self.assertTrue(self.go_on())
        self.mark(None, 2)
        self.assertFalse(self.go_on())
        self.assertNotIn(self.own.mark, self.world.target.content)

    def test_pruned_before(self):
        """The snapshot is copied again."""
        self.assertFalse(self.go_on())
        content = self.mark(FOREVER, 1)
        self.assertEqual(self.world.copy().kept, [self.own])
        self.assertTrue(self.go_on())
        self.assertEqual(self.world.target.content[self.own.mark], content)

    def test_not_undone(self):
        """No earlier, damaged or removed mark of the store releases it in the copy."""
        earlier, content = self.mark(None, 1), self.mark(FOREVER, 2)
        self.world.copy()
        for other in (earlier, b"{"):
            self.world.store.content[self.own.mark] = other
            self.assertTrue(self.go_on())
        del self.world.store.content[self.own.mark]
        self.assertTrue(self.go_on())
        self.assertEqual(self.world.target.content[self.own.mark], content)

    def test_unreadable(self):
        """Nobody knows whether such a mark keeps the snapshot, so the copy keeps it."""
        for is_new in (False, True):
            self.setUp()
            if is_new:
                self.world.target.content.clear()
            self.mark(FOREVER, 1)
            self.world.store.archived.add(self.own.mark)
            (warning,) = self.world.copy().warnings
            self.assertIn(f"{self.own.version} is kept", warning.text)
            self.assertTrue(self.go_on())
            self.world.store.archived.clear()
            self.mark(None, 2)
            self.assertEqual(self.world.copy().warnings, [])
            self.assertFalse(self.go_on())

    def test_stand_in_on_the_way_back(self):
        """The copy's stand-in says what it is, and never replaces its original."""
        content = self.mark(None, 1)
        self.world.store.archived.add(self.own.mark)
        self.world.copy()
        self.world.store.archived.clear()
        (warning,) = self.world.copy_back().warnings
        self.assertEqual(self.world.store.content[self.own.mark], content)
        self.assertIn("its original could not be read", warning.text)

    def test_way_back(self):
        """A store that has lost the snapshot gets it back with its mark."""
        content = self.mark(FOREVER, 1)
        self.go_on()
        for path in (self.own.mark, self.own.manifest, self.own.snapshot):
            del self.world.store.content[path]
        self.world.copy_back()
        self.assertEqual(self.world.store.content[self.own.mark], content)
