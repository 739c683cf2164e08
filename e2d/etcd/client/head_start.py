"""Tries a cheap way to read from etcd before the usual one."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any

from twisted.internet.defer import Deferred, ensureDeferred
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from e2d.rpc.methods import Reply
from e2d.support.deadlines import calling_later, within

HEAD_START_SECONDS = 0.25
"""Seconds for which only the cheap read is tried."""


async def first_answer(
    clock: IReactorTime,
    seconds: float,
    cheap: Coroutine[Any, Any, Reply | None],
    usual: Callable[[], Coroutine[Any, Any, Reply]],
) -> Reply:
    """
    Await ``cheap``, and also ``usual`` if that is slow or returns None.

    The first reply or error counts, and cancels the other read.

    :raises TimedOut: neither has answered within ``seconds``.
    """
    answer: Deferred[Reply] = Deferred()
    reads: list[Deferred[Any]] = []

    def settle(outcome: Reply | Failure) -> None:
        if not answer.called:
            answer.callback(outcome)

    def start_usual() -> None:
        reads.append(ensureDeferred(usual()).addBoth(settle))

    def after_cheap(outcome: Reply | Failure | None) -> None:
        if outcome is not None:
            settle(outcome)
        elif timer.active():
            timer.cancel()
            start_usual()

    with calling_later(clock, HEAD_START_SECONDS, start_usual) as timer:
        reads.append(ensureDeferred(cheap).addBoth(after_cheap))
        try:
            return await within(clock, seconds, answer)
        finally:
            for read in reads:
                read.cancel()
