"""
Checks every page of a bbolt file.

The checksum of a snapshot is computed while etcd sends it. So it also matches if the
member's database was damaged before. This check finds damage of the structure. Pages
have no checksums, so it does not find a changed byte in a value.

It needs one byte of memory for each page, and does not read values.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator
from itertools import chain, pairwise

from attrs import define, field, frozen

from e2d.archive.bbolt.layout import (
    BRANCH_ELEMENT,
    BRANCH_PAGE,
    BUCKET,
    BUCKET_VALUE,
    FREELIST_PAGE,
    LEAF_ELEMENT,
    LEAF_PAGE,
    META_BYTES,
    NO_FREELIST,
    PAGE,
    Meta,
    parse_meta,
)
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

_Bounds = tuple[bytes, bytes | None]
"""The range of keys that a subtree may hold: inclusive start, exclusive end."""

_ALL_KEYS = (b"", None)


@frozen
class _Page:
    """
    A page with its overflow pages, or an inline bucket within a page.

    :param head: its first bytes, which have been read.
    """

    number: int
    offset: int
    size_bytes: int
    head: bytes


@define(eq=False)
class PageCheck:
    """
    A check of the page structure of one bbolt file. Created by `PageCheck.of`.

    :ivar checked_bytes: the size of the pages that were checked so far.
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
        meta = max(first, second, key=lambda meta: meta.transaction)
        end = meta.page_count * meta.page_size
        if not 0 < end < 1 << 62 or not read(end - 1, 1):
            raise _damaged(meta.page_count - 1, "is beyond the end of the file")
        seen = bytearray(meta.page_count)
        seen[:2] = 1, 1  # the meta pages
        return cls(read, meta, seen)

    def pages(self) -> Iterator[int]:
        """
        Check the bbolt file's pages one by one, and yield their numbers.

        :raises ArchiveError: a page is damaged.
        """
        yield from self._tree(self._page(self._meta.root), _ALL_KEYS, 0)
        # Without a freelist, the pages that no tree has are the free ones.
        if self._meta.freelist != NO_FREELIST:
            yield from self._freelist(self._page(self._meta.freelist))
            if 0 in self._seen:
                raise _damaged(self._seen.index(0), "is neither used nor free")

    def _page(self, number: int) -> _Page:
        size = self._meta.page_size
        self._mark(number)
        head = self._read(number * size, size)
        own_number, _, _, overflow = PAGE.unpack_from(head)
        if own_number != number:
            raise _damaged(number, f"has the wrong page number {own_number}")
        for index in range(overflow):
            self._mark(number + 1 + index)
        return _Page(number, number * size, (overflow + 1) * size, head)

    def _mark(self, number: int) -> None:
        if number >= len(self._seen):
            raise _damaged(number, "is beyond the end of the file")
        if self._seen[number]:
            raise _damaged(number, "is used twice")
        self._seen[number] = 1
        self.checked_bytes += self._meta.page_size

    def _bytes(self, page: _Page, start: int, size: int) -> bytes:
        if start + size <= len(page.head):
            return page.head[start : start + size]
        if start + size > page.size_bytes:
            raise _damaged(page.number, "has more content than fits into it")
        return self._read(page.offset + start, size)

    def _tree(self, page: _Page, bounds: _Bounds, depth: int) -> Iterator[int]:
        if depth > _MAX_DEPTH:
            raise _damaged(page.number, "is too deep in its tree")
        yield page.number
        _, kind, count, _ = PAGE.unpack(self._bytes(page, 0, PAGE.size))
        if kind == LEAF_PAGE:
            yield from self._leaf(page, count, bounds, depth)
        elif kind == BRANCH_PAGE and count:
            yield from self._branch(page, count, bounds, depth)
        else:
            raise _damaged(page.number, "is neither a leaf nor a branch")

    def _leaf(
        self, page: _Page, count: int, bounds: _Bounds, depth: int
    ) -> Iterator[int]:
        self.keys += count
        table = self._bytes(page, PAGE.size, count * LEAF_ELEMENT.size)
        elements = list(LEAF_ELEMENT.iter_unpack(table))
        layouts = [element[1:] for element in elements]  # without the flags
        keys = self._keys(page, layouts, bounds)
        for (flags, _, _, size), (_, start) in zip(elements, keys, strict=True):
            if flags & BUCKET_VALUE:
                root = self._bucket(page, start, size)
                yield from self._tree(root, _ALL_KEYS, depth + 1)

    def _bucket(self, page: _Page, start: int, size: int) -> _Page:
        if size < BUCKET.size:
            raise _damaged(page.number, "has a bucket without a header")
        root, _ = BUCKET.unpack(self._bytes(page, start, BUCKET.size))
        if root:
            return self._page(root)
        offset = page.offset + start + BUCKET.size
        return _Page(page.number, offset, size - BUCKET.size, b"")

    def _branch(
        self, page: _Page, count: int, bounds: _Bounds, depth: int
    ) -> Iterator[int]:
        table = self._bytes(page, PAGE.size, count * BRANCH_ELEMENT.size)
        elements = list(BRANCH_ELEMENT.iter_unpack(table))
        keys = self._keys(page, [(at, size, 0) for at, size, _ in elements], bounds)
        _, upper_bound = bounds
        limits = pairwise(chain((key for key, _ in keys), [upper_bound]))
        for (_, _, child), (low, high) in zip(elements, limits, strict=True):
            assert low is not None
            yield from self._tree(self._page(child), (low, high), depth + 1)

    def _keys(
        self, page: _Page, elements: list[tuple[int, int, int]], bounds: _Bounds
    ) -> Iterator[tuple[bytes, int]]:
        """
        Check the place and order of a bbolt page's keys; yield each with the start of
        its value.

        :param elements: the position and size of each key, and the size of its value.
        """
        low, high = bounds
        stride = LEAF_ELEMENT.size  # elements of branches have the same size
        end = PAGE.size + len(elements) * stride
        for index, (position, key_bytes, value_bytes) in enumerate(elements):
            start = PAGE.size + index * stride + position
            if start < end or not 0 < key_bytes <= _MAX_KEY_BYTES:
                raise _damaged(
                    page.number, "has a key with an invalid position or size"
                )
            end = start + key_bytes + value_bytes
            if end > page.size_bytes:
                raise _damaged(page.number, "has more content than fits into it")
            key = self._bytes(page, start, key_bytes)
            if key < low or (high is not None and key >= high):
                raise _damaged(page.number, "has keys out of order")
            low = key + b"\0"
            yield key, start + key_bytes

    def _freelist(self, page: _Page) -> Iterator[int]:
        _, kind, count, _ = PAGE.unpack_from(page.head)
        if kind != FREELIST_PAGE:
            raise _damaged(page.number, "is not a freelist page")
        start = PAGE.size
        size = _PAGE_NUMBER.size
        if count == _LONG_FREELIST:
            (count,) = _PAGE_NUMBER.unpack_from(page.head, start)
            start += size
        for offset in range(start, start + count * size, size):
            (number,) = _PAGE_NUMBER.unpack(self._bytes(page, offset, size))
            self._mark(number)
            yield number


def _damaged(number: int, problem: str) -> ArchiveError:
    return bad_snapshot(f"is damaged: page {number} {problem}")
