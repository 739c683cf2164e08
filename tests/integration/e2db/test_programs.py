"""Patterns of real programs: an archive, a drained watch, a registry."""

from __future__ import annotations

import dataclasses
import threading
from functools import partial
from typing import Annotated

from e2d import e2db
from e2d.e2db.kv import events
from tests.docs.pages import blocks
from tests.harness.e2db.database_users import ConcurrentTestCase, in_thread
from tests.harness.e2db.databases import PATIENCE, DatabaseTestCase, User
from tests.harness.etcd.lines import newest
from tests.harness.watching import until


class ArchiveTests(DatabaseTestCase):
    """A class whose only open table has another name."""

    def setUp(self) -> None:
        """Open the archive, with one row."""
        super().setUp()
        self.db = self.connect()
        self.archive = self.db.table(User, name="archive")
        self.ann = self.archive.insert(User(0, "ann"))

    def test_move(self) -> None:
        """A move from the archive to itself is refused, and deletes nothing."""

        def move(tx) -> None:
            for user in tx.table(User).all():
                tx.table(self.archive).save(user)
                tx.table(User).delete(user)

        self.assert_refused(e2db.UsageError, "another name", self.db.transact, move)
        self.assertEqual([self.ann], self.archive.all())

    def test_class_alone(self) -> None:
        """The class is refused, and the table itself works."""
        with self.db.transaction() as tx:
            self.assert_refused(e2db.UsageError, "another name", tx.table, User)
            self.assertEqual([self.ann], tx.table(self.archive).all())


class DrainTests(ConcurrentTestCase):
    """A program reads a watch with a timeout of 0."""

    def setUp(self) -> None:
        """Open a table. A busy machine must not end the wait for past changes."""
        super().setUp()
        self.users = self.connect().table(User)
        self.patch(events, "_CATCH_UP_SECONDS", PATIENCE)

    def insert(self) -> list[User]:
        """Insert rows in separate transactions. Every other one has the age 1."""
        return [self.users.insert(User(0, str(n), age=n % 2)) for n in range(20)]

    def drain(self, watch) -> list[User]:
        """The rows of the changes before the first None."""
        return [change.row for change in iter(partial(watch.next, 0), None)]

    def test_first_read(self) -> None:
        """It gets the changes since the start of the block."""
        with self.users.watch() as watch:
            self.assertEqual(self.insert(), self.drain(watch))

    def test_arrived(self) -> None:
        """Later changes arrive meanwhile, and those that don't match are no gap."""
        with self.users.where(self.users.age == 1).watch() as watch:
            self.users.insert(User(0, "first", age=1))
            watch.next(PATIENCE)
            rows = self.insert()
            unread = watch._stream._read.messages
            until("all", lambda: sum(len(m.events) for m in unread) >= 20, PATIENCE)
            self.assertEqual(rows[1::2], self.drain(watch))

    def test_bounded(self) -> None:
        """A watch stops receiving when too much is unread, and loses nothing."""
        self.patch(events, "_READ_AHEAD_BYTES", 500)
        with self.users.watch() as watch:
            self.users.insert(User(0, "first"))
            watch.next(PATIENCE)
            rows = self.insert()
            until("the pause", lambda: not self.threads(), PATIENCE)
            self.assertEqual(rows, [watch.next(PATIENCE).row for _ in rows])


class RegistryTests(ConcurrentTestCase):
    """The tutorial's worker."""

    def test_outage(self) -> None:
        """It notices an outage that outlasts its lease, and takes a new one."""
        node = self.own_etcd(newest()).etcds.nodes[0]
        lost, stop = threading.Event(), threading.Event()
        self.addCleanup(stop.set)
        program = {
            "__name__": __name__,
            "Annotated": Annotated,
            "dataclass": dataclasses.dataclass,
            "e2db": e2db,
            "db": self.connect_to(self.etcd.endpoint),
            "print": lambda *_: lost.set(),
        }
        [source] = (b for b in blocks("e2db/tutorial", "python") if "def stay_" in b)
        exec(source, program)  # noqa: S102 - the manual's code
        with program["workers"].watch() as watch:
            worker = in_thread(program["stay_registered"], "ann", stop, 2)
            self.assertIsInstance(watch.next(PATIENCE), e2db.Inserted)
            node.kill()
            self.assertTrue(lost.wait(PATIENCE))
            node.start()
            while isinstance(change := watch.next(PATIENCE), e2db.Deleted):
                pass
            self.assertEqual("ann", change.row.name)
        stop.set()
        worker.result(PATIENCE)
