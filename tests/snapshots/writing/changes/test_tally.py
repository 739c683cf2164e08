"""Tests of `e2d.snapshots.writing.changes.tally`, and of the record in etcd."""

import json
from datetime import timedelta
from random import Random

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.names import ClusterFolder
from e2d.archive.rows import next_row, tombstone_row
from e2d.cluster.etcd_keys import (
    DELETES,
    LINEAGE,
    encode_lineage,
    encode_mass_delete,
    read_keys,
)
from e2d.model.changes import Change
from e2d.snapshots.writing.changes import tally as real
from e2d.snapshots.writing.changes.tally import combined
from tests.cluster.backups.builders import mass_delete
from tests.cluster.builders import NOON
from tests.options import examples, slow, thorough
from tests.packaging.tree import ROOT
from tests.simulation.changed import load_changed

OURS = "11ea9e0000000000"
NEW = next_row(None, 1, b"k", b"v", 0)
CHANGED = next_row(NEW, 2, b"k", b"\x20\x01", 0)
OWN = b"/.e2d/size"


class Followed:
    """
    A cluster's keys as a number, and the tally of its change log.

    :ivar history: the number of keys after each revision.
    :ivar counts: how often etcd was asked to count.
    """

    def __init__(self, keys, code=real):
        """It has so many keys at revision 1."""
        folder = ClusterFolder(lineage=OURS, generation=2, cluster_id=1)
        self.tally, self.history = code.KeyTally(folder), {1: keys}
        self.now, self.counts, self.notice = 0, 0, None

    def write(self, created=0, deleted=0, other=()):
        """One revision, which creates keys and then deletes some; in two batches."""
        revision = len(self.history) + 1
        self.history[revision] = self.history[revision - 1] + created - deleted
        self.tally.add([Change(revision, False, NEW)] * created, self.now)
        rest = [Change(revision, True, tombstone_row(b"k"))] * deleted
        self.tally.add([*rest, *(Change(revision, *e) for e in other)], self.now)
        return revision

    def tick(self, seconds=1):
        """End the segment; return the notice's first revision and two counts."""
        tally = self.tally
        if tally.end_segment(self.now, NOON + timedelta(seconds=self.now)):
            if tally.offset is None:
                self.counts += 1
                tally.offset = self.history[tally.end[0]] - tally.end[1]
            self.notice = tally.notice("n1") or self.notice
        self.now += seconds
        notice = self.notice
        return notice and (notice.first_revision, notice.keys_before, notice.keys_left)

    def go_on(self, ticks, seconds=1, **write):
        """Make the same write in each of so many segments."""
        for _ in range(ticks):
            self.write(**write)
            notice = self.tick(seconds)
        return notice


class TallyTests(SynchronousTestCase):
    """`KeyTally`."""

    def test_half_and_a_thousand(self):
        """Both are needed."""
        self.assertEqual(Followed(2000).go_on(1, deleted=1000), (2, 2000, 1000))
        self.assertIsNone(Followed(2001).go_on(1, deleted=1000))
        self.assertIsNone(Followed(999).go_on(1, deleted=999))

    def test_own_keys(self):
        """They count neither when they are deleted, nor when they are put back."""
        keys = Followed(1000)
        keys.write(deleted=1000, other=[(True, tombstone_row(OWN))] * 3)
        keys.write(other=[(False, next_row(None, 3, OWN, b"", 0))])
        self.assertEqual(keys.tick(), (2, 1000, 0))

    def test_changed_keys(self):
        """A put of a key that exists makes up for no delete."""
        changed = [(False, CHANGED)] * 1000
        notice = Followed(1000).go_on(1, deleted=1000, other=changed)
        self.assertEqual(notice, (2, 1000, 0))

    def test_created_in_the_same_second(self):
        """The keys are counted right before the delete."""
        keys = Followed(0)
        keys.write(created=3000)
        self.assertEqual(keys.go_on(1, deleted=2700), (3, 3000, 300))

    def test_replaced_in_one_transaction(self):
        """No revision had more keys."""
        keys = Followed(2000)
        self.assertIsNone(keys.go_on(1, created=2000, deleted=2000))
        self.assertEqual(keys.counts, 0)

    def test_slow_delete(self):
        """Twenty keys a second are measured from the start, with one count."""
        keys = Followed(10_000)
        self.assertIsNone(keys.go_on(249, deleted=20))
        self.assertEqual(keys.go_on(1, deleted=20), (2, 10_000, 5000))
        self.assertEqual(keys.go_on(200, deleted=20), (2, 10_000, 1000))
        self.assertEqual((keys.counts, keys.notice.last_revision), (1, 451))

    def test_single_keys_at_the_ends(self):
        """They are part of the delete, or its undo would miss them."""
        keys = Followed(2000)
        keys.go_on(1, deleted=1)
        keys.go_on(1, deleted=1500)
        self.assertEqual(keys.go_on(1, deleted=1), (2, 2000, 498))

    def test_batches(self):
        """Pauses of some minutes do not divide a delete; longer ones do."""
        self.assertEqual(Followed(5000).go_on(3, 240, deleted=1000), (2, 5000, 2000))
        self.assertIsNone(Followed(5000).go_on(3, 301, deleted=1000))

    def test_trickle(self):
        """Keys that expire at under 1,000 a minute are no news, and cost no count."""
        keys = Followed(3000)
        self.assertIsNone(keys.go_on(20, 10, deleted=140))
        self.assertEqual(keys.counts, 0)

    def test_routine_around_it(self):
        """A lock that is released before or after it changes nothing."""
        keys = Followed(2001)
        keys.go_on(1, 30, deleted=1)
        keys.go_on(1, 30, deleted=1500)
        self.assertEqual(keys.go_on(1, deleted=1), (3, 2000, 500))
        self.assertEqual(keys.notice.at, NOON + timedelta(seconds=30))

    def test_second_delete(self):
        """Once the keys are back, the next delete is another notice."""
        keys = Followed(2000)
        keys.go_on(1, deleted=1500)
        keys.go_on(1, created=1500)
        self.assertEqual(keys.go_on(1, deleted=1800), (4, 2000, 200))

    @slow
    def test_busy_cluster(self):
        """A queue is counted once, however long it runs, and hides no real delete."""
        keys = Followed(20_000)
        for _ in range(30):
            keys.go_on(1, 30, created=1500)
            self.assertIsNone(keys.go_on(1, 30, deleted=1500))
        self.assertEqual(keys.go_on(1, deleted=18_000)[2], 2000)
        self.assertEqual(keys.counts, 1)


def violation(seed, code=real):
    """What is wrong with the notices of a random history; None if nothing is."""
    random = Random(seed)
    keys = Followed(random.randrange(6000), code)
    for _ in range(30):
        for _ in range(random.randrange(1, 4)):
            before = keys.history[len(keys.history)]
            created = random.choice([0, 0, 1, 1200])
            deleted = min(before, random.choice([0, 1, 40, 700, 3000]))
            keys.write(created, deleted, [(False, CHANGED)])
        old = keys.notice
        keys.tick(random.choice([1, 1, 20, 400]))
        left = keys.history[len(keys.history)]
        if (new := keys.notice) == old:
            continue
        counted = (keys.history[new.first_revision - 1], left)
        if (new.keys_before, new.keys_left) != counted:
            return "a wrong number"
        if new.keys_before - left < max(1000, left):
            return "a false notice"
    return None


class RandomTests(SynchronousTestCase):
    """Random creates and deletes."""

    @slow
    def test_notices_are_true(self):
        """Their numbers are those that etcd would count."""
        for seed in range(examples(10)):
            self.assertIsNone(violation(seed), seed)

    @thorough
    def test_mutants(self):
        """Each rule is needed."""
        name = "snapshots.writing.changes.tally"
        for expected, old, new in [
            ("a wrong number", "self._balance_before, now)", "self._balance + 1, now)"),
            ("a wrong number", "is_first_version(row)", "True"),
            ("a false notice", "max(MANY_KEYS, left)", "MANY_KEYS"),
        ]:
            code = load_changed(expected, [name], [(name, old, new)], [name])[name]
            self.assertIn(expected, (violation(seed, code) for seed in range(20)))


class CombinedTests(SynchronousTestCase):
    """`combined`."""

    old = mass_delete()

    def later(self, seconds, first_revision, keys_before):
        """What another node has seen."""
        return mass_delete(
            node="other",
            at=NOON + timedelta(seconds=seconds),
            first_revision=first_revision,
            last_revision=90,
            keys_before=keys_before,
            keys_left=10,
        )

    def test_same_delete(self):
        """Another writer, at the same time or later, keeps the start and the sender."""
        for new in (self.later(1, 58, 3000), self.later(60, 70, 400)):
            whole = mass_delete(at=new.at, last_revision=90, keys_left=10)
            self.assertEqual(combined(self.old, new), whole)

    def test_other_delete(self):
        """The keys were put back in between, or it is much later."""
        for new in (self.later(60, 70, 5000), self.later(600, 70, 400)):
            self.assertEqual(combined(self.old, new), new)

    def test_forged_future(self):
        """A record of revisions that are yet to come hides no delete."""
        new = self.later(1, 70, 5000)
        forged = mass_delete(first_revision=10**6, last_revision=10**9)
        self.assertEqual(combined(forged, new), new)


class RecordTests(SynchronousTestCase):
    """The key `DELETES`."""

    value = (ROOT / "tests/fixtures/released/deletes-1.json").read_bytes().strip()

    def read(self, value, lineage=OURS, generation=2):
        """The record that a cluster finds."""
        own = encode_lineage(lineage, generation)
        return read_keys([(LINEAGE, own), (DELETES, value)]).mass_delete

    def test_stored_format(self):
        """It is read and written."""
        record = self.read(self.value)
        self.assertEqual(record, mass_delete(at=record.at, node="n1"))
        self.assertEqual(encode_mass_delete(record), self.value)

    def test_other_cluster(self):
        """A restored cluster and a mirror ignore it."""
        self.assertIsNone(self.read(self.value, generation=3))
        self.assertIsNone(self.read(self.value, lineage="22ea9e0000000000"))

    def test_garbled(self):
        """Whatever e2d could not have written is ignored."""
        for value in (b"", b"\xff", b"[]", b"{}", self.value + b" " * 5000):
            self.assertIsNone(self.read(value))
        for change in (
            {"first_revision": "1; reboot"},
            {"first_revision": -1},
            {"first_revision": 61},
            {"last_revision": 10**18},
            {"keys_left": 5000},
            {"keys_before": 1e99},
            {"at": "9999-12-31T23:59:59Z"},
            {"node": "\x1b[2J"},
        ):
            value = json.dumps(json.loads(self.value) | change).encode()
            self.assertIsNone(self.read(value), change)
