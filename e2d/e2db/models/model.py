"""The model of a table: its fields, its primary key and its indexes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

import attrs
from attrs import frozen

from e2d.e2db.errors import InvalidModel, InvalidValue, UsageError
from e2d.e2db.models import ordering
from e2d.e2db.models.classes import is_record
from e2d.e2db.models.markers import Encrypted, Index, PrimaryKey, Unique
from e2d.e2db.models.records import Declared, Record
from e2d.e2db.models.values import Json, Mismatch, Unstorable, Value, ValueType

MAX_DEPTH = 64
"""
The maximum nesting depth of the values in an e2db row.

The limit lets other programs read the row without overflowing their stack.
"""

FLAGS = ("primary", "auto", "indexed", "unique", "encrypted")
"""The attributes of `Field` that a stored schema lists, in the stored order."""


@frozen(kw_only=True, cache_hash=True)
class Field:
    """
    A field of a model, or of an object that is nested in it.

    :param name: the field's name; a dotted path for a nested field.
    :param label: the name for messages, as in ``User.age``.
    :param indexed: true for the primary key and unique fields too.
    :param unique: true for the primary key too.
    """

    name: str
    label: str
    type: ValueType = attrs.field(eq=lambda value_type: value_type.name, repr=False)
    primary: bool
    auto: bool
    indexed: bool
    unique: bool
    encrypted: bool

    def value_in(self, row: Value) -> Value:
        """This field's value in a row; None if an enclosing object is None."""
        for name in self.name.split("."):
            row = None if row is None else getattr(row, name)
        return row

    def encode(self, value: Value) -> bytes:
        """Encode a validated value of this field as part of a key."""
        if value is None:
            return ordering.NONE
        assert self.type.key is not None
        return self.type.key(value) + ordering.TERMINATOR

    def check(self, value: Value) -> Value:
        """
        Return a value that a query looks for, or refuse it if its type is not the
        field's.
        """
        try:
            if value is not None:
                self.type.dump(value)
        except Unstorable:
            pass  # no row has it, but a query may ask
        except Mismatch as error:
            raise InvalidValue(f"{self.label}{error.path} {error}") from None
        return value

    def show(self, value: Value) -> str:
        """Format a value for a message, hiding it if the field is encrypted."""
        return "<encrypted>" if self.encrypted else f"{value!r:.100}"

    def describe(self) -> str:
        """The field's type and flags, as the stored schema has them."""
        flags = [flag for flag in FLAGS if getattr(self, flag)]
        return " ".join([self.type.name, *flags])


class Model:
    """
    A class whose objects are the rows of a table.

    :param encrypted: whether all fields are encrypted, except an automatic primary key.
    :ivar indexes: the indexed fields other than the primary key.
    :raises InvalidModel: the class can't be a model.
    """

    def __init__(self, kind: type, *, encrypted: bool = False) -> None:
        if not is_record(kind):
            what = (
                kind.__name__
                if isinstance(kind, type)
                else f"a {type(kind).__name__} object"
            )
            raise InvalidModel(
                f"{what} is not a model: give a dataclass or an attrs class"
            )
        self.kind = kind
        self.name = kind.__name__
        self.encrypted = encrypted
        self.record = Record(kind, secret=encrypted)
        self.fields = {field.name: field for field in self._all_fields()}
        self.primary = self._primary_key()
        self.indexes = [
            field
            for field in self.fields.values()
            if field.indexed and not field.primary
        ]
        for field in (self.primary, *self.indexes):
            if field.type.key is None:
                raise InvalidModel(
                    f"{field.label} can't be indexed, since its values have no order:"
                    " index a field with a single value"
                )

    def field(self, name: str) -> Field:
        """Look up a field of the model by its name."""
        if name not in self.fields:
            raise UsageError(
                f"{self.name} has no field {name!r}: use {', '.join(self.fields)}"
            )
        return self.fields[name]

    def dump(self, row: Value) -> dict[str, Json]:
        """Check a row, and make JSON of it."""
        if type(row) is not self.kind:
            raise InvalidValue(f"a row must be a {self.name}, not {type(row).__name__}")
        return self.dump_fields(
            {name: getattr(row, name, None) for name in self.record.fields}
        )

    def dump_fields(self, values: Mapping[str, Value]) -> dict[str, Json]:
        """Check the values of some fields, and make JSON of them."""
        try:
            data = {
                name: self.record.dump_field(name, value)
                for name, value in values.items()
            }
            _check_depth(data.values(), MAX_DEPTH)
        except Mismatch as error:
            raise InvalidValue(f"{self.name}{error.path} {error}") from None
        except RecursionError:
            raise InvalidValue(
                f"a {self.name} contains itself, or is nested more than {MAX_DEPTH}"
                " deep"
            ) from None
        return data

    def key_of(self, row_or_key: Value) -> Value:
        """The validated primary key, given either a row or the key itself."""
        is_row = isinstance(row_or_key, self.kind)
        return self.primary.check(
            self.primary.value_in(row_or_key) if is_row else row_or_key
        )

    def _all_fields(self) -> Iterator[Field]:
        # A row inside a row has the same secrets.
        has_secrets = any(field.has(Encrypted) for field in self.record.fields.values())
        for name, declared in self.record.fields.items():
            auto = PrimaryKey(auto=True) in declared.markers
            encrypted = (
                declared.has(Encrypted)
                or (self.encrypted and not auto)
                or (has_secrets and "recursive(0)" in declared.type.name)
            )
            for path, part in _flatten(name, declared):
                unique = part.has(PrimaryKey) or part.has(Unique)
                yield Field(
                    name=path,
                    label=f"{self.name}.{path}",
                    type=part.type,
                    primary=part.has(PrimaryKey),
                    auto=auto,
                    indexed=unique or part.has(Index),
                    unique=unique,
                    encrypted=encrypted,
                )

    def _primary_key(self) -> Field:
        found = [field for field in self.fields.values() if field.primary]
        if len(found) != 1:
            raise InvalidModel(
                f"{self.name} has {len(found)} primary keys:"
                " mark one field, as in Annotated[int, e2db.PrimaryKey]"
            )
        (key,) = found
        if key.auto and (key.type.name not in ("int", "int?") or key.encrypted):
            raise InvalidModel(
                f"{key.label} is automatic: make it an int that is not encrypted"
            )
        return key


def _flatten(path: str, declared: Declared) -> Iterator[tuple[str, Declared]]:
    """
    Yield a field and the fields nested in it, with their dotted paths.

    The markers of a nested model are dropped: its keys belong to its own table.
    """
    yield path, declared
    inner = {} if declared.record is None else declared.record.fields
    is_model = any(field.has(PrimaryKey) for field in inner.values())
    for name, child in inner.items():
        for inner_path, descendant in _flatten(f"{path}.{name}", child):
            yield (
                inner_path,
                descendant._replace(markers=()) if is_model else descendant,
            )


def _check_depth(items: Iterable[Json], allowed: int) -> None:
    if allowed == 0:
        raise RecursionError
    for item in items:
        if type(item) in (dict, list):
            _check_depth(item.values() if type(item) is dict else item, allowed - 1)
