"""What docs/e2db/restores.rst says of ``e2d keys restore``."""

import json
import re
import shlex
from dataclasses import dataclass
from functools import partial
from typing import Annotated

from e2d import e2db
from tests.harness.e2db.databases import PATIENCE, User
from tests.harness.etcd.lines import on_newest_line
from tests.harness.snapshots.undoing import UndoCase
from tests.options import long

COUNT = 200


@dataclass
class Host:
    """Its key is not automatic."""

    name: Annotated[str, e2db.PrimaryKey]
    rack: Annotated[int, e2db.Index]
    notes: str = ""
    serial: Annotated[int | None, e2db.Unique] = None


@on_newest_line
class TableTests(UndoCase):
    """Tables on one node, whose connection stays open."""

    def fill(self) -> None:
        """Insert more rows than fit into a transaction."""
        self.db = e2db.connect(
            self.node.endpoint,
            namespace="app",
            timeout=PATIENCE,
            keys=[bytes(range(32))],
        )
        self.addCleanup(self.db.close)
        self.users = self.db.table(User)
        self.users.insert_many(User(0, f"u{n}", age=n % 7) for n in range(COUNT))
        self.users.update(5, role="admin")
        self.rows, self.good = self.users.all(), self.gateway.put("mark", "x")

    def restore(self, *words, table="User/", needs=(), warns=()):
        """Put a table back, check which repairs it needs, and return the counts."""
        prefix = f"--prefix=/e2db/app/tables/{table}"
        point = f"--revision={self.good}"
        planned = self.told("restore", prefix, point, "--dry-run", *words)
        words = ("restore", prefix, point, "--yes", "--json", *words)
        done = json.loads(self.keys(*words, code=1 if needs else 0).out)
        self.repairs = done.get("repairs", [])
        problems = [repair["problem"] for repair in self.repairs]
        self.assertEqual(problems, [*needs, *warns])
        self.assertEqual(planned.get("repairs", []), self.repairs)
        return done["counts"]

    def refused(self, problem, table="User/"):
        """The restore and its dry run fail, and write nothing. Returns the error."""
        before = self.content(b"/e2db/")
        words = ("restore", f"--prefix=/e2db/app/tables/{table}")
        words += (f"--revision={self.good}",)
        planned = json.loads(self.keys(*words, "--dry-run", "--json", code=1).out)
        self.repairs = planned["repairs"]
        self.assertEqual([repair["problem"] for repair in self.repairs], [problem])
        error = self.keys(*words, "--yes", code=1).err.splitlines()[-1]
        self.assertEqual(self.content(b"/e2db/"), before)
        return error

    def replace_as_advised(self) -> None:
        """Run the command of the first repair."""
        words = shlex.split(re.search("`e2d keys (.*)`", self.repairs[0]["advice"])[1])
        self.assertEqual(self.told(*words, "--yes")["repairs"], [])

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

    def test_collisions(self, etcd) -> None:
        """A unique value that was taken since is refused until it is free again."""
        self.begin_without_store(etcd)
        self.fill()
        self.users.delete(1)
        twin = self.users.insert(User(0, "u0"))
        self.users.update(5, role="user")
        self.assertRegex(self.refused("duplicates"), f"/rows/.*{twin.id}#.*email")
        self.users.delete(twin)
        self.restore()
        admins = self.users.role == "admin"
        self.assertEqual(self.users.where(admins).all(), [])
        self.assertEqual(self.users.get(5).role, "user")
        self.rows[4].role = "user"
        self.assert_whole(self.users, self.rows)

    @long
    def test_while_asking(self, etcd) -> None:
        """A value is taken after the preview, or a row comes and goes."""
        self.begin_without_store(etcd)
        self.fill()
        words = ("restore", "--prefix=/e2db/", f"--revision={self.good}")
        self.users.delete(1)
        insert = partial(self.users.insert, User(0, "u0"))
        self.assertIn("unique", self.confirm_after(insert, *words, code=1))
        self.users.delete(self.users.where(self.users.email == "u0").one())

        def come_and_go() -> None:
            self.users.delete(self.users.insert(User(1, "other", age=9)))

        self.confirm_after(come_and_go, *words)
        self.assert_whole(self.users, self.rows[1:])

    @long
    def test_inserted_while_asking(self, etcd) -> None:
        """A row that has come back with other values gets no old index entries."""
        self.begin_without_store(etcd)
        self.fill()
        self.users.delete(1)
        self.rows[0] = User(1, "other", age=9)
        words = ("restore", "--prefix=/e2db/", f"--revision={self.good}")
        self.confirm_after(partial(self.users.insert, self.rows[0]), *words)
        self.assert_whole(self.users, self.rows)

    @long
    def test_only_rows(self, etcd) -> None:
        """Without their index entries, nothing shows whether a value is taken."""
        self.begin_without_store(etcd)
        self.fill()
        self.users.delete(1)
        self.users.insert(User(0, "u0"))
        before = self.content(b"/e2db/")
        words = ("--prefix=/e2db/app/tables/User/rows/", f"--revision={self.good}")
        done = self.keys("restore", *words, "--yes", code=1)
        self.assertIn("select the whole table", done.err)
        self.assertEqual(self.content(b"/e2db/"), before)

    @long
    def test_around_a_refusal(self, etcd) -> None:
        """Other tables come back without it, and that restore can be undone."""
        self.begin_without_store(etcd)
        self.fill()
        hosts = self.db.table(Host)
        host = hosts.insert(Host("a", 1, serial=1))
        self.good = self.gateway.put("mark", "x")
        hosts.clear()
        self.users.delete(1)
        self.users.insert(User(0, "u0"))
        self.refused("duplicates", table="")
        done = self.told(
            "restore",
            "--prefix=/e2db/",
            "--exclude=/e2db/app/tables/User/",
            f"--revision={self.good}",
            f"--until={self.gateway.put('mark', 'y')}",
            "--yes",
        )
        self.assertEqual(hosts.all(), [host])
        self.assertIn("--back-to", done["undo"])
        self.keys(*self.advised(done["undo"], "restore"), "--yes")
        self.assertEqual(hosts.all(), [])

    @long
    def test_taken_keys(self, etcd) -> None:
        """A row keeps a key that it has taken, and a new table hides the old one."""
        self.begin_without_store(etcd)
        self.fill()
        hosts = self.db.table(Host)
        hosts.insert(Host("a", 1))
        self.good = self.gateway.put("mark", "x")
        hosts.clear()
        new = hosts.insert(Host("a", 2))
        self.restore(table="Host/")
        self.assertEqual(hosts.all(), [new])
        self.assertEqual(hosts.where(hosts.rack == 1).all(), [])
        self.assertEqual(hosts.order_by(hosts.rack).all(), [new])

        self.users.drop()
        users = self.db.table(User)
        first = users.insert(User(0, "first"))
        self.restore(needs=["hidden_rows"])
        self.assertEqual((users.all(), first.id), ([first], 1))
        self.replace_as_advised()
        self.assert_whole(users, self.rows)

    @long
    def test_only_indexes(self, etcd) -> None:
        """Entries that come back without their rows lack the rows' revisions."""
        self.begin_without_store(etcd)
        self.fill()
        self.delete(b"/e2db/app/tables/User/index/")
        self.restore(needs=["indexes"])
        with self.assertRaises(e2db.Conflict), self.db.transaction() as transaction:
            users = transaction.table(self.users)
            users.update(users.where(self.users.email == "u0").one(), age=9)
        self.assert_whole(self.db.table(User, version=2), self.rows)

    @long
    def test_parts(self, etcd) -> None:
        """The advice for only the rows comes before the writing, and last."""
        self.begin_without_store(etcd)
        self.fill()
        self.users.clear()
        prefix = "--prefix=/e2db/app/tables/User/rows/"
        point = f"--revision={self.good}"
        out = self.keys("restore", prefix, point, "--yes", code=1).out
        self.assertNotIn("Done", out)
        self.assertLess(out.index("higher version"), out.index("To undo"))
        self.assertIn("higher version", out.splitlines()[-1])
        users = self.db.table(User, version=2)
        self.assert_whole(users, self.rows)

        users.insert(User(0, "new"))
        self.restore("--overwrite", table="User/last-id", needs=["indexes"])
        users = self.db.table(User, version=3)
        self.assertEqual(users.insert(User(0, "next")).id, COUNT + 2)

        self.restore("--overwrite", table="User/schema", needs=["hidden_rows"])
        self.replace_as_advised()
        self.assert_whole(self.db.table(User), self.rows)

    @long
    def test_several(self, etcd) -> None:
        """An encrypted table is checked without its key, and None is no duplicate."""
        self.begin_without_store(etcd)
        self.fill()
        secret = self.db.table(User, name="Secret", encrypted=True)
        rows = [secret.insert(User(0, name)) for name in "ab"]
        hosts = self.db.table(Host)
        hosts.insert(Host("a", 1))
        self.good = self.gateway.put("mark", "x")
        hosts.clear()
        hosts.insert(Host("b", 1))
        secret.delete(1)
        twin = secret.insert(User(0, "a"))
        rows[1] = secret.update(2, role="admin")
        self.refused("duplicates", table="")
        self.assertEqual(self.repairs[0]["table"], "/e2db/app/tables/Secret/")
        secret.delete(twin.id)
        self.restore(table="")
        self.assertEqual(secret.all(), rows)
        self.assertEqual(secret.where(secret.role == "user").all(), rows[:1])

    @long
    def test_encrypted_none(self, etcd) -> None:
        """A value that two rows had together is None. Any other may be a duplicate."""
        self.begin_without_store(etcd)
        self.fill()
        hosts = self.db.table(Host, encrypted=True)
        rows = [hosts.insert(Host(name, 1)) for name in "ab"]
        self.good = self.gateway.put("mark", "x")
        hosts.delete("a")
        rows[1] = hosts.update("b", rack=2)
        self.restore(table="Host/")
        self.assertCountEqual(hosts.all(), rows)

        rows[0] = hosts.update("a", serial=7)
        self.good = self.gateway.put("mark", "x")
        hosts.delete("a")
        hosts.insert(Host("c", 1, serial=7))
        self.assertIn("None", self.refused("possible_duplicates", table="Host/"))
        self.replace_as_advised()
        self.assertCountEqual(hosts.all(), rows)

    @long
    def test_unchecked(self, etcd) -> None:
        """A table that cannot be checked is only written as a whole."""
        self.begin_without_store(etcd)
        self.fill()
        self.users.delete(1)
        self.gateway.put("/e2db/app/tables/User/schema", "unreadable")
        self.restore(table="User/schema", warns=["unchecked"])
        self.refused("unchecked")
        self.replace_as_advised()
        self.assert_whole(self.users, self.rows)

    @long
    def test_large_row(self, etcd) -> None:
        """Its entries have no copy, so --overwrite finds them unchanged."""
        self.begin_without_store(etcd)
        self.fill()
        hosts = self.db.table(Host)
        old = hosts.insert(Host("a", 1, "x" * 600))
        self.good = self.gateway.put("mark", "x")
        hosts.update("a", notes="y" * 600)
        self.restore("--overwrite", table="Host/", needs=["indexes"])
        hosts = self.db.table(Host, version=2)
        self.assertEqual(hosts.where(hosts.rack == 1).all(), [old])
