"""Writes and transactions of e2db on a real etcd, one case at a time."""

from __future__ import annotations

import shutil
import signal
from dataclasses import dataclass, replace
from random import Random
from typing import Annotated

from e2d import e2db
from e2d.e2db.connections import open_database
from e2d.rpc.errors import CallError
from tests.harness.e2db.database_users import ConcurrentTestCase
from tests.harness.e2db.databases import PATIENCE, DatabaseTestCase, User
from tests.harness.etcd.lines import newest, on_each_line


@dataclass
class Note:
    """A row is one key."""

    id: Annotated[int, e2db.PrimaryKey]
    text: str = ""


class WithAnn(DatabaseTestCase):
    """Has a table with one user."""

    def setUp(self) -> None:
        """Insert her."""
        super().setUp()
        self.db = self.connect()
        self.users = self.db.table(User)
        self.ann = self.users.insert(User(0, "ann", age=41))


class ExistsTests(WithAnn):
    """A commit depends on the answer of ``exists``."""

    def commit_after(self, age: int, change) -> bool:
        """Ask for users of an age, let another writer in, and commit."""
        with self.db.transaction() as tx:
            users = tx.table(User)
            answer = users.where(users.age == age).exists()
            change()
            tx.counter("a").add()
        return answer

    def test_no(self) -> None:
        """Only a row that matches makes it a conflict."""
        insert = self.users.insert
        self.assertFalse(self.commit_after(7, lambda: insert(User(0, "bob", age=8))))
        with self.assertRaises(e2db.Conflict):
            self.commit_after(7, lambda: insert(User(0, "cy", age=7)))

    def test_yes(self) -> None:
        """Another match changes nothing, but the loss of the row does."""
        bob = User(0, "bob", age=41)
        self.assertTrue(self.commit_after(41, lambda: self.users.insert(bob)))
        with self.assertRaises(e2db.Conflict):
            self.commit_after(41, self.users.clear)

    def test_other_query_still_counts(self) -> None:
        """A count of the same rows conflicts with another match as before."""
        with self.assertRaises(e2db.Conflict), self.db.transaction() as tx:
            users = tx.table(User)
            self.assertEqual((1, True), (users.count(), users.exists()))
            self.users.insert(User(0, "bob"))
            tx.counter("a").add()


class WriteTests(WithAnn):
    """Single operations."""

    def test_update_keeps_other_fields(self) -> None:
        """An object that is out of date undoes nothing."""
        self.users.update(self.ann, role="admin")
        self.assertEqual(
            User(1, "ann", "admin", 42),
            self.users.update(self.ann, age=lambda age: age + 1),
        )

    def test_save(self) -> None:
        """It replaces or inserts."""
        saved = [
            self.users.save(replace(self.ann, email="anna")),
            self.users.save(User(0, "ann")),
        ]
        self.assertEqual([User(1, "anna", age=41), User(2, "ann")], saved)
        self.assertEqual(saved, self.users.all())

    def test_keys_are_not_used_again(self) -> None:
        """Neither after a deletion, nor by another connection."""
        self.connect().table(User).insert(User(0, "bob"))
        self.users.clear()
        self.assertEqual(3, self.users.insert(User(0, "ann")).id)

    def test_insert_many_says_how_far_it_came(self) -> None:
        """The note of its error has the number of rows that stay."""
        rows = [*(User(0, str(n)) for n in range(70)), User(0, "ann")]
        error = self.assertRaises(e2db.UniqueViolation, self.users.insert_many, rows)
        self.assertEqual(
            (["the first 60 rows were inserted"], 61),
            (error.__notes__, self.users.count()),
        )

    def test_delete_says_how_far_it_came(self) -> None:
        """The note of its error has the number of rows that are gone."""
        self.users.insert_many(User(0, str(n)) for n in range(199))
        self.etcd.put(max(self.etcd.items(self.prefix + b"tables/User/rows/")), b"{")
        error = self.assertRaises(e2db.CorruptData, self.users.where().delete)
        self.assertEqual(
            (["at least 128 rows were deleted"], 72),
            (error.__notes__, self.users.count()),
        )

    def test_refusals(self) -> None:
        """They change nothing."""
        update, ann = self.users.update, self.ann
        self.assert_refused(e2db.NotFound, "no row with id 9", update, 9, age=1)
        self.assert_refused(e2db.UsageError, "save(row)", update, ann)
        self.assert_refused(e2db.UsageError, "no field 'name'", update, ann, name="x")
        self.assert_refused(e2db.UsageError, "is the primary key", update, ann, id=2)
        self.assert_refused(
            e2db.InvalidValue, "5001 bytes in a key", update, ann, role="x" * 5000
        )
        self.assertEqual([ann], self.users.all())

    def test_dropped(self) -> None:
        """A table that is gone is neither empty nor made again in passing."""
        self.connect().drop_table("User")
        self.assert_refused(e2db.SchemaError, "was dropped", self.users.all)
        self.assert_refused(
            e2db.SchemaError, "was dropped", self.users.insert, self.ann
        )
        self.assertEqual({}, self.etcd.items(self.prefix + b"tables/"))

    def test_damaged_row(self) -> None:
        """
        The error names the key, and the row can be deleted with its index entries.
        """
        table = self.prefix + b"tables/User/"
        (key,) = self.etcd.items(table + b"rows/")
        self.etcd.put(key, b"{")
        self.assert_refused(e2db.CorruptData, key.decode(), self.users.all)
        self.assertTrue(self.users.delete(1))
        self.assertEqual(
            [table + b"last-id", table + b"schema"], list(self.etcd.items(table))
        )


class TransactionTests(WithAnn):
    """Several operations as one."""

    def test_call_in_function(self) -> None:
        """One that would wait for the update which calls it is refused."""
        with self.db.transaction() as tx:
            users = tx.table(User)
            self.assert_refused(
                e2db.UsageError,
                "function in update()",
                users.update,
                self.ann,
                age=lambda age: age + users.count(),
            )
            users.update(self.ann, age=lambda age: age + self.users.count())
        self.assertEqual(42, self.users.get(1).age)

    def test_all_at_once(self) -> None:
        """Others see nothing before the end, and then both tables and the counter."""
        with self.db.transaction() as tx:
            bob = tx.table(User).insert(User(0, "bob"))
            tx.table(Note).insert(Note(bob.id))
            tx.counter("users").add()
            self.assertEqual((1, 2), (self.users.count(), tx.table(User).count()))
        found = (
            self.users.get(2),
            self.db.table(Note).all(),
            self.db.counter("users").get(),
        )
        self.assertEqual((bob, [Note(2)], 1), found)

    def test_one_revision(self) -> None:
        """Later reads don't see later writes, and mere reading has no conflict."""
        notes = self.db.table(Note)
        with self.db.transaction() as tx:
            tx.table(notes).get(1)
            self.users.delete(self.ann)
            self.assertEqual([self.ann], tx.table(User).all())

    def test_conflict(self) -> None:
        """A block whose read is out of date writes nothing."""
        with self.assertRaises(e2db.Conflict), self.db.transaction() as tx:
            tx.counter("age").add(tx.table(User).get(1).age)
            self.users.update(1, age=50)
        self.assertEqual(0, self.db.counter("age").get())

    def test_transact_repeats(self) -> None:
        """A function is called again with what is stored then."""

        def double(tx):
            age = tx.table(User).get(1).age
            if age == 41:
                self.users.update(1, age=50)
            return tx.table(User).update(1, age=2 * age)

        self.assertEqual(100, self.db.transact(double).age)

    def test_append_to_queue(self) -> None:
        """Rows beyond those that a query has looked at are no conflict."""
        self.users.insert(User(0, "bob"))
        with self.db.transaction() as tx:
            tx.table(User).delete(tx.table(User).first())
            self.users.insert(User(0, "eve"))
        self.assertEqual([2, 3], [each.id for each in self.users])

    def test_violation_can_be_caught(self) -> None:
        """It comes at the call, and the transaction goes on. A freed value is free."""
        with self.db.transaction() as tx:
            users = tx.table(User)
            self.assertRaises(e2db.UniqueViolation, users.insert, User(0, "ann"))
            users.delete(self.ann)
            users.insert(User(0, "ann"))
            self.assertRaises(e2db.UniqueViolation, users.insert, User(0, "ann"))
        self.assertEqual([User(2, "ann")], self.users.all())

    def test_after_the_end(self) -> None:
        """A write that could never be committed is refused."""
        with self.db.transaction() as tx:
            users = tx.table(User)
            self.assert_refused(e2db.UsageError, "part of a transaction", users.clear)
        self.assert_refused(e2db.UsageError, "is not open", users.delete, 1)

    def test_generator(self) -> None:
        """A function that has not run is not reported as committed."""

        def forgotten_decorator(tx):
            yield tx.table(User).delete(1)

        self.assert_refused(
            e2db.UsageError, "yield", self.db.transact, forgotten_decorator
        )

    def test_loop_that_writes(self) -> None:
        """It gets each row once and as it was, also if they are large and sorted."""
        db = self.connect(max_sort_bytes=3000)
        rows = [self.users.insert(User(0, str(n) * 600, age=n)) for n in range(6)]
        seen = []
        with db.transaction() as tx:
            users = tx.table(User)
            for user in users.where(users.role == "user").order_by(users.age).limit(20):
                seen.append(user)
                users.update(user, age=user.age + 100)
        self.assertEqual([*rows, self.ann], seen)

    def test_old_model(self) -> None:
        """After a migration it neither drops the table nor gets one of its own."""
        old = self.db.table(Note, name="notes")
        self.db.table(User, name="notes", version=2)
        self.assertRaises(e2db.SchemaError, old.drop)
        self.assertRaises(
            e2db.SchemaError,
            self.db.transact,
            lambda tx: tx.table(old).insert(Note(1)),
        )
        self.assertRaises(e2db.UsageError, self.db.transact, lambda tx: tx.table(Note))

    def test_model_of_two_tables(self) -> None:
        """A transaction does not guess which is meant."""
        self.db.table(User, name="Former")
        with self.db.transaction() as tx:
            self.assert_refused(e2db.UsageError, "several tables", tx.table, User)


class FailedBulkCallTests(WithAnn):
    """The program catches the error of a bulk call, and commits its transaction."""

    def check_insert(self, kind, rows) -> None:
        """Only the writes before and after the call stay, and it uses up no keys."""
        with self.db.transaction() as tx:
            users = tx.table(User)
            users.update(self.ann, age=42)
            self.assertRaises(kind, users.insert_many, rows)
            self.assertEqual(1, users.count())
            users.insert_many([User(0, "0")])
        self.assertEqual([User(1, "ann", age=42), User(2, "0")], self.users.all())
        self.assertEqual(6, len(self.etcd.items(self.prefix + b"tables/User/index/")))

    def test_violation(self) -> None:
        """Its rows do not count towards the limits of the transaction either."""
        rows = [User(0, name) for name in (*map(str, range(70)), "ann")]
        self.check_insert(e2db.UniqueViolation, rows)

    def test_invalid_row(self) -> None:
        """It comes after a whole batch."""
        rows = [User(0, name) for name in (*map(str, range(35)), None)]
        self.check_insert(e2db.InvalidValue, rows)

    def test_error_of_the_iterable(self) -> None:
        """It need not be an error of e2db."""
        rows = (User(0, str(n), age=1 // (35 - n)) for n in range(40))
        self.check_insert(ZeroDivisionError, rows)

    def test_iterable_uses_transaction(self) -> None:
        """That is no deadlock."""
        with self.db.transaction() as tx:
            users, counter = tx.table(User), tx.counter("copies")
            users.insert_many(User(0, f"{each.email}{counter.add()}") for each in users)
        self.assertEqual(["ann", "ann1"], [each.email for each in self.users])

    def test_cause_is_a_read(self) -> None:
        """The program has learnt that a value is taken, so that must still be true."""
        with self.assertRaises(e2db.Conflict), self.db.transaction() as tx:
            rows = [User(0, "bob"), User(0, "ann")]
            self.assertRaises(e2db.UniqueViolation, tx.table(User).insert_many, rows)
            tx.counter("duplicates").add()
            self.users.delete(self.ann)

    def test_revision_stays(self) -> None:
        """Later reads are at its revision, if it was the first to read."""
        with self.db.transaction() as tx:
            users = tx.table(User)
            self.assertRaises(e2db.UniqueViolation, users.insert_many, [self.ann])
            self.users.delete(self.ann)
            self.assertEqual([self.ann], users.all())

    def test_delete(self) -> None:
        """It meets a damaged row on its second page."""
        self.users.insert_many(User(0, str(n)) for n in range(139))
        self.etcd.put(max(self.etcd.items(self.prefix + b"tables/User/rows/")), b"{")
        with self.db.transaction() as tx:
            users = tx.table(User)
            self.assertRaises(e2db.CorruptData, users.where().delete)
            users.update(self.ann, age=42)
        self.assertEqual((140, 42), (self.users.count(), self.users.get(1).age))


@on_each_line
class LimitTests(DatabaseTestCase):
    """What e2db allows, etcd accepts. What it refuses, it refuses with the numbers."""

    def test_operations(self, line) -> None:
        """Each row is a comparison, and so are schema, migration and marker."""
        db = self.connect(line)

        def insert(count):
            return db.transact(
                lambda tx: tx.table(Note).insert_many(map(Note, range(count)))
            )

        words = "127 writes and 129 comparisons, and etcd allows 128 of each"
        self.assert_refused(e2db.TooLarge, words, insert, 126)
        self.assertEqual(125, insert(125))

    def test_numbers_are_exact(self, line) -> None:
        """Beyond the limit too, a row that is read twice counts once."""
        db = self.connect(line)
        db.table(Note).insert_many(map(Note, range(200)))
        words = "201 writes and 204 comparisons"
        self.assert_refused(
            e2db.TooLarge,
            words,
            db.transact,
            lambda tx: tx.table(Note).where().delete(),
        )

    def test_bytes(self, line) -> None:
        """A row may have nearly all of a request."""
        notes = self.connect(line).table(Note)
        notes.insert(Note(1, "x" * 1_571_000))
        self.assert_refused(
            e2db.TooLarge, "etcd allows 1572864", notes.insert, Note(2, "x" * 1_572_000)
        )

    def test_stricter_etcd(self, line) -> None:
        """Etcd's own refusal names the options."""
        notes = self.connect(line, max_request_bytes=10**7).table(Note)
        self.assert_refused(
            e2db.TooLarge, "max_request_bytes", notes.insert, Note(1, "x" * 1_600_000)
        )


class LosingReply(e2db.Blocking):
    """Loses the reply to the next write when it is told to."""

    lose = False

    async def call(self, channel, method, fields, seconds, metadata):
        """Call the real etcd."""
        reply = await super().call(channel, method, fields, seconds, metadata)
        if self.lose and "compare" in fields:
            self.lose = False
            raise CallError("UNAVAILABLE", "lost")
        return reply


class RestoreTests(ConcurrentTestCase):
    """Etcd's revision runs backwards under a connection."""

    def test_lost_reply(self) -> None:
        """A write still counts once."""
        etcd, runtime = self.own_etcd(newest()), LosingReply()
        db = open_database(etcd.endpoint, {"timeout": PATIENCE}, runtime, Random(0))
        self.addCleanup(db.close)
        counter, node = db.counter("a"), etcd.etcds.nodes[0]
        data, backup = node.directory / node.name, node.directory / "backup"
        counter.add()
        node.kill(signal.SIGTERM)
        shutil.copytree(data, backup)
        node.start()
        for _ in range(10):
            counter.add()
        node.kill()
        shutil.rmtree(data)
        backup.rename(data)
        node.start()
        runtime.lose = True
        self.assertEqual((2, 2), (counter.add(), counter.get()))
