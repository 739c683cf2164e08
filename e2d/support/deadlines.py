"""Time limits for work, and timers that do not outlive it."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from typing import Any

from twisted.internet import defer
from twisted.internet.defer import Deferred, ensureDeferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime

TimedOut = defer.TimeoutError
"""Twisted's ``TimeoutError``, which is unrelated to Python's."""


async def within[T](
    clock: IReactorTime,
    seconds: float,
    work: Coroutine[Any, Any, T] | Deferred[T],
    error: Exception | None = None,
) -> T:
    """
    Await work, and cancel it after ``seconds``. Its cleanup is still awaited.

    :param error: raised instead of `TimedOut`.
    :raises TimedOut: the time ran out.
    """
    try:
        return await ensureDeferred(work).addTimeout(seconds, clock)
    except TimedOut:
        if error is None:
            raise
        raise error from None


async def finishes_within(
    clock: IReactorTime, seconds: float, work: Coroutine[Any, Any, Any] | Deferred[Any]
) -> bool:
    """Await work as `within` does, and return whether it finished in time."""
    try:
        await within(clock, seconds, work)
    except TimedOut:
        return False
    return True


@contextmanager
def calling_later(
    clock: IReactorTime, seconds: float, function: Callable[[], object]
) -> Iterator[IDelayedCall]:
    """Call a function after ``seconds``, unless the block has ended by then."""
    timer = clock.callLater(seconds, function)
    try:
        yield timer
    finally:
        cancel_timer(timer)


def cancel_timer(timer: IDelayedCall | None) -> None:
    """Cancel a timer, if there is one and it is still pending."""
    if timer is not None and timer.active():
        timer.cancel()
