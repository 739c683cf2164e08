"""
Adds rows to a bbolt file that no process has open, in bounded memory.

No page is changed. New leaves go behind the last page, followed by new versions of the
branches above them, and by a new root. Then both meta pages are written, without a
freelist: bbolt finds the pages that nothing refers to when it opens the file.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from io import SEEK_END
from math import ceil
from typing import BinaryIO

from attrs import define, evolve, field

from e2d.archive.bbolt.layout import (
    BRANCH_ELEMENT,
    BRANCH_PAGE,
    BUCKET,
    BUCKET_VALUE,
    FIRST_PAGE,
    LEAF_ELEMENT,
    LEAF_PAGE,
    NO_FREELIST,
    PAGE,
    encode_meta,
)
from e2d.archive.bbolt.reader import BboltError, Database, Entry, open_database

type Write = Callable[[int, bytes], None]
"""A function ``write(offset, data)`` that writes all of the data to a file."""

type Row = tuple[bytes, bytes]

_BUFFER_BYTES = 1024 * 1024

_BRANCH_KEY_BYTES = 18
"""The size of the longest key in etcd's large buckets: a tombstone's revision."""


@define(eq=False)
class Tree:
    """
    Builds a bbolt bucket's B+tree by appending rows in key order.

    :param levels: the entries of the unwritten branches, the lowest first.
    """

    _file: BboltWriter
    _levels: list[list[Entry]] = field(factory=list)
    _rows: list[Row] = field(factory=list, init=False)
    _leaf_bytes: int = field(default=PAGE.size, init=False)
    _branch_capacity: int = field(init=False)

    def __attrs_post_init__(self) -> None:
        element_bytes = BRANCH_ELEMENT.size + _BRANCH_KEY_BYTES
        self._branch_capacity = (self._file.page_size - PAGE.size) // element_bytes

    def add(self, rows: Iterable[Row]) -> None:
        """Append rows, whose keys must be greater than all earlier keys."""
        page_size = self._file.page_size
        for row in rows:
            key, value = row
            size = LEAF_ELEMENT.size + len(key) + len(value)
            if self._rows and self._leaf_bytes + size > page_size:
                self._write_leaf()
            self._rows.append(row)
            self._leaf_bytes += size

    def finish(self) -> int:
        """
        Write the bbolt bucket's remaining pages, and return the number of its root
        page.
        """
        if self._rows or not self._levels:
            self._write_leaf()
        depth = 0
        while len(self._levels[depth]) > 1 or depth + 1 < len(self._levels):
            self._write_branch(depth, len(self._levels[depth]))
            depth += 1
        _key, root = self._levels[depth][0]
        return root

    def _write_leaf(self) -> None:
        first_key, _value = self._rows[0] if self._rows else (b"", b"")
        self._enter(0, (first_key, self._file.write_leaf(self._rows)))
        self._rows = []
        self._leaf_bytes = PAGE.size

    def _enter(self, depth: int, entry: Entry) -> None:
        if depth == len(self._levels):
            self._levels.append([])
        self._levels[depth].append(entry)
        # Keep two entries back: bbolt panics when it rebalances below a branch with
        # one child.
        if len(self._levels[depth]) > self._branch_capacity:
            self._write_branch(depth, len(self._levels[depth]) - 2)

    def _write_branch(self, depth: int, count: int) -> None:
        entries = self._levels[depth][:count]
        del self._levels[depth][:count]
        first_key, _page = entries[0]
        self._enter(depth + 1, (first_key, self._file.write_branch(entries)))


@define(eq=False)
class BboltWriter:
    """
    A write transaction on a bbolt file, from `open_for_writing` or `create_like`.

    Nothing takes effect before `commit`.

    Its methods raise `BboltError` if the file is damaged.

    :ivar old: the content before the transaction.
    """

    old: Database
    _write: Write
    _buckets: dict[bytes, bytes]
    _next_page: int
    _unwritten: list[bytes] = field(factory=list, init=False)
    _unwritten_bytes: int = field(default=0, init=False)
    _trees: dict[bytes, Tree] = field(factory=dict, init=False)

    @property
    def page_size(self) -> int:
        """The size of one page of the database, in bytes."""
        return self.old.meta.page_size

    def append_to(self, bucket: bytes) -> Tree:
        """Return a tree that adds rows after the last row of a top-level bucket."""
        if bucket not in self._buckets:
            raise BboltError(f"the database has no bucket {bucket.decode()}")
        edge = self.old.right_edge(bucket)
        tree = self._trees[bucket] = Tree(self, edge)
        if not edge:  # it is too small to have branches
            tree.add(self.old.pairs(bucket))
        return tree

    def replace(self, bucket: bytes) -> Tree:
        """Return an empty tree that replaces the content of a top-level bucket."""
        tree = self._trees[bucket] = Tree(self)
        return tree

    def commit(self) -> int:
        """Commit the transaction, and return the size of the database in bytes."""
        for name, tree in self._trees.items():
            self._buckets[name] = BUCKET.pack(tree.finish(), 0)
        root = self.write_leaf(sorted(self._buckets.items()), BUCKET_VALUE)
        self._flush()
        old = self.old.meta
        new = evolve(old, root=root, freelist=NO_FREELIST, page_count=self._next_page)
        for transaction in (old.transaction + 1, old.transaction + 2):
            page = encode_meta(evolve(new, transaction=transaction))
            self._write(transaction % 2 * self.page_size, page)
        return self._next_page * self.page_size

    def write_leaf(self, rows: Sequence[Row], flags: int = 0) -> int:
        """Write a leaf page with these rows, and return its page number."""
        elements = []
        content: list[bytes] = []
        element_bytes = LEAF_ELEMENT.size
        position = table_bytes = element_bytes * len(rows)
        for key, value in rows:
            elements.append(LEAF_ELEMENT.pack(flags, position, len(key), len(value)))
            position += len(key) + len(value) - element_bytes
            content += key, value
        return self._write_page(LEAF_PAGE, elements, content, table_bytes + position)

    def write_branch(self, entries: Sequence[Entry]) -> int:
        """Write a branch page with these entries, and return its page number."""
        elements = []
        position = table_bytes = BRANCH_ELEMENT.size * len(entries)
        for key, page in entries:
            elements.append(BRANCH_ELEMENT.pack(position, len(key), page))
            position += len(key) - BRANCH_ELEMENT.size
        keys = [key for key, _ in entries]
        return self._write_page(BRANCH_PAGE, elements, keys, table_bytes + position)

    def _write_page(
        self, flags: int, elements: list[bytes], content: list[bytes], body_bytes: int
    ) -> int:
        page_size = self.page_size
        used = PAGE.size + body_bytes
        pages = ceil(used / page_size)
        number = self._next_page
        self._next_page += pages
        header = PAGE.pack(number, flags, len(elements), pages - 1)
        self._unwritten += [header, *elements, *content, bytes(-used % page_size)]
        self._unwritten_bytes += pages * page_size
        if self._unwritten_bytes >= _BUFFER_BYTES:
            self._flush()
        return number

    def _flush(self) -> None:
        end = self._next_page * self.page_size
        self._write(end - self._unwritten_bytes, b"".join(self._unwritten))
        self._unwritten.clear()
        self._unwritten_bytes = 0


def open_for_writing(
    file: BinaryIO, grows: Callable[[int], object] = lambda _size: None
) -> BboltWriter:
    """
    Begin a write transaction on a bbolt file.

    The caller truncates the file to the size that `BboltWriter.commit` returns.

    :param file: open for reading and writing.
    :param grows: called with the size that the file is about to have.
    :raises BboltError: it is no bbolt file, or is damaged.
    """

    def read(at: int, size: int) -> bytes:
        file.seek(at)
        return file.read(size)

    old = open_database(read, whole=True)
    return BboltWriter(old, _writing(file, grows), old.buckets(), old.meta.page_count)


def create_like(
    old: Database, file: BinaryIO, grows: Callable[[int], object]
) -> BboltWriter:
    """
    Begin a new bbolt file with the page size and the buckets of another, all empty.

    No page of the other file is copied.

    :param file: an empty file.
    :param grows: as for `open_for_writing`.
    """
    writer = BboltWriter(old, _writing(file, grows), {}, FIRST_PAGE)
    for name in old.buckets():
        writer.replace(name)
    return writer


def _writing(file: BinaryIO, grows: Callable[[int], object]) -> Write:
    def write(at: int, data: bytes) -> None:
        if at + len(data) > file.seek(0, SEEK_END):
            grows(at + len(data))
        file.seek(at)
        file.write(data)

    return write
