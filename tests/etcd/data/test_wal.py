"""Tests of `e2d.etcd.data.wal`."""

from __future__ import annotations

import contextlib
from functools import reduce

from hypothesis import given
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.data.wal import WalError, WalHead, crc32c, newest_log_file, read_head
from tests.etcd import original

LOG = original.log_head(65536)

# The records of a log's start: checksum, whose it is, snapshot at 0.
CHECKSUM = bytes.fromhex("0400000000000084 08041000 00000000")
OWNER = bytes.fromhex(
    "1f00000000000081 0801 10c0aadd9e03 1a15"
    "08e79cc5d5b2e2a99650 10de99d69ee98ba3aeef01 00"
)
SNAPSHOT = bytes.fromhex("0e00000000000082 0805 108ce6dfa60c 1a04 08001000 0000")


class ReadHeadTests(SynchronousTestCase):
    """`read_head`."""

    def refusal(self, block: bytes) -> str:
        """The error for this head."""
        return str(self.assertRaises(WalError, read_head, block))

    def test_real(self) -> None:
        """The log of a member that has served has its ids."""
        self.assertEqual(
            read_head(LOG),
            WalHead(
                member_id=original.MEMBER_ID,
                cluster_id=original.CLUSTER_ID,
                unwritten=False,
            ),
        )

    def test_unwritten(self) -> None:
        """A log with only a head is unwritten."""
        block = (CHECKSUM + OWNER + SNAPSHOT).ljust(4096, b"\0")
        self.assertEqual(
            read_head(block),
            WalHead(
                member_id=original.MEMBER_ID,
                cluster_id=original.CLUSTER_ID,
                unwritten=True,
            ),
        )

    def test_something_after_the_head(self) -> None:
        """Any bytes after the head make the log written."""
        block = (CHECKSUM + OWNER + SNAPSHOT + b"\0" * 100 + b"x").ljust(4096, b"\0")
        self.assertFalse(read_head(block).unwritten)

    def test_later_file(self) -> None:
        """A later file continues the checksum of the one before."""
        start = bytes.fromhex("0400000000000084 08041001 00000000")
        self.assertIn("checksum mismatch at byte 16", self.refusal(start + OWNER))
        owner = bytes.fromhex(
            "1f00000000000081 0801 10add1f4f603 1a15"
            "08e79cc5d5b2e2a99650 10de99d69ee98ba3aeef01 00"
        )
        self.assertEqual(read_head(start + owner).member_id, original.MEMBER_ID)

    def test_empty(self) -> None:
        """An empty file is an error."""
        self.assertIn("no member id", self.refusal(b""))

    def test_zeros(self) -> None:
        """So is a file of zeros."""
        self.assertIn("no member id", self.refusal(b"\0" * 4096))

    def test_damaged_owner(self) -> None:
        """Damaged ids are an error."""
        damaged = bytearray(CHECKSUM + OWNER + SNAPSHOT)
        damaged[34] ^= 1
        self.assertIn("checksum mismatch at byte 16", self.refusal(bytes(damaged)))

    def test_no_checksum_first(self) -> None:
        """A log must start with a checksum."""
        self.assertIn("does not start with a checksum", self.refusal(OWNER))

    @given(
        st.lists(st.tuples(st.integers(0, 300), st.integers(0, 255)), max_size=4),
        st.integers(0, 4096),
    )
    def test_damaged(self, changes: list[tuple[int, int]], size: int) -> None:
        """For any change the only error is WalError."""
        content = bytearray(LOG[:4096])
        for position, byte in changes:
            content[position] = byte
        self.read(bytes(content[:size]))

    @given(st.binary(max_size=100))
    def test_any_bytes(self, block: bytes) -> None:
        """So it is for any other bytes."""
        self.read(block)
        self.read(CHECKSUM + block)

    def read(self, block: bytes) -> None:
        """Read a head; ignore a WalError."""
        with contextlib.suppress(WalError):
            read_head(block)


class NewestFileTests(SynchronousTestCase):
    """`newest_log_file`."""

    def test_newest(self) -> None:
        """The file with the highest sequence number is the newest."""
        names = [
            "0000000000000009-0000000000000100.wal",
            "000000000000000a-0000000000000200.wal",
            "0.tmp",
        ]
        self.assertEqual(
            newest_log_file(names), "000000000000000a-0000000000000200.wal"
        )

    def test_none(self) -> None:
        """Without log files there is none."""
        self.assertIsNone(newest_log_file(["0.tmp"]))

    def test_foreign(self) -> None:
        """A log file with an unknown name is an error."""
        error = self.assertRaises(WalError, newest_log_file, ["a.wal"])
        self.assertIn("a.wal", str(error))


class ChecksumTests(SynchronousTestCase):
    """`crc32c` takes a shortcut over sectors of zeros."""

    def test_zeros(self) -> None:
        """The result is that of one byte at a time."""
        data = bytes(512) + b"some" + bytes(1500) + b"more" + bytes(1024)
        slowly = reduce(crc32c, (bytes([byte]) for byte in data), 7)
        self.assertEqual(crc32c(7, data), slowly)
