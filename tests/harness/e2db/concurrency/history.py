"""
Checks that operations are strictly serializable, and applied exactly once.

When etcd applies a write, the operation that sent it runs on a `DictStore`, which must
then equal the raw keys. The caller must be told the same results. An operation that
wrote nothing must have the results of one moment between its start and its end.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextvars import ContextVar

from attrs import define, field

from e2d import e2db
from e2d.rpc import methods
from tests.harness.e2db.concurrency.stores import DictStore, outcome_of, read_store
from tests.harness.e2db.databases import RawEtcd

_CURRENT: ContextVar[Operation | None] = ContextVar("operation", default=None)


@define(eq=False)
class Operation:
    """
    One call or one transaction.

    :param start: the number of the state at its start.
    :ivar keys: the automatic keys of its last attempt, as far as it knows them.
    :ivar token: of the lock that fences it.
    :ivar applied: its results at the moment of its commit.
    :ivar over: whether its caller was told the outcome.
    """

    steps: Sequence[Callable]
    start: int
    keys: list[int] = field(factory=list)
    token: int | None = None
    applied: list | None = None
    over: bool = False

    async def run(self, store) -> list:
        """The outcomes of all steps."""
        return [await outcome_of(step, store) for step in self.steps]

    def expected(self, store: DictStore) -> list:
        """The outcomes on dicts."""
        return e2db.Blocking().run(self.run(store))


def migrate_row(row):
    """The migration to each version. It must happen exactly once too."""
    return {**row, "coins": row["coins"] + 1}


class History:
    """
    The states of a namespace.

    :ivar table: the players as they were last audited.
    """

    def __init__(self, etcd: RawEtcd, prefix: bytes) -> None:
        self._etcd, self._prefix = etcd, prefix
        store, self.table = read_store(etcd, prefix)
        self.states = [store]

    def begin(self, steps) -> Operation:
        """Note what the present task does from now on."""
        operation = Operation(steps, len(self.states) - 1)
        _CURRENT.set(operation)
        return operation

    def begin_rewrite(self) -> None:
        """Note that the present task migrates the table, or rotates its key."""
        _CURRENT.set(None)

    def send(self, method, fields):
        """Make a call, and check what it has done."""
        reply = self._etcd.call(method, **fields)
        if method is methods.TXN and reply.succeeded and self._changes_data(fields):
            found, table = read_store(self._etcd, self._prefix)
            if (operation := _CURRENT.get()) is None:
                wanted = self._after_rewrite(table)
            else:
                wanted = self._after(operation, found.last_id)
            assert found == wanted, f"not serializable: {found}, not {wanted}"
            self.states.append(found)
            self.table = table
        return reply

    def returned(self, operation: Operation, results: list) -> None:
        """Check the results of an operation that has succeeded."""
        operation.over = True
        if operation.applied is None:
            possible = [each for each, wrote in self._replays(operation) if not wrote]
        else:
            possible = [operation.applied]
        assert results in possible, f"not serializable: {results}, not in {possible}"

    def rolled_back(self, operation: Operation, results: list) -> None:
        """Check what a transaction had seen when the program gave it up."""
        self.failed(operation)
        possible = [each for each, _ in self._replays(operation)]
        assert results in possible, f"no snapshot: {results}, not in {possible}"

    def failed(self, operation: Operation) -> None:
        """Check that an operation has written nothing, and never will."""
        operation.over = True
        assert operation.applied is None, "applied, but reported as failed"

    def _replays(self, operation: Operation):
        for state in self.states[operation.start :]:
            copy = state.copy(operation.keys)
            yield operation.expected(copy), copy != state

    def _changes_data(self, request) -> bool:
        keys = [
            fields["key"].removeprefix(self._prefix)
            for each in request.get("success", ())
            for kind, fields in each.items()
            if kind != "request_range"
        ]
        return any(key.startswith((b"tables/", b"counters/")) for key in keys)

    def _after(self, operation: Operation, last_id: int) -> DictStore:
        assert operation.applied is None, "applied twice"
        assert not operation.over, "applied after its end"
        if operation.token is not None:
            start = self._prefix + b"locks/"
            reply = self._etcd.call(methods.RANGE, key=start, range_end=start + b"\xff")
            holder = min((each.create_revision for each in reply.kvs), default=None)
            assert holder == operation.token, "applied without its lock"
        store = self.states[-1].copy(operation.keys or [last_id])
        operation.applied = operation.expected(store)
        return store

    def _after_rewrite(self, table) -> DictStore:
        if table.generation != self.table.generation:
            assert not table.leftovers, f"left by a migration: {table.leftovers}"
        assert table.version >= self.table.version, "the version went back"
        store = self.states[-1].copy()
        for _ in range(self.table.version, table.version):
            for key, row in store.players.items():
                store.players[key] = type(row)(**migrate_row(vars(row)))
        return store
