"""Tests of `e2d.archive.rows`."""

from contextlib import suppress as ignoring

from etcd3.etcdrpc import kv_pb2
from hypothesis import example, given
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.bbolt.reader import BboltError
from e2d.archive.rows import Selection, lease_row, split_row, ttl_in

NUMBER = st.integers(0, (1 << 63) - 1)
BYTES = st.binary(max_size=300) | st.sampled_from([b"\x10\x01", b"\x2a\x00", b"\x30"])
ITEMS = st.builds(
    kv_pb2.KeyValue,
    key=BYTES.filter(len),
    value=BYTES,
    create_revision=NUMBER,
    mod_revision=NUMBER,
    version=NUMBER,
    lease=st.integers(-(1 << 63), (1 << 63) - 1),
)


class SplitTests(SynchronousTestCase):
    """`split_row`."""

    @given(ITEMS)
    @example(kv_pb2.KeyValue(key=b"deleted"))
    @example(kv_pb2.KeyValue(key=bytes(128), value=bytes(20_000), lease=-1))
    def test_as_protobuf(self, item) -> None:
        """It reads what protobuf has written."""
        row = item.SerializeToString()
        self.assertEqual(split_row(row), (item.key, item.value, item.lease))

    def test_huge_key_size(self) -> None:
        """A size beyond any offset is damage like any other."""
        self.assertRaises(BboltError, split_row, b"\n" + b"\xff" * 9 + b"\x01")

    @given(ITEMS, st.integers(0, 40), st.integers(0, 40), BYTES)
    def test_any_bytes(self, item, start, end, other) -> None:
        """Damage raises nothing but `BboltError`."""
        row = item.SerializeToString()
        for each in (other, row[:start] + other + row[end:], row[:-end]):
            with ignoring(BboltError):
                key, value, lease = split_row(each)
                self.assertTrue(key in each and value in each)
                self.assertTrue(-(1 << 63) <= lease < 1 << 63)

    def test_damaged(self) -> None:
        """A row that is cut or goes on is refused, as is a lease beyond 64 bits."""
        row = kv_pb2.KeyValue(key=b"key", value=b"value").SerializeToString()
        lease = b"\x30" + b"\xff" * 9 + b"\x02"
        for each in (b"", row[:3], row[:-1], row + b"x", row + b"\x30", row + lease):
            self.assertRaises(BboltError, split_row, each)


class SelectionTests(SynchronousTestCase):
    """`Selection`."""

    def test_has(self) -> None:
        """A key is only itself; a prefix is also the longer keys."""
        keys = [b"a", b"ab", b"ab\0", b"cab"]
        one, prefix = (
            Selection(b"ab", is_prefix=False),
            Selection(b"ab", is_prefix=True),
        )
        self.assertEqual([*filter(one.has, keys)], [b"ab"])
        self.assertEqual([*filter(prefix.has, keys)], [b"ab", b"ab\0"])


class LeaseTests(SynchronousTestCase):
    """`lease_row` and `ttl_in`."""

    def test_checkpoint(self) -> None:
        """The time that was left at a checkpoint is not the TTL."""
        self.assertEqual(ttl_in(lease_row(-(1 << 60), 300)[1] + b"\x18\x05"), 300)
