"""Tests of `e2d.swim.member_state`: alive messages and names."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.swim.effects import Ignored, IgnoredReason, NameConflict, PeerLeft, PeerUpdated
from e2d.swim.messages import Alive, MemberState, PeerAddress, Versions
from tests.swim.rings import (
    OLD,
    QUIET,
    Driven,
    address,
    alive,
    dead,
    kinds,
    of,
    sent,
    suspect,
)
from tests.swim.samples import GOSSIPING

_FULL = evolve(QUIET, max_peers=2)


class AliveTests(SynchronousTestCase):
    """Alive messages about other peers."""

    def setUp(self) -> None:
        """A ring of one."""
        self.a = Driven()

    def test_joins(self) -> None:
        """A new peer joins, since now."""
        self.a.wait(5.0)
        self.assertEqual(kinds(self.a.hear(alive(b"b"))), ["PeerJoined"])
        peer = self.a.peer(b"b")
        self.assertEqual((peer.state, peer.since), (MemberState.ALIVE, 5.0))

    def test_is_told_as_it_was_received(self) -> None:
        """It is passed on unchanged, whatever form the address has."""
        mapped = PeerAddress(bytes(10) + b"\xff\xff\x0a\x00\x00\x02", 7)
        message = evolve(alive(b"b", versions=OLD, meta=b"m"), address=mapped)
        a = Driven(GOSSIPING)
        a.hear(message)
        self.assertIn(message, sent(a.wait(0.2), Alive))

    def test_again(self) -> None:
        """Repeating a message changes nothing, not even the time of the state."""
        self.a.hear(alive(b"b"))
        before = self.a.peer(b"b")
        self.a.wait(1.0)
        self.assertEqual(self.a.hear(alive(b"b"), alive(b"b", meta=b"x")), [])
        self.assertEqual(self.a.peer(b"b"), before)

    def test_higher_incarnation_alone(self) -> None:
        """A higher incarnation alone is stored, but causes no event."""
        self.a.hear(alive(b"b"))
        self.a.wait(1.0)
        self.assertEqual(self.a.hear(alive(b"b", incarnation=2)), [])
        peer = self.a.peer(b"b")
        self.assertEqual((peer.incarnation, peer.since), (2, 0.0))

    def test_other_metadata(self) -> None:
        """Other metadata causes an event; the time of the state stays."""
        self.a.hear(alive(b"b", meta=b"old"))
        self.a.wait(1.0)
        effects = self.a.hear(alive(b"b", incarnation=2, meta=b"new"))
        peer = self.a.peer(b"b")
        self.assertEqual(effects, [PeerUpdated(peer=peer, before=b"old")])
        self.assertEqual((peer.meta, peer.since), (b"new", 0.0))

    def test_clears_a_suspect(self) -> None:
        """Only a higher incarnation clears a suspect, and that is no joining."""
        self.a.hear(alive(b"b"), suspect(b"b"))
        self.assertEqual(self.a.hear(alive(b"b")), [])
        self.assertEqual(
            kinds(self.a.hear(alive(b"b", incarnation=2))), ["PeerCleared"]
        )
        self.assertEqual(self.a.peer(b"b").state, MemberState.ALIVE)

    def test_cleared_suspect_does_not_die(self) -> None:
        """A suspicion that was refuted has no end."""
        self.a.hear(alive(b"b"), suspect(b"b"), alive(b"b", incarnation=2))
        self.assertEqual(of(self.a.wait(600.0), PeerLeft), [])

    def test_suspected_again(self) -> None:
        """A suspect that was cleared may be suspected anew."""
        self.a.hear(alive(b"b"), suspect(b"b"), alive(b"b", incarnation=2))
        effects = self.a.hear(suspect(b"b", incarnation=2))
        self.assertEqual(kinds(effects), ["PeerSuspected"])

    def test_replay(self) -> None:
        """An old message does not revive a dead peer, and a new one does."""
        self.a.hear(alive(b"b"), dead(b"b"))
        self.assertEqual(self.a.hear(alive(b"b")), [])
        self.assertEqual(self.a.peer(b"b").state, MemberState.DEAD)
        self.assertEqual(kinds(self.a.hear(alive(b"b", incarnation=2))), ["PeerJoined"])

    def test_without_a_port(self) -> None:
        """A peer without a port gets ours."""
        host = address(2).host
        self.a.hear(evolve(alive(b"b"), address=PeerAddress(host, 0)))
        self.assertEqual(self.a.peer(b"b").address, address(2))

    def test_first_protocol(self) -> None:
        """In a ring of the first protocol, all have our port."""
        a = Driven(versions=OLD._replace(protocol=1))
        a.hear(evolve(alive(b"b"), address=PeerAddress(address(2).host, 99)))
        self.assertEqual(a.peer(b"b").address, address(2))

    def test_incarnation_0(self) -> None:
        """There is no incarnation 0."""
        effects = self.a.hear(alive(b"b", incarnation=0))
        self.assertEqual(
            effects, [Ignored(reason=IgnoredReason.INCARNATION, node=b"b")]
        )
        self.assertIsNone(self.a.swim.peer(b"b"))

    def test_no_name(self) -> None:
        """A peer with an empty name is ignored."""
        self.assertEqual(self.a.hear(alive(b"")), [Ignored(reason=IgnoredReason.NAME)])

    def test_impossible_versions(self) -> None:
        """Messages with missing or impossible versions are ignored."""
        none = Versions(protocol_min=0, protocol_max=5, protocol=2)
        reverse = Versions(protocol_min=3, protocol_max=2, protocol=2)
        effects = self.a.hear(
            alive(b"b", versions=none),
            alive(b"b", versions=reverse),
            alive(b"b", versions=None),
        )
        self.assertEqual(
            effects, [Ignored(reason=IgnoredReason.VERSIONS, node=b"b")] * 3
        )

    def test_too_many(self) -> None:
        """More peers than the most are not remembered."""
        a = Driven(_FULL)
        effects = a.hear(alive(b"b"), alive(b"c", 3))
        self.assertEqual(
            of(effects, Ignored), [Ignored(reason=IgnoredReason.FULL, node=b"c")]
        )


class NameTests(SynchronousTestCase):
    """Two addresses with one name."""

    def setUp(self) -> None:
        """A ring in which `b` is at the second address."""
        self.a = Driven()
        self.a.hear(alive(b"b", 2))

    def test_conflict(self) -> None:
        """A living peer keeps its name, whatever incarnation is claimed."""
        held = self.a.peer(b"b")
        effects = self.a.hear(alive(b"b", 3, incarnation=9))
        self.assertEqual(effects, [NameConflict(held=held, claimed=address(3))])
        self.assertEqual(self.a.peer(b"b"), held)

    def test_suspect_keeps_its_name(self) -> None:
        """A suspect still may refute."""
        self.a.hear(suspect(b"b"))
        effects = self.a.hear(alive(b"b", 3, incarnation=9))
        self.assertEqual(kinds(effects), ["NameConflict"])

    def test_newly_dead_keeps_its_name(self) -> None:
        """For ten seconds, a dead peer may come back to its address."""
        self.a.hear(dead(b"b"))
        self.a.wait(10.0)
        effects = self.a.hear(alive(b"b", 3, incarnation=9))
        self.assertEqual(kinds(effects), ["NameConflict"])

    def test_reclaims_the_name_of_the_dead(self) -> None:
        """
        After a while a peer at another address gets the name, from incarnation 1 on.
        """
        self.a.hear(dead(b"b", incarnation=7))
        self.a.wait(10.001)
        effects = self.a.hear(alive(b"b", 3, incarnation=1))
        peer = self.a.peer(b"b")
        self.assertEqual(kinds(effects), ["PeerJoined"])
        self.assertEqual((peer.address, peer.incarnation), (address(3), 1))

    def test_reuses_the_name_of_who_left(self) -> None:
        """The name of a peer that left is free at once."""
        self.a.hear(dead(b"b", by=b"b", incarnation=7))
        effects = self.a.hear(alive(b"b", 3))
        self.assertEqual(kinds(effects), ["PeerJoined"])
        self.assertEqual(self.a.peer(b"b").address, address(3))

    def test_same_host_in_another_form(self) -> None:
        """Other peers hold the two forms of an address for two; so do we."""
        mapped = PeerAddress(bytes(10) + b"\xff\xff" + address(2).host, 7946)
        message = evolve(alive(b"b", incarnation=9), address=mapped)
        self.assertEqual(kinds(self.a.hear(message)), ["NameConflict"])

    def test_our_own_name(self) -> None:
        """A peer that claims our name causes an event and no reply."""
        effects = self.a.hear(alive(b"a", 3, incarnation=9))
        self.assertEqual(kinds(effects), ["NameConflict"])
        self.assertEqual(self.a.swim.incarnation, 1)
