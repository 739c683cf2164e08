"""Tests of `e2d.cli.daemon.following`."""

from __future__ import annotations

import click

from twisted.internet.defer import Deferred
from twisted.internet.testing import MemoryReactorClock
from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.daemon.following import (
    Interrupted,
    Pending,
    await_answer,
    follow_order,
    poll_status,
)
from e2d.cli.terminal import Unreachable
from e2d.status.document import status_of
from simulation.fake_daemon import serving_report
from tests.cli.daemons import ShowingDaemon


async def sent(request: Deferred[str]) -> str:
    """The answer to a request."""
    return await request


class PollStatusTests(SynchronousTestCase):
    """`poll_status`; ``test_rolling_restart`` has its limit and its news."""

    def test_daemon_stops(self) -> None:
        """There is no time limit unless one is given, and a lost daemon is an error."""
        daemon = ShowingDaemon(shown=status_of(serving_report()))
        polling = Deferred.fromCoroutine(
            poll_status(daemon, lambda _status: Pending(), every=1.0)
        )
        daemon.reactor.advance(86400)
        self.assertNoResult(polling)
        daemon.shown = None
        daemon.reactor.advance(1)
        self.failureResultOf(polling, Unreachable)


class FollowOrderTests(SynchronousTestCase):
    """`follow_order`."""

    def setUp(self) -> None:
        """The order is on its way."""
        self.reactor = MemoryReactorClock()
        self.order, self.withdrawal = Deferred(), Deferred()
        self.withdrawn: list[str] = []
        self.command = Deferred.fromCoroutine(
            follow_order(
                self.reactor,
                sent(self.order),
                lambda _answer: Deferred(),
                withdraw=self.withdraw,
                advice="X stops it",
            )
        )

    def withdraw(self, answer: str) -> Deferred[str | None]:
        """Note which order is withdrawn."""
        self.withdrawn.append(answer)
        return self.withdrawal

    def said(self) -> str:
        """The last words of the command."""
        return self.failureResultOf(self.command, Interrupted).value.message

    def test_in_flight(self) -> None:
        """An order that is not answered yet is withdrawn once it is."""
        self.command.cancel()
        self.assertFalse(self.order.called)
        self.order.callback("order 7")
        self.withdrawal.callback("withdrawn")
        self.assertEqual((self.withdrawn, self.said()), (["order 7"], "withdrawn"))

    def test_exit_waits(self) -> None:
        """The reactor does not stop before the withdrawal is confirmed."""
        self.order.callback("order 7")
        self.command.cancel()
        ((trigger, _, _),) = self.reactor.triggers["before"]["shutdown"]
        self.reactor.advance(3600)
        self.assertNoResult(trigger())
        self.withdrawal.callback(None)
        self.reactor.advance(0)
        self.successResultOf(trigger())
        self.assertRegex(self.said(), "still carries.*; X stops it")

    def test_refused(self) -> None:
        """An order that is refused after the interrupt needs no withdrawal."""
        self.command.cancel()
        self.order.errback(click.ClickException("no"))
        error = self.failureResultOf(self.command, click.ClickException).value
        self.assertEqual((error.message, self.withdrawn), ("no", []))

    def test_refused_without_interrupt(self) -> None:
        """The refusal is the command's error."""
        self.order.errback(click.ClickException("no"))
        error = self.failureResultOf(self.command, click.ClickException).value
        self.assertEqual(error.message, "no")

    def test_twice_in_flight(self) -> None:
        """A second interrupt ends the wait, and nothing is called withdrawn."""
        self.command.cancel()
        self.command.cancel()
        self.assertIn("may still carry out the request; X stops it", self.said())

    def test_twice_while_withdrawing(self) -> None:
        """The same while the withdrawal is not confirmed."""
        self.order.callback("order 7")
        self.command.cancel()
        self.command.cancel()
        self.assertEqual(
            self.said(), "the request may still be carried out; X stops it"
        )

    def test_not_withdrawn(self) -> None:
        """If the daemon is gone or too old, the command says how to stop the order."""
        self.order.callback("order 7")
        self.command.cancel()
        self.withdrawal.errback(Unreachable("no daemon"))
        self.assertIn("(no daemon) and may still be carried out; X", self.said())


class AwaitAnswerTests(SynchronousTestCase):
    """`await_answer`."""

    def test_too_late(self) -> None:
        """A request that was sent has its usual result."""
        request: Deferred[str] = Deferred()
        command = Deferred.fromCoroutine(
            await_answer(MemoryReactorClock(), sent(request), advice="see X")
        )
        command.cancel()
        request.callback("removed")
        self.assertEqual(self.successResultOf(command), "removed")
