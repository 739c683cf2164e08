"""One restore of keys on a simulated etcd, among other writers and faults."""

import json
from contextlib import nullcontext
from random import Random

from etcd3.etcdrpc import kv_pb2

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.task import Clock

from e2d.archive.rows import Selection
from e2d.interfaces import EtcdRefused, EtcdUnavailable, Put
from e2d.model.changes import Changes
from e2d.undo.comparison import Comparison
from e2d.undo.later_deletes import LaterDeletes
from e2d.undo.past import Comparer
from e2d.undo.sources import look_at_cluster
from simulation.etcd.changes import FakeChangeSource
from simulation.etcd.store import item_of
from simulation.etcd.world import EtcdWorld

KEYS = [b"/k/%02d" % number for number in range(24)]
LARGE = bytes(900)


def now(coroutine):
    """The result of a call that does not wait."""
    try:
        coroutine.send(None)
    except StopIteration as done:
        return done.value
    raise AssertionError("it waits")


class _Client(FakeChangeSource):
    """Its changes have etcd's own rows."""

    async def changes(self, first, last, take):
        def encoded(change):
            item = kv_pb2.KeyValue(**item_of(json.loads(change.row))._asdict())
            return change._replace(row=item.SerializeToString())

        async def convert(batch) -> None:
            await take(Changes(list(map(encoded, batch.changes)), batch.leases))

        return await super().changes(first, last, convert)


def one_etcd(clock, random):
    """A client of a new cluster, and its machine."""
    world = EtcdWorld(clock, random)
    machine = world.add("n1")
    world.found("n1")
    return _Client(world=world, origin=None, url=machine.client_url), machine


class Network:
    """
    The way to etcd, with limits that etcd may have been given.

    A transaction takes time, and goes on if its caller has given up.
    """

    def __init__(self, clock, random, client) -> None:
        self._clock, self._random, self._client = clock, random, client
        self.get = client.get
        self.operations = random.choice([1, 3, 128])
        self.size_bytes = random.choice([500, 1500, 1 << 20])
        self.lost = random.choice([0, 0.3])
        self.on_the_way = 0

    async def transact(self, conditions, then, otherwise):
        """See `IEtcdClient.transact`."""
        if len(then) > self.operations:
            raise EtcdRefused("INVALID_ARGUMENT", "too many operations in txn request")
        if sum(len(e.value) for e in then if isinstance(e, Put)) > self.size_bytes:
            raise EtcdRefused("INVALID_ARGUMENT", "request is too large")
        answer, random = Deferred(lambda _answer: None), self._random

        def settle(outcome) -> None:
            if not answer.called:
                is_error = isinstance(outcome, Exception)
                (answer.errback if is_error else answer.callback)(outcome)

        def arrive() -> None:
            self.on_the_way -= 1
            try:
                outcome = now(self._client.transact(conditions, then, otherwise))
            except EtcdRefused as error:
                outcome = error
            self._clock.callLater(random.random(), settle, outcome)

        if random.random() < self.lost:  # before or after it arrives
            lost = EtcdUnavailable("n1", "connection lost")
            self._clock.callLater(random.random(), settle, lost)
        self.on_the_way += 1
        self._clock.callLater(random.random(), arrive)
        return await answer


class Story:
    """
    Keys are damaged, and restored until a run is not interrupted.

    :param code: the module `e2d.undo.putting_back`, or a mutant of it.
    :ivar raced: the writes of others that must stay. None is a delete.
    :ivar unknown: keys that were deleted again during the writing, which nothing shows.
    """

    def __init__(self, code, seed) -> None:
        self.code, self.random, self.clock = code, Random(seed), Clock()
        self.client, _ = one_etcd(self.clock, self.random)
        self.network = Network(self.clock, self.random, self.client)
        self.overwrite = self.random.random() < 0.5
        self.leases = [now(self.client.grant_lease(10**6)) for _ in range(3)]
        self.raced, self.unknown, self.ever_missing = {}, set(), set()
        self.runs = 0

    def content(self):
        """The value and the lease of each key."""
        page = now(self.client.page(b"/k/", b"/k0", 1000, None))
        return {each.key: (each.value, each.lease) for each in page.items}

    def scribble(self, puts, deletes) -> None:
        """Write so many keys."""
        random = self.random
        together = []
        for left, key in enumerate(random.sample(KEYS, puts), 1 - puts):
            value = random.choice([b"", LARGE, *[random.randbytes(4)] * 4])
            together.append(Put(key, value, random.choice([*self.leases, *[None] * 6])))
            if not left or random.random() < 0.5:
                now(self.client.transact([], together, []))
                together = []
        for key in random.sample(KEYS, deletes):
            now(self.client.delete(key, None))

    def race(self) -> None:
        """Another client writes, or a lease ends."""
        key, chance = self.random.choice(KEYS), self.random.random()
        if chance < 0.7:
            self.raced[key] = self.random.randbytes(8), None
            now(self.client.put(key, *self.raced[key]))
        elif chance < 0.85 and self.leases:
            now(self.client.revoke_lease(self.leases.pop()))
        elif now(self.client.delete(key, None)):
            self.raced[key] = None
            if key in self.ever_missing:
                del self.raced[key]
                self.unknown.add(key)

    async def plan(self, revision):
        """Compare. The operator agrees to what the preview has seen."""
        cluster = await look_at_cluster(
            self.clock, self.client, lambda *_: nullcontext(lambda _done: None)
        )
        comparison = Comparison()
        await Comparer(
            cluster=cluster,
            backups=None,
            selection=Selection(b"/k/", is_prefix=True),
            comparison=comparison,
        ).compare_with(revision)
        self.raced = {k: v for k, v in self.raced.items() if v and not self.overwrite}
        later = LaterDeletes(self.client, comparison, cluster.revision, print)
        self.ask()
        await later.require()
        return self.code.UndoPlan(comparison, self.overwrite, deleted_again=later)

    def ask(self) -> None:
        """While the question waits, keys are put and deleted again."""
        if self.network.on_the_way:  # an interrupted run is still writing
            return
        for key in self.random.choices(KEYS, k=self.random.choice([0, 1, 12])):
            now(self.client.put(key, b"job", None))
            now(self.client.delete(key, None))
            self.raced[key] = None

    def restore(self, revision) -> bool:
        """Run the command once, and return whether it has come to its end."""
        self.runs += 1
        self.seen = self.content()
        self.ever_missing |= {*KEYS} - self.seen.keys()
        plan, outcomes = now(self.plan(revision)), []
        writer = self.code.Writer(self.clock, self.network)
        running = Deferred.fromCoroutine(writer.run(plan, lambda _tried: None))
        running.addBoth(outcomes.append)
        interrupt_at = self.random.choice([self.random.randrange(20), None])
        steps = 0
        while not outcomes:
            if self.random.random() < 0.2:
                self.race()
            if steps == interrupt_at:
                running.cancel()
            self.clock.advance(0.3)
            steps += 1
        if outcomes[0] is not None:
            assert outcomes[0].check(CancelledError), f"failed: {outcomes[0]}"
            return False
        planned, self.done = plan.preview()[0], writer.done
        assert self.done.counts.total() == planned.counts.total(), "miscounted"
        return True

    def run(self) -> None:
        """:raises AssertionError: a promise is broken."""
        self.scribble(20, 0)
        past, revision = self.content(), now(self.client.revision())
        self.scribble(8, 12)
        while not self.restore(revision):
            self.check_racers()
        self.clock.advance(1)  # for transactions that are still on their way
        self.check_racers()
        content = self.content()
        for key in {*KEYS} - self.raced.keys() - self.unknown:
            assert content.get(key) in self.allowed(
                past.get(key), self.seen.get(key)
            ), f"not restored: {key}"

    def check_racers(self) -> None:
        """Nothing that a preview has not seen was overwritten or deleted."""
        content = self.content()
        for key, written in self.raced.items():
            assert content.get(key) == written, f"lost a write: {key}"

    def allowed(self, was, seen):
        """What a key may be at the end, given its past and the last preview."""

        def has_ended(each):
            return each is not None and each[1] not in {None, *self.leases}

        left = None if has_ended(seen) else seen
        if seen is not None and not self.overwrite:
            return [left]
        if has_ended(was):
            return [left, None]  # it may have been written before its lease ended
        if has_ended(seen):
            return [was, None]  # that is a delete, which may come before the write
        too_large = was is not None and len(was[0]) > self.network.size_bytes
        return [left if too_large else was]
