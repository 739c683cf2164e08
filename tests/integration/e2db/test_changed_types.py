"""A migration keeps the meaning of each stored value, or leaves the table as it is."""

from __future__ import annotations

import json
from base64 import b64decode
from dataclasses import dataclass, make_dataclass
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum, Flag, IntEnum
from ipaddress import IPv4Address, IPv6Address
from itertools import count
from typing import Annotated, Any, Literal

from e2d import e2db
from tests.harness.e2db.databases import DatabaseTestCase

Old = Enum("Old", "NEW PAID")
Moved = IntEnum("Moved", "NEW UNPAID PAID")
Appended = Enum("Appended", "NEW PAID SENT")

KEY = ("id", Annotated[int, e2db.PrimaryKey])
MEMBERS = "members of the enum"


def record(**hints) -> type:
    """A class to nest."""
    return make_dataclass("Part", hints.items())


def unrelated(row):
    """A step that leaves the value as it is, though not as the same object."""
    return {**json.loads(json.dumps(row)), "id": row["id"] + 1}


def converting(function):
    """A step that applies a function to the value."""
    return lambda row: {**row, "value": function(row["value"])}


def by_name(value: int) -> Moved:
    """The new member for a stored value."""
    return Moved[Old(value).name]


class ChangeTestCase(DatabaseTestCase):
    """Migrates tables whose one row has the field ``value``."""

    def setUp(self) -> None:
        """Connect."""
        super().setUp()
        self.db = self.connect(keys=[bytes(32)])
        self.names = map(str, count())

    def store(self, hint, value) -> None:
        """Make a new table."""
        self.name = next(self.names)
        self.table = self.prefix + f"tables/{self.name}/".encode()
        model = make_dataclass("Item", [KEY, ("value", hint)])
        self.db.table(model, name=self.name).insert(model(1, value))

    def migrate(self, hint, *steps, field="value"):
        """Give the field another type, and return its value."""
        model = make_dataclass("Item", [KEY, (field, hint)])
        table = self.db.table(
            model,
            name=self.name,
            version=2 + len(steps),
            migrations=dict(enumerate(steps, 2)),
        )
        return getattr(table.one(), field)

    def refuses(self, words: str, hint, *steps, **options) -> Exception:
        """The migration fails, and changes nothing."""
        before = self.etcd.items(self.table)
        error = self.assert_refused(
            e2db.MigrationError, words, self.migrate, hint, *steps, **options
        )
        self.assertEqual(before, self.etcd.items(self.table))
        return error

    def check_refused(self, old, value, new, words="would be read as") -> None:
        """A change is refused, though there is a step."""
        self.store(old, value)
        self.refuses(words, new, unrelated)

    def check_kept(self, old, value, new, expected) -> None:
        """A change needs no step."""
        self.store(old, value)
        self.assertEqual(repr(expected), repr(self.migrate(new)))


class EnumTests(ChangeTestCase):
    """A row keeps its member."""

    def test_member_in_the_middle(self) -> None:
        """Only a step that converts the value will do. The index has the new one."""
        self.store(Annotated[Old, e2db.Index], Old.PAID)
        indexed = Annotated[Moved, e2db.Index]
        self.refuses(f"{MEMBERS} in Item.value have changed", indexed, unrelated)
        self.assertIs(Moved.PAID, self.migrate(indexed, converting(by_name)))
        (key,) = self.etcd.items(self.table + b"index/")
        self.assertIn(b"/value/p01.3#", key)

    def test_no_member_of_new_enum(self) -> None:
        """Neither a member of the old enum nor another number is a conversion."""
        self.store(Old, Old.PAID)
        self.refuses("member of that name", Moved, converting(Old))
        self.refuses(MEMBERS, Moved, converting(IntEnum("Moved", "NEW PAID")))
        self.refuses(MEMBERS, Moved, converting(lambda value: value + 1))
        self.assertIsNone(self.migrate(Moved | None, converting(lambda _: None)))

    def test_member_that_stays(self) -> None:
        """A step need not change it."""
        self.store(Old, Old.NEW)
        self.assertIs(Moved.NEW, self.migrate(Moved, unrelated))
        self.check_kept(Old, Old.PAID, Appended | None, Appended.PAID)

    def test_other_name(self) -> None:
        """A number may be another member's now. An alias says that it is not."""
        self.store(Old, Old.PAID)
        self.refuses(MEMBERS, Enum("Replaced", "NEW REFUNDED"))
        renamed = Enum("Renamed", {"NEW": 1, "SETTLED": 2, "PAID": 2})
        self.assertIs(renamed.SETTLED, self.migrate(renamed))

    def test_other_name_in_same_version(self) -> None:
        """Such a table opens, and gets a new key, for which there can be no step."""
        self.store(Annotated[Old, e2db.Encrypted], Old.PAID)
        renamed = Enum("Renamed", "NEW SETTLED")
        hint = Annotated[renamed, e2db.Encrypted]
        model = make_dataclass("Item", [KEY, ("value", hint)])
        db = self.connect(keys=[bytes(range(32)), bytes(32)])
        table = db.table(model, name=self.name)
        self.assertTrue(table.rotate_key())
        self.assertIs(renamed.SETTLED, table.one().value)

    def test_same_number_on_purpose(self) -> None:
        """A step says so by returning the member, even if other steps follow."""
        self.store(Old, Old.PAID)
        steps = converting(lambda _: Moved.UNPAID), unrelated
        self.assertIs(Moved.UNPAID, self.migrate(Moved, *steps))

    def test_text(self) -> None:
        """A member with a text as its value may be renamed, but not moved."""
        old, new = (Enum("Color", {name: "g", "RED": "r"}) for name in ("GREY", "GRAY"))
        self.check_kept(old, old.GREY, new, new.GRAY)
        self.check_refused(old, old.GREY, Enum("Color", {"RED": "g"}), MEMBERS)

    def test_flags(self) -> None:
        """Each bit of a combination counts."""
        old, new = Flag("Right", "READ WRITE"), Flag("Right", "READ WRITE ADMIN")
        self.check_refused(old, old(3), Flag("Right", "READ ADMIN WRITE"), MEMBERS)
        self.check_kept(old, old(3), new, new.READ | new.WRITE)
        moved = Flag("Right", {"READ": 1, "ADMIN": 2, "WRITE": 4, "EDIT": 4, "ALL": 7})
        self.store(old, old(3))
        self.assertEqual(moved(5), self.migrate(moved, converting(lambda _: moved(5))))

    def test_plain_numbers(self) -> None:
        """They become members, and members become numbers. A bool does neither."""
        self.check_kept(int, 2, Old, Old.PAID)
        self.check_kept(Old, Old.PAID, int, 2)
        self.check_refused(bool, True, Old)
        self.check_refused(bool, False, Enum("Status", {"PAID": 0}))

    def test_schema_without_members(self) -> None:
        """The first release stored only the values. Any member may be the new one."""
        self.store(Old, Old.PAID)
        (stored,) = self.etcd.items(self.table + b"schema").values()
        schema = json.loads(stored)
        del schema["enums"]
        self.etcd.put(self.table + b"schema", json.dumps(schema).encode())
        self.refuses(MEMBERS, Moved)
        self.refuses(MEMBERS, Appended, unrelated)
        self.assertIs(Old.PAID, self.migrate(Old | None))

    def test_encrypted(self) -> None:
        """The error does not tell the member."""
        self.store(Annotated[Old, e2db.Encrypted], Old.PAID)
        error = self.refuses(MEMBERS, Annotated[Moved, e2db.Encrypted], unrelated)
        self.assertNotIn("PAID", f"{error} {error.__cause__}")


class ScalarTests(ChangeTestCase):
    """Types that JSON stores alike."""

    def test_str_to_bytes(self) -> None:
        """Text is not taken for base64."""
        self.store(str, "abcd")
        self.refuses("Item.value is stored as str, and would be read as bytes", bytes)
        self.refuses("would be read as bytes", bytes, converting(str.lower))
        self.assertEqual(b"abcd", self.migrate(bytes, converting(str.encode)))

    def test_tidied(self) -> None:
        """An edited text is no base64, and an edited number no microseconds."""
        self.store(str, "DEADBEEF")
        self.refuses("would be read as bytes", bytes, converting(str.lower))
        self.store(int, -60)
        self.refuses("would be read as timedelta", timedelta, converting(abs))
        step = converting(lambda seconds: timedelta(seconds=seconds))
        self.assertEqual(timedelta(minutes=-1), self.migrate(timedelta, step))

    def test_bytes_to_str(self) -> None:
        """Nor does base64 become the text, even if a step forgets to decode bytes."""
        self.store(bytes, b"abc")
        self.refuses("would be read as str", str)
        self.refuses("would be read as str", str, converting(b64decode))
        step = converting(lambda text: b64decode(text).decode())
        self.assertEqual("abc", self.migrate(str, step))

    def test_stored_form_on_purpose(self) -> None:
        """One step changes it, and the next changes it back."""
        self.store(timedelta, timedelta(seconds=1))
        self.assertEqual(10**6, self.migrate(int, converting(str), converting(int)))

    def test_refused(self) -> None:
        """Each of these would be read without an error."""
        self.check_refused(int, 60, timedelta)
        self.check_refused(timedelta, timedelta(seconds=1), float)
        self.check_refused(Any, "abcd", bytes)
        self.check_refused(bytes, b"abc", Any)
        self.check_refused(Decimal, Decimal(1230), time)
        self.check_refused(Decimal, Decimal(1234), bytes)
        self.check_refused(int, 1, IPv4Address | IPv6Address)

    def test_kept(self) -> None:
        """These mean the same in both types."""
        address = IPv4Address("192.0.2.1")
        self.check_kept(int, 5, Decimal, Decimal(5))
        self.check_kept(str, "2020-01-02", date, date(2020, 1, 2))
        self.check_kept(IPv4Address, address, IPv4Address | IPv6Address, address)
        self.check_kept(IPv4Address, address, str, "192.0.2.1")
        self.check_kept(Any, [5, True], tuple[int, bool], (5, True))

    def test_nothing_to_convert(self) -> None:
        """A correct step leaves these as they are."""
        self.check_kept(str | None, None, bytes | None, None)
        self.check_kept(str, "", bytes, b"")
        self.check_kept(timedelta, timedelta(0), int, 0)


@dataclass
class OldTree:
    """A recursive class."""

    status: Old
    children: list[OldTree]


@dataclass
class MovedTree:
    """Its next version."""

    status: Moved
    children: list[MovedTree]


class NestedTests(ChangeTestCase):
    """Values in containers and objects."""

    def test_containers(self) -> None:
        """Items and keys are checked, also if the container changes."""
        self.check_refused(list[Old], [Old.NEW, Old.PAID], set[Moved], MEMBERS)
        self.check_refused(dict[Old, int], {Old.PAID: 1}, dict[Moved, int], MEMBERS)
        self.check_refused(dict[str, Old], {"a": Old.PAID}, dict[str, Moved], MEMBERS)
        self.check_refused(dict[str, int], {"abcd": 1}, dict[bytes, int])
        self.check_refused(tuple[int, str], (1, "abcd"), tuple[int, bytes])
        self.check_refused(Any, {"a": ["abcd"]}, dict[str, list[bytes]])
        self.check_refused(list[bytes], [b"abc"], Any)

    def test_converted_items(self) -> None:
        """A step may give one item the number that another had."""
        self.store(list[Old], [Old.NEW, Old.PAID])
        new = Enum("Status", "DRAFT NEW PAID")
        step = converting(lambda items: [new(item + 1) for item in items])
        self.assertEqual([new.NEW, new.PAID], self.migrate(list[new], step))

    def test_shifted_items(self) -> None:
        """A step that adds or removes items has not converted the others."""
        self.store(list[Old], [Old.NEW, Old.PAID])
        self.refuses(MEMBERS, list[Moved], converting(lambda items: items[1:]))
        self.refuses(MEMBERS, list[Moved], converting(lambda items: [1, *items]))
        self.store(dict[str, Old], {"b": Old.PAID, "a": Old.NEW})
        step = converting(lambda items: dict(sorted(items.items())))
        self.refuses(MEMBERS, dict[str, Moved], step)

    def test_reordered_items(self) -> None:
        """Nor has a step that sorts them, or that drops some and edits the others."""
        self.store(list[Old], [Old.PAID, Old.NEW])
        self.refuses(MEMBERS, list[Moved], converting(sorted))
        old, new = record(a=str, b=Old), record(a=str, b=Moved)
        self.store(list[old], [old("x", Old.NEW), old("y", Old.PAID)])
        step = converting(lambda parts: [{**part, "a": "z"} for part in parts[1:]])
        self.refuses(MEMBERS, list[new], step)
        step = converting(lambda _: [{"a": "z", "b": Moved.PAID}])
        self.assertEqual([new("z", Moved.PAID)], self.migrate(list[new], step))

    def test_wrapped(self) -> None:
        """Nor has one that puts a value into a container or an object."""
        self.store(str, "abcd")
        self.refuses("read as bytes", list[bytes], converting(lambda text: [text]))
        self.store(Old, Old.PAID)
        new = record(b=Moved)
        self.refuses(MEMBERS, new, converting(lambda value: {"b": value}))

        def nest(row):
            return {"id": row["id"], "order": {"b": row["value"]}}

        self.refuses("in Item.order.b", new, nest, field="order")
        self.assertIs(Old.PAID, self.migrate(record(b=Old), nest, field="order").b)

    def test_unwrapped(self) -> None:
        """Nor has one that takes it out."""
        old = record(b=Old)
        self.store(old, old(Old.PAID))
        self.refuses(MEMBERS, Moved, converting(lambda part: part["b"]))

        def flatten(row):
            return {"id": row["id"], **row["value"]}

        self.refuses("in Item.b", Moved, flatten, field="b")
        step = converting(lambda part: by_name(part["b"]))
        self.assertIs(Moved.PAID, self.migrate(Moved, step))

    def test_objects(self) -> None:
        """A step that converts one field does not vouch for another."""
        old, new = record(a=str, b=Old), record(a=bytes, b=Moved)
        self.store(list[old], [old("abcd", Old.PAID)])
        half = converting(lambda parts: [new(p["a"].encode(), p["b"]) for p in parts])
        self.refuses(f"{MEMBERS} in Item.value.b", list[new], half)
        self.check_refused(dict[str, str], {"a": "abcd"}, record(a=bytes))

    def test_recursive(self) -> None:
        """Each level is checked."""
        tree = OldTree(Old.NEW, [OldTree(Old.PAID, [])])
        self.check_refused(OldTree, tree, MovedTree, "Item.value.children.status")

    def test_renamed_field(self) -> None:
        """A step that only moves the value has not converted it."""
        self.store(Old, Old.PAID)

        def rename(row):
            row["state"] = row.pop("value")
            return row

        self.refuses("in Item.state", Moved, rename, field="state")
        self.assertIs(Old.PAID, self.migrate(Old, rename, field="state"))

    def test_lost_items(self) -> None:
        """A set or a dict does not drop items by itself."""
        self.check_refused(list[int], [1, 1], set[int], "has equal items")
        self.assertEqual({1}, self.migrate(set[int], converting(set)))
        self.check_kept(list[int], [1, 2], set[int], {1, 2})
        pairs = [(1, "a"), (1, "b")]
        self.check_refused(list[tuple[int, str]], pairs, dict[int, str], "equal keys")
        self.check_refused(list[str], ["ab"], dict[str, str], "must be list")

    def test_brackets_in_choices(self) -> None:
        """They do not hide the types after them."""
        odd = Literal["')}, ?", '"\\', "'\"", "é: ["]
        self.check_refused(tuple[odd, str], ("'\"", "abcd"), tuple[odd, bytes])

    def test_damaged_description(self) -> None:
        """It is not taken for a type."""
        self.store(list[int], [])
        (stored,) = self.etcd.items(self.table + b"schema").values()
        self.etcd.put(self.table + b"schema", stored.replace(b"list[int]", b"list["))
        self.assert_refused(e2db.CorruptData, "damaged", self.migrate, list[int])
