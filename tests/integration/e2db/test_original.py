"""The tables of the original's e2db are read, and its defects are not repeated."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from functools import cache
from typing import Annotated

from e2d import e2db
from tests.e2db.original_fixture import FIELD_SECRET, TABLE_SECRETS, original_keys
from tests.harness.e2db.databases import DatabaseTestCase, User, etcd_of
from tests.harness.etcd.lines import on_each_line, on_newest_line
from tests.harness.manual.python_blocks import run_page


@cache
def load_original(line) -> None:
    """Put what the original wrote into the etcd of a line."""
    for key, value in original_keys().items():
        etcd_of(line).put(key, value)


@on_each_line
class ReadTests(DatabaseTestCase):
    """``read_original``."""

    def read(self, line, name: str, namespace: str = "", **secrets):
        """A table of the fixture."""
        load_original(line)
        return self.connect(line).read_original(name, namespace=namespace, **secrets)

    def test_rows(self, line) -> None:
        """The rows come without the indexes, and the counter knows a deleted one."""
        users = self.read(line, "User", "app")
        self.assertEqual(["Ann", "Bob"], [each["Name"] for each in users])
        self.assertEqual(3, users.last_id())

    def test_odd_keys(self, line) -> None:
        """Rows before, between and after the original's own keys are found."""
        self.assertEqual(9, len(list(self.read(line, "SharedFile"))))

    def test_asyncio(self, line) -> None:
        """A connection that does not block reads the same."""
        expected = list(self.read(line, "User", "app"))

        async def read():
            async with e2db.connect_asyncio(self.etcd.endpoint) as db:
                users = db.read_original("User", namespace="app")
                return [each async for each in users], await users.last_id()

        self.assertEqual((expected, 3), asyncio.run(read()))

    def test_secrets(self, line) -> None:
        """They are bytes or text."""
        (row,) = self.read(
            line,
            "Account",
            "short",
            table_secret=TABLE_SECRETS["short"].decode(),
            field_secret=FIELD_SECRET,
        )
        self.assertEqual(b"twice", row["Twice"])

    def test_missing_secret(self, line) -> None:
        """That is no damage."""
        rows = self.read(line, "Account", "short")
        self.assert_refused(e2db.EncryptionError, "give table_secret", list, rows)

    def test_unreadable(self, line) -> None:
        """The row is named."""
        self.assert_refused(
            e2db.CorruptData, "/Kinds/interface", list, self.read(line, "Kinds")
        )

    def test_no_table(self, line) -> None:
        """A wrong namespace is not taken for an empty table."""
        rows = self.read(line, "User", "other")
        self.assert_refused(e2db.SchemaError, "table at /other/User", list, rows)
        self.assert_refused(e2db.SchemaError, "table at /other/User", rows.last_id)

    def test_no_counter(self, line) -> None:
        """A wrong field is not taken for a counter at 0."""
        self.assert_refused(
            e2db.UsageError, "use ID", self.read(line, "User", "app").last_id, "id"
        )

    def test_bad_arguments(self, line) -> None:
        """Names are text."""
        self.assert_refused(
            e2db.UsageError, "name of the Go type", self.read, line, User
        )
        self.assert_refused(e2db.UsageError, "namespace", self.read, line, "User", None)


@on_newest_line
class PageTests(DatabaseTestCase):
    """The programs on the pages about models and their data end well."""

    def test_from_the_original(self, line) -> None:
        """It moves the users of the fixture, and gives out no key again."""
        load_original(line)
        self.assertEqual((0, ""), run_page("from-the-original", line))
        moved = etcd_of(line).items(b"/e2db/moved/tables/User/")
        self.assertEqual(2, sum(b"/rows/" in key for key in moved))
        self.assertEqual(b"p01.3", moved[b"/e2db/moved/tables/User/last-id"])

    def test_models(self, line) -> None:
        """It stores nested values."""
        self.assertEqual((0, ""), run_page("models", line))

    def test_migrations(self, line) -> None:
        """It migrates a table."""
        self.assertEqual((0, ""), run_page("migrations", line))

    def test_encryption(self, line) -> None:
        """It rotates a key."""
        self.assertEqual((0, ""), run_page("encryption", line))


@dataclass
class File:
    """Has a path as its key."""

    path: Annotated[str, e2db.PrimaryKey]
    secret: Annotated[str, e2db.Encrypted, e2db.Required, e2db.Index] = "top-secret"
    note: str = ""


class DefectTests(DatabaseTestCase):
    """Each of these goes wrong in the original."""

    def setUp(self) -> None:
        """Insert twelve users, whose age is their key."""
        super().setUp()
        self.db = self.connect(keys=[e2db.generate_key()])
        self.users, self.files = self.db.table(User), self.db.table(File)
        self.users.insert_many(User(0, f"{age}@", age=age) for age in range(1, 13))

    def assert_ids(self, expected: list[int], query) -> None:
        """Check the keys of the rows."""
        self.assertEqual(expected, [each.id for each in query])

    def test_unchanged_field_stays_encrypted(self) -> None:
        """An update of another field does not reveal it."""
        self.files.update(self.files.insert(File("a")), note="new")
        self.assertNotIn("top-secret", repr(self.etcd.items(self.prefix)))
        self.assertEqual([File("a", note="new")], self.files.all())

    def test_password_is_no_key(self) -> None:
        """A short secret is not padded, and a long one is not cut."""
        self.assert_refused(e2db.UsageError, "32 bytes", self.connect, keys=["secret"])
        self.assert_refused(e2db.UsageError, "32 bytes", self.connect, keys=[bytes(33)])

    def test_index_hides_value(self) -> None:
        """The hash does not contain the value, and is another in each table."""
        self.files.insert(File("a"))
        self.db.table(File, name="File2").insert(File("a"))
        keys = self.etcd.items(self.prefix + b"tables/File")
        one, other = (key.split(b"/")[-1] for key in keys if b"/index/" in key)
        self.assertNotEqual(one, other)
        self.assertNotIn(b"top-secret".hex().encode(), one)

    def test_keys_stay_in_table(self) -> None:
        """Paths are not cleaned, and no key is hidden."""
        paths = ["..", "../../../User/schema", "/", "/a", "_table", "a", "a#", "a/"]
        self.files.insert_many(map(File, paths))
        self.assertEqual(paths, [each.path for each in self.files])
        self.assertEqual(8, len(self.etcd.items(self.prefix + b"tables/File/rows/")))

    def test_lost_lock_stops_writes(self) -> None:
        """A holder whose lease has ended can't write."""
        with self.assertRaises(e2db.LockLost), self.db.lock("a"):
            self.etcd.expire(self.prefix + b"locks/")
            self.users.delete(1)
        self.assertEqual(12, self.users.count())

    def test_rollback(self) -> None:
        """A transaction that fails writes nothing."""
        with self.assertRaises(e2db.UniqueViolation), self.db.transaction() as tx:
            tx.table(User).delete(1)
            tx.table(User).insert(User(0, "2@"))
        self.assertEqual(12, self.users.count())

    def test_deletes_many(self) -> None:
        """Etcd's limit of 128 operations does not limit a deletion."""
        users = self.users
        users.insert_many(User(0, str(each), age=each) for each in range(100, 360))
        self.assertEqual(130, users.where(users.age >= 230).delete())
        users.clear()
        self.assertEqual({}, self.etcd.items(self.prefix + b"tables/User/index/"))

    def test_count_is_exact(self) -> None:
        """10, 11 and 12 are not 1."""
        self.assertEqual(1, self.users.where(self.users.id == 1).count())
        self.assertEqual(1, self.users.where(self.users.age == 1).count())

    def test_filter_gives_rows_once(self) -> None:
        """A row that meets two conditions comes once, and the others don't come."""
        one, other = self.users.age < 3, self.users.email == "2@"
        self.assert_ids([2], self.users.where(one, other))
        self.assert_ids([1, 2], self.users.where(one | other))

    def test_limit_is_last(self) -> None:
        """It is applied after filter and order."""
        found = self.users.where(self.users.role == "user", self.users.age < 6)
        self.assert_ids([5, 4], found.limit(2).order_by(self.users.age.desc()))

    def test_offset(self) -> None:
        """Rows are skipped."""
        self.assert_ids([11, 12], self.users.offset(10))

    def test_numeric_order(self) -> None:
        """9 is before 10."""
        self.assert_ids([*range(1, 13)], self.users.order_by(self.users.age))

    def test_insert_does_not_overwrite(self) -> None:
        """A taken key is refused, and ``save`` leaves no stale entry in an index."""
        self.assertRaises(e2db.UniqueViolation, self.users.insert, User(1, "new"))
        self.users.save(User(1, "new"))
        self.assertEqual(36, len(self.etcd.items(self.prefix + b"tables/User/index/")))

    def test_explicit_key_advances_counter(self) -> None:
        """Even if another connection has inserted it."""
        self.connect().table(User).insert(User(50, "a"))
        self.assertEqual(51, self.users.insert(User(0, "b")).id)

    def test_schema_is_checked_and_migrated(self) -> None:
        """Another model needs a migration, and no drop."""
        self.assertRaises(e2db.SchemaError, self.db.table, File, name="User")
        steps = {2: lambda row: {"path": row["email"]}}
        files = self.db.table(File, name="User", version=2, migrations=steps)
        self.assertEqual(File("12@"), files.get("12@"))
