"""
Turns coroutines into methods that block or return a future, depending on the
connection's runtime; see Note [One core].

Each public class has the runtime as its last type parameter, so type checkers know
whether an operation returns its result or something to await.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Coroutine,
    Iterator,
    Sequence,
)
from functools import partial, wraps
from typing import (
    TYPE_CHECKING,
    Any,
    Concatenate,
    Generic,
    Protocol,
    Self,
    TypeVar,
    cast,
    overload,
)

from e2d.e2db.errors import Error, UsageError
from e2d.e2db.kv.client import Client
from e2d.e2db.kv.runtime import Async, Blocking, Runtime, Twisted
from e2d.e2db.kv.scopes import Explicit, Scope

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

Row = TypeVar("Row")
# Covariant, so that code which is written for Async also accepts Twisted. A type
# parameter cannot declare that.
Mode = TypeVar("Mode", bound=Runtime, default=Blocking, covariant=True)  # noqa: PLC0105

type _Method[**P, R] = Callable[Concatenate[Any, P], Coroutine[Any, Any, R]]


class Connected(Generic[Mode]):
    """The base of the classes whose operations run on a connection to etcd."""

    def __init__(self, client: Client) -> None:
        self._client = client

    def _run(self, coroutine: Coroutine[Any, Any, Any]) -> object:
        return self._client.runtime.run(coroutine)

    def _blocking(self, statement: str) -> Blocking:
        runtime = self._client.runtime
        if not isinstance(runtime, Blocking):
            raise UsageError(
                f'this connection does not block: write "async {statement}"'
            )
        return runtime

    def _iterate[R](self, batches: AsyncIterator[Sequence[R]]) -> Iterator[R]:
        runtime = self._blocking("for")
        while (batch := runtime.run(next_batch(batches))) is not None:
            yield from batch


class InScope(Connected[Mode]):
    """
    The base class of tables, queries and counters. Their operations either commit one
    by one, or belong to the transaction that the object came from.
    """

    def __init__(self, scope: Scope) -> None:
        super().__init__(scope.client)
        self._scope = scope

    def _run(self, coroutine: Coroutine[Any, Any, Any]) -> object:
        if isinstance(self._scope, Explicit):
            self._scope.track(coroutine)
        return super()._run(coroutine)


async def next_batch[R](batches: AsyncIterator[Sequence[R]]) -> Sequence[R] | None:
    """Await the next batch of an asynchronous iterator; None after the last."""
    # With a default, CPython's anext() unpacks a tuple that is sent to it, and Twisted
    # sends the results of Deferreds.
    try:
        return await anext(batches)
    except StopAsyncIteration:
        return None


async def flatten[R](batches: AsyncIterator[Sequence[R]]) -> AsyncIterator[R]:
    """The items of all batches."""
    async for batch in batches:
        for item in batch:
            yield item


class _Operation[**P, R](Protocol):
    @overload
    def __get__(self, instance: Connected[Blocking], owner: type) -> Callable[P, R]: ...

    @overload
    def __get__(
        self, instance: Connected[Twisted], owner: type
    ) -> Callable[P, Deferred[R]]: ...

    @overload
    def __get__(
        self, instance: Connected[Async], owner: type
    ) -> Callable[P, Awaitable[R]]: ...


def operation[**P, R](method: _Method[P, R]) -> _Operation[P, R]:
    """
    Decorate a coroutine method so that it blocks, or returns a Deferred or a future,
    depending on how the database was connected.
    """

    @wraps(method)
    def run(self: Connected[Any], /, *args: P.args, **kwargs: P.kwargs) -> object:
        return self._run(method(self, *args, **kwargs))

    return cast("_Operation[P, R]", run)


def operation_with_undo[**P, R](
    undo: Callable[[Any, Any], None],
) -> Callable[[_Method[P, R]], _Operation[P, R]]:
    """
    Decorate a method like `operation`, if it acquires something that must be given back
    when its caller is cancelled.

    :param undo: a method that gets the result if the caller was cancelled instead.
    """

    def decorate(method: _Method[P, R]) -> _Operation[P, R]:
        @wraps(method)
        def run(self: Connected[Any], /, *args: P.args, **kwargs: P.kwargs) -> object:
            return self._client.runtime.run_with_undo(
                method(self, *args, **kwargs), partial(undo, self)
            )

        return cast("_Operation[P, R]", run)

    return decorate


class Block(Connected[Mode], ABC):
    """
    The base of e2db's context managers. They take ``with``, or ``async with`` if the
    connection does not block.
    """

    @abstractmethod
    async def _enter(self) -> None: ...

    @abstractmethod
    async def _exit(self, error: BaseException | None) -> None: ...

    def _interrupted(self) -> None:
        """Give up what the block holds, without waiting. Idempotent."""

    def __enter__(self) -> Self:
        try:
            self._blocking("with").run(self._enter())
        except BaseException as failure:
            self._failed(failure)
            raise
        return self

    def __exit__(
        self, kind: object, error: BaseException | None, trace: object
    ) -> None:
        try:
            self._blocking("with").run(self._exit(error))
        except BaseException as failure:
            self._failed(failure)
            raise

    def _failed(self, failure: BaseException) -> None:
        if not isinstance(failure, Error):  # see Note [Exceptions from signals]
            self._interrupted()

    async def __aenter__(self) -> Self:
        try:
            await self._enter()
        except BaseException as failure:
            self._failed(failure)
            raise
        return self

    async def __aexit__(
        self, kind: object, error: BaseException | None, trace: object
    ) -> None:
        try:
            await self._exit(error)
        except BaseException as failure:
            self._failed(failure)
            raise
