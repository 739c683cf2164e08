"""The examples in the README of the original's e2db, and its tests, in Python."""

from __future__ import annotations

import os
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, make_dataclass, replace
from datetime import UTC, datetime
from threading import Barrier
from typing import Annotated, Any, NewType

from e2d import e2db
from e2d.e2db import Encrypted, Index, PrimaryKey, Required, Unique
from e2d.e2db.models.schema import Schema
from tests.harness.e2db.databases import PATIENCE, DatabaseTestCase
from tests.harness.etcd.lines import on_each_line
from tests.options import scaled

Auto = Annotated[int, PrimaryKey(auto=True)]
KEYS = [e2db.generate_key()]


@dataclass
class User:
    """The model of the README."""

    id: Auto
    name: Annotated[str, Index]
    email: Annotated[str, Unique]
    role: Annotated[str, Index, Required] = "user"
    enabled: Annotated[bool, Index] = True
    created: datetime = datetime(2020, 7, 8, tzinfo=UTC)


@dataclass
class Role:
    """The model of most tests."""

    id: Auto
    name: Annotated[str, Unique]
    description: Annotated[str, Index, Required] = "administrator"
    restricted: bool = False


@dataclass
class File:
    """A certificate or its key."""

    path: Annotated[str, PrimaryKey]
    data: Annotated[bytes, Encrypted]
    description: Annotated[str, Index] = ""


@dataclass
class Chain:
    """Points to its own type."""

    id: Annotated[str, PrimaryKey]
    next: Chain | None


USERS = EVE, BOB, ANN, DAN, CY = [
    User(1, "Eve", "eve@example.org", "admin"),
    User(2, "Bob", "bob@example.org"),
    User(3, "Ann", "ann@example.org", enabled=False),
    User(4, "Dan", "dan@example.org"),
    User(5, "Cy", "cy@example.org", "admin", enabled=False),
]
ROLES = USER, ADMIN, ROOT, OWNER = [
    Role(1, "user", "user"),
    Role(2, "admin"),
    Role(3, "root"),
    Role(4, "owner"),
]


class TwinTestCase(DatabaseTestCase):
    """Fills tables."""

    def table(self, line, rows, **options) -> e2db.Table:
        """A table with rows, which get their keys from it. Sets ``db``."""
        self.db = self.connect(line, keys=KEYS)
        table = self.db.table(type(rows[0]), **options)
        table.insert_many(replace(each, id=0) for each in rows)
        return table


@on_each_line
class ExampleTests(TwinTestCase):
    """The README, in its order."""

    def test_open_and_close(self, line) -> None:
        """A connection works until it is closed."""
        with self.connect(line) as db:
            users = db.table(User)
        self.assert_refused(e2db.UsageError, "closed", users.count)

    def test_define(self, line) -> None:
        """Five rows with four indexes have twenty entries."""
        self.table(line, USERS)
        self.assertEqual(20, len(self.etcd.items(self.prefix + b"tables/User/index/")))

    def test_table(self, line) -> None:
        """A table is named after its class, and is empty at first."""
        users = self.connect(line).table(User)
        self.assertEqual(("<Table User>", []), (repr(users), users.all()))

    def test_insert(self, line) -> None:
        """The row is returned with its key."""
        self.assertEqual(EVE, self.connect(line).table(User).insert(replace(EVE, id=0)))

    def test_find_one(self, line) -> None:
        """A row is found by its key or by any index."""
        users = self.table(line, USERS)
        self.assertEqual(BOB, users.get(2))
        self.assertEqual(BOB, users.where(users.name == "Bob").one())
        self.assertEqual(BOB, users.where(users.role == "user").first())

    def test_find_many(self, line) -> None:
        """So are several, or all."""
        users = self.table(line, USERS)
        self.assertEqual([EVE, CY], users.where(users.role == "admin").all())
        self.assertEqual(USERS, users.all())

    def test_order(self, line) -> None:
        """They are sorted in either direction."""
        users = self.table(line, USERS)
        found = users.where(users.role == "user")
        self.assertEqual([ANN, BOB, DAN], found.order_by(users.name).all())
        self.assertEqual([DAN, BOB, ANN], found.order_by(users.name.desc()).all())

    def test_update(self, line) -> None:
        """One field changes."""
        users = self.table(line, USERS)
        users.update(2, role="admin")
        self.assertEqual(replace(BOB, role="admin"), users.get(2))

    def test_delete(self, line) -> None:
        """Rows are deleted by key and by index."""
        users = self.table(line, USERS)
        users.delete(1)
        users.where(users.role == "user").delete()
        self.assertEqual([CY], users.all())

    def test_drop(self, line) -> None:
        """After a drop the name is free for another model."""
        self.table(line, USERS).drop()
        self.assertEqual({}, self.etcd.items(self.prefix + b"tables/"))
        self.assertEqual(ROLES, self.table(line, ROLES, name="User").all())

    def test_bulk_insert(self, line) -> None:
        """The rows of a transaction appear together."""
        db = self.connect(line)
        users = db.table(User)
        with db.transaction() as tx:
            tx.table(User).insert_many(replace(each, id=0) for each in USERS)
            self.assertEqual([], users.all())
        self.assertEqual(USERS, users.all())

    def test_filter_and_limit(self, line) -> None:
        """Conditions are combined, and the result is cut."""
        users = self.table(line, USERS)
        found, enabled = users.where(users.role == "user"), users.enabled.in_([True])
        self.assertEqual([BOB, DAN], found.where(enabled).all())
        self.assertEqual([DAN], found.where(enabled & ~(users.name == "Bob")).all())
        self.assertEqual([BOB, ANN], found.limit(2).all())

    def test_lock(self, line) -> None:
        """A named lock has one holder."""
        other = self.connect(line).lock("sync/node", timeout=0)
        with self.connect(line).lock("sync/node", timeout=scaled(30)):
            self.assertRaises(e2db.LockTimeout, other.acquire)
        with other:
            self.assertTrue(other.held)

    def test_first_machine_generates(self, line) -> None:
        """Three machines that all find no certificate end with the same one."""
        all_have_read = Barrier(3, timeout=PATIENCE)

        def share(tx):
            files = tx.table(File)
            if not files.all():
                all_have_read.wait()
                files.insert(File("/tls.crt", os.urandom(16)))
                files.insert(File("/tls.key", os.urandom(16)))
            return files.all()

        machines = [self.connect(line, keys=KEYS) for _ in range(3)]
        with ThreadPoolExecutor(3) as pool:
            found = list(pool.map(lambda db: db.transact(share), machines))
        self.assertEqual([machines[0].table(File).all()] * 3, found)
        self.assertEqual(2, len(found[0]))

    def test_encryption(self, line) -> None:
        """An encrypted table is used like another."""
        self.assertEqual(USERS, self.table(line, USERS, encrypted=True).all())
        self.assertNotIn("example.org", repr(self.etcd.items(self.prefix)))


@on_each_line
class TableTests(TwinTestCase):
    """Its ``db_test.go``."""

    def test_find(self, line) -> None:
        """Rows are found by key, by a unique value, by an index, and all at once."""
        roles = self.table(line, ROLES)
        self.assertEqual(USER, roles.get(1))
        self.assertEqual(ROOT, roles.where(roles.name == "root").one())
        self.assertEqual(
            ROLES[1:], roles.where(roles.description == "administrator").all()
        )
        self.assertEqual(ROLES, roles.all())

    def test_no_index(self, line) -> None:
        """What the original refuses is a full scan."""
        roles = self.table(line, ROLES)
        query = roles.where(roles.restricted.in_([False]))
        self.assertEqual((ROLES, ()), (query.all(), query.explain().indexes))

    def test_required(self, line) -> None:
        """A required field is not empty."""
        insert = self.connect(line).table(Role).insert
        self.assert_refused(
            e2db.InvalidValue, "Role.description is required", insert, Role(0, "a", "")
        )

    def test_count(self, line) -> None:
        """Rows are counted by an index and by key."""
        roles = self.table(line, ROLES)
        self.assertEqual(3, roles.where(roles.description == "administrator").count())
        self.assertEqual(1, roles.where(roles.id == 1).count())
        self.assertEqual(0, roles.where(roles.id == 10).count())

    def test_update(self, line) -> None:
        """The entry in the index moves."""
        roles, changed = self.table(line, ROLES), replace(USER, description="new")
        roles.save(changed)
        self.assertEqual(changed, roles.where(roles.description == "new").one())
        self.assertEqual([], roles.where(roles.description == "user").all())

    def test_nested_fields(self, line) -> None:
        """An inner and an outer field of one name have their own values and indexes."""
        indexed = Annotated[str, Index]
        inner = record(name=Annotated[str, Unique], a=indexed, b=str)
        outer = record(id=Auto, inner=inner, a=str, b=indexed)
        rows = self.table(line, [outer(1, inner("Ann", "in", "in"), "out", "out")])

        def count(condition):
            query = rows.where(condition)
            return query.count(), query.explain().indexes

        self.assertEqual((1, ("inner.name",)), count(rows.inner.name == "Ann"))
        self.assertEqual((0, ()), count(rows.a == "in"))
        self.assertEqual((1, ()), count(rows.a == "out"))
        self.assertEqual((0, ("b",)), count(rows.b == "in"))
        self.assertEqual((1, ("b",)), count(rows.b == "out"))

    def test_encrypted_table(self, line) -> None:
        """It can't be opened as a plain one, and finds a unique value."""
        roles = self.table(line, ROLES, encrypted=True)
        self.assert_refused(e2db.SchemaError, "encrypted=True", self.db.table, Role)
        self.assertEqual(USER, roles.where(roles.name == "user").one())

    def test_encrypted_field(self, line) -> None:
        """It is found, listed and updated, and the caller's object keeps its value."""
        files, file = (
            self.connect(line, keys=KEYS).table(File),
            File("a", b"secret", "CA"),
        )
        files.insert(file)
        self.assertEqual(b"secret", file.data)
        self.assertNotIn("c2VjcmV0", repr(self.etcd.items(self.prefix)))
        self.assertEqual([file], files.where(files.description == "CA").all())
        self.assertEqual([file], files.all())
        files.update(file, description="new", data=b"other")
        self.assertEqual(b"other", files.where(files.description == "new").one().data)


@on_each_line
class QueryTests(TwinTestCase):
    """Its ``query_test.go`` and ``q/matcher_test.go``."""

    def test_sort(self, line) -> None:
        """Each result is a new list, where the original appends to the last."""
        roles = self.table(line, ROLES)
        found = roles.where(roles.description == "administrator")
        self.assertEqual([ADMIN, ROOT, OWNER], found.order_by(roles.id).all())
        self.assertEqual([OWNER, ROOT, ADMIN], found.order_by(roles.id.desc()).all())

    def test_filters(self, line) -> None:
        """Equal, and, or and not narrow the rows of an index."""
        roles = self.table(line, ROLES)
        found = roles.where(roles.description == "administrator")
        self.check_conditions(roles, found, [ADMIN, ROOT])

    def test_matchers(self, line) -> None:
        """They select from the whole table too."""
        roles = self.table(line, ROLES)
        self.check_conditions(roles, roles, [USER, ADMIN, ROOT])

    def check_conditions(self, roles, query, others) -> None:
        """Apply the four conditions to a query."""
        where, is_owner = query.order_by(roles.id).where, roles.name == "owner"
        self.assertEqual([OWNER], where(is_owner).all())
        self.assertEqual([OWNER], where(is_owner & roles.restricted.in_([False])).all())
        self.assertEqual([ROOT, OWNER], where(is_owner | (roles.name == "root")).all())
        self.assertEqual(others, where(~is_owner).all())


@on_each_line
class TransactionTests(TwinTestCase):
    """Its ``tx_test.go``."""

    def test_insert(self, line) -> None:
        """A function inserts rows into a table that does not exist yet."""
        db = self.connect(line)
        db.drop_table("Role")
        db.transact(lambda tx: [tx.table(Role).insert(each) for each in ROLES])
        self.assertEqual(ROLES, db.table(Role).all())

    def test_delete(self, line) -> None:
        """The rows with a value are deleted and counted, even without an index."""
        roles = self.table(line, ROLES)

        def delete(condition):
            count, left = roles.where(condition).delete(), roles.all()
            roles.insert_many(each for each in ROLES if each not in left)
            return count, left

        self.assertEqual((0, ROLES), delete(roles.id == 20))
        self.assertEqual((1, [USER, ADMIN, OWNER]), delete(roles.id == 3))
        self.assertEqual((3, [USER]), delete(roles.description == "administrator"))
        self.assertEqual((1, [USER, ADMIN, ROOT]), delete(roles.name == "owner"))
        self.assertEqual((0, ROLES), delete(roles.description == "absent"))
        self.assertEqual((0, ROLES), delete(roles.name == "owners"))
        self.assertEqual((4, []), delete(roles.restricted.in_([False])))


def record(*bases: type, **fields) -> type:
    """A dataclass."""
    return make_dataclass("Row", fields.items(), bases=bases)


KEYED = record(id=Annotated[str, PrimaryKey])
NAMED = record(name=Annotated[str, Unique])
OTHER = record(name=Annotated[str, Index], other=float)
UNIQUE = "str indexed unique"


@on_each_line
class ModelTests(DatabaseTestCase):
    """Its ``model_test.go``. What Go embeds is a base class or a nested object."""

    def assert_fields(self, line, kind: type, expected: dict[str, str]) -> None:
        """Check the stored schema of a model, beside its primary key."""
        self.connect(line).table(kind)
        (stored,) = self.etcd.items(self.prefix).values()
        self.assertEqual(
            {"id": "str primary indexed unique", **expected},
            Schema.decode("", stored).fields,
        )

    def test_simple(self, line) -> None:
        """Private fields count too."""
        kind = record(KEYED, name=Annotated[str, Unique], _age=int)
        self.assert_fields(line, kind, {"name": UNIQUE, "_age": "int"})

    def test_recursion(self, line) -> None:
        """A field of the model's own type is one field."""
        self.assert_fields(line, Chain, {"next": "recursive(0)?"})

    def test_named_scalar(self, line) -> None:
        """So is another name for int."""
        self.assert_fields(line, record(KEYED, a=NewType("A", int)), {"a": "int"})

    def test_embedded(self, line) -> None:
        """Fields are inherited with their markers."""
        self.assert_fields(line, record(KEYED, NAMED), {"name": UNIQUE})

    def test_pointer(self, line) -> None:
        """An optional object has its indexes."""
        self.assert_fields(
            line, record(KEYED, a=NAMED | None), {"a": "{name: str}?", "a.name": UNIQUE}
        )

    def test_interface(self, line) -> None:
        """A value of any type is one field."""
        self.assert_fields(line, record(KEYED, a=Any), {"a": "json"})

    def test_preempted(self, line) -> None:
        """The model's own field wins."""
        self.assert_fields(
            line, record(KEYED, OTHER, name=str), {"name": "str", "other": "float"}
        )

    def test_ambiguous(self, line) -> None:
        """Where the original panics, the first base wins, as always in Python."""
        self.assert_fields(
            line, record(KEYED, NAMED, OTHER), {"name": UNIQUE, "other": "float"}
        )

    def test_ambiguity_resolved(self, line) -> None:
        """The model's own field wins over both bases."""
        self.assert_fields(
            line,
            record(KEYED, NAMED, OTHER, name=str),
            {"name": "str", "other": "float"},
        )

    def test_embedded_twice(self, line) -> None:
        """The base of a base counts."""
        self.assert_fields(
            line, record(KEYED, record(NAMED, a=int)), {"name": UNIQUE, "a": "int"}
        )
