"""Tests of `e2d.gossip.event_log`: the events of the ring."""

from __future__ import annotations

from twisted.logger import Logger, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from e2d.gossip.event_log import log_event
from e2d.swim.effects import (
    Event,
    Ignored,
    IgnoredReason,
    PauseDetected,
    PeerCleared,
    PeerForgotten,
    PeerJoined,
    PeerLeft,
    PeerSuspected,
    PeerUpdated,
    ReachedByStream,
    Refuted,
)
from e2d.swim.messages import MemberState
from tests.gossip.peers import peer


class LogEventTests(SynchronousTestCase):
    """Each change of state is logged in one line."""

    def line(self, news: Event) -> str | None:
        """The line that is logged for an event."""
        said: list[str] = []
        log = Logger(observer=lambda event: said.append(formatEvent(event)))
        log_event(news, b"own", log)
        return said[0] if said else None

    def test_peers(self) -> None:
        """Peers that join, leave, are suspected and recover."""
        suspected = PeerSuspected(peer=peer(), by=b"n2")
        lines = [
            self.line(news)
            for news in (
                PeerJoined(peer()),
                suspected,
                PeerCleared(peer()),
                PeerLeft(peer(state=MemberState.LEFT)),
                PeerForgotten(peer()),
            )
        ]
        words = ("is in the", "reported by n2", "again", "left", "dropped")
        for line, word in zip(lines, words, strict=True):
            self.assertRegex(line, f"^n1 at 10.0.0.1:7980 .*{word}")

    def test_dead(self) -> None:
        """The log distinguishes dead nodes from those that left."""
        line = self.line(PeerLeft(peer(state=MemberState.DEAD)))
        assert line is not None
        self.assertIn("declared dead", line)

    def test_own(self) -> None:
        """This node's own joining and leaving is not logged."""
        self.assertIsNone(self.line(PeerJoined(peer(b"own"))))
        self.assertIsNone(self.line(PeerLeft(peer(b"own", state=MemberState.LEFT))))

    def test_blocked(self) -> None:
        """If a peer answers only by TCP, the log mentions firewalls and what to do."""
        line = self.line(ReachedByStream(peer()))
        assert line is not None
        self.assertIn("not over UDP", line)

    def test_of_ourselves(self) -> None:
        """Refutations and pauses are logged."""
        refuted = self.line(Refuted(incarnation=7))
        assert refuted is not None
        self.assertIn("(incarnation 7)", refuted)
        self.assertIn("suspended for 3.1 s", self.line(PauseDetected(3.14159)))

    def test_not_said(self) -> None:
        """What comes with each packet is not."""
        self.assertIsNone(self.line(PeerUpdated(peer=peer(), before=b"")))
        self.assertIsNone(self.line(Ignored(reason=IgnoredReason.FULL)))
