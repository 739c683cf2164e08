"""Watches of tables on real etcds."""

from __future__ import annotations

import os
import shutil
from dataclasses import dataclass
from typing import Annotated

from e2d import e2db
from e2d.e2db import Deleted, Inserted, Reset, Updated
from tests.harness.children import resident_bytes
from tests.harness.e2db.database_users import LONG_TTL, ConcurrentTestCase, in_thread
from tests.harness.e2db.databases import PATIENCE, User
from tests.harness.etcd.lines import newest, on_each_line
from tests.harness.watching import until
from tests.options import long

ANN, BOB, EVE = User(1, "ann"), User(2, "bob"), User(3, "eve")
RESET = (Reset, None)


@dataclass
class Document:
    """A large row."""

    id: Annotated[int, e2db.PrimaryKey()]
    text: str


class WatchTestCase(ConcurrentTestCase):
    """Compares changes."""

    def assert_next(self, watch, *expected) -> None:
        """The next changes have these types and rows."""
        for each in expected:
            change = watch.next(PATIENCE)
            self.assertEqual(each, (type(change), getattr(change, "row", None)))


class ChangeTests(WatchTestCase):
    """What a watch reports."""

    def setUp(self) -> None:
        """Open a table."""
        super().setUp()
        self.db = self.connect()
        self.users = self.db.table(User)

    def test_types(self) -> None:
        """Each write from the start of the block on is one change."""
        self.users.insert(BOB)
        with self.users.watch() as watch:
            self.users.insert(ANN)
            older = self.users.update(ANN, age=1)
            self.users.delete(ANN)
            self.assert_next(watch, (Inserted, ANN))
            self.assertEqual(watch.next(PATIENCE), Updated(older, ANN, watch.revision))
            self.assert_next(watch, (Deleted, older))
            self.assertIsNone(watch.next(0))

    def test_filter(self) -> None:
        """A row enters and leaves a query."""
        with self.users.where(self.users.age >= 18).watch() as watch:
            self.users.insert(ANN)
            rows = [self.users.update(ANN, age=age) for age in (17, 18, 19, 1)]
            self.assert_next(
                watch, (Inserted, rows[1]), (Updated, rows[2]), (Deleted, rows[2])
            )

    def test_present_rows_first(self) -> None:
        """After 0 the rows come first, and no revision is promised among them."""
        self.users.insert_many([ANN, BOB])
        with self.users.watch(after=0) as watch:
            self.assert_next(watch, RESET)
            self.users.delete(BOB)
            self.assert_next(watch, (Inserted, ANN))
            self.assertEqual(0, watch.revision)
            self.assert_next(watch, (Inserted, BOB), (Deleted, BOB))

    def test_resume(self) -> None:
        """Another watch goes on with the first transaction that was not read whole."""
        with self.users.watch() as first:
            self.users.insert(ANN)
            self.users.insert_many([BOB, EVE])
            self.assert_next(first, (Inserted, ANN), (Inserted, BOB))
        with self.users.watch(after=first.revision) as second:
            self.assert_next(second, (Inserted, BOB), (Inserted, EVE))

    def test_polling(self) -> None:
        """A reader that never waits gets the changes too."""
        with self.users.watch() as watch:
            self.users.insert(ANN)
            self.assertEqual(ANN, until("a change", lambda: watch.next(0)).row)

    def test_clear_and_expiry(self) -> None:
        """Both delete each row."""
        self.users.insert_many([ANN, BOB])
        self.users.insert(EVE, ttl=LONG_TTL)
        with self.users.watch() as watch:
            self.etcd.expire(self.prefix + b"tables/")
            self.users.clear()
            self.assert_next(watch, (Deleted, EVE), (Deleted, ANN), (Deleted, BOB))

    def test_damaged_row(self) -> None:
        """It raises only while it exists, also for a watch that goes on later."""
        self.users.insert(ANN)
        (key,) = self.etcd.items(self.prefix + b"tables/User/rows/")
        with self.users.watch() as watch:
            self.users.insert(BOB)
            self.etcd.put(key, b"{")
            self.assert_next(watch, (Inserted, BOB))
            later = self.users.watch(after=watch.revision)
            self.assert_next(watch, RESET)
            self.assert_refused(e2db.CorruptData, key.decode(), watch.next, PATIENCE)
            self.users.delete(ANN)
            self.assert_next(watch, RESET, (Inserted, BOB))
        with later:
            self.assert_next(later, RESET, (Inserted, BOB))

    def test_drop(self) -> None:
        """The earlier changes come first, and then the error, each time."""
        with self.users.watch() as watch:
            self.users.insert(ANN)
            self.users.drop()
            self.assert_next(watch, (Inserted, ANN))
            for _ in range(2):
                self.assert_refused(e2db.SchemaError, "dropped", watch.next, PATIENCE)

    def test_migration(self) -> None:
        """A watch of the old version ends, and no other begins."""
        with self.users.watch() as watch:
            self.users.insert(ANN)
            self.connect().table(User, version=2)
            self.assert_next(watch, (Inserted, ANN))
            self.assert_refused(e2db.SchemaError, "version", watch.next, PATIENCE)
        self.assert_refused(e2db.SchemaError, "version", self.users.watch().__enter__)

    def test_close_from_another_thread(self) -> None:
        """Closing the watch or its connection ends a loop and its thread."""
        first, second = self.users.watch(), self.users.watch()
        for watch, close in ((first, first.close), (second, self.db.close)):
            reader = in_thread(list, watch)
            until("the wait", self.threads)
            close()
            self.assertEqual([], reader.result(PATIENCE))
            until("no thread", lambda: not self.threads())

    def test_second_reader(self) -> None:
        """It is refused while the first waits."""
        with self.users.watch() as watch:
            reader = in_thread(watch.next)
            until("the wait", self.threads)
            self.assert_refused(e2db.UsageError, "reader", watch.next, 0)
            self.users.insert(ANN)
            self.assertEqual(ANN, reader.result(PATIENCE).row)

    @long
    def test_slow_reader(self) -> None:
        """400 MB of events that nobody asks for stay in etcd."""
        documents = self.connect_to(self.own_etcd(newest()).endpoint).table(Document)
        with documents.watch() as watch:
            documents.save(Document(1, ""))
            watch.next()
            before = resident_bytes(os.getpid())
            for _ in range(1000):
                documents.save(Document(1, "x" * 200_000))
            last = documents.save(Document(1, "last"))
            self.assertLess(resident_bytes(os.getpid()) - before, 30_000_000)
            while getattr(watch.next(), "row", None) != last:
                self.assertLess(resident_bytes(os.getpid()) - before, 300_000_000)


class RotationTests(WatchTestCase):
    """A new key is no change of any row."""

    def setUp(self) -> None:
        """Open a table with its next key, on two connections."""
        super().setUp()
        keys = [e2db.generate_key(), e2db.generate_key()]
        self.connect(keys=keys[1:]).table(User, encrypted=True).insert(ANN)
        self.users, self.others = (
            self.connect(keys=keys).table(User, encrypted=True) for _ in range(2)
        )

    def test_during_watch(self) -> None:
        """The changes before and after it follow each other."""
        with self.users.watch() as watch:
            self.users.insert(BOB)
            self.assertTrue(self.users.rotate_key())
            self.users.delete(ANN)
            self.assert_next(watch, (Inserted, BOB), (Deleted, ANN))

    def test_before_watch(self) -> None:
        """A connection that has not heard of it watches the new rows."""
        self.others.rotate_key()
        with self.users.watch() as watch:
            self.others.insert(BOB)
            self.assert_next(watch, (Inserted, BOB))


@on_each_line
class InterruptionTests(WatchTestCase):
    """Etcd forgets its history, or goes away."""

    def test_compaction(self, line) -> None:
        """The present rows take the place of changes that are gone."""
        users = self.connect(line).table(User)
        with users.watch() as first:
            users.insert_many([ANN, BOB])
        users.delete(ANN)
        self.etcd.compact()
        with users.watch(after=first.revision) as watch:
            self.assert_next(watch, RESET, (Inserted, BOB))
            users.insert(EVE)
            self.assert_next(watch, (Inserted, EVE))

    def test_restart(self, line) -> None:
        """A watch and a lock outlast it. After a return to older data comes a reset."""
        db = self.connect_to(self.own_etcd(line).endpoint)
        users, node = db.table(User), self.etcd.etcds.nodes[0]
        data, backup = node.directory / node.name, node.directory / "backup"
        with users.watch() as watch:
            with db.lock("a", ttl=LONG_TTL):
                users.insert(ANN)
                self.assert_next(watch, (Inserted, ANN))
                node.kill()
                shutil.copytree(data, backup)
                self.assertIsNone(watch.next(0.05))
                node.start()
                users.insert(BOB)
                self.assert_next(watch, (Inserted, BOB))
            node.kill()
            shutil.rmtree(data)
            backup.rename(data)
            node.start()
            self.assert_next(watch, RESET, (Inserted, ANN))


class OutageTests(WatchTestCase):
    """Etcd stays away."""

    def test_close(self) -> None:
        """Neither a reader nor close() waits for the connection's timeout."""
        db = self.connect_to(self.own_etcd(newest()).endpoint, timeout=LONG_TTL)
        db.lock("a").acquire()
        with db.table(User).watch() as watch:
            reader = in_thread(list, watch)
            until("the wait", lambda: self.threads("e2db-watch"))
            self.etcd.etcds.nodes[0].kill()
            until("the broken stream", lambda: not self.threads("e2db-watch"))
        self.assertEqual([], reader.result(PATIENCE))
        in_thread(db.close).result(PATIENCE)
        until("no thread", lambda: not self.threads())
