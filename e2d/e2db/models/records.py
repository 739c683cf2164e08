"""
Reads the annotations of dataclasses and attrs classes, and converts their objects.
"""

from __future__ import annotations

import builtins
from collections.abc import Iterable, Mapping, Sequence
from enum import Enum
from types import NoneType, UnionType
from typing import (
    Annotated,
    Any,
    Final,
    Literal,
    NamedTuple,
    NewType,
    NoReturn,
    TypeVar,
    Union,
    get_args,
)

import attrs

from e2d.e2db.errors import InvalidModel, InvalidValue
from e2d.e2db.models import values
from e2d.e2db.models.classes import (
    Hint,
    changes_arguments,
    fields_without_default,
    hint_of,
    is_alias,
    is_record,
    origin_of,
    parameters_of,
    unaliased,
)
from e2d.e2db.models.markers import Encrypted, Marker, Required, as_marker
from e2d.e2db.models.values import Json, Mismatch, Unstorable, Value, ValueType

_MAX_NESTED_CLASSES = 64

CONVERSION_ERRORS = (
    ValueError,
    TypeError,
    LookupError,
    ArithmeticError,
    AttributeError,
)
"""The exceptions that parsers, converters and validators raise for a bad value."""


class Declared(NamedTuple):
    """
    What the annotation of a model's field declares: its type, and markers such as
    ``Index``.

    ``record`` describes the value's class if it is a nested object. ``members`` has the
    path and the stored value of each enum member that the field can contain.
    ``choices`` has those values, and the values of its ``Literal`` types.
    """

    type: ValueType
    markers: tuple[Marker, ...] = ()
    record: Record | None = None
    members: tuple[tuple[str, Json], ...] = ()
    choices: frozenset[Json] = frozenset()

    def has(self, marker: builtins.type[Marker]) -> bool:
        """
        Whether a field's ``Annotated`` type has a marker of the given class, such as
        ``Index``.
        """
        return any(isinstance(present, marker) for present in self.markers)


class Record:
    """
    Converts the instances of a dataclass or an attrs class to and from JSON objects.

    :param hint: the class, with its arguments if it is generic.
    :param outer: the classes that it is nested in.
    :param secret: whether all fields are encrypted, not only those marked
        ``Encrypted``.
    :raises InvalidModel: a field can't be stored.
    """

    def __init__(
        self, hint: Hint, outer: Sequence[Record] = (), *, secret: bool = False
    ) -> None:
        self._secret = secret
        self.hint = hint
        self.kind = kind = origin_of(hint)
        self._parameters = parameters_of(kind)
        self.without_default = fields_without_default(kind)
        self.fields: dict[str, Declared] = {}
        for name in self._parameters:
            try:
                self.fields[name] = _declared(hint_of(hint, name), (*outer, self))
            except Mismatch as error:
                raise InvalidModel(f"{kind.__name__}.{name} {error}") from None
            except RecursionError:
                raise InvalidModel(
                    f"{kind.__name__}.{name} has a type alias that refers to itself:"
                    " annotate the field with Any, or with a dataclass"
                ) from None
        self._loaders = [
            (name, field.type.load)
            for name, field in self.fields.items()
            if field.type.load is not values.unchanged
        ]
        self._is_plain = not changes_arguments(kind) and all(
            name == parameter for name, parameter in self._parameters.items()
        )

    def dump(self, value: Value) -> dict[str, Json]:
        """
        Validate an instance of the dataclass or attrs class, and convert it to JSON.

        An instance of a subclass is refused, since fields would be lost.
        """
        if type(value) is not self.kind:
            raise Mismatch(f"must be {self.kind.__name__}, not {type(value).__name__}")
        return {
            name: self.dump_field(name, getattr(value, name, None))
            for name in self.fields
        }

    def dump_field(self, name: str, value: Value) -> Json:
        """Check the value of one field, and convert it to JSON."""
        try:
            return self.fields[name].type.dump(value)
        except Mismatch as error:
            error.path = f".{name}{error.path}"
            raise

    def convert(self, row: Value, name: str, value: Value) -> Value:
        """Apply a field's attrs converter, if it has one, to a new value."""
        if not attrs.has(self.kind):
            return value
        try:
            return attrs.setters.convert(row, attrs.fields_dict(self.kind)[name], value)
        except CONVERSION_ERRORS as error:
            self._refuse(f".{name} is refused by its converter", error, [name])

    def enum_members(self) -> dict[str, Json]:
        """
        The stored value of each member of the enums in a model's fields, by paths like
        ``color.RED``.
        """
        return {
            name + path: value
            for name, field in self.fields.items()
            for path, value in field.members
        }

    def load(self, data: Mapping[str, Json]) -> Value:
        """
        Make an object by its constructor, which validates it and fills in defaults.

        The fields get their stored values even if the constructor changes them: a
        password that it hashes must not be hashed at each read.

        :raises InvalidValue: a value can't be read, or the constructor refuses it.
        """
        if self._loaders:
            data = self._load_fields(data)
        try:
            return self.kind(**data) if self._is_plain else self._construct(data)
        except CONVERSION_ERRORS as error:
            self._refuse("() refuses the values of its fields", error, self.fields)

    def _load_fields(self, data: Mapping[str, Json]) -> dict[str, Value]:
        loaded = {**data}
        for name, load in self._loaders:
            try:
                if name in data:
                    loaded[name] = load(data[name])
            except CONVERSION_ERRORS as error:
                self._refuse(f".{name} does not fit its type", error, [name])
        return loaded

    def _refuse(self, what: str, error: Exception, names: Iterable[str]) -> NoReturn:
        """
        Raise `InvalidValue` for an error in converting the named fields.

        The error's text is hidden if any of them is encrypted, since it may quote them.
        """
        start = self.kind.__name__ + what
        kind = type(error).__name__
        if self._secret or any(self.fields[name].has(Encrypted) for name in names):
            raise InvalidValue(
                f"{start}: {kind} (its text is hidden, since it may contain a secret)"
            ) from None
        # The validators of attrs add the whole attribute to their text.
        text = (
            error.args[0] if error.args and type(error) in CONVERSION_ERRORS else error
        )
        raise InvalidValue(f"{start}: {' '.join(str(text).split()) or kind}") from error

    def _construct(self, data: Mapping[str, Value]) -> Value:
        arguments = (
            (self._parameters.get(name, name), value) for name, value in data.items()
        )
        instance = self.kind(
            **{name: value for name, value in arguments if name is not None}
        )
        for name, value in data.items():
            object.__setattr__(instance, name, value)
        return instance


def to_json(value: Value) -> Json:
    """
    Convert a field's value to its stored JSON form, going by the value's class and not
    by an annotation.
    """
    if isinstance(value, Enum):
        return to_json(value.value)
    if isinstance(value, Mapping):
        pairs = [[to_json(key), to_json(item)] for key, item in value.items()]
        return dict(pairs) if all(type(key) is str for key in value) else pairs
    if isinstance(value, list | tuple | set | frozenset):
        return [to_json(item) for item in value]
    if is_record(type(value)):
        return {
            name: to_json(getattr(value, name)) for name in parameters_of(type(value))
        }
    scalars = filter(None, map(values.SCALARS.get, type(value).__mro__))
    return next(scalars, values.ANY).dump(value)


def _declared(hint: Hint, outer: Sequence[Record]) -> Declared:
    hint = _flattened(unaliased(hint))
    origin = origin_of(hint)
    arguments = get_args(hint)
    if origin in (Annotated, Final) and arguments:
        return _annotated(_declared(arguments[0], outer), arguments[1:])
    if origin in (Union, UnionType):
        return _union(arguments, outer)
    if isinstance(origin, type) and origin in values.CONTAINERS:
        return _container(origin, arguments, outer)
    if is_record(origin):
        return _nested(hint, outer)
    if isinstance(hint, NewType):
        return _declared(hint.__supertype__, outer)
    value_type = _leaf(hint)
    members = _members(hint)
    literals = map(to_json, arguments if origin is Literal else ())
    choices = frozenset([*literals, *(value for _path, value in members)])
    return Declared(value_type, members=members, choices=choices)


def _flattened(hint: Hint) -> Hint:
    """
    Merge the aliases in a union or a ``Literal`` into it, like plain aliases.

    ``Alias | None`` needs no merging, and must keep the name that stored schemas have.
    """
    origin = origin_of(hint)
    parts = get_args(hint)
    if origin not in (Union, UnionType, Literal) or not any(map(is_alias, parts)):
        return hint
    if origin is not Literal and len(parts) - (NoneType in parts) == 1:
        return hint
    special: Hint = Literal if origin is Literal else Union
    return _flattened(special[tuple(map(unaliased, parts))])


def _members(hint: Hint) -> tuple[tuple[str, Json], ...]:
    if not (isinstance(hint, type) and issubclass(hint, Enum)):
        return ()
    return tuple(
        (f".{name}", to_json(member)) for name, member in hint.__members__.items()
    )


def _leaf(hint: Hint) -> ValueType:
    if hint in (Any, object):
        return values.ANY
    if origin_of(hint) is Literal:
        value_type = values.literal(
            [choice for choice in get_args(hint) if choice is not None]
        )
        return values.optional(value_type) if None in get_args(hint) else value_type
    if isinstance(hint, TypeVar):
        raise Mismatch(
            f"has the type variable {hint.__name__}:"
            " give the class a type for it, as in Box[int]"
        )
    if isinstance(hint, type) and issubclass(hint, Enum):
        return values.enumeration(hint)
    if isinstance(hint, type) and hint in values.SCALARS:
        return values.SCALARS[hint]
    raise Mismatch(
        f"has the type {getattr(hint, '__name__', hint)}, which can't be stored: use"
        f" {', '.join(scalar.__name__ for scalar in values.SCALARS)},"
        " an enum, list, tuple, set, dict or dataclass"
    )


def _annotated(inner: Declared, extras: Sequence[object]) -> Declared:
    extras = [unaliased(extra) for extra in extras]
    if any(map(_hides_marker, extras)):
        raise Mismatch(
            "has markers in a tuple or list: write them one by one, as in"
            " Annotated[str, e2db.Unique, e2db.Encrypted]"
        )
    markers = filter(None, map(as_marker, extras))
    return _with_requirement(inner._replace(markers=(*inner.markers, *markers)))


def _hides_marker(extra: object) -> bool:
    return isinstance(extra, tuple | list | set | frozenset) and any(
        as_marker(item) or _hides_marker(item) for item in map(unaliased, extra)
    )


def _with_requirement(declared: Declared) -> Declared:
    def dump(value: Value) -> Json:
        data = declared.type.dump(value)
        if data in (None, "", [], {}):
            raise Unstorable("is required: give it a value that is not empty")
        return data

    if not declared.has(Required):
        return declared
    return declared._replace(type=attrs.evolve(declared.type, dump=dump))


def _union(arguments: Sequence[Hint], outer: Sequence[Record]) -> Declared:
    kinds = [argument for argument in arguments if argument is not NoneType]
    if len(kinds) > 1:
        inner = Declared(values.union(kinds))
    else:
        inner = _declared(kinds[0], outer)
    if NoneType not in arguments:
        return inner
    return _with_requirement(inner._replace(type=values.optional(inner.type)))


def _container(
    kind: type, arguments: Sequence[Hint], outer: Sequence[Record]
) -> Declared:
    is_mapping = issubclass(kind, Mapping)
    hints = arguments or ((str, Any) if is_mapping else (Any, ...))
    items = [_declared(hint, outer) for hint in hints if hint is not ...]
    if any(
        not isinstance(marker, Encrypted | Required)
        for item in items
        for marker in item.markers
    ):
        raise Mismatch(
            "has Index, Unique or PrimaryKey on its items, which can't be indexed:"
            " remove the marker, or store the items in a table of their own"
        )
    types = [item.type for item in items]
    needed = 2 if is_mapping else 1
    if kind is tuple and ... not in hints:
        value_type = values.fixed_tuple(types)
    elif len(types) != needed:
        raise Mismatch(
            f"has the wrong number of type arguments in {kind.__name__}[...]:"
            f" {_type_arguments_remedy(kind)}"
        )
    elif is_mapping:
        value_type = values.mapping(kind, *types)
    else:
        value_type = values.collection(kind, types[0])
    members = tuple(
        (f"[{place}]{path}", value)
        for place, item in enumerate(items)
        for path, value in item.members
    )
    return Declared(
        value_type, _secrecy(items), members=members, choices=_choices(items)
    )


def _type_arguments_remedy(kind: type) -> str:
    """Advice on what to write in the brackets of a container's annotation."""
    if issubclass(kind, Mapping):
        return f"give a key type and a value type, as in {kind.__name__}[str, int]"
    example = "int, ..." if kind is tuple else "int"
    return f"give one item type, as in {kind.__name__}[{example}]"


def _nested(hint: Hint, outer: Sequence[Record]) -> Declared:
    if len(outer) > _MAX_NESTED_CLASSES:
        raise Mismatch(
            "has a generic type that nests endlessly: give it the same type "
            "arguments as its class"
        )
    for depth, record in enumerate(outer):
        if record.hint == hint:
            return Declared(ValueType(f"recursive({depth})", record.dump, record.load))
    record = Record(hint, outer)
    listed = ", ".join(
        f"{name}: {record.fields[name].type.name}" for name in sorted(record.fields)
    )
    value_type = ValueType(f"{{{listed}}}", record.dump, record.load)
    members = tuple(
        (f".{path}", value) for path, value in record.enum_members().items()
    )
    parts = list(record.fields.values())
    return Declared(value_type, _secrecy(parts), record, members, _choices(parts))


def _choices(parts: Sequence[Declared]) -> frozenset[Json]:
    return frozenset(choice for part in parts for choice in part.choices)


def _secrecy(parts: Sequence[Declared]) -> tuple[Marker, ...]:
    """
    Return the marker ``Encrypted`` for a container or nested object if any of its items
    or fields has it, so that the whole value is encrypted. Otherwise return no marker.
    """
    return (Encrypted(),) if any(part.has(Encrypted) for part in parts) else ()
