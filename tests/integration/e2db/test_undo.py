"""What docs/e2db/restores.rst says of ``e2d keys restore``."""

from dataclasses import dataclass
from functools import partial
from typing import Annotated

from e2d import e2db
from tests.harness.databases import PATIENCE, User
from tests.harness.lines import on_newest_line
from tests.harness.undoing import UndoCase
from tests.options import long

COUNT = 200


@dataclass
class Host:
    """Its key is not automatic."""

    name: Annotated[str, e2db.PrimaryKey]
    rack: Annotated[int, e2db.Index]


@on_newest_line
class TableTests(UndoCase):
    """Tables on one node, whose connection stays open."""

    def fill(self) -> None:
        """Insert more rows than fit into a transaction."""
        self.db = e2db.connect(self.node.endpoint, namespace="app", timeout=PATIENCE)
        self.addCleanup(self.db.close)
        self.users = self.db.table(User)
        self.users.insert_many(User(0, f"u{n}", age=n % 7) for n in range(COUNT))
        self.users.update(5, role="admin")
        self.rows, self.good = self.users.all(), self.gateway.put("mark", "x")

    def restore(self, *words, table="User"):
        """Put a table back, and return the counts."""
        prefix = f"--prefix=/e2db/app/tables/{table}/"
        point = f"--revision={self.good}"
        return self.told("restore", prefix, point, "--yes", *words)["counts"]

    def assert_whole(self, users, rows) -> None:
        """Each index has these rows, and a transaction can rely on each entry."""
        self.assertEqual(users.all(), rows)
        for column in (users.email, users.role, users.age):
            found = users.order_by(column).all()
            self.assertEqual(sorted(found, key=lambda each: each.id), rows)

        def touch(transaction, row) -> None:
            table = transaction.table(users)
            table.update(table.where(users.email == row.email).one(), age=row.age)

        for row in rows[::20] + rows[4:5]:
            self.db.transact(partial(touch, row=row))
        self.assertRaises(e2db.UniqueViolation, users.insert, User(0, rows[0].email))

    @long
    def test_whole(self, etcd) -> None:
        """After ``drop``, after ``clear`` and new rows, and after wrong updates."""
        self.begin(etcd)
        self.fill()
        self.users.drop()
        self.compact()
        self.assertEqual(self.restore()["put_back"], 4 * COUNT + 2)
        self.assert_whole(self.users, self.rows)

        self.users.clear()
        new = self.users.insert(User(0, "new"))
        self.assertEqual(new.id, COUNT + 1)
        self.restore()
        self.assert_whole(self.users, [*self.rows, new])

        for row in self.rows[::10]:
            self.users.update(row, role="wrong")
        self.restore("--overwrite")
        self.assert_whole(self.users, self.rows)
        with e2db.connect(self.node.endpoint, namespace="app") as other:
            self.assertEqual(other.table(User).insert(User(0, "next")).id, new.id)

    @long
    def test_collisions(self, etcd) -> None:
        """Rows that were written since can contradict the old ones."""
        self.begin_without_store(etcd)
        self.fill()
        self.users.delete(1)
        twin = self.users.insert(User(0, "u0"))
        self.users.update(5, role="user")
        self.restore()
        same, admins = self.users.email == "u0", self.users.role == "admin"
        self.assertEqual(self.users.where(same).all(), [self.rows[0], twin])
        self.assertEqual(self.users.where(admins).all(), [self.rows[4]])
        self.assertEqual(self.users.get(5).role, "user")

        with self.assertRaises(e2db.MigrationError) as caught:
            self.db.table(User, version=2)
        self.assertIn("u0", str(caught.exception))
        self.users.delete(twin)
        users = self.db.table(User, version=2)
        self.rows[4].role = "user"
        self.assert_whole(users, self.rows)

    @long
    def test_taken_keys(self, etcd) -> None:
        """A row keeps a key that it has taken, and a new table hides the old one."""
        self.begin_without_store(etcd)
        self.fill()
        hosts = self.db.table(Host)
        old = hosts.insert(Host("a", 1))
        self.good = self.gateway.put("mark", "x")
        hosts.clear()
        new = hosts.insert(Host("a", 2))
        self.restore(table="Host")
        self.assertEqual(hosts.all(), [new])
        self.assertEqual(hosts.where(hosts.rack == 1).all(), [old])
        hosts = self.db.table(Host, version=2)
        self.assertEqual(hosts.order_by(hosts.rack).all(), [new])

        self.users.drop()
        users = self.db.table(User)
        first = users.insert(User(0, "first"))
        self.restore()
        self.assertEqual((users.all(), first.id), ([first], 1))
        self.restore("--overwrite")
        self.assert_whole(users, self.rows)

    @long
    def test_only_indexes(self, etcd) -> None:
        """Entries that come back without their rows lack the rows' revisions."""
        self.begin_without_store(etcd)
        self.fill()
        self.delete(b"/e2db/app/tables/User/index/")
        self.restore()
        with self.assertRaises(e2db.Conflict), self.db.transaction() as transaction:
            users = transaction.table(self.users)
            users.update(users.where(self.users.email == "u0").one(), age=9)
        self.assert_whole(self.db.table(User, version=2), self.rows)
