"""The payload of `e2d.tap.backups.lag`. Its bound is tested in the simulation."""

from types import SimpleNamespace

from twisted.internet.defer import succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.tap.backups.lag import WriterLag
from tests.cluster.backups.test_change_log import OLD, READY, WRITES, seeing

CLUSTER = OLD.status.cluster_id.to_bytes(8)
HALF_SECOND = bytes.fromhex("00000000000001f4")


def heard(payload: bytes) -> float | None:
    """The lag one second after this answer."""
    clock = Clock()
    lag = WriterLag(
        clock=clock,
        loop=SimpleNamespace(last_situation=lambda: seeing(OLD, READY, WRITES)),
        ring=SimpleNamespace(ping=lambda _to: succeed(payload), answer_pings_with=id),
        own_lag=lambda: None,
        skipped_seconds=float,
    )
    lag.startService()
    clock.pump([0, 1])
    lag.stopService()
    return lag.seconds()


class PayloadTests(SynchronousTestCase):
    """What a writer may answer."""

    def test_format(self) -> None:
        """A newer e2d may add to it."""
        self.assertEqual(heard(CLUSTER + HALF_SECOND + b"more"), 1.5)

    def test_ignored(self) -> None:
        """An older node, a short payload and another cluster prove nothing."""
        for payload in (b"", CLUSTER, bytes(8) + HALF_SECOND):
            self.assertIsNone(heard(payload))
