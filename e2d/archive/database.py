"""
Checks a snapshot while it streams by: etcd's checksum, and the revision in it.

A snapshot is etcd's database, a bbolt file, followed by the SHA-256 of that file.

Note [Last keys]
----------------
etcd keeps its history in the bucket ``key``, sorted by revision. So the newest revision
is the last key of that bucket's tree. After a compaction it may be in the bucket
``meta`` instead. The pages of a tree come in any order, mixed with outdated copies, and
a database is too large to be kept. So `RevisionFinder` remembers eight bytes of each
page, its last revision or its last child, and follows them once all pages have come.

A page with large values has overflow pages, and so any size. Its last key may come many
pieces later than its table of elements, so the offset of that key is kept.

The keys are those of etcd's ``server/storage/mvcc`` and ``server/storage/schema``.
"""

from __future__ import annotations

import hashlib
import struct
from array import array
from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Protocol

from attrs import define, field, frozen

from e2d.archive.bbolt.layout import (
    BRANCH_ELEMENT,
    BRANCH_PAGE,
    BUCKET,
    BUCKET_VALUE,
    LEAF_ELEMENT,
    LEAF_PAGE,
    MAGIC,
    META,
    META_PAGE,
    PAGE,
    PAGE_SIZES,
)
from e2d.model import Revision

CHECKSUM_BYTES = hashlib.sha256().digest_size
"""The size of the SHA-256 that follows the database in a snapshot."""


class Sha256(Protocol):
    """A SHA-256 of ``hashlib``, or one that is computed in another thread."""

    def update(self, data: bytes | memoryview, /) -> None:
        """Add the next bytes."""

    def copy(self) -> hashlib._Hash:
        """The hash of all bytes so far."""


@define(eq=False)
class SnapshotChecksum:
    """Compares the last 32 bytes of a snapshot with the SHA-256 of all before them."""

    _last_bytes: bytes = field(default=b"", init=False)
    _database_hash: Sha256 = field(factory=hashlib.sha256)

    def update(self, data: bytes) -> None:
        """
        Add the snapshot's next bytes to the checksum. A large piece is not copied.
        """
        if len(data) >= CHECKSUM_BYTES:
            self._database_hash.update(self._last_bytes)
            self._database_hash.update(memoryview(data)[:-CHECKSUM_BYTES])
            self._last_bytes = data[-CHECKSUM_BYTES:]
            return
        tail = self._last_bytes + data
        self._database_hash.update(tail[:-CHECKSUM_BYTES])
        self._last_bytes = tail[-CHECKSUM_BYTES:]

    @property
    def matches(self) -> bool:
        """Whether the snapshot ends with the checksum of its database."""
        return self._last_bytes == self._database_hash.copy().digest()

    def full_hash(self) -> hashlib._Hash:
        """The SHA-256 of the snapshot so far, including etcd's 32-byte checksum."""
        whole = self._database_hash.copy()
        whole.update(self._last_bytes)
        return whole


_REVISION = struct.Struct(">Q")

_REVISION_KEY_SIZES = frozenset({17, 18})
"""
The sizes in bytes of a revision as a key in etcd's database.

Such a key is 8 bytes, ``_`` and 8 bytes; a tombstone has a ``t`` after that.
"""

_COMPACTIONS = frozenset({b"scheduledCompactRev", b"finishedCompactRev"})

_PAGE_REFERENCE = 1 << 63
"""
The bit that marks a value as the number of a child page, and not a revision.

While a snapshot is scanned for its last revision, one or the other is remembered for
each bbolt page. Revisions are never large enough to have this bit.
"""

_MAX_AWAITED_KEYS = 1000
"""
The maximum number of partly received bbolt leaf pages that are tracked until their last
key arrives, while a streamed snapshot is scanned for its revision.

There is rarely more than one at a time, since only outdated pages overlap others in the
file.
"""

_MAX_DEPTH = 16
_MAX_BUCKETS = 64
"""The maximum number of top-level buckets that are read. etcd has about a dozen."""
_MAX_BRANCHES = 10_000
"""
The maximum number of bbolt branch pages that are remembered while a snapshot streams
by, because they may lead to a bucket's data.

A million etcd leases need a hundred such pages.
"""


HEAD_BYTES = PAGE.size + META.size
"""The number of bytes at the start of a file that identify a bbolt database."""


def is_database(head: bytes) -> bool:
    """
    Whether a file that begins with these bytes is a bbolt file.

    The magic number alone is not enough: a compressed file may have it there, too.
    """
    if len(head) < HEAD_BYTES:
        return False
    number, flags, _, _ = PAGE.unpack_from(head)
    magic, *_ = META.unpack_from(head, PAGE.size)
    return (number, flags, magic) == (0, META_PAGE, MAGIC)


@frozen
class AuthState:
    """
    The state of etcd's authentication, which changes without a new revision of keys.

    :param revision: counts changes of users and roles. ``auth disable`` counts as a
        change; ``auth enable`` does not.
    """

    revision: int
    enabled: bool

    @classmethod
    def of_bucket(cls, pairs: Mapping[bytes, bytes]) -> AuthState:
        """
        Read the state of authentication from the content of etcd's ``auth`` bucket.
        """
        revision = int.from_bytes(pairs.get(b"authRevision", b"")[:8], "big")
        return cls(revision, enabled=pairs.get(b"authEnabled") == b"\x01")


@define(eq=False)
class RevisionFinder:
    """
    Finds the newest revision in a database that streams by, without keeping it.

    See Note [Last keys].

    :ivar page_count: how many pages the database claims to have; 0 if unknown.
    """

    _page_size: int = field(default=0, init=False)
    _root: int = field(default=0, init=False)
    _transaction: int = field(default=-1, init=False)
    page_count: int = field(default=0, init=False)
    _buffer: bytes = field(default=b"", init=False)
    _last_keys: array[int] = field(factory=lambda: array("Q"), init=False)
    _awaited: dict[int, tuple[int, bytes]] = field(factory=dict, init=False)
    _branches: dict[int, tuple[int, ...]] = field(factory=dict, init=False)
    _history_roots: dict[int, int] = field(factory=dict, init=False)
    _compacted: dict[int, int] = field(factory=dict, init=False)
    _auth: dict[int, AuthState] = field(factory=dict, init=False)

    def update(self, data: bytes) -> None:
        """Scan the next bytes of etcd's database, in search of its newest revision."""
        data = self._buffer + data if self._buffer else data
        start = len(self._last_keys) * self._page_size
        self._buffer = self._read_pages(data)
        self._read_awaited_keys(data, start)

    def finish(self) -> Revision | None:
        """
        Return the newest revision in the scanned snapshot; None if it is not a whole
        etcd database.
        """
        if not 0 < self.page_count <= len(self._last_keys):
            return None
        leaves = list(self._bucket_pages())
        roots = [
            self._history_roots[leaf] for leaf in leaves if leaf in self._history_roots
        ]
        compacted = max((self._compacted.get(leaf, 0) for leaf in leaves), default=0)
        last = self._follow(roots[0]) if roots else None
        return None if last is None else Revision(max(1, last, compacted))

    def auth(self) -> AuthState | None:
        """
        The state of etcd's users and roles in the scanned snapshot, after `finish`;
        None if it was not found.
        """
        for page in self._bucket_pages():
            if page in self._auth:
                return self._auth[page]
        return None

    def _read_pages(self, data: bytes) -> bytes:
        """
        Scan each complete bbolt page in the data, and return the bytes that are left
        over.

        Overflow pages need not have arrived yet.
        """
        if not self._last_keys and len(data) >= HEAD_BYTES:
            _magic, _version, page_size, *_ = META.unpack_from(data, PAGE.size)
            self._page_size = page_size if page_size in PAGE_SIZES else 0
        size = self._page_size
        at = 0
        while size and at + size <= len(data):
            number, flags, count, _ = PAGE.unpack_from(data, at)
            value = 0
            if number == len(self._last_keys):
                value = self._read_page(number, flags, count, data, at)
            self._last_keys.append(value)
            at += size
        return data[at:] if size else b""

    def _read_awaited_keys(self, data: bytes, start: int) -> None:
        """
        Read the last keys of earlier leaf pages that extend into this piece of data.

        :param start: the offset of ``data`` in the database.
        """
        for number, (offset, known) in tuple(self._awaited.items()):
            at = offset + len(known) - start
            key = known + data[at : at + _REVISION.size - len(known)]
            self._awaited[number] = offset, key
            if len(key) == _REVISION.size:
                del self._awaited[number]
                self._last_keys[number] = _REVISION.unpack(key)[0] & ~_PAGE_REFERENCE

    def _read_page(
        self, number: int, flags: int, count: int, data: bytes, at: int
    ) -> int:
        """
        Summarize a bbolt page as one number, for finding the database's newest
        revision.

        :return: a leaf's last revision, or a reference to a branch's last child; 0 for
            any other page.
        """
        try:
            if number <= 1:
                self._read_meta(data, at + PAGE.size)
            elif flags == LEAF_PAGE and count:
                return self._read_leaf(number, count, data, at)
            elif flags == BRANCH_PAGE and count:
                return self._read_branch(number, count, data, at)
        except struct.error:
            pass  # out of bounds: an outdated page that no other refers to
        return 0

    def _read_meta(self, data: bytes, at: int) -> None:
        magic, _, _, _, root, _, _, pages, transaction = META.unpack_from(data, at)
        if magic == MAGIC and transaction > self._transaction:
            self._transaction = transaction
            self._root = root
            self.page_count = pages

    def _read_leaf(self, number: int, count: int, data: bytes, at: int) -> int:
        element = at + PAGE.size + (count - 1) * LEAF_ELEMENT.size
        flags, position, key_bytes, _ = LEAF_ELEMENT.unpack_from(data, element)
        if flags & BUCKET_VALUE:
            self._read_buckets(number, data, at)
            return 0
        if key_bytes not in _REVISION_KEY_SIZES:
            return 0
        if element + position + _REVISION.size > len(data):
            if len(self._awaited) < _MAX_AWAITED_KEYS:
                offset = number * self._page_size + element + position - at
                self._awaited[number] = offset, b""
            return 0
        (revision,) = _REVISION.unpack_from(data, element + position)
        return int(revision) & ~_PAGE_REFERENCE

    def _read_branch(self, number: int, count: int, data: bytes, at: int) -> int:
        first = at + PAGE.size
        last = first + (count - 1) * BRANCH_ELEMENT.size
        _, key_bytes, child = BRANCH_ELEMENT.unpack_from(data, last)
        is_skipped = (
            key_bytes in _REVISION_KEY_SIZES or len(self._branches) >= _MAX_BRANCHES
        )
        if not is_skipped and count <= _MAX_BUCKETS:
            table = BRANCH_ELEMENT.iter_unpack(data[first : last + BRANCH_ELEMENT.size])
            self._branches[number] = tuple(page for _, _, page in table)
        return _PAGE_REFERENCE | int(child)

    def _read_buckets(self, number: int, data: bytes, at: int) -> None:
        """
        Scan a page that lists etcd's buckets.

        Remember the root of ``key``, the compacted revision in ``meta``, and the state
        of ``auth``.
        """
        page = data[at : at + self._page_size]  # without overflow, whatever it claims
        for name, value in islice(_pairs(page), _MAX_BUCKETS):
            if name == b"key" and len(value) >= BUCKET.size:
                root, _ = BUCKET.unpack_from(value)
                inline = value[BUCKET.size :]
                self._history_roots[number] = (
                    _PAGE_REFERENCE | root if root else _last_revision(inline)
                )
            elif name == b"meta" and len(value) > BUCKET.size + PAGE.size:
                self._compacted[number] = _compacted_revision(value[BUCKET.size :])
            elif name == b"auth" and len(value) > BUCKET.size + PAGE.size:
                pairs = dict(_pairs(value, BUCKET.size))
                self._auth[number] = AuthState.of_bucket(pairs)

    def _bucket_pages(self) -> Iterator[int]:
        """The bbolt leaf pages that list the buckets; there is one, or a few."""
        waiting = [self._root]
        visited = 0
        while waiting and visited < _MAX_BUCKETS:
            page = waiting.pop()
            visited += 1
            if page in self._branches:
                waiting.extend(self._branches[page])
            else:
                yield page

    def _follow(self, value: int) -> int | None:
        """
        Find the last revision in a bbolt subtree by following each branch's last child.
        """
        for _ in range(_MAX_DEPTH):
            if not value & _PAGE_REFERENCE:
                return value
            page = value & ~_PAGE_REFERENCE
            if page >= len(self._last_keys):
                return None
            value = self._last_keys[page]
        return None


def _pairs(data: bytes, at: int = 0) -> Iterator[tuple[bytes, bytes]]:
    *_, count, _ = PAGE.unpack_from(data, at)
    for index in range(count):
        element = at + PAGE.size + index * LEAF_ELEMENT.size
        _, position, key_size, value_size = LEAF_ELEMENT.unpack_from(data, element)
        start = element + position
        yield (
            data[start : start + key_size],
            data[start + key_size : start + key_size + value_size],
        )


def _last_revision(page: bytes) -> int:
    """The last revision in an inline bucket, which has no page of its own."""
    last = 0
    for key, _ in _pairs(page):
        if len(key) in _REVISION_KEY_SIZES:
            last = int(_REVISION.unpack_from(key)[0]) & ~_PAGE_REFERENCE
    return last


def _compacted_revision(page: bytes) -> int:
    """
    Read the newest compacted revision from etcd's bbolt bucket ``meta``; 0 if there is
    none.

    :param page: the bucket's inline page.
    """
    revisions = [
        _REVISION.unpack_from(value)[0]
        for key, value in _pairs(page)
        if key in _COMPACTIONS and len(value) in _REVISION_KEY_SIZES
    ]
    return max(revisions, default=0)
