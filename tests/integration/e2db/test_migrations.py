"""A table goes from one version of its model to another as a whole, or not at all."""

from __future__ import annotations

import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, make_dataclass
from datetime import date
from enum import Enum
from typing import Annotated

import attrs

from e2d import e2db
from tests.harness.e2db.databases import PATIENCE, DatabaseTestCase, User
from tests.harness.etcd.lines import on_each_line
from tests.packaging.tree import ROOT


@dataclass
class Member(User):
    """A later version."""

    since: Annotated[date | None, e2db.Index] = None
    tags: list[str] = field(default_factory=list)


def older(row):
    """A step that shows how often it was applied."""
    return {**row, "age": row["age"] + 1}


PROGRAM = """
import sys
from dataclasses import dataclass
from typing import Annotated
from e2d import e2db

@dataclass
class User:
    id: Annotated[int, e2db.PrimaryKey(auto=True)]
    email: Annotated[str, e2db.Unique]
    role: Annotated[str, e2db.Index]
    age: Annotated[int, e2db.Index]

def older(row):
    if row["id"] == 3:
        print("halfway", flush=True)
        sys.stdin.read()
    return {**row, "age": row["age"] + 1}

with e2db.connect(sys.argv[1], namespace=sys.argv[2], max_txn_ops=12) as db:
    db.table(User, version=2, migrations={2: older})
"""


class MigrationTestCase(DatabaseTestCase):
    """Migrates three users, one in each transaction."""

    def fill(self, line=None) -> None:
        """Make the table of version 1."""
        self.users = self.connect(line).table(User)
        self.users.insert_many(User(0, name) for name in "abc")
        self.db = self.connect(line, max_txn_ops=12)

    def migrate(self, step=older, model=Member) -> e2db.Table:
        """Open version 2."""
        return self.db.table(model, name="User", version=2, migrations={2: step})

    def stored(self, part: bytes = b"") -> dict[bytes, bytes]:
        """Keys of the table."""
        return self.etcd.items(self.prefix + b"tables/User/" + part)


@on_each_line
class CopyTests(MigrationTestCase):
    """What etcd has afterwards."""

    def test_added_index(self, line) -> None:
        """It has the old rows, and the old keys are gone."""
        self.fill(line)
        members = self.migrate(lambda row: {**row, "since": date(2020, 1, row["id"])})
        query = members.where(members.since > date(2020, 1, 2))
        self.assertEqual((3, ("since",)), (query.one().id, query.explain().indexes))
        self.assertEqual(
            (3, 12), (len(self.stored(b"rows")), len(self.stored(b"index")))
        )

    def test_leases(self, line) -> None:
        """A row still expires, with its index entries."""
        self.fill(line)
        self.users.expire(2, 600)
        members = self.migrate()
        self.assertEqual(3, members.count())
        self.etcd.expire(self.prefix + b"tables/User/rows/")
        self.assertEqual((2, 8), (members.count(), len(self.stored(b"index"))))

    def test_expiry_and_compaction_meanwhile(self, line) -> None:
        """A row that expires is left out, and the others of its batch are not."""

        def step(row):
            self.etcd.expire(self.prefix + b"tables/User/rows/")
            self.etcd.compact()
            return row

        self.fill(line)
        self.users.expire(2, 600)
        self.db = self.connect(line)
        self.assertEqual([1, 3], [each.id for each in self.migrate(step)])


def with_value(hint) -> type:
    """A model with one field beside its key, which has a default."""
    return make_dataclass(
        "Item", [("value", hint), ("id", Annotated[int, e2db.PrimaryKey], 0)]
    )


class MeaningTests(DatabaseTestCase):
    """Stored values keep the meaning that the model gives them."""

    def test_enum(self) -> None:
        """Other values for the same names need a version and a step."""
        db, old = self.connect(), Enum("Role", "USER ADMIN")
        model = with_value(old)
        db.table(model).insert(model(old.USER, 5))
        for names in ("ADMIN USER", "GUEST USER ADMIN"):
            new = Enum("Role", names)
            model = with_value(new)
            for version in (1, 2):
                self.assert_refused(
                    e2db.SchemaError, "migration step", db.table, model, version=version
                )
        steps = {2: lambda row: {**row, "value": new[old(row["value"]).name]}}
        db.table(model, version=2, migrations=steps)
        appended = with_value(Enum("Role", "GUEST USER ADMIN OWNER"))
        self.assertEqual("USER", db.table(appended, version=3).get(5).value.name)

    def test_nested_enum(self) -> None:
        """One in an object in a container is checked too."""
        db = self.connect()
        old, new = (
            with_value(list[with_value(Enum("Role", names) | None)])
            for names in ("A B", "B A")
        )
        db.table(old)
        self.assert_refused(
            e2db.SchemaError, "Item.value[0].value.B is 2 in etcd", db.table, new
        )

    def test_changed_type(self) -> None:
        """The advice has a step."""
        db = self.connect()
        db.table(with_value(int))
        self.assert_refused(
            e2db.SchemaError,
            "version=2 and a migration step",
            db.table,
            with_value(str),
        )

    def test_omitted_key(self) -> None:
        """Its default does not replace it."""
        db, model = self.connect(), with_value(int)
        db.table(model).insert(model(1, 5))
        self.assert_refused(
            e2db.MigrationError,
            "primary key 'id'",
            db.table,
            model,
            version=2,
            migrations={2: lambda _: {"value": 2}},
        )

    def test_zero_as_automatic_key(self) -> None:
        """It means a new row, so a save of the stored one would make a second."""
        db, model = self.connect(), with_value(int)
        db.table(model).insert(model(1, 0))
        key = ("id", Annotated[int, e2db.PrimaryKey(auto=True)])
        automatic = make_dataclass("Item", [("value", int), key])
        self.assert_refused(
            e2db.MigrationError, "Item.id is 0", db.table, automatic, version=2
        )
        steps = {2: lambda row: {**row, "id": row["id"] + 1}}
        items = db.table(automatic, version=2, migrations=steps)
        self.assertEqual([automatic(1, 1)], items.all())

    def test_converter(self) -> None:
        """An update applies it before the unique index is checked."""

        @attrs.frozen
        class Account:
            id: Annotated[int, e2db.PrimaryKey]
            email: Annotated[str, e2db.Unique] = attrs.field(converter=str.lower)
            age: int = attrs.field(default=0, converter=int)

        table = self.connect().table(Account)
        table.insert_many([Account(1, "ann@x"), Account(2, "bob@x")])
        self.assertRaises(e2db.UniqueViolation, table.update, 2, email="Ann@x")
        self.assertRaises(e2db.InvalidValue, table.update, 2, email=1)
        self.assertEqual(
            Account(2, "bob@x", 7), table.update(2, email=str.upper, age="7")
        )

    def test_converter_takes_self(self) -> None:
        """As in the constructor, it sees the new values of the fields before it."""
        salted = attrs.Converter(lambda text, row: row.salt + text, takes_self=True)

        @attrs.frozen
        class Account:
            id: Annotated[int, e2db.PrimaryKey]
            salt: str
            digest: str = attrs.field(converter=salted)

        table = self.connect().table(Account)
        table.insert(Account(1, "old", "x"))
        self.assertEqual(
            Account(1, "new", "y"), table.update(1, digest="y", salt="new")
        )

    def test_twice(self) -> None:
        """A value that is not stored is not said to be."""
        users, rows = self.connect().table(User), [User(0, "a"), User(0, "a")]
        self.assert_refused(
            e2db.UniqueViolation,
            "'a' occurs twice among the rows to write",
            users.insert_many,
            rows,
        )


class StepTests(MigrationTestCase):
    """Versions, steps and their failures."""

    def setUp(self) -> None:
        """Fill the table."""
        super().setUp()
        self.fill()

    def test_defaults(self) -> None:
        """New fields with defaults need no step."""
        self.assertEqual(
            Member(1, "a"), self.db.table(Member, name="User", version=2).get(1)
        )

    def test_steps(self) -> None:
        """Those after the stored version run in order, once."""
        self.migrate(model=User)
        steps = {5: older, 3: lambda row: {**row, "age": row["age"] * 10}, 2: older}
        self.db.table(User, version=5, migrations=steps)
        self.assertEqual(
            11, self.db.table(User, version=5, migrations=steps).get(1).age
        )

    def test_drop_row(self) -> None:
        """The row is left out, and its key is not given out again."""

        def step(row):
            if row["id"] == 3:
                raise e2db.DropRow
            return row

        members = self.migrate(step)
        members.insert(Member(0, "c"))
        self.assertEqual([1, 2, 4], [each.id for each in members])

    def test_new_keys(self) -> None:
        """Automatic keys go on after those of a step."""
        members = self.migrate(lambda row: {**row, "id": row["id"] * 10})
        self.assertEqual(31, members.insert(Member(0, "d")).id)

    def test_older_program(self) -> None:
        """It can't open the table, nor use the one that it has open."""
        reader, counter = (self.connect().table(User) for _ in range(2))
        self.migrate()
        refusal = e2db.SchemaError, "version 2, and this program has version 1: upgrade"
        self.assert_refused(*refusal, self.db.table, User)
        self.assert_refused(*refusal, reader.get, 1)
        self.assert_refused(*refusal, counter.count)
        self.assert_refused(*refusal, self.users.insert, User(0, "d"))

    def test_mismatch(self) -> None:
        """Another model of the same version is refused with the difference."""
        words = 'User.since is "missing" in etcd and "date? indexed" in this program'
        self.assert_refused(e2db.SchemaError, words, self.db.table, Member, name="User")

    def test_unknown_schema(self) -> None:
        """A later format is told from damage."""
        for later in (b'{"format":2}', b'{"format":1,"views":[]}'):
            self.etcd.put(self.prefix + b"tables/User/schema", later)
            self.assert_refused(e2db.SchemaError, "upgrade e2d", self.db.table, User)
        self.etcd.put(self.prefix + b"tables/User/schema", b'{"format":1}')
        self.assert_refused(e2db.CorruptData, "damaged", self.db.table, User)

    def assert_fails(self, words: str, step) -> None:
        """A step fails at the last row, and the table is as it was."""
        before = self.stored()
        self.assert_refused(
            e2db.MigrationError,
            words,
            self.migrate,
            lambda row: step(row) if row["id"] == 3 else row,
        )
        self.assertEqual(before, self.stored())

    def test_failures(self) -> None:
        """Each says why, and the old program goes on."""
        self.assert_fails("KeyError: 'x'", lambda row: row["x"])
        self.assert_fails("must return the row", lambda _: None)
        self.assert_fails("(the row lacks the field 'email'", lambda _: {"id": 3})
        self.assert_fails("no field 'x'", lambda row: {**row, "x": 1})
        self.assert_fails("Member.age must be int", lambda row: {**row, "age": "1"})
        self.assert_fails("Member.since", lambda row: {**row, "since": "May"})
        self.assert_fails("email 'a' already", lambda row: {**row, "email": "a"})
        self.assert_fails("id 1 already", lambda row: {**row, "id": 1})
        self.assertEqual(4, self.users.insert(User(0, "d")).id)

    def test_step_without_version(self) -> None:
        """A step that would never run is refused."""
        self.assert_refused(
            e2db.UsageError, "version=2", self.db.table, User, migrations={2: older}
        )

    def test_lost_lock(self) -> None:
        """A write that was possible for that reason is not lost."""

        def step(row):
            self.etcd.expire(self.prefix + b"tables/User/migration/")
            with ThreadPoolExecutor() as pool:
                pool.submit(self.users.update, 1, age=7).result()
            return row

        self.assertRaises(e2db.LockLost, self.migrate, step)
        self.assertEqual([8, 1, 1], [each.age for each in self.migrate()])

    def begin_elsewhere(self) -> subprocess.Popen:
        """Another process, which has copied two rows and waits for its input to end."""
        child = subprocess.Popen(
            [sys.executable, "-c", PROGRAM, self.etcd.endpoint, self.namespace],
            cwd=ROOT,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        self.addCleanup(child.__exit__, None, None, None)
        self.assertEqual(b"halfway\n", child.stdout.readline())
        self.assertEqual(5, len(self.stored(b"rows")))
        return child

    def test_two_processes(self) -> None:
        """The second waits for the first. Meanwhile reads go on, and writes don't."""
        child = self.begin_elsewhere()
        self.assertEqual([0, 0, 0], [each.age for each in self.users])
        with self.assertRaises(e2db.Conflict), self.db.transaction() as tx:
            tx.table(User).delete(1)
        with ThreadPoolExecutor() as pool, child:
            second = pool.submit(self.migrate, model=User)
            while len(self.stored(b"migration")) < 2 and not second.done():
                pass
        self.assertEqual(0, child.returncode)
        self.assertEqual([1, 1, 1], [each.age for each in second.result()])

    def test_killed(self) -> None:
        """The table is whole, and the next migration removes the copies."""
        child = self.begin_elsewhere()
        child.kill()
        self.assertEqual(-signal.SIGKILL, child.wait(PATIENCE))
        self.etcd.expire(self.prefix + b"tables/User/migration/")
        self.users.update(1, age=7)
        self.assertEqual([8, 1, 1], [each.age for each in self.migrate()])
        self.assertEqual(3, len(self.stored(b"rows")))
