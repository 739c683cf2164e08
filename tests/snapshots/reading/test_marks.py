"""A snapshot's mark: its format, its signature, and when its keep ends."""

from datetime import timedelta
from pathlib import Path

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.catalogue import catalogue_of
from e2d.archive.packing import OpeningKeys
from e2d.archive.recipients import Passphrase
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.reading.marks import FOREVER, Mark, MarkCheck
from e2d.snapshots.stores.listing import snapshots_in
from tests.archive.snapshot_names import FOLDER
from tests.options import slow
from tests.snapshots.crowded import old_backup
from tests.snapshots.saved import at_once
from tests.snapshots.writing.troubled import Troubled, objects_of

OWN = old_backup(FOLDER, 1, 1)
MARK = Mark(snapshot=OWN, is_saved=True, name="audit", until=FOREVER, serial=7)
SIGNING = SnapshotKeys(signing_keys=(b"ours",), trusted_keys=(b"ours",))
MINUTE, DAY = timedelta(minutes=1), timedelta(days=1)
YEAR = 365 * DAY


def with_passphrase(words):
    """The keys of a node that has nothing but a passphrase."""
    own = (Passphrase(words, b"s" * 16),)
    return SnapshotKeys(
        recipients=own, passphrases=own, opening_keys=OpeningKeys(keys=own)
    )


class FormatTests(SynchronousTestCase):
    """What is stored."""

    def doubt(self, content, keys, snapshot=OWN):
        """Why a node with these keys does not believe a stored mark."""
        mark = Mark.decode(snapshot, content)
        return self.successResultOf(MarkCheck(lambda: keys, at_once).doubt(mark))

    def test_read_back(self):
        """With each kind of end."""
        for until in (None, FOREVER, OWN.taken_at):
            mark = evolve(MARK, until=until)
            self.assertEqual(Mark.decode(OWN, mark.encode(SIGNING)), mark)

    def test_signature(self):
        """A node that signs believes only what it has signed, for that snapshot."""
        signed, unsigned = MARK.encode(SIGNING), MARK.encode(SnapshotKeys())
        self.assertIsNone(self.doubt(signed, SIGNING))
        self.assertIsNone(self.doubt(unsigned, SnapshotKeys()))
        self.assertIn("signed", self.doubt(unsigned, SIGNING))
        self.assertIn("signed", self.doubt(signed.replace(b"audit", b"x"), SIGNING))
        other = old_backup(FOLDER, 2, 2)
        self.assertIn("another", self.doubt(signed, SIGNING, other))

    @slow
    def test_passphrase(self):
        """It signs, too."""
        keys = with_passphrase("correct horse battery")
        signed = MARK.encode(keys)
        self.assertIsNone(self.doubt(signed, keys))
        self.assertIn("signed", self.doubt(signed.replace(b"audit", b"x"), keys))
        self.assertIn("signed", self.doubt(signed, with_passphrase("another one")))

    @slow
    def test_released(self):
        """A stored mark stays readable, with both of its signatures."""
        file = Path(__file__).parents[2] / "fixtures/released/mark-1.json"
        self.assertEqual(Mark.decode(OWN, file.read_bytes()), MARK)
        for keys in (SIGNING, with_passphrase("correct horse battery")):
            self.assertIsNone(self.doubt(file.read_bytes(), keys))

    def test_damaged(self):
        """Also a later format is unreadable."""
        later = MARK.encode(SnapshotKeys()).replace(b'"format": 1', b'"format": 2')
        for content in (b"", b"[]", b"{}", later):
            self.assertTrue(self.doubt(content, SnapshotKeys()), content)

    def test_listed(self):
        """The listing shows it, and no page ends between a backup's objects."""
        names = [old_backup(FOLDER, number, 9) for number in range(9)]
        content = objects_of(names) | {name.mark: b"" for name in names[3:]}
        catalogue = catalogue_of((name, 0) for name in content)
        marked = [stored.name for stored in catalogue.snapshots if stored.is_marked]
        self.assertEqual((marked, catalogue.unknown), (names[3:], ()))
        store = Troubled(content=content)
        for store.size in range(4, 9):
            self.assertEqual(self.successResultOf(snapshots_in(store, FOLDER)), names)


class EndTests(SynchronousTestCase):
    """A snapshot is kept for seven years."""

    def is_kept(self, *ages):
        """Whether it still is, when later snapshots are dated so long after it."""
        later = [
            evolve(OWN, revision=OWN.revision + number, taken_at=OWN.taken_at + age)
            for number, age in enumerate(ages, 1)
        ]
        return evolve(MARK, until=OWN.taken_at + 7 * YEAR).is_in_force(later)

    def test_busy(self):
        """It ends minutes after its date."""
        ages = [7 * YEAR + number * MINUTE for number in (-1, 1, 2)]
        self.assertTrue(self.is_kept(*ages[:2]))
        self.assertFalse(self.is_kept(*ages))

    def test_clock_jumps(self):
        """Days with a clock that is far ahead do not end it."""
        ahead = [70 * YEAR + number * DAY for number in range(5)]
        self.assertTrue(self.is_kept(DAY, *ahead))
        self.assertTrue(self.is_kept(DAY, *ahead, 9 * DAY))

    def test_several_jumps(self):
        """The years between wrong dates have not passed."""
        self.assertTrue(self.is_kept(DAY, 70 * YEAR, 9 * DAY, 20 * YEAR))
        self.assertTrue(self.is_kept(DAY, 20 * YEAR, 70 * YEAR))

    def test_clock_corrected(self):
        """A keep that a wrong clock has ended is in force again."""
        ahead = [70 * YEAR + number * DAY for number in range(9)]
        self.assertFalse(self.is_kept(DAY, *ahead))
        self.assertTrue(self.is_kept(DAY, *ahead, 11 * DAY))

    def test_long_after(self):
        """It stays ended when only the default's seven daily snapshots are left."""
        daily = [8 * YEAR + number * DAY - MINUTE for number in range(6)]
        self.assertFalse(self.is_kept(*daily, daily[-1] + 2 * MINUTE))
