"""Tests of `e2d.swim.member_state`: suspect and dead messages."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.swim.effects import PeerLeft, PeerSuspected
from e2d.swim.messages import Dead, MemberState, Suspect
from e2d.swim.settings import LAN
from tests.swim.rings import QUIET, Driven, alive, dead, kinds, of, sent, suspect
from tests.swim.samples import GOSSIPING


class SuspectTests(SynchronousTestCase):
    """Suspect messages."""

    def test_unknown(self) -> None:
        """Nothing comes of it where the peer is unknown."""
        self.assertEqual(Driven().hear(suspect(b"b")), [])

    def test_old(self) -> None:
        """Nothing comes of it for an older incarnation."""
        a = Driven()
        a.hear(alive(b"b", incarnation=10))
        self.assertEqual(a.hear(suspect(b"b", incarnation=9)), [])

    def test_suspected_then_dead(self) -> None:
        """A suspect that does not refute is dead, and both is passed on."""
        a = Driven(evolve(LAN, probe_interval=10.0))
        a.hear(alive(b"b"), alive(b"c", 3))
        a.wait(1.0)
        effects = a.hear(suspect(b"b", incarnation=3))
        self.assertEqual(of(effects, PeerSuspected)[0].by, b"x")
        early = a.wait(39.999)
        late = a.wait(0.2)
        self.assertIn(suspect(b"b", incarnation=3), sent(early, Suspect))
        self.assertEqual(of(early, PeerLeft), [])
        self.assertEqual(
            [each.peer.state for each in of(late, PeerLeft)], [MemberState.DEAD]
        )
        self.assertIn(dead(b"b", incarnation=3, by=b"a"), sent(a.wait(1.0), Dead))

    def test_said_twice(self) -> None:
        """A repeated message is neither counted nor passed on."""
        a = Driven(GOSSIPING)
        a.hear(alive(b"b"), suspect(b"b"))
        a.wait(3.0)
        self.assertEqual(a.hear(suspect(b"b")), [])
        self.assertEqual(a.swim.queue_length, 0)

    def test_confirmed(self) -> None:
        """A confirmation is passed on, and shortens the timeout as in the table."""
        self.assertEqual(
            [
                _time_to_death(others, confirmations)
                for others, confirmations in _DEATHS
            ],
            [0.5, 0.5, 0.5, 1.0, 1.0, 0.75, 0.603, 0.5, 0.5],
        )

    def test_confirmations_are_passed_on(self) -> None:
        """As many confirmations as are waited for are passed on, and no more."""
        a = Driven(evolve(_DOGPILE, gossip_interval=0.01))
        _meet(a, 5)
        told = set[Suspect]()
        for by in (b"2", b"3", b"4", b"5", b"6"):
            a.hear(suspect(b"1", by=by))
            told.update(sent(a.wait(0.01), Suspect))
        self.assertEqual(
            {each.sender for each in told if each.node == b"1"},
            {b"2", b"3", b"4", b"5"},
        )

    def test_confirmed_too_late(self) -> None:
        """A confirmation that comes after the time it leaves ends it now."""
        a = Driven(_DOGPILE)
        _meet(a, 5)
        a.hear(suspect(b"1"))
        a.wait(0.9)
        a.hear(*(suspect(b"1", by=b"%d" % by) for by in (2, 3, 4)))
        self.assertEqual(a.swim.next_timer(), 0.9)
        self.assertEqual(kinds(a.wait(0.0)), ["PeerLeft"])

    def test_dead_is_not_suspected(self) -> None:
        """The dead are not suspected."""
        a = Driven()
        a.hear(alive(b"b"), dead(b"b"))
        self.assertEqual(a.hear(suspect(b"b", incarnation=5)), [])


class DeadTests(SynchronousTestCase):
    """Dead messages."""

    def setUp(self) -> None:
        """A ring of two."""
        self.a = Driven(GOSSIPING)
        self.a.hear(alive(b"b", incarnation=10))
        self.a.wait(2.0)

    def test_dies(self) -> None:
        """It is dead since now, and that is passed on."""
        message = dead(b"b", incarnation=10)
        self.assertEqual(kinds(self.a.hear(message)), ["PeerLeft"])
        peer = self.a.peer(b"b")
        self.assertEqual((peer.state, peer.since), (MemberState.DEAD, 2.0))
        self.assertIn(message, sent(self.a.wait(0.4), Dead))

    def test_suspect_dies_once(self) -> None:
        """A suspect that is declared dead does not die again when its timeout ends."""
        a = Driven()
        a.hear(alive(b"b"), suspect(b"b"), dead(b"b"))
        self.assertEqual(of(a.wait(5000.0), PeerLeft), [])

    def test_leaves(self) -> None:
        """A peer that sends the message itself has left."""
        self.a.hear(dead(b"b", by=b"b", incarnation=10))
        self.assertEqual(self.a.peer(b"b").state, MemberState.LEFT)

    def test_unknown(self) -> None:
        """Nothing comes of it where the peer is unknown."""
        self.assertEqual(self.a.hear(dead(b"c")), [])

    def test_old(self) -> None:
        """Nothing comes of it for an older incarnation."""
        self.assertEqual(self.a.hear(dead(b"b", incarnation=9)), [])
        self.assertEqual(self.a.peer(b"b").state, MemberState.ALIVE)

    def test_said_twice(self) -> None:
        """The dead die once; and do not turn out to have left."""
        self.a.hear(dead(b"b", incarnation=10))
        self.a.wait(5.0)
        again = self.a.hear(dead(b"b", incarnation=11, by=b"b"))
        self.assertEqual((again, self.a.swim.queue_length), ([], 0))
        self.assertEqual(self.a.peer(b"b").state, MemberState.DEAD)


_DOGPILE = evolve(
    QUIET,
    suspicion_mult=5,
    suspicion_max_timeout_mult=2,
    probe_interval=0.1,
    probe_timeout=10.0,
    stream_pings=False,
)


# Others in the ring, and how many of them confirm.
_DEATHS = (
    (1, 0),
    (2, 0),
    (3, 0),
    (4, 0),
    (5, 0),
    (5, 1),
    (5, 2),
    (5, 3),
    (5, 4),
)


def _meet(a: Driven, others: int) -> None:
    a.hear(*(alive(b"%d" % n, n + 1) for n in range(1, others + 1)))


def _time_to_death(others: int, confirmations: int) -> float:
    """How long `1` lives after it was suspected."""
    a = Driven(_DOGPILE)
    _meet(a, others)
    a.hear(suspect(b"1", by=b"first"))
    a.hear(*(suspect(b"1", by=b"%d" % n) for n in range(2, 2 + confirmations)))
    for _ in range(100):
        due = a.swim.next_timer()
        assert due is not None
        gone = [each.peer.name for each in of(a.wait(due - a.now), PeerLeft)]
        if b"1" in gone:
            return round(a.now, 6)
    raise AssertionError("it lives")
