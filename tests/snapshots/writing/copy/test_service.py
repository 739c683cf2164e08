"""The lag and the warning of a copy, on the node that makes it and on another."""

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.interfaces import StoreError
from e2d.snapshots.writing.copy.service import CopyService
from tests.snapshots.writing.copy.copied import Copied


class ServiceTests(SynchronousTestCase):
    """The interval is five minutes."""

    def setUp(self) -> None:
        """Start both nodes."""
        self.world = Copied(self.mktemp())
        self.clock = Clock()
        self.copier = self.start(lambda: True)
        self.other = self.start(lambda: False)
        self.clock.advance(0)

    def start(self, is_responsible, interval=300.0):
        """Start a node's service."""
        world = self.world

        async def make_run():
            return world.make_run()

        service = CopyService(
            clock=self.clock,
            wall_clock=world.saving.wall_clock,
            target=world.target,
            make_run=make_run,
            folder=lambda: world.names()[0].folder,
            is_responsible=is_responsible,
            reconnect=world.target.refused.clear,
            interval=interval,
        )
        service.startService()
        return service

    def pass_minutes(self, minutes):
        """Write once in each of them."""
        for _ in range(minutes):
            self.world.saving.off += 59
            self.world.write(1)
            self.clock.advance(60)

    def test_lag(self) -> None:
        """Both nodes know the lag, and neither warns."""
        self.pass_minutes(27)
        self.assertEqual(self.copier.report(), self.other.report())
        self.assertApproximates(self.other.report().lag_seconds, 120, 2)
        self.assertIsNone(self.other.report().problem)

    def test_failure(self) -> None:
        """The other node warns later, and a reload retries at once."""
        self.world.target.refused["create"] = StoreError("denied")
        self.pass_minutes(6)
        self.assertEqual(self.copier.report().problem, "denied")
        self.assertIsNone(self.other.report().problem)
        self.pass_minutes(15)
        self.assertIsNotNone(self.other.report().problem)
        self.copier.reload()
        self.clock.advance(1)
        self.assertIsNone(self.copier.report().problem)

    def test_hang(self) -> None:
        """A copy that hangs becomes late, and does not delay a stop."""
        self.world.target.delays["create"] = Deferred
        self.pass_minutes(21)
        for service in (self.copier, self.other):
            self.assertIsNotNone(service.report().problem)
            self.successResultOf(service.stopService())
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def test_source_under_another_name(self) -> None:
        """The source's own heartbeats do not count as copies."""
        self.world.target.content = self.world.store.content
        self.pass_minutes(21)
        self.assertIsNotNone(self.copier.report().problem)

    def test_emptied(self) -> None:
        """The copy is filled again, and the warning stays until a reload."""
        self.world.target.content.clear()
        self.pass_minutes(11)
        self.assertTrue(self.world.copied_revision())
        for service in (self.copier, self.other):
            self.assertIn("lost", service.report().problem or "")
            service.reload()
            self.clock.advance(1)
            self.assertIsNone(service.report().problem)

    def test_long_interval(self) -> None:
        """A failed run is repeated before the alert fires."""
        self.copier.stopService()
        self.world.target.refused["create"] = StoreError("503")
        copier = self.start(lambda: True, 21600.0)
        self.pass_minutes(1)
        self.assertEqual(copier.report().problem, "503")
        self.world.target.refused.clear()
        self.pass_minutes(6)
        self.assertIsNone(copier.report().problem)
