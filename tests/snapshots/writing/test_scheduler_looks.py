"""Tests of the ``LoopingCall`` in `e2d.snapshots.writing.scheduler`."""

from types import SimpleNamespace

from twisted.internet.defer import Deferred
from twisted.internet.task import LoopingCall
from twisted.logger import LogLevel

from e2d.cluster.backups.scheduling import RETRY_SECONDS
from e2d.support.services import MAX_REST_SECONDS
from tests.snapshots.saved import INTERVAL
from tests.snapshots.writing.cases import PruningCase


class LookTests(PruningCase):
    """When the service looks at the cluster."""

    def next_look(self) -> float:
        """Seconds until the only ``LoopingCall`` on the service's clock is called."""
        calls = self.saving.clock.getDelayedCalls()
        [look] = [call for call in calls if isinstance(call.func, LoopingCall)]
        return look.getTime() - self.saving.clock.seconds()

    def test_interval(self) -> None:
        """An idle cluster is looked at once in an interval."""
        self.start()
        self.assertEqual(self.next_look(), INTERVAL)
        self.saving.pass_seconds(INTERVAL + 1)
        self.assertEqual(self.next_look(), INTERVAL - 1)

    def test_exception(self) -> None:
        """A bug is reported and logged once, and the looks go on."""
        self.store.refusal = ZeroDivisionError()
        self.start()
        self.saving.pass_seconds(2 * RETRY_SECONDS)
        self.assertEqual(self.service.report().failures, 3)
        self.assertIn("a bug", str(self.service.report().problem))
        self.flushLoggedErrors(ZeroDivisionError)
        said = sorted(each.split(" failed")[0] for each in self.said(LogLevel.critical))
        self.assertEqual(said, ["A periodic task", "A snapshot"])  # watcher and look
        self.store.refusal = None
        self.saving.pass_seconds(RETRY_SECONDS)
        report = self.service.report()
        self.assertEqual((report.taken, report.problem), (1, None))

    def test_request(self) -> None:
        """A request is served at once, and the look after it removes old snapshots."""
        self.start()
        for _ in range(3):
            self.saving.pass_seconds(1)
            self.saving.put()
            saving = Deferred.fromCoroutine(self.service.save_changes())
            self.saving.pass_seconds(0)
            self.successResultOf(saving)
        self.assertEqual(self.saving.ages(), [2, 3])

    def test_not_responsible(self) -> None:
        """Another node waits for the control loop, and then takes over at once."""
        followers = []
        self.service.follow(SimpleNamespace(follow=followers.append))
        self.saving.appointed = False
        self.start()
        self.assertEqual(self.next_look(), MAX_REST_SECONDS)
        self.saving.appointed = True
        for follower in followers:
            follower(None, None)
        self.assertEqual(self.next_look(), 0)
