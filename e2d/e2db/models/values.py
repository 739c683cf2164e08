"""The types of values: how each is checked, written as JSON, read, and put in a key."""

from __future__ import annotations

import math
from base64 import b64decode, b64encode
from collections.abc import (
    Callable,
    Mapping,
    MutableMapping,
    MutableSequence,
    MutableSet,
    Sequence,
)
from collections.abc import Set as AbstractSet
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from ipaddress import (
    IPv4Address,
    IPv4Interface,
    IPv4Network,
    IPv6Address,
    IPv6Interface,
    IPv6Network,
    ip_address,
    ip_network,
)
from pathlib import Path
from typing import Any
from uuid import UUID

from attrs import evolve, frozen

from e2d.e2db.models import ordering

type Value = Any
"""The Python value of a row's field."""

type Json = Any
"""A value that the module ``json`` reads and writes."""

_INTEGER_LIMIT = 10**ordering.MAX_DIGITS

_ROUNDING_MESSAGE = (
    "has more digits than a float keeps: round it with float(), or declare the field"
    " as int or Decimal"
)

CONTAINERS: Mapping[type, type] = {
    **{kind: kind for kind in (list, set, frozenset, tuple, dict)},
    Sequence: list,
    MutableSequence: list,
    AbstractSet: set,
    MutableSet: set,
    Mapping: dict,
    MutableMapping: dict,
}
"""
Maps the container class in an annotation to the class that its values are read as.
"""

_MISLEADING_SUBCLASSES = (bool, datetime, str, bytes, IPv4Interface, IPv6Interface)
"""
Types that are not accepted for their base classes: a bool does not count as an int, nor
a str as a sequence.
"""


class Mismatch(ValueError):
    """
    A value does not fit its type. The text never has the value, which may be secret.

    :ivar path: the fields that lead to it, each after a dot.
    """

    path = ""


class Unstorable(Mismatch):
    """
    A value has the right type for its field but cannot be stored, such as an empty
    value for a required field. It may still be used in a query.
    """


def unchanged(value: Value) -> Value:
    """Return the value as it is: the conversion for types that JSON has itself."""
    return value


@frozen
class ValueType:
    """
    A type that a field can have.

    :param name: describes it in the stored schema.
    :param dump: checks a value and makes JSON of it; raises `Mismatch`.
    :param load: the inverse.
    :param key: encodes a checked value for a key; None if values have no order.
    """

    name: str
    dump: Callable[[Value], Json]
    load: Callable[[Json], Value] = unchanged
    key: Callable[[Value], bytes] | None = None


def checked(value: Value, *kinds: type) -> Value:
    """Return the value if it is of one of the given classes, or raise `Mismatch`."""
    kind = type(value)
    if kind in kinds or (
        isinstance(value, kinds)
        and all(
            subclass in kinds
            for subclass in _MISLEADING_SUBCLASSES
            if isinstance(value, subclass)
        )
    ):
        return value
    found = "None" if value is None else kind.__name__
    raise Mismatch(f"must be {kinds[0].__name__}, not {found}")


def _dump_integer(value: Value) -> int:
    if abs(checked(value, int)) >= _INTEGER_LIMIT:
        raise Mismatch(f"has more than {ordering.MAX_DIGITS} digits: use Decimal")
    return int(value)


def _dump_float(value: Value) -> float | str:
    checked(value, float, int)
    number = float(_dump_integer(value) if isinstance(value, int) else value)
    if isinstance(value, int) and number != value:
        raise Unstorable(_ROUNDING_MESSAGE)
    return number if math.isfinite(number) else repr(number)


def _load_float(data: Json) -> float:
    """
    Read a stored value as a float, and refuse it if that would lose digits.

    In a migration the data may be that of an int, a Decimal or a str.
    """
    number = float(data)
    if number == data or math.isnan(number):
        return number
    if isinstance(data, str) and Decimal(data) in (
        Decimal(number),
        Decimal(repr(number)),
    ):
        return number
    raise Mismatch(_ROUNDING_MESSAGE)


def _dump_decimal(value: Value) -> str:
    number = Decimal(checked(value, Decimal, int))
    if not number.is_finite():
        raise Mismatch("must be a finite number")
    return str(number)


def _dump_moment(value: datetime) -> str:
    if checked(value, datetime).utcoffset() is None:
        raise Mismatch("has no time zone: give it one, as in datetime.now(UTC)")
    return value.isoformat()


def _dump_time(value: time) -> str:
    if checked(value, time).tzinfo is not None:
        raise Mismatch("has a time zone: leave it out, or use datetime")
    return value.isoformat()


def _as_text(
    name: str,
    kinds: Sequence[type],
    parse: Callable[[str], Value],
    key: Callable[[Value], bytes],
) -> ValueType:
    return ValueType(name, lambda value: str(checked(value, *kinds)), parse, key)


def _key_of_text(value: Value) -> bytes:
    return ordering.of_text(str(value))


def _dump_json(value: Value) -> Json:
    if isinstance(value, list):
        return [_dump_json(item) for item in value]
    if isinstance(value, dict) and all(type(key) is str for key in value):
        return {key: _dump_json(item) for key, item in value.items()}
    if type(value) is int:
        return _dump_integer(value)
    if (
        value is None
        or type(value) in (str, bool)
        or (type(value) is float and math.isfinite(value))
    ):
        return value
    raise Mismatch(f"has a {type(value).__name__} that is not JSON: declare its type")


ANY = ValueType("json", _dump_json)

SCALARS: Mapping[type, ValueType] = {
    str: ValueType(
        "str", lambda value: str.__str__(checked(value, str)), key=ordering.of_text
    ),
    bool: ValueType(
        "bool", lambda value: checked(value, bool), key=ordering.of_integer
    ),
    int: ValueType("int", _dump_integer, key=ordering.of_integer),
    float: ValueType("float", _dump_float, _load_float, ordering.of_float),
    Decimal: ValueType(
        "decimal", _dump_decimal, lambda data: Decimal(str(data)), ordering.of_decimal
    ),
    bytes: ValueType(
        "bytes",
        lambda value: b64encode(checked(value, bytes, bytearray)).decode(),
        lambda data: b64decode(data, validate=True),
        ordering.of_bytes,
    ),
    datetime: ValueType(
        "datetime", _dump_moment, datetime.fromisoformat, ordering.of_moment
    ),
    date: ValueType(
        "date",
        lambda value: checked(value, date).isoformat(),
        date.fromisoformat,
        lambda value: value.isoformat().encode(),
    ),
    timedelta: ValueType(
        "timedelta",
        lambda value: checked(value, timedelta) // timedelta.resolution,
        lambda data: timedelta(microseconds=data),
        ordering.of_duration,
    ),
    time: ValueType("time", _dump_time, time.fromisoformat, _key_of_text),
    UUID: _as_text("uuid", [UUID], UUID, _key_of_text),
    Path: _as_text("path", [Path], Path, _key_of_text),
    IPv4Address: _as_text("ipv4", [IPv4Address], IPv4Address, ordering.of_address),
    IPv6Address: _as_text("ipv6", [IPv6Address], IPv6Address, ordering.of_address),
    IPv4Network: _as_text("ipv4net", [IPv4Network], IPv4Network, ordering.of_network),
    IPv6Network: _as_text("ipv6net", [IPv6Network], IPv6Network, ordering.of_network),
}


def union(kinds: Sequence[type]) -> ValueType:
    """
    Return how to check and store a model's field that is annotated as a union of IPv4
    and IPv6 addresses, or of such networks.

    Other unions are refused: their types could not be distinguished when read.
    """
    if all(kind in (IPv4Address, IPv6Address) for kind in kinds):
        return _as_text("ip", kinds, ip_address, ordering.of_address)
    if all(kind in (IPv4Network, IPv6Network) for kind in kinds):
        return _as_text("ipnet", kinds, ip_network, ordering.of_network)
    raise Mismatch(
        "is a union of several types, which can't be stored: annotate it with one"
        " type, with an optional type such as int | None, or with Any"
    )


def optional(inner: ValueType) -> ValueType:
    """The value type that allows None as well as the values of ``inner``."""

    def or_none(convert: Callable[[Value], Value]) -> Callable[[Value], Value]:
        return lambda value: None if value is None else convert(value)

    return ValueType(
        f"{inner.name}?", or_none(inner.dump), or_none(inner.load), inner.key
    )


def literal(choices: Sequence[Value]) -> ValueType:
    """The value type that allows only the given choices, all of one scalar type."""
    kinds = {type(choice) for choice in choices}
    if len(kinds) != 1 or not kinds <= SCALARS.keys():
        raise Mismatch("must have values of one type, such as str or int")
    inner = SCALARS[kinds.pop()]
    listed = ", ".join(sorted({ascii(inner.dump(choice)) for choice in choices}))

    def dump(value: Value) -> Json:
        if value not in choices:
            raise Mismatch(f"must be one of {listed}")
        return inner.dump(value)

    return evolve(inner, name=f"{inner.name}({listed})", dump=dump)


def enumeration(kind: type[Enum]) -> ValueType:
    """The value type for an enum, whose members are stored and ordered by value."""
    choices = [member.value for member in kind.__members__.values()]
    name = literal(choices).name
    inner = SCALARS[type(choices[0])]
    key = inner.key
    assert key is not None
    return ValueType(
        name,
        lambda value: inner.dump(checked(value, kind).value),
        lambda data: kind(inner.load(data)),
        lambda value: key(value.value),
    )


def collection(kind: type, item: ValueType) -> ValueType:
    """The value type for a list, set, frozenset or tuple of any length."""
    concrete = CONTAINERS[kind]
    return ValueType(
        f"{concrete.__name__}[{item.name}]",
        lambda value: [item.dump(element) for element in checked(value, kind)],
        lambda data: concrete(map(item.load, checked(data, list))),
    )


def fixed_tuple(items: Sequence[ValueType]) -> ValueType:
    """The value type for a tuple of fixed length, with a type for each position."""

    def pairs(values: Sequence[Value]) -> list[tuple[ValueType, Value]]:
        if len(values) != len(items):
            raise Mismatch(f"must have {len(items)} items, not {len(values)}")
        return list(zip(items, values, strict=True))

    return ValueType(
        f"({', '.join(item.name for item in items)})",
        lambda value: [
            item.dump(element) for item, element in pairs(checked(value, tuple))
        ],
        lambda data: tuple(
            item.load(element) for item, element in pairs(checked(data, list))
        ),
    )


def mapping(kind: type, key: ValueType, item: ValueType) -> ValueType:
    """
    The value type for a dict: a JSON object if its keys are text, otherwise a list of
    pairs.
    """

    def dump(value: Value) -> Json:
        pairs = [
            [key.dump(name), item.dump(element)]
            for name, element in checked(value, kind).items()
        ]
        return dict(pairs) if key is SCALARS[str] else pairs

    def load(data: Json) -> Value:
        pairs = (
            data.items()
            if isinstance(data, dict)
            else [checked(pair, list) for pair in checked(data, list)]
        )
        loaded = {key.load(name): item.load(element) for name, element in pairs}
        if len(loaded) < len(pairs):
            raise Mismatch("has equal keys, of which a dict would keep only one")
        return loaded

    return ValueType(f"dict[{key.name}, {item.name}]", dump, load)
