"""Tests of `e2d.gossip.payloads`, with and without originals in the ring."""

from __future__ import annotations

from attrs import evolve
from hypothesis import given, settings
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.config.sections.gossip import GossipCompatibility
from e2d.gossip.codec.errors import MetadataTooLong, PayloadError
from e2d.gossip.original.messages import (
    OriginalMember,
    OriginalStatus,
    StatusMessage,
    decode_member,
    decode_status,
    encode_member,
)
from e2d.gossip.payloads import Payloads
from e2d.model import (
    EtcdVersion,
    NodeMeta,
    NodeName,
    NodeStatus,
    OriginalMeta,
    UndecodableMeta,
)
from tests.gossip.samples import GOSSIP, META, NEWBORN, REPORT, metas, seen
from tests.options import examples

OWN = Payloads(None)
MIXED = Payloads(GossipCompatibility.ORIGINAL)
MIXED_0_4 = Payloads(GossipCompatibility.ORIGINAL_0_4)

_MEMBER = OriginalMember(
    name="n1",
    client_url="http://10.0.0.1:2379",
    peer_url="http://10.0.0.1:2380",
    gossip_addr="10.0.0.1:7980",
    status=OriginalStatus.PENDING,
)


class MetadataTests(SynchronousTestCase):
    """The metadata of nodes."""

    def test_complete_at_once(self) -> None:
        """The first metadata of a new node has its identity."""
        for ring in (OWN, MIXED, MIXED_0_4):
            metadata = ring.metadata(NEWBORN, GOSSIP)
            self.assertEqual(NEWBORN, ring.read_metadata(metadata))

    def test_status_in_all_of_it(self) -> None:
        """The status is in each metadata, so none is lost for good."""
        for status in NodeStatus:
            meta = evolve(META, status=status)
            for ring in (OWN, MIXED, MIXED_0_4):
                read = ring.read_metadata(ring.metadata(meta, GOSSIP))
                self.assertEqual(meta, read)

    def test_nothing_said(self) -> None:
        """
        Missing metadata is no error: the first alive message of an original has none.
        """
        for ring in (OWN, MIXED, MIXED_0_4):
            self.assertIsNone(ring.read_metadata(b""))

    def test_original(self) -> None:
        """The metadata of an original is converted."""
        self.assertEqual(
            OriginalMeta(
                name=NodeName("4AC19DC79A53A206"),
                client_url="http://127.0.0.82:2820",
                peer_url="http://127.0.0.82:2380",
                status=NodeStatus.RUNNING,
            ),
            MIXED_0_4.read_metadata(bytes.fromhex(str(seen("member")[3]["hex"]))),
        )

    def test_for_originals(self) -> None:
        """In a ring with originals, these find all they need in our metadata."""
        member = decode_member(MIXED.metadata(META, GOSSIP))
        self.assertEqual(
            OriginalMember(
                name="n1",
                client_url="https://10.0.0.1:2379",
                peer_url="https://10.0.0.1:2380",
                gossip_addr="10.0.0.1:7980",
                status=OriginalStatus.RUNNING,
            ),
            evolve(member, extra=b""),
        )

    def test_hidden_from_originals(self) -> None:
        """Without data ours is not seen by the original, which founds with all."""
        metadata = MIXED.metadata(NEWBORN, GOSSIP)
        self.assertRaises(PayloadError, decode_member, metadata)
        holder = evolve(META, status=NodeStatus.PENDING)
        member = decode_member(MIXED.metadata(holder, GOSSIP))
        self.assertEqual(OriginalStatus.UNKNOWN, member.status)

    def test_too_long_one_day(self) -> None:
        """A node must not start if its metadata may become too long later."""
        long = evolve(NEWBORN, client_url=f"https://{'a' * 395}:2379")
        self.assertEqual(469, len(OWN.metadata(long, GOSSIP)))
        OWN.check_largest_metadata(long, GOSSIP)
        error = self.assertRaises(
            MetadataTooLong, MIXED.check_largest_metadata, long, GOSSIP
        )
        self.assertIn("the client URL takes", str(error))
        longer = evolve(NEWBORN, client_url=f"https://{'a' * 410}:2379")
        OWN.metadata(longer, GOSSIP)
        self.assertRaises(MetadataTooLong, OWN.check_largest_metadata, longer, GOSSIP)

    @settings(max_examples=examples(60))
    @given(metas(), metas())
    def test_checked_once(self, first: NodeMeta, later: NodeMeta) -> None:
        """What was checked at the start is carried ever after."""
        version = None if later.etcd_version is None else EtcdVersion(3, 7, 200)
        learned = evolve(
            first,
            status=later.status,
            etcd_version=version,
            cluster=later.cluster,
            data=later.data,
        )
        for ring in (OWN, MIXED):
            try:
                ring.check_largest_metadata(first, GOSSIP)
            except MetadataTooLong:
                continue
            ring.metadata(learned, GOSSIP)

    def test_too_long(self) -> None:
        """What gossip does not carry is not made, in a mixed ring sooner."""
        meta = evolve(META, client_url=f"https://{'a' * 240}:2379")
        self.assertEqual(341, len(OWN.metadata(meta, GOSSIP)))
        error = self.assertRaises(MetadataTooLong, MIXED.metadata, meta, GOSSIP)
        self.assertIn("the client URL takes", str(error))

    def test_unreadable(self) -> None:
        """Invalid metadata gives an `UndecodableMeta` with the reason."""
        for ring, metadata, reason in (
            (OWN, b"\xff\x01tags", "not MessagePack"),
            (OWN, b"\x91\x02", "in format 2"),
            (OWN, bytes(513), "more than 512 bytes"),
            (MIXED, bytes(513), "more than 512 bytes"),
            (MIXED, b"tags", "cut off"),
            (MIXED, b"\xf8tags", "cut off"),
            (MIXED, b"\x94\x01tag", "too few"),
            (MIXED, _original(name=""), "the name is not one line"),
            (MIXED, _original(client_url=""), "the client URL is not one line"),
            (MIXED, _original(peer_url="a:1"), "the peer URL is not a URL"),
            (MIXED, _original(extra=b"x"), "e2d's format"),
            (
                MIXED,
                _original(extra=b"\x91\x02"),
                "in format 2",
            ),
        ):
            meta = ring.read_metadata(metadata)
            assert isinstance(meta, UndecodableMeta)
            self.assertIn(reason, meta.reason)

    @settings(max_examples=examples(300))
    @given(st.binary(max_size=520))
    def test_any_bytes(self, metadata: bytes) -> None:
        """Reading metadata raises nothing, whatever the bytes."""
        for ring in (OWN, MIXED):
            ring.read_metadata(metadata)

    @settings(max_examples=examples(200))
    @given(metas())
    def test_round_trip(self, meta: NodeMeta) -> None:
        """Nodes of ours read each other, among themselves and with originals."""
        for ring in (OWN, MIXED):
            try:
                metadata = ring.metadata(meta, GOSSIP)
            except MetadataTooLong:
                continue
            self.assertLessEqual(len(metadata), 512)
            self.assertEqual(meta, ring.read_metadata(metadata))


def _original(**changes: object) -> bytes:
    return encode_member(evolve(_MEMBER, **changes))


class StateTests(SynchronousTestCase):
    """The user state of push/pulls."""

    def test_round_trip(self) -> None:
        """A report arrives as it was, among ours and with originals."""
        for ring in (OWN, MIXED, MIXED_0_4):
            state = ring.push_pull_state(REPORT, NodeStatus.RUNNING)
            self.assertEqual(REPORT, ring.read_state(state))

    def test_author(self) -> None:
        """It identifies the node of e2d that wrote it, but not an original."""
        for ring in (OWN, MIXED, MIXED_0_4):
            state = ring.push_pull_state(REPORT, NodeStatus.RUNNING)
            self.assertEqual(REPORT.node_id, ring.state_author(state))
            self.assertIsNone(ring.state_author(state[:-1]))
            self.assertIsNone(ring.state_author(b""))
        sample = bytes.fromhex(str(seen("statusMsg")[4]["hex"]))
        self.assertIsNone(MIXED.state_author(sample))

    def test_for_originals(self) -> None:
        """The original's 1.0 line finds a status in it."""
        message = decode_status(MIXED.push_pull_state(REPORT, NodeStatus.RUNNING))
        self.assertEqual(
            StatusMessage(name="n1", status=OriginalStatus.RUNNING),
            evolve(message, extra=b""),
        )

    def test_from_originals(self) -> None:
        """The 1.0 line adds a status, and 0.4 nothing."""
        sample = bytes.fromhex(str(seen("statusMsg")[4]["hex"]))
        self.assertEqual(
            StatusMessage(name="D6E9CD44EEE8583F", status=OriginalStatus.RUNNING),
            MIXED.read_state(sample),
        )
        self.assertIsNone(MIXED_0_4.read_state(b""))

    @settings(max_examples=examples(300))
    @given(st.binary(max_size=100))
    def test_any_bytes(self, state: bytes) -> None:
        """Any bytes are read, or refused with the one error that there is."""
        for ring in (OWN, MIXED):
            try:
                ring.read_state(state)
            except PayloadError:
                continue


class StatusMessageTests(SynchronousTestCase):
    """Status broadcasts for originals."""

    def test_own_ring(self) -> None:
        """Among ours metadata is enough: there is no one-shot status to lose."""
        self.assertIsNone(OWN.status_message(META.name, NodeStatus.RUNNING))
        sample = bytes.fromhex(str(seen("statusMsg")[4]["hex"]))
        self.assertRaises(PayloadError, OWN.read_status_message, sample)

    def test_mixed_ring(self) -> None:
        """An original reads ours byte for byte as its own, and we read its."""
        sample = bytes.fromhex(str(seen("statusMsg")[4]["hex"]))
        name = NodeName("D6E9CD44EEE8583F")
        self.assertEqual(sample, MIXED.status_message(name, NodeStatus.RUNNING))
        self.assertEqual(
            StatusMessage(name=name, status=OriginalStatus.RUNNING),
            MIXED.read_status_message(sample),
        )

    def test_never_pending(self) -> None:
        """A node of ours that waits is never counted at their founding."""
        message = MIXED.status_message(META.name, NodeStatus.PENDING)
        assert message is not None
        self.assertEqual(OriginalStatus.UNKNOWN, decode_status(message).status)
        state = MIXED.push_pull_state(REPORT, NodeStatus.PENDING)
        self.assertEqual(OriginalStatus.UNKNOWN, decode_status(state).status)
