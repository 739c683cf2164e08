"""Tests of `e2d.cluster.etcd_keys`."""

from __future__ import annotations

from datetime import UTC, datetime

from attrs import evolve
from hypothesis import example, given, settings
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.etcd_keys import (
    CHANGE,
    JOINING,
    LINEAGE,
    MAX_VALUE_BYTES,
    PREFIX,
    RANGE_END,
    SIZE,
    SNAPSHOT,
    ClusterKeys,
    JoiningRecord,
    LastSnapshot,
    RemovalRequest,
    SizeInForce,
    departed_key,
    encode_change,
    encode_joining,
    encode_lineage,
    encode_removal_request,
    encode_size,
    encode_snapshot,
    leaving_key,
    read_keys,
    removal_request_key,
)
from e2d.model import MemberID, NodeID, mark_cluster

QUICK = settings(deadline=None)  # a busy machine is no failure
HEX = "0123456789abcdef"
WORDS = st.text(st.characters(exclude_categories=("C", "Z")), max_size=40)
HEX_16 = st.text(HEX, min_size=16, max_size=16)
NODE_IDS = HEX_16.map(NodeID)
MEMBER_IDS = st.integers(1, (1 << 64) - 1).map(MemberID)
NAMES = st.one_of(
    st.sampled_from([LINEAGE, SIZE, CHANGE, JOINING, SNAPSHOT]),
    st.sampled_from([b"/.e2d/leaving/", b"/.e2d/asked/", b"/.e2d/departed/"]).flatmap(
        lambda room: st.one_of(st.binary(max_size=20), st.just(b"a1")).map(
            lambda rest: room + rest
        )
    ),
    st.binary(max_size=20).map(lambda rest: PREFIX + rest),
)
VALUES = st.one_of(
    st.binary(max_size=60),
    st.sampled_from(
        [
            b'{"size": 3}',
            b'{"size": 3, "configured": true}',
            b'{"size": 0, "configured": 3}',
            b'{"size": 1e9, "configured": 3}',
            b'{"lineage": "\\ud800"}',
            b'{"lineage": "a\\nb"}',
            b'{"node": 1, "url": []}',
            b'{"replace": 0, "by": null}',
            b"[" * MAX_VALUE_BYTES,
            b"9" * MAX_VALUE_BYTES,
            b"NaN",
            b"[]",
            b"\xff",
        ]
    ),
)


SAVED = (
    b'{"name": "a/b/c-0badf00d", "revision": 10, "seconds": 2, "state": "cafe",'
    b' "stored_bytes": 1626, "taken_at": "2026-01-31T18:00:01+00:00"}'
)
"""The newest snapshot, as the first version wrote it that took any."""


class SnapshotTests(SynchronousTestCase):
    """The record of the newest snapshot."""

    def test_stored(self) -> None:
        """Its form stays."""
        snapshot = LastSnapshot(
            name="a/b/c-0badf00d",
            revision=10,
            taken_at=datetime(2026, 1, 31, 18, 0, 1, tzinfo=UTC),
            stored_bytes=1626,
            state="cafe",
            seconds=2,
        )
        self.assertEqual(read_keys([(SNAPSHOT, SAVED)]).snapshot, snapshot)
        self.assertEqual(encode_snapshot(snapshot), SAVED)

    def test_not_understood(self) -> None:
        """It is taken for none, and another is taken."""
        for value in [b"", b"{}", SAVED[:-1], SAVED.replace(b"+00:00", b"")]:
            self.assertIsNone(read_keys([(SNAPSHOT, value)]).snapshot)


class KeysTests(SynchronousTestCase):
    """What a cluster keeps of itself."""

    def test_their_room(self) -> None:
        """One range; nothing in it that a restore must clear."""
        self.assertEqual((PREFIX, RANGE_END), (b"/.e2d/", b"/.e2d0"))
        for key in (LINEAGE, SIZE, CHANGE, JOINING, leaving_key(MemberID(1))):
            self.assertTrue(PREFIX <= key < RANGE_END, key)

    def test_their_names(self) -> None:
        """They stay: nodes of other versions read them, too."""
        self.assertEqual(LINEAGE, b"/.e2d/lineage")
        self.assertEqual(SIZE, b"/.e2d/size")
        self.assertEqual(CHANGE, b"/.e2d/change")
        self.assertEqual(JOINING, b"/.e2d/joining")
        self.assertEqual(leaving_key(MemberID(0xA1)), b"/.e2d/leaving/a1")
        self.assertEqual(removal_request_key(MemberID(0xA1)), b"/.e2d/asked/a1")
        self.assertEqual(departed_key(NodeID("00aa")), b"/.e2d/departed/00aa")

    def test_their_values(self) -> None:
        """And so does what is in them."""
        self.assertEqual(encode_lineage("11ea"), b'{"lineage": "11ea"}')
        self.assertEqual(
            encode_size(SizeInForce(size=3, configured=5)),
            b'{"configured": 5, "size": 3}',
        )
        self.assertEqual(
            encode_joining(JoiningRecord(node_id=NodeID("0a"), peer_url="http://a")),
            b'{"given_up": false, "node": "0a", "url": "http://a", "vain": 0}',
        )
        self.assertEqual(
            encode_change(NodeID("0a"), "remove a3"),
            b'{"node": "0a", "step": "remove a3"}',
        )
        self.assertEqual(
            encode_removal_request(RemovalRequest(replace=True, by="uid 0")),
            b'{"by": "uid 0", "replace": true}',
        )

    def test_nothing(self) -> None:
        """A cluster of which nobody has written anything down."""
        self.assertEqual(read_keys([]), ClusterKeys())

    @QUICK
    @given(
        HEX_16,
        st.integers(1, 9),
        st.integers(1, 9),
        st.frozensets(MEMBER_IDS, max_size=9),
    )
    def test_lineage_and_size_read_back(
        self, lineage: str, size: int, configured: int, leaving: frozenset[MemberID]
    ) -> None:
        """What was written is read."""
        in_force = SizeInForce(size=size, configured=configured, leaving=leaving)
        self.assertEqual(
            read_keys(
                [(LINEAGE, encode_lineage(lineage)), (SIZE, encode_size(in_force))]
            ),
            ClusterKeys(lineage=lineage, size=in_force),
        )

    @QUICK
    @given(NODE_IDS, WORDS, st.integers(0, 64), st.booleans())
    def test_joining_and_change_read_back(
        self, node_id: NodeID, word: str, vain: int, given_up: bool
    ) -> None:
        """For whom, and where, and how often in vain; who changes what."""
        joining = JoiningRecord(
            node_id=node_id, peer_url=word, untaken_seats=vain, given_up=given_up
        )
        keys = read_keys(
            [
                (JOINING, encode_joining(joining)),
                (CHANGE, encode_change(node_id, "remove a3")),
            ]
        )
        change = f'the key /.e2d/change says "node {node_id}: remove a3"'
        self.assertEqual(keys, ClusterKeys(joining=joining, change=change))

    @QUICK
    @given(
        MEMBER_IDS, NODE_IDS, st.booleans(), st.integers(0, 2**32).map("uid {}".format)
    )
    def test_those_of_members_read_back(
        self, member_id: MemberID, node_id: NodeID, replace: bool, by: str
    ) -> None:
        """Clean stops and wishes of people."""
        asked = RemovalRequest(replace=replace, by=by)
        keys = read_keys(
            [
                (leaving_key(member_id), b"{}"),
                (removal_request_key(member_id), encode_removal_request(asked)),
                (departed_key(node_id), b"{}"),
            ]
        )
        self.assertEqual(
            keys,
            ClusterKeys(
                leaving=frozenset([member_id]),
                removal_requests={member_id: asked},
                departed=frozenset([node_id]),
            ),
        )

    @QUICK
    @given(st.lists(st.tuples(NAMES, VALUES)))
    @example([(LINEAGE, b'{"lineage": "\\ud800"}')])
    def test_anything_is_read(self, pairs: list[tuple[bytes, bytes]]) -> None:
        """Whoever may write to etcd may write anything there: it breaks nothing."""
        keys = read_keys(pairs)
        if keys.size is not None:
            self.assertIn(keys.size.size, range(1, 10))
        if keys.lineage is not None:
            mark_cluster("", keys.lineage)
        for word in (keys.change, keys.lineage):
            self.assertTrue(word is None or word.isprintable())
        there = {key for key, _ in pairs}
        unclear = {SIZE} if SIZE in there and keys.size is None else set()
        self.assertEqual(keys.unusable, unclear)


class UnclearTests(SynchronousTestCase):
    """Note [Keys of the cluster]: what cannot be read keeps from doing."""

    def test_a_size(self) -> None:
        """None is in force that cannot be understood."""
        for value in (
            b"",
            b"3",
            b"[3]",
            b'{"size": 3}',
            b'{"configured": 3}',
            b'{"size": "3", "configured": 3}',
            b'{"size": true, "configured": 3}',
            b'{"size": 0, "configured": 3}',
            b'{"size": 10, "configured": 3}',
            b'{"size": 3, "configured": 3.5}',
            b'{"size": 3, "configured": 1%s}' % (b"0" * 500),
        ):
            keys = read_keys([(SIZE, value)])
            self.assertIsNone(keys.size, value)
            self.assertEqual(keys.unusable, {SIZE}, value)

    def test_a_lineage(self) -> None:
        """None that no disk could keep, so that nobody could join."""
        for value in (
            b"",
            b"{}",
            b'{"lineage": 3}',
            b'{"lineage": "production"}',
            b'{"lineage": "11ea9e000000000"}',
            b'{"lineage": "11ea9e00000000000"}',
            b'{"lineage": "11EA9E0000000000"}',
            b'{"lineage": "11ea9e000000000\n"}',
        ):
            keys = read_keys([(LINEAGE, value), (SIZE, b"")])
            self.assertIsNone(keys.lineage, value)
            self.assertEqual(keys.unusable, {SIZE}, value)

    def test_what_is_not_there(self) -> None:
        """It is not unclear."""
        keys = read_keys([(LINEAGE, encode_lineage("11ea9e0000000000"))])
        self.assertEqual((keys.size, keys.unusable), (None, frozenset()))

    def test_sizes_at_the_edge(self) -> None:
        """One to nine."""
        for size in (1, 9):
            in_force = SizeInForce(size=size, configured=3)
            self.assertEqual(read_keys([(SIZE, encode_size(in_force))]).size, in_force)

    def test_who_goes_is_not_understood(self) -> None:
        """Then nobody was chosen, and the size counts all the same."""
        for leaving in (b"7", b'"a1"', b'[7, "x", "0", "A1", {}, "\\ud800"]'):
            value = b'{"size": 3, "configured": 5, "leaving": %s}' % leaving
            self.assertEqual(
                read_keys([(SIZE, value)]).size, SizeInForce(size=3, configured=5)
            )

    def test_a_change(self) -> None:
        """A change that is not understood is one that is under way."""
        self.assertIn("unknown", read_keys([(CHANGE, b"?")]).change or "")

    def test_a_wish(self) -> None:
        """What is not understood removes nobody before another is there."""
        for value in (b"", b"{}", b'{"replace": 0}', b'{"replace": "no"}'):
            self.assertEqual(
                read_keys([(removal_request_key(MemberID(1)), value)]).removal_requests,
                {MemberID(1): RemovalRequest(replace=True, by="somebody")},
            )

    def test_a_joining(self) -> None:
        """For nobody, then."""
        for value in (b'{"node": "a"}', b'{"url": "a"}', b'{"node": 1, "url": "a"}'):
            self.assertIsNone(read_keys([(JOINING, value)]).joining)

    def test_a_value_that_is_too_long(self) -> None:
        """Memory and time are bounded."""
        empty = JoiningRecord(node_id=NodeID("a"), peer_url="")
        room = MAX_VALUE_BYTES - len(encode_joining(empty))
        fits = encode_joining(evolve(empty, peer_url="x" * room))
        self.assertIsNotNone(read_keys([(JOINING, fits)]).joining)
        over = encode_joining(evolve(empty, peer_url="x" * (room + 1)))
        self.assertIsNone(read_keys([(JOINING, over)]).joining)

    def test_a_word_that_cannot_be_told(self) -> None:
        """What is not text, or would break a line of a log, is nothing."""
        for value in (b'{"lineage": "\\ud800"}', b'{"lineage": "a\\nb"}'):
            self.assertIsNone(read_keys([(LINEAGE, value)]).lineage)

    def test_members_that_cannot_be(self) -> None:
        """Zero is no member, and an id has 64 bits."""
        for room in (b"/.e2d/leaving/", b"/.e2d/asked/"):
            for word in (b"", b"0", b"-1", b"xyz", b"1" + b"0" * 16, b"\xff"):
                keys = read_keys([(room + word, b"{}")])
                self.assertEqual(keys, ClusterKeys(), room + word)
        for word in (b"00a1", b"A1", b"0xa1", b" a1", b"a_1"):
            # Nobody could clear it by the name that it should have.
            keys = read_keys([(b"/.e2d/asked/" + word, b"{}")])
            self.assertEqual(keys, ClusterKeys(), word)
        last = read_keys([(b"/.e2d/leaving/" + b"f" * 16, b"")])
        self.assertEqual(last.leaving, {MemberID((1 << 64) - 1)})
