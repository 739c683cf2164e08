"""E2db on Twisted, on asyncio, in threads, and in processes that fork."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import signal
import threading
from functools import wraps
from unittest import skipIf

from twisted.internet import defer, reactor, task  # noqa: TID251 - trial runs it

from e2d import e2db
from e2d.e2db.kv import events
from e2d.rpc.channel import grpc
from tests.harness.e2db.database_users import LONG_TTL, ConcurrentTestCase, in_thread
from tests.harness.e2db.databases import PATIENCE, User
from tests.harness.etcd.lines import newest, on_each
from tests.harness.watching import until


class Twisted:
    """What a test needs of the reactor."""

    suffix, missing = "twisted", None
    future, cancelled = defer.Deferred, defer.CancelledError
    run = start = staticmethod(defer.ensureDeferred)

    def connect(self, endpoint, **options):
        """A database."""
        return e2db.connect_twisted(reactor, endpoint, **options)

    def resolve(self, future) -> None:
        """Wake those who wait for a future, in the next turn."""
        reactor.callLater(0, future.callback, None)

    async def until(self, condition) -> None:
        """Run until something is true."""
        while not condition():
            await task.deferLater(reactor, 0.02)


class Asyncio:
    """The same of asyncio."""

    suffix, missing = "asyncio", None
    future, cancelled = asyncio.Future, asyncio.CancelledError
    start = staticmethod(asyncio.ensure_future)
    connect = staticmethod(e2db.connect_asyncio)

    def run(self, coroutine) -> None:
        """Run a test."""
        asyncio.run(asyncio.wait_for(coroutine, PATIENCE))

    def resolve(self, future) -> None:
        """Wake those who wait for a future, in the next turn."""
        future.set_result(None)

    async def until(self, condition) -> None:
        """Run until something is true."""
        while not condition():
            await asyncio.sleep(0.02)


def on_each_loop(cls):
    """Make of each ``async test_x(self, loop, db)`` one test for each event loop."""

    def with_database(method):
        async def connected(self, loop) -> None:
            options = {"namespace": self.namespace, "timeout": PATIENCE}
            async with loop.connect(self.etcd.endpoint, **options) as db:
                await method(self, loop, db)
            await loop.until(lambda: not self.threads())

        return wraps(method)(lambda self, loop: loop.run(connected(self, loop)))

    for name in [each for each in vars(cls) if each.startswith("test")]:
        setattr(cls, name, with_database(getattr(cls, name)))
    return on_each([Twisted(), Asyncio()], cls)


async def collect(changes) -> list:
    """All that a loop gets."""
    return [each async for each in changes]


@on_each_loop
class EventLoopTests(ConcurrentTestCase):
    """The same coroutines on both loops, beside a connection that blocks."""

    def setUp(self) -> None:
        """Connect."""
        super().setUp()
        self.blocking = self.connect()

    async def cancel(self, loop, pending) -> None:
        """Cancel something, which then fails with the loop's own error."""
        pending.cancel()
        try:
            await pending
        except loop.cancelled:
            return
        self.fail("it was not cancelled")

    async def test_operations(self, loop, db) -> None:
        """Operations return the loop's futures, and blocks and loops are async."""
        users = await db.table(User)
        async with users.watch() as watch, db.lock("a"), db.lease() as lease:
            pending = users.insert(User(0, "ann"), lease=lease)
            self.assertIsInstance(pending, loop.future)
            ann = await pending
            self.assertEqual(ann, (await watch.next()).row)
            self.assertIsNone(await watch.next(0.01))
            async with db.transaction() as tx:
                await tx.table(User).update(ann, age=1)
            await db.transact(lambda tx: tx.table(User).update(ann, role="admin"))
            self.assertEqual([User(1, "ann", "admin", 1)], await collect(users))
            self.assertIs(True, await users.where(users.age == 1).exists())
            self.assertIs(
                False, await db.transact(lambda tx: tx.table(User).offset(1).exists())
            )
            with self.assertRaises(e2db.UniqueViolation):
                await users.insert(User(0, "ann"))
        self.assertEqual([], self.blocking.table(User).all())

    async def test_drain(self, _loop, db) -> None:
        """Reads without a wait get the rows of a reset, and the changes after it."""
        self.patch(events, "_CATCH_UP_SECONDS", PATIENCE)
        users = await db.table(User)
        ann = await users.insert(User(0, "ann"))
        async with users.watch(after=0) as watch:
            self.assertIsInstance(await watch.next(0), e2db.Reset)
            bob = await users.insert(User(0, "bob"))
            self.assertEqual([ann, bob], [(await watch.next(0)).row for _ in "ab"])
            self.assertIsNone(await watch.next(0))

    async def test_one_table_taken_for_two(self, _loop, db) -> None:
        """A class can't stand for a table that the transaction has by another name."""
        archive = await db.table(User, name="archive")
        async with db.transaction() as tx:
            tx.table(archive)
            self.assert_refused(e2db.UsageError, "another name", tx.table, User)

    async def test_forgotten_await(self, _loop, db) -> None:
        """A transaction is discarded if one of its operations has not ended."""
        with self.assertRaises(e2db.UsageError):
            async with db.transaction() as tx:
                await tx.counter("from").add(-1)
                forgotten = tx.counter("to").add()
        with contextlib.suppress(e2db.UsageError):
            await forgotten
        self.assertEqual({}, self.etcd.items(self.prefix + b"counters/"))

    async def test_cancelled_read(self, loop, db) -> None:
        """It has ended, even if it never began, so its transaction commits."""
        async with db.transaction() as tx:
            read = tx.counter("a").get()
            read.cancel()
            with contextlib.suppress(loop.cancelled):
                await read
            await tx.counter("b").add()
        self.assertEqual(1, await db.counter("b").get())

    async def test_failed_bulk_call(self, _loop, db) -> None:
        """It leaves nothing in a transaction, and a call beside it loses nothing."""
        users = await db.table(User)
        async with db.transaction() as tx:
            rows = [User(0, str(n % 35)) for n in range(36)]
            failing = tx.table(User).insert_many(rows)
            other = tx.table(User).insert(User(0, "ann"))
            with self.assertRaises(e2db.UniqueViolation):
                await failing
            await other
        self.assertEqual([User(1, "ann")], await users.all())

    async def test_cancelled_bulk_call(self, loop, db) -> None:
        """It leaves nothing in a transaction either."""
        halfway = loop.future()

        class Late(User):
            def __init__(self, **fields) -> None:
                super().__init__(**fields)
                if fields["id"] == 3:  # e2db has given it its key
                    loop.resolve(halfway)

        users = await db.table(Late)
        async with db.transaction() as tx:
            rows = [Late(id=0, email=str(n)) for n in range(20)]
            pending = tx.table(Late).insert_many(rows)
            await halfway
            await self.cancel(loop, pending)
        self.assertEqual(0, await users.count())

    async def test_many_at_once(self, _loop, db) -> None:
        """Hundreds of inserts get their keys in the order of the calls."""
        users = await db.table(User)
        pending = [users.insert(User(0, str(number))) for number in range(200)]
        self.assertEqual(list(range(1, 201)), [(await each).id for each in pending])

    async def test_wrong_statement(self, _loop, db) -> None:
        """The error names the statement to write."""
        users = await db.table(User)
        for block in (db, db.lock("a"), db.lease(), db.transaction(), users.watch()):
            self.assert_refused(e2db.UsageError, '"async with"', block.__enter__)
        for rows in (users, users.watch()):
            self.assert_refused(e2db.UsageError, '"async for"', list, rows)

    async def test_cancel_write(self, loop, _db) -> None:
        """A write that waited never happens; one that was sent, whole or not at all."""
        etcd = self.own_etcd(newest())
        async with loop.connect(etcd.endpoint, timeout=PATIENCE) as db:
            users, node = await db.table(User), etcd.etcds.nodes[0]
            await users.insert(User(0, "a"))
            node.freeze()
            self.addCleanup(node.thaw)
            sent, waiting, last = (users.insert(User(0, email)) for email in "bcd")
            await self.cancel(loop, waiting)
            await self.cancel(loop, sent)
            node.thaw()
            await last
            rows = await users.all()
            self.assertIn("".join(each.email for each in rows), ("ad", "abd"))
            self.assertEqual(rows, await users.order_by(users.email).all())

    async def test_cancel_lock_wait(self, loop, db) -> None:
        """The contender leaves the queue, and its object can be used again."""
        lock = db.lock("a", ttl=LONG_TTL)
        with self.blocking.lock("a"):
            pending = lock.acquire()
            await loop.until(lambda: self.threads("e2db-watch"))
            await self.cancel(loop, pending)
            await loop.until(lambda: self.contenders() == len(self.threads()) == 1)
        async with lock:
            self.assertTrue(lock.held)

    async def test_cancel_holder(self, loop, db) -> None:
        """The lock is released, and the transaction is discarded."""
        written = []

        async def hold() -> None:
            async with db.lock("a", ttl=LONG_TTL) as lock, db.transaction() as tx:
                written.append(await tx.counter("a").add())
                await lock.wait_until_lost()

        pending = loop.start(hold())
        await loop.until(lambda: written)
        await self.cancel(loop, pending)
        self.assertEqual((0, 0), (self.contenders(), await db.counter("a").get()))

    async def test_cancel_next(self, loop, db) -> None:
        """The watch goes on, and misses nothing."""
        users = await db.table(User)
        async with users.watch() as watch:
            pending = watch.next()
            await loop.until(self.threads)
            await self.cancel(loop, pending)
            ann = await users.insert(User(0, "ann"))
            self.assertEqual(ann, (await watch.next()).row)

    async def test_cancel_loop(self, loop, db) -> None:
        """A watch that nobody can close any more ends by itself."""
        users = await db.table(User)
        await db.counter("a").add()  # so the table's creation is no event of the watch
        pending = [loop.start(collect(users.watch()))]
        await loop.until(self.threads)
        await self.cancel(loop, pending.pop())

        def has_ended() -> bool:
            gc.collect()
            return not self.threads()

        await loop.until(has_ended)

    async def test_other_tasks_are_not_fenced(self, loop, db) -> None:
        """A lost lock stops the tasks that its block has started, and no others."""
        lost = []

        async def add() -> int:
            await loop.until(lambda: lost)
            return await db.counter("a").add()

        outside = loop.start(add())
        with self.assertRaises(e2db.LockLost):
            async with db.lock("a"):
                self.etcd.expire(self.prefix + b"locks/")
                lost.append(True)
                await outside
                await loop.start(add())
        self.assertEqual(2, await add())

    async def test_close_with_work_pending(self, loop, db) -> None:
        """All of it ends, nobody gets the lock, and no key with a lease stays."""
        users = await db.table(User)
        await db.lock("a", ttl=LONG_TTL).acquire()
        waiters = [db.lock("a", ttl=LONG_TTL).acquire() for _ in range(10)]
        changes = loop.start(collect(users.where(users.age > 0).watch()))
        await loop.until(lambda: len(self.threads("e2db-watch")) == 11)
        writes = [users.insert(User(0, str(number))) for number in range(50)]
        await writes[0]
        await db.close()
        outcomes = [await _outcome(each) for each in (*waiters, *writes[1:])]
        self.assertEqual([], await changes)
        self.assertEqual([e2db.UsageError] * 10, outcomes[:10])
        unreported = self.blocking.table(User).count() - 1 - outcomes.count(User)
        self.assertIn(unreported, range(outcomes.count(e2db.OutcomeUnknown) + 1))
        self.assertEqual(0, self.contenders())
        self.assertEqual({}, self.etcd.items(self.prefix + b"commits/"))


async def _outcome(pending) -> type:
    try:
        return type(await pending)
    except e2db.Error as error:
        return type(error)


class LateCancellationTests(ConcurrentTestCase):
    """Asyncio cancels a task after the operation that it awaits has succeeded."""

    def on_asyncio(self, test) -> None:
        """Run a coroutine function, which gets a database."""

        async def connected() -> None:
            options = {"namespace": self.namespace, "timeout": PATIENCE}
            async with e2db.connect_asyncio(self.etcd.endpoint, **options) as db:
                await test(db)

        self.connect()
        Asyncio().run(connected())

    async def miss_result(self, pending) -> None:
        """Time out between the end of an operation and its waiter's next step."""
        waiter = asyncio.current_task()
        pending.add_done_callback(lambda _: waiter.cancel())
        try:
            await pending
        except asyncio.CancelledError:
            waiter.uncancel()
        else:
            self.fail("it was not cancelled")

    def test_next(self) -> None:
        """The change is delivered again, and counts as unread until then."""

        async def test(db) -> None:
            users = await db.table(User)
            async with users.watch() as watch:
                ann, _ = [await users.insert(User(0, each)) for each in "ab"]
                await self.miss_result(watch.next())
                revision, change = watch.revision, await watch.next()
                self.assertEqual(ann, change.row)
                self.assertLess(revision, change.revision)

        self.on_asyncio(test)

    def test_lock(self) -> None:
        """It is given up, and its object can be used again."""

        async def test(db) -> None:
            lock = db.lock("a", ttl=LONG_TTL)
            await self.miss_result(lock.acquire())
            self.assertFalse(lock.held)
            async with lock:
                self.assertEqual(1, self.contenders())

        self.on_asyncio(test)

    def test_future_counts_as_cancelled(self) -> None:
        """A program that looks at it again does not take the lock for its own."""

        async def test(db) -> None:
            pending = db.lock("a", ttl=LONG_TTL).acquire()
            await self.miss_result(pending)
            self.assertTrue(pending.cancelled())
            for look in (pending.result, pending.exception):
                self.assertRaises(asyncio.CancelledError, look)
            with self.assertRaises(asyncio.CancelledError):
                await pending

        self.on_asyncio(test)

    def test_lease(self) -> None:
        """It is not kept alive."""

        async def test(db) -> None:
            lease = db.lease(LONG_TTL)
            await self.miss_result(lease.grant())
            self.assertFalse(lease.alive)

        self.on_asyncio(test)

    def test_shield(self) -> None:
        """A shielded operation keeps its result."""

        async def test(db) -> None:
            lock = db.lock("a", ttl=LONG_TTL)
            await self.miss_result(asyncio.shield(lock.acquire()))
            self.assertTrue(lock.held)

        self.on_asyncio(test)


class BlockingTests(ConcurrentTestCase):
    """Threads and processes."""

    def setUp(self) -> None:
        """Connect."""
        super().setUp()
        self.db = self.connect()

    def test_threads(self) -> None:
        """Threads share a connection from its first call on."""

        def work(name: str) -> None:
            for number in range(10):
                self.db.table(User).insert(User(0, f"{name}{number}"))
                self.db.counter("a").add()

        for each in [in_thread(work, name) for name in "abcd"]:
            each.result(PATIENCE)
        self.assertEqual(40, self.db.table(User).count())
        self.assertEqual(40, self.db.counter("a").get())

    def test_functions_wait_for_each_other(self) -> None:
        """Of two updates whose functions write the other's row, one is refused."""
        users, both = self.db.table(User), threading.Barrier(2)
        users.insert_many(User(0, each) for each in "ab")

        def update(own: int, other: int) -> None:
            def older(age: int) -> int:
                both.wait(PATIENCE)
                return age + users.update(other, role="seen").age

            users.update(own, age=older)

        updates = [in_thread(update, 1, 2), in_thread(update, 2, 1)]
        errors = {type(each.exception(PATIENCE / 2)) for each in updates}
        self.assertEqual({e2db.UsageError, type(None)}, errors)

    def test_interrupt(self) -> None:
        """Ctrl-C ends a wait for a lock, and the connection can still be used."""
        with self.db.lock("a"):
            process = self.program(f"""
                def interrupt(number, frame):
                    if frame.f_code.co_name == "wait":  # a __del__ would swallow it
                        signal.signal(number, signal.SIG_IGN)
                        raise KeyboardInterrupt

                signal.signal(signal.SIGINT, interrupt)
                db = e2db.connect(**where)
                try:
                    db.lock("a", ttl={LONG_TTL}).acquire()
                except KeyboardInterrupt:
                    print(db.counter("a").add())
                sys.stdin.read()
            """)
            self.wait_for_contenders(2)

            def has_left() -> bool:
                process.send_signal(signal.SIGINT)
                return self.contenders() == 1

            until("the end of the wait", has_left, PATIENCE)
            self.assert_ends(process, "1\n")

    @skipIf(grpc.__version__.startswith("1.51."), "this gRPC hangs in fork()")
    def test_fork(self) -> None:
        """A child can neither use nor end its parent's connection, but make its own."""
        process = self.program("""
            import warnings
            warnings.filterwarnings("ignore", ".*multi-threaded")
            db = e2db.connect(**where)
            notes = db.table(Note)
            with db.lock("a"), notes.watch() as watch:
                watch.next(0.1)
                if os.fork() == 0:
                    signal.alarm(where["timeout"])
                    for use in (notes.count, watch.next):
                        try:
                            use()
                        except e2db.UsageError as error:
                            print("fork" in str(error))
                    watch.close()
                    db.close()
                    print(e2db.connect(**where).table(Note).count())
                    os._exit(0)
                print(os.wait()[1], notes.insert(Note(1)), watch.next().row)
        """)
        self.assert_ends(process, "True\nTrue\n0\n0 Note(id=1) Note(id=1)\n")
