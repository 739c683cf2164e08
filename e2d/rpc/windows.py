"""
Guesses how far a request for a page of keys should reach.

Note [Small ranges]
-------------------
Whatever the limit, etcd counts all keys of the range that is asked for, under a lock of
its index that each write needs (``treeIndex.visit`` in ``mvcc/index.go``). Pages that
all end where the prefix ends would take quadratic time. So each request ends at a key
that is guessed to be a few thousand keys ahead. For this, keys are read as numbers. A
range with too many keys is narrowed by the distance between the keys that it returned.
After a range with few keys, the next one is wider. A wrong guess costs time and loses
no key. The first request counts the whole prefix, since no key is known yet.
"""

from __future__ import annotations

from collections.abc import Iterator

from attrs import define

RANGE_KEYS = 4000
"""
The number of keys above which a scan narrows the range that it requests.

etcd counts this many in under a millisecond.
"""

_NUMBER_BYTES = 512
"""How many leading bytes of a key are read as an integer, to estimate distances."""

_ALL_BITS = 8 * _NUMBER_BYTES


@define(eq=False)
class Window:
    """
    The width of the key range in a scan's next request; see Note [Small ranges].

    :param bits: the logarithm of the width. By default, the window holds all keys.
    """

    bits: int = _ALL_BITS
    _empty: int = 0

    @property
    def is_narrowed(self) -> bool:
        """Whether the window leaves out any keys."""
        return self.bits < _ALL_BITS

    def end_after(self, start: bytes) -> bytes | None:
        """The end of the window that begins at a key; None if it has no end."""
        end = _as_number(start) + (1 << self.bits)
        return None if end >> _ALL_BITS else _as_key(end)

    def start_before(self, end: bytes) -> bytes:
        """The start of the window that ends before a key."""
        return _as_key(max(0, _as_number(end) - (1 << self.bits)))

    def narrow(self, first: bytes, last: bytes) -> None:
        """Shrink to several times the distance between the ends of a page."""
        spread = abs(_as_number(last) - _as_number(first))
        self.bits = max(0, min((4 * spread).bit_length(), self.bits - 1))

    def passed(self, keys: int, most: int = RANGE_KEYS) -> None:
        """Grow if a window that was read to its end had far fewer keys than it may."""
        # Widen ever faster through a gap, which may be thousands of bits wide.
        self._empty = 0 if keys else self._empty + 1
        if keys < most // 4:
            self.bits = min(self.bits + 2 + self._empty // 16, _ALL_BITS)


def surroundings(first: bytes, last: bytes) -> Iterator[tuple[bytes, bytes]]:
    """A few ranges around two keys, each a digit wider than the one before."""
    low, high = _as_number(first), _as_number(last)
    for digits in range(4):
        margin = (high - low) << 8 * digits
        end = min(high + margin, (1 << _ALL_BITS) - 1)
        yield _as_key(max(0, low - margin)), _as_key(end)


def _as_number(key: bytes) -> int:
    return int.from_bytes(key[:_NUMBER_BYTES].ljust(_NUMBER_BYTES, b"\0"))


def _as_key(number: int) -> bytes:
    return number.to_bytes(_NUMBER_BYTES).rstrip(b"\0")
