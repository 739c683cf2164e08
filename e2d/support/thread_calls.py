"""Waits for calls in threads, which go on when their callers are cancelled."""

from __future__ import annotations

from collections.abc import Callable

from attrs import define, field

from twisted.internet.defer import CancelledError, Deferred
from twisted.python.failure import Failure

from e2d.support.files import RunInPool


@define(eq=False, repr=False)
class ThreadCalls:
    """Tracks a job's calls in a thread pool, so that the job can wait for them all."""

    _run_in_pool: RunInPool
    _running: int = field(default=0, init=False)
    _waiting: Deferred[None] | None = field(default=None, init=False)

    async def run[T](self, function: Callable[[], T]) -> T:
        """Run a function in a thread, and count it as running until it returns."""
        outcome: Deferred[T] = Deferred()

        async def call() -> T:
            return await self._run_in_pool(function)

        def ended(result: T | Failure) -> None:
            self._running -= 1
            outcome.callback(result)  # ignored if it was cancelled
            if not self._running and self._waiting is not None:
                waiting = self._waiting
                self._waiting = None
                waiting.callback(None)

        self._running += 1
        Deferred.fromCoroutine(call()).addBoth(ended)  # type: ignore[unused-awaitable]
        return await outcome

    async def all_ended(self) -> None:
        """Wait until all calls in threads have returned. Cancellation is ignored."""
        while self._running:
            self._waiting = Deferred()
            try:
                await self._waiting
            except CancelledError:
                continue
