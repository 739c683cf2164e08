"""Declarations that would have no effect are refused."""

from dataclasses import dataclass, make_dataclass
from typing import Annotated, ClassVar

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
