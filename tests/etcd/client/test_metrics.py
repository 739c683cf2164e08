"""Tests of `e2d.etcd.client.metrics`."""

from __future__ import annotations

import contextlib
from itertools import pairwise

from hypothesis import given
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.client.errors import UnreadableMetrics
from e2d.etcd.client.metrics import Gauge, NamedMetrics, ReceivedBytes
from e2d.model import MemberID

WHOLE = b"""\
# HELP etcd_network_peer_received_bytes_total The total number of bytes received.
# TYPE etcd_network_peer_received_bytes_total counter
etcd_network_peer_received_bytes_total{From="0"} 240
etcd_network_peer_received_bytes_total{From="7cbfdb8911fbb4e4"} 2166
etcd_network_peer_received_bytes_total{From="cc315f2491c46cc"} 1.234567e+06
etcd_network_peer_sent_bytes_total{To="fafb7f3e1e8781cf"} 17
etcd_server_has_leader 1
"""
COUNTS = {
    MemberID(0x7CBFDB8911FBB4E4): 2166,
    MemberID(0xCC315F2491C46CC): 1234567,
}


def count(value: bytes) -> bytes:
    """Metrics with one count."""
    line = b'etcd_network_peer_received_bytes_total{From="1"} %s\n' % value
    return line + b"etcd_server_has_leader 1\n"


class ReceivedBytesTests(SynchronousTestCase):
    """`ReceivedBytes`."""

    def read(self, *pieces: bytes) -> dict[MemberID, int]:
        """The counts in these metrics."""
        counts = ReceivedBytes()
        for piece in pieces:
            counts.feed(piece)
        counts.end()
        return counts.counts

    def unreadable(self, *pieces: bytes) -> str:
        """The error for these metrics."""
        error = self.assertRaises(UnreadableMetrics, self.read, *pieces)
        return str(error)

    def test_whole(self) -> None:
        """Each peer has its count; bytes without a sender are ignored."""
        self.assertEqual(self.read(WHOLE), COUNTS)

    @given(st.lists(st.integers(0, len(WHOLE)), max_size=8))
    def test_in_pieces(self, cuts: list[int]) -> None:
        """The metrics may arrive in any pieces."""
        ends = [0, *sorted(cuts), len(WHOLE)]
        pieces = [WHOLE[a:b] for a, b in pairwise(ends)]
        self.assertEqual(self.read(*pieces), COUNTS)

    def test_nobody_heard(self) -> None:
        """A cluster of one member has no counts."""
        self.assertEqual(self.read(b"etcd_server_has_leader 0\n"), {})

    def test_not_of_etcd(self) -> None:
        """The metrics of another server are an error, not an empty result."""
        self.assertIn("from an etcd", self.unreadable(b"<html>\n"))
        self.assertIn("from an etcd", self.unreadable())

    def test_cut_short(self) -> None:
        """An incomplete last line is an error, because its count may be, too."""
        self.assertIn("cut short", self.unreadable(WHOLE, count(b"12")[:-30]))

    def test_not_a_count(self) -> None:
        """An invalid count is an error."""
        self.assertEqual(self.read(count(b"12")), {MemberID(1): 12})
        for value in (b"NaN", b"+Inf", b"-1", b"", b"1e99", b"1 1700000000", b"0x1"):
            self.assertIn("valid count", self.unreadable(count(value)))
        line = b'etcd_network_peer_received_bytes_total{From="1",To="2"} 1\n'
        self.assertIn("valid count", self.unreadable(line))

    def test_line_without_end(self) -> None:
        """A line without an end is an error before it uses much memory."""
        self.assertIn("too long", self.unreadable(*[b"x" * 1024] * 17))

    def test_too_many_peers(self) -> None:
        """Too many peers are an error."""
        lines = b"".join(
            b'etcd_network_peer_received_bytes_total{From="%x"} 1\n' % number
            for number in range(1, 1026)
        )
        self.assertIn("too many", self.unreadable(lines))

    @given(st.binary(max_size=200))
    def test_any_bytes(self, data: bytes) -> None:
        """Any bytes are metrics or an error."""
        with contextlib.suppress(UnreadableMetrics):
            self.read(WHOLE, data)


class AuthRevisionTests(SynchronousTestCase):
    """`NamedMetrics`."""

    def read(self, line: bytes) -> int | None:
        """The revision in these metrics."""
        metrics = NamedMetrics((b"etcd_debugging_auth_revision",))
        metrics.feed(line + WHOLE)
        metrics.end()
        return metrics.values.get("etcd_debugging_auth_revision")

    def test_told(self) -> None:
        """3.4 to 3.7 have this line."""
        self.assertEqual(self.read(b"etcd_debugging_auth_revision 7\n"), 7)
        number = b"etcd_debugging_auth_revision 1.234567e+06\n"
        self.assertEqual(self.read(number), 1234567)

    def test_rest_is_not_needed(self) -> None:
        """A gauge ends with its own line, once that is whole."""
        gauge = Gauge((b"etcd_a",))
        gauge.feed(b"etcd_ab 5\netcd_a 1")
        self.assertFalse(gauge.has_all())
        gauge.feed(b"2\netcd_")
        self.assertEqual((gauge.has_all(), gauge.values["etcd_a"]), (True, 12))

    def test_not_told(self) -> None:
        """Without the line the revision is not known."""
        self.assertIsNone(self.read(b""))
        self.assertIsNone(self.read(b"etcd_debugging_auth_revision NaN\n"))
