"""Estimates how much of etcd's history a compaction would keep."""

from __future__ import annotations

import zlib

from attrs import define, field

from e2d.archive.rows import is_tombstone, key_in

_MAX_SAMPLE = 50_000
"""The most keys whose sizes are remembered."""


@define(eq=False, repr=False)
class LiveSize:
    """
    Adds up the newest versions of the keys in a history, in bounded memory.

    Among many keys it takes a sample, which depends only on the history. A row of at
    least ``_unit`` bytes is always in it. A smaller row has a chance in proportion to
    its size, and then counts as one unit.
    """

    _sizes: dict[int, int] = field(factory=dict, init=False)
    _unit: int = field(default=1, init=False)
    _all_bytes: int = field(default=0, init=False)

    def add(self, revision: bytes, row: bytes) -> None:
        """Take the next row of the bucket ``key``. Raises ``BboltError`` on damage."""
        if not row:  # `e2d.archive.bump` writes an empty row
            return
        self._all_bytes += len(row)
        key = zlib.crc32(key_in(row))
        if is_tombstone(revision) or key % self._unit >= len(row):
            self._sizes.pop(key, None)
            return
        self._sizes[key] = len(row)
        while len(self._sizes) > _MAX_SAMPLE:
            self._unit *= 2
            sizes = self._sizes.items()
            self._sizes = {key: size for key, size in sizes if key % self._unit < size}

    def fraction(self) -> float:
        """The share of the newest versions in the bytes of all rows."""
        live = sum(max(size, self._unit) for size in self._sizes.values())
        return live / max(1, self._all_bytes)
