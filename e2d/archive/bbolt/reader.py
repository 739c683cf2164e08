"""
A small reader of bbolt files, the format of etcd's database.

Note [No memory map]: if a mapped file is truncated or its disk fails, SIGBUS kills the
process. This reader reads single pages instead. An error is then an exception, and only
the needed pages of an 8 GB file are read.

Note [Damaged files]: for any content of the file the only error is `BboltError`, and
the limits below bound the work: depth of the tree, number of pages, and size of a page.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from attrs import define

from e2d.archive.bbolt.layout import (
    BRANCH_ELEMENT,
    BRANCH_PAGE,
    BUCKET,
    BUCKET_VALUE,
    FIRST_PAGE,
    LARGE_PAGE_BYTES,
    LEAF_ELEMENT,
    LEAF_PAGE,
    META_BYTES,
    PAGE,
    PAGE_SIZES,
    Meta,
    parse_meta,
)

_MAXIMUM_DEPTH = 16
"""
The maximum number of levels in a bbolt B+tree. Five are usual; many more mean a cycle.
"""

_MAXIMUM_PAGES = 256
"""
The default limit on pages read from a bbolt file. etcd's member list fits into one.
"""

_MAXIMUM_PAGE_BYTES = 4 * 1024 * 1024
"""The default limit on the size of one bbolt page, including its overflow pages."""

type Read = Callable[[int, int], bytes]
"""A function ``read(offset, size)`` of a file; it returns less only at the end."""


type Entry = tuple[bytes, int]
"""An element of a branch page: a child's first key, and the child's page number."""


class BboltError(Exception):
    """The file is damaged, or is not a bbolt file; the message is one line."""


type _Pair = tuple[bytes, bytes, int]
"""An element of a leaf page: its key, its value, and whether that is a bucket."""


@define(eq=False)
class Database:
    """The content of a bbolt file as of one transaction. Made by `open_database`."""

    _read: Read
    meta: Meta
    _pages_left: int = _MAXIMUM_PAGES
    _page_bytes: int = _MAXIMUM_PAGE_BYTES

    def buckets(self) -> dict[bytes, bytes]:
        """
        The values of the top-level buckets, by their names.

        :raises BboltError: a page that was read is damaged.
        """
        pairs = self._walk(self._page(self.meta.root), 0, None)
        return {key: value for key, value, is_bucket in pairs if is_bucket}

    def right_edge(self, bucket: bytes) -> list[list[Entry]]:
        """
        The entries of the rightmost branch page on each level of a top-level bbolt
        bucket's tree, lowest level first.

        Each level above the lowest omits its last entry, which points to the rightmost
        page below. No leaf is read.

        :raises BboltError: a page that was read is damaged.
        """
        value = self._find_bucket(bucket) or bytes(BUCKET.size)
        number, _ = BUCKET.unpack(_slice(value, 0, BUCKET.size))
        levels: list[list[Entry]] = []
        while number:
            _, flags, count, _ = PAGE.unpack(self._part(number, 0, PAGE.size))
            if not flags & BRANCH_PAGE:
                break
            entries = list(_entries(self._page(number), count))
            if not entries or len(levels) > _MAXIMUM_DEPTH:
                raise BboltError(f"database page {number} is not a valid branch")
            if levels:
                levels[0].pop()
            levels.insert(0, entries)
            _key, number = entries[-1]
        return levels

    def pairs(
        self, bucket: bytes, containing: bytes = b""
    ) -> Iterator[tuple[bytes, bytes]]:
        """
        The keys and values of a top-level bucket, sorted by key, without its buckets.

        :param containing: only the values that have these bytes somewhere.
        :return: nothing if there is no such bucket.
        :raises BboltError: a page that was read is damaged.
        """
        root = self._find_bucket(bucket)
        if root is not None:
            pairs = self._walk(self._bucket(root), 0, None, containing)
            yield from ((key, value) for key, value, nested in pairs if not nested)

    def pairs_from(self, bucket: bytes, first: bytes) -> Iterator[tuple[bytes, bytes]]:
        """
        The keys and values of a top-level bucket, starting at the key ``first``.

        The pages before that key are not read.
        """
        root = self._find_bucket(bucket)
        if root is not None:
            pairs = self._walk(self._bucket(root), 0, first)
            yield from ((key, value) for key, value, _ in pairs if key >= first)

    def last_key(self, bucket: bytes) -> bytes | None:
        """
        The greatest key of a top-level bucket. Its values may have any size.

        :return: None if the bucket is empty, or there is none.
        :raises BboltError: a page that was read is damaged.
        """
        key, _ = self._last(bucket, lambda _page, _at, _size: b"") or (None, None)
        return key

    def last_pair(self, bucket: bytes) -> tuple[bytes, bytes] | None:
        """The greatest key of a top-level bucket with its value, or None."""
        return self._last(bucket, self._part)

    def leaf_bytes(self, number: int) -> int:
        """
        The size in bytes of the bbolt leaf page with this number, even if freed; 0 if
        it is no leaf.
        """
        own_number, flags, _, overflow = PAGE.unpack(self._part(number, 0, PAGE.size))
        is_leaf = own_number == number and flags == LEAF_PAGE
        return (overflow + 1) * self.meta.page_size if is_leaf else 0

    def _last(
        self, bucket: bytes, read_value: Callable[[int, int, int], bytes]
    ) -> tuple[bytes, bytes] | None:
        value = self._find_bucket(bucket)
        if value is None:
            return None
        number, _ = BUCKET.unpack(_slice(value, 0, BUCKET.size))
        if not number:
            return max(self.pairs(bucket), default=None)
        for _ in range(_MAXIMUM_DEPTH):
            own_number, flags, count, _ = PAGE.unpack(self._part(number, 0, PAGE.size))
            if own_number != number or flags not in {LEAF_PAGE, BRANCH_PAGE}:
                raise BboltError(f"database page {number} has an invalid header")
            if not count:
                return None
            if flags == LEAF_PAGE:
                at = PAGE.size + (count - 1) * LEAF_ELEMENT.size
                element = self._part(number, at, LEAF_ELEMENT.size)
                _, position, key_size, value_size = LEAF_ELEMENT.unpack(element)
                at += position
                key = self._part(number, at, key_size)
                return key, read_value(number, at + key_size, value_size)
            _key, number = list(_entries(self._page(number), count))[-1]
        raise BboltError("the database's tree of pages is too deep")

    def _find_bucket(self, name: bytes) -> bytes | None:
        pairs = self._walk(self._page(self.meta.root), 0, name)
        return next((top for key, top, nested in pairs if nested and key == name), None)

    def _part(self, number: int, at: int, size: int) -> bytes:
        """Read bytes at offset ``at`` of a page. They may lie in its overflow pages."""
        if number >= self.meta.page_count or size > self._page_bytes:
            raise BboltError(f"database page {number} is out of bounds")
        return _slice(self._read(number * self.meta.page_size + at, size), 0, size)

    def _bucket(self, value: bytes) -> bytes:
        if len(value) < BUCKET.size:
            raise BboltError("a database bucket has no header")
        root, _ = BUCKET.unpack_from(value)
        return self._page(root) if root else value[BUCKET.size :]

    def _page(self, number: int) -> bytes:
        """Read a page together with its overflow pages."""
        size = self.meta.page_size
        if not FIRST_PAGE <= number < self.meta.page_count:
            raise BboltError(f"database page {number} is out of bounds")
        self._pages_left -= 1
        if self._pages_left < 0:
            raise BboltError("the database refers to too many pages")
        page = self._read(number * size, size)
        if len(page) < size:
            raise BboltError(f"database page {number} is beyond the end of the file")
        own_number, _, _, overflow = PAGE.unpack_from(page)
        if own_number != number:
            raise BboltError(f"database page {number} has an invalid header")
        whole = (overflow + 1) * size
        if whole > self._page_bytes:
            raise BboltError(f"database page {number} is too long")
        if overflow:
            page = self._read(number * size, whole)
        if len(page) < whole:
            raise BboltError(f"database page {number} is beyond the end of the file")
        return page

    def _walk(
        self, page: bytes, depth: int, wanted: bytes | None, containing: bytes = b""
    ) -> Iterator[_Pair]:
        """
        Yield the keys and values in the bbolt subtree whose root is this page.

        :param wanted: skip the subtrees before the one that has this key; None to skip
            none.
        :param containing: values without these bytes are skipped.
        """
        if depth > _MAXIMUM_DEPTH:
            raise BboltError("the database's tree of pages is too deep")
        if len(page) < PAGE.size:
            raise BboltError("a database page has no header")
        _, flags, count, _ = PAGE.unpack_from(page)
        if flags & LEAF_PAGE:
            if containing in page:
                yield from _leaf(page, count, containing)
        elif flags & BRANCH_PAGE:
            entries = list(_entries(page, count))
            if wanted is not None:
                skipped = sum(key <= wanted for key, _child in entries[1:])
                del entries[:skipped]
            for _key, child in entries:
                yield from self._walk(self._page(child), depth + 1, wanted, containing)
        else:
            raise BboltError("a database page is neither a leaf nor a branch")


def open_database(read: Read, *, whole: bool = False) -> Database:
    """
    Open a bbolt file at its newest complete transaction.

    :param whole: whether any number of pages may be read, and not only a few.
    :raises BboltError: neither of the two meta pages is valid.
    """
    first = parse_meta(read(0, META_BYTES))
    valid = [] if first is None else [first]
    sizes = PAGE_SIZES if first is None else (first.page_size,)
    for size in sizes:
        second = parse_meta(read(size, META_BYTES))
        if second is not None and second.page_size == size:
            valid.append(second)
    if not valid:
        raise BboltError(
            "the file has no valid meta page: it is not a bbolt database, or is damaged"
        )
    newest = max(valid, key=lambda meta: meta.transaction)
    if not whole:
        return Database(read, newest)
    return Database(read, newest, _MAXIMUM_PAGES + newest.page_count, LARGE_PAGE_BYTES)


def _slice(page: bytes, start: int, size: int) -> bytes:
    if start + size > len(page):
        raise BboltError("an element extends beyond its database page")
    return page[start : start + size]


def _leaf(page: bytes, count: int, containing: bytes) -> Iterator[_Pair]:
    """
    Yield a leaf page's keys and values, if the value includes ``containing``.

    Other values are not copied.
    """
    step = LEAF_ELEMENT.size
    size = len(page)
    elements = LEAF_ELEMENT.iter_unpack(_slice(page, PAGE.size, count * step))
    at = PAGE.size
    for flags, position, key_size, value_size in elements:
        start = at + position + key_size
        if (end := start + value_size) > size:
            raise BboltError("an element extends beyond its database page")
        if page.find(containing, start, end) >= 0:
            yield page[start - key_size : start], page[start:end], flags & BUCKET_VALUE
        at += step


def _entries(page: bytes, count: int) -> Iterator[Entry]:
    for index in range(count):
        at = PAGE.size + index * BRANCH_ELEMENT.size
        element = _slice(page, at, BRANCH_ELEMENT.size)
        position, key_size, child = BRANCH_ELEMENT.unpack(element)
        yield _slice(page, at + position, key_size), child
