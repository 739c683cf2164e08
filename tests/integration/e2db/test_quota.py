"""E2db on an etcd that gets full."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Annotated

from e2d import e2db
from e2d.rpc import methods
from e2d.rpc.errors import CallError
from tests.harness.e2db.concurrency.audit import AuditedTable, below
from tests.harness.e2db.concurrency.scheduler import Process, Scheduler
from tests.harness.e2db.databases import PATIENCE, QUICK, DatabaseTestCase, RawEtcd
from tests.harness.etcd.etcds import Etcds
from tests.harness.etcd.lines import on_newest_line

_SMALL = {"quota-backend-bytes": "1000000", "backend-batch-limit": "1"}
"""Each write makes the file grow at once, under the writes that are on their way."""


@dataclass
class Page:
    """Without an automatic key, so that inserts don't take turns."""

    id: Annotated[int, e2db.PrimaryKey]
    shelf: Annotated[int, e2db.Index] = 0
    text: str = "x" * 100_000


@on_newest_line
class QuotaTests(DatabaseTestCase):
    """Each has an etcd of its own."""

    def start(self, line):
        """Start etcd, and open a table."""
        etcds = Etcds(line, settings=QUICK | _SMALL)
        self.addCleanup(etcds.close)
        etcds.found(1)
        self.etcd = RawEtcd(etcds)
        self.pages = self.open().table(Page)

    def open(self):
        """Another connection."""
        db = e2db.connect(
            self.etcd.endpoint, namespace=self.namespace, timeout=PATIENCE
        )
        self.addCleanup(db.close)
        return db

    def fill(self) -> set[int]:
        """Insert too many rows at once, and return the keys that were not refused."""

        def insert(key):
            try:
                return self.pages.insert(Page(key)).id
            except e2db.Refused as error:
                self.assertIn("database space exceeded: free space", str(error))

        with ThreadPoolExecutor(32) as pool:
            return set(pool.map(insert, range(96))) - {None}

    def stored(self) -> set[int]:
        """The keys of the rows, after an audit."""
        return set(
            AuditedTable(below(self.etcd.items(self.prefix), self.prefix), "Page").rows
        )

    def test_outcomes_are_true(self, line):
        """Exactly those rows are stored whose inserts have succeeded."""
        self.start(line)
        accepted = self.fill()
        self.assertLess(len(accepted), 96)
        self.assertEqual(self.stored(), accepted)

    def test_reply_lost(self, line):
        """A write without a reply is found, though etcd is too full to cancel it."""
        self.start(line)
        scheduler, results = Scheduler(0), []

        def send(method, fields):
            reply = self.etcd.call(method, **fields)
            if method is methods.TXN:
                self.fill()
                raise CallError("UNAVAILABLE", "reply lost")
            return reply

        async def add():
            db = Process(scheduler, send).connect(namespace=self.namespace)
            results.append(await db.counter("c").add())

        scheduler.spawn(add())
        scheduler.run()
        self.assertEqual(results, [1])

    def test_reads(self, line):
        """Rows can still be read, also through an index."""
        self.start(line)
        accepted = self.fill()
        found = self.pages.where(self.pages.shelf == 0).all()
        self.assertEqual({each.id for each in found}, accepted)

    def test_deletes(self, line):
        """Rows can be deleted to free space, also by a new connection."""
        self.start(line)
        accepted = self.fill()
        self.assertTrue(self.pages.delete(accepted.pop()))
        self.assertEqual(self.stored(), accepted)
        self.open().table(Page).clear()
        self.assertEqual(self.stored(), set())

    def test_reply_of_delete_lost(self, line):
        """A delete without a marker is not sent again."""
        self.start(line)
        self.fill()
        scheduler = Scheduler(0)
        process = Process(
            scheduler, lambda method, fields: self.etcd.call(method, **fields)
        )
        process.next_fault = iter([None, "reply lost"]).__next__  # after the lease
        scheduler.spawn(process.connect(namespace=self.namespace).drop_table("Page"))
        self.assert_refused(e2db.OutcomeUnknown, "reply lost", scheduler.run)
