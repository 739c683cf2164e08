"""Tests of `e2d.gossip.codec.metadata`."""

from __future__ import annotations

from attrs import evolve, fields
from hypothesis import given, settings
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.gossip.codec.arrays import pack
from e2d.gossip.codec.errors import MetadataTooLong, PayloadError
from e2d.gossip.codec.metadata import (
    MAX_METADATA_BYTES,
    check_length,
    decode_inner_meta,
    decode_meta,
    encode_inner_meta,
    encode_meta,
)
from e2d.model import NodeMeta, NodeStatus
from tests.gossip.samples import META, NEWBORN, metas
from tests.options import examples, slow

_GOLDEN = (
    "9c01"
    "a26e31"
    "b568747470733a2f2f31302e302e302e313a32333739"
    "b568747470733a2f2f31302e302e302e313a32333830"
    "02"
    "c40800112233445566ff"
    "a5312e302e30"
    "93030510"
    "c40816477688c0e00699"
    "c4082804bad6fe94a55f"
    "cfef5d7f3a0f6d4cbe"
    "cf502d1c5a97d7ba5f"
)
_GOLDEN_NEWBORN = (
    "9c01"
    "a26e31"
    "b568747470733a2f2f31302e302e302e313a32333739"
    "b568747470733a2f2f31302e302e302e313a32333830"
    "01"
    "c40800112233445566ff"
    "a5312e302e30"
    "c0"
    "c40816477688c0e00699"
    "c0c0c0"
)


class FormatTests(SynchronousTestCase):
    """The format, which cannot change without a new number."""

    def test_golden(self) -> None:
        """These are the bytes in every version of format 1."""
        self.assertEqual(_GOLDEN, encode_meta(META).hex())
        self.assertEqual(META, decode_meta(bytes.fromhex(_GOLDEN)))

    def test_golden_newborn(self) -> None:
        """The same for a new node, which knows only itself."""
        self.assertEqual(_GOLDEN_NEWBORN, encode_meta(NEWBORN).hex())
        self.assertEqual(NEWBORN, decode_meta(bytes.fromhex(_GOLDEN_NEWBORN)))

    def test_statuses(self) -> None:
        """Each status keeps its number."""
        numbers = {
            status: encode_meta(evolve(NEWBORN, status=status))[49]
            for status in (None, *NodeStatus)
        }
        self.assertEqual(
            {
                None: 0,
                NodeStatus.PENDING: 1,
                NodeStatus.RUNNING: 2,
                NodeStatus.STOPPING: 3,
                NodeStatus.FAILED: 4,
                NodeStatus.LEARNING: 5,
            },
            numbers,
        )

    def test_newer_version(self) -> None:
        """Values that a newer version added are ignored, and its new status is None."""
        newer = bytearray.fromhex(_GOLDEN_NEWBORN)
        newer[0] = 0x9E
        newer[49] = 9
        newer += bytes.fromhex("81a16101a178")
        self.assertEqual(evolve(NEWBORN, status=None), decode_meta(bytes(newer)))

    def test_other_format(self) -> None:
        """Another format is recognised as one."""
        other = bytes.fromhex(_GOLDEN.replace("9c01", "9c02"))
        self.assertRaisesRegex(PayloadError, "in format 2", decode_meta, other)

    def test_nothing_that_moves(self) -> None:
        """There is no revision, size or time in it: each change goes to all nodes."""
        self.assertEqual(
            [
                "name",
                "client_url",
                "peer_url",
                "status",
                "node_id",
                "e2d_version",
                "etcd_version",
                "cluster",
                "data",
            ],
            [field.name for field in fields(NodeMeta)],
        )

    @slow
    @settings(max_examples=examples(300))
    @given(metas())
    def test_round_trip(self, meta: NodeMeta) -> None:
        """Decoding gives the same metadata, whole or inside an original's."""
        self.assertEqual(meta, decode_meta(encode_meta(meta)))
        inner = decode_inner_meta(
            encode_inner_meta(meta),
            name=meta.name,
            client_url=meta.client_url,
            peer_url=meta.peer_url,
        )
        self.assertEqual(meta, inner)


class RefusalTests(SynchronousTestCase):
    """Invalid metadata."""

    def refused(self, position: int, value: object) -> str:
        """The reason for refusing metadata with another value somewhere."""
        values: list[object] = [
            "n1",
            "http://a:1",
            "http://a:2",
            2,
            bytes(8),
            "1.0",
            [3, 5, 16],
            bytes(8),
            bytes(8),
            7,
            9,
        ]
        decode_meta(pack(values))
        values[position] = value
        error = self.assertRaises(PayloadError, decode_meta, pack(values))
        return str(error)

    def test_values(self) -> None:
        """Each value is checked, and the reason names it."""
        for position, value, reason in (
            (0, "", "name .* text"),
            (1, "a:1", "client URL is not a URL"),
            (2, None, "peer URL .* text"),
            (3, "", "status .* number"),
            (4, bytes(7), "node id .* 8 bytes"),
            (5, "1\n", "version of e2d .* text"),
            (6, [3, 5], "version of etcd .* three"),
            (6, [3, 5, "16"], "version of etcd .* 64-bit"),
            (7, None, "cluster.* 8 bytes"),
            (8, b"x", "lineage.* 8 bytes"),
        ):
            self.assertRegex(self.refused(position, value), reason)

    def test_half_of_the_data(self) -> None:
        """A cluster id without a member id, or 0 for one, is no summary of data."""
        reason = "the data's cluster id or member id is missing"
        self.assertEqual(reason, self.refused(9, None))
        self.assertEqual(reason, self.refused(10, None))
        self.assertEqual(reason, self.refused(10, 0))

    @settings(max_examples=examples(500))
    @given(st.data())
    def test_any_bytes(self, data: st.DataObject) -> None:
        """Any bytes, and any damage to real ones, end in the one error there is."""
        damaged = bytearray.fromhex(_GOLDEN)
        position = data.draw(st.integers(0, len(damaged) - 1))
        damaged[position:] = data.draw(st.binary(max_size=40))
        for anything in (bytes(damaged), data.draw(st.binary(max_size=600))):
            try:
                decode_meta(anything)
            except PayloadError:
                continue


class LengthTests(SynchronousTestCase):
    """Whether metadata fits into gossip."""

    def test_fits(self) -> None:
        """512 bytes fit, one more does not."""
        meta = evolve(META, client_url="https://" + "a" * 415)
        check_length(encode_meta(meta), meta)
        self.assertEqual(MAX_METADATA_BYTES, len(encode_meta(meta)))
        longer = evolve(meta, name=meta.name + "x")
        self.assertRaises(MetadataTooLong, check_length, encode_meta(longer), longer)

    def refused(self, **changes: str) -> str:
        """The error for metadata that is too long."""
        meta = evolve(META, **changes)
        error = self.assertRaises(
            MetadataTooLong, check_length, encode_meta(meta), meta
        )
        return str(error)

    def test_long_urls(self) -> None:
        """The error names the longest URL, by how much, and the key that mends it."""
        self.assertRegex(
            self.refused(
                client_url=f"https://{'a' * 250}:2379",
                peer_url=f"https://{'b' * 200}.com:2380",
            ),
            "549 bytes.* 512.*client URL.* 263 .*clientAddr.* 37 bytes",
        )
        self.assertIn(
            "the peer URL takes 508 of them; advertise a shorter host in `peerAddr`",
            self.refused(peer_url="https://" + "b" * 500),
        )

    def test_long_name(self) -> None:
        """The length of a name is counted in bytes, not in characters."""
        self.assertIn(
            "its name takes 600 of them; set a shorter `overrideName`",
            self.refused(name="ä" * 300, client_url=f"https://{'a' * 400}"),
        )
