"""Tests of `e2d.support.deadlines`."""

from __future__ import annotations

from twisted.internet.defer import CancelledError, Deferred, fail, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.support.deadlines import TimedOut, calling_later, finishes_within, within


class DeadlineTests(SynchronousTestCase):
    """Time limits and timers. No test leaves a timer behind."""

    def setUp(self) -> None:
        """Make a clock, and work that hangs."""
        self.clock = Clock()
        self.work: Deferred[str] = Deferred()
        self.addCleanup(lambda: self.assertEqual(self.clock.getDelayedCalls(), []))

    def test_in_time(self) -> None:
        """Work that finishes in time gives its result."""
        waiting = Deferred.fromCoroutine(within(self.clock, 5, self.work))
        self.clock.advance(4)
        self.work.callback("done")
        self.assertEqual(self.successResultOf(waiting), "done")

    def test_late(self) -> None:
        """Late work is cancelled, and the timeout is raised after its cleanup."""
        cleanup: Deferred[None] = Deferred()

        async def work() -> None:
            try:
                await self.work
            finally:
                await cleanup

        waiting = Deferred.fromCoroutine(within(self.clock, 5, work()))
        self.clock.advance(5)
        self.assertNoResult(waiting)
        cleanup.callback(None)
        self.failureResultOf(waiting, TimedOut)

    def test_own_error(self) -> None:
        """The caller's error replaces the timeout."""
        waiting = Deferred.fromCoroutine(within(self.clock, 5, self.work, KeyError()))
        self.clock.advance(5)
        self.failureResultOf(waiting, KeyError)

    def test_cancelled(self) -> None:
        """A cancellation reaches the work, and is not taken for a timeout."""
        waiting = Deferred.fromCoroutine(finishes_within(self.clock, 5, self.work))
        waiting.cancel()
        self.failureResultOf(waiting, CancelledError)
        self.assertTrue(self.work.called)

    def test_finishes(self) -> None:
        """`finishes_within` tells late work from finished work, and hides no error."""
        late = Deferred.fromCoroutine(finishes_within(self.clock, 5, self.work))
        self.clock.advance(5)
        self.assertFalse(self.successResultOf(late))
        finished = finishes_within(self.clock, 5, succeed(None))
        self.assertTrue(self.successResultOf(finished))
        self.failureResultOf(finishes_within(self.clock, 5, fail(KeyError())), KeyError)

    def test_timer_fires_in_block(self) -> None:
        """A timer fires if the block lasts long enough."""
        with calling_later(self.clock, 5, self.work.cancel):
            self.clock.advance(5)
        self.failureResultOf(self.work, CancelledError)

    def test_timer_ends_with_block(self) -> None:
        """A timer is cancelled even if the block raises."""
        with self.assertRaises(KeyError), calling_later(self.clock, 5, self.fail):
            raise KeyError
