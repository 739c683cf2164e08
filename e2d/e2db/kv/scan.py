"""
Reads ranges of keys page by page, upwards or downwards, at a transaction's revision.

Each request covers only a window of the keys; see Note [Small ranges].

Note [Descending scans]
-----------------------
To sort a range, etcd loads all its values, whatever the limit (see the package
``server/etcdserver/txn``). To count a range it only walks its index. So a scan
downwards splits a large range by counting, until the top part is small enough to sort.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from itertools import accumulate, islice

from e2d.e2db.errors import TooLarge
from e2d.e2db.kv.ranges import (
    END,
    Range,
    Ranges,
    complement,
    contains,
    intersection,
    request_for,
)
from e2d.e2db.kv.stm import STM, Entry
from e2d.rpc.methods import Reply
from e2d.rpc.windows import RANGE_KEYS, Window

FIRST_PAGE_KEYS = 128

_PAGE_BYTES = 2 * 1024 * 1024
_MAX_PAGE_KEYS = 10_000
_PAGE_GROWTH_FACTOR = 8
"""The factor by which the pages of a scan grow, up to their limits."""

_PAGES_IN_WINDOW = 4
"""How many pages of keys etcd may count for one, if that is over `RANGE_KEYS`."""

_MAX_SORTED_KEYS = 1000


class Scan:
    """
    Reads ranges of etcd keys page by page within a transaction. The results include the
    uncommitted writes that the transaction had made when the scan began.

    :param wanted: how many keys may be enough. Pages then only double what was read.
    :param writes: an earlier copy of the transaction's writes, to use instead.
    :param window: that of an earlier scan, which ended where this one begins.
    :ivar max_page: the most keys that the pages grow to.
    :ivar counted: the most keys that etcd has counted for one call.
    """

    def __init__(
        self,
        stm: STM,
        ranges: Ranges,
        wanted: int | None = None,
        writes: Mapping[bytes, Entry | None] | None = None,
        window: Window | None = None,
    ) -> None:
        self.max_page = _MAX_PAGE_KEYS
        self.counted = 0
        self._window = window or Window()
        self._stm = stm
        self._ranges = ranges
        self._ahead: Sequence[Entry] = ()
        self._left = deque(ranges)
        self._wanted = wanted or _MAX_PAGE_KEYS
        self._keys_read = 0
        self._size = min(self._wanted, FIRST_PAGE_KEYS)
        self._width = stm.client.settings.max_txn_ops
        self._writes = stm.writes.copy() if writes is None else writes

    @property
    def done(self) -> bool:
        """Whether the scan has read all of its key ranges."""
        return not self._left and not self._ahead

    async def look_ahead(self) -> Sequence[Entry]:
        """Read the first page now, and keep it for `next_page`."""
        if not self.done:
            self._ahead = await self.next_page()
        return self._ahead

    async def next_page(self) -> Sequence[Entry]:
        """Read the scan's next page of keys and values, which may be empty."""
        if self._ahead:
            ahead, self._ahead = self._ahead, ()
            return ahead
        before = self._unread()
        page = await self._read_what_fits()
        self._keys_read += len(page)
        if self._left and page:
            mean = sum(len(entry.key) + len(entry.value) for entry in page) // len(page)
            self._size = max(
                1,
                min(
                    self._size * _PAGE_GROWTH_FACTOR,
                    _PAGE_BYTES // mean,
                    max(self._wanted, self._keys_read, FIRST_PAGE_KEYS),
                    self.max_page,
                    _MAX_PAGE_KEYS,
                ),
            )
        if not self._writes:
            return page
        scanned = intersection(self.scanned(), before)
        own = [
            entry
            for key, entry in self._writes.items()
            if entry is not None and contains(scanned, key)
        ]
        return self._in_order(
            own + [entry for entry in page if entry.key not in self._writes]
        )

    def _unread(self) -> Ranges:
        return [(self._left[0][0], self._left[-1][1])] if self._left else []

    def scanned(self) -> Ranges:
        """The key ranges that this scan has read so far."""
        return intersection(self._ranges, complement(self._unread()))

    def _in_order(self, entries: list[Entry]) -> list[Entry]:
        return sorted(entries, key=lambda entry: entry.key)

    async def _read_what_fits(self) -> Sequence[Entry]:
        while True:
            try:
                return await self._read()
            except TooLarge:
                if self._size == 1:
                    raise
                self._size = max(1, self._size // _PAGE_GROWTH_FACTOR)

    async def _read(self) -> Sequence[Entry]:
        """
        Read the scan's next key ranges from etcd in one call, and return their entries.

        If etcd returns only part of a range, the entries end there, and the rest is
        left for the next call.
        """
        start = self._left[0][0]
        ranges = self._next(self._left, (start, self._window.end_after(start) or END))
        results = await self._ask(ranges, limit=self._size // len(ranges))
        page = self._take(ranges, results)
        most = max(RANGE_KEYS, _PAGES_IN_WINDOW * self._size)
        self._adjust(page, start, results, most)
        return page

    def _next(self, left: Iterable[Range], window: Range) -> list[Range]:
        """The parts in a window of as many unread ranges as one call may have."""
        ranges = islice(left, min(self._width, self._size))
        parts = ((max(start, window[0]), min(end, window[1])) for start, end in ranges)
        return [(start, end) for start, end in parts if start < end]

    async def _ask(self, ranges: Sequence[Range], **options: object) -> Sequence[Reply]:
        results = await self._stm.read(
            [request_for(keys, **options) for keys in ranges]
        )
        self.counted = max(self.counted, sum(result.count for result in results))
        return results

    def _take(self, ranges: Sequence[Range], results: Sequence[Reply]) -> list[Entry]:
        """Join the entries of replies up to the first gap, and mark them as read."""
        self._width = min(2 * self._width, self._stm.client.settings.max_txn_ops)
        page: list[Entry] = []
        for keys, result in zip(ranges, results, strict=True):
            page += result.kvs
            self._advance(keys, page[-1].key if result.more else None)
            if result.more:
                self._width = 1
                break
        return page

    def _advance(self, keys: Range, last: bytes | None) -> None:
        """Mark the next keys as read: all of them, or those up to ``last``."""
        _, end = self._left.popleft()
        start = keys[1] if last is None else last + b"\0"
        if start < end:
            self._left.appendleft((start, end))

    def _adjust(
        self, page: Sequence[Entry], edge: bytes, counts: Sequence[Reply], most: int
    ) -> None:
        """Fit the window to the keys that etcd counted, from the edge of the unread."""
        count = sum(result.count for result in counts)
        if count > most and page:
            self._window.narrow(page[0].key if len(page) > 1 else edge, page[-1].key)
        elif count == len(page):
            self._window.passed(count, most)


class DescendingScan(Scan):
    """A scan from the greatest key down; see Note [Descending scans]."""

    def _in_order(self, entries: list[Entry]) -> list[Entry]:
        return super()._in_order(entries)[::-1]

    async def _read(self) -> Sequence[Entry]:
        end = self._left[-1][1]
        ranges = self._next(reversed(self._left), (self._window.start_before(end), end))
        counts = await self._ask(ranges, limit=1, keys_only=True)
        most = max(_MAX_SORTED_KEYS, self._size)
        totals = list(accumulate(result.count for result in counts))
        ranges = ranges[: bisect_right(totals, self._size)] or [
            await self._top_of(ranges[0], counts[0], most)
        ]
        results = await self._ask(ranges, limit=self._size, sort_order="DESCEND")
        page = self._take(ranges, results)
        self._adjust(page, end, counts, most)
        return page

    def _advance(self, keys: Range, last: bytes | None) -> None:
        start, _ = self._left.pop()
        end = last or keys[0]
        if start < end:
            self._left.append((start, end))

    async def _top_of(self, keys: Range, top: Reply, most: int) -> Range:
        """Find a part of a counted range that has its greatest keys, and few enough."""
        start, end = keys
        parts = 2
        while top.count > most:
            middle = _between(top.kvs[0].key, end, parts)
            (upper,) = await self._ask([(middle, end)], limit=1, keys_only=True)
            if upper.count:
                start, top, parts = middle, upper, 2
            else:
                end, parts = middle, 16  # keys have long beginnings in common
        return start, end


def _between(low: bytes, high: bytes, parts: int) -> bytes:
    """The key that lies ``1 / parts`` of the way from ``low`` to ``high``."""
    length = max(len(low), len(high)) + 1
    first, last = (int.from_bytes(key.ljust(length, b"\0")) for key in (low, high))
    return (first + (last - first) // parts).to_bytes(length).rstrip(b"\0")
