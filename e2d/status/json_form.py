"""Writes attrs classes as JSON, and reads them back by their annotations. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, datetime
from functools import cache
from types import NoneType, UnionType
from typing import Any, cast, get_args, get_origin, get_type_hints

from attrs import fields, has

from e2d.advice.problem import Problem

Document = dict[str, Any]
"""A JSON object."""


def to_json(value: object) -> Any:  # noqa: ANN401 - any value of JSON
    """
    Convert an attrs instance to JSON values, omitting fields marked ``json: False``.

    Times become RFC 3339 in UTC, in whole seconds: ``2026-01-02T03:04:05Z``. A
    `Problem` becomes its line, which `from_json` reads back as a text without a remedy.
    """
    match value:
        case datetime():
            whole = value.astimezone(UTC).replace(microsecond=0, tzinfo=None)
            return f"{whole.isoformat()}Z"
        case Problem():
            return str(value)
        case tuple() | list():
            return [to_json(item) for item in value]
        case Mapping():
            return {key: to_json(item) for key, item in value.items()}
        case _ if has(type(value)):
            return {name: to_json(getattr(value, name)) for name in _names(type(value))}
        case _:
            return value


def from_json[T](kind: type[T], value: object) -> T:
    """
    Build an instance of a type from JSON that `to_json` of any e2d version wrote.

    Unknown fields are ignored. Missing ones get their defaults.

    :raises ValueError: it has another form.
    """
    try:
        return cast("T", _read(kind, value))
    except TypeError as error:
        raise ValueError(str(error)) from None


def _read(kind: Any, value: object) -> object:  # noqa: ANN401 - any annotation
    origin = get_origin(kind)
    parts = get_args(kind)
    if origin is UnionType:  # X | None
        return None if value is None and NoneType in parts else _read(parts[0], value)
    if origin is tuple:
        return tuple(_read(parts[0], item) for item in _of_type(list, value))
    if origin is Mapping:
        items = _of_type(dict, value).items()
        return {_read(parts[0], key): _read(parts[1], item) for key, item in items}
    if has(kind) and kind is not Problem:
        given = _of_type(dict, value)
        hints = _hints(kind)
        known = given.keys() & _names(kind)
        return kind(**{name: _read(hints[name], given[name]) for name in known})
    return _read_single(kind, value)


def _read_single(kind: type, value: object) -> object:
    if kind is datetime:
        moment = datetime.fromisoformat(_of_type(str, value))
        if moment.tzinfo is None:
            raise ValueError("a time without a zone")
        return moment
    if kind is Problem:
        return Problem(_of_type(str, value))
    if kind is float and type(value) is int:
        return value
    return _of_type(kind, value)


def _of_type[T](kind: type[T], value: object) -> T:
    if type(value) is not kind and not (kind is str and isinstance(value, kind)):
        raise TypeError(f"{kind.__name__} expected, not {type(value).__name__}")
    return value


def _names(kind: Any) -> list[str]:  # noqa: ANN401 - any attrs class
    return [field.name for field in fields(kind) if field.metadata.get("json", True)]


_hints = cache(get_type_hints)
