"""Which classes are models, and how their objects are made again."""

from __future__ import annotations

import dataclasses
import traceback
from dataclasses import KW_ONLY, InitVar, dataclass, make_dataclass
from datetime import date
from enum import Enum
from typing import TYPE_CHECKING, Annotated, ClassVar, Generic, TypeVar

import attrs

from twisted.trial.unittest import SynchronousTestCase

from e2d.e2db import Encrypted, Index, InvalidModel, InvalidValue, PrimaryKey, Unique
from e2d.e2db.models.model import MAX_DEPTH, Model
from tests.e2db.layouts import entry_of, layout_of, round_trip

if TYPE_CHECKING:
    from logging import Logger

T = TypeVar("T")
Key = Annotated[int, PrimaryKey]
SECRET = "hunter2"


@dataclass
class Box(Generic[T]):  # noqa: UP046 - as users may write it
    """Generic and recursive."""

    item: T
    more: list[Box[T]]


@dataclass
class Endless(Generic[T]):  # noqa: UP046 - as users may write it
    """Each level has another type."""

    inner: Endless[list[T]] | None


@dataclass
class Card:
    """Has a secret part."""

    number: Annotated[str, Encrypted]


@dataclass
class Node:
    """A model inside itself."""

    id: Key
    token: Annotated[str, Encrypted] = ""
    next: Node | None = None


class ClassTests(SynchronousTestCase):
    """The features of dataclasses and attrs."""

    def assert_kept(self, row) -> None:
        """A row comes back."""
        self.assertEqual(row, round_trip(row))

    def test_dataclass(self) -> None:
        """It may be frozen, have slots and keywords, and name a field as its type."""

        @dataclass(frozen=True, slots=True)
        class Row:
            id: Key
            _: KW_ONLY
            date: date | None = None
            verbose: InitVar[bool] = False

        self.assert_kept(Row(1, date=date.min))

    def test_attrs(self) -> None:
        """Private attributes and aliases are stored under the attribute's name."""

        @attrs.frozen(kw_only=True)
        class Row:
            id: Key
            _size: int
            name: str = attrs.field(alias="called")

        row = Row(id=1, size=2, called="a")
        self.assert_kept(row)
        self.assertEqual(b'{"id":1,"_size":2,"name":"a"}', entry_of(row).value)

    def test_converter(self) -> None:
        """A stored value is not converted again."""

        @attrs.frozen
        class Row:
            id: Key
            digest: str = attrs.field(converter="hash({})".format)

        self.assert_kept(Row(1, "a"))

    def test_post_init(self) -> None:
        """What it has computed once is stored."""
        numbers = iter(range(9))

        @dataclass
        class Row:
            id: Key
            serial: int = dataclasses.field(init=False)

            def __post_init__(self):
                self.serial = next(numbers)

        self.assert_kept(Row(1))

    def test_own_constructor(self) -> None:
        """It does not change a stored value either."""

        @dataclass
        class Row:
            id: Key
            digest: str

            def __init__(self, **given):
                self.id, self.digest = given["id"], f"hash({given['digest']})"

        self.assert_kept(Row(id=1, digest="a"))

    def test_inherited_names(self) -> None:
        """An annotation is read in the class that has it."""

        @dataclass
        class Base:
            State = Enum("State", "ON")
            state: State

        @dataclass
        class Row(Base):
            id: Key

        self.assert_kept(Row(Base.State.ON, 1))

    def test_class_variable(self) -> None:
        """The type of what is no field need not be imported."""

        @dataclass
        class Row:
            log: ClassVar[Logger]
            id: Key

        self.assert_kept(Row(1))

    def test_generic_field(self) -> None:
        """A generic class has the types that it is given, also inside itself."""

        @dataclass
        class Row:
            id: Key
            box: Box[Box[bytes]]

        self.assert_kept(Row(1, Box(Box(b"a", [Box(b"b", [])]), [])))

    def test_generic_base(self) -> None:
        """Types are passed on to the bases."""

        @dataclass
        class Middle(Box[list[T]]):
            id: Annotated[T, PrimaryKey]

        class Row(Middle[bytes]):
            pass

        self.assert_kept(Row([b"a"], [Box([b"b"], [])], b"c"))

    def test_recursion(self) -> None:
        """A row may contain its like, but not itself."""
        node = Node(1, next=Node(2))
        self.assert_kept(node)
        node.next = node
        self.assertIn(
            "contains itself", str(self.assertRaises(InvalidValue, entry_of, node))
        )

    def test_depth(self) -> None:
        """A row is kept up to the limit of nesting, and refused beyond it."""
        node = None
        for number in range(MAX_DEPTH):
            node = Node(number, next=node)
        self.assert_kept(node)
        error = self.assertRaises(InvalidValue, entry_of, Node(0, next=node))
        self.assertIn(f"nested more than {MAX_DEPTH} deep", str(error))

    def test_depth_of_lists(self) -> None:
        """A list counts as a level too."""

        @dataclass
        class Row:
            id: Key
            boxes: list[Box[int]]

        boxes = []
        for _ in range(MAX_DEPTH // 2 - 1):
            boxes = [Box(1, boxes)]
        self.assert_kept(Row(1, boxes))
        self.assertRaises(InvalidValue, entry_of, Row(1, [Box(1, boxes)]))

    def test_subclass(self) -> None:
        """Its object is refused, since its own fields would be lost."""
        row = Node(1, next=type("Leaf", (Node,), {})(2))
        error = self.assertRaises(InvalidValue, entry_of, row)
        self.assertEqual("Node.next must be Node, not Leaf", str(error))

    def test_validator(self) -> None:
        """It sees the values of an update."""

        @attrs.frozen
        class Row:
            id: Key = attrs.field(validator=attrs.validators.gt(0))

        error = self.assertRaises(InvalidValue, layout_of(Row).encode, {"id": -1})
        self.assertEqual(
            "Row() refuses the values of its fields: 'id' must be > 0: -1", str(error)
        )

    def test_one_way_converter(self) -> None:
        """A row that could not be read again is not written."""

        @attrs.frozen
        class Row:
            id: Key
            day: date = attrs.field(converter=date.fromisoformat)

        self.assertRaises(InvalidValue, entry_of, Row(1, "2020-01-01"))


def model_with(*field) -> type:
    """A model with a field ``x`` of a type, and perhaps a default."""
    return make_dataclass("Row", [("id", Key), ("x", *field)])


class SecretTests(SynchronousTestCase):
    """Encrypted values are neither in stored rows nor in tracebacks."""

    def assert_hidden(self, row) -> None:
        """A row comes back, and its value does not have the secret."""
        self.assertNotIn(SECRET.encode(), entry_of(row).value)
        self.assertEqual(row, round_trip(row))

    def test_nested(self) -> None:
        """The marker counts at any depth."""
        self.assert_hidden(Node(1, next=Node(2, SECRET)))
        self.assert_hidden(model_with(dict[int, Card | None])(1, {1: Card(SECRET)}))
        self.assert_hidden(model_with(Annotated[str, Encrypted()] | None)(1, SECRET))
        self.assert_hidden(
            model_with(Box[Annotated[str, Encrypted]])(1, Box(SECRET, []))
        )

    def assert_not_told(self, hint, value) -> None:
        """The stored form of a value is refused without the secret."""
        load = Model(model_with(Annotated[hint, Encrypted])).record.load
        error = self.assertRaises(InvalidValue, load, {"id": 1, "x": value})
        self.assertNotIn(SECRET, "".join(traceback.format_exception(error)))

    def test_parser(self) -> None:
        """Python's parsers quote what they refuse."""
        self.assert_not_told(date, SECRET)

    def test_validator(self) -> None:
        """So do the validators of attrs."""

        @attrs.frozen
        class Pin:
            digits: str = attrs.field(validator=attrs.validators.matches_re(r"\d+"))

        self.assert_not_told(Pin, {"digits": SECRET})


class RefusalTests(SynchronousTestCase):
    """Classes that are no models."""

    def refused(self, kind, start: str) -> None:
        """Check that there is one line, and its beginning."""
        (line,) = str(self.assertRaises(InvalidModel, Model, kind)).splitlines()
        self.assertEqual(start, line[: len(start)])

    def test_no_record(self) -> None:
        """A model is a class that is made from its annotated fields."""
        self.refused(dict, "dict is not a model")
        self.refused(Node(1), "a Node object is not a model")
        self.refused(attrs.make_class("Row", ["x"]), "Row.x has no type")
        self.refused(model_with(InitVar[int]), "Row can't be made from its fields")

    def test_primary_key(self) -> None:
        """There is one, and only an int is automatic."""
        self.refused(Card, "Card has 0 primary keys")
        self.refused(model_with(Key), "Row has 2 primary keys")
        text = Annotated[str, PrimaryKey(auto=True)]
        self.refused(make_dataclass("Row", [("x", text)]), "Row.x is automatic")

    def test_types(self) -> None:
        """A type must say how its values are read."""
        self.refused(model_with(complex), "Row.x has the type complex, which can't")
        self.refused(model_with(int | str), "Row.x is a union of several types")
        self.refused(model_with(Enum("E", {"A": 1, "B": ""})), "Row.x must have values")
        self.refused(model_with(Box), "Box.item has the type variable T")
        self.refused(model_with(Endless[int]), "Endless.inner has a generic type")

    def test_mistyped(self) -> None:
        """Python does not check annotations."""
        self.refused(
            model_with(dict[str]),
            "Row.x has the wrong number of type arguments in dict[...]:"
            " give a key type and a value type, as in dict[str, int]",
        )
        self.refused(
            model_with(list[int, str]),
            "Row.x has the wrong number of type arguments in list[...]:"
            " give one item type, as in list[int]",
        )
        self.refused(model_with("Missing"), "Row.x has an unknown type")
        self.refused(model_with("int.missing"), "Row.x has an unknown type")
        self.refused(model_with("list["), "Row.x has an unknown type")

    def test_indexes(self) -> None:
        """An index has one value of each row."""
        self.refused(model_with(Annotated[list[int], Index]), "Row.x can't be indexed")
        self.refused(
            model_with(list[Annotated[int, Unique]]),
            "Row.x has Index, Unique or PrimaryKey on its items",
        )

    def test_marker_as_default(self) -> None:
        """Other libraries have it there. Here the secret would be stored as it is."""
        self.refused(model_with(str, Encrypted), "Row.x has a marker as its default")
        self.refused(model_with(str, Unique()), "Row.x has a marker as its default")
