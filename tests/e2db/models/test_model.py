"""Declarations that would have no effect are refused."""

from dataclasses import dataclass, make_dataclass
from typing import Annotated, ClassVar

import attrs

from twisted.trial.unittest import SynchronousTestCase

from e2d import e2db
from e2d.e2db.models.model import Model


@dataclass
class Base:
    """Has only a key."""

    id: Annotated[int, e2db.PrimaryKey]


class DeclarationTests(SynchronousTestCase):
    """Each refusal says what to write."""

    def test_grouped_markers(self) -> None:
        """They would be ignored."""
        for group in ((e2db.Unique, e2db.Encrypted), [e2db.Encrypted()]):
            kind = make_dataclass("Row", [("a", Annotated[str, group])], bases=(Base,))
            error = self.assertRaises(e2db.InvalidModel, Model, kind)
            self.assertIn("Row.a has markers in a tuple or list", str(error))

    def test_undecorated(self) -> None:
        """A subclass may add class variables, but no fields."""

        class Limited(Base):
            limit: ClassVar[int] = 1

        class Named(Base):
            name: str = ""

        self.assertEqual(["id"], list(Model(Limited).fields))
        error = self.assertRaises(e2db.InvalidModel, Model, Named)
        self.assertIn("put @dataclass before Named", str(error))

    def test_both_decorators(self) -> None:
        """Neither sees the fields of the other."""

        @attrs.define
        class Keyed:
            id: Annotated[int, e2db.PrimaryKey]

        @dataclass
        class Noted(Keyed):
            id: Annotated[int, e2db.PrimaryKey]
            note: str = ""

        error = self.assertRaises(e2db.InvalidModel, Model, Noted)
        self.assertIn("Noted.note would not be stored", str(error))

    def test_mixin(self) -> None:
        """One without a decorator may have annotations, but none with a marker."""

        class Cached:
            hits: int = 0
            cache: "NotImported"  # noqa: F821 - as if only for type checkers

        class Mailed:
            email: Annotated[str, e2db.Unique] = ""

        cached = make_dataclass("Row", [], bases=(Base, Cached))
        self.assertEqual(["id"], list(Model(cached).fields))
        mailed = make_dataclass("Row", [], bases=(Base, Mailed))
        error = self.assertRaises(e2db.InvalidModel, Model, mailed)
        self.assertIn("Mailed.email would not be stored", str(error))

    def test_mixin_with_optional(self) -> None:
        """A marker is found inside a union too."""

        class Mailed:
            email: Annotated[str, e2db.Unique] | None = None

        mailed = make_dataclass("Row", [], bases=(Base, Mailed))
        error = self.assertRaises(e2db.InvalidModel, Model, mailed)
        self.assertIn("Mailed.email would not be stored", str(error))
