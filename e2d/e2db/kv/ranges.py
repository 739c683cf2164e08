"""Ranges of keys, and sets of them."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Sequence

type Range = tuple[bytes, bytes]
"""A range of keys: its first key, and the first key after it."""

type Ranges = Sequence[Range]
"""A sorted sequence of key ranges that are neither empty nor overlapping."""

END = b"\xff"
"""An upper bound that is greater than every key, since keys are UTF-8."""


def single(key: bytes) -> Range:
    """
    The range of one key, with an empty end as in etcd's API. It can't be used in
    ``Ranges``, where each range needs a real end.
    """
    return (key, b"")


def prefixed(prefix: bytes) -> Range:
    """The keys that begin with a prefix, which is not empty."""
    return (prefix, prefix[:-1] + bytes((prefix[-1] + 1,)))


def request_for(keys: Range, **options: object) -> dict[str, object]:
    """The fields of a request to etcd about a range."""
    return {"key": keys[0], "range_end": keys[1], **options}


def contains(ranges: Ranges, key: bytes) -> bool:
    """Whether a key is in one of the ranges."""
    place = bisect_right(ranges, (key, END))
    return place > 0 and key < ranges[place - 1][1]


def union(ranges: Iterable[Range]) -> Ranges:
    """The keys that are in any of the ranges, which may be empty or overlap."""
    merged: list[Range] = []
    for start, end in sorted(ranges):
        if merged and start <= merged[-1][1]:
            merged[-1] = (merged[-1][0], max(end, merged[-1][1]))
        elif start < end:
            merged.append((start, end))
    return merged


def complement(ranges: Ranges) -> Ranges:
    """The keys that are in none of the ranges."""
    edges = [b"", *(edge for keys in ranges for edge in keys), END]
    return union(zip(edges[::2], edges[1::2], strict=True))


def intersection(first: Ranges, second: Ranges) -> Ranges:
    """The keys that are in both sets of ranges."""
    return complement(union([*complement(first), *complement(second)]))
