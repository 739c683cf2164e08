"""
Checks every page of a bbolt file.

The checksum of a snapshot is computed while etcd sends it. So it also matches if the
member's database was damaged before. This check finds damage of the structure. Pages
have no checksums, so it does not find a changed byte in a value.

It needs one byte of memory for each page. It hands on the rows that it reads, so that
nobody else has to read them again.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator

from attrs import define, field

from e2d.archive.bbolt.layout import (
    BRANCH_ELEMENT,
    BRANCH_PAGE,
    BUCKET,
    BUCKET_VALUE,
    FREELIST_PAGE,
    LARGE_PAGE_BYTES,
    LEAF_ELEMENT,
    LEAF_PAGE,
    META_BYTES,
    NO_FREELIST,
    PAGE,
    Meta,
    parse_meta,
)
from e2d.archive.bbolt.writer import Row
from e2d.archive.errors import ArchiveError, bad_snapshot

_MAX_DEPTH = 32
"""The maximum depth of nested bucket trees, in levels. One tree has about five."""

_MAX_KEY_BYTES = 32768
"""The maximum size of a key: bbolt's ``MaxKeySize``."""

_PAGE_NUMBER = struct.Struct("<Q")

_LONG_FREELIST = 0xFFFF
"""
The count in a bbolt freelist page's header which means that the real count is in the
first element.
"""

type _Bounds = tuple[bytes, bytes | None]
"""The range of keys that a subtree may hold: inclusive start, exclusive end."""

_ALL_KEYS = (b"", None)


_TOO_FULL = "has more content than fits into it"

type _Page = tuple[int, bytes]
"""The number of a page, and its content or that of an inline bucket within it."""

type _Path = tuple[bytes, ...]
"""The names of a bucket and of those that contain it, outermost first."""


@define(eq=False)
class PageCheck:
    """
    A check of the page structure of one bbolt file. Created by `PageCheck.of`.

    :ivar checked_bytes: the size of the used pages that were checked so far.
    :ivar keys: the number of keys in those pages, in all buckets.
    """

    _read: Callable[[int, int], bytes]
    _meta: Meta
    _seen: bytearray
    checked_bytes: int = field(default=0, init=False)
    keys: int = field(default=0, init=False)

    @classmethod
    def of(cls, read: Callable[[int, int], bytes]) -> PageCheck:
        """
        Begin checking a bbolt file with its meta pages. In a snapshot both are valid.

        :param read: returns bytes of the file, given their offset and number.
        :raises ArchiveError: a meta page is damaged, or the file is too short.
        """
        first = parse_meta(read(0, META_BYTES))
        if first is None:
            raise _damaged(0, "is not a valid meta page")
        second = parse_meta(read(first.page_size, META_BYTES))
        if second is None:
            raise _damaged(1, "is not a valid meta page")
        return cls.at(read, max(first, second, key=lambda meta: meta.transaction))

    @classmethod
    def at(cls, read: Callable[[int, int], bytes], meta: Meta) -> PageCheck:
        """As `of`, for the transaction of one meta page, whatever the other is."""
        end = meta.page_count * meta.page_size
        if not 0 < end < 1 << 62 or not read(end - 1, 1):
            raise _damaged(meta.page_count - 1, "is beyond the end of the file")
        seen = bytearray(meta.page_count)
        seen[:2] = 1, 1  # the meta pages
        return cls(read, meta, seen)

    def pages(self, bucket: bytes) -> Iterator[list[Row]]:
        """
        Check the bbolt file's pages one by one, and yield a list for each.

        :param bucket: the top-level bucket whose rows the lists hold, sorted by key.
        :raises ArchiveError: a page is damaged.
        """
        root = self._page(self._meta.root)
        for path, rows in self._tree(root, _ALL_KEYS, 0, ()):
            yield rows if path == (bucket,) else []
        # Without a freelist, the pages that no tree has are the free ones.
        if self._meta.freelist != NO_FREELIST:
            yield from self._freelist(self._page(self._meta.freelist))
            if 0 in self._seen:
                raise _damaged(self._seen.index(0), "is neither used nor free")

    def _page(self, number: int) -> _Page:
        size = self._meta.page_size
        self._mark(number)
        content = self._read(number * size, size)
        own_number, _, _, overflow = PAGE.unpack_from(content)
        if own_number != number:
            raise _damaged(number, f"has the wrong page number {own_number}")
        if overflow:
            if (overflow + 1) * size > LARGE_PAGE_BYTES:
                raise _damaged(number, "is too long")
            for index in range(overflow):
                self._mark(number + 1 + index)
            content = self._read(number * size, (overflow + 1) * size)
        self.checked_bytes += len(content)
        return number, content

    def _mark(self, number: int) -> None:
        if number >= len(self._seen):
            raise _damaged(number, "is beyond the end of the file")
        if self._seen[number]:
            raise _damaged(number, "is used twice")
        self._seen[number] = 1

    def _tree(
        self, page: _Page, bounds: _Bounds, depth: int, path: _Path
    ) -> Iterator[tuple[_Path, list[Row]]]:
        """Yield the rows of each page in a tree, with the bucket that has them."""
        number, _ = page
        if depth > _MAX_DEPTH:
            raise _damaged(number, "is too deep in its tree")
        _, kind, count, _ = PAGE.unpack(_part(page, 0, PAGE.size))
        if kind != LEAF_PAGE and not (kind == BRANCH_PAGE and count):
            raise _damaged(number, "is neither a leaf nor a branch")
        table = _part(page, PAGE.size, count * LEAF_ELEMENT.size)  # as of a branch
        if kind == LEAF_PAGE:
            self.keys += count
            rows, buckets = _rows(page, LEAF_ELEMENT.iter_unpack(table), count, bounds)
            yield path, rows
            for name, value in buckets:
                root = self._bucket(number, value)
                yield from self._tree(root, _ALL_KEYS, depth + 1, (*path, name))
            return
        entries = list(BRANCH_ELEMENT.iter_unpack(table))
        elements = ((0, position, size, 0) for position, size, _ in entries)
        keys = [key for key, _ in _rows(page, elements, count, bounds)[0]]
        for (_, _, child), low, high in zip(
            entries, keys, [*keys[1:], bounds[1]], strict=True
        ):
            yield from self._tree(self._page(child), (low, high), depth + 1, path)

    def _bucket(self, number: int, value: bytes) -> _Page:
        if len(value) < BUCKET.size:
            raise _damaged(number, "has a bucket without a header")
        root, _ = BUCKET.unpack_from(value)
        return self._page(root) if root else (number, value[BUCKET.size :])

    def _freelist(self, page: _Page) -> Iterator[list[Row]]:
        number, content = page
        _, kind, count, _ = PAGE.unpack_from(content)
        if kind != FREELIST_PAGE:
            raise _damaged(number, "is not a freelist page")
        start = PAGE.size
        size = _PAGE_NUMBER.size
        if count == _LONG_FREELIST:
            (count,) = _PAGE_NUMBER.unpack_from(content, start)
            start += size
        for (free,) in _PAGE_NUMBER.iter_unpack(_part(page, start, count * size)):
            self._mark(free)
            yield []


def _part(page: _Page, start: int, size: int) -> bytes:
    number, content = page
    if start + size > len(content):
        raise _damaged(number, _TOO_FULL)
    return content[start : start + size]


def _rows(
    page: _Page, elements: Iterator[tuple[int, ...]], count: int, bounds: _Bounds
) -> tuple[list[Row], list[Row]]:
    """
    Check the place and order of a page's keys; return its rows, and its buckets.

    :param elements: as in a leaf; see `LEAF_ELEMENT`.
    """
    number, content = page
    low, high = bounds
    rows: list[Row] = []
    buckets: list[Row] = []
    stride = LEAF_ELEMENT.size
    at = PAGE.size
    end = at + count * stride
    key = b""
    for flags, position, key_bytes, value_bytes in elements:
        start = at + position
        if start < end or not 0 < key_bytes <= _MAX_KEY_BYTES:
            raise _damaged(number, "has a key with an invalid position or size")
        value_start = start + key_bytes
        end = value_start + value_bytes
        if end > len(content):
            raise _damaged(number, _TOO_FULL)
        previous, key = key, content[start:value_start]
        if key <= previous or key < low:
            raise _damaged(number, "has keys out of order")
        (buckets if flags & BUCKET_VALUE else rows).append(
            (key, content[value_start:end])
        )
        at += stride
    if high is not None and key >= high:
        raise _damaged(number, "has keys out of order")
    return rows, buckets


def _damaged(number: int, problem: str) -> ArchiveError:
    damage = f"page {number} {problem}"
    error = bad_snapshot(f"is damaged: {damage}")
    error.damage = damage
    return error
