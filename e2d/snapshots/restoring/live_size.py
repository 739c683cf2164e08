"""Estimates the size of etcd's database after a compaction and a defragmentation."""

from __future__ import annotations

import zlib
from math import ceil

from attrs import define, field

from e2d.archive.bbolt.layout import LEAF_ELEMENT, PAGE
from e2d.archive.rows import REVISION_KEY, key_in

_MAX_SAMPLE = 50_000
"""The most keys whose sizes are remembered."""

_FILL = 0.9
"""How far etcd fills pages: ``defragdb`` in ``server/storage/backend/backend.go``."""

_MIN_ROWS = 2
"""The fewest rows in a page, however large they are: bbolt's ``MinKeysPerPage``."""


@define(eq=False, repr=False)
class LiveSize:
    """
    Adds up the newest versions of the keys in a history, in bounded memory.

    Among many keys it takes a sample, which depends only on the history.
    """

    _page_size: int
    _sizes: dict[int, int] = field(factory=dict, init=False)
    _one_in: int = field(default=1, init=False)

    def add(self, revision: bytes, row: bytes) -> None:
        """Take the next row of the bucket ``key``. Raises ``BboltError`` on damage."""
        # `e2d.archive.bump` writes an empty row.
        if not row or (key := zlib.crc32(key_in(row))) % self._one_in:
            return
        if len(revision) > REVISION_KEY.size:  # a deletion
            self._sizes.pop(key, None)
            return
        self._sizes[key] = LEAF_ELEMENT.size + len(revision) + len(row)
        if len(self._sizes) > _MAX_SAMPLE:
            self._one_in *= 2
            sizes = self._sizes.items()
            self._sizes = {key: size for key, size in sizes if not key % self._one_in}

    def total_bytes(self) -> int:
        """The size of the pages that the live rows would fill."""
        return self._one_in * sum(map(self._share, self._sizes.values()))

    def _share(self, size: int) -> int:
        """The bytes that a row takes in a page with other rows of its size."""
        rows = max(_MIN_ROWS, int(_FILL * self._page_size - PAGE.size) // size)
        pages = ceil((PAGE.size + rows * size) / self._page_size)
        return pages * self._page_size // rows
