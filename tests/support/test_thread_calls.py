"""Tests of `e2d.support.thread_calls`."""

from __future__ import annotations

from typing import Any

from twisted.internet.defer import CancelledError, Deferred
from twisted.trial.unittest import SynchronousTestCase

from e2d.support.thread_calls import ThreadCalls


class ThreadCallsTests(SynchronousTestCase):
    """`ThreadCalls`."""

    def test_cancelled(self) -> None:
        """A cancelled call counts until its thread ends, whose error is dropped."""
        thread: Deferred[Any] = Deferred()
        calls = ThreadCalls(lambda _function: thread)
        call = Deferred.fromCoroutine(calls.run(int))
        call.cancel()
        self.failureResultOf(call, CancelledError)
        ended = Deferred.fromCoroutine(calls.all_ended())
        ended.cancel()
        self.assertNoResult(ended)
        thread.errback(OSError())
        self.successResultOf(ended)
