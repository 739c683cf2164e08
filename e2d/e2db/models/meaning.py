"""
Finds the stored values to which a migration would give another meaning.

Note [Values that keep their JSON]
----------------------------------
Many types look alike in JSON: ``bytes`` are text, and a ``timedelta`` or a member of an
enum is a number. So a new type may read an old value without an error, as something
else. The program no longer has its old model, but the old schema describes each type.

A value that the new type would misread has to be converted. A step has done so if it
returned an object or other JSON in the value's place. For ``bytes``, a ``timedelta``
or an enum, only an object of the new type counts: other JSON may be the old value,
tidied. Whether the result is right can't be known. Moving a value does not convert it.
"""

from __future__ import annotations

import re
from collections import defaultdict, deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import timedelta
from enum import Enum
from itertools import chain
from typing import NamedTuple

from attrs import define, field

from e2d.e2db.errors import CorruptData, UsageError
from e2d.e2db.models.classes import is_record, parameters_of
from e2d.e2db.models.records import to_json
from e2d.e2db.models.schema import Schema
from e2d.e2db.models.values import Json, Value

type _Key = str | int

_TOKEN = re.compile(r"""'(?:\\.|[^'\\])*'|"(?:\\.|[^"\\])*"|[][(){}?]|[^][(){}?,: ]+""")
"""A quoted text, a bracket, a question mark or a word in the description of a type."""

_COLLECTIONS = (list, tuple, set, frozenset)

_OBJECT = "object"
_FIXED_TUPLE = "fixed tuple"

_ENCODED = {"bytes": bytes, "timedelta": timedelta}
"""The types whose JSON, base64 or microseconds, means nothing to another type."""

_TEXTUAL = {"str", "json"}
"""The types that can hold the usual notation of a value of any other type."""

_FAMILIES = (
    {"int", "float", "decimal"},
    {"ipv4", "ipv6", "ip"},
    {"ipv4net", "ipv6net", "ipnet"},
)
"""Types that either read each other's values correctly, or refuse them."""


@define(eq=False)
class _Type:
    """
    A type as a schema describes it; see `e2d.e2db.models.values.ValueType`.

    :ivar parts: the types in it, by name or position. A dict has one, that of a pair.
    :ivar choices: the values of a ``Literal`` or an enum, as text.
    :ivar members: the values of an enum by name, if the schema has them.
    """

    kind: str
    parts: dict[_Key, _Type] = field(factory=dict)
    choices: Sequence[str] = ()
    members: Mapping[str, Json] = field(factory=dict)

    def part(self, key: _Key) -> _Type | None:
        """The type of the value with this name or position, if there can be one."""
        if self.kind == "json":
            return self
        if self.kind == "dict" and isinstance(key, str):
            return self.parts[0].parts.get(1)
        return self.parts.get(key if self.kind in (_OBJECT, _FIXED_TUPLE) else 0)


class _Parser:
    """Reads the types of a schema's fields."""

    def __init__(self, schema: Schema) -> None:
        self._schema = schema
        self._tokens: deque[str] = deque()

    def row(self) -> _Type:
        row = _Type(_OBJECT)
        for name, description in self._schema.fields.items():
            if "." not in name:
                self._tokens = deque(_TOKEN.findall(description))
                row.parts[name] = self._type(name, [row])
        return row

    def _take(self, token: str) -> bool:
        """Skip the next token if it is this one."""
        if found := bool(self._tokens) and self._tokens[0] == token:
            self._tokens.popleft()
        return found

    def _type(self, path: str, outer: Sequence[_Type]) -> _Type:
        word = self._tokens.popleft()
        if word == "{":
            found = _Type(_OBJECT)
            for name in iter(self._tokens.popleft, "}"):
                found.parts[name] = self._type(f"{path}.{name}", [*outer, found])
        elif word == "(":
            found = _Type(_FIXED_TUPLE, self._items(")", path, outer))
        elif self._take("["):
            items = self._items("]", path, outer)
            pair: dict[_Key, _Type] = {0: _Type(_FIXED_TUPLE, items)}
            found = _Type(word, pair if word == "dict" else items)
        else:
            found = self._scalar(word, path)
        if word == "recursive":
            found = outer[int(found.choices[0])]
        while self._take("?"):
            pass
        return found

    def _items(self, end: str, path: str, outer: Sequence[_Type]) -> dict[_Key, _Type]:
        items: dict[_Key, _Type] = {}
        while not self._take(end):
            items[len(items)] = self._type(f"{path}[{len(items)}]", outer)
        return items

    def _scalar(self, kind: str, path: str) -> _Type:
        choices = list(iter(self._tokens.popleft, ")")) if self._take("(") else []
        members = {
            member.removeprefix(f"{path}."): value
            for member, value in self._schema.enums.items()
            if member.startswith(f"{path}.")
        }
        return _Type(kind, choices=choices, members=members)


class _Risk(NamedTuple):
    """
    A place in a row whose stored value the new type would misread.

    :param problem: the message, with ``{}`` for the name of the field.
    """

    place: tuple[_Key, ...]
    problem: str
    is_converted: bool


class _Leaf(NamedTuple):
    """A value without parts, somewhere in a row."""

    place: tuple[_Key, ...]
    type: _Type
    value: Value


class SchemaChange:
    """
    Compares a table's rows before and after the steps of a migration; see Note [Values
    that keep their JSON].

    :ivar is_harmless: whether no row needs that, because only the encryption key
        changes, or fields and members were only added.
    """

    def __init__(self, table: str, old: Schema, new: Schema) -> None:
        self.is_harmless = old.version == new.version or (
            old.fields.items() <= new.fields.items()
            and old.enums.items() <= new.enums.items()
        )
        self._new = _Parser(new).row()
        try:
            self._old = _Parser(old).row()
        except (IndexError, ValueError):
            raise CorruptData(
                f"the schema of table {table} is damaged: restore it from a backup"
            ) from None

    def check(self, model: str, stored: Json, results: Sequence[Value]) -> None:
        """
        Raise `UsageError` if a value of a row would change its meaning. The message
        has no value, since that may be secret.

        :param model: the name of the model.
        :param results: what each step has returned for the stored row.
        """
        stages = [
            list(_risks(self._old, self._new, stored, result, ()))
            for result in results or [stored]
        ]
        converted = {
            risk.place for risks in stages for risk in risks if risk.is_converted
        }
        for risk in stages[-1]:
            if risk.place not in converted:
                names = [key for key in risk.place if isinstance(key, str)]
                raise UsageError(risk.problem.format(".".join([model, *names])))


def _risks(
    old: _Type | None,
    new: _Type | None,
    before: Json,
    after: Value,
    place: tuple[_Key, ...],
) -> Iterator[_Risk]:
    """Walk through a stored value, and through what a step has made of it."""
    if old is None or new is None or before is None:
        return
    if problem := _problem(old, new, before):
        yield _Risk(place, problem, _is_converted(old, new, before, after))
    if _has_parts(before) or _has_parts(after):
        yield from _risks_in_parts(old, new, before, after, place)


def _risks_in_parts(
    old: _Type, new: _Type, before: Json, after: Value, place: tuple[_Key, ...]
) -> Iterator[_Risk]:
    """Compare each field or item with the stored ones that it may have come from."""
    is_object = _OBJECT in (old.kind, new.kind)
    stored, returned = map(_fields if is_object else _items, (before, after))
    if not (stored and returned):  # the step has wrapped or unwrapped the value
        yield from _moved(_leaves(old, before, ()), _leaves(new, after, place))
        return
    if is_object:
        sources = _former_names(stored, returned)
    else:
        sources = _former_positions(stored, returned, isinstance(after, list | tuple))
    added: list[_Leaf] = []
    for key, value in returned.items():
        readings = (
            list(_risks(old.part(at), new.part(key), stored[at], value, (*place, key)))
            for at in sources[key]
        )
        yield from min(readings, key=len, default=[])
        if not sources[key]:
            added += _leaves(new.part(key), value, (*place, key))
    gone = stored.keys() - chain.from_iterable(sources.values()) if added else ()
    removed = (leaf for at in gone for leaf in _leaves(old.part(at), stored[at], ()))
    yield from _moved(removed, added)


def _moved(removed: Iterable[_Leaf], added: Iterable[_Leaf]) -> Iterator[_Risk]:
    """Take a value in a new place for an equal one that has left its place."""
    types = defaultdict(set)
    for leaf in removed:
        types[repr(leaf.value)].add(leaf.type)
    for place, new, value in added:
        data = to_json(value)
        readings = (
            list(_risks(old, new, data, value, place)) for old in types[repr(data)]
        )
        yield from min(readings, key=len, default=[])


def _leaves(
    declared: _Type | None, value: Value, place: tuple[_Key, ...]
) -> Iterator[_Leaf]:
    if declared is None:
        return
    if not _has_parts(value):
        yield _Leaf(place, declared, value)
    parts = _fields(value) if declared.kind == _OBJECT else _items(value)
    for key, part in parts.items():
        yield from _leaves(declared.part(key), part, (*place, key))


def _has_parts(value: Value) -> bool:
    return isinstance(value, (*_COLLECTIONS, Mapping)) or is_record(type(value))


def _fields(value: Value) -> Mapping[_Key, Value]:
    if is_record(type(value)):
        return {name: getattr(value, name) for name in parameters_of(type(value))}
    return value if isinstance(value, Mapping) else {}


def _items(value: Value) -> Mapping[_Key, Value]:
    if isinstance(value, Mapping):
        value = [list(pair) for pair in value.items()]
    return dict(enumerate(value)) if isinstance(value, _COLLECTIONS) else {}


def _former_positions(
    stored: Mapping[_Key, Json], returned: Mapping[_Key, Value], has_order: bool
) -> dict[_Key, list[_Key]]:
    """
    For each item of a container that a step has returned, where it was stored.

    If items were added, removed or reordered, or have no order, an equal item is the
    best guess.
    """
    before = {at: repr(item) for at, item in stored.items()}
    after = {key: repr(to_json(item)) for key, item in returned.items()}
    in_place: dict[_Key, list[_Key]] = {
        key: [key] if len(before) == len(after) else [] for key in after
    }
    is_edited = sorted(before.values()) != sorted(after.values())
    if has_order and len(before) == len(after) and is_edited:
        return in_place
    by_text = {text: [at] for at, text in before.items()}
    return {
        key: [key] if before.get(key) == text else by_text.get(text, in_place[key])
        for key, text in after.items()
    }


def _former_names(
    stored: Mapping[_Key, Json], returned: Mapping[_Key, Value]
) -> dict[_Key, list[_Key]]:
    """For each field, its own name, or else the removed fields that had its value."""
    removed = [name for name in stored if name not in returned]
    return {
        name: [name]
        if name in stored
        else [old for old in removed if stored[old] == to_json(value)]
        for name, value in returned.items()
    }


def _is_converted(old: _Type, new: _Type, before: Json, after: Value) -> bool:
    if after is None:
        return True
    if new.kind in _ENCODED:
        return isinstance(after, _ENCODED[new.kind])
    if new.members:
        members = type(after).__members__ if isinstance(after, Enum) else {}
        return {name: to_json(each) for name, each in members.items()} == new.members
    if isinstance(after, bytes | timedelta) and type(after).__name__ == old.kind:
        after = to_json(after)  # it was only decoded
    return type(after) is not type(before) or after != before


def _problem(old: _Type, new: _Type, value: Json) -> str | None:
    """Say how the new type would misread a stored value, apart from its parts."""
    if isinstance(value, list | dict):
        if new.kind in ("set", "frozenset") and len({*map(repr, value)}) < len(value):
            return "{} has equal items, so a migration step must make a set of it"
        return None
    kind = "bool" if isinstance(value, bool) else old.kind
    is_empty = kind != "bool" and not value
    if not (is_empty or _are_compatible({kind, new.kind})):
        return (
            f"{{}} is stored as {kind}, and would be read as {new.kind}, so a migration"
            " step must return a value of that type"
        )
    if new.members and _is_other_member(old, new, value):
        return (
            "the members of the enum in {} have changed, so a migration step must find"
            " the name that the stored value had, and return the new enum's member of"
            " that name"
        )
    return None


def _are_compatible(kinds: set[str]) -> bool:
    if len(kinds) == 1 or any(kinds <= family for family in _FAMILIES):
        return True
    return bool(kinds & _TEXTUAL) and kinds.isdisjoint(_ENCODED)


def _is_other_member(old: _Type, new: _Type, value: Json) -> bool:
    """Whether a stored value may stand for another member in the new enum."""
    if not old.members:  # no enum, or a schema that has only its values
        return old.kind != "str" and bool(old.choices) and old.choices != new.choices
    values = set(old.members.values())
    if old.kind == "int" and value not in values:  # a combination of flags
        return any(_has_moved(old, new, flag) for flag in values if flag & value)
    return _has_moved(old, new, value)


def _has_moved(old: _Type, new: _Type, value: Json) -> bool:
    """
    Whether the member with a value has got another one, or may have lost it to another
    member.

    A text says what it means, so a new name for it is the same member.
    """
    common = old.members.keys() & new.members.keys()
    before = {name for name in common if old.members[name] == value}
    after = {name for name in common if new.members[name] == value}
    return not before <= after if before else bool(after) or old.kind != "str"
