"""Any sequence of operations does the same in e2db as in dicts, whatever is lost."""

from __future__ import annotations

import contextlib
from collections import deque
from operator import methodcaller
from uuid import uuid4

from hypothesis import HealthCheck, settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    initialize,
    invariant,
    precondition,
    rule,
    run_state_machine_as_test,
)

import tests.properties  # noqa: F401 - sets up Hypothesis
from e2d.e2db.models.layout import MAX_COPIED_BYTES
from tests.harness.cases import SynchronousTestCase
from tests.harness.e2db.concurrency.audit import KEYS
from tests.harness.e2db.concurrency.scheduler import NETWORK_FAULTS, Process, Scheduler
from tests.harness.e2db.concurrency.simulation import RollBack
from tests.harness.e2db.concurrency.stores import (
    QUERIES,
    Bank,
    DictStore,
    Player,
    RealStore,
    outcome_of,
    read_store,
)
from tests.harness.e2db.databases import PATIENCE, etcd_of
from tests.harness.etcd.lines import on_newest_line
from tests.options import LONG


def _calls(name, /, *arguments, **keywords):
    return st.builds(methodcaller, st.just(name), *arguments, **keywords)


_KEYS = st.integers(1, 5)
_NAMES = st.sampled_from([None, "a", "ab", "b", "c"])
_COINS = st.sampled_from([0, 1, 2, 10])
_SIZES = st.just(0) | st.integers(MAX_COPIED_BYTES - 80, MAX_COPIED_BYTES)
_NOTES = _SIZES.map(lambda size: "x" * size)
_QUERY = (st.sampled_from(list(QUERIES)), st.integers(0, 2))
_STEPS = st.one_of(
    _calls("insert", st.builds(Player, st.just(0) | _KEYS, _NAMES, _COINS, _NOTES)),
    _calls("save", st.builds(Player, _KEYS, _NAMES, _COINS, _NOTES)),
    _calls("update", _KEYS, name=_NAMES),
    _calls("update", _KEYS, coins=st.just(lambda n: n + 1), notes=_NOTES),
    *(_calls(name, _KEYS) for name in ("get", "delete", "add", "deposit")),
    *(_calls(name, *_QUERY) for name in ("select", "count", "delete_all")),
)
_FAULTS = st.lists(st.sampled_from([None, *NETWORK_FAULTS]), max_size=6)
_CLIENTS = st.integers(0, 1)


class Machine(RuleBasedStateMachine):
    """Two connections take turns, so what each remembers gets out of date."""

    def __init__(self, etcd) -> None:
        super().__init__()
        self._etcd = etcd
        self._namespace = uuid4().hex[:12]
        self._prefix = f"/e2db/{self._namespace}/".encode()
        self._model = DictStore()
        self._clients = []
        self._process = Process(
            Scheduler(0), lambda method, fields: etcd.call(method, **fields)
        )

    @initialize(encrypted=st.booleans())
    def connect(self, encrypted):
        """The connections prefer different keys."""

        async def connect(keys):
            db = self._process.connect(
                namespace=self._namespace, keys=keys, timeout=PATIENCE
            )
            players, banks = (
                await db.table(Player, encrypted=encrypted),
                await db.table(Bank),
            )
            await banks.save(Bank(1))
            self._clients.append((db, RealStore(db, players, banks)))

        self._run(connect(KEYS))
        self._run(connect(KEYS[::-1]))

    @rule(
        client=_CLIENTS, steps=st.lists(_STEPS, min_size=1, max_size=3), faults=_FAULTS
    )
    def operate(self, client, steps, faults):
        """Each step is a transaction of its own."""
        for step in steps:
            self._run(_compare(step, self._clients[client][1], self._model), faults)

    @rule(
        client=_CLIENTS,
        steps=st.lists(_STEPS, min_size=2, max_size=8),
        commit=st.booleans(),
        faults=_FAULTS,
    )
    def transact(self, client, steps, commit, faults):
        """The steps see the writes of those before them."""
        db, store = self._clients[client]

        async def attempt(tx):
            model = self._model.copy()
            for step in steps:
                await _compare(step, store.within(tx), model)
            if not commit:
                raise RollBack
            return model

        async def transact():
            with contextlib.suppress(RollBack):
                self._model = await db.transact(attempt)

        self._run(transact(), faults)

    @precondition(lambda self: len(self._model.players) > 4)
    @rule(client=_CLIENTS, faults=_FAULTS)
    def clear(self, client, faults):
        """Delete all players."""
        self.operate(client, [methodcaller("clear")], faults)

    @rule(client=_CLIENTS)
    def rotate_key(self, client):
        """An encrypted table gets a generation that the other does not know."""
        self._run(self._clients[client][1].players.rotate_key())

    @rule(client=_CLIENTS, step=_STEPS)
    def lose_markers(self, client, step):
        """The leases of the markers end before a step."""
        self._etcd.expire(self._prefix)
        self._run(_compare(step, self._clients[client][1], self._model))
        for _, store in self._clients:
            self._run(store.add(0))  # a fault with a dead lease has no known outcome

    @invariant()
    def same_keys(self):
        """The raw keys hold what the dicts hold, and nothing else."""
        found, table = read_store(self._etcd, self._prefix)
        assert (found, table.leftovers) == (self._model, [])

    def _run(self, coroutine, faults=()) -> None:
        """Faults are noticed at once: a call that used up its time could fail."""
        left = deque(faults)
        self._process.next_fault = lambda: left.popleft() if left else None
        self._process.hanging = 0
        self._process.scheduler.spawn(coroutine)
        self._process.scheduler.run()


async def _compare(step, store, model) -> None:
    model.keys = store.keys
    found, wanted = await outcome_of(step, store), await outcome_of(step, model)
    assert found == wanted, f"{step}: {found}, not {wanted}"


@on_newest_line
class StatefulTests(SynchronousTestCase):
    """See the module."""

    def test_beside_dicts(self, line):
        """Results, errors and raw keys agree after each step."""
        etcd = etcd_of(line)
        chosen = settings(
            max_examples=200 if LONG else 12,
            stateful_step_count=20,
            suppress_health_check=[HealthCheck.too_slow],
        )
        run_state_machine_as_test(lambda: Machine(etcd), settings=chosen)
