"""Reading all keys in small requests."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import nullcontext
from random import Random
from typing import cast
from uuid import UUID

from hypothesis import given, settings
from hypothesis import strategies as st

from twisted.internet.defer import CancelledError
from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.maintenance.prefixes import PrefixCounter, Usage
from e2d.etcd import key_scan
from e2d.etcd.key_scan import RETRIES, RETRY_SECONDS, KeyScan, count_keys
from e2d.interfaces import EtcdUnavailable, IEtcdClient
from tests.etcd.key_index import Index
from tests.options import examples, slow

MANY = 60_000
LARGE = bytes(1_500_000)


class ScanTests(SynchronousTestCase):
    """`KeyScan` and `count_keys`."""

    def read(self, index: Index, prefix: bytes = b"") -> list[bytes]:
        """The keys that a scan returns."""
        scan = index.scan(prefix)
        keys: list[bytes] = []
        while page := self.successResultOf(scan.next_page()):
            keys += [each.key for each in page.items]
        return keys

    def assert_cheap(self, keys: Iterable[bytes]) -> None:
        """All keys are read, in few requests, of which only a few count many keys."""
        index = Index(keys)
        self.assertEqual(self.read(index), index.keys)
        self.assertLess(len(index.walked), 2 * MANY / key_scan.PAGE_KEYS)
        self.assertLess(sum(each > 10_000 for each in index.walked), 25)

    @settings(max_examples=examples(30))
    @given(
        st.sets(
            st.tuples(
                st.sampled_from([b"", b"\xff", b"a" * 511, b"a" * 600]),
                st.lists(st.sampled_from(b"\0\1a\xfe\xff"), min_size=1, max_size=4),
            ).map(lambda parts: parts[0] + bytes(parts[1])),
            max_size=40,
        ),
        st.sampled_from([b"", b"\0", b"a", b"a\xff", b"\xff", b"a" * 600]),
    )
    def test_each_key_once(self, keys: set[bytes], prefix: bytes) -> None:
        """However the ranges are narrowed, each key of the prefix is read once."""
        crowd = {b"%s%04d" % (key, n) for key in sorted(keys)[:1] for n in range(4100)}
        keys |= crowd
        found = self.read(Index(keys), prefix)
        self.assertEqual(found, sorted(key for key in keys if key.startswith(prefix)))

    @slow
    def test_numbered_keys(self) -> None:
        """The rest of the keys is not counted for each page."""
        self.assert_cheap(b"key%d" % number for number in range(MANY))

    @slow
    def test_uuids(self) -> None:
        """Nor with random names."""
        bits = Random(1).getrandbits
        self.assert_cheap(
            f"/jobs/{UUID(int=bits(128))}/a".encode() for _ in range(MANY)
        )

    @slow
    def test_dense_groups(self) -> None:
        """Nor with wide gaps between groups of keys that differ only at their ends."""
        self.assert_cheap(
            b"/registry/%c/%s%05d" % (97 + number % 10, b"x" * 60, number)
            for number in range(MANY)
        )

    def test_large_values_after_small_ones(self) -> None:
        """One page at most is large, and even that one fits into a gRPC message."""
        keys = [b"%04d" % number for number in range(2000)]
        index = Index(keys, lambda key: LARGE if key >= b"1000" else b"")
        self.assertEqual(self.read(index), keys)
        *_, second, largest = sorted(index.loaded)
        self.assertLessEqual(largest, 48_000_000)
        self.assertLessEqual(second, key_scan.PAGE_BYTES)

    def test_large_pages_end_at_large_values(self) -> None:
        """One is refused, and then they are small."""
        keys = [b"%04d" % number for number in range(1200)]
        index = Index(keys, lambda key: LARGE if key >= b"0902" else b"")
        scan = KeyScan(index.clock, cast("IEtcdClient", index), b"", None, 500)
        while self.successResultOf(scan.next_page()) is not None:
            continue
        self.assertEqual(sum(each > 64 << 20 for each in index.loaded), 1)

    def test_values_above_default_limit(self) -> None:
        """A page that gRPC refuses is read in smaller ones."""
        keys, huge = [b"%02d" % number for number in range(50)], bytes(10_000_000)
        index = Index(keys, lambda key: huge if key >= b"10" else b"")
        self.assertEqual(self.read(index), keys)

    def test_new_keys(self) -> None:
        """Keys of the last tenth of the revisions are new."""
        index = Index(b"%03d" % number for number in range(100))
        counted = self.successResultOf(
            count_keys(
                index.scan(),
                PrefixCounter(b"", 1),
                lambda _: nullcontext(lambda _: None),
            )
        )
        self.assertEqual((counted.revision, counted.new_after), (100, 90))
        self.assertEqual(counted.top.total, Usage(100, 300, 10, 30))

    def test_down_from_the_start(self) -> None:
        """A member that is down is reported at once."""
        index = Index([b"a"])
        index.down = True
        self.failureResultOf(index.scan().next_page(), EtcdUnavailable)

    def test_waits_for_member(self) -> None:
        """The scan goes on after a defragmentation."""
        index = Index([b"a", b"b", b"c"])
        counting = index.count_and_fail()
        index.clock.pump([RETRY_SECONDS] * (RETRIES - 1))
        index.down = False
        index.clock.advance(RETRY_SECONDS)
        self.assertEqual(self.successResultOf(counting).top.total.keys, 3)

    def test_gives_up(self) -> None:
        """It does not wait for ever."""
        index = Index([b"a", b"b", b"c"])
        counting = index.count_and_fail()
        index.clock.pump([RETRY_SECONDS] * RETRIES)
        self.failureResultOf(counting, EtcdUnavailable)

    def test_cancel(self) -> None:
        """A scan that is cancelled sends no further request."""
        index = Index([b"a", b"b", b"c"])
        counting = index.count_and_fail()
        counting.cancel()
        self.failureResultOf(counting, CancelledError)
        self.assertEqual(index.clock.getDelayedCalls(), [])
