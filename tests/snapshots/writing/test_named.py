"""A snapshot's name finds it, also after a change of keys."""

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.errors import ArchiveError, KeyMissing
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.reading.marks import FOREVER, Mark
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.snapshots.writing.rekeying import Rekeyer
from tests.snapshots.writing.changes.logged import result
from tests.snapshots.writing.copy.copied import Copied

OLD = SnapshotKeys(signing_keys=(b"old",), trusted_keys=(b"old",))
NEW = SnapshotKeys(signing_keys=(b"new",), trusted_keys=(b"new",))
BOTH = evolve(NEW, trusted_keys=(b"new", b"old"))


class NameTests(SynchronousTestCase):
    """Of two signed snapshots, the first is named."""

    def setUp(self):
        """Take them."""
        world = Copied(self.mktemp(), OLD)
        world.saving.keys = OLD
        world.saving.may_prune = False
        world.save()
        world.save()
        self.store = world.store
        self.own, self.other = world.saving.names()[-2:]
        self.name(self.own, OLD)
        del self.store.content[world.saving.names()[0].manifest]  # it is not signed

    def name(self, snapshot, keys):
        """Give a snapshot the name."""
        mark = Mark(snapshot=snapshot, name="audit", until=FOREVER)
        self.store.content[snapshot.mark] = mark.encode(keys)

    def chosen(self, keys, word="audit", *, unsigned=False):
        """The version that a word stands for."""
        return result(SnapshotFetcher(self.store, keys, unsigned).choose(word)).title

    def rekey(self, *, unsigned=False, agrees=True):
        """Change to the new key, and return the problems."""
        fetcher = SnapshotFetcher(self.store, BOTH, unsigned)
        rekeyer = Rekeyer(self.store, fetcher, BOTH, unsigned, confirm=lambda _: agrees)
        return result(rekeyer.rekey_all())[1]

    def test_found(self):
        """Another name is not."""
        self.assertEqual(self.chosen(OLD), self.own.version)
        with self.assertRaisesRegex(ArchiveError, "there is no snapshot"):
            self.chosen(OLD, "audi")

    def test_twice(self):
        """It is refused, unless only one of the marks is signed."""
        self.name(self.other, NEW)
        self.assertEqual(self.chosen(OLD), self.own.version)
        with self.assertRaisesRegex(ArchiveError, "matches 2"):
            self.chosen(BOTH)

    def test_not_signed(self):
        """It needs ``--unsigned``."""
        self.name(self.own, SnapshotKeys())
        self.assertRaises(KeyMissing, self.chosen, OLD)
        self.assertEqual(self.chosen(OLD, unsigned=True), self.own.version)

    def test_rekey(self):
        """The new key alone finds it, and it is still kept."""
        self.assertEqual(self.rekey(), [])
        self.assertEqual(self.chosen(NEW), self.own.version)
        mark = Mark.decode(self.own, self.store.content[self.own.mark])
        self.assertEqual((mark.until, mark.serial), (FOREVER, 1))

    def test_rekey_not_signed(self):
        """Such a mark is signed only if the operator agrees."""
        self.name(self.own, SnapshotKeys())
        self.assertIn("the mark of", self.rekey()[0])
        self.assertIn("declined", self.rekey(unsigned=True, agrees=False)[0])
        self.assertRaises(KeyMissing, self.chosen, NEW)
        self.assertEqual(self.rekey(unsigned=True), [])
        self.assertEqual(self.chosen(NEW), self.own.version)
