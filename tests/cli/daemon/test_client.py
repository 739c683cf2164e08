"""Tests of `e2d.cli.daemon.client`: a daemon that does not answer."""

from __future__ import annotations

import click

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.task import Clock
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase
from twisted.web.client import ResponseNeverReceived

from e2d.cli.daemon.client import DaemonClient


class _Hanging:
    """An HTTP client for a daemon that does not answer."""

    def post(self, _url: str) -> Deferred[None]:
        """Never answer."""
        return Deferred()


class _Connected:
    """The same, which reports a cancelled request as Twisted's client does."""

    def post(self, _url: str) -> Deferred[None]:
        """Never answer."""
        lost = ResponseNeverReceived([Failure(CancelledError())])
        return Deferred(lambda request: request.errback(lost))


class SavingTests(SynchronousTestCase):
    """`DaemonClient.save_changes`."""

    def test_patience(self) -> None:
        """A command waits for a snapshot for half a minute only."""
        clock = Clock()
        daemon = DaemonClient("/run/e2d.sock", clock, _Hanging())
        saving = Deferred.fromCoroutine(daemon.save_changes())
        clock.advance(29)
        self.assertNoResult(saving)
        clock.advance(1)
        error = self.failureResultOf(saving, click.ClickException)
        self.assertEqual(str(error.value), "no answer within 30 s")

    def test_interrupted(self) -> None:
        """Ctrl-C is no failure of the snapshot, after which a command would go on."""
        clock = Clock()
        daemon = DaemonClient("/run/e2d.sock", clock, _Connected())
        saving = Deferred.fromCoroutine(daemon.save_changes())
        saving.cancel()
        self.failureResultOf(saving, CancelledError)
        self.assertEqual(clock.getDelayedCalls(), [])
