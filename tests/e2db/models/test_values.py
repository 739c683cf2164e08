"""Each type of value comes back as it was, and its keys have its order."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import make_dataclass
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum, Flag
from functools import cache
from ipaddress import (
    IPv4Address,
    IPv4Interface,
    IPv4Network,
    IPv6Address,
    IPv6Network,
    ip_network,
)
from pathlib import Path
from types import MappingProxyType
from typing import Annotated, Any, Final, Literal, NewType
from uuid import UUID

from hypothesis import given, settings
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.e2db import Index, InvalidValue, PrimaryKey, Required
from e2d.e2db.models.records import to_json
from tests.e2db.layouts import layout_of, round_trip
from tests.options import examples

Level = Enum("Level", {"HIGH": 10, "LOW": -1, "MIDDLE": 9})
Rights = Flag("Rights", "READ WRITE")

TEXTS = st.text("\0 !#$%&./0a\x7fé\ud83d\ude00\uffff😀", max_size=4)
ZONES = st.integers(-86399, 86399).map(lambda each: timezone(timedelta(seconds=each)))


def networks(version: int) -> st.SearchStrategy:
    """Networks of a version of IP."""
    pairs = st.tuples(st.ip_addresses(v=version), st.integers(0, 32))
    return pairs.map(lambda each: ip_network(each, strict=False))


ORDERED = {
    str: TEXTS,
    bool: st.booleans(),
    int: st.integers() | st.integers(1 - 10**99, 10**99 - 1),
    float: st.floats(allow_nan=False),
    Decimal: st.builds(
        "{}e{}".format, st.integers(-120, 120), st.integers(-12, 12)
    ).map(Decimal),
    bytes: st.binary(max_size=3),
    datetime: st.datetimes(timezones=ZONES),
    date: st.dates(),
    time: st.times(),
    timedelta: st.timedeltas(),
    UUID: st.uuids(),
    IPv4Address: st.ip_addresses(v=4),
    IPv6Address: st.ip_addresses(v=6),
    IPv4Network: networks(4),
    IPv6Network: networks(6),
}


@cache
def model_with(hint) -> type:
    """A model whose field ``value`` has a type."""
    return make_dataclass("Row", [("id", Annotated[str, PrimaryKey]), ("value", hint)])


def stored(hint, value):
    """A value after it was written and read."""
    return round_trip(model_with(hint)("a", value)).value


def key_of(hint, value) -> bytes:
    """A value as part of a key."""
    field = layout_of(model_with(hint)).model.field("value")
    return field.encode(field.check(value))


class ScalarTests(SynchronousTestCase):
    """Properties of the types that can be indexed."""

    @settings(max_examples=examples(30))
    @given(st.fixed_dictionaries(ORDERED))
    def test_round_trip(self, values) -> None:
        """A value comes back, and a migration may return it as it is."""
        for kind, value in values.items():
            found = stored(kind, value)
            self.assertEqual((value, str(value)), (found, str(found)))
            dump = layout_of(model_with(kind)).model.field("value").type.dump
            self.assertEqual(dump(value), to_json(value))

    @settings(max_examples=examples(300))
    @given(st.sampled_from(list(ORDERED)), st.data())
    def test_order(self, kind, data) -> None:
        """Keys are equal and ordered as values are, whatever follows. None is first."""
        values = data.draw(st.lists(ORDERED[kind], min_size=4, max_size=4))
        keys = [(each, key_of(kind, each)) for each in values]
        for value, key in keys:
            self.assertEqual(1, key.count(b"#"))
            self.assertLess(key_of(kind, None) + b"\xff", key)
            for other, other_key in keys:
                self.assertEqual(value == other, key == other_key)
                self.assertEqual(value < other, key + b"\xff" < other_key)

    @given(TEXTS.filter(bool), TEXTS.filter(bool), TEXTS)
    def test_stays_in_table(self, name, key, value) -> None:
        """No name or value leads into another table, and the row's id is found."""
        kind = model_with(Annotated[str, Index])
        layout = layout_of(kind, name)
        row = layout.encode(layout.model.dump(kind(key, value)))
        (prefix,) = layout.index_prefixes(row.row).values()
        for each in (layout.row_key(key), prefix + row.id):
            self.assertEqual(layout.keys.prefix.split(b"/")[:-1], each.split(b"/")[:5])
            self.assertEqual(row.id, layout.row_id(each))

    def assert_ascending(self, hint, *values) -> None:
        """Values come back, and their keys are in this order."""
        keys = [key_of(hint, each) for each in values]
        self.assertEqual(sorted(set(keys)), keys)
        self.assertEqual(
            repr(values), repr(tuple(stored(hint, each) for each in values))
        )

    def test_other_orders(self) -> None:
        """Values that Python does not order, or does otherwise, have an order too."""
        self.assert_ascending(float, -math.inf, -0.0, 5e-324, math.inf, math.nan)
        self.assert_ascending(Level, Level.LOW, Level.MIDDLE, Level.HIGH)
        self.assert_ascending(
            Rights, Rights(0), Rights.READ, Rights.READ | Rights.WRITE
        )
        self.assert_ascending(Path, Path("/a"), Path("/a.b"), Path("/a/b"))
        self.assert_ascending(Literal["b", "a", None], None, "a", "b")  # noqa: PYI061 - programs write it

    @given(st.integers(-3, 3), st.integers(52, 56), st.sampled_from([1, -1]), st.data())
    def test_integer_among_floats(self, offset, power, sign, data) -> None:
        """An int that a query asks for has its exact place, also between two floats."""
        number = sign * 2**power + offset
        near = float(number + data.draw(st.integers(-20, 20)))
        key, other = key_of(float, number), key_of(float, near)
        self.assertEqual((number < near, number == near), (key < other, key == other))

    def test_both_ip_versions(self) -> None:
        """Version 4 is first, and the zone of an address counts."""
        six = map(IPv6Address, ["::", "fe80::1", "fe80::1%e#0", "fe80::2"])
        self.assert_ascending(
            IPv6Address | IPv4Address | None, None, IPv4Address("192.0.2.1"), *six
        )
        self.assert_ascending(
            IPv4Network | IPv6Network, ip_network("10.0.0.0/8"), ip_network("::/0")
        )

    def test_equal_values(self) -> None:
        """The spelling of a value does not matter in a key."""
        at = datetime.fromisoformat("2020-01-01T00:00+02:00")
        self.assertEqual(key_of(datetime, at), key_of(datetime, at.astimezone(UTC)))
        self.assertEqual(key_of(Decimal, 10), key_of(Decimal, Decimal("10.00")))
        self.assertEqual(key_of(float, 0), key_of(float, -0.0))


class CompositeTests(SynchronousTestCase):
    """Types that are made of others."""

    def assert_kept(self, hint, value) -> None:
        """A value comes back with its types."""
        self.assertEqual(repr(value), repr(stored(hint, value)))

    def test_containers(self) -> None:
        """They may be nested, and keys of a dict need not be text."""
        self.assert_kept(list[set[bytes] | None], [{b"a"}, None])
        self.assert_kept(tuple[frozenset[Level], ...], (frozenset([Level.LOW]),))
        self.assert_kept(dict[tuple[int, date], Decimal], {(1, date.min): Decimal(2)})
        self.assert_kept(dict, {"a": [1, 1.0, True, None, {}]})

    def test_abstract_containers(self) -> None:
        """They take any such value, and come back as list, dict and set."""
        self.assertEqual([1], stored(Sequence[int], (1,)))
        self.assertEqual({1: 2}, stored(Mapping[int, int], MappingProxyType({1: 2})))
        self.assertEqual({1}, stored(AbstractSet[int], frozenset([1])))

    def test_wrappers(self) -> None:
        """What only concerns type checkers is looked through."""
        self.assert_kept(NewType("Name", bytes), b"a")
        self.assert_kept(Final[bytes], b"a")
        self.assert_kept(Annotated[bytes, "a remark"], b"a")


class RefusalTests(SynchronousTestCase):
    """Values that would not come back as they are. The line has no value."""

    def refused(self, hint, value, why: str) -> None:
        """Check the line."""
        error = self.assertRaises(InvalidValue, stored, hint, value)
        self.assertEqual(f"Row.value {why}", str(error))

    def test_other_type(self) -> None:
        """Nothing is converted."""
        self.refused(int, "1", "must be int, not str")
        self.refused(str, None, "must be str, not None")
        self.refused(Level, 10, "must be Level, not int")
        self.refused(Literal["a"], "b", "must be one of 'a'")
        self.refused(tuple[int, int], (1,), "must have 2 items, not 1")
        self.refused(Any, [b""], "has a bytes that is not JSON: declare its type")

    def test_misleading_subclass(self) -> None:
        """Some subclasses mean something else."""
        self.refused(int, True, "must be int, not bool")
        self.refused(date, datetime(1, 1, 1, tzinfo=UTC), "must be date, not datetime")
        self.refused(Sequence[str], "ab", "must be Sequence, not str")
        self.refused(
            IPv4Address, IPv4Interface(1), "must be IPv4Address, not IPv4Interface"
        )

    def test_without_order(self) -> None:
        """Each value needs its place in an index."""
        self.refused(int, 10**99, "has more than 99 digits: use Decimal")
        self.refused(Decimal, Decimal("NaN"), "must be a finite number")
        self.refused(
            datetime,
            datetime.fromisoformat("2020-01-01"),
            "has no time zone: give it one, as in datetime.now(UTC)",
        )
        self.refused(
            time, time(tzinfo=UTC), "has a time zone: leave it out, or use datetime"
        )

    def test_required(self) -> None:
        """None and empty values are missing, 0 and False are not."""
        why = "is required: give it a value that is not empty"
        self.refused(Annotated[bytes, Required], b"", why)
        self.refused(Annotated[set[int], Required], set(), why)
        self.refused(Annotated[int, Required] | None, None, why)
        self.assertEqual(0, stored(Annotated[int, Required], 0))
        self.assertIs(False, stored(Annotated[bool, Required], False))
