"""Tests of `e2d.snapshots.writing.changes.deletes`."""

from attrs import evolve

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.rows import next_row, tombstone_row
from e2d.cluster.etcd_keys import DELETES, LINEAGE, read_keys
from e2d.interfaces import Put
from e2d.model.changes import Change
from e2d.snapshots.reading.cluster_state import read_own_keys
from e2d.snapshots.writing.changes.deletes import RETRY_SECONDS, DeleteWatch
from tests.options import slow
from tests.snapshots.saved import Saving
from tests.snapshots.writing.changes.logged import result


@slow
class DeleteWatchTests(SynchronousTestCase):
    """A simulated etcd with 1,100 keys, whose changes the test records."""

    def setUp(self):
        """The watch starts after the keys were written."""
        self.saving = saving = Saving()
        saving.pass_seconds(5)
        saving.founded()
        self.etcd, self.store = saving.etcd, saving.member.replica.store
        self.folder = result(saving.taker.observe()).folder
        self.fill(b"/kept/", 100)
        self.fill(b"/orders/", 1000)
        self.recorded = self.store.revision
        self.watch = DeleteWatch(
            clock=saving.clock, client=self.etcd, node=lambda: "n1", on_written=bool
        )
        self.watch.startService()
        self.addCleanup(self.watch.stopService)

    def fill(self, prefix, count):
        """Create so many keys."""
        for first in range(0, count, 100):
            puts = [Put(b"%b%d" % (prefix, n), b"") for n in range(first, first + 100)]
            result(self.etcd.transact([], puts, []))

    def delete(self, key=b"/orders/", end=b"/orders0"):
        """Delete a range, and return the revision."""
        result(self.etcd.delete(key, end))
        return self.store.revision

    def add_changes(self):
        """Begin a segment, and give it the new changes."""
        self.watch.begin_segment(self.folder, self.recorded)
        for event in self.store.events(b"\0", b"\0", self.recorded + 1):
            key, version = event.item.key, event.item.version
            row = next_row(None, 1, key, b"", 0) if version else tombstone_row(key)
            row = next_row(row, 2, key, b"", 0) if version > 1 else row
            self.watch.add([Change(event.item.mod_revision, not version, row)])

    def record(self):
        """Record a whole segment."""
        self.add_changes()
        self.watch.end_segment(self.saving.wall_clock())
        self.recorded = self.store.revision

    def notice(self, seconds=0):
        """The first revision and the counts in etcd, after so many seconds."""
        self.saving.pass_seconds(seconds)
        items = result(read_own_keys(self.etcd)).items
        found = read_keys((item.key, item.value) for item in items).mass_delete
        return found and (found.first_revision, found.keys_before, found.keys_left)

    def test_at_once(self):
        """The record is written without a delay, and only once."""
        revision = self.delete()
        self.record()
        self.assertEqual(self.notice(), (revision, 1100, 100))
        self.record()
        self.notice(60)
        self.assertEqual(self.store.revision, revision + 1)

    def test_compacted(self):
        """Neither the revision before the delete is needed, nor its own."""
        revision = self.delete()
        self.record()
        self.saving.put()
        self.store.compact(self.store.revision)
        self.assertIsNone(self.notice())
        self.record()
        self.assertEqual(self.notice(RETRY_SECONDS), (revision, 1100, 100))

    def test_all_keys(self):
        """It waits until the lineage is put back."""
        lineage = self.store.get(LINEAGE).value
        revision = self.delete(b"\0", b"\0")
        self.record()
        self.notice(20)
        self.assertIsNone(self.store.get(DELETES))
        self.saving.put(LINEAGE, lineage)
        self.assertEqual(self.notice(5), (revision, 1100, 0))

    def test_full_database(self):
        """It waits until etcd accepts writes again."""
        member = self.saving.raise_alarm("NOSPACE")
        revision = self.delete()
        self.record()
        self.assertIsNone(self.notice(100))
        result(self.etcd.disarm(member, "NOSPACE"))
        self.assertEqual(self.notice(RETRY_SECONDS), (revision, 1100, 100))

    def test_restored_meanwhile(self):
        """Nothing is written into another generation, and it gives up in the end."""
        self.folder = evolve(self.folder, generation=7)
        revision = self.delete()
        self.record()
        self.notice(3700)
        self.assertEqual(self.store.revision, revision)
        self.assertTrue(self.watch._is_idle)

    def test_segment_recorded_again(self):
        """The deletes of an attempt that failed do not count twice."""
        revision = self.delete()
        self.add_changes()
        self.record()
        self.assertEqual(self.notice(), (revision, 1100, 100))

    def test_garbled_record(self):
        """It is replaced."""
        self.saving.put(DELETES, b"\xff" * 10_000)
        revision = self.delete()
        self.record()
        self.assertEqual(self.notice(), (revision, 1100, 100))

    def test_hanging_etcd(self):
        """Further segments neither wait for the request, nor make another one."""
        asked = []
        self.watch._client = self
        self.page = lambda *_: asked.append(Deferred()) or asked[-1]
        self.delete()
        self.record()
        self.saving.pass_seconds(1)
        self.delete(b"/kept/", b"/kept0")
        self.record()
        self.saving.pass_seconds(60)
        self.assertEqual(len(asked), 1)
