"""The pings of `e2d.snapshots.writing.lag`. Its bound is tested in the simulation."""

from types import SimpleNamespace

from twisted.internet.defer import Deferred, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.snapshots.writing.lag import READER_SECONDS, WriterLag
from tests.cluster.backups.builders import OLD, READY, WRITES, seeing

CLUSTER = OLD.status.cluster_id.to_bytes(8)
HALF_SECOND = bytes.fromhex("00000000000001f4")


def started(clock: Clock, ping) -> WriterLag:
    """The service on a node that does not write the log."""
    lag = WriterLag(
        clock=clock,
        loop=SimpleNamespace(last_situation=lambda: seeing(OLD, READY, WRITES)),
        ring=SimpleNamespace(ping=ping, answer_pings_with=id),
        own_lag=lambda: None,
        skipped_seconds=float,
    )
    lag.startService()
    clock.advance(0)
    return lag


def heard(payload: bytes) -> float | None:
    """The lag one second after this answer."""
    clock = Clock()
    lag = started(clock, lambda _to: succeed(payload))
    clock.advance(1)
    lag.stopService()
    return lag.seconds()


class AskingTests(SynchronousTestCase):
    """When the writer is asked."""

    def setUp(self) -> None:
        """It kept up five seconds ago."""
        self.clock, self.pings = Clock(), []
        self.lag = started(self.clock, self.ping)
        self.addCleanup(self.lag.stopService)
        self.pings.pop().callback(CLUSTER + HALF_SECOND)
        self.clock.advance(5)

    def ping(self, _to) -> Deferred:
        """The test answers."""
        self.pings.append(Deferred())
        return self.pings[-1]

    def read(self) -> Deferred:
        """Begin to read the figure."""
        reading = Deferred.fromCoroutine(self.lag.refresh())
        self.clock.advance(0)
        return reading.addCallback(lambda _: self.lag.seconds())

    def test_unread(self) -> None:
        """Rarely, but soon enough to have a recent bound if it dies."""
        self.assertEqual(self.pings, [])
        self.clock.advance(5)
        self.assertEqual(len(self.pings), 1)

    def test_readers(self) -> None:
        """They share one new answer."""
        first, second = self.read(), self.read()
        self.pings.pop().callback(CLUSTER + HALF_SECOND)
        figures = map(self.successResultOf, (first, second, self.read()))
        self.assertEqual((list(figures), self.pings), ([0.5] * 3, []))

    def test_writer_hangs(self) -> None:
        """A reader soon gets the older bound; after the ping has failed, at once."""
        reading = self.read()
        self.clock.advance(READER_SECONDS)
        self.assertEqual(self.successResultOf(reading), 6.0)
        self.pings.pop().callback(b"")
        self.clock.advance(2)
        self.assertEqual(self.successResultOf(self.read()), 8.0)

    def test_behind(self) -> None:
        """A writer that falls behind is asked often, without a reader."""
        self.clock.advance(5)
        self.pings.pop().callback(CLUSTER + (20_000).to_bytes(8))
        self.clock.advance(1.5)
        self.assertEqual(len(self.pings), 1)


class PayloadTests(SynchronousTestCase):
    """What a writer may answer."""

    def test_format(self) -> None:
        """A newer e2d may add to it."""
        self.assertEqual(heard(CLUSTER + HALF_SECOND + b"more"), 1.5)

    def test_ignored(self) -> None:
        """An older node, a short payload and another cluster prove nothing."""
        for payload in (b"", CLUSTER, bytes(8) + HALF_SECOND):
            self.assertIsNone(heard(payload))
