"""One snapshot is copied so that the target alone restores it."""

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.errors import ArchiveError
from e2d.interfaces import RemovalDenied, StoreError
from e2d.snapshots.reading.marks import FOREVER, Mark
from e2d.snapshots.writing.copy.single import copy_alone
from tests.options import slow
from tests.snapshots.writing.changes.logged import result
from tests.snapshots.writing.copy.copied import KEYS, Copied


@slow
class SingleTests(SynchronousTestCase):
    """The store has a later snapshot, a change log and a heartbeat, too."""

    def setUp(self) -> None:
        """Write them."""
        self.world = world = Copied(self.mktemp())
        world.save()
        self.name, self.later = world.saving.names()
        self.source, self.target = world.store.content, world.target.content

    def copy(self, name=None) -> bool:
        """Copy the first snapshot, or another."""
        return result(copy_alone(self.world.make_run().transfers, name or self.name))

    def assert_copied(self, *others: str) -> None:
        """The target has the source's bytes of the first snapshot, and nothing else."""
        paths = (self.name.snapshot, self.name.manifest, *others)
        self.assertEqual(self.target, {path: self.source[path] for path in paths})

    def test_alone(self) -> None:
        """Nothing in the target tells of later backups, until one is added."""
        self.assertTrue(self.copy())
        self.assert_copied()
        self.assertEqual(self.world.copied_revision(), self.name.revision)
        self.copy(self.later)
        self.assertEqual(self.world.copied_revision(), self.later.revision)

    def test_again(self) -> None:
        """A second run overwrites nothing, and brings a new mark."""
        self.copy()
        mark = Mark(snapshot=self.name, name="audit", until=FOREVER)
        self.source[self.name.mark] = mark.encode(KEYS)
        self.world.target.refused["write"] = RemovalDenied("append-only")
        self.assertFalse(self.copy())
        self.assert_copied(self.name.mark)

    def test_unreadable_mark(self) -> None:
        """The snapshot is not copied without its name and its keep."""
        self.world.store.archived.add(self.name.mark)
        self.assertIn(self.name.mark, str(self.assertRaises(StoreError, self.copy)))
        self.assertEqual(self.target, {})

    def test_repair(self) -> None:
        """A damaged part, or one half, of an earlier copy is replaced."""
        self.copy()
        for path in (self.name.snapshot, self.name.manifest):
            self.target[path] = self.target[path][:-9]
            self.assertTrue(self.copy())
            self.assert_copied()
            del self.target[path]
            self.assertTrue(self.copy())
            self.assert_copied()

    def test_damaged_source(self) -> None:
        """Nothing of it arrives."""
        self.source[self.name.snapshot] = self.source[self.name.snapshot][::-1]
        self.assertRaises(ArchiveError, self.copy)
        self.assertEqual(self.target, {})

    def test_other_keys(self) -> None:
        """An intact copy with another manifest stays, and is not called the same."""
        self.copy()
        self.target[self.name.manifest] += b"\n"
        before = dict(self.target)
        self.assertRaisesRegex(StoreError, "other keys", self.copy)
        self.assertEqual(self.target, before)

    def test_in_use(self) -> None:
        """A store with a heartbeat may be pruned, and another lineage would halt it."""
        self.world.copy()
        self.assertRaisesRegex(StoreError, "another location", self.copy)
