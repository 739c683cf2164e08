"""An alias of the statement ``type`` works as a plain alias does."""

from __future__ import annotations

import sys
from dataclasses import make_dataclass
from types import ModuleType

from twisted.trial.unittest import SynchronousTestCase

from e2d.e2db import InvalidModel
from e2d.e2db.models.model import Model
from tests.e2db.layouts import entry_of, round_trip

SOURCE = """
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address
from typing import Annotated, Literal
from typing_extensions import TypeAliasType
from e2d import e2db

type Key[T] = Annotated[T, e2db.PrimaryKey]
type Indexed[T] = Annotated[T, e2db.Index]
type Secret[T] = Annotated[T, e2db.Encrypted]
type Maybe[T] = T | None
type Hidden[T] = Indexed[Secret[Maybe[T]]]
type Name = Indexed[str]
type Inverse[V, K] = dict[K, V]
type Tagged[Unused, T] = T
type Id[T] = int
type Items[T = int] = list[T]
type Numbered[*Ts] = tuple[int, *Ts]
type Boxes[T] = list[Box[T]]
type Later = list["Box[int]"]
type Old = IPv4Address | None
type New = IPv6Address
type Nothing = None
type Small = Literal["s", "m"]
type Encrypted = e2db.Encrypted
type Markers = (e2db.Unique, e2db.Encrypted)
type Tree[T] = list[Tree[T]]
type Loop = Loop
type Unknown[T] = Annotated[T, Missing]
Backported = TypeAliasType("Backported", e2db.Encrypted)

@dataclass
class Box[T]:
    item: Maybe[T]

@dataclass
class Node:
    children: Items["Node"]
"""


class AliasTests(SynchronousTestCase):
    """The aliases are those of `SOURCE`, which is the module of the models."""

    def setUp(self) -> None:
        """Make the module."""
        self.module = sys.modules["aliases"] = ModuleType("aliases")
        self.addCleanup(sys.modules.pop, "aliases")
        exec(SOURCE, vars(self.module))  # noqa: S102 - a module of the test

    def model(self, hint: str, *bases: type) -> type:
        """A class with a key, and a field of this type."""
        fields = [("id", "Key[int]"), ("value", hint)]
        return make_dataclass("Row", fields, bases=bases, module="aliases")

    def assert_same(self, hint: str, plain: str) -> None:
        """Two annotations give the same schema."""
        found, expected = (
            {name: each.describe() for name, each in Model(kind).fields.items()}
            for kind in (self.model(hint), self.model(plain))
        )
        self.assertEqual(expected, found)

    def test_backported(self) -> None:
        """An alias of ``typing_extensions`` keeps its marker, too."""
        self.assert_same("Annotated[str, Backported]", "Annotated[str, e2db.Encrypted]")

    def assert_refused(self, words: str, hint: str, *bases: type) -> None:
        """An annotation raises `InvalidModel`."""
        error = self.assertRaises(InvalidModel, Model, self.model(hint, *bases))
        self.assertIn(words, str(error))

    def test_markers(self) -> None:
        """They pass through any number of aliases."""
        self.assert_same("Indexed[str]", "Annotated[str, e2db.Index]")
        self.assert_same("Name | None", "Annotated[str, e2db.Index] | None")
        self.assert_same("Indexed[str] | None", "Annotated[str, e2db.Index] | None")
        self.assert_same(
            "Hidden[int]", "Annotated[int | None, e2db.Index, e2db.Encrypted]"
        )

    def test_arguments(self) -> None:
        """They go by the order of the parameters, and may have defaults."""
        self.assert_same("Inverse[int, str]", "dict[str, int]")
        self.assert_same("Tagged[str, bytes]", "bytes")
        self.assert_same("Items", "list[int]")
        self.assert_same("Items[Items[str]]", "list[list[str]]")
        self.assert_same("Numbered[str, bytes]", "tuple[int, str, bytes]")

    def test_classes(self) -> None:
        """Generic and recursive classes are in aliases, and aliases in them."""
        self.assert_same("Boxes[int]", "list[Box[int]]")
        self.assert_same("Later", "list[Box[int]]")
        node = self.module.Node
        row = self.model("Maybe[Node]")(1, node([node([])]))
        self.assertEqual(row, round_trip(row))

    def test_unions(self) -> None:
        """An alias may be a part of a union or of a ``Literal``."""
        self.assert_same("Old | New", "IPv4Address | IPv6Address | None")
        self.assert_same("int | Nothing", "int | None")
        self.assert_same("Maybe[int] | int", "int | None")
        self.assert_same("Literal[Small, 'l']", "Literal['s', 'm', 'l']")

    def test_no_plaintext(self) -> None:
        """``Encrypted`` has its effect in an alias, and under another name."""
        for hint in ("Items[Secret[str]]", "Annotated[list[str], Encrypted]"):
            row = self.model(hint)(1, ["hunter2"])
            self.assertEqual(row, round_trip(row))
            self.assertNotIn(b"hunter2", entry_of(row).value)
        self.assert_refused("one by one", "Annotated[str, Markers]")

    def test_base_without_decorator(self) -> None:
        """A marker in an alias shows that an attribute was meant as a field."""

        def base(hint: str) -> type:
            namespace = {"__annotations__": {"x": hint}, "__module__": "aliases"}
            return type("Base", (), namespace)

        self.assert_refused("Base.x would not be stored", "int", base("Name"))
        self.assert_refused("Base.x would not be stored", "int", base("Secret[Loop]"))
        self.assertNotIn("x", Model(self.model("int", base("Tree[int]"))).fields)

    def test_unused_parameter(self) -> None:
        """It needs no argument."""
        self.assert_same("Id", "int")
        self.assert_refused("Row.value has the wrong number", "Tagged")

    def test_refusals(self) -> None:
        """Each names the field."""
        self.assert_refused("Row.value has a type alias that refers to", "Tree[int]")
        self.assert_refused("Row.value has a type alias that refers to", "Loop")
        self.assert_refused("Row.value has an unknown type", "Unknown[int]")
        self.assert_refused("Row.value has the wrong number", "Indexed")
        self.assert_refused("as in Indexed[T]", "Indexed[int, str]")
