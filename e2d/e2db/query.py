"""The public interface for querying tables."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Sequence
from typing import Generic, NoReturn

from attrs import frozen

from e2d.e2db.errors import Error, MultipleFound, NotFound, UsageError
from e2d.e2db.kv.scopes import Autocommit, Scope, outside_transaction
from e2d.e2db.kv.settings import check_count
from e2d.e2db.models.model import Field
from e2d.e2db.models.results import also_dataclass
from e2d.e2db.models.values import Value
from e2d.e2db.operations import InScope, Mode, Row, flatten, next_batch, operation
from e2d.e2db.queries.conditions import All, Column, Condition, Order
from e2d.e2db.queries.planning import Plan, explain
from e2d.e2db.queries.selection import Batch, Clauses, Selection
from e2d.e2db.tables.rows import Rows, in_batches, with_rows
from e2d.e2db.tables.state import TableState
from e2d.e2db.watch import Watch


@also_dataclass
@frozen
class Page[Row]:
    """
    One page of the rows of a query.

    :param cursor: for the next page; None on the last.
    """

    rows: list[Row]
    cursor: str | None


class Selectable(InScope[Mode], Generic[Row, Mode]):  # noqa: UP046 - see Mode
    """
    The base of tables and queries, which selects rows. Each read is at one revision.

    A loop over it holds only a page of rows in memory.
    """

    def __init__(self, scope: Scope, state: TableState, clauses: Clauses) -> None:
        super().__init__(scope)
        self._state = state
        self._clauses = clauses

    def where(self, *conditions: Condition) -> Query[Row, Mode]:
        """The rows for which all conditions hold."""
        condition = All.of(self._clauses.condition, *conditions)
        self._check_own(condition.fields())
        return self._with(self._clauses._replace(condition=condition))

    def order_by(self, *columns: Column | Order) -> Query[Row, Mode]:
        """Sort the rows by columns. Otherwise they come in the order of the index."""
        order = [
            column.asc() if isinstance(column, Column) else column for column in columns
        ]
        if not all(isinstance(term, Order) for term in order):
            raise UsageError(
                "order_by() needs columns, as in users.age or users.age.desc()"
            )
        self._check_own([term.field for term in order])
        return self._with(self._clauses._replace(order=(*self._clauses.order, *order)))

    def limit(self, count: int) -> Query[Row, Mode]:
        """Limit the query to the first ``count`` rows that match."""
        return self._with(self._clauses._replace(limit=check_count("limit", count, 0)))

    def offset(self, count: int) -> Query[Row, Mode]:
        """Skip the first ``count`` rows that match. They are still read from etcd."""
        return self._with(
            self._clauses._replace(offset=check_count("offset", count, 0))
        )

    @operation
    async def all(self) -> list[Row]:
        """Read all selected rows into a list."""
        return await self._list(self._clauses)

    @operation
    async def first(self) -> Row | None:
        """Read the first selected row; None if there is none."""
        return next(iter(await self._at_most(1)), None)

    @operation
    async def one(self) -> Row:
        """
        Read the one row that the query selects. Raises `NotFound` if there is none, and
        `MultipleFound` if there are several.
        """
        found = await self._at_most(2)
        if not found:
            raise NotFound(f"no row of table {self._state.keys.name} matches")
        if len(found) > 1:
            raise MultipleFound(
                f"several rows of table {self._state.keys.name} match: use first() or"
                " all()"
            )
        return found[0]

    @operation
    async def exists(self) -> bool:
        """Whether the table or query selects any row."""
        limit = 0 if self._clauses.limit == 0 else 1
        clauses = self._clauses._replace(order=(), limit=limit)
        return await with_rows(
            self._scope, self._state, lambda rows: Selection(rows, clauses).exists()
        )

    @operation
    async def count(self) -> int:
        """Count the rows that the table or query selects."""
        clauses = self._clauses._replace(order=())
        return await with_rows(
            self._scope, self._state, lambda rows: Selection(rows, clauses).count()
        )

    @operation
    async def page(self, size: int, after: str | None = None) -> Page[Row]:
        """
        The first rows, or those after a cursor. Each page is read at its own revision.

        :param after: the cursor of the page before, which any process may use.
        """
        self._check_unlimited("page()")
        clauses = self._clauses._replace(limit=check_count("size", size, 1) + 1)

        async def read(rows: Rows) -> Page[Row]:
            if after is not None:
                await rows.check_generation()  # the cursor may be of a newer one
            selection = Selection(rows, clauses)
            found = [pair async for pair in flatten(selection.batches(after))]
            has_more = len(found) > size
            cursor = selection.cursor_after(*found[size - 1]) if has_more else None
            return Page([row for _, row in found[:size]], cursor)

        return await with_rows(self._scope, self._state, read)

    @operation
    async def explain(self) -> Plan:
        """Describe how the query would find its rows, without running it."""
        return explain(
            await self._state.layout(), self._clauses.condition, self._clauses.order
        )

    def watch(self, *, after: int | None = None) -> Watch[Row, Mode]:
        """
        Make a watch that reports changes of the selected rows, from the start of its
        ``with`` block on.

        :param after: the ``revision`` of an earlier watch, to go on from there; or 0,
            to get all present rows first.
        """
        self._check_unlimited("watch()")
        scope = outside_transaction(self._scope, "watch()")
        return Watch(scope, self._state, self._clauses.condition, after)

    def __bool__(self) -> NoReturn:
        raise UsageError(
            "a table or a query has no truth value: use exists() or count()"
        )

    def __contains__(self, _item: object) -> NoReturn:
        raise UsageError(
            '"in" does not work on a table or a query: use get() or exists()'
        )

    def __iter__(self) -> Iterator[Row]:
        return (row for _, row in self._iterate(self._batches()))

    def __aiter__(self) -> AsyncIterator[Row]:
        return (row async for _, row in flatten(self._batches()))

    def _with(self, clauses: Clauses) -> Query[Row, Mode]:
        return Query(self._scope, self._state, clauses)

    def _check_own(self, fields: Sequence[Field]) -> None:
        for field in fields:
            own = self._state.model.fields.get(field.name)
            if own is not field and own != field:
                raise UsageError(
                    f"{field.label} is a column of another table: use those of table"
                    f" {self._state.keys.name}"
                )

    def _check_unlimited(self, what: str) -> None:
        if self._clauses.limit is not None or self._clauses.offset:
            raise UsageError(
                f"{what} does not support limit() and offset(): leave them out"
            )

    async def _at_most(self, count: int) -> list[Row]:
        limit = self._clauses.limit
        return await self._list(
            self._clauses._replace(limit=count if limit is None else min(count, limit))
        )

    async def _list(self, clauses: Clauses) -> list[Row]:
        return await with_rows(
            self._scope, self._state, lambda rows: Selection(rows, clauses).all()
        )

    async def _batches(self) -> AsyncIterator[Batch]:
        """
        Yield the rows that match the query, in batches.

        Only the read of the first batch can be retried, since the caller has not
        received any rows at that point.
        """

        async def begin(rows: Rows) -> tuple[AsyncIterator[Batch], Batch | None]:
            batches = Selection(rows, self._clauses).batches()
            return batches, await next_batch(batches)

        batches, first = await with_rows(self._scope, self._state, begin)
        if first is not None:
            yield first
            async for batch in batches:
                yield batch


class Query(Selectable[Row, Mode]):
    """A selection of a table's rows. Refining it returns a new query."""

    @operation
    async def delete(self) -> int:
        """
        Delete the rows that match the query, and return their number.

        In a transaction, a call that fails deletes nothing. Outside, there may be any
        number of rows. They are deleted in batches, each row only if it still matches.
        A note on an error says how far it came.
        """
        if isinstance(self._scope, Autocommit):
            return await self._delete_in_batches()
        return await self._scope.run_as_one(
            lambda scope: with_rows(scope, self._state, self._delete_all)
        )

    async def _delete_all(self, rows: Rows) -> int:
        deleted = 0
        async for entry, row in flatten(Selection(rows, self._clauses).batches()):
            rows.delete(entry, row)
            deleted += 1
        return deleted

    async def _delete_in_batches(self) -> int:
        model = self._state.model
        deleted = 0

        async def delete_batch(keys: Sequence[Value]) -> None:
            nonlocal deleted
            deleted += await with_rows(
                self._scope, self._state, lambda rows: self._delete_matching(rows, keys)
            )

        try:
            async for batch in self._batches():
                keys = (model.primary.value_in(row) for _, row in batch)
                await in_batches(self._state, keys, delete_batch)
        except Error as error:
            error.add_note(f"at least {deleted} rows were deleted")
            raise
        return deleted

    async def _delete_matching(self, rows: Rows, keys: Sequence[Value]) -> int:
        found = await rows.stm.peek([rows.layout.row_key(key) for key in keys])
        stored = [
            (entry, rows.layout.decode(entry)) for entry in found if entry is not None
        ]
        if not stored:
            await rows.check_generation()
        matching = [pair for pair in stored if self._clauses.condition.matches(pair[1])]
        for entry, row in matching:
            rows.delete(entry, row)
        return len(matching)
