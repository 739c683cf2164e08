"""
Reads MessagePack values from a stream as its bytes arrive.

A reader takes no more bytes than it needs: the end of a value is found without decoding
it.
"""

from __future__ import annotations

from collections.abc import Generator

from e2d.swim.errors import Fault, WireError

_MAX_VALUES = 4096
"""
The maximum number of items in one MessagePack value, nested ones included.

A decoded value takes far more memory than its bytes.
"""


def _fixed_sizes() -> list[tuple[int, int]]:
    """
    Build a table from a MessagePack value's first byte to its size and number of items.

    Types whose length follows the first byte are in `_LENGTH_PREFIXED`.
    """
    fixed = [(1, 0)] * 256
    for count in range(16):
        fixed[0x80 + count] = (1, 2 * count)
        fixed[0x90 + count] = (1, count)
    for size in range(32):
        fixed[0xA0 + size] = (1 + size, 0)
    numbers = (4, 8, 1, 2, 4, 8, 1, 2, 4, 8)
    for first, size in enumerate(numbers, start=0xCA):
        fixed[first] = (1 + size, 0)
    for power in range(5):
        fixed[0xD4 + power] = (2 + 2**power, 0)
    return fixed


_FIXED_SIZES = _fixed_sizes()

_LENGTH_PREFIXED = {
    0xC4: (1, 2, 0),
    0xC5: (2, 3, 0),
    0xC6: (4, 5, 0),
    0xC7: (1, 3, 0),
    0xC8: (2, 4, 0),
    0xC9: (4, 6, 0),
    0xD9: (1, 2, 0),
    0xDA: (2, 3, 0),
    0xDB: (4, 5, 0),
    0xDC: (2, 3, 1),
    0xDD: (4, 5, 1),
    0xDE: (2, 3, 2),
    0xDF: (4, 5, 2),
}
"""
The layouts of the MessagePack types that have a length field.

For each first byte that a length follows: how many bytes the length has; how many bytes
the value has without what the length counts; and whether the length counts bytes (0),
values (1) or pairs of values (2).
"""


class ValueEndFinder:
    """
    Finds the end of a MessagePack value whose bytes arrive in pieces.

    It reads each byte at most once, however the stream is cut, and remembers only its
    position.

    :param max_bytes: the limit for the value.
    """

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._position = 0
        self._open_values = 1
        self._read_values = 0

    def find(self, data: bytes | bytearray) -> int | None:
        """
        Continue to search the received bytes for the end of the MessagePack value.

        :param data: all bytes from the start of the value on.
        :return: the position where the value ends; None if that has not arrived.
        :raises WireError: the value is too large, even if most of it has not arrived.
        """
        arrived = len(data)
        while self._open_values and self._position < arrived:
            first = data[self._position]
            if (layout := _LENGTH_PREFIXED.get(first)) is None:
                size, nested = _FIXED_SIZES[first]
            else:
                width, size, unit = layout
                length = data[self._position + 1 : self._position + 1 + width]
                if len(length) < width:
                    return None
                count = int.from_bytes(length, "big")
                if unit:
                    nested = unit * count
                else:
                    size += count
                    nested = 0
            self._position += size
            self._read_values += 1
            self._open_values += nested - 1
            if (
                self._position > self._max_bytes
                or self._read_values + self._open_values > _MAX_VALUES
            ):
                raise WireError(
                    Fault.LIMIT, "a structure in the TCP stream is too large"
                )
        return None if self._open_values or self._position > arrived else self._position


type Incremental[T] = Generator[None, None, T]
"""A reader that yields whenever it needs more bytes, and finally returns its result."""


class StreamBuffer:
    """
    The bytes of a stream that have arrived and were not read yet.

    :param data: the first bytes.
    :param ended: whether no more bytes will come.
    """

    def __init__(self, data: bytes = b"", *, ended: bool = False) -> None:
        self._data = bytearray(data)
        self._ended = ended

    def add(self, data: bytes) -> None:
        """Append bytes that have arrived on the stream to the read buffer."""
        self._data += data

    def end(self) -> None:
        """Mark the end of the stream, so that a reader that needs more bytes fails."""
        self._ended = True

    def take(self, size: int) -> Incremental[bytes]:
        """
        Read ``size`` bytes, yielding until they have arrived.

        :raises WireError: the stream ended before.
        """
        while len(self._data) < size:
            yield from self._wait_for_data()
        with memoryview(self._data) as view:
            taken = bytes(view[:size])
        del self._data[:size]
        return taken

    def byte(self) -> Incremental[int]:
        """
        Read one byte of the stream as a number, yielding until it has arrived.

        :raises WireError: the stream ended before.
        """
        return (yield from self.take(1))[0]

    def value(self, max_bytes: int) -> Incremental[bytes]:
        """
        Read one whole value in MessagePack, without decoding it.

        :raises WireError: it is too large, or the stream ended before.
        """
        finder = ValueEndFinder(max_bytes)
        while (end := finder.find(self._data)) is None:
            yield from self._wait_for_data()
        return (yield from self.take(end))

    def _wait_for_data(self) -> Incremental[None]:
        if self._ended:
            raise WireError(
                Fault.TRUNCATED, "the TCP stream ends in the middle of a message"
            )
        yield
