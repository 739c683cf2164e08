"""Connects to etcd: with calls that block, for Twisted, or for asyncio."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Generator, Sequence
from random import Random
from typing import TYPE_CHECKING, Any, TypedDict, Unpack

from attrs import fields_dict, frozen

from e2d.e2db.database import Database
from e2d.e2db.errors import UsageError
from e2d.e2db.kv.client import Client
from e2d.e2db.kv.connection import Connection
from e2d.e2db.kv.runtime import Async, Blocking, Runtime, Twisted
from e2d.e2db.kv.settings import Path, Settings, parse_endpoints
from e2d.e2db.kv.threads import prepare_green_threads

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorFromThreads


class Options(TypedDict, total=False):
    """
    The keyword arguments of `connect`.

    :ivar namespace: keeps tables, locks and counters apart from those of other
        programs.
    :ivar timeout: seconds for which a call is tried again, while etcd is away or after
        conflicts.
    :ivar follow_members: whether to learn the addresses of the members, and to use them
        when the one in use fails.
    :ivar ca_cert: the file of the CA that etcd's certificate is verified with.
    :ivar cert_cert: the file of the client's certificate.
    :ivar cert_key: the file of its key.
    :ivar user: a user of etcd.
    :ivar password: the user's password.
    :ivar keys: for encrypted fields and tables. New tables get the first.
    :ivar max_txn_ops: as etcd's flag of that name.
    :ivar max_request_bytes: as etcd's flag of that name.
    :ivar max_sort_bytes: the memory for sorting by fields that have no index.
    """

    namespace: str
    timeout: float
    follow_members: bool
    ca_cert: Path | None
    cert_cert: Path | None
    cert_key: Path | None
    user: str | None
    password: str | None
    keys: Sequence[str | bytes]
    max_txn_ops: int
    max_request_bytes: int
    max_sort_bytes: int


def connect(
    endpoints: str | Sequence[str], **options: Unpack[Options]
) -> Database[Blocking]:
    """
    Connect to etcd, and return a database whose operations block.

    Nothing is sent to etcd until the first operation.

    :param endpoints: members of one cluster, as ``host:port`` or URLs.
    """
    return open_database(endpoints, options, Blocking(), Random())


def connect_twisted(
    reactor: IReactorFromThreads,
    endpoints: str | Sequence[str],
    **options: Unpack[Options],
) -> Database[Twisted]:
    """Connect to etcd like `connect`, but with operations that return Deferreds."""
    from txaio import tx  # noqa: PLC0415 - other programs need not load Twisted

    if not hasattr(reactor, "callFromThread"):
        raise UsageError("connect_twisted() takes the reactor first, then endpoints")
    runtime = Twisted(tx.with_config(reactor), reactor.callFromThread)
    return open_database(endpoints, options, runtime, Random())


def connect_asyncio(
    endpoints: str | Sequence[str], **options: Unpack[Options]
) -> Database[Async]:
    """
    Connect to etcd like `connect`, but with operations that return asyncio futures.

    The futures belong to the event loop that is running.
    """
    from txaio import aio  # noqa: PLC0415 - likewise

    loop = _running_loop()
    if loop is None:
        raise UsageError(
            "no event loop is running: call connect_asyncio() in a coroutine"
        )
    runtime = _Asyncio(aio.with_config(loop), loop.call_soon_threadsafe, loop)
    return open_database(endpoints, options, runtime, Random())


def open_database(
    endpoints: str | Sequence[str], options: Options, runtime: Runtime, random: Random
) -> Database[Any]:
    """Check the options, and create a database that waits with the given runtime."""
    known = fields_dict(Settings)
    if unknown := options.keys() - known.keys():
        raise UsageError(f"there is no option {min(unknown)!r}: use {', '.join(known)}")
    settings = Settings(**options).with_absolute_paths()
    prepare_green_threads()
    connection = Connection(parse_endpoints(endpoints, settings), settings)
    return Database(Client(connection, runtime, random))


@frozen
class _Asyncio(Async):
    """
    Runs e2db's operations on an asyncio event loop. It refuses an operation if that
    loop is closed, or is not the caller's, since the operation would never run.
    """

    _loop: asyncio.AbstractEventLoop

    def run(self, coroutine: Coroutine[Any, Any, Any]) -> object:
        self._check_loop(coroutine)
        return Async.run(self, coroutine)

    def run_with_undo[R](
        self, coroutine: Coroutine[Any, Any, R], undo: Callable[[R], None]
    ) -> object:
        self._check_loop(coroutine)
        task = _TaskWithUndo(coroutine, loop=self._loop)
        task.undo = undo
        return task

    def _check_loop(self, coroutine: Coroutine[Any, Any, Any]) -> None:
        expected = self._loop if self._loop.is_running() else None
        if self._loop.is_closed() or _running_loop() is not expected:
            coroutine.close()
            raise UsageError(
                "this connection belongs to another event loop or thread:"
                " connect where you use it"
            )


class _TaskWithUndo[R](asyncio.Task[R]):
    """
    A task that undoes its work if its waiter is cancelled before getting the result.
    The task then counts as cancelled.

    Asyncio wakes the waiter one turn of the loop after the end of a task. A timeout in
    between cancels only the waiter. Twisted has no such gap.
    """

    undo: Callable[[R], None]
    _is_undone = False

    def __await__(self) -> Generator[Any, None, R]:
        try:
            yield from super().__await__()
        except asyncio.CancelledError:
            if self.done() and not self.cancelled() and self.exception() is None:
                self.undo(self.result())
                self._is_undone = True
            raise
        return self.result()

    def cancelled(self) -> bool:
        return self._is_undone or super().cancelled()

    def result(self) -> R:
        if self._is_undone:
            raise asyncio.CancelledError
        return super().result()

    def exception(self) -> BaseException | None:
        if self._is_undone:
            raise asyncio.CancelledError
        return super().exception()


def _running_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None
