"""Reads the rows of a query in batches, at one revision and in bounded memory."""

from __future__ import annotations

import hashlib
from base64 import b64decode, urlsafe_b64encode
from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from itertools import batched
from typing import NamedTuple

from attrs import define, field

from e2d.e2db.errors import UsageError
from e2d.e2db.kv.ranges import END, contains, intersection, request_for
from e2d.e2db.kv.scan import FIRST_PAGE_KEYS, DescendingScan, Scan
from e2d.e2db.kv.stm import Entry
from e2d.e2db.models.values import Value
from e2d.e2db.queries.conditions import All, Order
from e2d.e2db.queries.planning import Rank, choose_access
from e2d.e2db.tables.rows import Rows

type Batch = Sequence[tuple[Entry, Value]]
"""A batch of query results, as pairs of an etcd entry and the row found by it."""

_LARGE_ROWS_IN_CALL = 32
"""
The maximum number of large table rows to read in one request. At etcd's usual size
limit, they still fit into a reply.
"""

_SORT_OVERHEAD_BYTES = 300
"""The memory that a row takes while it waits to be sorted, beyond its own bytes."""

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

    async def batches(self, cursor: str | None = None) -> AsyncIterator[Batch]:
        """
        Yield the query's rows in batches, starting after the cursor if one is given.
        """
        after = None if cursor is None else self._position_in(cursor)
        skip = self._clauses.offset
        left = self._wanted
        if left == 0:
            return
        async for found in (
            self._sorted(after) if self._sorts else self._in_key_order(after)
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

    async def count(self) -> int:
        """
        Count the query's rows. Etcd does the counting if ranges of one index hold
        exactly these rows.
        """
        access = self._access
        stm = self._rows.stm
        if self._rows.explicit or not access.exact or len(access.fields) > 1:
            return sum([len(batch) async for batch in self.batches()])
        total = 0
        for ranges in batched(access.ranges, stm.client.settings.max_txn_ops):
            requests = [request_for(keys, count_only=True) for keys in ranges]
            total += sum(result.count for result in await stm.read(requests))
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
        cipher = self._layout.cipher
        check = self._cursor_check()
        packed = check + position if cipher is None else cipher.encrypt(position, check)
        return urlsafe_b64encode(packed).decode().rstrip("=")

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

    def _in_key_order(self, after: bytes | None) -> AsyncIterator[Batch]:
        order = self._clauses.order
        ranges = self._access.ranges
        descending = bool(order) and order[0].descending
        if after is not None:
            key = self._layout.keys.prefix + after
            ranges = intersection(
                ranges, [(b"", key) if descending else (key + b"\0", END)]
            )
        kind = DescendingScan if descending else Scan
        return self._matching(
            kind(self._rows.stm, ranges, self._wanted or FIRST_PAGE_KEYS, self._writes)
        )

    async def _sorted(self, after: bytes | None) -> AsyncIterator[Batch]:
        """
        Yield the query's rows, sorted in memory.

        If they do not all fit, all rows are read again for each further part.
        """
        stm = self._rows.stm
        while True:
            buffer = _SortBuffer(self._wanted, stm.client.settings.max_sort_bytes)
            async for batch in self._matching(
                Scan(stm, self._access.ranges, writes=self._writes)
            ):
                for entry, row in batch:
                    position = self._sort_position(entry, row)
                    if after is None or position > after:
                        buffer.add(position, entry)
            entries = buffer.in_order()
            for part in batched(entries, FIRST_PAGE_KEYS):
                yield self._decode(part)
            del entries
            if (after := buffer.cut) is None:
                return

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

    async def _matching(self, scan: Scan) -> AsyncIterator[Batch]:
        self._rows.stm.scans.append(scan.scanned)
        is_empty = True
        step = min(_LARGE_ROWS_IN_CALL, self._rows.stm.client.settings.max_txn_ops)
        while not scan.done:
            page = await scan.next_page()
            is_empty = is_empty and not page
            if all(entry.value for entry in page):
                yield self._filter(self._decode(page))
                continue
            for part in batched(page, step):
                yield self._filter(self._decode(await self._with_rows(part)))
        if is_empty:
            await self._rows.check_generation()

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
