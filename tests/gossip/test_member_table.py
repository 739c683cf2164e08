"""Tests of `e2d.gossip.member_table`: events, states and messages in any order."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.config.sections.gossip import GossipCompatibility
from e2d.gossip.codec.errors import PayloadError
from e2d.gossip.codec.metadata import encode_meta
from e2d.gossip.codec.reports import encode_report
from e2d.gossip.member_table import MemberTable, name_of
from e2d.gossip.original.messages import (
    OriginalMember,
    OriginalStatus,
    StatusMessage,
    encode_member,
    encode_status,
)
from e2d.gossip.payloads import Payloads
from e2d.model import GossipState as ModelRank
from e2d.model import NodeID, NodeMeta, NodeStatus, OriginalMeta, UndecodableMeta
from e2d.model.ring import CLASH_SECONDS
from e2d.swim.effects import (
    BroadcastDone,
    BroadcastSubject,
    NameConflict,
    Peer,
    PeerForgotten,
    PeerJoined,
    PeerLeft,
    PeerSuspected,
    PeerUpdated,
    Refuted,
    StateMerged,
)
from e2d.swim.messages import MemberState
from tests.gossip.peers import AT, METADATA, peer
from tests.gossip.rings import where
from tests.gossip.samples import META, REPORT


def original(status: OriginalStatus, name: str = "o1", incarnation: int = 1) -> Peer:
    """An original, with this in its metadata."""
    member = OriginalMember(
        name=name,
        client_url="http://10.0.0.7:2379",
        peer_url="http://10.0.0.7:2380",
        gossip_addr="10.0.0.7:7980",
        status=status,
    )
    return peer(name.encode(), meta=encode_member(member), incarnation=incarnation)


def merged(state: bytes) -> StateMerged:
    """A peer added this to its state."""
    return StateMerged(source=AT, join=False, user_state=state)


class MembersTests(SynchronousTestCase):
    """The peers of the ring as nodes of e2d."""

    def setUp(self) -> None:
        """Nothing is known."""
        self.member_table = MemberTable(Payloads(None), b"own")

    def test_member(self) -> None:
        """A member has the ring's view of it, and its own metadata."""
        (member,) = self.member_table.members([peer(state=MemberState.SUSPECT)])
        self.assertEqual((member.name, member.gossip_state), ("n1", ModelRank.SUSPECT))
        self.assertEqual((member.incarnation, member.since), (3, 5.0))
        self.assertEqual(str(member.address), "10.0.0.1:7980")
        self.assertEqual(member.meta, META)

    def test_order(self) -> None:
        """By name."""
        members = self.member_table.members([peer(b"n2"), peer(b"n1"), peer(b"a")])
        self.assertEqual([member.name for member in members], ["a", "n1", "n2"])

    def test_says_nothing(self) -> None:
        """A peer without metadata has not announced anything so far."""
        self.assertIsNone(self.member_table.meta(peer(meta=b"")))

    def test_unreadable(self) -> None:
        """What cannot be read is that, and not nothing."""
        digest = self.member_table.meta(peer(meta=b"\x00nonsense"))
        self.assertIsInstance(digest, UndecodableMeta)

    def test_changed(self) -> None:
        """Other metadata is read anew."""
        self.member_table.meta(peer(meta=b""))
        self.assertEqual(self.member_table.meta(peer()), META)

    def test_any_name(self) -> None:
        """Bytes that are no text still are a name."""
        self.assertEqual(name_of(b"n\xff1"), "n\\xff1")
        (member,) = self.member_table.members([peer(b"\xff")])
        self.assertEqual(member.name, "\\xff")

    def test_forgotten(self) -> None:
        """Nothing about a forgotten peer is kept."""
        self.member_table.handle_event(PeerJoined(peer()), 1.0)
        self.member_table.handle_event(merged(encode_report(REPORT)), 1.0)
        self.assertEqual(self.member_table.reports.all(), (REPORT,))
        self.assertTrue(self.member_table.handle_event(PeerForgotten(peer()), 1.0))
        self.assertEqual(self.member_table.reports.all(), ())

    def test_news(self) -> None:
        """Which events change something, and which do not."""
        dead = PeerLeft(peer(state=MemberState.DEAD))
        told = [
            self.member_table.handle_event(news, 1.0)
            for news in (
                PeerJoined(peer()),
                PeerUpdated(peer=peer(), before=b""),
                PeerSuspected(peer=peer(), by=b"n2"),
                dead,
                Refuted(incarnation=2),
                BroadcastDone(subject=BroadcastSubject.UPDATE, name=b"n1"),
            )
        ]
        self.assertEqual(told, [True, True, True, True, False, False])


class ReportTests(SynchronousTestCase):
    """Reports in the user state of push/pulls."""

    def setUp(self) -> None:
        """A node is in the ring."""
        self.member_table = MemberTable(Payloads(None), b"own")
        self.member_table.handle_event(PeerJoined(peer()), 1.0)

    def hear(self, **changes: object) -> bool:
        """A report arrives; whether it was new."""
        report = evolve(REPORT, **changes)
        return self.member_table.handle_event(merged(encode_report(report)), 1.0)

    def test_newest(self) -> None:
        """Reports count in the order in which they were made, not received."""
        self.assertTrue(self.hear(incarnation=3, sequence=2))
        self.assertFalse(self.hear(incarnation=3, sequence=1))
        self.assertFalse(self.hear(incarnation=2, sequence=9))
        self.assertFalse(self.hear(incarnation=3, sequence=2))
        self.assertTrue(self.hear(incarnation=4, sequence=1))
        (report,) = self.member_table.reports.all()
        self.assertEqual((report.incarnation, report.sequence), (4, 1))

    def test_joined_anew(self) -> None:
        """The sequence of a forgotten node that comes back may start again."""
        self.hear(incarnation=9)
        self.member_table.handle_event(PeerJoined(peer(incarnation=1)), 1.0)
        self.assertTrue(self.hear(incarnation=1))

    def test_quicker_than_the_news(self) -> None:
        """A report of the very incarnation that joins is not forgotten then."""
        self.hear(incarnation=9)
        self.member_table.handle_event(PeerJoined(peer(incarnation=9)), 1.0)
        self.assertEqual(
            [each.incarnation for each in self.member_table.reports.all()], [9]
        )
        self.member_table.handle_event(PeerJoined(peer(incarnation=10)), 1.0)
        self.assertEqual(self.member_table.reports.all(), ())

    def test_other_disk(self) -> None:
        """If a node has a new disk, its report from the old one is dropped."""
        other = evolve(META, node_id=NodeID("ff" * 8))
        for news in (PeerUpdated, lambda **given: PeerJoined(given["peer"])):
            self.hear()
            self.assertEqual(len(self.member_table.reports.all()), 1)
            changed = peer(meta=encode_meta(other))
            self.member_table.handle_event(news(peer=changed, before=METADATA), 1.0)
            self.assertEqual(self.member_table.reports.all(), ())
            self.member_table.handle_event(PeerUpdated(peer=peer(), before=b""), 1.0)

    def test_one_of_a_node(self) -> None:
        """Any of its reports can be asked for."""
        self.assertIsNone(self.member_table.reports.get(REPORT.node_id))
        self.assertTrue(self.member_table.reports.store(REPORT))
        self.assertFalse(self.member_table.reports.store(REPORT))
        self.assertEqual(self.member_table.reports.get(REPORT.node_id), REPORT)

    def test_own(self) -> None:
        """This node's own report is kept when it joins."""
        self.member_table = MemberTable(Payloads(None), b"n1")
        self.hear()
        self.member_table.handle_event(PeerJoined(peer()), 1.0)
        self.assertEqual(self.member_table.reports.all(), (REPORT,))

    def test_nothing_added(self) -> None:
        """A state without anything is no report."""
        self.assertFalse(self.member_table.handle_event(merged(b""), 1.0))

    def test_unreadable(self) -> None:
        """An invalid state raises an error, because the caller knows its source."""
        self.assertRaises(
            PayloadError, self.member_table.handle_event, merged(b"nonsense"), 1.0
        )

    def test_flood(self) -> None:
        """Reports of invented nodes fill no memory."""
        for number in range(2000):
            self.hear(node_id=NodeID(f"{number:016x}"))
        self.assertEqual(len(self.member_table.reports.all()), 1024)

    def test_no_broadcasts(self) -> None:
        """A ring without originals carries no statuses."""
        status = encode_status(StatusMessage(name="n1", status=OriginalStatus.RUNNING))
        self.assertRaises(PayloadError, self.member_table.read_broadcast, status)


class OriginalTests(SynchronousTestCase):
    """Statuses of originals in the ring."""

    def setUp(self) -> None:
        """One original, which is pending."""
        self.member_table = MemberTable(Payloads(GossipCompatibility.ORIGINAL), b"own")
        self.peer = original(OriginalStatus.PENDING)
        self.member_table.handle_event(PeerJoined(self.peer), 1.0)

    def told(self, status: OriginalStatus, name: str = "o1") -> bool:
        """A status is broadcast; whether it was new."""
        message = encode_status(StatusMessage(name=name, status=status))
        return self.member_table.read_broadcast(message)

    def status(self) -> NodeStatus | None:
        """What it is."""
        (member,) = self.member_table.members([self.peer])
        assert isinstance(member.meta, OriginalMeta)
        return member.meta.status

    def test_metadata(self) -> None:
        """The status comes from the metadata."""
        self.assertIs(self.status(), NodeStatus.PENDING)

    def test_broadcast(self) -> None:
        """A broadcast changes the status once."""
        self.assertTrue(self.told(OriginalStatus.RUNNING))
        self.assertFalse(self.told(OriginalStatus.RUNNING))
        self.assertIs(self.status(), NodeStatus.RUNNING)

    def test_late(self) -> None:
        """An old status that arrives late changes nothing."""
        self.told(OriginalStatus.RUNNING)
        self.assertFalse(self.told(OriginalStatus.PENDING))
        self.assertIs(self.status(), NodeStatus.RUNNING)

    def test_state(self) -> None:
        """If the broadcast was lost, a push/pull brings the status."""
        state = encode_status(StatusMessage(name="o1", status=OriginalStatus.RUNNING))
        self.assertTrue(self.member_table.handle_event(merged(state), 1.0))
        self.assertIs(self.status(), NodeStatus.RUNNING)

    def test_newer_metadata(self) -> None:
        """Metadata of a newer incarnation replaces the status."""
        self.peer = original(OriginalStatus.RUNNING, incarnation=2)
        self.member_table.handle_event(PeerUpdated(peer=self.peer, before=b""), 1.0)
        self.assertIs(self.status(), NodeStatus.RUNNING)

    def test_started_again(self) -> None:
        """After a restart the new status counts."""
        self.told(OriginalStatus.RUNNING)
        self.member_table.handle_event(
            PeerLeft(evolve(self.peer, state=MemberState.DEAD)), 1.0
        )
        self.member_table.handle_event(PeerJoined(self.peer), 1.0)
        self.assertIs(self.status(), NodeStatus.PENDING)

    def test_stranger(self) -> None:
        """The status of a node that is not in the ring is ignored."""
        for number in range(100):
            self.assertFalse(self.told(OriginalStatus.RUNNING, f"stranger{number}"))

    def test_ours(self) -> None:
        """For nodes of this e2d only the metadata counts."""
        self.peer = peer()
        self.member_table.handle_event(PeerJoined(self.peer), 1.0)
        self.assertFalse(self.told(OriginalStatus.PENDING, "n1"))
        (member,) = self.member_table.members([self.peer])
        assert isinstance(member.meta, NodeMeta)
        self.assertIs(member.meta.status, NodeStatus.RUNNING)


class ClashTests(SynchronousTestCase):
    """Names that two nodes claim."""

    def setUp(self) -> None:
        """None so far."""
        self.member_table = MemberTable(Payloads(None), b"n1")

    def clash(self, name: str = "n1", now: float = 1.0) -> bool:
        """One is."""
        held = peer(name.encode())
        claimed = where("10.0.0.9")
        return self.member_table.handle_event(
            NameConflict(held=held, claimed=claimed), now
        )

    def test_clash(self) -> None:
        """A clash has both addresses, and whether the name is this node's."""
        self.assertTrue(self.clash())
        (clash,) = self.member_table.clashes(1.0)
        self.assertEqual((clash.name, clash.ours, clash.last), ("n1", True, 1.0))
        self.assertEqual(str(clash.held), "10.0.0.1:7980")
        self.assertEqual(str(clash.claimed), "10.0.0.9:7980")

    def test_over(self) -> None:
        """It is over when it was not claimed for a while."""
        self.clash("n2", now=1.0)
        self.clash("n2", now=100.0)
        self.assertEqual(len(self.member_table.clashes(100.0 + CLASH_SECONDS - 1)), 1)
        self.assertEqual(self.member_table.clashes(100.0 + CLASH_SECONDS), ())

    def test_overlap(self) -> None:
        """Repeated claims add up, and start from zero once the clash was over."""
        for now, overlap in ((1.0, 0.0), (21.0, 20.0), (41.0, 40.0), (341.0, 0.0)):
            self.clash(now=now)
            self.assertEqual(self.member_table.clashes(now)[0].overlap_seconds, overlap)

    def test_flood(self) -> None:
        """Invented ones fill no memory, and keep no later one out for ever."""
        for number in range(100):
            self.clash(f"forged{number}", now=1.0)
        self.assertEqual(len(self.member_table.clashes(1.0)), 64)
        self.clash("n1", now=1.0 + CLASH_SECONDS)
        names = [clash.name for clash in self.member_table.clashes(1.0 + CLASH_SECONDS)]
        self.assertEqual(names, ["n1"])
