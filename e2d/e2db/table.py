"""The public interface for reading and writing the rows of a table."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Mapping, Sequence
from typing import Any

from e2d.e2db.coordination.leases import Lease, check_ttl
from e2d.e2db.errors import Error, UsageError
from e2d.e2db.kv.ranges import prefixed
from e2d.e2db.kv.scopes import Explicit, Scope, outside_transaction
from e2d.e2db.models.values import Json, Value
from e2d.e2db.operations import Mode, Row, operation
from e2d.e2db.queries.conditions import Column, Condition, column_attribute
from e2d.e2db.queries.selection import Clauses
from e2d.e2db.query import Selectable
from e2d.e2db.tables import migration
from e2d.e2db.tables.rows import Rows, in_batches, with_rows
from e2d.e2db.tables.state import TableState


class Table(Selectable[Row, Mode]):
    """
    The rows of one model. Its columns are ``table.age``, or ``table["age"]``.

    No operation changes an object that it is given.
    """

    def __init__(self, scope: Scope, state: TableState) -> None:
        super().__init__(scope, state, Clauses())

    def __repr__(self) -> str:
        return f"<Table {self._state.keys.name}>"

    def __getitem__(self, name: str) -> Column:
        return Column(self._state.model, name)

    def __getattr__(self, name: str) -> Column:
        if name.startswith("_"):
            raise AttributeError(name)
        return column_attribute(self._state.model, name)

    @operation
    async def get(self, key: object) -> Row | None:
        """The row with a primary key, if there is one."""
        key = self._state.model.key_of(key)
        found = await with_rows(self._scope, self._state, lambda rows: rows.get(key))
        return None if found is None else found.row

    @operation
    async def insert(
        self, row: Row, *, ttl: float | None = None, lease: Lease[Any] | None = None
    ) -> Row:
        """
        Add a row, and return it with its primary key.

        :param ttl: seconds after which the row vanishes.
        :param lease: with which the row vanishes.
        :raises e2d.e2db.UniqueViolation: its key or a unique value is taken.
        """
        data = self._state.model.dump(row)
        lease_id = await self._lease_id(ttl, lease)
        return (await self._insert(self._scope, [data], lease_id))[0]

    @operation
    async def insert_many(self, rows: Iterable[Row]) -> int:
        """
        Add any number of rows, and return that number.

        In a transaction, a call that fails adds nothing. Outside, the rows go in
        batches. After an error the earlier batches stay, and a note on the error says
        how many rows they had.
        """
        dumped = map(self._state.model.dump, rows)
        if isinstance(self._scope, Explicit):
            data = list(dumped)  # before our turn: the iterable may use the transaction
            await self._scope.run_as_one(lambda scope: self._insert(scope, data, 0))
            return len(data)
        inserted = 0

        async def insert(batch: Sequence[Mapping[str, Json]]) -> None:
            nonlocal inserted
            inserted += len(await self._insert(self._scope, batch, 0))

        try:
            await in_batches(self._state, dumped, insert)
        except Error as error:
            error.add_note(f"the first {inserted} rows were inserted")
            raise
        return inserted

    @operation
    async def update(self, row_or_key: object, /, **changes: object) -> Row:
        """
        Set some fields of the stored row, and return it. The others stay as stored.

        :param changes: for each field a value, or a function of its stored value, which
            is called again after a conflict.
        :raises e2d.e2db.NotFound: there is no such row.
        """
        model = self._state.model
        if not changes:
            raise UsageError(
                "update() needs fields, as in update(row, age=42); save(row) writes"
                " them all"
            )
        for name in changes:
            if "." in model.field(name).name:
                raise UsageError(
                    f"{model.name}.{name} is nested: update the outer field"
                )
        return await self._update(model.key_of(row_or_key), changes, None)

    @operation
    async def save(
        self, row: Row, *, ttl: float | None = None, lease: Lease[Any] | None = None
    ) -> Row:
        """
        Insert a row, or replace all fields of the one with its primary key.

        Without ``ttl`` and ``lease``, a row that is replaced expires as before.
        """
        model = self._state.model
        data = model.dump(row)
        key = model.key_of(row)
        lease_id = await self._lease_id(ttl, lease)

        async def save(rows: Rows) -> Value:
            old = (
                None
                if model.primary.auto and not key
                else await rows.get_to_change(key)
            )
            if old is None:
                return await rows.insert(data, lease_id)
            return await rows.put(
                old.row, rows.layout.encode(data), lease_id or old.entry.lease
            )

        saved: Row = await with_rows(self._scope, self._state, save, self._name_of(key))
        return saved

    @operation
    async def expire(self, row_or_key: object, ttl: float | None) -> Row:
        """Let a row vanish some seconds from now, or never if that is None."""
        key = self._state.model.key_of(row_or_key)
        return await self._update(key, {}, await self._lease_id(ttl, None))

    @operation
    async def delete(self, row_or_key: object) -> bool:
        """Delete a row, and say whether there was one."""
        if isinstance(row_or_key, Condition):
            raise UsageError("delete() takes a row or a key: write where(...).delete()")
        key = self._state.model.key_of(row_or_key)
        return await with_rows(
            self._scope,
            self._state,
            lambda rows: rows.delete_by_key(key),
            self._name_of(key),
        )

    @operation
    async def clear(self) -> None:
        """Delete all rows at once. Their automatic keys are not given out again."""

        async def clear(rows: Rows) -> None:
            rows.stm.cleared += map(
                prefixed, (rows.layout.keys.rows, rows.layout.keys.indexes)
            )

        await with_rows(outside_transaction(self._scope, "clear()"), self._state, clear)

    @operation
    async def drop(self) -> None:
        """Delete the table with its rows and its schema."""

        async def drop(rows: Rows) -> None:
            rows.stm.cleared.append(prefixed(rows.layout.keys.prefix))

        await with_rows(outside_transaction(self._scope, "drop()"), self._state, drop)

    @operation
    async def rotate_key(self) -> bool:
        """
        Re-encrypt all rows with the first of the connection's encryption keys. Return
        False if there was no need.
        """
        return await migration.rotate_key(
            outside_transaction(self._scope, "rotate_key()"), self._state
        )

    def _name_of(self, key: Value) -> Hashable:
        return (self._state.keys.rows, self._state.model.primary.encode(key))

    async def _insert(
        self, scope: Scope, batch: Sequence[Mapping[str, Json]], lease: int
    ) -> list[Row]:
        async def insert(rows: Rows) -> list[Row]:
            return [await rows.insert(data, lease) for data in batch]

        state = self._state
        return await with_rows(
            scope,
            state,
            insert,
            state.keys.last_id if state.model.primary.auto else None,
        )

    async def _update(
        self, key: Value, changes: Mapping[str, object], lease: int | None
    ) -> Row:
        updated: Row = await with_rows(
            self._scope,
            self._state,
            lambda rows: rows.update(key, changes, lease),
            self._name_of(key),
        )
        return updated

    async def _lease_id(self, ttl: float | None, lease: Lease[Any] | None) -> int:
        if lease is None:
            return 0 if ttl is None else await self._client.grant(check_ttl(ttl))
        if ttl is not None or not isinstance(lease, Lease):
            raise UsageError("give either ttl in seconds, or a lease of db.lease()")
        return lease.id
