"""One seeded run: clients with a workload, faults, and a `History` that judges."""

from __future__ import annotations

from collections import Counter
from uuid import uuid4

from e2d import e2db
from e2d.rpc import methods
from tests.harness.e2db.concurrency.audit import KEYS
from tests.harness.e2db.concurrency.history import History, migrate_row
from tests.harness.e2db.concurrency.scheduler import NETWORK_FAULTS, Process, Scheduler
from tests.harness.e2db.concurrency.stores import Bank, Player, RealStore, read_store
from tests.harness.e2db.concurrency.workloads import Workload, make_step
from tests.harness.e2db.databases import PATIENCE, RawEtcd

_PROCESSES = 3
_OPERATIONS = 30
_MIGRATION_TXN_OPS = 14
"""A migration copies two rows at a time, so it can be killed half way."""

_TRANSIENT = (e2db.Conflict, e2db.Unavailable, e2db.LockLost)


class RollBack(Exception):
    """The program gives up a transaction. The argument is what it has seen."""


class Simulation:
    """
    A namespace of its own with its clients.

    :param database: the class, or a mutant's.
    :ivar outcomes: how often operations have ended in each way.
    """

    def __init__(
        self, etcd: RawEtcd, workload: Workload, seed: int, database=e2db.Database
    ) -> None:
        self._etcd, self._workload, self._database = etcd, workload, database
        self.scheduler = Scheduler(seed)
        self.outcomes = Counter()
        self._random = self.scheduler.random
        self._namespace = uuid4().hex[:12]
        self._prefix = f"/e2db/{self._namespace}/".encode()
        self._encrypted = self._random.random() < 0.4
        self._loss = self._random.choice((0, 0.05, 0.2))
        self._left, self._busy = _OPERATIONS, 0
        self._processes = []
        self._populate()
        self.history = History(etcd, self._prefix)

    def run(self) -> None:
        """Raise `AssertionError` if e2db does wrong."""
        for _ in range(_PROCESSES):
            self._start_process()
        self.scheduler.spawn(self._disturb())
        try:
            self.scheduler.run()
            assert not self._busy, "a task waits for ever"
            assert read_store(self._etcd, self._prefix)[0] == self.history.states[-1]
        finally:
            for each in self._processes:
                each.dead = True
            self._left = 0
            self.scheduler.abandon()
            self._etcd.call(
                methods.DELETE_RANGE, key=self._prefix, range_end=self._prefix + b"\xff"
            )

    def _populate(self) -> None:
        with e2db.connect(
            self._etcd.endpoint, namespace=self._namespace, keys=KEYS, timeout=PATIENCE
        ) as db:
            db.table(Bank).insert(Bank(1))
            db.table(Player, encrypted=self._encrypted).insert_many(
                Player(0, name, coins % 3) for coins, name in enumerate("abcd")
            )

    def _send(self, method, fields):
        if method is methods.LEASE_GRANT:
            fields = {"TTL": max(fields["TTL"], PATIENCE)}  # real time must not end it
        with self.scheduler.checking():
            return self.history.send(method, fields)

    def _start_process(self) -> None:
        random = self._random
        process = Process(self.scheduler, self._send, random.choice((0.02, 0.05)))
        process.next_fault = lambda: (
            random.choice(NETWORK_FAULTS) if random.random() < self._loss else None
        )
        self._processes.append(process)
        db = self._connect(process)
        for _ in range(random.randint(1, 2)):
            self._busy += 1
            self.scheduler.spawn(self._work(process, db))

    def _connect(self, process, **options):
        keys = self._random.sample(KEYS, 2)
        return process.connect(
            self._database, namespace=self._namespace, keys=keys, **options
        )

    async def _disturb(self) -> None:
        faults = {
            "client killed": lambda: self._kill(self._random.choice(self._processes)),
            "compaction": self._compact,
            "marker lease revoked": lambda: self._revoke(b"commits/"),
            "lock lease revoked": lambda: self._revoke(b"locks/"),
            "migration lease revoked": lambda: self._revoke(
                b"tables/Player/migration/"
            ),
        }
        while self._busy:
            await self.scheduler.sleep(self._random.expovariate(2))
            name = self._random.choice(list(faults))
            self.scheduler.faults[name] += faults[name]()

    def _kill(self, process) -> bool:
        if process.dead or not self._left or self._random.random() < 0.5:
            return False
        process.dead = True
        self._processes.remove(process)
        self._start_process()
        return True

    def _compact(self) -> bool:
        self._etcd.call(methods.COMPACT, revision=self._etcd.put(b"/compacted", b""))
        return True

    def _revoke(self, below: bytes) -> bool:
        start = self._prefix + below
        found = self._etcd.call(methods.RANGE, key=start, range_end=start + b"\xff").kvs
        if found:
            by_age = sorted(found, key=lambda each: each.create_revision)
            chosen = self._random.choice((by_age[0], self._random.choice(by_age)))
            self._etcd.call(methods.LEASE_REVOKE, ID=chosen.lease)
        return bool(found)

    async def _work(self, process, db) -> None:
        try:
            while self._left:
                version = self.history.table.version
                try:
                    store = RealStore(
                        db, await self._open(db, version), await db.table(Bank)
                    )
                    while self._left:
                        self._left -= 1
                        self.outcomes[await self._act(process, db, store, version)] += 1
                except e2db.SchemaError:
                    assert version < self.history.table.version
                except e2db.Unavailable:
                    assert self._loss
        finally:
            self._busy -= 1

    def _open(self, db, version):
        migrations = dict.fromkeys(range(2, version + 1), migrate_row)
        return db.table(
            Player, version=version, migrations=migrations, encrypted=self._encrypted
        )

    async def _act(self, process, db, store, version) -> str:
        try:
            if self._random.random() < self._workload.rewrites:
                return await self._rewrite(process, version)
            if self._random.random() < self._workload.locked:
                async with db.lock("lock") as lock:
                    with self.scheduler.checking():
                        return await self._operate(db, store, lock.token)
            return await self._operate(db, store, None)
        except (*_TRANSIENT, e2db.OutcomeUnknown) as error:
            return type(error).__name__

    async def _rewrite(self, process, version) -> str:
        self.history.begin_rewrite()
        self.scheduler.later(self._random.uniform(0.4, 2), lambda: self._kill(process))
        db = self._connect(process, max_txn_ops=_MIGRATION_TXN_OPS)
        try:
            if self._encrypted and self._random.random() < 0.8:
                table = await self._open(db, version)
                return "rotated" if await table.rotate_key() else "same key"
            await self._open(db, version + 1)
            assert self.history.table.version > version
            return "migrated"
        finally:
            if process.dead and self.history.table.leftovers:
                self.scheduler.faults["killed half way"] += 1

    async def _operate(self, db, store, token) -> str:
        random = self._random
        way = random.choice(("alone",) * 3 + ("transact",) * 2 + ("block", "roll back"))
        if way == "alone":
            kinds = [random.choice(self._workload.alone)]
        else:
            kinds = random.choices(self._workload.together, k=random.randint(1, 3))
        operation = self.history.begin([make_step(each, random) for each in kinds])
        operation.token = token
        try:
            results = await _carry_out(way, operation, db, store)
        except RollBack as error:
            self.history.rolled_back(operation, *error.args)
            return "rolled back"
        except (*_TRANSIENT, e2db.SchemaError):
            self.history.failed(operation)
            raise
        self.history.returned(operation, results)
        return "read" if operation.applied is None else "committed"


async def _carry_out(way, operation, db, store) -> list:
    async def attempt(tx):
        inner = store.within(tx)
        operation.keys = inner.keys
        results = await operation.run(inner)
        if way == "roll back":
            raise RollBack(results)
        return results

    if way == "alone":
        return await operation.run(store)
    if way == "block":
        async with db.transaction() as tx:
            return await attempt(tx)
    return await db.transact(attempt)
