"""Tests of `e2d.swim.probes`: `Prober`."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.swim.effects import (
    PeerSuspected,
    PingByStream,
    PingCompleted,
    ReachedByStream,
    SendPacket,
)
from e2d.swim.messages import Ack, IndirectPing, MemberState, Nack, Ping, Suspect
from e2d.swim.probes import SequenceNumbers
from tests.swim.rings import OLD, Driven, address, alive, kinds, of, sent, suspect
from tests.swim.samples import OURS, PROBING

_BY_PACKETS = evolve(PROBING, stream_pings=False)


def _pinging(a: Driven) -> Ping:
    """Wait for a ping, for at most four turns."""
    for _ in range(4):
        pings = sent(a.wait(1.0), Ping)
        if pings:
            return pings[0]
    raise AssertionError("nobody is probed")


class ProbeTests(SynchronousTestCase):
    """One probe."""

    def setUp(self) -> None:
        """A ring of two, in which the other is probed."""
        self.a = Driven(PROBING)
        self.a.hear(alive(b"b"))
        self.ping = _pinging(self.a)

    def test_pings(self) -> None:
        """A ping contains the target's name and our address."""
        self.assertEqual(self.ping, Ping(sequence=1, node=b"b", source=OURS))

    def test_answered(self) -> None:
        """An ack in time causes an event, and the peer stays alive."""
        self.a.wait(0.25)
        effects = self.a.hear(Ack(sequence=1, payload=b"hi"))
        self.assertEqual(
            effects,
            [PingCompleted(peer=self.a.peer(b"b"), payload=b"hi")],
        )
        self.assertEqual(of(self.a.wait(0.9), PingByStream), [])
        self.assertEqual(self.a.peer(b"b").state, MemberState.ALIVE)

    def test_answered_with_another_sequence(self) -> None:
        """An ack with another sequence number does not count."""
        self.assertEqual(self.a.hear(Ack(sequence=9)), [])
        self.assertEqual(kinds(self.a.wait(1.0)), ["PingByStream", "PeerSuspected"])

    def test_tried_by_stream(self) -> None:
        """After half a second, TCP is tried for the rest of the second."""
        self.assertEqual(of(self.a.wait(0.499), PingByStream), [])
        effects = self.a.wait(0.001)
        self.assertEqual(
            of(effects, PingByStream),
            [PingByStream(to=address(2), ping=self.ping, seconds=0.5)],
        )

    def test_reached_by_stream(self) -> None:
        """A peer that answers by TCP alone is not suspected, but spoken of."""
        self.a.wait(0.6)
        self.assertEqual(self.a.swim.handle_stream_ack(1, self.a.now), [])
        effects = self.a.wait(0.4)
        self.assertEqual(
            of(effects, ReachedByStream), [ReachedByStream(self.a.peer(b"b"))]
        )
        self.assertEqual(self.a.peer(b"b").state, MemberState.ALIVE)

    def test_answered_late(self) -> None:
        """A late ack counts until the probe ends, but gives no round trip."""
        self.a.wait(0.999)
        self.assertEqual(self.a.hear(Ack(sequence=1)), [])
        self.a.wait(0.1)
        self.assertEqual(self.a.peer(b"b").state, MemberState.ALIVE)

    def test_suspected(self) -> None:
        """Without an answer for a second, it is suspected, by us."""
        effects = self.a.wait(1.0)
        self.assertEqual(
            of(effects, PeerSuspected),
            [PeerSuspected(peer=self.a.peer(b"b"), by=b"a")],
        )
        self.assertEqual(self.a.peer(b"b").state, MemberState.SUSPECT)

    def test_suspect_is_told(self) -> None:
        """A suspect's ping comes with the suspicion and nothing else."""
        self.a.wait(1.0)
        self.a.swim.broadcast(b"news", b"news", self.a.now)
        packets = of(self.a.wait(3.0), SendPacket)
        self.assertEqual(
            sent(list(packets[:1]), Ping) + sent(list(packets[:1]), Suspect),
            [
                Ping(sequence=2, node=b"b", source=OURS),
                suspect(b"b", by=b"a"),
            ],
        )
        self.assertEqual(len(packets[0].parts), 2)

    def test_unreachable(self) -> None:
        """Where the peer cannot be sent to, its time is not waited for."""
        effects = self.a.swim.send_failed(address(2), self.a.now)
        self.assertEqual(of(effects, PingByStream)[0].seconds, 1.0)
        self.assertEqual(of(self.a.wait(0.5), PingByStream), [])
        self.assertEqual(kinds(self.a.wait(0.5)), ["PeerSuspected"])

    def test_unreachable_twice(self) -> None:
        """A second failure to send changes nothing."""
        self.a.swim.send_failed(address(2), self.a.now)
        again = self.a.swim.send_failed(address(2), self.a.now)
        self.assertEqual(again, [])

    def test_refutes_meanwhile(self) -> None:
        """The suspicion is about the incarnation at the start of the probe."""
        self.a.hear(alive(b"b", incarnation=2))
        self.assertEqual(of(self.a.wait(1.0), PeerSuspected), [])

    def test_impatient(self) -> None:
        """Where the probe ends before its patience, others are asked at its end."""
        a = Driven(evolve(PROBING, probe_interval=0.25, probe_timeout=0.5))
        a.hear(alive(b"b"), alive(b"c", 3))
        ping = sent(a.wait(0.25) or a.wait(0.25), Ping)[0]
        effects = a.wait(0.25)
        self.assertEqual(sent(effects, IndirectPing)[0].node, ping.node)
        self.assertEqual(of(effects, PingByStream), [])
        self.assertEqual(of(effects, PeerSuspected)[0].peer.name, ping.node)

    def test_another_cannot_be_sent_to(self) -> None:
        """A failure to send to another is no matter of the probe."""
        self.assertEqual(self.a.swim.send_failed(address(9), self.a.now), [])
        self.assertEqual(kinds(self.a.wait(0.5)), ["PingByStream"])

    def test_without_streams(self) -> None:
        """An old peer is not pinged by TCP."""
        a = Driven(PROBING)
        a.hear(alive(b"b", versions=OLD))
        _pinging(a)
        self.assertEqual(kinds(a.wait(1.0)), ["PeerSuspected"])


class IndirectPingTests(SynchronousTestCase):
    """Indirect pings."""

    def ring(self, *, old: bool = False) -> Driven:
        """A ring of five, in which the last one has just been pinged."""
        a = Driven(_BY_PACKETS)
        versions = {"versions": OLD} if old else {}
        a.hear(*(alive(b"%d" % n, n, **versions) for n in (2, 3, 4, 5)))
        for _ in range(4):
            ping = _pinging(a)
            if ping.node == b"5":
                return a
            a.hear(Ack(sequence=ping.sequence))
        raise AssertionError("it is not probed")

    def asked(self, a: Driven) -> list[IndirectPing]:
        """Wait until the others are asked."""
        return sent(a.wait(0.5), IndirectPing)

    def test_asked(self) -> None:
        """All the others are asked with the same sequence."""
        a = self.ring()
        requests = self.asked(a)
        sequence = requests[0].sequence
        self.assertEqual(
            requests,
            [
                IndirectPing(
                    sequence=sequence,
                    node=b"5",
                    target=address(5),
                    nack=True,
                    source=OURS,
                )
            ]
            * 3,
        )

    def test_suspects_are_not_asked(self) -> None:
        """Only peers that are alive are asked."""
        a = self.ring()
        a.hear(suspect(b"2"), suspect(b"3"))
        self.assertEqual(len(self.asked(a)), 1)

    def test_helped(self) -> None:
        """An answer by way of another is as good."""
        a = self.ring()
        sequence = self.asked(a)[0].sequence
        self.assertEqual(a.hear(Ack(sequence=sequence)), [])
        self.assertEqual(kinds(a.wait(0.499)), [])

    def test_all_nacks(self) -> None:
        """If all send nacks, our health score stays."""
        a = self.ring()
        sequence = self.asked(a)[0].sequence
        a.hear(*[Nack(sequence=sequence)] * 3)
        self.assertEqual(kinds(a.wait(0.5)), ["PeerSuspected"])
        self.assertEqual(a.swim.health_score, 0)

    def test_missed_nacks(self) -> None:
        """Each nack that does not come makes us worse."""
        a = self.ring()
        sequence = self.asked(a)[0].sequence
        a.hear(Nack(sequence=sequence))
        a.wait(0.5)
        self.assertEqual(a.swim.health_score, 2)

    def test_more_nacks_than_asked_for(self) -> None:
        """More nacks than were asked for do not make us better."""
        a = self.ring()
        a.hear(suspect(b"a"))
        sequence = self.asked(a)[0].sequence
        a.hear(*[Nack(sequence=sequence)] * 9)
        a.wait(0.5)
        self.assertEqual(a.swim.health_score, 1)

    def test_late_answer_after_a_nack(self) -> None:
        """A nack does not end a probe: an answer may still come."""
        a = self.ring()
        sequence = self.asked(a)[0].sequence
        a.hear(Nack(sequence=sequence), Ack(sequence=sequence))
        self.assertEqual(kinds(a.wait(0.5)), [])

    def test_old_helpers(self) -> None:
        """Old peers are not asked for nacks; a failed probe then counts as one."""
        a = self.ring(old=True)
        self.assertEqual([each.nack for each in self.asked(a)], [False] * 3)
        a.wait(0.5)
        self.assertEqual(a.swim.health_score, 1)


class HealthTests(SynchronousTestCase):
    """Results of probes change the health score."""

    def test_slower_while_unwell(self) -> None:
        """With only silent peers, probes take longer and longer."""
        a = Driven(_BY_PACKETS)
        a.hear(alive(b"b"), alive(b"c", 3))
        a.hear(*(suspect(b"a", incarnation=n) for n in (1, 2, 3)))
        self.assertEqual(a.swim.health_score, 3)
        _pinging(a)
        self.assertEqual(kinds(a.wait(3.999)), [])
        self.assertEqual(kinds(a.wait(0.001)), ["PeerSuspected"])

    def test_better_with_an_answer_by_stream(self) -> None:
        """An answer by TCP counts as well."""
        a = Driven(PROBING)
        a.hear(alive(b"b"), suspect(b"a"), suspect(b"a", incarnation=2))
        sequence = _pinging(a).sequence
        a.swim.handle_stream_ack(sequence, a.now)
        a.wait(3.0)
        self.assertEqual(a.swim.health_score, 1)

    def test_better_with_each_answer(self) -> None:
        """Each answer makes us better by one."""
        a = Driven(PROBING)
        a.hear(alive(b"b"), suspect(b"a"), suspect(b"a", incarnation=2))
        a.hear(Ack(sequence=_pinging(a).sequence))
        self.assertEqual(a.swim.health_score, 1)

    def test_one_at_a_time(self) -> None:
        """While a slow probe lasts, no other begins; then the next does at once."""
        a = Driven(_BY_PACKETS)
        a.hear(alive(b"b"), alive(b"c", 3))
        a.hear(*(suspect(b"a", incarnation=n) for n in (1, 2, 3)))
        _pinging(a)
        effects = a.wait(2.5)
        self.assertEqual(sent(effects, Ping), [])
        a.hear(Ack(sequence=1))
        self.assertEqual(a.swim.next_timer(), a.now)


class SequenceTests(SynchronousTestCase):
    """Sequence numbers."""

    def test_from_1(self) -> None:
        """Sequence numbers begin with 1, and again after the highest that fits."""
        sequences = SequenceNumbers()
        self.assertEqual([sequences.next_number(), sequences.next_number()], [1, 2])
        sequences._last = 0xFFFF_FFFE
        self.assertEqual(
            [sequences.next_number(), sequences.next_number()], [0xFFFF_FFFF, 1]
        )
