"""Tests of `e2d.gossip.codec.reports`."""

from __future__ import annotations

from attrs import evolve
from hypothesis import given, settings
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.gossip.codec.arrays import pack
from e2d.gossip.codec.errors import PayloadError
from e2d.gossip.codec.reports import (
    MAX_REPORT_BYTES,
    LatestReports,
    decode_report,
    encode_report,
    version_of,
)
from e2d.model import MemberID, NodeID, NodeName, PeerReport, Voter
from tests.gossip.samples import INVITATION, LARGEST, PEER_STATE, REPORT, reports
from tests.options import examples, slow

_GOLDEN = "9601c40800112233445566ff0301a26e31a4626c7565"
_GOLDEN_STANDING = (
    "9701c40800112233445566ff0301a26e31a4626c7565dc001702920708039397c4100011"
    "2233445566778899aabbccddeeffa4626c7565c4080123456789abcdef0103c408000000"
    "00000000019393c4080000000000000001a26e31b4687474703a2f2f31302e302e302e31"
    "3a3233383093c4080000000000000002a26e32b4687474703a2f2f31302e302e302e323a"
    "3233383093c4080000000000000003a26e33b4687474703a2f2f31302e302e302e333a32"
    "3338300291c410ffeeddccbbaa99887766554433221100b373333a303031313232333334"
    "34353536363737c392090a95c40800000000000000aacfef5d7f3a0f6d4cbecf502d1c5a"
    "97d7ba5fb0303132333435363738396162636465669192a26e31b4687474703a2f2f3130"
    "2e302e302e313a323338309194070902cf000001000000000091a26e34940702cf000001"
    "0000000000929308a26e3191b4687474703a2f2f31302e302e302e313a323338309309c0"
    "90c203c0c3c0c0c0c0c0c3c390"
)


class FormatTests(SynchronousTestCase):
    """The format, which cannot change without a new number."""

    def test_golden(self) -> None:
        """A report is these bytes, now and in every version of format 1."""
        self.assertEqual(_GOLDEN, encode_report(REPORT).hex())
        self.assertEqual(REPORT, decode_report(bytes.fromhex(_GOLDEN)))

    def test_golden_peer_state(self) -> None:
        """The same for a report with a peer state."""
        report = evolve(REPORT, state=PEER_STATE)
        self.assertEqual(_GOLDEN_STANDING, encode_report(report).hex())
        self.assertEqual(report, decode_report(bytes.fromhex(_GOLDEN_STANDING)))

    def test_newer_version(self) -> None:
        """What a newer version adds is passed over; another format is recognised."""
        newer = bytes.fromhex(_GOLDEN.replace("9601", "9801") + "c081a17801")
        self.assertEqual(REPORT, decode_report(newer))
        other = bytes.fromhex(_GOLDEN.replace("9601", "9602"))
        self.assertRaisesRegex(PayloadError, "in format 2", decode_report, other)

    @slow
    @settings(max_examples=examples(200))
    @given(reports())
    def test_round_trip(self, report: PeerReport) -> None:
        """Any report is read as it was written."""
        self.assertEqual(report, decode_report(encode_report(report)))

    @settings(max_examples=examples(300))
    @given(st.binary(max_size=100))
    def test_any_bytes(self, data: bytes) -> None:
        """Any bytes are a report, or refused with the one error that there is."""
        try:
            decode_report(data)
        except PayloadError:
            return

    def test_size(self) -> None:
        """More than 16 KiB is not looked at."""
        error = self.assertRaises(
            PayloadError, decode_report, bytes(MAX_REPORT_BYTES + 1)
        )
        self.assertIn("more than 16384 bytes", str(error))

    def test_values(self) -> None:
        """Each value is checked, and the reason names it."""
        good: list[object] = [bytes(8), 3, 1, "n1", "blue"]
        for position, value, reason in (
            (0, b"", "the node id is not 8 bytes"),
            (1, -1, "the incarnation .* number"),
            (2, "1", "the sequence .* number"),
            (3, "", "the name .* text"),
            (4, 7, "the cluster's name .* text"),
        ):
            values = [*good[:position], value, *good[position + 1 :]]
            error = self.assertRaises(PayloadError, decode_report, pack(values))
            self.assertRegex(str(error), reason)

    def test_long_invitation(self) -> None:
        """An invitation that makes a report too long is left out of it."""
        peers = tuple(
            (NodeName(f"n{each}"), f"http://{'h' * 400}") for each in range(64)
        )
        joining = evolve(INVITATION.joining, peers=peers)
        invitation = evolve(INVITATION, joining=joining)
        state = evolve(PEER_STATE, invitation=invitation)
        packed = encode_report(evolve(REPORT, state=state))
        told = decode_report(packed).state
        self.assertEqual(evolve(PEER_STATE, invitation=None), told)

    def test_long_electorate(self) -> None:
        """A report that is too long is sent without the list of voters."""
        known = PEER_STATE.voter_list
        assert known is not None
        urls = tuple(f"http://{number}{'h' * 240}" for number in range(4))
        voters = tuple(
            Voter(member_id=MemberID(number), name="n" * 256, peer_urls=urls)
            for number in range(1, 17)
        )
        state = evolve(PEER_STATE, voter_list=evolve(known, voters=voters))
        told = decode_report(encode_report(evolve(REPORT, state=state))).state
        self.assertEqual(evolve(PEER_STATE, invitation=None, voter_list=None), told)

    def test_largest(self) -> None:
        """The longest report of a real cluster fits."""
        report = evolve(REPORT, state=LARGEST)
        self.assertEqual(report, decode_report(encode_report(report)))


class OrderTests(SynchronousTestCase):
    """`LatestReports` never replaces a report with an older one."""

    def setUp(self) -> None:
        """A book with one report."""
        self.book = LatestReports()
        self.assertTrue(self.book.store(REPORT))

    def held(self) -> PeerReport | None:
        """The stored report of the node."""
        return self.book.get(REPORT.node_id)

    def test_next(self) -> None:
        """The next report of the same incarnation is newer."""
        newer = evolve(REPORT, sequence=2, cluster_name="green")
        self.assertTrue(self.book.store(newer))
        self.assertEqual(newer, self.held())

    def test_late(self) -> None:
        """A report that was overtaken is not kept, nor is the same one again."""
        newer = evolve(REPORT, sequence=2)
        self.book.store(newer)
        self.assertFalse(self.book.store(REPORT))
        self.assertFalse(self.book.store(newer))
        self.assertEqual(newer, self.held())

    def test_new_start(self) -> None:
        """A newer incarnation is newer, though its count begins anew."""
        restarted = evolve(REPORT, incarnation=4, sequence=0)
        self.assertGreater(version_of(restarted), version_of(REPORT))
        self.assertTrue(self.book.store(restarted))
        self.assertFalse(self.book.store(evolve(REPORT, sequence=99)))
        self.assertEqual(restarted, self.held())

    def test_joined_anew(self) -> None:
        """When a node was forgotten, a report of its first incarnation is new again."""
        self.book.forget(REPORT.node_id, REPORT.name)
        self.assertIsNone(self.held())
        first = evolve(REPORT, incarnation=1, sequence=0)
        self.assertTrue(self.book.store(first))
        self.assertEqual(first, self.held())

    def test_joined(self) -> None:
        """A node joins: a report of that incarnation was quick, any other is old."""
        self.book.node_joined(REPORT.node_id, REPORT.incarnation)
        self.assertEqual(REPORT, self.held())
        self.book.node_joined(REPORT.node_id, REPORT.incarnation - 1)
        self.assertIsNone(self.held())
        self.book.store(REPORT)
        self.book.node_joined(REPORT.node_id, REPORT.incarnation + 1)
        self.assertIsNone(self.held())

    def test_renamed(self) -> None:
        """The name that is forgotten is not the one that it has now."""
        renamed = evolve(REPORT, sequence=2, name=NodeName("n9"))
        self.book.store(renamed)
        self.book.forget(REPORT.node_id, REPORT.name)
        self.assertEqual(renamed, self.held())

    def test_other_disk(self) -> None:
        """A node with another disk is another node, whatever its name."""
        other = evolve(REPORT, node_id=NodeID("ffffffffffffffff"), incarnation=1)
        self.assertTrue(self.book.store(other))
        self.assertEqual(REPORT, self.held())

    def test_flood(self) -> None:
        """There is room for 1024 nodes; their reports are still updated."""
        for number in range(1023):
            self.book.store(evolve(REPORT, node_id=NodeID(f"{number:016x}")))
        self.assertFalse(self.book.store(evolve(REPORT, node_id=NodeID("f" * 16))))
        self.assertTrue(self.book.store(evolve(REPORT, sequence=2)))
        self.assertEqual(1024, len(self.book.all()))

    @settings(max_examples=examples(200))
    @given(
        st.lists(
            st.tuples(st.integers(0, 3), st.integers(0, 3)), min_size=1, max_size=12
        )
    )
    def test_any_order(self, order: list[tuple[int, int]]) -> None:
        """Whatever the order, the newest is what stays."""
        book = LatestReports()
        for incarnation, sequence in order:
            book.store(evolve(REPORT, incarnation=incarnation, sequence=sequence))
        (kept,) = book.all()
        self.assertEqual(max(order), (kept.incarnation, kept.sequence))
