"""Runs an operation in a transaction of its own, or in the application's."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine, Hashable
from inspect import CORO_CLOSED, getcoroutinestate
from typing import Any
from weakref import WeakSet

from attrs import define, field, frozen

from e2d.e2db.errors import UsageError
from e2d.e2db.kv.client import Client
from e2d.e2db.kv.commits import Committer
from e2d.e2db.kv.fences import active_fences
from e2d.e2db.kv.stm import STM, transact


@frozen
class Autocommit:
    """
    Runs each database operation in its own transaction, which is repeated after a
    conflict.
    """

    committer: Committer

    @property
    def client(self) -> Client:
        """The etcd client on which this scope's transactions run."""
        return self.committer.client

    async def run[R](
        self, work: Callable[[STM], Awaitable[R]], contended: Hashable = None
    ) -> R:
        """
        Run an operation in a transaction of its own.

        :param contended: names a key that it writes. Operations on one connection with
            the same name would only conflict, so they take turns.
        """
        fences = active_fences(self.client)
        if contended is None:
            return await transact(self.committer, fences, work)
        return await self.client.mutexes.run(
            contended, lambda: transact(self.committer, fences, work)
        )


@define(eq=False)
class Explicit:
    """
    Runs database operations one at a time, as parts of a transaction that the program
    has opened.

    :param stm: the open transaction; None before its start and after its end.
    """

    client: Client
    stm: STM | None = None
    _operations: WeakSet[Coroutine[Any, Any, Any]] = field(factory=WeakSet, init=False)

    def track(self, operation: Coroutine[Any, Any, Any]) -> None:
        """
        Register an operation of the open transaction, so that `end` notices if the
        operation has not finished.

        An operation is registered as soon as the program calls it, since an asyncio
        task starts only later.
        """
        self._operations.add(operation)

    async def run[R](
        self, work: Callable[[STM], Awaitable[R]], _contended: Hashable = None
    ) -> R:
        """
        Run an operation in the open transaction, after all earlier operations. If it
        fails, even by an exception from a signal handler, its writes are taken back.
        """
        fences = active_fences(self.client)

        async def in_turn() -> R:
            if (stm := self.stm) is None:
                raise UsageError(
                    "this transaction is not open: use it inside its with block"
                )
            stm.expect(*fences)
            writes = stm.writes.copy()
            try:
                return await work(stm)
            except BaseException:
                stm.writes = writes
                raise

        return await self.client.mutexes.run(self, in_turn)

    async def run_as_one[R](self, work: Callable[[Explicit], Awaitable[R]]) -> R:
        """
        Run several operations in one turn, so that the transaction gets all of them or
        none. They must use the scope that ``work`` is given.
        """
        return await self.run(
            lambda stm: stm.nested(lambda inner: work(Explicit(self.client, inner)))
        )

    def end(self) -> STM:
        """
        Close the open transaction to further operations, and return it to be committed.
        """
        stm = self.stm
        self.stm = None
        assert stm is not None
        if any(
            getcoroutinestate(operation) != CORO_CLOSED
            for operation in self._operations
        ):
            raise UsageError(
                "a transaction ended before one of its operations, and was discarded:"
                " await each of them"
            )
        stm.expect(*active_fences(self.client))
        return stm


type Scope = Autocommit | Explicit


def outside_transaction(scope: Scope, what: str) -> Autocommit:
    """
    Return ``scope``, after checking that it is not a transaction that the application
    has opened.

    :param what: the operation that can't be part of a transaction, for the error
        message.
    :raises UsageError: ``scope`` is such a transaction.
    """
    if isinstance(scope, Explicit):
        raise UsageError(
            f"{what} can't be part of a transaction: call it on db.table()"
        )
    return scope
