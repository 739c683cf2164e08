"""Tests of `e2d.snapshots.reading.change_log.LogWait`."""

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from e2d.interfaces import StoreError
from e2d.snapshots.reading.change_log import LogWait
from tests.snapshots.writing.changes.logged import Logging


class LogWaitTests(SynchronousTestCase):
    """Another node writes the log."""

    def setUp(self) -> None:
        """It has stored all."""
        self.log = log = Logging(self.mktemp())
        log.write(3)
        self.waiting = LogWait(
            clock=log.saving.clock,
            store=log.store,
            folder=lambda: log._folder(0),
            interval=1.0,
        )

    def wait_for_a_write(self):
        """Fires with whether it is stored."""
        self.log.saving.put()
        revision = self.log.history.store.revision
        return Deferred.fromCoroutine(self.waiting.until_stored(revision))

    def test_stored(self) -> None:
        """It ends with the next segment."""
        waiting = self.wait_for_a_write()
        self.assertNoResult(waiting)
        self.log.saving.pass_seconds(2)
        self.assertTrue(self.successResultOf(waiting))

    def test_store_away(self) -> None:
        """It gives up after some seconds, and then at once."""
        self.log.store.refusal = StoreError("away")
        waiting = self.wait_for_a_write()
        self.log.saving.pass_seconds(3)
        self.assertNoResult(waiting)
        self.log.saving.pass_seconds(2)
        self.assertFalse(self.successResultOf(waiting))
        self.assertFalse(self.successResultOf(self.wait_for_a_write()))

    def test_no_writer(self) -> None:
        """There is nothing to wait for."""
        self.log.writers.clear()
        self.assertFalse(self.successResultOf(self.wait_for_a_write()))
