"""The changes of a table's rows, as they happen."""

from __future__ import annotations

import math
import threading
import weakref
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from itertools import groupby
from typing import Generic

from attrs import frozen

from e2d.e2db.errors import (
    Compacted,
    Conflict,
    CorruptData,
    Error,
    Unavailable,
    UsageError,
)
from e2d.e2db.kv.events import EventStream
from e2d.e2db.kv.scopes import Autocommit
from e2d.e2db.kv.settings import check_count, check_timeout
from e2d.e2db.kv.stm import Entry
from e2d.e2db.kv.threads import refuse_at_exit
from e2d.e2db.models.layout import Layout
from e2d.e2db.models.results import also_dataclass
from e2d.e2db.operations import (
    Block,
    Mode,
    Row,
    flatten,
    next_batch,
    operation_with_undo,
)
from e2d.e2db.queries.conditions import All
from e2d.e2db.queries.selection import Batch, Clauses, Selection
from e2d.e2db.tables.rows import Rows, with_rows
from e2d.e2db.tables.state import TableState
from e2d.rpc.methods import Reply


@also_dataclass
@frozen
class Inserted[Row]:
    """The watch event for a row that is new, or has begun to match the query."""

    row: Row
    revision: int


@also_dataclass
@frozen
class Updated[Row]:
    """The watch event for a row that was written again."""

    row: Row
    old: Row
    revision: int


@also_dataclass
@frozen
class Deleted[Row]:
    """
    A row was deleted, has expired, or no longer matches. ``row`` is its old value.
    """

    row: Row
    revision: int


@also_dataclass
@frozen
class Reset:
    """
    A watch starts over, so its reader must forget all rows. An `Inserted` follows for
    each row that exists at this revision.
    """

    revision: int


type Change[Row] = Inserted[Row] | Updated[Row] | Deleted[Row] | Reset


class Watch(Block[Mode], Generic[Row, Mode]):  # noqa: UP046 - see Mode
    """
    Delivers the changes of rows to one reader, in order and each once. It waits while
    etcd is unreachable.

    :ivar revision: all changes up to this revision were delivered; 0 while the rows
        after a `Reset` are being delivered.
    """

    def __init__(
        self, scope: Autocommit, state: TableState, condition: All, after: int | None
    ) -> None:
        super().__init__(scope.client)
        self._scope = scope
        self._state = state
        self._condition = condition
        self.revision = 0 if after is None else check_count("after", after, 0)
        self._received = after
        self._restores = scope.client.restores.count
        self._changes: deque[Change[Row]] = deque()
        self._layout: Layout | None = None
        self._stream: EventStream | None = None
        self._listing: AsyncIterator[Batch] | None = None
        self._close_stream: Callable[[], object] = lambda: None
        self._reading = threading.Lock()
        self._closed = False

    def _put_back(self, change: Change[Row] | None) -> None:
        if change is not None:
            self._changes.appendleft(change)
            self.revision = self._delivered_revision()

    @operation_with_undo(_put_back)
    async def next(self, timeout: float | None = None) -> Change[Row] | None:
        """
        Wait for a change. Return None after the timeout, or if the watch is closed.
        """
        return await self._next(check_timeout(timeout))

    def close(self) -> None:
        """End the watch, and any loop over it. Any thread may call this."""
        self._closed = True
        self._close_stream()

    def __iter__(self) -> Iterator[Change[Row]]:
        return self._iterate(self._batches())

    def __aiter__(self) -> AsyncIterator[Change[Row]]:
        return flatten(self._batches())

    async def _enter(self) -> None:
        if self._received is None:
            rows = await self._present_rows()
            self._layout = rows.layout
            self.revision = self._received = rows.stm.revision
            self._restores = rows.stm.restores

    async def _exit(self, _error: BaseException | None) -> None:
        self.close()

    async def _batches(self) -> AsyncIterator[Sequence[Change[Row]]]:
        while (change := await self._next(math.inf)) is not None:
            yield [change]

    async def _next(self, seconds: float) -> Change[Row] | None:
        if self._reading.locked():
            raise UsageError(
                "this watch already has a reader: make a watch for each reader"
            )
        with self._reading:
            return await self._take(self._client.runtime.now() + seconds)

    async def _take(self, deadline: float) -> Change[Row] | None:
        await self._enter()
        while not self._changes and not self._is_closed():
            has_more = await self._fill(deadline)
            if not has_more and self._client.runtime.now() >= deadline:
                break
        if self._is_closed():
            return None
        change = self._changes.popleft() if self._changes else None
        self.revision = self._delivered_revision()
        return change

    def _delivered_revision(self) -> int:
        if self._listing is not None:
            return 0
        return self._changes[0].revision - 1 if self._changes else self._received or 0

    def _is_closed(self) -> bool:
        return self._closed or self._client.connection.closed.is_set

    async def _fill(self, deadline: float) -> bool:
        """Take a step towards more changes. Return whether another is due at once."""
        refuse_at_exit()
        stream = self._stream
        try:
            if self._listing is not None:
                await self._continue_listing(self._listing)
            elif stream is None:
                await self._start()
            elif stream.revision != self._received:  # a signal's exception lost events
                self._start_again(self._received or 0)
            else:
                await self._receive(stream, deadline)
                return False
        except Unavailable:
            return False  # it has tried for a whole timeout already
        except Conflict:
            self._start_again(0)
            return stream is not None
        except Error:
            self._start_again(self._received or 0)
            # Earlier changes come first. The new stream meets the error again.
            if not self._changes and not self._is_closed():
                raise
        return True

    def _start_again(self, after: int) -> None:
        self._stream = None
        self._listing = None
        self._received = after
        self._close_stream()

    async def _start(self) -> None:
        """
        Open the event stream. List all rows first, unless the watch can resume from a
        known revision.
        """
        if self._layout is None or not self._received:
            rows = await self._present_rows()
            self._layout = rows.layout
            if self._received is None or self._received < rows.layout.revision:
                revision = rows.stm.revision
                self._restores = rows.stm.restores
                self._changes.append(Reset(revision))
                self._listing = Selection(rows, Clauses(self._condition)).batches()
                self._received = revision
        keys = (self._state.keys.rows, self._state.keys.schema + b"\0")
        self._stream = EventStream(self._client, keys, self._received, self._restores)
        # The stream's thread would outlast a loop that is cancelled outside a block.
        self._close_stream = finalizer = weakref.finalize(self, self._stream.close)
        finalizer.atexit = False

    async def _present_rows(self) -> Rows:
        """
        Open the table with its current schema, which may be newer than the cached one.
        """

        async def checked(rows: Rows) -> Rows:
            await rows.check_generation()
            return rows

        return await with_rows(self._scope, self._state, checked)

    async def _continue_listing(self, listing: AsyncIterator[Batch]) -> None:
        try:
            batch = await next_batch(listing)
            revision = self._received or 0
            self._changes.extend(Inserted(row, revision) for _, row in batch or ())
        except BaseException:
            self._start_again(0)  # a generator that has raised can't go on
            raise
        if batch is None:
            self._listing = None

    async def _receive(self, stream: EventStream, deadline: float) -> None:
        """
        Receive etcd's watch events, and turn them into changes of rows, a whole
        revision at a time.
        """
        for revision, group in groupby(
            await stream.next(deadline), lambda event: event.kv.mod_revision
        ):
            events = list(group)
            schema = next(
                (
                    event.kv
                    for event in events
                    if event.kv.key == self._state.keys.schema
                ),
                None,
            )
            if schema is None:
                # Unlike extend(), this lets no signal in before the revision is noted.
                self._changes += list(filter(None, map(self._change, events)))
            elif schema.version == 0:
                raise self._state.dropped()
            else:
                self._layout = self._state.layout_of(schema)  # only a new key passes
            self._received = revision

    def _change(self, event: Reply) -> Change[Row] | None:
        assert self._layout is not None
        if not event.kv.key.startswith(self._layout.rows):
            return None
        if event.kv.version != 1 and not event.prev_kv.key:
            raise Compacted("the value before a change was compacted")
        old = self._matching(event.prev_kv)
        new = self._matching(event.kv)
        revision = event.kv.mod_revision
        if old is None:
            return None if new is None else Inserted(new, revision)
        return Deleted(old, revision) if new is None else Updated(new, old, revision)

    def _matching(self, entry: Entry) -> Row | None:
        assert self._layout is not None
        try:
            row: Row | None = self._layout.decode(entry) if entry.value else None
        except CorruptData as error:
            # History can't be mended. A listing raises this only if the row is there.
            raise Conflict(str(error)) from error
        return row if row is not None and self._condition.matches(row) else None
