"""Estimates how much of etcd's history a compaction would keep."""

from __future__ import annotations

import zlib
from collections.abc import Iterable

from attrs import define, field

from e2d.archive.rows import KeyedRow, is_tombstone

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

    def add(self, rows: Iterable[KeyedRow]) -> None:
        """Take the next rows of the history."""
        for key, revision, row in rows:
            size = len(row)
            self._all_bytes += size
            name = zlib.crc32(key)
            if name % self._unit < size and not is_tombstone(revision):
                self._sizes[name] = size
            elif name in self._sizes:
                del self._sizes[name]
        while len(self._sizes) > _MAX_SAMPLE:
            self._unit *= 2
            sizes = self._sizes.items()
            self._sizes = {key: size for key, size in sizes if key % self._unit < size}

    def fraction(self) -> float:
        """The share of the newest versions in the bytes of all rows."""
        live = sum(max(size, self._unit) for size in self._sizes.values())
        return live / max(1, self._all_bytes)
