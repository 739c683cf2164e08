"""Tests of `e2d.gossip.codec.arrays`."""

from __future__ import annotations

from hypothesis import given, settings
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.gossip.codec.arrays import (
    pack,
    read_bytes,
    read_list,
    read_number,
    read_record,
    read_text,
    read_url,
    unpack,
)
from e2d.gossip.codec.errors import PayloadError
from tests.options import examples


class UnpackTests(SynchronousTestCase):
    """Decoding arrays."""

    def refused(self, data: bytes, why: str) -> PayloadError:
        """Check the reason why bytes are refused."""
        error = self.assertRaises(PayloadError, unpack, data, 2, 64)
        self.assertIn(why, str(error))
        return error

    def test_values(self) -> None:
        """Values come back, the number of the format aside."""
        self.assertEqual(["a", b"b"], unpack(bytes.fromhex("9301a161c40162"), 2, 64))

    def test_newer_values(self) -> None:
        """What a newer version added at the end is left out, whatever it is."""
        newer = pack(["a", b"b", {"c": [None, 1.5, True]}, "d"])
        self.assertEqual(["a", b"b"], unpack(newer, 2, 64))

    def test_added_values(self) -> None:
        """What an older version left out is None; what a newer one added is unread."""
        for packed, read in (
            (pack(["a", b"b"]), ["a", b"b", None, None]),
            (pack(["a", b"b", 3]), ["a", b"b", 3, None]),
            (pack(["a", b"b", 3, 4, 5]), ["a", b"b", 3, 4]),
        ):
            self.assertEqual(read, unpack(packed, 2, 64, optional_count=2))
        self.assertRaises(PayloadError, unpack, pack(["a"]), 2, 64, optional_count=2)

    def test_another_format(self) -> None:
        """Another format is distinguished from garbage, with its number."""
        self.refused(
            bytes.fromhex("9302a161c40162"),
            "in format 2",
        )

    def test_another_format_with_fewer_values(self) -> None:
        """Another format is recognised by its number alone."""
        self.refused(b"\x91\x07", "in format 7")

    def test_garbage(self) -> None:
        """Other bytes are refused."""
        self.refused(b"", "not MessagePack")
        self.refused(b"\xff\x88\xff", "not MessagePack")
        self.refused(b"\x93\x01\xa1", "not MessagePack")
        self.refused(b"\x92\x01\xa1\xff", "not MessagePack")
        self.refused(pack(["a", b"b"]) + b"\0", "not MessagePack")
        for other in (b"\x90", b"\x80", b"\x01", b"\xc0", b"\x91\xc3", b"\x91\xa1a"):
            self.refused(other, "e2d's format")

    def test_missing_values(self) -> None:
        """Fewer values than the format has are refused."""
        self.refused(pack(["a"]), "too few")

    def test_size(self) -> None:
        """More bytes than may be are not looked at."""
        self.refused(bytes(65), "more than 64 bytes")

    def test_claimed_lengths(self) -> None:
        """No memory is allocated for the length that a list or map declares."""
        for claim in ("dd7fffffff", "df7fffffff", "c67fffffff", "db7fffffff"):
            self.refused(b"\x93\x01" + bytes.fromhex(claim), "not MessagePack")

    def test_many_items(self) -> None:
        """A list has 64 items at most, also one that a newer version added."""
        self.assertEqual(["a", 1], unpack(pack(["a", 1, [0] * 64]), 2, 1024))
        error = self.assertRaises(
            PayloadError, unpack, pack(["a", 1, [0] * 65]), 2, 1024
        )
        self.assertIn("not MessagePack", str(error))

    def test_extensions(self) -> None:
        """Values of MessagePack's extensible types are refused."""
        self.refused(bytes.fromhex("9401a16101d40700"), "not MessagePack")

    def test_nesting(self) -> None:
        """Lists in lists end at the size that is allowed."""
        error = self.assertRaises(PayloadError, unpack, b"\x91" * 16384, 2, 16384)
        self.assertIn("not MessagePack", str(error))

    @settings(max_examples=examples(500))
    @given(st.binary(max_size=70))
    def test_any_bytes(self, data: bytes) -> None:
        """Any bytes are values, or refused with the one error that there is."""
        try:
            self.assertEqual(2, len(unpack(data, 2, 64)))
        except PayloadError:
            return


class ValueTests(SynchronousTestCase):
    """Checks of single values."""

    def test_text(self) -> None:
        """Text is not empty, and one line that a log can show."""
        self.assertEqual("n1 ä", read_text("n1 ä", "it"))
        for bad in ("", "a\nb", "a\x1b[31m", "\ud800", b"a", 1, None):
            error = self.assertRaises(PayloadError, read_text, bad, "the name")
            self.assertIn("the name is not one line", str(error))

    def test_url(self) -> None:
        """A URL has a scheme that etcd serves."""
        self.assertEqual("http://a:1", read_url("http://a:1", "it"))
        self.assertEqual("https://a:1", read_url("https://a:1", "it"))
        for bad in ("a:1", "unix://a", "http://a b"):
            error = self.assertRaises(PayloadError, read_url, bad, "it")
            self.assertEqual("it is not a URL", str(error))

    def test_lists(self) -> None:
        """Lists are read by position, or have a bound."""
        fields = read_record([1, 2, None], "it", 2)
        self.assertEqual(1, fields.pull())
        self.assertEqual("2", fields.pull_optional(str))
        self.assertIsNone(fields.pull(default=4))
        self.assertEqual(4, fields.pull(default=4))
        self.assertIsNone(fields.pull_optional(str))
        self.assertEqual([1, 2], read_list([1, 2], "they", 2))
        self.assertEqual([], read_list([], "they", 2))
        for wrong in (None, b"ab", "ab", [1], {1: 2, 2: 3}):
            error = self.assertRaises(PayloadError, read_record, wrong, "it", 2)
            self.assertIn("at least 2", str(error))
        for wrong in (None, b"a", "a", [1, 2, 3], {1: 2}):
            error = self.assertRaises(PayloadError, read_list, wrong, "they", 2)
            self.assertIn("at most 2", str(error))

    def test_bounded_text(self) -> None:
        """A bound of a text is of its bytes."""
        self.assertEqual("ää", read_text("ää", "it", 4))
        error = self.assertRaises(PayloadError, read_text, "ää", "it", 3)
        self.assertEqual("it has more than 3 bytes", str(error))

    def test_number(self) -> None:
        """A number has 64 bits and no sign; True is not a number."""
        self.assertEqual((1 << 64) - 1, read_number((1 << 64) - 1, "it"))
        for bad in (-1, True, 1.0, "1", None):
            self.assertRaises(PayloadError, read_number, bad, "it")

    def test_octets(self) -> None:
        """Bytes have the length that they must have."""
        self.assertEqual(b"ab", read_bytes(b"ab", "it", 2))
        for bad in (b"a", b"abc", "ab", None):
            error = self.assertRaises(PayloadError, read_bytes, bad, "it", 2)
            self.assertIn("not 2 bytes", str(error))
