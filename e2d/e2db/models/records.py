"""
Reads the annotations of dataclasses and attrs classes, and converts their objects.
"""

from __future__ import annotations

import builtins
import dataclasses
import inspect
from collections.abc import Mapping, Sequence
from enum import Enum
from types import NoneType, UnionType
from typing import (
    Annotated,
    Any,
    Literal,
    NamedTuple,
    NewType,
    TypeAlias,
    Union,
    get_args,
    get_origin,
    get_type_hints,
)

import attrs

from e2d.e2db.errors import InvalidModel
from e2d.e2db.models import values
from e2d.e2db.models.markers import Encrypted, Marker, Required
from e2d.e2db.models.values import Empty, Json, Mismatch, Value, ValueType

_Hint: TypeAlias = Any


class Declared(NamedTuple):
    """What an annotation says. It has a ``record`` if the value is a nested object."""

    type: ValueType
    markers: tuple[Marker, ...] = ()
    record: Record | None = None

    def has(self, marker: builtins.type[Marker]) -> bool:
        """Whether it has a marker of a class."""
        return any(isinstance(each, marker) for each in self.markers)


def is_record(kind: object) -> bool:
    """Whether something is a dataclass or an attrs class."""
    return isinstance(kind, type) and (
        dataclasses.is_dataclass(kind) or attrs.has(kind)
    )


class Record:
    """
    A dataclass or an attrs class, whose objects are objects of JSON.

    :param outer: the classes that it is nested in.
    :raises InvalidModel: a field can't be stored.
    """

    def __init__(self, kind: type, outer: Sequence[Record] = ()) -> None:
        self.kind = kind
        self._parameters = _parameters(kind)
        self.fields: dict[str, Declared] = {}
        for name, hint in _hints(kind, list(self._parameters)).items():
            try:
                self.fields[name] = _declared(hint, (*outer, self))
            except Mismatch as error:
                raise InvalidModel(f"{kind.__name__}.{name} {error}") from None
        self._loaders = [
            (name, each.type.load)
            for name, each in self.fields.items()
            if each.type.load is not values.unchanged
        ]
        self._is_plain = not _changes_arguments(kind) and all(
            name == parameter for name, parameter in self._parameters.items()
        )

    def dump(self, value: Value) -> dict[str, Json]:
        """Check an object. One of a subclass is refused, since fields would be lost."""
        if type(value) is not self.kind:
            raise Mismatch(f"must be {self.kind.__name__}, not {type(value).__name__}")
        return {
            name: self.dump_field(name, getattr(value, name, None))
            for name in self.fields
        }

    def dump_field(self, name: str, value: Value) -> Json:
        """Check the value of one field."""
        try:
            return self.fields[name].type.dump(value)
        except Mismatch as error:
            error.path = f".{name}{error.path}"
            raise

    def load(self, data: Mapping[str, Json]) -> Value:
        """
        Make an object by its constructor, which validates it and fills in defaults.

        The fields get their stored values even if the constructor changes them: a
        password that it hashes must not be hashed at each read.
        """
        if self._loaders:
            data = {**data}
            for name, load in self._loaders:
                if name in data:
                    data[name] = load(data[name])
        if self._is_plain:
            return self.kind(**data)
        arguments = (
            (self._parameters.get(name, name), each) for name, each in data.items()
        )
        made = self.kind(**{name: each for name, each in arguments if name is not None})
        for name, each in data.items():
            object.__setattr__(made, name, each)
        return made


def to_json(value: Value) -> Json:
    """The stored form of a value, judged by its class and not by an annotation."""
    if isinstance(value, Enum):
        return to_json(value.value)
    if isinstance(value, dict):
        pairs = [[to_json(key), to_json(each)] for key, each in value.items()]
        return dict(pairs) if all(type(key) is str for key in value) else pairs
    if isinstance(value, list | tuple | set | frozenset):
        return [to_json(each) for each in value]
    if is_record(type(value)):
        return {
            name: to_json(getattr(value, name)) for name in _parameters(type(value))
        }
    return values.SCALARS.get(type(value), values.ANY).dump(value)


def _parameters(kind: type) -> dict[str, str | None]:
    """For each field, the constructor's parameter, if it has one."""
    if attrs.has(kind):
        found = {
            each.name: each.alias if each.init else None for each in attrs.fields(kind)
        }
    else:
        found = {
            each.name: each.name if each.init else None
            for each in dataclasses.fields(kind)
        }
    try:
        inspect.signature(kind).bind(**dict.fromkeys(filter(None, found.values())))
    except TypeError as error:
        raise InvalidModel(
            f"{kind.__name__} can't be made from its fields alone: {error}"
        ) from None
    return found


def _changes_arguments(kind: type) -> bool:
    if attrs.has(kind) and any(each.converter for each in attrs.fields(kind)):
        return True
    return hasattr(kind, "__post_init__") or hasattr(kind, "__attrs_post_init__")


def _hints(kind: type, names: Sequence[str]) -> dict[str, _Hint]:
    inner = {name: each for name, each in vars(kind).items() if isinstance(each, type)}
    try:
        hints = get_type_hints(
            kind, localns={kind.__name__: kind, **inner}, include_extras=True
        )
    except NameError as error:
        raise InvalidModel(
            f"in the annotations of {kind.__name__}, {error}:"
            " define or import it at the top level of the module"
        ) from None
    for name in names:
        if name not in hints:
            raise InvalidModel(f"{kind.__name__}.{name} has no type: annotate it")
    return {name: hints[name] for name in names}


def _origin(hint: object) -> _Hint:
    return get_origin(hint) or hint


def _declared(hint: _Hint, outer: Sequence[Record]) -> Declared:
    origin, arguments = _origin(hint), get_args(hint)
    if origin is Annotated:
        return _annotated(_declared(arguments[0], outer), arguments[1:])
    if origin in (Union, UnionType):
        return _optional(arguments, outer)
    if origin in (list, set, frozenset, tuple, dict):
        return _container(origin, arguments, outer)
    if is_record(hint):
        return _nested(hint, outer)
    # A NewType, or the statement "type" of Python 3.12.
    if isinstance(hint, NewType) or type(hint).__name__ == "TypeAliasType":
        return _declared(getattr(hint, "__supertype__", None) or hint.__value__, outer)
    return Declared(_leaf(hint))


def _leaf(hint: _Hint) -> ValueType:
    if hint in (Any, object):
        return values.ANY
    if _origin(hint) is Literal:
        return values.literal(get_args(hint))
    if isinstance(hint, type) and issubclass(hint, Enum):
        return values.enumeration(hint)
    if isinstance(hint, type) and hint in values.SCALARS:
        return values.SCALARS[hint]
    raise Mismatch(
        f"has the type {getattr(hint, '__name__', hint)}, which can't be stored: use"
        f" {', '.join(each.__name__ for each in values.SCALARS)},"
        " an enum, list, tuple, set, dict or dataclass"
    )


def _annotated(inner: Declared, extras: Sequence[object]) -> Declared:
    made = [
        each() if isinstance(each, type) and issubclass(each, Marker) else each
        for each in extras
    ]
    markers = [each for each in made if isinstance(each, Marker)]
    return _with_requirement(inner._replace(markers=(*inner.markers, *markers)))


def _with_requirement(declared: Declared) -> Declared:
    def dump(value: Value) -> Json:
        data = declared.type.dump(value)
        if data in (None, "", [], {}):
            raise Empty("is required: give it a value that is not empty")
        return data

    if not declared.has(Required):
        return declared
    return declared._replace(type=attrs.evolve(declared.type, dump=dump))


def _optional(arguments: Sequence[_Hint], outer: Sequence[Record]) -> Declared:
    first, *others = (each for each in arguments if each is not NoneType)
    if others:
        raise Mismatch("is a union of several types: use one, or one and None, or Any")
    inner = _declared(first, outer)
    return _with_requirement(inner._replace(type=values.optional(inner.type)))


def _container(
    kind: type, arguments: Sequence[_Hint], outer: Sequence[Record]
) -> Declared:
    hints = arguments or ((str, Any) if kind is dict else (Any, ...))
    items = [_declared(each, outer) for each in hints if each is not ...]
    if any(
        not isinstance(marker, Encrypted | Required)
        for each in items
        for marker in each.markers
    ):
        raise Mismatch("has an index on its items: keep them in a table of their own")
    types = [each.type for each in items]
    if kind is dict:
        made = values.mapping(*types)
    elif kind is tuple and ... not in hints:
        made = values.fixed_tuple(types)
    else:
        made = values.collection(kind, types[0])
    return Declared(made, _secrecy(items))


def _nested(kind: type, outer: Sequence[Record]) -> Declared:
    for depth, record in enumerate(outer):
        if record.kind is kind:
            return Declared(ValueType(f"recursive({depth})", record.dump, record.load))
    record = Record(kind, outer)
    listed = ", ".join(
        f"{name}: {record.fields[name].type.name}" for name in sorted(record.fields)
    )
    made = ValueType(f"{{{listed}}}", record.dump, record.load)
    return Declared(made, _secrecy(list(record.fields.values())), record)


def _secrecy(parts: Sequence[Declared]) -> tuple[Marker, ...]:
    """A value with an encrypted part is encrypted as a whole."""
    return (Encrypted(),) if any(each.has(Encrypted) for each in parts) else ()
