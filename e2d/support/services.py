"""Building blocks of services: a loop that survives failures, backoff, resources."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine, Iterable
from functools import cached_property, partial
from random import Random
from typing import Any

from attrs import define, field, frozen

from twisted.application.service import Service
from twisted.internet.defer import (
    CancelledError,
    Deferred,
    FirstError,
    gatherResults,
)
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure

from e2d.interfaces import ILoop
from e2d.support.deadlines import cancel_timer

MAX_REST_SECONDS = 10.0
"""The longest wait of a periodic task for the control loop, which may be stuck."""


@frozen(kw_only=True)
class Backoff:
    """
    Exponential delays with jitter, so that nodes that fail together retry apart.

    :param initial: the first delay, in seconds.
    :param maximum: no delay is longer, in seconds.
    :param factor: each delay is this many times the one before.
    :param jitter: the part of a delay that is random, 0 to 1.
    """

    initial: float = 0.5
    maximum: float = 30.0
    factor: float = 2.0
    jitter: float = 0.2

    def delay(self, failures: int, random: Random) -> float:
        """
        How long to wait after this many failures in a row.

        :param failures: at least 1.
        :return: seconds.
        """
        assert failures >= 1
        # Beyond 64 doublings every delay is the maximum; the bound keeps floats finite.
        exponent = min(failures - 1, 64)
        whole = min(self.initial * self.factor**exponent, self.maximum)
        return whole * (1 - self.jitter * random.random())


@define(eq=False, repr=False)
class Repeater:
    """
    Calls a function again and again: after the time that it asks for, or when woken.

    It makes one call at a time. Several wake-ups during a call lead to one more. An
    exception doesn't end the loop, unlike with ``LoopingCall``: it is logged, once
    while it stays the same.

    :param turn: does the work, and returns the seconds until its next call.
    :param retry_seconds: seconds until the next call after one that raised.
    """

    _clock: IReactorTime
    _turn: Callable[[], Awaitable[float]]
    _retry_seconds: float = 1.0
    _log: Logger = field(factory=Logger)
    _running: bool = field(default=False, init=False)
    _in_turn: bool = field(default=False, init=False)
    _woken: bool = field(default=False, init=False)
    _follows: bool = field(default=False, init=False)
    _may_rest: bool = field(default=False, init=False)
    _rests: bool = field(default=False, init=False)
    _logged_error: str | None = field(default=None, init=False)
    _timer: IDelayedCall | None = field(default=None, init=False)
    _last_turn: Deferred[float] | None = field(default=None, init=False)
    _stop_waiters: list[Deferred[None]] = field(factory=list, init=False)

    def start(self) -> None:
        """Start calling the periodic function; the first call is made at once."""
        assert not self._running
        self._running = True
        self.wake()

    def stop(self) -> Deferred[None]:
        """
        Stop calling the periodic function, and fire when the call in progress has
        ended.
        """
        self._running = False
        self._cancel_timer()
        idle: Deferred[None] = Deferred()
        if self._in_turn:
            self._stop_waiters.append(idle)
        else:
            idle.callback(None)
        return idle

    def cancel_turn(self) -> None:
        """Raise ``CancelledError`` in the call in progress, if there is one."""
        if self._last_turn is not None:
            self._last_turn.cancel()

    def wake(self) -> None:
        """Call the periodic function now, or right after the call in progress."""
        if not self._running:
            return
        self._woken = True
        if not self._in_turn:
            self._schedule(0.0)

    def wake_within(self, seconds: float) -> None:
        """
        Call the periodic function within ``seconds``, or right after the call in
        progress.
        """
        if self._in_turn:
            self._woken = self._running
        elif self._timer is not None and self._timer.active():
            left = self._timer.getTime() - self._clock.seconds()
            self._schedule(min(left, seconds))

    def follow(self, loop: ILoop) -> None:
        """Let each turn of the control loop end a `rest`."""
        self._follows = True
        loop.follow(lambda _situation, _plan: self._end_rest())

    def rest(self, poll_seconds: float) -> float:
        """
        Return the delay for a call that has nothing to do until the loop's next turn.

        :param poll_seconds: the delay without `follow`, or if that turn came during
            the call.
        """
        self._rests = self._may_rest
        return MAX_REST_SECONDS if self._rests else poll_seconds

    def _end_rest(self) -> None:
        self._may_rest = False
        if self._rests:
            self.wake()

    def _schedule(self, delay: float) -> None:
        self._cancel_timer()
        self._timer = self._clock.callLater(max(0.0, delay), self._start_turn)

    def _cancel_timer(self) -> None:
        cancel_timer(self._timer)
        self._timer = None

    def _start_turn(self) -> None:
        self._timer = None
        self._in_turn = True
        self._woken = self._rests = False
        self._may_rest = self._follows
        turn = self._last_turn = Deferred.fromCoroutine(self._guarded_turn())
        turn.addCallbacks(self._turn_succeeded, self._turn_failed)  # type: ignore[unused-awaitable]

    async def _guarded_turn(self) -> float:
        return await self._turn()

    def _turn_succeeded(self, delay: float) -> None:
        self._logged_error = None
        self._turn_ended(delay)

    def _turn_failed(self, failure: Failure) -> None:
        # Once, not with every turn: the same error may come back all night.
        before = self._logged_error
        self._logged_error = repr(failure.value)
        if before != self._logged_error:
            self._log.failure(
                "A periodic task failed unexpectedly; e2d will run it again",
                failure=failure,
            )
        self._turn_ended(self._retry_seconds)

    def _turn_ended(self, delay: float) -> None:
        self._in_turn = False
        waiting = self._stop_waiters
        self._stop_waiters = []
        for idle in waiting:
            idle.callback(None)
        if self._running:
            self._schedule(0.0 if self._woken else delay)


@define(eq=False, repr=False, kw_only=True)
class PeriodicService(Service):
    """
    A service that calls `_turn` repeatedly, and lets a call finish when it is stopped.

    Use this for work that is short, or must not be left half done.
    `InterruptibleService` cancels the call instead.

    :ivar retry_seconds: seconds until the next call after one that raised. A subclass
        may make it a field.
    """

    retry_seconds = 1.0

    _clock: IReactorTime

    @cached_property
    def _repeater(self) -> Repeater:
        return Repeater(self._clock, self._take_turn, self.retry_seconds)

    def startService(self) -> None:
        """Start the service, and run its periodic work at once."""
        super().startService()
        self._repeater.start()

    def stopService(self) -> Deferred[None]:
        """Stop the service, and fire when the work in progress has finished."""
        super().stopService()
        return self._repeater.stop()

    def follow(self, loop: ILoop) -> None:
        """Wait for the control loop instead of polling it; see `Repeater.rest`."""
        self._repeater.follow(loop)

    async def _turn(self) -> float:
        """Do the periodic work once, and return the seconds until the next run."""
        raise NotImplementedError

    async def _take_turn(self) -> float:
        return await self._turn()


@define(eq=False, repr=False, kw_only=True)
class InterruptibleService(PeriodicService):
    """
    A service that calls ``_turn`` repeatedly, and cancels a call when it is stopped.

    Use this for work that may take long and can be abandoned. A plain `PeriodicService`
    lets the call finish instead.
    """

    def stopService(self) -> Deferred[None]:
        """Cancel the work in progress, and fire when it has ended."""
        stopped = super().stopService()
        self._repeater.cancel_turn()
        return stopped

    async def _take_turn(self) -> float:
        try:
            return await self._turn()
        except CancelledError:
            return self.retry_seconds


@define(eq=False, repr=False)
class ResourceService(Service):
    """
    Holds a resource, such as a lock, while the services after it run.

    :param acquire: called at the start, which fails if it raises.
    :param release: called at the stop. Its result is awaited, if it is awaitable.
    """

    _acquire: Callable[[], object]
    _release: Callable[[], Awaitable[object] | None]

    def startService(self) -> None:
        """Start the service by acquiring the resource that it holds, such as a lock."""
        self._acquire()
        super().startService()

    def stopService(self) -> Deferred[None]:
        """Release the resource that this service holds, and fire when that is done."""
        super().stopService()
        return Deferred.fromCoroutine(self._release_and_wait())

    async def _release_and_wait(self) -> None:
        released = self._release()
        if released is not None:
            await released


def released(release: Callable[[], Awaitable[object] | None]) -> ResourceService:
    """Make a service that does nothing at its start, and calls ``release`` to stop."""
    return ResourceService(lambda: None, release)


def start_logged(
    work: Coroutine[Any, Any, None], log: Logger, message: str
) -> Deferred[None]:
    """Start work in the background. If it raises, log a message with the traceback."""
    return Deferred.fromCoroutine(work).addErrback(partial(log.failure, message))


def shielded[T](work: Deferred[T]) -> Deferred[T]:
    """
    Wait for ``work`` through a new Deferred, whose cancellation does not cancel the
    work. After a cancellation, the result stays in ``work``.
    """
    waiting: Deferred[T] = Deferred()

    def pass_on(result: Any) -> Any:  # noqa: ANN401 - or a failure
        if waiting.called:  # it was cancelled
            return result
        waiting.callback(result)
        return None

    work.addBoth(pass_on)  # type: ignore[unused-awaitable]
    return waiting


async def finish_first(work: Coroutine[Any, Any, None]) -> None:
    """
    Run work that must not be left half done, such as a write in a thread.

    :raises CancelledError: this was cancelled, and the work has ended since.
    """
    working = Deferred.fromCoroutine(work)
    try:
        await shielded(working)
    except CancelledError:
        await working
        raise


async def for_each[T](
    items: Iterable[T], work: Callable[[T], Awaitable[object]], at_once: int
) -> None:
    """
    Call ``work`` for each item, with at most ``at_once`` calls at a time.

    A failure cancels the other calls, and is raised.
    """
    remaining = iter(items)

    async def worker() -> None:
        for item in remaining:
            await work(item)

    workers = [Deferred.fromCoroutine(worker()) for _ in range(at_once)]
    try:
        await gatherResults(workers, consumeErrors=True)
    except FirstError as error:
        for running in workers:
            running.cancel()
        error.subFailure.raiseException()
