"""Tests of `e2d.archive.replay`: any history, however it is cut, comes back exactly."""

import struct
import tracemalloc
from datetime import UTC, datetime
from hashlib import sha256
from io import BytesIO
from itertools import count
from tempfile import TemporaryFile

import zstandard
from attrs import evolve, frozen
from hypothesis import given, settings
from hypothesis import strategies as st

from twisted.internet.defer import CancelledError, Deferred, ensureDeferred
from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.bbolt.writer import open_for_writing
from e2d.archive.database import RevisionFinder
from e2d.archive.errors import ArchiveError, KeyMissing
from e2d.archive.names import ClusterFolder
from e2d.archive.recipients import Secret
from e2d.archive.replay import Replay
from e2d.archive.rows import encode_varint, tombstone_row
from e2d.archive.segments import (
    DataKey,
    Mark,
    Payload,
    Position,
    Records,
    Segment,
    SegmentWriter,
    fingerprint,
)
from e2d.interfaces import StoreError
from e2d.model.changes import Change
from e2d.snapshots.reading.change_log import LogBroken, LogReader, name_of
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.support.machine import usage
from simulation.snapshot_store import MemorySnapshotStore
from tests.archive.bbolt.databases import appended, checked, rows_of
from tests.archive.samples import DATABASE, REVISION
from tests.options import examples, slow
from tests.snapshots.writing.changes.cases import sealing
from tests.snapshots.writing.changes.logged import result

FOLDER = ClusterFolder(lineage="ab" * 8, generation=1, cluster_id=1)
NOW = datetime(2026, 1, 1, tzinfo=UTC)

LEASES = {1: 5, 300: 3600, 2: 0}
"""Their TTLs by their ids. The last had ended when e2d asked."""

LEASE_ROWS = {
    1: b"\x08\x01\x10\x05",
    300: b"\x08\xac\x02\x10\x90\x1c",
    2: b"\x08\x02\x10\x3d",
}

_keys = st.sampled_from([b"a", b"b", b"c", b"d\xff"])
_sizes = st.sampled_from([0, 10, 300, 4000, 4096, 20_000])
_put = st.tuples(_keys, _sizes, st.sampled_from([0, *LEASES]))
_delete = st.tuples(_keys, st.none(), st.just(0))
_range_delete = st.integers(1, 300).map(
    lambda number: [(b"r%d" % each, None, 0) for each in range(number)]
)
_revision = _range_delete | st.lists(_put | _delete, min_size=1, max_size=4)


@frozen
class Event:
    """A change, with what the test knows of it."""

    change: Change
    position: int
    key: bytes
    lease: int

    @property
    def row(self):
        """In etcd's bucket ``key``."""
        revision, is_delete, value = self.change
        key = struct.pack(">QcQ", revision, b"_", self.position)
        return key + b"t" * is_delete, value


def histories():
    """Any events."""
    return st.lists(_revision, min_size=10, max_size=30).map(events_of)


def events_of(revisions):
    """The events of some revisions after those of the sample database."""
    events, serial = [], count()
    for revision, operations in enumerate(revisions, REVISION + 1):
        for position, (key, size, lease) in enumerate(operations):
            row = b"\n%c%b" % (len(key), key)
            if size is not None:
                value = b"%d" % next(serial) + key[:1] * size
                row += b"*%b%b0%b" % (
                    encode_varint(len(value)),
                    value,
                    encode_varint(lease),
                )
            change = Change(revision, size is None, row)
            events.append(Event(change, position, key, lease))
    return events


def between(events, after, last):
    """Those of some revisions."""
    return [each for each in events if after < each.change.revision <= last]


def make_segment(start, records, key=None):
    """One that can be encoded many times."""
    writer = SegmentWriter(BytesIO(), key, bytes(12))
    writer.add(records, start.revision)
    end = evolve(start, revision=records.changes[-1].revision)
    made = writer.finish(FOLDER, start, end)
    return evolve(made, payload=evolve(made.payload, pieces=list(made.payload.pieces)))


def segment(events, after, last, key=None):
    """As a writer makes it, that has recorded a revision already."""
    inside, mark = between(events, after, last), Mark(NOW, NOW, last)
    records = Records(
        [each.change for each in inside],
        {each.lease: LEASES[each.lease] for each in inside if each.lease},
        fingerprint([each.change for each in events], after),
    )
    start = Position(revision=after, hash=None, mark=mark)
    return make_segment(start, records, key)


@st.composite
def logs(draw, events):
    """
    The objects of a whole log, by their names.

    Segments overlap as after a takeover, and some parts of merged objects are left.
    """
    groups, end = [], REVISION
    while end < events[-1].change.revision:
        after = max(REVISION, end - draw(st.integers(0, 3)))
        end = min(events[-1].change.revision, end + draw(st.integers(1, 6)))
        if not groups or draw(st.booleans()):
            groups.append([])
        groups[-1].append(segment(events, after, end))
    left = [[each] for group in groups for each in group if draw(st.booleans())]
    return objects_of([*left, *groups])


def objects_of(groups):
    """An object for each group of segments, by its name."""
    return {
        name_of(group[0].header, group[-1].header): b"".join(
            b"".join(each.encode(None)) for each in group
        )
        for group in groups
    }


def compact(events, revision):
    """Of the events up to a revision, only the last put of each living key stays."""
    last = {each.key: each for each in between(events, 0, revision)}
    return [
        each
        for each in events
        if each.change.revision > revision
        or (last[each.key] is each and not each.change.is_delete)
    ]


def snapshot(events, revision, compacted):
    """The database at a revision, after a compaction."""
    kept = between(compact(events, compacted), 0, revision)
    data = BytesIO(appended(DATABASE, [each.row for each in kept]))
    file = open_for_writing(data)
    mark = struct.pack(">QcQ", compacted, b"_", 0)
    file.replace(b"meta").add([(b"scheduledCompactRev", mark)])
    data.truncate(file.commit())
    return data.getvalue()


class ReplayCase(SynchronousTestCase):
    """Replays a log in a store onto a file."""

    def replayed(self, database, objects, revision, target):
        """A database of one revision, brought to another."""
        store = MemorySnapshotStore()
        for name, content in objects.items():
            result(store.write(str(name), content))
        with TemporaryFile() as file:
            file.write(database)
            replay = Replay(open_for_writing(file), revision, target)
            result(LogReader(store, SnapshotKeys()).replay(replay, FOLDER))
            file.truncate(replay.finish())
            file.seek(0)
            return file.read()


class BatchTests(SynchronousTestCase):
    """Small objects are replayed together, in one call in a thread."""

    def test_cancelled(self) -> None:
        """The thread applies no further object once its caller is cancelled."""
        events = events_of([[(b"a", 1, 0)]] * 3)
        groups = ([segment(events, at, at + 1)] for at in range(REVISION, REVISION + 3))
        store, calls = MemorySnapshotStore(), []
        for name, content in objects_of(groups).items():
            result(store.write(str(name), content))

        async def run_only_first(function):
            calls.append(function)
            return function() if len(calls) == 1 else await Deferred()

        replay = Replay(open_for_writing(BytesIO(DATABASE)), REVISION, REVISION + 3)
        reader = LogReader(store, SnapshotKeys(), run_in_pool=run_only_first)
        replaying = ensureDeferred(reader.replay(replay, FOLDER))
        replaying.cancel()
        self.failureResultOf(replaying, CancelledError)
        self.assertRaises(StoreError, calls[1])
        self.assertEqual(replay.revision, REVISION + 1)


class DeletedPutTests(ReplayCase):
    """A revision deletes the key of its last put, and etcd compacts at it."""

    AT = REVISION + 1
    NEXT = ((b"c", 1, 0),)
    events = events_of([[(b"a", 1, 0), (b"z", 1, 0), (b"z", None, 0)], NEXT])
    other = events_of([[(b"a", 2, 0), (b"z", 2, 0), (b"z", None, 0)], NEXT])

    def last_row(self, database, revision, *segments):
        """The last row after a replay of both revisions."""
        objects = objects_of([each] for each in segments)
        return rows_of(self.replayed(database, objects, revision, self.AT + 1))[-1]

    def two(self, first, second):
        """A segment for each revision, from these histories."""
        return segment(first, REVISION, self.AT), segment(second, self.AT, self.AT + 1)

    def after_compacted(self, *segments):
        """The last row after a replay onto the compacted snapshot."""
        database = snapshot(self.events, self.AT, self.AT)
        return self.last_row(database, self.AT, *segments)

    def assert_refused(self, replay, *arguments) -> None:
        """The replay finds another history."""
        with self.assertRaisesRegex(LogBroken, "another history"):
            replay(*arguments)

    def test_overlapping(self) -> None:
        """A segment that has the whole revision continues the snapshot."""
        found = self.after_compacted(segment(self.events, REVISION, self.AT + 1))
        self.assertEqual(found, self.events[-1].row)

    def test_recorded_before(self) -> None:
        """The next segment names a put that the snapshot no longer has."""
        found = self.after_compacted(*self.two(self.events, self.events))
        self.assertEqual(found, self.events[-1].row)

    def test_recorded_after(self) -> None:
        """The next segment names the last put that the compaction has left."""
        log = self.two(self.events, compact(self.events, self.AT))
        self.assertEqual(self.last_row(DATABASE, REVISION, *log), self.events[-1].row)

    def test_other_overlapping(self) -> None:
        """A segment with other values in that revision is refused."""
        whole = segment(self.other, REVISION, self.AT + 1)
        self.assert_refused(self.after_compacted, whole)

    def test_other_log(self) -> None:
        """Segments that only agree with each other are refused."""
        self.assert_refused(self.after_compacted, *self.two(self.other, self.other))

    def test_other_next_segment(self) -> None:
        """A segment that names neither put is refused, from either snapshot."""
        log = self.two(self.events, self.other)
        self.assert_refused(self.after_compacted, *log)
        self.assert_refused(self.last_row, DATABASE, REVISION, *log)

    def test_no_proof(self) -> None:
        """Without the revision in the log, an unknown put is refused as unchecked."""
        _, second = self.two(self.events, self.events)
        error = self.assertRaises(LogBroken, self.after_compacted, second)
        self.assertRegex(str(error), f"could not check.* --revision {self.AT}")
        self.assertNotIn("another history", str(error))

    def test_damaged_proof(self) -> None:
        """A damaged segment proves nothing."""
        objects = objects_of([each] for each in self.two(self.events, self.events))
        objects[min(objects)] = objects[min(objects)][:-1]
        database = snapshot(self.events, self.AT, self.AT)
        with self.assertRaisesRegex(LogBroken, "could not check"):
            self.replayed(database, objects, self.AT, self.AT + 1)

    def test_proof_under_retired_key(self) -> None:
        """The refusal says why an earlier key is needed, and how to give it."""
        retired = SnapshotKeys(recipients=(Secret(b"a" * 32),))
        key = DataKey(bytes(32), retired.wrap(bytes(32)))
        first = segment(self.events, REVISION, self.AT, key)
        _, second = self.two(self.events, self.events)
        with self.assertRaisesRegex(KeyMissing, "could not check.* --key KEYFILE"):
            self.after_compacted(first, second)

    def test_not_compacted(self) -> None:
        """A snapshot that lacks the put without a compaction is of another history."""
        database = snapshot(self.events[:1], self.AT, REVISION)
        log = self.two(self.events, self.events)
        self.assert_refused(self.last_row, database, self.AT, *log)


class UnusualRowTests(ReplayCase):
    """The rows of a segment are large or malformed."""

    START = Position(revision=REVISION, hash=None, mark=Mark(NOW, NOW, REVISION))
    AT = REVISION + 1

    @slow
    def test_large_revision(self) -> None:
        """Its puts are not all held in memory."""
        puts = [(b"%d" % each, 1_000_000, 0) for each in range(48)]
        large = segment(events_of([puts]), REVISION, self.AT)
        tracemalloc.start()
        self.addCleanup(tracemalloc.stop)
        Replay(None, REVISION, self.AT).apply(large, None)
        self.assertLess(tracemalloc.get_traced_memory()[1], 24_000_000)

    def peak_of(self, rows):
        """The most memory that the check of a revision with these puts takes."""
        changes = [Change(self.AT, False, row) for row in rows]
        made = make_segment(self.START, Records(changes, {}, None))
        tracemalloc.start()
        self.addCleanup(tracemalloc.stop)
        Replay(None, REVISION, self.AT).apply(made, None)
        return tracemalloc.get_traced_memory()[1]

    @slow
    def test_huge_row(self) -> None:
        """It is not copied, and the small rows behind it come in small batches."""
        rows = [b"\n\1k" + bytes(70_000_000), *[b"\n\1k" + bytes(10_000)] * 5000]
        self.assertLess(self.peak_of(rows), 120_000_000)

    @slow
    def test_large_keys(self) -> None:
        """They are not all held in memory."""
        rows = [tombstone_row(b"%d" % each + bytes(1_000_000)) for each in range(48)]
        self.assertLess(self.peak_of(rows), 24_000_000)

    @slow
    def test_row_and_memory(self) -> None:
        """A large row is restored if it fits. Otherwise that is said, as no damage."""
        events = events_of([[(b"a", 1, 0), (b"b", 20_000_000, 0), (b"c", 1, 0)]])
        objects = objects_of([[segment(events, REVISION, self.AT)]])
        replayed = self.replayed(DATABASE, objects, REVISION, self.AT)
        self.assertTrue(all(each.change.row in replayed for each in events))
        self.patch(usage, "free_memory", lambda: usage.ETCD_RESERVE_MEMORY_BYTES)
        with self.assertRaisesRegex(StoreError, "19 MiB.*memory"):
            self.replayed(DATABASE, objects, REVISION, self.AT)

    @slow
    def test_impossible_sizes(self) -> None:
        """What no release has written is damage, however much memory is free."""
        made = make_segment(
            self.START, Records([Change(self.AT, False, b"")], {}, None)
        )
        size = 20_000_000
        for kind, length, stated, window_log in (
            (3, size, size + 13, 19),  # a fingerprint
            (0, size, size, 19),  # longer than the header says
            (0, size + 1, size + 14, 19),  # cut off
            (0, size, size + 13, 24),
        ):
            parameters = zstandard.ZstdCompressionParameters(window_log=window_log)
            packer = zstandard.ZstdCompressor(compression_params=parameters)
            records = struct.pack(">BqI", kind, self.AT, length) + bytes(size)
            payload = evolve(made.payload, pieces=[packer.compress(records)])
            odd = Segment(evolve(made.header, records_bytes=stated), payload)
            with self.assertRaises(ArchiveError):
                list(odd.open(None))

    def announcing(self, row_bytes):
        """A segment of a few bytes, which begins a row of this size."""
        made = make_segment(
            self.START, Records([Change(self.AT, False, b"")], {}, None)
        )
        packed = zstandard.compress(struct.pack(">BqI", 0, self.AT, row_bytes))
        payload = Payload(len(packed), sha256(packed).hexdigest(), [packed])
        return Segment(evolve(made.header, records_bytes=row_bytes + 13), payload)

    def test_row_limit(self) -> None:
        """A row over the manual's 256 MiB is refused by its length, before any data."""
        self.assertEqual(next(self.announcing(256 << 20).open(None)).changes, [])
        self.assertRaises(ArchiveError, next, self.announcing(256 << 20 | 1).open(None))

    def test_forged_is_not_unpacked(self) -> None:
        """Where signatures are required, the header and the payload must have one."""
        keys, odd = sealing(b"a"), self.announcing(256 << 20)
        signed = b"".join(odd.encode(keys.signing_key))
        self.patch(Segment, "open", lambda *_: self.fail("it was unpacked"))
        for content, reason in (
            (b"".join(odd.encode(None)), "sign"),
            (b"".join(odd.encode(sealing(b"b").signing_key)), "sign"),
            (signed.replace(b"268435469", b"268435468"), "changed after it was signed"),
            (signed[:-1] + b"?", "SHA-256"),
        ):
            store = MemorySnapshotStore()
            result(store.write(str(name_of(odd.header, odd.header)), content))
            replay = Replay(None, REVISION, self.AT)
            with self.assertRaisesRegex(ArchiveError, reason):
                result(LogReader(store, keys).replay(replay, FOLDER))

    def assert_damaged(self, put, delete) -> None:
        """A check of a revision with these rows blames the segment."""
        changes = [Change(self.AT, False, put), Change(self.AT, True, delete)]
        made = make_segment(self.START, Records(changes, {}, None))
        with self.assertRaisesRegex(ArchiveError, "a segment has a damaged row"):
            Replay(None, REVISION, self.AT).apply(made, None)

    def test_empty_put(self) -> None:
        """It is damage of the log."""
        self.assert_damaged(b"", b"\n\1k")

    def test_malformed_delete(self) -> None:
        """It is damage of the log."""
        self.assert_damaged(b"\n\1k", b"\n\xff")

    def test_malformed_lease(self) -> None:
        """A replay onto a file blames the log, and not the snapshot."""
        records = Records([Change(self.AT, False, b"\n\1k0\xff")], {1: 5}, None)
        objects = objects_of([[make_segment(self.START, records)]])
        with self.assertRaisesRegex(LogBroken, "a segment has a damaged row"):
            self.replayed(DATABASE, objects, REVISION, self.AT)


class ReplayTests(ReplayCase):
    """`Replay`, of any history."""

    @slow
    @settings(max_examples=examples(60))
    @given(histories(), st.data())
    def test_any_revision(self, events, data) -> None:
        """From any base, compacted or not, the result has the rows of the source."""
        last = events[-1].change.revision
        base = data.draw(st.integers(REVISION, last - 1))
        target = last - data.draw(st.integers(0, last - base - 1))
        compacted = data.draw(st.just(base) | st.integers(REVISION, base))
        kept, database = compact(events, compacted), snapshot(events, base, compacted)

        restored = self.replayed(database, data.draw(logs(events)), base, target)

        expected = rows_of(DATABASE) + [e.row for e in between(kept, 0, target)]
        self.assertTrue(rows_of(restored) == expected)
        named = {each.lease for each in between(events, base, target)} - {0}
        leases = {(each.to_bytes(8), LEASE_ROWS[each]) for each in named}
        leases |= set(rows_of(DATABASE, b"lease"))
        self.assertEqual(leases, set(rows_of(restored, b"lease")))
        checked(restored)
        finder = RevisionFinder()
        finder.update(restored)
        self.assertEqual(finder.finish(), target)

    def lease_after(self, database, after, *ttls):
        """The row of lease 1 after segments that each have one put, and this TTL."""
        objects, mark = {}, Mark(NOW, NOW, after)
        for revision, ttl in enumerate(ttls, after + 1):
            records = Records([Change(revision, False, b"\n\1k0\1")], {1: ttl}, None)
            start = Position(revision=revision - 1, hash=None, mark=mark)
            made = make_segment(start, records)
            objects[name_of(made.header, made.header)] = b"".join(made.encode(None))
        restored = self.replayed(database, objects, after, after + len(ttls))
        return restored, dict(rows_of(restored, b"lease"))[(1).to_bytes(8)]

    def test_lease_granted_again(self) -> None:
        """Its newer TTL replaces the snapshot's."""
        base, _ = self.lease_after(DATABASE, REVISION, 100)
        self.assertEqual(self.lease_after(base, REVISION + 1, 5)[1], LEASE_ROWS[1])

    def test_lease_ended_later(self) -> None:
        """It keeps the TTL that the log or the snapshot knows."""
        base, row = self.lease_after(DATABASE, REVISION, 5, 0)
        self.assertEqual(row, LEASE_ROWS[1])
        self.assertEqual(self.lease_after(base, REVISION + 2, -1)[1], LEASE_ROWS[1])

    @settings(max_examples=examples(15))
    @given(histories(), st.data())
    def test_any_hole(self, events, data) -> None:
        """Without the objects that have one revision, the replay ends before it."""
        last = events[-1].change.revision
        lost = data.draw(st.integers(REVISION + 1, last))
        objects = data.draw(logs(events))
        rest = {n: each for n, each in objects.items() if not n.first <= lost <= n.last}

        with self.assertRaises(LogBroken) as raised:
            self.replayed(DATABASE, rest, REVISION, last)

        self.assertLess(raised.exception.reached, lost)
