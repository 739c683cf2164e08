"""Tests of `e2d.gossip.driver` with a clock that leaves out pauses."""

from __future__ import annotations

from collections.abc import Callable
from random import Random

from twisted.logger import Logger
from twisted.trial.unittest import SynchronousTestCase

from e2d.gossip.driver import Driver
from e2d.gossip.event_log import RateLimitedWarnings
from e2d.gossip.streams import StreamClient, StreamOptions
from e2d.gossip.traffic import Traffic
from e2d.gossip.udp import UDPProtocol
from e2d.swim.effects import Event, PauseDetected
from e2d.swim.identity import Identity
from e2d.swim.messages import PeerAddress
from e2d.swim.packets import Framing
from e2d.swim.protocol import Swim
from e2d.swim.settings import LAN
from simulation.network.reactor import MemoryDaemonReactor

HOME = PeerAddress(bytes([127, 0, 0, 1]), 7980)


async def at_once[T](function: Callable[[], T]) -> T:
    """Runs what the pool would."""
    return function()


class PauseTests(SynchronousTestCase):
    """The driver reports the seconds that the clock left out."""

    def setUp(self) -> None:
        """A peer that is alone; nothing was left out so far but before it came."""
        self.reactor = MemoryDaemonReactor()
        self.unseen = 7.0
        self.news: list[Event] = []
        traffic = Traffic()
        options = StreamOptions(
            clock=self.reactor,
            run_in_pool=at_once,
            framing=Framing,
            nonce=bytes,
            step_timeout=10.0,
            paused_seconds=lambda: self.unseen,
        )
        self.driver = Driver(
            stream_options=options,
            swim=Swim(LAN, Identity(name=b"a", address=HOME), Random(1)),
            udp=UDPProtocol(lambda *_: None, traffic),
            stream_client=StreamClient(self.reactor, options, traffic),
            traffic=traffic,
            warnings=RateLimitedWarnings(self.reactor, Logger()),
            on_events=self.news.extend,
            on_exchange=lambda *_: None,
            is_own_state=lambda _state: False,
        )
        self.driver.start()

    def pauses(self) -> list[float]:
        """The pauses that were reported."""
        return [each.seconds for each in self.news if isinstance(each, PauseDetected)]

    def test_none(self) -> None:
        """Seconds left out before the driver existed do not count."""
        self.reactor.pump([0.1] * 20)
        self.assertEqual(self.pauses(), [])

    def test_one(self) -> None:
        """The next deadline reports the pause once, before anything else happens."""
        self.unseen += 59.0
        self.reactor.advance(1.0)
        self.reactor.pump([0.1] * 20)
        (seconds,) = self.pauses()
        self.assertLess(59.0, seconds)
        self.assertLess(seconds, 61.0)

    def test_by_whatever_comes_first(self) -> None:
        """The first call of the core after a pause reports it, whatever the call is."""
        self.unseen += 59.0
        self.driver.update(b"new")
        kinds = [type(each).__name__ for each in self.news]
        self.assertEqual(kinds[0], "PeerJoined")
        self.assertEqual(kinds[1], "PauseDetected")
        self.assertIn("PeerUpdated", kinds[2:])
