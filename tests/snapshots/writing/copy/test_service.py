"""The lag and the warning of a copy, on the node that makes it and on another."""

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.logger import Logger, LogLevel, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from e2d.advice.problem import Problem
from e2d.interfaces import StoreError
from e2d.snapshots.writing.copy.service import CopyService
from tests.snapshots.writing.copy.copied import Copied


class ServiceTests(SynchronousTestCase):
    """The interval is five minutes."""

    def setUp(self) -> None:
        """Start both nodes."""
        self.world = Copied(self.mktemp())
        self.clock = Clock()
        self.events, self.others_go_on = [], False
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
            serves=lambda: False,
            others_go_on=lambda: self.others_go_on,
            log=Logger(observer=self.events.append),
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
        self.assertEqual(self.copier.report().problem, Problem("denied"))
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
            self.assertIn("lost", str(service.report().problem))
            service.reload()
            self.clock.advance(1)
            self.assertIsNone(service.report().problem)

    def test_long_interval(self) -> None:
        """A failed run is repeated before the alert fires."""
        self.copier.stopService()
        self.world.target.refused["create"] = StoreError("503")
        copier = self.start(lambda: True, 21600.0)
        self.pass_minutes(1)
        self.assertEqual(copier.report().problem, Problem("503"))
        self.world.target.refused.clear()
        self.pass_minutes(6)
        self.assertIsNone(copier.report().problem)

    def stop(self, service, after=0):
        """Stop, store the last writes, and return the seconds of the last run."""
        service.stopService()
        self.world.write(2)
        self.clock.advance(after)
        began = self.clock.seconds()
        finished = Deferred.fromCoroutine(service.finish())
        while not finished.called and self.clock.seconds() < began + 100:
            self.clock.advance(1)
        self.successResultOf(finished)
        return self.clock.seconds() - began

    def warnings(self):
        """The text of those that were logged."""
        warned = (e for e in self.events if e["log_level"] is LogLevel.warn)
        return "\n".join(map(formatEvent, warned))

    def test_stop(self) -> None:
        """Any node copies the last writes. Neither that nor the first copy warns."""
        self.assertEqual(self.stop(self.other), 0)
        self.assertEqual(self.world.copied_revision(), self.world.names()[-1].last)
        self.assertEqual(self.warnings(), "")

    def test_stop_fails(self) -> None:
        """The log says what is missing, why, and what to do."""
        self.world.target.refused["create"] = StoreError("denied")
        self.stop(self.copier)
        self.assertRegex(self.warnings(), "writes since.*denied.*--to memory://copy")

    def test_stop_hangs(self) -> None:
        """The last run has its own limit, and that of the whole stop."""
        self.world.target.delays["create"] = Deferred
        self.assertEqual(self.stop(self.copier), 30)
        self.assertEqual(self.stop(self.other, after=65), 10)
        self.assertIn("in time", self.warnings())
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def test_stop_while_failing(self) -> None:
        """A restart may be meant to fix the copy."""
        self.world.target.delays["create"] = Deferred
        self.pass_minutes(21)
        self.assertEqual(self.stop(self.copier), 4)

    def test_others_go_on(self) -> None:
        """A rolling restart hardly waits, and does not warn."""
        self.others_go_on = True
        self.world.target.delays["create"] = Deferred
        self.assertEqual((self.stop(self.copier), self.warnings()), (4, ""))

    def test_never_served(self) -> None:
        """A node without a cluster leaves the copy alone."""
        self.world.target.calls.clear()
        service = self.start(lambda: False)
        self.stop(service)
        self.assertEqual(self.world.target.calls, [])
