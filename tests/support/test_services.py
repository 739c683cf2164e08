"""Tests of `e2d.support.services`."""

from __future__ import annotations

from random import Random
from types import SimpleNamespace

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.support.services import (
    MAX_REST_SECONDS,
    Backoff,
    Repeater,
    finish_first,
    for_each,
)


class BackoffTests(SynchronousTestCase):
    """Delays that grow, and stop growing."""

    def test_doubles_up_to_the_maximum(self) -> None:
        """Without jitter: 1, 2, 4, then the maximum for ever."""
        backoff = Backoff(initial=1.0, maximum=5.0, factor=2.0, jitter=0.0)
        delays = [backoff.delay(n, Random(0)) for n in (1, 2, 3, 4, 10_000)]
        self.assertEqual(delays, [1.0, 2.0, 4.0, 5.0, 5.0])

    def test_jitter_only_shortens(self) -> None:
        """Jitter spreads retries without exceeding the maximum."""
        backoff = Backoff(initial=10.0, maximum=10.0, jitter=0.2)
        random = Random(1)
        delays = [backoff.delay(1, random) for _ in range(50)]
        self.assertTrue(all(8.0 <= delay <= 10.0 for delay in delays))
        self.assertGreater(len(set(delays)), 40)


class RestTests(SynchronousTestCase):
    """A `Repeater` that waits for the control loop."""

    def setUp(self) -> None:
        """Its first call is under way."""
        self.clock, self.calls, self.followers = Clock(), [], []
        self.repeater = Repeater(clock=self.clock, turn=self.turn)
        self.repeater.follow(SimpleNamespace(follow=self.followers.append))
        self.repeater.start()
        self.clock.advance(0)

    async def turn(self) -> float:
        """Rest, unless the test gives a delay."""
        self.calls.append(Deferred())
        return await self.calls[-1] or self.repeater.rest(1.0)

    def due(self) -> float:
        """The time of the next call."""
        (timer,) = self.clock.getDelayedCalls()
        return timer.getTime()

    def test_woken(self) -> None:
        """It rests for a limited time, and the loop's turn wakes it at once."""
        self.calls[0].callback(None)
        self.assertEqual(self.due(), MAX_REST_SECONDS)
        self.followers[0](None, None)
        self.assertEqual(self.due(), 0)

    def test_news_during_call(self) -> None:
        """The call may have missed it, and so does not rest."""
        self.followers[0](None, None)
        self.calls[0].callback(None)
        self.assertEqual(self.due(), 1)

    def test_own_delay(self) -> None:
        """The loop does not shorten a delay such as a backoff."""
        self.calls[0].callback(60.0)
        self.followers[0](None, None)
        self.assertEqual(self.due(), 60)


class RepeaterTests(SynchronousTestCase):
    """A loop that outlives failures."""

    def setUp(self) -> None:
        """A turn that counts itself and wants to be called again in five seconds."""
        self.clock = Clock()
        self.turns = 0
        self.blocked: Deferred[None] | None = None
        self.failure: Exception | None = None
        self.repeater = Repeater(clock=self.clock, turn=self.turn)

    async def turn(self) -> float:
        """Count; wait if told to."""
        self.turns += 1
        if self.blocked is not None:
            await self.blocked
        if self.failure is not None:
            raise self.failure
        return 5.0

    def test_keeps_its_pace(self) -> None:
        """One turn at the start, the next when the first one asked for it."""
        self.repeater.start()
        self.clock.advance(0)
        self.clock.advance(4.9)
        self.assertEqual(self.turns, 1)
        self.clock.advance(0.1)
        self.assertEqual(self.turns, 2)

    def test_comes_sooner(self) -> None:
        """What is due within a time comes no later, and nothing comes later for it."""
        self.repeater.wake_within(1.0)
        self.repeater.start()
        self.repeater.wake_within(1.0)
        self.clock.advance(0)
        self.assertEqual(self.turns, 1)
        self.clock.advance(1.0)
        self.repeater.wake_within(1.0)
        self.repeater.wake_within(3.0)
        self.clock.advance(0.9)
        self.assertEqual(self.turns, 1)
        self.clock.advance(0.1)
        self.assertEqual(self.turns, 2)
        self.clock.advance(4.9)
        self.assertEqual(self.turns, 2)

    def test_comes_sooner_after_the_turn_under_way(self) -> None:
        """What is due within a time follows a turn that is under way."""
        self.blocked = Deferred()
        self.repeater.start()
        self.clock.advance(0)
        self.repeater.wake_within(1.0)
        blocked, self.blocked = self.blocked, None
        blocked.callback(None)
        self.clock.advance(0)
        self.assertEqual(self.turns, 2)

    def test_news_comes_at_once(self) -> None:
        """A wake-up does not wait for the pace, and many are one."""
        self.repeater.start()
        self.clock.advance(0)
        self.repeater.wake()
        self.repeater.wake()
        self.clock.advance(0)
        self.assertEqual(self.turns, 2)
        self.clock.advance(4.9)
        self.assertEqual(self.turns, 2)

    def test_news_during_a_turn_is_not_lost(self) -> None:
        """What arrives while a turn is under way causes another right after it."""
        self.blocked = Deferred()
        self.repeater.start()
        self.clock.advance(0)
        self.repeater.wake()
        self.clock.advance(1)
        self.assertEqual(self.turns, 1)
        blocked, self.blocked = self.blocked, None
        blocked.callback(None)
        self.clock.advance(0)
        self.assertEqual(self.turns, 2)

    def test_says_a_failure_once(self) -> None:
        """A turn that fails every second does not fill a disk with its traceback."""
        self.failure = ZeroDivisionError("a")
        self.repeater.start()
        self.clock.pump([0.0, 1.0, 1.0])
        self.failure = ZeroDivisionError("b")
        self.clock.advance(1.0)
        self.failure = None
        self.clock.advance(1.0)
        self.failure = ZeroDivisionError("b")
        self.clock.advance(5.0)
        said = self.flushLoggedErrors(ZeroDivisionError)
        self.assertEqual([each.getErrorMessage() for each in said], ["a", "b", "b"])

    def test_outlives_a_failure(self) -> None:
        """A turn that raises is logged and the next comes a second later."""
        self.blocked = Deferred()
        self.repeater.start()
        self.clock.advance(0)
        self.blocked.errback(ZeroDivisionError())
        self.blocked = None
        self.assertEqual(len(self.flushLoggedErrors(ZeroDivisionError)), 1)
        self.clock.advance(1.0)
        self.assertEqual(self.turns, 2)

    def test_stop_waits_for_the_turn(self) -> None:
        """Stopping fires when the turn under way has ended, and nothing is left."""
        self.blocked = Deferred()
        self.repeater.start()
        self.clock.advance(0)
        stopped = self.repeater.stop()
        self.assertNoResult(stopped)
        self.blocked.callback(None)
        self.successResultOf(stopped)
        self.assertEqual(self.clock.getDelayedCalls(), [])


class FinishFirstTests(SynchronousTestCase):
    """`finish_first`."""

    def setUp(self) -> None:
        """A write is under way."""
        self.write: Deferred[None] = Deferred()

        async def work() -> None:
            await self.write

        self.running = Deferred.fromCoroutine(finish_first(work()))

    def test_cancelled(self) -> None:
        """The cancellation takes effect when the work has ended."""
        self.running.cancel()
        self.assertNoResult(self.running)
        self.write.callback(None)
        self.failureResultOf(self.running, CancelledError)

    def test_failed(self) -> None:
        """A failure is passed on once, and not logged as unhandled."""
        self.write.errback(OSError())
        self.failureResultOf(self.running, OSError)


class ForEachTests(SynchronousTestCase):
    """`for_each`."""

    def begin(self) -> Deferred[None]:
        """Work on five numbers, two at a time."""
        self.begun: list[Deferred[None]] = []
        self.cancelled: list[int] = []

        def work(number: int) -> Deferred[None]:
            self.begun.append(Deferred(lambda _work: self.cancelled.append(number)))
            return self.begun[-1]

        return Deferred.fromCoroutine(for_each(range(5), work, 2))

    def test_at_once(self) -> None:
        """An item begins when another has ended, and the last one ends all."""
        working = self.begin()
        self.begun[1].callback(None)
        self.assertEqual(len(self.begun), 3)
        for number in (2, 3, 4):
            self.begun[number].callback(None)
        self.assertNoResult(working)
        self.begun[0].callback(None)
        self.successResultOf(working)

    def test_failure(self) -> None:
        """It is raised as it is. The other work is cancelled, and no more begins."""
        working = self.begin()
        self.begun[1].errback(ZeroDivisionError())
        self.failureResultOf(working, ZeroDivisionError)
        self.assertEqual((len(self.begun), self.cancelled), (2, [0]))

    def test_cancel(self) -> None:
        """All work is cancelled."""
        working = self.begin()
        working.cancel()
        self.failureResultOf(working, CancelledError)
        self.assertEqual((len(self.begun), sorted(self.cancelled)), (2, [0, 1]))
