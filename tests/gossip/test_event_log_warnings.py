"""Tests of `e2d.gossip.event_log`: warnings about invalid input."""

from __future__ import annotations

from twisted.internet.task import Clock
from twisted.logger import Logger, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from e2d.gossip.event_log import MAX_REMEMBERED, REPEAT_SECONDS, RateLimitedWarnings
from e2d.model import Address


class RateLimitedWarningsTests(SynchronousTestCase):
    """`RateLimitedWarnings` fills neither the log nor the memory."""

    def setUp(self) -> None:
        """Given an empty log."""
        self.clock = Clock()
        self.said: list[str] = []
        log = Logger(observer=lambda event: self.said.append(formatEvent(event)))
        self.warnings = RateLimitedWarnings(self.clock, log)

    def about(self, host: str, why: str = "label", port: int = 1) -> None:
        """Something came from there."""
        self.warnings.warn(Address(host, port), why, "a reason")

    def test_said(self) -> None:
        """From where, why, and what to do."""
        self.about("10.0.0.1", port=7)
        (line,) = self.said
        self.assertRegex(line, "10.0.0.1 port 7: a reason; .*gossip.label")

    def test_once(self) -> None:
        """An address and a reason are logged once, whatever the port."""
        self.about("10.0.0.1", port=1)
        self.about("10.0.0.1", port=2)
        self.assertEqual(len(self.said), 1)
        self.about("10.0.0.1", "checksum")
        self.about("10.0.0.2")
        self.assertEqual(len(self.said), 3)

    def test_again(self) -> None:
        """After a while the warning is repeated."""
        self.about("10.0.0.1")
        self.clock.advance(REPEAT_SECONDS - 1)
        self.about("10.0.0.1")
        self.assertEqual(len(self.said), 1)
        self.clock.advance(1)
        self.about("10.0.0.1")
        self.assertEqual(len(self.said), 2)

    def test_flood(self) -> None:
        """The number of warnings about forged sources is limited for a while."""
        for number in range(10 * MAX_REMEMBERED):
            self.about(f"10.{number % 10}.0.{number // 10}")
        self.assertEqual(len(self.said), MAX_REMEMBERED)
        self.clock.advance(REPEAT_SECONDS)
        self.about("10.0.0.1")
        self.assertEqual(len(self.said), MAX_REMEMBERED + 1)
