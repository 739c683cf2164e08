"""
Checks JSON that comes from a disk, a store, etcd or another program. Pure.

A *check* is a function that takes any JSON value, and returns what the value means or
raises `Mismatch`. `Fields` applies checks to the fields of an object, and is itself
the check for an object. So a function that reads a nested object is a check too.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from functools import partial
from typing import Any

type _Check[T] = Callable[[object], T]


class InvalidDocument(ValueError):
    """A JSON document is invalid. The message is a clause that says why."""


class Mismatch(InvalidDocument):
    """A JSON value is not of the expected form, such as "a string"."""

    def __init__(self, expected: str) -> None:
        super().__init__(f"it must be {expected}")
        self.expected = expected


class Fields:
    """
    Reads and checks the fields of a JSON object. Fields that are not read are ignored.

    :raises InvalidDocument: it is no object; in a method, the field is refused.
    """

    def __init__(self, document: object) -> None:
        if not isinstance(document, Mapping):
            raise Mismatch("a JSON object")
        self.document: Mapping[str, object] = document

    def required[T](self, key: str, check: _Check[T]) -> T:
        """Read and validate a field that the JSON object must have."""
        if key not in self.document:
            raise InvalidDocument(f"the field {key!r} is missing")
        try:
            return check(self.document[key])
        except Mismatch as error:
            raise InvalidDocument(f"{key!r} must be {error.expected}") from None

    def get[T, U](self, key: str, check: _Check[T], default: U) -> T | U:
        """
        Read and validate a field of the JSON object, or return the default if it is
        missing.
        """
        return self.required(key, check) if key in self.document else default

    def optional[T](self, key: str, check: _Check[T]) -> T | None:
        """
        Read and validate a field of the JSON object, or return None if it is missing or
        null.
        """
        return None if self.document.get(key) is None else self.required(key, check)

    def if_valid[T](self, key: str, check: _Check[T]) -> T | None:
        """
        Read a field of the JSON object, or return None if it is missing, null or
        invalid.
        """
        try:
            return self.optional(key, check)
        except InvalidDocument:
            return None


def parse_json(content: bytes, max_bytes: int) -> object:
    """
    Parse JSON of a limited size.

    :raises InvalidDocument: it is too long, is nested too deeply, or is not JSON.
    """
    if len(content) > max_bytes:
        raise InvalidDocument(f"it is longer than {max_bytes} bytes")
    try:
        return json.loads(content)
    except (ValueError, RecursionError) as error:
        raise InvalidDocument(f"it is not JSON: {error}") from None


def typed[T](
    kind: type[T], expected: str, holds: Callable[[T], object] = lambda _: True
) -> _Check[T]:
    """Make a check that a JSON value has exactly this type, and satisfies ``holds``."""

    def check(value: object) -> T:
        # Not isinstance: True would count as an int.
        if type(value) is not kind or not holds(value):
            raise Mismatch(expected)
        return value

    return check


def converted[T, U](
    first: _Check[T], expected: str, convert: Callable[[T], U]
) -> _Check[U]:
    """
    Make a validator that checks a JSON value with ``first``, and passes the result
    through ``convert``.

    A ValueError or OverflowError of the conversion becomes a `Mismatch`.

    :param expected: describes a valid value, for that error.
    """

    def check(value: object) -> U:
        try:
            return convert(first(value))
        except (ValueError, OverflowError):
            raise Mismatch(expected) from None

    return check


def nullable[T](check: _Check[T]) -> _Check[T | None]:
    """Extend a check of a JSON value so that it also accepts null."""
    return lambda value: None if value is None else check(value)


def list_of[T](
    entry: _Check[T], most: int | None = None, fewest: int = 0
) -> _Check[tuple[T, ...]]:
    """
    Make a check for a JSON list and its entries. Without ``most``, only the size of the
    document limits its length.
    """

    def check(value: object) -> tuple[T, ...]:
        entries = _list(value)
        if most is not None and not fewest <= len(entries) <= most:
            count = f"{fewest} to {most}" if fewest else f"at most {most}"
            raise Mismatch(f"a list of {count} entries")
        try:
            return tuple(map(entry, entries))
        except Mismatch as error:
            raise Mismatch(f"a list in which each entry is {error.expected}") from None

    return check


def number(most: int) -> _Check[int]:
    """Make a check for a JSON integer from 0 to ``most``."""
    return typed(int, f"a whole number from 0 to {most}", lambda n: 0 <= n <= most)


def line(most: int) -> _Check[str]:
    """
    Make a validator for a JSON string of 1 to ``most`` printable characters, which
    cannot break a log line.
    """
    return typed(
        str,
        f"one line of 1 to {most} printable characters",
        lambda text: 0 < len(text) <= most and text.isprintable(),
    )


def matching(pattern: str, expected: str) -> _Check[str]:
    """Make a check for a JSON string that matches a regular expression as a whole."""
    return typed(str, expected, re.compile(pattern).fullmatch)


def _parse_time(text: str) -> datetime:
    time = datetime.fromisoformat(text)
    if time.tzinfo is None:
        raise ValueError(text)
    return time


_TIME = "a time with its offset from UTC"
_ID = "an id in hexadecimal, as etcd prints it"
_list: _Check[list[Any]] = typed(list, "a list")
boolean = typed(bool, "true or false")
integer = typed(int, "a whole number")
string = typed(str, "a string")
etcd_id = converted(matching("[1-9a-f][0-9a-f]{0,15}", _ID), _ID, partial(int, base=16))
aware_time = converted(string, _TIME, _parse_time)
utc_time: _Check[datetime] = converted(aware_time, _TIME, lambda at: at.astimezone(UTC))
