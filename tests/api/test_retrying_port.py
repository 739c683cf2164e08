"""Tests of `e2d.api.retrying_port`."""

from __future__ import annotations

from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.logger import LogLevel, LogPublisher, globalLogPublisher
from twisted.trial.unittest import SynchronousTestCase

from e2d.api.listen_addresses import CannotListen
from e2d.api.retrying_port import RetryingPort

TAKEN = CannotListen("api.addr 127.0.0.1:7981: in use already")


class SlowPort:
    """A port that closes only later."""

    def __init__(self) -> None:
        self.closed: Deferred[None] = Deferred()

    def stopListening(self) -> Deferred[None]:
        """Begin to close."""
        return self.closed


class RetryingPortTests(SynchronousTestCase):
    """`RetryingPort`."""

    def setUp(self) -> None:
        """Make a port that is not open yet."""
        self.clock = Clock()
        self.error: Exception | None = None
        self.tries = 0
        self.opened = SlowPort()
        self.port = RetryingPort(clock=self.clock, name="api.addr", listen=self.listen)
        self.said: list[tuple[Any, str]] = []
        publisher: LogPublisher = globalLogPublisher
        publisher.addObserver(self.hear)
        self.addCleanup(publisher.removeObserver, self.hear)

    def listen(self) -> SlowPort:
        """Open the port, or fail."""
        self.tries += 1
        if self.error is not None:
            raise self.error
        return self.opened

    def hear(self, event: dict[str, Any]) -> None:
        """Note a log event."""
        if "port" in event:
            self.said.append((event["log_level"], event["log_format"].format(**event)))

    def test_at_once(self) -> None:
        """A free port is open when `open` returns, and nothing is logged."""
        self.port.open()
        self.assertIs(self.port.listening, self.opened)
        self.assertIsNone(self.port.problem)
        self.assertEqual(self.clock.getDelayedCalls(), [])
        self.assertEqual(self.said, [])

    def test_tried_again(self) -> None:
        """A port in use is tried every five seconds, until it is free."""
        self.error = TAKEN
        self.port.open()
        self.clock.pump([4.9, 0.1, 5.0])
        self.assertEqual(self.tries, 3)
        self.assertIsNone(self.port.listening)
        self.error = None
        self.clock.advance(5.0)
        self.assertIs(self.port.listening, self.opened)
        self.clock.advance(5.0)
        self.assertEqual(self.tries, 4)

    def test_problem(self) -> None:
        """The problem can be read while it lasts."""
        self.error = TAKEN
        self.port.open()
        self.assertEqual(
            str(self.port.problem),
            "api.addr 127.0.0.1:7981: in use already; trying again every 5 s",
        )
        self.error = None
        self.clock.advance(5.0)
        self.assertIsNone(self.port.problem)

    def test_said_once(self) -> None:
        """The first failure and the success are logged, and nothing between."""
        self.error = TAKEN
        self.port.open()
        self.clock.pump([5.0, 5.0])
        self.error = None
        self.clock.advance(5.0)
        self.assertEqual(
            self.said,
            [
                (
                    LogLevel.warn,
                    "api.addr 127.0.0.1:7981: in use already; trying again every 5 s",
                ),
                (LogLevel.info, "api.addr: listening now"),
            ],
        )

    def test_another_reason(self) -> None:
        """Another reason for the failure is logged."""
        self.error = TAKEN
        self.port.open()
        self.error = CannotListen("api.addr 127.0.0.1:7981: permission denied")
        self.clock.advance(5.0)
        self.assertEqual(len(self.said), 2)
        self.assertIn("permission denied", self.said[1][1])

    def test_defect(self) -> None:
        """An unexpected error is logged once, and the port is tried again."""
        self.error = ValueError("embedded null byte")
        self.port.open()
        self.clock.advance(5.0)
        self.assertEqual(len(self.flushLoggedErrors(ValueError)), 1)
        self.assertEqual(
            str(self.port.problem),
            "api.addr: ValueError: embedded null byte; trying again every 5 s",
        )
        self.error = None
        self.clock.advance(5.0)
        self.assertIs(self.port.listening, self.opened)

    def test_opened_twice(self) -> None:
        """Opening an open port changes nothing."""
        self.port.open()
        self.port.open()
        self.assertEqual(self.tries, 1)

    def test_close(self) -> None:
        """Closing waits for the port."""
        self.port.open()
        closed = Deferred.fromCoroutine(self.port.close())
        self.assertNoResult(closed)
        self.opened.closed.callback(None)
        self.successResultOf(closed)
        self.assertIsNone(self.port.listening)

    def test_close_while_trying(self) -> None:
        """After closing, the port is not tried again, and has no problem."""
        self.error = TAKEN
        self.port.open()
        self.successResultOf(Deferred.fromCoroutine(self.port.close()))
        self.assertEqual(self.clock.getDelayedCalls(), [])
        self.assertIsNone(self.port.problem)
