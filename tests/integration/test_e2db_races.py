"""Single interleavings, written out."""

from __future__ import annotations

from e2d import e2db
from tests.integration.concurrency.audit import KEYS
from tests.integration.concurrency.scheduler import Process, Scheduler
from tests.integration.databases import DatabaseTestCase, User


class GenerationTests(DatabaseTestCase):
    """Another connection has rotated the key, and this one does not know yet."""

    def test_own_write_does_not_hide_it(self):
        """A transaction that begins with an insert sees the other rows too."""
        db, seen = self.connect(keys=KEYS), []
        db.table(User, encrypted=True).insert(User(0, "ann"))
        self.connect(keys=KEYS[::-1]).table(User, encrypted=True).rotate_key()

        def attempt(tx):
            tx.table(User).insert(User(0, "bob"))
            seen.append(tx.table(User).count())

        db.transact(attempt)
        self.assertEqual(seen, [2])


class WaitingTests(DatabaseTestCase):
    """On a virtual clock."""

    def setUp(self):
        """Make a table with one row."""
        super().setUp()
        self.connect().table(User).insert(User(0, "ann"))
        self.scheduler = Scheduler(0)

    def simulated(self, latency, **options):
        """A connection whose requests and replies take some seconds."""
        process = Process(
            self.scheduler,
            lambda method, fields: self.etcd.call(method, **fields),
            latency,
        )
        return process.connect(namespace=self.namespace, **options)

    def test_queue_of_errors(self):
        """A long wait behind calls that end with violations is no outage."""
        db, errors = self.simulated(0.05, timeout=1), []

        async def insert():
            try:
                await (await db.table(User)).insert(User(0, "ann"))
            except e2db.Error as error:
                errors.append(type(error))

        for _ in range(20):
            self.scheduler.spawn(insert())
        self.scheduler.run()
        self.assertEqual(errors, [e2db.UniqueViolation] * 20)

    def test_distant_insert(self):
        """An insert gets a key, though a nearer client inserts without a pause."""
        done = []

        async def near():
            users = await self.simulated(0.002).table(User)
            while not done:
                await users.insert(User(0, str(self.scheduler.now)))

        async def distant():
            users = await self.simulated(0.02).table(User)
            done.append(await users.insert(User(0, "bob")))

        self.scheduler.spawn(near())
        self.scheduler.spawn(distant())
        self.scheduler.run()
        self.assertEqual(self.connect().table(User).get(done[0].id).email, "bob")
