"""Tests of `e2d.etcd.recent_writes`."""

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.recent_writes import MAX_SECONDS, MAX_WRITES, read_writes
from e2d.interfaces import EtcdDenied, EtcdRefused, EtcdUnavailable
from tests.etcd.written import Written
from tests.options import slow


class ReadWritesTests(SynchronousTestCase):
    """`read_writes`."""

    def start(self, member, **options):
        """Begin to read."""
        status = self.successResultOf(member.status())
        reading = read_writes(member.clock, member, status, **options)
        return Deferred.fromCoroutine(reading)

    def read(self, member, **options):
        """The result, from a member that answers at once."""
        return self.successResultOf(self.start(member, **options))

    def test_whole_history(self) -> None:
        """Each write counts once, with the bytes of its key and value."""
        recent = self.read(Written([(b"a", 9), (b"b", 1), (b"a", 19)] * 50))
        self.assertEqual(recent.by_key, {b"a": (100, 1500), b"b": (50, 100)})
        self.assertEqual((recent.is_sample, recent.scale), (False, 1))

    def test_prefix(self) -> None:
        """Other keys are left out."""
        recent = self.read(Written([(b"a/1", 7), (b"b/1", 7)]), prefix=b"b/")
        self.assertEqual(recent.by_key, {b"b/1": (1, 10)})

    def test_compacted(self) -> None:
        """What remains after a compaction is the whole history."""
        member = Written([(b"a", 9)] * 99)
        member.compacted = 90
        recent = self.read(member)
        self.assertEqual((recent.by_key, recent.is_sample), ({b"a": (10, 100)}, False))

    def test_byte_limit(self) -> None:
        """The newest writes are a sample, and etcd is not asked for older ones."""
        member = Written([(b"o", 999)] * 900 + [(b"n", 999)] * 100)
        recent = self.read(member, max_bytes=100_000)
        self.assertEqual(recent.by_key, {b"n": (100, 100_000)})
        self.assertEqual((recent.is_sample, recent.scale), (True, 10))
        self.assertEqual(min(member.watched), 902)

    def test_large_values_behind_small_ones(self) -> None:
        """Steps stay short if the database's size suggests large values."""
        member = Written([(b"o", 9999)] * 1000 + [(b"n", 0)] * 1100)
        self.assertTrue(self.read(member, max_bytes=100_000).is_sample)
        self.assertGreater(min(member.watched), 930)

    @slow
    def test_write_limit(self) -> None:
        """Tiny writes to many keys do not fill the memory."""
        member = Written([(b"%05d" % number, 0) for number in range(MAX_WRITES + 99)])
        recent = self.read(member)
        self.assertLessEqual(len(recent.by_key), MAX_WRITES)
        self.assertTrue(recent.is_sample)

    def test_time_limit(self) -> None:
        """A slow member gives a sample."""
        member = Written([(b"a", 9)] * 99)
        member.seconds = 6
        reading = self.start(member)
        member.clock.pump([6, MAX_SECONDS - 6])
        recent = self.successResultOf(reading)
        self.assertEqual((recent.revisions, recent.is_sample), (16, True))
        self.assertEqual(member.clock.getDelayedCalls(), [])

    def test_no_answer(self) -> None:
        """Silence is an error, and not a history without writes."""
        member = Written([(b"a", 9)])
        member.seconds = 60
        reading = self.start(member)
        member.clock.advance(MAX_SECONDS)
        self.failureResultOf(reading, EtcdUnavailable)

    def test_compaction_meanwhile(self) -> None:
        """The writes that were read before it are a sample."""
        member = Written([(b"a", 9)] * 99)
        member.error, member.good_watches = EtcdRefused("OUT_OF_RANGE", "compacted"), 1
        recent = self.read(member)
        self.assertEqual((recent.revisions, recent.is_sample), (16, True))

    def test_denied(self) -> None:
        """Other refusals are passed on."""
        member = Written([(b"a", 9)])
        member.error = EtcdDenied("PERMISSION_DENIED", "permission denied")
        self.failureResultOf(self.start(member), EtcdDenied)
