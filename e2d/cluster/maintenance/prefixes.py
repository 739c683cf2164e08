"""
Counts keys, bytes and writes by prefix, and writes keys as text that is safe to print.

Keys are counted in etcd's order, in which those of one prefix follow each other. So a
prefix is complete when the next one begins, and only the largest have to be kept: the
figures are exact, and the memory does not depend on the number of prefixes.
"""

from __future__ import annotations

import heapq
import re
from collections.abc import Mapping
from itertools import pairwise
from operator import sub
from typing import NamedTuple

from attrs import astuple, define, field, frozen

MAX_LISTED_PREFIXES = 20
"""The number of largest key prefixes that are listed. They fit on a screen."""

MAX_NAME_BYTES = 128
"""
The maximum length of a name in the list of the largest key prefixes, not counting the
prefix that the user asked about.

Names are cut off because a key may be 1.5 MB long.
"""

AUTOMATIC_DEPTHS = (1, 2, 3, 4)
"""
The numbers of path segments by which keys are grouped if no depth is given.

Four are enough for Kubernetes' /registry/GROUP/RESOURCE/NAMESPACE/.
"""

_DOMINANT_FRACTION = 0.5
"""
The fraction of all bytes above which a key prefix is too coarse for the usage report,
and is split into sub-prefixes.
"""

_NOTABLE_FRACTION = 0.05
"""
The fraction of all bytes that a sub-prefix needs before the usage report splits a key
prefix.
"""

_UNSAFE = re.compile(rb"[^!-~]|['\\]")
_ESCAPE = re.compile(rb"\\(?:x([0-9a-fA-F]{2}))?")


def escape_key(key: bytes) -> str:
    r"""Write a key as one word of ASCII, with ``\xNN`` for all other bytes."""
    return _UNSAFE.sub(lambda match: b"\\x%02x" % match[0][0], key).decode("ascii")


def unescape_key(text: bytes) -> bytes:
    """
    The reverse of `escape_key`. Bytes that are not escaped stand for themselves.

    :raises ValueError: a backslash begins no escape.
    """

    def byte(match: re.Match[bytes]) -> bytes:
        if match[1] is None:
            raise ValueError(
                r"a backslash must begin \xNN, with two hexadecimal digits;"
                r" write \x5c for a backslash"
            )
        return bytes([int(match[1], 16)])

    return _ESCAPE.sub(byte, text)


class Writes(NamedTuple):
    """How often a key was put or deleted, and the bytes of key and values in all."""

    writes: int
    written_bytes: int


@frozen(kw_only=True)
class RecentWrites:
    """
    The writes in etcd's history, or in a sample from its newest revisions.

    :param revisions: how many revisions were read.
    :param kept_revisions: how many revisions the history has.
    :param scale: the estimated bytes of the whole history, as a multiple of those that
        were read.
    """

    by_key: Mapping[bytes, Writes]
    revisions: int
    kept_revisions: int
    scale: float = 1.0

    @property
    def is_sample(self) -> bool:
        """Whether a part of the history was not read."""
        return self.revisions < self.kept_revisions

    def most_written(self, count: int) -> list[tuple[bytes, Writes]]:
        """The keys with the most written bytes, in descending order."""
        items = self.by_key.items()
        return heapq.nlargest(count, items, key=lambda item: item[1].written_bytes)


NO_WRITES = RecentWrites(by_key={}, revisions=0, kept_revisions=0)


@frozen
class Usage:
    """
    The number and total size of a group of keys, and the recent writes to them.

    :param size_bytes: the total size of the keys and their current values.
    :param new_keys: how many of the keys were created recently.
    :param new_bytes: the total size of the recently created keys.
    :param writes: the puts and deletes, also of keys that no longer exist.
    :param written_bytes: the total size of the keys and values in these writes.
    """

    keys: int = 0
    size_bytes: int = 0
    new_keys: int = 0
    new_bytes: int = 0
    writes: int = 0
    written_bytes: int = 0


@frozen(kw_only=True)
class Top:
    """
    The key prefixes that take the most space, at one depth of path segments.

    :param largest: the largest first. A key with too few slashes is its own prefix.
    :param prefixes: how many there are, including those that are not named.
    """

    depth: int
    largest: tuple[tuple[bytes, Usage], ...]
    prefixes: int
    total: Usage

    @property
    def others(self) -> Usage:
        """The combined usage of the key prefixes that are too small to be listed."""
        named = [astuple(usage) for _, usage in self.largest]
        columns = zip(astuple(self.total), *named, strict=True)
        return Usage(*(total - sum(parts) for total, *parts in columns))


type _Sums = tuple[int, int, int, int, int, int]
"""
Running totals over all keys counted so far, in the order of the fields of `Usage`.

A prefix's usage is the difference between the totals after and before its keys.
"""


def _weight(size_bytes: int, written_bytes: int, scale: float) -> float:
    """
    The bytes by which a prefix is ranked.

    A sum would count those current values twice that were written recently.
    """
    return max(size_bytes, scale * written_bytes)


@define(eq=False)
class _Level:
    """
    Collects the largest key prefixes at one depth. In a tie, the first is kept.

    :param scale: see `RecentWrites`. With 0, only current keys count for the ranking.
    """

    depth: int
    scale: float
    name: bytes = b""
    _heap: list[tuple[float, int, bytes, _Sums, _Sums]] = field(factory=list)
    _before: _Sums = (0, 0, 0, 0, 0, 0)
    _count: int = 0

    def begin(self, name: bytes, sums: _Sums) -> None:
        """
        Start counting the key prefix ``name``, and finish the previous prefix. ``sums``
        are the totals of all keys so far.
        """
        if self.name and (self.scale or sums[0] > self._before[0]):
            self._count += 1
            before = self._before
            weight = _weight(sums[1] - before[1], sums[5] - before[5], self.scale)
            heap = self._heap
            has_room = len(heap) < MAX_LISTED_PREFIXES
            if has_room or weight > heap[0][0]:
                keep = heapq.heappush if has_room else heapq.heappushpop
                keep(heap, (weight, -self._count, self.name, before, sums))
        self.name = name
        self._before = sums

    def top(self, sums: _Sums) -> Top:
        self.begin(b"", sums)
        largest = tuple(
            (name, Usage(*map(sub, after, before)))
            for _, _, name, before, after in sorted(self._heap, reverse=True)
        )
        total = Usage(*sums)
        return Top(depth=self.depth, largest=largest, prefixes=self._count, total=total)


class PrefixCounter:
    """
    Finds the largest prefixes among keys that come in ascending order.

    :param prefix: the prefix that all the keys share.
    :param depth: how many parts after it make a prefix; None to choose that by the
        sizes. A part ends with a slash, and has at least one byte before it.
    :param recent: the writes to keys with this prefix, which are counted too.
    """

    def __init__(
        self, prefix: bytes, depth: int | None, recent: RecentWrites = NO_WRITES
    ) -> None:
        self._start = len(prefix)
        depths = AUTOMATIC_DEPTHS if depth is None else (depth,)
        self._scale = recent.scale if recent.by_key else 0.0
        self._levels = [
            _Level(level_depth, scale)
            for level_depth in depths
            for scale in {self._scale, 0.0}
        ]
        self._total: _Sums = (0, 0, 0, 0, 0, 0)
        self._recent = recent
        self._written_keys = sorted(recent.by_key, reverse=True)

    def add(self, key: bytes, value_bytes: int, *, new: bool) -> None:
        """
        Add the next key, in ascending order, to the totals of its prefixes.

        :param new: whether the key was created recently. Such keys are also totalled
            separately.
        """
        while self._written_keys and self._written_keys[-1] <= key:
            self._add_writes(self._written_keys.pop())
        self._enter(key)
        size = len(key) + value_bytes
        keys, all_bytes, new_keys, new_bytes, writes, written = self._total
        if new:
            new_keys += 1
            new_bytes += size
        self._total = keys + 1, all_bytes + size, new_keys, new_bytes, writes, written

    def _add_writes(self, key: bytes) -> None:
        self._enter(key)
        writes, written = self._recent.by_key[key]
        total = self._total
        self._total = (*total[:4], total[4] + writes, total[5] + written)

    def _enter(self, key: bytes) -> None:
        """Begin each prefix of this key that the previous key did not have."""
        head = key[: self._start + MAX_NAME_BYTES]
        end = self._start
        parts = 0
        for level in self._levels:
            while parts < level.depth and end < len(head):
                end = head.find(b"/", end + 1) + 1 or len(head)
                parts += 1
            if (name := head[:end]) != level.name:
                level.begin(name, self._total)

    def top(self) -> Top:
        """The largest prefixes by size or by writes, once all keys have been added."""
        return self._top(self._scale)

    def top_by_size(self) -> Top:
        """Like `top`, but only current keys choose the prefixes and their order."""
        return self._top(0.0)

    def _top(self, scale: float) -> Top:
        while self._written_keys:
            self._add_writes(self._written_keys.pop())
        tops = [
            level.top(self._total) for level in self._levels if level.scale == scale
        ]
        for top, deeper in pairwise(tops):
            if not _is_more_informative(deeper, top, scale):
                return top
        return tops[-1]


def _is_more_informative(deeper: Top, top: Top, scale: float) -> bool:
    def weight(usage: Usage) -> float:
        return _weight(usage.size_bytes, usage.written_bytes, scale)

    if not top.largest:
        return False
    name, whole = top.largest[0]
    part_name, part = deeper.largest[0]
    total = weight(top.total)
    is_group = part.keys > 1 or (
        scale > 0 and part.writes > 1 and part_name.endswith(b"/")
    )
    return (
        weight(whole) > _DOMINANT_FRACTION * total
        and part_name.startswith(name)
        and weight(part) >= _NOTABLE_FRACTION * total
        and (is_group or part.size_bytes > _DOMINANT_FRACTION * total)
        and deeper.largest != top.largest
    )
