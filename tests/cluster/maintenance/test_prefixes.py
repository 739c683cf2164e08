"""Counting keys by prefix, and writing them as text."""

from __future__ import annotations

import tracemalloc
from collections import Counter
from collections.abc import Mapping

from hypothesis import given
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.maintenance.prefixes import (
    MAX_LISTED_PREFIXES,
    PrefixCounter,
    RecentWrites,
    Top,
    Usage,
    Writes,
    escape_key,
    unescape_key,
)
from tests.options import slow


def top_of(
    values: Mapping[bytes, int], prefix: bytes = b"", depth: int | None = None
) -> Top:
    """The result for keys with values of these sizes, none of which is new."""
    counter = PrefixCounter(prefix, depth)
    for key in sorted(values):
        counter.add(key, values[key], new=False)
    return counter.top()


def names(top: Top) -> list[bytes]:
    """The prefixes, the largest first."""
    return [name for name, _ in top.largest]


def many(pattern: bytes, count: int) -> dict[bytes, int]:
    """Numbered keys with values of 100 bytes."""
    return {pattern % number: 100 for number in range(count)}


class WritesTests(SynchronousTestCase):
    """`PrefixCounter` with recent writes."""

    def top(self, written: dict[bytes, Writes], scale: float = 1) -> Top:
        """The result for 1,000 bytes below ``/b/`` and 100 below ``/c/``."""
        recent = RecentWrites(
            by_key=written, revisions=1, kept_revisions=1, scale=scale
        )
        counter = PrefixCounter(b"", None, recent)
        counter.add(b"/b/1", 496, new=False)
        counter.add(b"/b/2", 496, new=False)
        counter.add(b"/c/1", 96, new=False)
        return counter.top()

    def test_rewritten(self) -> None:
        """A small key that is written often comes first."""
        top = self.top({b"/c/1": Writes(50, 5000)})
        self.assertEqual(top.largest[0], (b"/c/", Usage(1, 100, 0, 0, 50, 5000)))

    def test_deleted(self) -> None:
        """Keys that no longer exist count, before and after the others."""
        top = self.top({b"/a/1": Writes(2, 900), b"/d/1": Writes(2, 800)})
        self.assertEqual(names(top), [b"/b/", b"/a/", b"/d/", b"/c/"])
        self.assertEqual(top.total, Usage(3, 1100, 0, 0, 4, 1700))

    def test_sample(self) -> None:
        """A sample stands for the whole history in the order, but not in the sums."""
        written = {b"/c/1": Writes(5, 500)}
        self.assertEqual(names(self.top(written)), [b"/b/", b"/c/"])
        name, usage = self.top(written, scale=10).largest[0]
        self.assertEqual((name, usage.written_bytes), (b"/c/", 500))

    def test_depth(self) -> None:
        """A prefix with most of the writes is split."""
        top = self.top({b"/d/x/1": Writes(9, 9000), b"/d/y/1": Writes(1, 10)})
        self.assertEqual(names(top)[0], b"/d/x/")


class CountingTests(SynchronousTestCase):
    """`PrefixCounter`."""

    def test_sums(self) -> None:
        """A prefix has the bytes of its keys and values, and the new ones apart."""
        counter = PrefixCounter(b"", 1)
        counter.add(b"/a/1", 6, new=False)
        counter.add(b"/a/2", 16, new=True)
        counter.add(b"plain", 95, new=False)
        self.assertEqual(
            counter.top().largest,
            ((b"plain", Usage(1, 100, 0, 0)), (b"/a/", Usage(2, 30, 1, 20))),
        )

    def test_flat_prefix(self) -> None:
        """The largest is not split into single keys because a smaller one has parts."""
        values = many(b"/fill/%d", 80) | many(b"/good/a/%d", 20)
        self.assertEqual(names(top_of(values)), [b"/fill/", b"/good/"])

    def test_depth_counts_from_prefix(self) -> None:
        """It makes no difference whether the prefix ends with its slash."""
        values = {b"/r/pods/x/1": 9, b"/r/jobs/y/1": 1}
        self.assertEqual(names(top_of(values, b"/r", 1)), [b"/r/pods/", b"/r/jobs/"])
        self.assertEqual(names(top_of(values, b"/r/", 1)), [b"/r/pods/", b"/r/jobs/"])
        self.assertEqual(names(top_of(values, b"/r/", 2))[0], b"/r/pods/x/")

    @given(st.sets(st.text("/.0a", min_size=1, max_size=6), max_size=60))
    def test_exact(self, keys: set[str]) -> None:
        """The figures are those of a count that keeps all prefixes."""
        sizes: Counter[str] = Counter()
        for key in keys:
            sizes[key[0] + "".join(key[1:].partition("/")[:2])] += len(key)
        top = top_of({key.encode(): 0 for key in keys}, depth=1)
        expected = sorted(sizes.items(), key=lambda each: (-each[1], each[0]))
        found = [(name.decode(), usage.size_bytes) for name, usage in top.largest]
        self.assertEqual(found, expected[:MAX_LISTED_PREFIXES])
        self.assertEqual(top.prefixes, len(sizes))
        self.assertEqual(
            top.others.size_bytes, sum(n for _, n in expected[MAX_LISTED_PREFIXES:])
        )

    @slow
    def test_memory(self) -> None:
        """Memory does not grow with the number of prefixes."""
        counter = PrefixCounter(b"", None)
        tracemalloc.start()
        self.addCleanup(tracemalloc.stop)
        for number in range(5000):
            counter.add(b"%036d" % number, number, new=False)
        self.assertLess(tracemalloc.get_traced_memory()[1], 100_000)
        self.assertEqual(counter.top().prefixes, 5000)

    def test_long_key(self) -> None:
        """A long key is cut to a prefix of it, below which one can look further."""
        values = {b"k" * 100_000: 0}
        self.assertEqual(names(top_of(values)), [b"k" * 128])
        self.assertEqual(names(top_of(values, b"k" * 128)), [b"k" * 256])

    def test_splits_dominant_prefix(self) -> None:
        """Without a depth, Kubernetes' keys are not shown as /registry/ alone."""
        values = many(b"/registry/pods/a/%d", 40) | many(b"/registry/jobs/a/%d", 30)
        top = top_of(values | many(b"/registry/events/a/%d", 30))
        self.assertEqual((top.depth, names(top)[0]), (2, b"/registry/pods/"))

    def test_does_not_split_into_crumbs(self) -> None:
        """A prefix is not split into single keys, or into many small prefixes."""
        self.assertEqual(names(top_of(many(b"/blobs/%d", 5))), [b"/blobs/"])
        self.assertEqual(names(top_of(many(b"/jobs/%d/state", 100))), [b"/jobs/"])


class EscapingTests(SynchronousTestCase):
    """`escape_key` and `unescape_key`."""

    @given(st.binary())
    def test_round_trip(self, key: bytes) -> None:
        """Any key becomes one word of printable ASCII, and comes back."""
        self.assertRegex(escape_key(key), r"\A[!-~]*\Z")
        self.assertEqual(unescape_key(escape_key(key).encode()), key)

    def test_escapes(self) -> None:
        """Control sequences, bidi characters and invalid UTF-8 are escaped."""
        key = b"/a\x1b[2J" + "\u202e".encode() + b"\xff\\x41"
        self.assertEqual(escape_key(key), r"/a\x1b[2J\xe2\x80\xae\xff\x5cx41")

    def test_bad_escape(self) -> None:
        """A backslash that begins no escape is refused."""
        self.assertRaises(ValueError, unescape_key, rb"a\n")
        self.assertRaises(ValueError, unescape_key, rb"a\x4")
