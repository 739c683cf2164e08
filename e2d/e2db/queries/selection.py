"""
Reads the rows of a query in batches, at one revision and in bounded memory.

Note [Two indexes]
------------------
If one index has the matches and another their order, it depends on the data which is
better for a limit. The first page of the matches tells their number, and a position
that the wanted rows can't be beyond. If the matches are many, and the index of the
order has not far more keys up to there, it is read and filtered, for a fraction of what
the sort would cost. Rows that are still missing then come from the sort. The positions
in cursors, and the conflicts of a transaction, are always those of the sort.

Even counting a large index can cost more than the sort. So the count begins around the
keys of that first page, spreads out, and ends once it is too high.

Note [Hints]
------------
A cursor passes on the bits of a `Window` and the number of matches. They save the next
page from counting, and can't change its rows. They are written so that the position
stays between its row and any next one, so a reader of 1.6 need not know of them.
"""

from __future__ import annotations

import hashlib
import re
from base64 import b64decode, urlsafe_b64encode
from bisect import bisect_right
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import suppress
from itertools import batched
from typing import NamedTuple

from attrs import define, field

from e2d.e2db.errors import CorruptData, UsageError
from e2d.e2db.kv.ranges import (
    END,
    Ranges,
    complement,
    contains,
    intersection,
    request_for,
    union,
)
from e2d.e2db.kv.scan import FIRST_PAGE_KEYS, DescendingScan, Scan
from e2d.e2db.kv.stm import Entry
from e2d.e2db.models.ordering import TERMINATOR
from e2d.e2db.models.values import Value
from e2d.e2db.queries.conditions import All, Order
from e2d.e2db.queries.planning import Access, Rank, access_in_order, choose_access
from e2d.e2db.tables.rows import Rows
from e2d.rpc.windows import Window, surroundings

type Batch = Sequence[tuple[Entry, Value]]
"""A batch of query results, as pairs of an etcd entry and the row found by it."""

_LARGE_ROWS_IN_CALL = 32
"""
The maximum number of large table rows to read in one request. At etcd's usual size
limit, they still fit into a reply.
"""

_SORT_OVERHEAD_BYTES = 300
"""The memory that a row takes while it waits to be sorted, beyond its own bytes."""

_FEW_MATCHES = 1000
"""Sorting this many rows costs no more than the requests that try another index."""

_KEYS_PER_MATCH, _KEYS_PER_MATCH_IN_PAGES = 6, 16
"""
The most keys for each match with which the index of the order is tried. Etcd counts
them several times. After a cursor this also pays for the pages that follow.
"""

_TRIED_FRACTION = 4
"""The index of the order gets one part in this many of the cost of a sort."""

_BYTES_PER_ROW = 256
"""In that cost, each this many bytes of a row count as another row."""

_HINTS = re.compile(rb'"(\d{1,4})\.(\d{1,9})\Z')
"""See Note [Hints]. The quotation mark is in no key, and just below `TERMINATOR`."""

_MAX_HINTED_PAGES = 256
"""The most pages of matches that a cursor is believed, since it may be forged."""

_CURSOR_CHECK_BYTES = 6
"""The length of the hash that ties a cursor to its query."""

_INVERTED = bytes(range(255, -1, -1))


class Clauses(NamedTuple):
    """The condition, order, limit and offset of a query."""

    condition: All = All(())
    order: Sequence[Order] = ()
    limit: int | None = None
    offset: int = 0


@define(eq=False)
class _SortBuffer:
    """
    Collects the query results that sort first, as many as are wanted and fit in memory.
    """

    _wanted: int | None
    _budget: int
    cut: bytes | None = None
    _items: list[tuple[bytes, int, Entry]] = field(factory=list)
    _bytes: int = 0

    def add(self, position: bytes, entry: Entry) -> None:
        if self.cut is None or position < self.cut:
            # A copy, since etcd's entry keeps its whole reply in memory.
            copy = Entry(entry.key, entry.value, entry.lease, entry.mod_revision)
            size = (
                _SORT_OVERHEAD_BYTES + len(position) + len(copy.key) + len(copy.value)
            )
            self._items.append((position, size, copy))
            self._bytes += size
            if self._bytes > self._budget:
                self._shrink()

    def in_order(self) -> list[Entry]:
        return [entry for _, _, entry in sorted(self._items)]

    def _shrink(self) -> None:
        self._items.sort()
        # Drop at least a quarter, to make room for many more entries.
        three_quarters = max(1, len(self._items) * 3 // 4)
        kept = min(self._wanted or len(self._items), three_quarters)
        del self._items[kept:]
        self.cut = self._items[-1][0]
        self._bytes = sum(size for _, size, _ in self._items)


class Selection:
    """
    Executes a query once, reading the matching rows from etcd.

    Each row has a position: its key if the index has the wanted order, and otherwise
    bytes that sort in that order. A cursor is the position of a row.
    """

    def __init__(self, rows: Rows, clauses: Clauses) -> None:
        self._rows = rows
        self._layout = rows.layout
        self._clauses = clauses
        self._writes = rows.stm.writes.copy()  # a loop does not see those of its body
        self._access = choose_access(rows.layout, clauses.condition, clauses.order)
        self._sorts = not self._access.has_order(
            clauses.order, rows.layout.model.primary
        )
        self._wanted = None if clauses.limit is None else clauses.offset + clauses.limit
        self._descending = bool(clauses.order) and clauses.order[0].descending
        self._window = Window()
        self._matches = 0
        self._scanned: Callable[[], Ranges] = lambda: self._access.ranges

    async def batches(self, cursor: str | None = None) -> AsyncIterator[Batch]:
        """
        Yield the query's rows in batches, starting after the cursor if one is given.
        """
        after = None if cursor is None else self._resume(cursor)
        skip = self._clauses.offset
        left = self._wanted
        if left == 0:
            return
        async for found in (
            self._in_other_order(after) if self._sorts else self._in_key_order(after)
        ):
            batch = found[:left]
            if self._rows.explicit:
                for entry, _ in batch:
                    self._rows.depend_on(entry)
            if len(batch) > skip:
                yield batch[skip:]
            skip = max(0, skip - len(batch))
            if left is not None:
                left -= len(batch)
                if left == 0:
                    return

    async def all(self) -> list[Value]:
        """Read all of the query's rows into a list."""
        if self._is_lookup():
            return await self._look_up()
        return [row async for batch in self.batches() for _, row in batch]

    async def exists(self) -> bool:
        """Whether the query has a row. If it has, no new row can change the answer."""
        found = bool(await self.all())
        if found and self._rows.explicit:
            self._rows.stm.scans.remove(self._scanned)
        return found

    async def count(self) -> int:
        """
        Count the query's rows. Etcd does the counting if ranges of one index hold
        exactly these rows.
        """
        access = self._access
        if self._rows.explicit or not access.exact or len(access.fields) > 1:
            return sum([len(batch) async for batch in self.batches()])
        total = await self._count_keys(access.ranges)
        if total == 0:
            await self._rows.check_generation()
        return len(range(total)[self._clauses.offset : self._wanted])

    def cursor_after(self, entry: Entry, row: Value) -> str:
        """Make the cursor for the page after a row. It reveals no encrypted value."""
        position = (
            self._sort_position(entry, row)
            if self._sorts
            else entry.key.removeprefix(self._layout.keys.prefix)
        )
        if self._window.is_narrowed or self._matches:  # see Note [Hints]
            if self._descending and not self._sorts:
                position = position.removesuffix(TERMINATOR)
            position += b'"%d.%d' % (self._window.bits, self._matches)
        cipher = self._layout.cipher
        check = self._cursor_check()
        packed = check + position if cipher is None else cipher.encrypt(position, check)
        return urlsafe_b64encode(packed).decode().rstrip("=")

    async def _count_keys(self, ranges: Ranges) -> int:
        stm = self._rows.stm
        total = 0
        for part in batched(ranges, stm.client.settings.max_txn_ops):
            requests = [request_for(keys, count_only=True) for keys in part]
            total += sum(result.count for result in await stm.read(requests))
        return total

    def _is_lookup(self) -> bool:
        """
        Whether the query asks for one value of a unique field, outside an explicit
        transaction.
        """
        access = self._access
        return (
            access.rank is Rank.UNIQUE_VALUES
            and len(access.ranges) == 1
            and not self._rows.explicit
        )

    async def _look_up(self) -> list[Value]:
        """
        Read the row, if any, for a query that asks for one value of a unique field.

        This most common query has at most one row, so it needs no scan or sort.
        """
        ((start, end),) = self._access.ranges
        (result,) = await self._rows.stm.read([{"key": start, "range_end": end}])
        entries = result.kvs[:]
        if not entries:
            await self._rows.check_generation()
        elif not entries[0].value:
            entries = await self._with_rows(entries)
        found = self._filter([(entry, self._layout.decode(entry)) for entry in entries])
        return [row for _, row in found[self._clauses.offset : self._wanted]]

    def _resume(self, cursor: str) -> bytes:
        """Take over a cursor's hints, and return its position."""
        position = self._position_in(cursor)
        if hints := _HINTS.search(position):
            self._window = Window(int(hints[1]))
            self._matches = min(int(hints[2]), _MAX_HINTED_PAGES * (self._wanted or 0))
        return position

    def _position_in(self, cursor: str) -> bytes:
        cipher = self._layout.cipher
        check = self._cursor_check()
        with suppress(ValueError, TypeError):
            packed = b64decode(cursor + "=" * (-len(cursor) % 4), b"-_", validate=True)
            if cipher is not None:
                return cipher.decrypt(packed, check)
            if packed.startswith(check):
                return packed.removeprefix(check)
        raise UsageError(
            "after= is not a page.cursor of this query, or is from before the last "
            "migration: give None to begin at the first page"
        )

    def _cursor_check(self) -> bytes:
        order = [(term.field.name, term.descending) for term in self._clauses.order]
        fields = [indexed.name for indexed in self._access.fields]
        described = ascii((self._layout.schema.generation, fields, order, self._sorts))
        return hashlib.sha256(described.encode()).digest()[:_CURSOR_CHECK_BYTES]

    def _between(
        self, ranges: Ranges, after: bytes | None, last: bytes | None
    ) -> Ranges:
        """The keys that follow one key in the query's direction, up to another."""
        if self._descending:
            return intersection(ranges, union([(last or b"", after or END)]))
        start = after + b"\0" if after else b""
        return intersection(ranges, union([(start, last + b"\0" if last else END)]))

    def _scan(self, ranges: Ranges) -> Scan:
        """Begin to read index ranges that have the query's order."""
        kind = DescendingScan if self._descending else Scan
        return kind(self._rows.stm, ranges, self._wanted, self._writes, self._window)

    def _scan_matches(self) -> Scan:
        return Scan(self._rows.stm, self._access.ranges, writes=self._writes)

    async def _in_key_order(self, after: bytes | None) -> AsyncIterator[Batch]:
        ranges = self._access.ranges
        if after is not None:
            ranges = self._between(ranges, self._layout.keys.prefix + after, None)
        scan = self._scan(ranges)
        self._scanned = scan.scanned
        self._rows.stm.scans.append(self._scanned)
        async for batch in self._read(scan):
            yield self._filter(batch)

    async def _in_other_order(self, after: bytes | None) -> AsyncIterator[Batch]:
        """Yield rows in another order than their index's; see Note [Two indexes]."""
        self._rows.stm.scans.append(self._scanned)
        matches = self._scan_matches()
        if (ranges := await self._ranges_to_try(matches, after)) is not None:
            scan = self._scan(ranges)
            left = self._matches // _TRIED_FRACTION
            scan.max_page = left // _TRIED_FRACTION
            holds = self._clauses.condition.matches
            with suppress(CorruptData):  # perhaps of a row that does not match
                async for batch in self._read(scan):
                    found = [pair for pair in batch if holds(pair[1])]
                    yield found
                    after = self._sort_position(*found[-1]) if found else after
                    size = sum(len(entry.value) for entry, _ in batch)
                    left -= len(batch) + size // _BYTES_PER_ROW
                    if left <= 0:
                        break
                else:
                    return
        self._window = Window()
        self._matches = 0
        async for batch in self._sorted(matches, after):
            yield batch

    async def _ranges_to_try(self, matches: Scan, after: bytes | None) -> Ranges | None:
        """Find what to read of the index of the order; None if a sort is better."""
        condition, order, _, _ = self._clauses
        wanted = self._wanted
        if not wanted or not (index := access_in_order(self._layout, condition, order)):
            return None
        start = None if after is None else self._key_at(index, after)
        if self._matches:
            return self._between(index.ranges, start, None)
        sample = await matches.look_ahead()
        if matches.counted <= max(_FEW_MATCHES, _TRIED_FRACTION * wanted):
            return None
        positions = await self._sorted_positions(sample)
        keys = [self._key_at(index, position) for position in positions]
        place = bisect_right(positions, after or b"") + wanted - 1
        last = keys[place] if place < len(keys) else None
        ranges = self._between(index.ranges, start, last)
        most = _KEYS_PER_MATCH if after is None else _KEYS_PER_MATCH_IN_PAGES
        if await self._has_more_keys(ranges, most * matches.counted, keys):
            return None
        self._matches = matches.counted
        return ranges

    async def _sorted_positions(self, entries: Sequence[Entry]) -> list[bytes]:
        return sorted(
            [
                self._sort_position(*pair)
                async for batch in self._rows_of(entries)
                for pair in self._filter(batch)
            ]
        )

    async def _has_more_keys(
        self, ranges: Ranges, most: int, near: Sequence[bytes]
    ) -> bool:
        """Whether ranges have over ``most`` keys. Those near some keys count first."""
        for keys in surroundings(min(near), max(near)) if near else ():
            part = union([keys])
            most -= await self._count_keys(intersection(ranges, part))
            if most < 0:
                return True
            ranges = intersection(ranges, complement(part))
        return await self._count_keys(ranges) > most

    def _key_at(self, access: Access, position: bytes) -> bytes:
        """The key that a position of the sort has in the index of the order."""
        (indexed,) = access.fields
        if self._descending:
            position = position.translate(_INVERTED)
        parts = position.split(TERMINATOR)[: 1 if indexed.primary else 2]
        return self._layout.prefixes[indexed] + TERMINATOR.join(parts) + TERMINATOR

    async def _sorted(self, scan: Scan, after: bytes | None) -> AsyncIterator[Batch]:
        """
        Yield the query's rows, sorted in memory.

        If they do not all fit, all rows are read again for each further part.
        """
        stm = self._rows.stm
        while True:
            buffer = _SortBuffer(self._wanted, stm.client.settings.max_sort_bytes)
            async for batch in self._read(scan):
                for entry, row in self._filter(batch):
                    position = self._sort_position(entry, row)
                    if after is None or position > after:
                        buffer.add(position, entry)
            entries = buffer.in_order()
            for part in batched(entries, FIRST_PAGE_KEYS):
                yield self._decode(part)
            del entries
            if (after := buffer.cut) is None:
                return
            scan = self._scan_matches()

    def _sort_position(self, entry: Entry, row: Value) -> bytes:
        order = self._clauses.order
        parts = [
            (field.encode(field.value_in(row)), descending)
            for field, descending in order
        ]
        parts.append((self._layout.row_id(entry.key), order[-1].descending))
        return b"".join(
            part.translate(_INVERTED) if descending else part
            for part, descending in parts
        )

    async def _read(self, scan: Scan) -> AsyncIterator[Batch]:
        is_empty = True
        while not scan.done:
            page = await scan.next_page()
            is_empty = is_empty and not page
            async for batch in self._rows_of(page):
                yield batch
        if is_empty:
            await self._rows.check_generation()

    async def _rows_of(self, page: Sequence[Entry]) -> AsyncIterator[Batch]:
        if all(entry.value for entry in page):
            yield self._decode(page)
            return
        step = min(_LARGE_ROWS_IN_CALL, self._rows.stm.client.settings.max_txn_ops)
        for part in batched(page, step):
            yield self._decode(await self._with_rows(part))

    async def _with_rows(self, entries: Sequence[Entry]) -> list[Entry]:
        """
        Fill index entries with their rows, which were too large to copy into the index.
        """
        layout = self._layout
        found = await self._rows.stm.peek(
            [layout.rows + layout.row_id(entry.key) for entry in entries], self._writes
        )
        return [
            Entry(entry.key, row.value, row.lease, row.mod_revision)
            for entry, row in zip(entries, found, strict=True)
            if row is not None
        ]

    def _decode(self, entries: Sequence[Entry]) -> Batch:
        return list(zip(entries, self._layout.decode_all(entries), strict=True))

    def _filter(self, batch: Batch) -> Batch:
        if not self._access.exact:
            batch = [pair for pair in batch if self._clauses.condition.matches(pair[1])]
        if len(self._access.fields) > 1:
            batch = [pair for pair in batch if self._is_first_entry(*pair)]
        return batch

    def _is_first_entry(self, entry: Entry, row: Value) -> bool:
        """
        Whether an index entry has the lowest key of all entries through which the query
        finds this row.

        A row that is found in several indexes counts only there.
        """
        row_id = self._layout.row_id(entry.key)
        keys = (prefix + row_id for prefix in self._layout.index_prefixes(row).values())
        return not any(
            key < entry.key and contains(self._access.ranges, key) for key in keys
        )
