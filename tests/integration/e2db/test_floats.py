"""No number is rounded on its way into a ``float`` field, or into a query for one."""

from __future__ import annotations

from dataclasses import dataclass, field, make_dataclass
from decimal import Decimal
from typing import Annotated

from e2d import e2db
from tests.harness.e2db.databases import DatabaseTestCase

EVEN = 2**53
ODD = EVEN + 1
"""The least whole number that no float has."""


@dataclass
class Point:
    """A nested object."""

    x: float


@dataclass
class Sample:
    """A float in each place."""

    id: Annotated[float, e2db.PrimaryKey]
    value: Annotated[float | None, e2db.Index] = None
    secret: Annotated[float, e2db.Index, e2db.Encrypted] = 0
    points: list[Point] = field(default_factory=list)
    sets: dict[float, tuple[frozenset[float]]] = field(default_factory=dict)


class SampleTests(DatabaseTestCase):
    """A table whose one row has the float next to `ODD` everywhere."""

    def setUp(self) -> None:
        """Insert it."""
        super().setUp()
        self.samples = self.connect(keys=[bytes(32)]).table(Sample)
        self.even = self.samples.insert(Sample(EVEN, EVEN, EVEN, [Point(EVEN)]))

    def refused(self, path: str, function, /, *args, **kwargs) -> None:
        """A write names the field, and changes nothing."""
        words = f"Sample.{path} has more digits than a float keeps"
        self.assert_refused(e2db.InvalidValue, words, function, *args, **kwargs)
        self.assertEqual([self.even], self.samples.all())

    def test_writes(self) -> None:
        """Keys, fields and the parts of containers are refused."""
        self.refused("id", self.samples.save, Sample(ODD))
        self.refused("value", self.samples.insert, Sample(1, -ODD))
        self.refused("points.x", self.samples.insert, Sample(1, points=[Point(ODD)]))
        self.refused("sets", self.samples.save, Sample(1, sets={ODD: (frozenset(),)}))
        self.refused(
            "sets", self.samples.save, Sample(1, sets={1: (frozenset([ODD]),)})
        )

    def test_updates(self) -> None:
        """So are a new value and the result of a function."""
        self.refused("value", self.samples.update, EVEN, value=ODD)
        self.refused("value", self.samples.update, EVEN, value=lambda n: int(n) + 1)

    def test_keys(self) -> None:
        """The number is not the key of the row next to it."""
        self.assertIsNone(self.samples.get(ODD))
        self.assertRaises(e2db.NotFound, self.samples.update, ODD, value=1)
        self.assertFalse(self.samples.delete(ODD))
        self.assertEqual(self.even, self.samples.get(EVEN))

    def test_conditions(self) -> None:
        """They have the results of Python's comparisons."""
        samples, value = self.samples, self.samples.value
        true = [value < ODD, value != ODD, value.between(-ODD, ODD)]
        false = [value == ODD, value >= ODD, value.in_([ODD]), samples.secret == ODD]
        false += [samples.points == [Point(ODD)]]
        counts = [samples.where(each).count() for each in true + false]
        self.assertEqual([1] * 3 + [0] * 5, counts)


class MigrationTests(DatabaseTestCase):
    """A field becomes a float."""

    def migrate(self, kind, value, *added, **options):
        """Store a value of a type, and return the row of the next version."""
        db, key = self.connect(), ("id", Annotated[int, e2db.PrimaryKey])
        old = make_dataclass("Row", [key, ("value", kind)])
        new = make_dataclass("Row", [key, ("value", float), *added])
        db.drop_table("Row")
        db.table(old).insert(old(1, value))
        return db.table(new, version=2, **options).one()

    def refused(self, *args, **options) -> None:
        """The migration fails."""
        words = "more digits than a float keeps"
        self.assert_refused(e2db.MigrationError, words, self.migrate, *args, **options)

    def test_changed_type(self) -> None:
        """Digits that would be lost stop it."""
        self.refused(int, ODD)
        self.refused(Decimal, Decimal(ODD))
        self.refused(Decimal, Decimal("0.10000000000000000001"))
        self.refused(str, "1e999")

    def test_nothing_lost(self) -> None:
        """A number that the float is, or is printed as, passes."""
        self.assertEqual(2**70, self.migrate(int, 2**70).value)
        self.assertEqual(2**70, self.migrate(Decimal, Decimal(2**70)).value)
        self.assertEqual(0.1, self.migrate(Decimal, Decimal("0.10")).value)

    def test_step(self) -> None:
        """Its result is checked, and it may round."""
        self.refused(int, 1, migrations={2: lambda row: {**row, "value": ODD}})
        rounding = {2: lambda row: {**row, "value": float(row["value"])}}
        self.assertEqual(EVEN, self.migrate(int, ODD, migrations=rounding).value)

    def test_default(self) -> None:
        """So is the default of a new field."""
        self.refused(int, 1, ("added", float, ODD))
