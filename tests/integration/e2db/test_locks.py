"""Locks, leases, elections and counters on real etcds."""

from __future__ import annotations

import contextlib
from random import Random

from e2d import e2db
from e2d.e2db.connections import open_database
from e2d.rpc import methods
from tests.harness.children import freeze, thaw
from tests.harness.e2db.database_users import LONG_TTL, ConcurrentTestCase, in_thread
from tests.harness.e2db.databases import PATIENCE, User
from tests.harness.etcd.lines import newest, on_each_line
from tests.harness.watching import until

HOLDER = """
    db = e2db.connect(**where)
    try:
        with db.lock("a", ttl=1) as lock:
            print(lock.token)
            sys.stdin.read()
            print(lock.held)
            db.counter("a").add()
    except e2db.LockLost:
        print("lost")
"""


class ConnectedTestCase(ConcurrentTestCase):
    """Has a connection."""

    def setUp(self) -> None:
        """Connect."""
        super().setUp()
        self.db = self.connect()


class LockTests(ConnectedTestCase):
    """Who holds a lock."""

    def test_order(self) -> None:
        """It is granted in the order of the requests, with ever greater tokens."""
        holders, waiters = [], []

        def hold(number: int) -> None:
            with self.db.lock("a") as lock:
                holders.append((lock.token, number))

        with self.db.lock("a"):
            for number in range(4):
                waiters.append(in_thread(hold, number))
                self.wait_for_contenders(number + 2)
            self.assertEqual([], holders)
        for each in waiters:
            each.result(PATIENCE)
        self.assertEqual(
            list(zip(sorted(dict(holders)), range(4), strict=True)), holders
        )
        until("no thread", lambda: not self.threads())

    def test_timeout(self) -> None:
        """Who gives up has left the queue. No name is inside another."""
        with self.db.lock("a/b", timeout=0), self.db.lock("a", timeout=0):
            for timeout in (0, 0.05):
                lock = self.db.lock("a", timeout=timeout)
                self.assert_refused(e2db.LockTimeout, "the lock 'a'", lock.acquire)
                self.assertEqual((False, 2), (lock.held, self.contenders()))

    def test_not_reentrant(self) -> None:
        """An object has one holder, who may release it twice."""
        with self.db.lock("a") as lock:
            self.assert_refused(e2db.UsageError, "in use", lock.acquire)
            lock.release()
            self.assertEqual((False, 0), (lock.held, self.contenders()))

    def test_waiter_loses_lease(self) -> None:
        """It queues up again."""
        self.db.lock("a").acquire()
        lock = self.db.lock("a")
        others = self.etcd.items(self.prefix)
        waiter = in_thread(lock.acquire)
        self.wait_for_contenders(2)
        for key in (*self.etcd.items(self.prefix).keys() - others.keys(), *others):
            self.etcd.expire(key)
        waiter.result(PATIENCE)
        self.assertEqual((True, 1), (lock.held, self.contenders()))

    def test_lost_lock_fences_its_block(self) -> None:
        """Writes fail there, but not reads, other threads, or what comes later."""
        counter = self.db.counter("a")
        with self.assertRaises(e2db.LockLost), self.db.lock("a"):
            self.etcd.expire(self.prefix + b"locks/")
            self.assert_refused(e2db.LockLost, "the lock 'a'", counter.add, 10)
            with self.assertRaises(e2db.LockLost), self.db.transaction() as tx:
                tx.counter("a").add(10)
            in_thread(counter.add, counter.get() + 1).result(PATIENCE)
        self.assertEqual(2, counter.add())

    def test_lost_lock_fences_transactions(self) -> None:
        """Without a block, it fences only the transactions that are given it."""
        lock = self.db.lock("a")
        lock.acquire()
        with self.assertRaises(e2db.LockLost), self.db.transaction(lock) as tx:
            tx.counter("a").add()
            self.etcd.expire(self.prefix + b"locks/")
        with self.assertRaises(e2db.LockLost):
            self.db.transact(lambda tx: tx.counter("a").add(), lock)
        self.assertEqual(1, self.db.counter("a").add())
        self.assertRaises(e2db.LockLost, lock.release)

    def test_inside_transaction(self) -> None:
        """It ends before the commit, and the line says so."""

        def write() -> None:
            with self.db.transaction() as tx, self.db.lock("a", ttl=LONG_TTL):
                tx.counter("a").add()

        self.assert_refused(e2db.LockLost, "released before the commit", write)
        self.assertEqual(0, self.db.counter("a").get())

    def test_error_of_block_is_kept(self) -> None:
        """A release that fails does not hide it."""
        with self.assertRaises(KeyError), self.db.lock("a", ttl=LONG_TTL):
            self.db.close()
            raise KeyError
        self.assertEqual(0, self.contenders())

    def test_killed_holder(self) -> None:
        """The lock is free after its time to live."""
        holder = self.program(HOLDER)
        token = int(holder.stdout.readline())
        holder.kill()
        with self.db.lock("a", timeout=PATIENCE) as lock:
            self.assertGreater(lock.token, token)

    def test_stopped_holder(self) -> None:
        """One that wakes up too late knows it, and writes nothing."""
        holder = self.program(HOLDER)
        holder.stdout.readline()
        freeze(holder.pid)
        with self.db.lock("a", timeout=PATIENCE):
            thaw(holder.pid)
            self.assert_ends(holder, "False\nlost\n")
            self.assertEqual(1, self.db.counter("a").add())

    def test_holder_is_cut_off(self) -> None:
        """It learns of the loss without etcd, and leaves its block without etcd."""
        db = self.connect_to(self.own_etcd(newest()).endpoint, timeout=LONG_TTL)
        lock = db.lock("a", ttl=1)
        lock.acquire()
        self.etcd.etcds.nodes[0].kill()
        self.assertTrue(lock.wait_until_lost(PATIENCE))
        self.assertRaises(e2db.LockLost, in_thread(lock.release).result, PATIENCE)


@on_each_line
class EtcdctlTests(ConcurrentTestCase):
    """The recipe is etcd's own."""

    def test_lock(self, line) -> None:
        """``etcdctl lock`` and e2db wait for each other."""
        db = self.connect(line)
        command = (line.binary("etcdctl"), f"--endpoints={self.etcd.endpoint}")
        name = f"{self.prefix.decode()}locks/a"
        with db.lock("a"):
            other = self.start(*command, f"--dial-timeout={PATIENCE}s", "lock", name)
            self.wait_for_contenders(2)
        self.assertIn(name, other.stdout.readline())
        self.assertRaises(e2db.LockTimeout, db.lock("a", timeout=0).acquire)
        other.terminate()
        db.lock("a", timeout=PATIENCE).acquire()


class LeaseTests(ConnectedTestCase):
    """Rows that vanish."""

    def assert_no_rows(self) -> None:
        """Neither a row nor an index entry is left."""
        table = self.prefix + b"tables/User/"
        self.assertEqual(
            [table + b"last-id", table + b"schema"], list(self.etcd.items(table))
        )

    def test_block(self) -> None:
        """Rows end with the block, also after updates, and no more can be attached."""
        users = self.db.table(User)
        with self.db.lease(LONG_TTL) as lease:
            ann = users.insert(User(0, "ann"), lease=lease)
            users.save(users.update(ann, email="bob", age=1))
            self.assertFalse(lease.wait_until_lost(0))
        self.assertTrue(lease.wait_until_lost())
        self.assert_refused(
            e2db.LeaseExpired, "new lease", users.save, ann, lease=lease
        )
        self.assert_no_rows()

    def test_ttl(self) -> None:
        """Time deletes a row with its index entries."""
        users = self.db.table(User)
        bob = users.insert(User(0, "bob"))

        def write() -> User | None:
            with contextlib.suppress(
                e2db.LeaseExpired
            ):  # a busy machine may take a second
                users.save(User(9, "ann"), ttl=1)
                return users.expire(bob, 1)
            return None

        until("the writes", write, PATIENCE)
        until("the expiry", lambda: not users.count(), PATIENCE)
        self.assert_no_rows()

    def test_never_expire(self) -> None:
        """None takes the lease from a row and from its index entries."""
        users = self.db.table(User)
        ann = users.expire(users.insert(User(0, "ann"), ttl=LONG_TTL), None)
        self.etcd.expire(self.prefix)
        self.assertEqual([ann], users.where(users.email == "ann").all())
        self.assertEqual(ann, users.get(1))


class SlowGrants(e2db.Blocking):
    """Its clock stands still, but while a lease is granted."""

    def __init__(self, delay: float) -> None:
        self.delay = delay
        self.time = 0.0

    def now(self) -> float:
        """The time that the test has set."""
        return self.time

    async def call(self, channel, method, *rest):
        """Make the real call."""
        if method is methods.LEASE_GRANT:
            self.time += self.delay
        return await super().call(channel, method, *rest)


class RenewalTests(ConnectedTestCase):
    """How long a holder believes in its lease."""

    def acquire(self, clock: SlowGrants) -> e2db.Lock:
        """A lock on a connection with this clock."""
        options = {"namespace": self.namespace, "timeout": PATIENCE}
        db = open_database(self.etcd.endpoint, options, clock, Random())
        self.addCleanup(db.close)
        lock = db.lock("a", ttl=LONG_TTL)
        lock.acquire()
        return lock

    def test_renewed(self) -> None:
        """A renewal that is due moves the end."""
        clock = SlowGrants(LONG_TTL / 2)
        lock = self.acquire(clock)
        clock.time = LONG_TTL
        until("the renewal", lambda: lock.held, PATIENCE)

    def test_slow_grant(self) -> None:
        """Time that went by on a member that hangs does not count."""
        self.assertTrue(self.acquire(SlowGrants(LONG_TTL)).held)

    def test_not_renewed(self) -> None:
        """The holder hears of the end in time, though no renewal has failed yet."""
        clock = SlowGrants(0)
        lock = self.acquire(clock)
        until("the pause", lambda: lock._holder.session.ended._callbacks, PATIENCE)
        clock.time = LONG_TTL
        self.assertTrue(in_thread(lock.wait_until_lost).result(PATIENCE))
        self.wait_for_contenders(0)


class ElectionTests(ConnectedTestCase):
    """Who leads."""

    def test_succession(self) -> None:
        """An observer sees each leader, and then none."""
        election = self.db.election("a")
        self.assertIsNone(election.wait_for_change(None, 0.01))
        second = election.campaign("bob")
        with election.campaign("ann") as first:
            leader = election.leader()
            self.assertEqual(("ann", first.token), leader)
            observer = in_thread(election.wait_for_change, leader)
            candidate = in_thread(second.acquire)
            until("two candidates", lambda: len(self.etcd.items(self.prefix)) == 2)
        candidate.result(PATIENCE)
        self.assertEqual(("bob", second.token), observer.result(PATIENCE))
        second.release()
        self.assertIsNone(election.leader())


class CounterTests(ConnectedTestCase):
    """Numbers."""

    def test_each_value_once(self) -> None:
        """Connections that add at once get different values."""
        counters = [self.connect().counter("a") for _ in range(3)]
        adding = [in_thread(each.add) for each in counters * 10]
        values = sorted(each.result(PATIENCE) for each in adding)
        self.assertEqual(list(range(1, 31)), values)

    def test_values(self) -> None:
        """It takes whole numbers of any sign, and begins again at 0."""
        counter = self.db.counter("a")
        self.assertEqual(-(2**70), counter.add(-(2**70)))
        self.assert_refused(e2db.InvalidValue, "must be int", counter.add, 1.0)
        self.etcd.put(self.prefix + b"counters/a", b"many")
        self.assert_refused(e2db.CorruptData, "a number", counter.get)
        counter.reset()
        self.assertEqual(0, counter.get())
