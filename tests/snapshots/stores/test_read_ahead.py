"""The change log is read ahead, within limits, and with the same results."""

from io import BytesIO

from twisted.internet.defer import CancelledError, Deferred
from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.change_log import LogName, LogObject
from e2d.archive.refusals import LogBroken
from e2d.interfaces import StoreError
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.snapshots.stores.objects import read_in_pool
from e2d.snapshots.stores.read_ahead import WIDE, CallsAhead
from tests.snapshots.writing.changes.logged import Logging, result


class LogTests(SynchronousTestCase):
    """About thirty objects, in a store that answers when the test says so."""

    def setUp(self) -> None:
        """Begin to verify the newest state, up to the request for the first object."""
        logging = Logging(self.mktemp())
        logging.write(30)
        self.store = logging.store
        self.names = logging.names()
        self.fetcher = SnapshotFetcher(self.store, logging.keys)
        backup, _ = result(self.fetcher.choose_point(None))
        self.asked = []
        self.store.delays["read"] = self.ask
        self.reading = Deferred.fromCoroutine(self.fetcher.verify(backup, int))
        self.answer()

    def ask(self):
        """Note a request."""
        self.asked.append(Deferred())
        return self.asked[-1]

    def waiting(self):
        """The requests that are neither answered nor cancelled."""
        return [request for request in self.asked if not request.called]

    def answer(self):
        """Answer all that wait, the last one first, and count them."""
        waiting = self.waiting()
        for request in reversed(waiting):
            request.callback(None)
        return len(waiting)

    def test_round_trips(self) -> None:
        """Many objects are asked for at once, after the store has sent the first."""
        rest = len(self.names) - 1 - WIDE
        self.assertEqual(list(iter(self.answer, 0)), [1, WIDE, rest])
        self.assertEqual(self.successResultOf(self.reading), self.names[-1].last)

    def test_first_error(self) -> None:
        """The earliest error in the log counts, although a later one came sooner."""
        self.store.content[str(self.names[3])] = b"damaged"
        self.answer()
        self.waiting()[-1].errback(StoreError("away"))
        self.answer()
        error = self.failureResultOf(self.reading, LogBroken).value
        self.assertIn(f"{self.names[3].last:020d}", str(error))
        self.assertEqual(self.waiting(), [])

    def test_cancelled(self) -> None:
        """No request is left."""
        self.answer()
        self.reading.cancel()
        self.failureResultOf(self.reading, CancelledError)
        self.assertEqual(self.waiting(), [])

    def test_merged(self) -> None:
        """The merged object replaces parts that were removed after the listing."""
        self.answer()
        self.waiting()[5].callback(None)
        parts = [self.store.content.pop(str(name)) for name in self.names]
        self.store.content[str(LogName.joined(self.names))] = b"".join(parts)
        list(iter(self.answer, 0))
        self.assertEqual(self.successResultOf(self.reading), self.names[-1].last)

    def test_merged_often(self) -> None:
        """A writer that merges a backlog just ahead of the reader is no fault."""
        for first in range(0, 25, 5):
            names = self.names[first : first + 5]
            parts = [self.store.content.pop(str(name)) for name in names]
            self.store.content[str(LogName.joined(names))] = b"".join(parts)
            self.answer()  # a part is missing
            self.answer()  # the merged object
        list(iter(self.answer, 0))
        self.assertEqual(self.successResultOf(self.reading), self.names[-1].last)

    def test_longer_than_listed(self) -> None:
        """An object that has grown, as by a rekey, is not taken for a damaged one."""
        self.store.delays.clear()
        reader = self.fetcher.log
        segments = []
        with reader.ahead([LogObject(self.names[0], 10)]):
            result(reader.read(self.names[0], segments.append))
        self.assertEqual(len(segments), 1)


class LimitTests(SynchronousTestCase):
    """Memory and threads are not held without need."""

    def test_bytes(self) -> None:
        """Fewer calls are made if their results are large."""
        called = []

        async def call(number):
            called.append(number)

        calls = CallsAhead(call, [(number, 5 * 1024 * 1024) for number in range(9)])
        result(calls.result(0))
        result(calls.result(1))
        self.assertEqual(called, [0, 1, 2, 3])

    def test_cancelled_before_open(self) -> None:
        """An object is not read if its caller was cancelled while it was opened."""
        queued = []

        def run_later(work):
            queued.append(work)
            return Deferred()

        reading = Deferred.fromCoroutine(
            read_in_pool(run_later, BytesIO, lambda reader: reader.read(1))
        )
        reading.cancel()
        self.failureResultOf(reading, CancelledError)
        self.assertRaises(StoreError, queued[0])
