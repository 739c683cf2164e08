"""Models in a module without ``from __future__ import annotations``."""

import sys
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, ClassVar

import attrs

from twisted.trial.unittest import SynchronousTestCase

from e2d import e2db
from e2d.e2db import InvalidModel, PrimaryKey
from e2d.e2db.models.model import Model
from tests.e2db.layouts import entry_of, round_trip

if TYPE_CHECKING:
    from logging import Logger

    from e2d.e2db import Encrypted

Key = Annotated[int, PrimaryKey]


class DeferredTests(SynchronousTestCase):
    """Python evaluates an annotation only when it is asked for (PEP 649)."""

    if sys.version_info < (3, 14):
        skip = "annotations are deferred from Python 3.14 on"

    def test_class_variable(self) -> None:
        """The type of what is no field need not be imported."""
        for decorator in (dataclass, attrs.define):

            @decorator
            class Row:
                log: ClassVar[Logger]
                id: Key

            self.assertEqual(round_trip(Row(1)), Row(1))

    def test_plain_classes(self) -> None:
        """Nor need that of an attribute of a plain base or subclass."""

        class Logging:
            log: Logger

        @dataclass
        class Base(Logging):
            id: Key

        class Row(Base):
            other: ClassVar[Logger]

        self.assertEqual(round_trip(Row(1)), Row(1))

    def test_unknown_type(self) -> None:
        """The message names the field and the type."""
        for decorator in (dataclass, attrs.define):

            @decorator
            class Row:
                id: Key
                logs: list[Logger]

            error = self.assertRaises(InvalidModel, Model, Row)
            self.assertRegex(str(error), r"Row\.logs has an unknown type .*Logger")

    def test_unknown_marker(self) -> None:
        """It is refused. If it were ignored, the field would be stored unencrypted."""
        for decorator in (dataclass, attrs.define):

            @decorator
            class Row:
                id: Key
                secret: Annotated[str, Encrypted] | None

            error = self.assertRaises(InvalidModel, Model, Row)
            self.assertRegex(str(error), r"Row\.secret has an unknown .*Encrypted")

    def test_marker_beside_unknown_type(self) -> None:
        """A marker has its effect although another annotation cannot be evaluated."""

        @dataclass
        class Row:
            log: ClassVar[Logger]
            id: Key
            secret: Annotated[str, e2db.Encrypted]

        row = Row(1, "hunter2")
        self.assertEqual(round_trip(row), row)
        self.assertNotIn(b"hunter2", entry_of(row).value)

    def test_recursive(self) -> None:
        """A class names itself without quotes."""

        @dataclass
        class Tree:
            children: list[Tree]  # noqa: F821 - deferred

        @dataclass
        class Row:
            id: Key
            tree: Tree

        row = Row(1, Tree([Tree([])]))
        self.assertEqual(round_trip(row), row)
