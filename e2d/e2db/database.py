"""A namespace in etcd, and transactions over its tables."""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, TypedDict, Unpack, overload

from e2d.e2db.coordination.counters import Counter
from e2d.e2db.coordination.leases import DEFAULT_TTL_SECONDS, Lease
from e2d.e2db.coordination.locks import Election, Lock
from e2d.e2db.errors import UsageError
from e2d.e2db.kv.client import Client
from e2d.e2db.kv.commits import Committer
from e2d.e2db.kv.runtime import Async, Blocking, Twisted
from e2d.e2db.kv.scopes import Autocommit, Explicit
from e2d.e2db.kv.settings import key_segment
from e2d.e2db.kv.stm import STM, Expectation
from e2d.e2db.models.encryption import parse_keys
from e2d.e2db.models.layout import TableKeys
from e2d.e2db.operations import Block, Mode, Row, operation
from e2d.e2db.original.format import OriginalTable
from e2d.e2db.original.reader import OriginalRows
from e2d.e2db.table import Table
from e2d.e2db.tables.catalog import Catalog
from e2d.e2db.tables.migration import Migration, check_migrations, drop, migrate

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred


class TableOptions(TypedDict, total=False):
    """
    The keyword arguments of `Database.table`.

    :ivar name: of the table, if that is not the name of the class.
    :ivar version: of the model, from 1. Raise it with each change of the fields.
    :ivar migrations: for a version, the function that brings a row to it.
    :ivar encrypted: whether rows are encrypted as a whole. A migration decrypts them
        only if False is given.
    """

    name: str
    version: int
    migrations: Mapping[int, Migration]
    encrypted: bool


class Transaction(Block[Mode]):
    """
    A transaction: its reads see one revision, and its writes are applied together at
    the end or not at all.

    It sees its own writes. If anything that it has read has changed by the end, it
    raises `e2d.e2db.Conflict`, unless it has written nothing.
    """

    def __init__(
        self,
        committer: Committer,
        catalog: Catalog,
        scope: Explicit,
        fences: Sequence[Expectation],
    ) -> None:
        super().__init__(committer.client)
        self._committer = committer
        self._catalog = catalog
        self._scope = scope
        self._fences = fences

    def table(self, model: type[Row] | Table[Row, Any]) -> Table[Row, Mode]:
        """
        Return a table whose operations are part of this transaction.

        :param model: an open table, or the class that it is named after.
        """
        state = (
            model._state  # noqa: SLF001 - a public name would hide a column
            if isinstance(model, Table)
            else self._catalog.find(model)
        )
        if state.client is not self._client:
            raise UsageError(
                f"table {state.keys.name} belongs to another connection: open it on "
                "this one"
            )
        return Table(self._scope, state)

    def counter(self, name: str) -> Counter[Mode]:
        """A counter whose operations are part of this transaction."""
        return Counter(self._scope, name)

    async def _enter(self) -> None:
        if self._scope.stm is not None:
            raise UsageError(
                "this transaction is already open: get a new one from db.transaction()"
            )
        self._scope.stm = STM(self._committer)
        self._scope.stm.expect(*self._fences)

    async def _exit(self, error: BaseException | None) -> None:
        if error is None:
            await self._scope.end().commit()
        else:
            self._scope.stm = None


class Database(Block[Mode]):
    """A connection to one e2db namespace. Threads may share a blocking connection."""

    def __init__(self, client: Client) -> None:
        super().__init__(client)
        self._scope = Autocommit(Committer(client))
        self._catalog = Catalog(client, parse_keys(client.settings.keys))

    def __repr__(self) -> str:
        return (
            f"<Database {self._client.settings.namespace} at {self._client.connection}>"
        )

    @overload
    def table(
        self: Database[Blocking], model: type[Row], **options: Unpack[TableOptions]
    ) -> Table[Row, Blocking]: ...

    @overload
    def table(
        self: Database[Twisted], model: type[Row], **options: Unpack[TableOptions]
    ) -> Deferred[Table[Row, Twisted]]: ...

    @overload
    def table(
        self: Database[Async], model: type[Row], **options: Unpack[TableOptions]
    ) -> Awaitable[Table[Row, Async]]: ...

    def table(self, model: type[Row], **options: Unpack[TableOptions]) -> object:
        """
        Open the table of a model. Create or migrate it if need be.

        :raises e2d.e2db.SchemaError: the table is newer, or has other fields.
        """
        return self._run(self._table(model, **options))

    @operation
    async def drop_table(self, name: str) -> None:
        """Delete a table, if there is one. That needs neither its model nor its key."""
        await drop(self._scope, TableKeys(self._client.prefix, name))

    def transaction(self, *locks: Lock[Any]) -> Transaction[Mode]:
        """
        A transaction for a ``with`` block. An exception in the block discards it.

        :param locks: the commit succeeds only if these are still held. The same goes
            for the locks of enclosing ``with`` blocks.
        """
        return Transaction(
            self._scope.committer, self._catalog, Explicit(self._client), _fences(locks)
        )

    @overload
    def transact[R](
        self: Database[Blocking],
        function: Callable[[Transaction[Blocking]], R],
        *locks: Lock[Blocking],
    ) -> R: ...

    @overload
    def transact[R](
        self: Database[Twisted],
        function: Callable[[Transaction[Twisted]], Awaitable[R]],
        *locks: Lock[Async],
    ) -> Deferred[R]: ...

    @overload
    def transact[R](
        self: Database[Async],
        function: Callable[[Transaction[Async]], Awaitable[R]],
        *locks: Lock[Async],
    ) -> Awaitable[R]: ...

    def transact(
        self, function: Callable[[Transaction[Any]], object], *locks: Lock[Any]
    ) -> object:
        """
        Call a function with a transaction, commit, and return the function's result.

        After a conflict it is called again, so it should have no other effects.
        """
        if not callable(function):
            raise UsageError("transact() takes a function first, and then any locks")

        async def attempt(stm: STM) -> object:
            stm.expect(*_fences(locks))
            scope = Explicit(self._client, stm)
            try:
                result = function(
                    Transaction(self._scope.committer, self._catalog, scope, ())
                )
                result = await result if inspect.isawaitable(result) else result
                if inspect.isgenerator(result) or inspect.isasyncgen(result):
                    raise UsageError(
                        "transact() got a generator: give it a function without yield"
                    )
                scope.end()
            finally:
                scope.stm = None
            return result

        return self._run(self._scope.run(attempt))

    def lock(
        self,
        name: str,
        *,
        timeout: float | None = None,
        ttl: float = DEFAULT_TTL_SECONDS,
    ) -> Lock[Mode]:
        """
        Make a distributed lock with the given name, to be held in a ``with`` block.

        :param timeout: seconds to wait for it; None for ever, 0 not at all.
        :param ttl: seconds after which it is free, if this process dies or is cut off.
        """
        prefix = b"%slocks/%s/" % (self._client.prefix, key_segment("lock", name))
        return Lock(
            self._client, f"the lock {name!r}", prefix, timeout=timeout, ttl=ttl
        )

    def lease(self, ttl: float = DEFAULT_TTL_SECONDS) -> Lease[Mode]:
        """
        Make an etcd lease for a ``with`` block. Rows that are attached to the lease
        vanish when it ends.

        :param ttl: seconds after which it ends, if this process dies or is cut off.
        """
        return Lease(self._client, ttl)

    def election(self, name: str) -> Election[Mode]:
        """The leader election with the given name."""
        return Election(self._client, name)

    def counter(self, name: str) -> Counter[Mode]:
        """The shared counter in etcd that has the given name."""
        return Counter(self._scope, name)

    def read_original(
        self,
        name: str,
        *,
        namespace: str,
        table_secret: str | bytes | None = None,
        field_secret: str | bytes | None = None,
    ) -> OriginalRows[Mode]:
        """
        The rows of a table that a program wrote with the original Go e2db.

        :param name: the name of the table's structure in Go.
        :param namespace: the program's ``Config.Namespace``, which may be empty.
        :param table_secret: what the program gave to ``WithEncryption``.
        :param field_secret: the program's ``Config.SecretKey``.
        """
        for_table, for_fields = (
            secret.encode() if isinstance(secret, str) else secret
            for secret in (table_secret, field_secret)
        )
        table = OriginalTable(
            namespace, name, table_secret=for_table, field_secret=for_fields
        )
        return OriginalRows(self._scope.committer, table)

    @operation
    async def close(self) -> None:
        """
        Release the connection's locks and leases, end its watches, and disconnect.
        Idempotent.
        """
        await self._client.close()

    async def _enter(self) -> None:
        self._client.connection.check_open()

    async def _exit(self, _error: BaseException | None) -> None:
        await self._client.close()

    async def _table(
        self,
        model: type[Row],
        *,
        name: str | None = None,
        version: int = 1,
        migrations: Mapping[int, Migration] | None = None,
        encrypted: bool | None = None,
    ) -> Table[Row, Mode]:
        check_migrations(version, migrations or {})
        state = self._catalog.declare(model, name, version, encrypted=bool(encrypted))
        await migrate(self._scope, state, migrations or {}, decrypt=encrypted is False)
        self._catalog.add(state)
        return Table(self._scope, state)


def _fences(locks: Sequence[Lock[Any]]) -> list[Expectation]:
    if not all(isinstance(lock, Lock) for lock in locks):
        raise UsageError(
            "a transaction takes only locks as arguments; a function goes first in"
            " transact()"
        )
    return [lock.expectation() for lock in locks]
