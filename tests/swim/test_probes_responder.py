"""Tests of `e2d.swim.probes`: `PingResponder`."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.swim.effects import Effect, Ignored, IgnoredReason, SendPacket
from e2d.swim.messages import (
    Ack,
    IndirectPing,
    Nack,
    PeerAddress,
    Ping,
    Source,
    UserMessage,
)
from e2d.swim.settings import LAN
from tests.swim.rings import OLD, QUIET, Driven, address, alive, of, sent
from tests.swim.samples import OURS, PROBING


class AnswerTests(SynchronousTestCase):
    """Acks to pings."""

    def setUp(self) -> None:
        """A ring of one, with an empty queue."""
        self.a = Driven()
        for _ in range(4):
            self.a.hear(Ping(sequence=1, node=b"a"))

    def packet(self, effects: list[Effect]) -> SendPacket:
        """The one packet that was sent."""
        (packet,) = of(effects, SendPacket)
        return packet

    def test_ping(self) -> None:
        """The answer goes to where the packet came from, without a checksum."""
        effects = self.a.hear(Ping(sequence=42, node=b"a"), source=address(7))
        packet = self.packet(effects)
        self.assertEqual((packet.to, packet.checksum), (address(7), False))
        self.assertEqual(sent(effects, Ack), [Ack(sequence=42)])
        self.assertEqual(len(packet.parts), 1)

    def test_ping_for_whoever_is_here(self) -> None:
        """Without a name, it is for us."""
        self.assertEqual(
            sent(self.a.hear(Ping(sequence=1, node=b"")), Ack)[0].sequence, 1
        )

    def test_ping_for_another(self) -> None:
        """A ping for another is not answered."""
        self.assertEqual(
            self.a.hear(Ping(sequence=42, node=b"b")),
            [Ignored(reason=IgnoredReason.WRONG_NODE, node=b"b")],
        )

    def test_compound(self) -> None:
        """Three pings have three answers."""
        ping = Ping(sequence=42, node=b"a")
        self.assertEqual(len(sent(self.a.hear(ping, ping, ping), Ack)), 3)

    def test_source(self) -> None:
        """An ack goes to the address in the ping, unless that has no port."""
        named = Source(address=address(8), name=b"b")
        portless = Source(address=PeerAddress(address(8).host, 0), name=b"b")
        for source, to in ((named, address(8)), (portless, address(99))):
            effects = self.a.hear(Ping(sequence=1, node=b"a", source=source))
            self.assertEqual(self.packet(effects).to, to)

    def test_news_on_board(self) -> None:
        """An ack carries broadcasts."""
        message = alive(b"b")
        self.a.hear(message)
        effects = self.a.hear(Ping(sequence=1, node=b"a"))
        self.assertEqual(len(self.packet(effects).parts), 2)
        self.assertEqual(sent(effects, type(message)), [message])

    def test_by_stream(self) -> None:
        """By TCP it is answered without a payload; not at all for another."""
        answer = self.a.swim.answer_stream_ping
        self.assertEqual(answer(Ping(sequence=5, node=b"a")), Ack(sequence=5))
        self.assertIsNone(answer(Ping(sequence=5, node=b"b")))


class IndirectPingTests(SynchronousTestCase):
    """Indirect pings."""

    def setUp(self) -> None:
        """We are asked to ping `b`."""
        self.a = Driven(evolve(QUIET, max_indirect_probes=2))
        self.effects = self.ask()

    def ask(self, *, nack: bool = True, port: int = 7946) -> list[Effect]:
        """Be asked."""
        request = IndirectPing(
            sequence=100,
            node=b"b",
            target=PeerAddress(address(2).host, port),
            nack=nack,
            source=Source(address=address(3), name=b"c"),
        )
        return self.a.hear(request)

    def test_pings(self) -> None:
        """We ping under a sequence of our own."""
        self.assertEqual(
            sent(self.effects, Ping, to=address(2)),
            [Ping(sequence=1, node=b"b", source=OURS)],
        )

    def test_answered(self) -> None:
        """The answer is passed on under the other's sequence, once."""
        effects = self.a.hear(Ack(sequence=1, payload=b"dropped"))
        self.assertEqual(sent(effects, Ack, to=address(3)), [Ack(sequence=100)])
        self.assertEqual(self.a.hear(Ack(sequence=1)), [])
        self.assertEqual(sent(self.a.wait(1.0), Nack), [])

    def test_not_answered(self) -> None:
        """If there is no ack within half a second, a nack is sent."""
        self.assertEqual(sent(self.a.wait(0.499), Nack), [])
        effects = self.a.wait(0.001)
        self.assertEqual(sent(effects, Nack, to=address(3)), [Nack(sequence=100)])
        self.assertEqual(self.a.hear(Ack(sequence=1)), [])

    def test_old_askers(self) -> None:
        """A peer that does not understand nacks gets none."""
        self.a.wait(1.0)
        self.ask(nack=False)
        self.assertEqual(self.a.wait(1.0), [])

    def test_without_a_port(self) -> None:
        """Without a port, it has ours."""
        self.assertEqual(len(sent(self.ask(port=0), Ping, to=address(2))), 1)

    def test_bounded(self) -> None:
        """We do not do more for others than the most at once."""
        self.ask()
        self.assertEqual(self.ask(), [Ignored(reason=IgnoredReason.FULL, node=b"b")])
        self.a.wait(1.0)
        self.assertEqual(len(sent(self.ask(), Ping)), 1)


class ChecksumTests(SynchronousTestCase):
    """Only packets to peers that understand checksums have one."""

    def test_pings(self) -> None:
        """A ping with broadcasts has one, if the peer understands it."""
        for versions, expected in ((alive(b"b").versions, True), (OLD, False)):
            a = Driven(PROBING)
            a.hear(alive(b"b", versions=versions))
            packets = of(a.wait(2.0), SendPacket)
            self.assertEqual(packets[0].checksum, expected)

    def test_lone_pings(self) -> None:
        """A ping without broadcasts has none."""
        a = Driven(LAN)
        a.hear(alive(b"b"))
        a.wait(0.9)
        (packet,) = of(a.wait(0.2), SendPacket)
        self.assertEqual(len(sent([packet], Ping)), 1)
        self.assertEqual((len(packet.parts), packet.checksum), (1, False))

    def test_gossip(self) -> None:
        """Gossip has one, if the peer understands it."""
        for versions, expected in ((alive(b"b").versions, True), (OLD, False)):
            a = Driven(evolve(LAN, probe_interval=1000.0))
            a.hear(alive(b"b", versions=versions))
            (packet,) = of(a.wait(0.2), SendPacket)
            self.assertEqual(packet.checksum, expected)
            self.assertEqual(sent([packet], UserMessage), [])
