"""
Go's ``encoding/gob``, as far as the original e2d needs it: one structure in each
stream.

A stream consists of messages, each with its length before it: first definitions of
types, whose ids are negative there, and then a value. A structure consists of its
fields that are not zero, each with its distance from the one before.

Note [Hostile streams]
    Anybody in the ring may send such a stream. Every value takes at least one byte, and
    memory is allocated as values are read: a list that declares too many items fails at
    the end of the stream. Types may refer to each other and to themselves, so the
    nesting of values has a limit. Values of an interface, which bring their own
    definitions, are refused: no known message has any.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Mapping
from enum import Enum, IntEnum

from attrs import define, field, frozen

_NUMBER_BYTES = 8
_MULTIBYTE_FLAG = 0x80


class GobError(ValueError):
    """Data is not a valid gob stream. The message is a phrase that quotes no data."""


@frozen(kw_only=True)
class Limits:
    """
    The limits on a gob stream that is decoded.

    :ivar size_bytes: its length.
    :ivar types: the types that it defines.
    :ivar fields: the fields of one type.
    :ivar depth: the lists, maps and structures in each other, below the outermost.
    """

    size_bytes: int
    types: int
    fields: int
    depth: int


class Kind(IntEnum):
    """The predefined types, with their numbers in gob."""

    BOOL = 1
    INT = 2
    UINT = 3
    FLOAT = 4
    BYTES = 5
    STRING = 6
    COMPLEX = 7
    INTERFACE = 8


@frozen
class ListType:
    """The gob type of a Go slice or, if it has a length, of an array."""

    item: int
    length: int | None = None


@frozen
class MapType:
    """The gob type of a Go map, with the type numbers of its keys and values."""

    key: int
    value: int


@frozen
class StructType:
    """The gob type of a Go structure, with the name and type number of each field."""

    fields: tuple[tuple[str, int], ...]


@frozen
class OpaqueType:
    """
    A type that encodes itself in Go, such as a time. Its values are bytes here.

    :ivar gob_encoder: whether it does so with ``GobEncode``, not as a marshaler.
    """

    gob_encoder: bool


Type = Kind | ListType | MapType | StructType | OpaqueType

# Definitions are values themselves; their types are predefined.
_WIRE_TYPE = 16
_ARRAY = 17
_COMMON = 18
_SLICE = 19
_STRUCT = 20
_FIELD = 21
_FIELDS = 22
_MAP = 23
_OPAQUE = 24
_BASIC: dict[int, Type] = {
    **{kind.value: kind for kind in Kind},
    _WIRE_TYPE: StructType(
        (
            ("ArrayT", _ARRAY),
            ("SliceT", _SLICE),
            ("StructT", _STRUCT),
            ("MapT", _MAP),
            ("GobEncoderT", _OPAQUE),
            ("BinaryMarshalerT", _OPAQUE),
            ("TextMarshalerT", _OPAQUE),
        )
    ),
    _ARRAY: StructType(
        (("CommonType", _COMMON), ("Elem", Kind.INT), ("Len", Kind.INT)),
    ),
    _COMMON: StructType((("Name", Kind.STRING), ("Id", Kind.INT))),
    _SLICE: StructType((("CommonType", _COMMON), ("Elem", Kind.INT))),
    _STRUCT: StructType((("CommonType", _COMMON), ("Field", _FIELDS))),
    _FIELD: StructType((("Name", Kind.STRING), ("Id", Kind.INT))),
    _FIELDS: ListType(_FIELD),
    _MAP: StructType((("CommonType", _COMMON), ("Key", Kind.INT), ("Elem", Kind.INT))),
    _OPAQUE: StructType((("CommonType", _COMMON),)),
}


@frozen(kw_only=True)
class Stream:
    """
    A decoded gob stream: one structure, and the types that the stream defines.

    :ivar fields: what `decode` returns.
    :ivar identifier: the number of the structure's type.
    :ivar types: the types by number. That of a field without a value may be missing.
    """

    fields: Mapping[str, object]
    identifier: int
    types: Mapping[int, Type]


def decode(data: bytes, limits: Limits) -> Mapping[str, object]:
    """
    Decode the one structure in a gob stream.

    :return: its fields by name, without those that are zero. Numbers, booleans and
        bytes are themselves. Strings are text, with surrogates for bytes that are not
        UTF-8. Lists are lists, maps are lists of pairs, and structures are mappings
        like this one.
    :raises GobError: there is no structure in it, or more than one value.
    """
    return decode_stream(data, limits).fields


def decode_stream(data: bytes, limits: Limits) -> Stream:
    """Decode a gob stream like `decode`, but return its type definitions too."""
    if len(data) > limits.size_bytes:
        raise GobError(f"the gob data has more than {limits.size_bytes} bytes")
    stream = _Cursor(data)
    values = _ValueReader(limits)
    while True:
        message = _Cursor(stream.octets())
        identifier = message.signed()
        if identifier >= 0:
            break
        values.define(-identifier, message)
    structure = values.read_structure(identifier, message)
    if message.remaining or stream.remaining:
        raise GobError("the gob data continues after its value")
    return Stream(fields=structure, identifier=identifier, types=values.types)


@define(eq=False)
class _Cursor:
    """Reads bytes and numbers from a gob message, one after the other."""

    _data: bytes
    _position: int = field(default=0, init=False)

    @property
    def remaining(self) -> int:
        return len(self._data) - self._position

    def take(self, count: int) -> bytes:
        if count > self.remaining:
            raise GobError("the gob data is cut off")
        start = self._position
        self._position += count
        return self._data[start : self._position]

    def unsigned(self) -> int:
        """
        Read an unsigned gob integer. Below 128 it is one byte; otherwise its bytes
        follow their negated count.
        """
        first = self.take(1)[0]
        if first < _MULTIBYTE_FLAG:
            return first
        count = 0x100 - first
        if count > _NUMBER_BYTES:
            raise GobError("the gob data has a number of more than 64 bits")
        return int.from_bytes(self.take(count), "big")

    def signed(self) -> int:
        """
        Read a signed gob integer: the lowest bit is the sign, and the other bits are
        inverted if the number is negative.
        """
        number = self.unsigned()
        return ~(number >> 1) if number & 1 else number >> 1

    def real(self) -> float:
        """
        Read a gob float: a double whose bytes are reversed, so that round numbers are
        short.
        """
        octets = self.unsigned().to_bytes(_NUMBER_BYTES, "little")
        (number,) = struct.unpack(">d", octets)
        assert isinstance(number, float)
        return number

    def octets(self) -> bytes:
        return self.take(self.unsigned())


@define(eq=False)
class _ValueReader:
    """Reads gob values, using the types that the stream has defined so far."""

    _limits: Limits
    types: dict[int, Type] = field(factory=lambda: dict(_BASIC), init=False)
    _depth: int = field(default=0, init=False)

    def define(self, identifier: int, message: _Cursor) -> None:
        """
        Read a type's definition from a gob message, and remember it under
        ``identifier``.
        """
        if identifier in self.types:
            raise GobError("the gob data defines a type twice")
        if len(self.types) >= len(_BASIC) + self._limits.types:
            raise GobError("the gob data defines too many types")
        definition = self.read_structure(_WIRE_TYPE, message)
        if message.remaining:
            raise GobError("the gob data has extra bytes after a type definition")
        kind = _type_of(definition)
        if isinstance(kind, StructType) and len(kind.fields) > self._limits.fields:
            raise GobError("the gob data defines a structure with too many fields")
        self.types[identifier] = kind

    def read_structure(self, identifier: int, cursor: _Cursor) -> Mapping[str, object]:
        """
        Read a gob value of the type with this identifier, which must be a structure.
        """
        kind = self.types.get(identifier)
        if not isinstance(kind, StructType):
            raise GobError("the gob data is not a structure")
        return self._structure(kind, cursor)

    def _value(self, identifier: int, cursor: _Cursor) -> object:
        kind = self.types.get(identifier)
        if kind is None:
            raise GobError("the gob data uses a type that it does not define")
        if isinstance(kind, Kind):
            reader = _READERS.get(kind)
            if reader is None:
                raise GobError(
                    "the gob data has an interface value, which is not supported"
                )
            return reader(cursor)
        if isinstance(kind, OpaqueType):
            return cursor.octets()
        if self._depth >= self._limits.depth:
            raise GobError("the gob data is nested too deeply")
        self._depth += 1
        value = self._composite(kind, cursor)
        self._depth -= 1
        return value

    def _composite(
        self, kind: ListType | MapType | StructType, cursor: _Cursor
    ) -> object:
        match kind:
            case ListType(item, length):
                count = cursor.unsigned()
                if length is not None and count != length:
                    raise GobError(
                        "the gob data has an array whose length differs from its type"
                    )
                return [self._value(item, cursor) for _ in range(count)]
            case MapType(key, value):
                return [
                    (self._value(key, cursor), self._value(value, cursor))
                    for _ in range(cursor.unsigned())
                ]
            case StructType():
                return self._structure(kind, cursor)

    def _structure(self, kind: StructType, cursor: _Cursor) -> Mapping[str, object]:
        values: dict[str, object] = {}
        index = -1
        while distance := cursor.unsigned():
            index += distance
            if index >= len(kind.fields):
                raise GobError("the gob data has a field that its type does not define")
            name, identifier = kind.fields[index]
            values[name] = self._value(identifier, cursor)
        return values


_READERS: dict[Kind, Callable[[_Cursor], object]] = {
    Kind.BOOL: lambda cursor: cursor.unsigned() != 0,
    Kind.INT: _Cursor.signed,
    Kind.UINT: _Cursor.unsigned,
    Kind.FLOAT: _Cursor.real,
    Kind.BYTES: _Cursor.octets,
    Kind.STRING: lambda cursor: cursor.octets().decode("utf-8", "surrogateescape"),
    Kind.COMPLEX: lambda cursor: complex(cursor.real(), cursor.real()),
}


def _type_of(definition: Mapping[str, object]) -> Type:
    """Build a type from its decoded gob definition. Missing numbers are 0."""
    for name, kind in definition.items():
        assert isinstance(kind, Mapping)
        match name:
            case "ArrayT":
                return ListType(kind.get("Elem", 0), kind.get("Len", 0))
            case "SliceT":
                return ListType(kind.get("Elem", 0))
            case "MapT":
                return MapType(kind.get("Key", 0), kind.get("Elem", 0))
            case "StructT":
                fields = kind.get("Field", [])
                pairs = (
                    (entry.get("Name", ""), entry.get("Id", 0)) for entry in fields
                )
                return StructType(tuple(pairs))
            case _:
                return OpaqueType(gob_encoder=name == "GobEncoderT")
    raise GobError("the gob data has an empty type definition")


class FieldType(Enum):
    """The field types that e2d can encode in a gob structure."""

    INT = Kind.INT
    UINT = Kind.UINT
    BYTES = Kind.BYTES
    STRING = Kind.STRING
    STRINGS = "[]string"


@frozen(kw_only=True)
class Structure:
    """
    The type of a Go structure that is to be encoded as a gob.

    :ivar name: its name in Go, without the package.
    :ivar identifier: its number. Go assigns them from 64 on, as types are first used. A
        list of strings has the next one.
    :ivar fields: names and types of the fields, in the order of their declaration in
        Go.
    """

    name: str
    identifier: int
    fields: tuple[tuple[str, FieldType], ...]


def encode(structure: Structure, values: Mapping[str, object]) -> bytes:
    """
    Encode one structure as a gob stream, byte for byte as Go does.

    :param values: the values by field name. Missing, zero and empty ones are not
        written.
    """
    assert values.keys() <= dict(structure.fields).keys()
    messages = [_structure_definition(structure)]
    if any(kind is FieldType.STRINGS for _, kind in structure.fields):
        messages.append(_strings_definition(structure.identifier + 1))
    fields = [
        _encode_value(kind, values[name]) if values.get(name) else b""
        for name, kind in structure.fields
    ]
    messages.append(_encode_signed(structure.identifier) + _encode_fields(*fields))
    return b"".join(_encode_bytes(message) for message in messages)


def _structure_definition(structure: Structure) -> bytes:
    fields = [
        _encode_common_type(name, _type_identifier(structure, kind))
        for name, kind in structure.fields
    ]
    field_list = _encode_unsigned(len(fields)) + b"".join(fields) if fields else b""
    definition = _encode_fields(
        _encode_common_type(structure.name, structure.identifier), field_list
    )
    return _encode_signed(-structure.identifier) + _encode_fields(b"", b"", definition)


def _strings_definition(identifier: int) -> bytes:
    definition = _encode_fields(
        _encode_common_type("[]string", identifier), _encode_signed(Kind.STRING)
    )
    return _encode_signed(-identifier) + _encode_fields(b"", definition)


def _encode_common_type(name: str, identifier: int) -> bytes:
    return _encode_fields(
        _encode_text(name) if name else b"", _encode_signed(identifier)
    )


def _type_identifier(structure: Structure, kind: FieldType) -> int:
    return structure.identifier + 1 if kind is FieldType.STRINGS else Kind(kind.value)


def _encode_value(kind: FieldType, value: object) -> bytes:
    match kind, value:
        case FieldType.INT, int():
            return _encode_signed(value)
        case FieldType.UINT, int():
            return _encode_unsigned(value)
        case FieldType.BYTES, bytes():
            return _encode_bytes(value)
        case FieldType.STRING, str():
            return _encode_text(value)
        case FieldType.STRINGS, list():
            return _encode_unsigned(len(value)) + b"".join(
                _encode_text(text) for text in value
            )
        case _:
            raise AssertionError(f"{type(value).__name__} for a field that is {kind}")


def _encode_fields(*fields: bytes) -> bytes:
    """
    Join the encoded fields of a structure in Go's gob format, and add the terminator.

    Empty fields are left out. Each remaining field is prefixed with the difference
    between its index and that of the last field written.
    """
    parts = []
    previous = -1
    for index, encoded in enumerate(fields):
        if encoded:
            parts += [_encode_unsigned(index - previous), encoded]
            previous = index
    return b"".join((*parts, b"\0"))


def _encode_unsigned(number: int) -> bytes:
    if number < _MULTIBYTE_FLAG:
        return bytes([number])
    octets = number.to_bytes((number.bit_length() + 7) // 8, "big")
    assert len(octets) <= _NUMBER_BYTES
    return bytes([0x100 - len(octets)]) + octets


def _encode_signed(number: int) -> bytes:
    return _encode_unsigned(~number << 1 | 1 if number < 0 else number << 1)


def _encode_bytes(octets: bytes) -> bytes:
    return _encode_unsigned(len(octets)) + octets


def _encode_text(text: str) -> bytes:
    return _encode_bytes(text.encode("utf-8", "surrogateescape"))
