"""Tests of `e2d.hooks.building`."""

from __future__ import annotations

import gc

from twisted.internet.defer import CancelledError, Deferred
from twisted.trial.unittest import SynchronousTestCase

from e2d.config.sections.hooks import Hook
from e2d.hooks.building import sender_for
from e2d.hooks.delivery import HookFailed
from tests.hooks.samples import news


class SenderTests(SynchronousTestCase):
    """`sender_for`."""

    def test_dead_mount(self) -> None:
        """A hook whose file blocks takes one thread, and leaves the rest to others."""
        gc.freeze()  # so that only this test's objects are examined
        self.addCleanup(gc.unfreeze)
        calls = []

        def run_in_pool(function) -> Deferred:
            calls.append(Deferred().addCallback(lambda _: function()))
            return calls[-1]

        send = sender_for(None, run_in_pool, Hook(command=("/mnt/hook",)))
        for _ in range(20):
            attempt = Deferred.fromCoroutine(send(news("a")))
            attempt.cancel()
            self.failureResultOf(attempt, CancelledError)
        self.assertEqual(len(calls), 1)
        attempt = Deferred.fromCoroutine(send(news("a")))
        calls[0].callback(None)
        calls[1].callback(None)
        self.failureResultOf(attempt, HookFailed)
        calls.clear()
        gc.collect()
        self.assertEqual(self.flushLoggedErrors(), [])
