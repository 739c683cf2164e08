"""Single interleavings, written out."""

from __future__ import annotations

from e2d import e2db
from e2d.rpc import methods
from e2d.rpc.errors import CallError
from tests.harness.e2db.concurrency.audit import KEYS
from tests.harness.e2db.concurrency.scheduler import Process, Scheduler
from tests.harness.e2db.databases import DatabaseTestCase, User


class GenerationTests(DatabaseTestCase):
    """Another connection has rotated the key, and this one does not know yet."""

    def test_unique_value_is_found(self):
        """The old generation's empty index does not count."""
        users = self.connect(keys=KEYS).table(User, encrypted=True)
        ann = users.insert(User(0, "ann"))
        self.connect(keys=KEYS[::-1]).table(User, encrypted=True).rotate_key()
        self.assertEqual(users.where(users.email == "ann").first(), ann)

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

    def test_error_of_function(self):
        """An outage elsewhere fails only the update whose function reports it."""
        db, errors = self.simulated(0.05, timeout=1), []

        async def update(users, number):
            def older(age):
                if number == 10:
                    raise e2db.Unavailable("another cluster")
                return age + 1

            try:
                await users.update(1, age=older)
            except e2db.Error as error:
                errors.append(str(error))

        async def start():
            users = await db.table(User)
            for number in range(20):
                self.scheduler.spawn(update(users, number))

        self.scheduler.spawn(start())
        self.scheduler.run()
        self.assertEqual(errors, ["another cluster"])

    def test_queue_while_only_reads_succeed(self):
        """Writes that get no answer don't add up their timeouts either."""

        def send(method, fields):
            if "compare" in fields:
                raise CallError("UNAVAILABLE", "etcdserver: request timed out")
            return self.etcd.call(method, **fields)

        process, ends = Process(self.scheduler, send, 0.005), []
        counter = process.connect(namespace=self.namespace, timeout=1).counter("a")

        async def add():
            try:
                await counter.add()
            except (e2db.OutcomeUnknown, e2db.Unavailable):
                ends.append(self.scheduler.now)

        for _ in range(8):
            self.scheduler.spawn(add())
        self.scheduler.run()
        self.assertEqual([when < 3 for when in ends], [True] * 8)

    def failures_during_migration(self, db) -> list:
        """Start eight inserts that can't succeed; get each error and its time."""
        self.etcd.put(self.prefix + b"tables/User/migration/1", b"")
        failures = []

        async def insert():
            try:
                await (await db.table(User)).insert(User(0, "bob"))
            except e2db.Error as error:
                failures.append((error, self.scheduler.now))

        for _ in range(8):
            self.scheduler.spawn(insert())
        return failures

    def test_queue_during_migration(self):
        """Calls that wait behind a conflict report that, and no outage."""
        failures = self.failures_during_migration(self.simulated(0.005, timeout=1))
        self.scheduler.run()
        self.assertEqual([type(error) for error, _ in failures], [e2db.Conflict] * 8)
        self.assertTrue(all("migrated" in str(error) for error, _ in failures))

    def test_queue_beside_other_writes(self):
        """Each call is tried for its timeout, and not for those before it too."""
        db = self.simulated(0.005, timeout=1)
        failures = self.failures_during_migration(db)

        async def count():
            while len(failures) < 8:
                await db.counter("a").add()
                await self.scheduler.sleep(0.2)

        self.scheduler.spawn(count())
        self.scheduler.run()
        self.assertEqual([1 <= when < 3 for _, when in failures], [True] * 8)

    def test_late_call_has_its_own_timeout(self):
        """It does not fail with the call before it."""
        db = self.simulated(0.005, timeout=1)
        failures, key = self.failures_during_migration(db), []

        async def insert():
            await self.scheduler.sleep(0.9)
            key.append((await (await db.table(User)).insert(User(0, "eve"))).id)

        async def end_migration():
            while not failures:
                await self.scheduler.sleep(0.05)
            migration = self.prefix + b"tables/User/migration/1"
            self.etcd.call(methods.DELETE_RANGE, key=migration)

        self.scheduler.spawn(insert())
        self.scheduler.spawn(end_migration())
        self.scheduler.run()
        self.assertEqual(self.connect().table(User).get(key[0]).email, "eve")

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
