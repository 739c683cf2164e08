"""Turns a structure in Go's ``gob`` into plain Python values."""

from __future__ import annotations

import struct
from collections.abc import Hashable, Mapping
from datetime import UTC, datetime, timedelta, timezone
from typing import Any

from attrs import define

from e2d.formats.gob import (
    Kind,
    Limits,
    ListType,
    MapType,
    OpaqueType,
    StructType,
    Type,
    decode_stream,
)

__all__ = ["decode_structure"]

_LIMITS = Limits(size_bytes=10 * 1024 * 1024, types=1024, fields=1024, depth=100)
"""
The limits for decoding a gob that Go e2db wrote.

etcd takes values of 1.5 MiB by default, and warns of a limit above 10 MiB. The depth
stays well within Python's limit of recursion.
"""

_MAXIMUM_FIELDS = 2_000_000
"""
The maximum total number of structure fields in one value of Go's gob format. A limit is
needed because one byte of input may decode to a thousand zero fields.
"""

_ZEROS: dict[Kind, object] = {
    Kind.BOOL: False,
    Kind.INT: 0,
    Kind.UINT: 0,
    Kind.FLOAT: 0.0,
    Kind.BYTES: b"",
    Kind.STRING: "",
    Kind.COMPLEX: 0j,
    Kind.INTERFACE: None,
}

# Go's Time.MarshalBinary: a version, seconds since the year 1, nanoseconds, and the
# zone's offset in minutes. Version 2 has one more byte, for the offset's seconds.
_TIME = struct.Struct(">xqih")
_TIME_BYTES = {b"\x01\x00": 15, b"\x01\xff": 15, b"\x02\x00": 16}
"""
The length of an encoded Go ``time.Time``, by its first two bytes.

This identifies a time, whose type has no name in a stream if Go first met it behind a
pointer. A ``big.Int`` begins with 2 as well, but no zero follows.
"""
_UTC_MINUTES = -1
_YEAR_ONE = datetime(1, 1, 1, tzinfo=UTC)


def decode_structure(data: bytes) -> dict[str, Any]:
    """
    Decode a gob-encoded Go structure with all of its fields, including the zero values
    that gob leaves out.

    Structures and maps are dictionaries, slices and arrays are lists; as keys of a map
    they are tuples. Times are aware, and cut to microseconds. Other types that encode
    themselves are bytes. Gob has no pointers, so nil is the zero of what it points to.
    For structures, arrays, times and what else encodes itself, that is ``None``.

    :raises ValueError: it is no such stream, or Python cannot hold a value.
    """
    stream = decode_stream(data, _LIMITS)
    return dict(_Converter(stream.types).convert(stream.identifier, stream.fields))


@define(eq=False)
class _Converter:
    """Converts the values of one gob stream to plain Python values."""

    _types: Mapping[int, Type]
    _fields_left: int = _MAXIMUM_FIELDS

    def convert(self, identifier: int, value: Any) -> Any:  # noqa: ANN401 - by type
        """
        Convert a gob value of the identified type to a Python value.

        :param value: ``None`` if the stream left it out.
        """
        kind = self._types.get(identifier)
        if value is None:
            return _zero(kind)
        match kind:
            case StructType():
                return self._structure(kind, value)
            case ListType(item):
                return [self.convert(item, element) for element in value]
            case MapType():
                return self._map(kind, value)
            case OpaqueType(gob_encoder=True) if _is_time(value):
                return _time(value)
            case _:
                return value

    def _structure(self, kind: StructType, values: Mapping[str, object]) -> object:
        self._fields_left -= len(kind.fields)
        if self._fields_left < 0:
            raise ValueError(f"a gob with more than {_MAXIMUM_FIELDS} fields in all")
        if len(dict(kind.fields)) < len(kind.fields):
            raise ValueError("a gob with two fields of one name")
        return {
            name: self.convert(identifier, values.get(name))
            for name, identifier in kind.fields
        }

    def _map(self, kind: MapType, pairs: list[tuple[object, object]]) -> object:
        items = {
            _hashable(self.convert(kind.key, key)): self.convert(kind.value, value)
            for key, value in pairs
        }
        if len(items) < len(pairs):
            raise ValueError("a map with keys that are equal in Python")
        return items


def _zero(kind: Type | None) -> object:
    match kind:
        case Kind():
            return _ZEROS[kind]
        case ListType(length=None):
            return []
        case MapType():
            return {}
        case _:
            return None


def _hashable(key: object) -> Hashable:
    if isinstance(key, dict):
        key = list(key.values())
    return tuple(map(_hashable, key)) if isinstance(key, list) else key


def _is_time(data: bytes) -> bool:
    return _TIME_BYTES.get(data[:2]) == len(data)


def _time(data: bytes) -> datetime | None:
    seconds, nanoseconds, minutes = _TIME.unpack_from(data)
    if not seconds and not nanoseconds:
        return None
    offset = timedelta(
        minutes=0 if minutes == _UTC_MINUTES else minutes,
        seconds=int.from_bytes(data[_TIME.size :], signed=True),
    )
    try:
        elapsed = timedelta(seconds=seconds, microseconds=nanoseconds // 1000)
        return (_YEAR_ONE + (elapsed + offset)).replace(tzinfo=timezone(offset))
    except (OverflowError, ValueError):
        raise ValueError("a time whose year or zone a datetime cannot hold") from None
