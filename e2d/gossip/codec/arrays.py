"""
The format of e2d's own payloads: MessagePack arrays, whose values are read by position.

The first value is the number of the format. New versions add values only at the end,
and older ones ignore them. Any other change needs a new format number.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

import msgpack

from e2d.gossip.codec.errors import PayloadError

FORMAT = 1
"""The number of the gossip payload format: the only one that e2d writes and reads."""

_MAXIMUM_ITEMS = 64
"""
The maximum length of a list or map in a received gossip payload.

Memory is allocated for the length that a list or map declares.
"""

_ARRAY_FIRST_BYTES = range(0x90, 0xE0)
"""
All MessagePack arrays have a first byte in this range, and so do some other values.
"""

_MAXIMUM_NUMBER = (1 << 64) - 1
_SCHEMES = ("http://", "https://")


def pack(values: Sequence[object]) -> bytes:
    """
    Encode values as a MessagePack array that starts with the format number.

    :param values: text, bytes, integers, booleans, None, and lists of these.
    """
    packed: bytes = msgpack.packb([FORMAT, *values], use_bin_type=True)
    return packed


def is_packed(data: bytes) -> bool:
    """
    Whether a payload is a MessagePack array from `pack`, rather than Go's ``gob``.

    A gob begins with a length: a byte below 0x80, or one of the last eight.
    """
    return bool(data) and data[0] in _ARRAY_FIRST_BYTES


def is_of_kind(data: bytes, kind: int) -> bool:
    """
    Whether a gossip payload is an e2d message of the type ``kind``.

    Such a message is a MessagePack array that starts with a format number and the type.

    :param kind: must be below 128, since the check assumes that each of the two numbers
        takes one byte.
    """
    # The array's header and the format number take one byte each.
    return is_packed(data) and data[2:3] == bytes([kind])


def unpack(
    data: bytes, count: int, maximum_bytes: int, *, optional_count: int = 0
) -> Sequence[object]:
    """
    Decode a gossip payload: a MessagePack array that starts with the format number.

    :param count: how many values are required, without the number of the format.
    :param maximum_bytes: longer input is refused.
    :param optional_count: how many more values this version knows that older ones do
        not write.
    :return: ``count + optional_count`` values, None for missing optional ones. Values
        that a newer version added are left out.
    :raises PayloadError: they are not valid, or have another format.
    """
    if len(data) > maximum_bytes:
        raise PayloadError(f"the data has more than {maximum_bytes} bytes")
    try:
        values = msgpack.unpackb(
            data,
            use_list=True,
            raw=False,
            max_array_len=_MAXIMUM_ITEMS,
            max_map_len=_MAXIMUM_ITEMS,
            max_ext_len=0,
        )
    except (ValueError, TypeError, RecursionError, msgpack.UnpackException):
        raise PayloadError("the data is not MessagePack") from None
    if not isinstance(values, list) or not values or type(values[0]) is not int:
        raise PayloadError("the data is not in e2d's format")
    format_number, *payload = values
    if format_number != FORMAT:
        raise PayloadError(
            f"the data is in format {format_number}, which this version of e2d cannot"
            " read"
        )
    if len(payload) < count:
        raise PayloadError("the data has too few values")
    fields = Cursor(payload)
    return [fields.pull() for _ in range(count + optional_count)]


class Cursor:
    """
    Reads the fields of a list in a received gossip payload one by one, in their order
    on the wire.
    """

    def __init__(self, values: Sequence[object]) -> None:
        self._values = iter(values)

    def pull(self, default: object = None) -> object:
        """Read the next field of a received gossip record; ``default`` at its end."""
        return next(self._values, default)

    def skip(self, count: int) -> Cursor:
        """Pass over fields that are not read, and return this cursor."""
        for _ in range(count):
            self.pull()
        return self

    def pull_optional[T](self, read: Callable[..., T], *arguments: object) -> T | None:
        """
        Read the next field of a received gossip record with ``read``; None if it is nil
        or missing.
        """
        value = self.pull()
        return None if value is None else read(value, *arguments)


def read_record(value: object, what: str, count: int) -> Cursor:
    """
    Check that a decoded MessagePack value is a list of at least ``count`` fields, and
    return a cursor that reads them in order.

    :param what: its name, for the error.
    :raises PayloadError: it is not.
    """
    if not isinstance(value, list) or len(value) < count:
        raise PayloadError(f"{what} is not a list of at least {count} values")
    return Cursor(value)


def read_list(value: object, what: str, maximum: int) -> Sequence[object]:
    """
    Check that a value is a list of at most ``maximum`` similar items.

    :raises PayloadError: it is not.
    """
    if not isinstance(value, list) or len(value) > maximum:
        raise PayloadError(f"{what} are not a list of at most {maximum} items")
    return value


def read_text(value: object, what: str, maximum_bytes: int | None = None) -> str:
    """
    Check that a value is text in one line, and not empty.

    :param what: its name, for the error.
    :param maximum_bytes: the limit for its UTF-8; None: only the payload has a limit.
    :raises PayloadError: it is not.
    """
    if not isinstance(value, str) or not value or not value.isprintable():
        raise PayloadError(f"{what} is not one line of text")
    if maximum_bytes is not None and len(value.encode()) > maximum_bytes:
        raise PayloadError(f"{what} has more than {maximum_bytes} bytes")
    return value


def read_url(value: object, what: str) -> str:
    """
    Check that a value is an HTTP or HTTPS URL.

    :raises PayloadError: it is not.
    """
    url = read_text(value, what)
    if not url.startswith(_SCHEMES) or " " in url:
        raise PayloadError(f"{what} is not a URL")
    return url


def read_number(value: object, what: str) -> int:
    """
    Check that a value is an integer from 0 to 2^64 - 1.

    :raises PayloadError: it is not.
    """
    if type(value) is not int or not 0 <= value <= _MAXIMUM_NUMBER:
        raise PayloadError(f"{what} is not an unsigned 64-bit number")
    return value


def read_bytes(value: object, what: str, length: int) -> bytes:
    """
    Check that a value has exactly ``length`` bytes.

    :raises PayloadError: it does not.
    """
    if not isinstance(value, bytes) or len(value) != length:
        raise PayloadError(f"{what} is not {length} bytes long")
    return value
