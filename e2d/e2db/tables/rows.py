"""
Reads and changes the rows of a table in a transaction, together with their indexes.

Note [Automatic keys]
---------------------
An insert raises the table's ``last-id`` on the condition that it is less than the new
key. The first attempt takes that number from the connection's last insert, and needs no
read. Such a writer would always be faster than one who has to read. So after several
conflicts a writer skips some numbers, more each time, and nobody starves.

Etcd can't compare its own revision, so an insert without a read may be what first meets
a restore. Its key may then be a lost one of another writer. The rows are deleted at
once and inserted again; see Note [Keys after a restore].
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Hashable, Iterator, Mapping, Sequence
from functools import partial
from itertools import batched
from typing import NamedTuple

from attrs import define

from e2d.e2db.errors import (
    CorruptData,
    Error,
    NotFound,
    Restored,
    TooLarge,
    UniqueViolation,
    UsageError,
)
from e2d.e2db.kv.commits import unchanged_since
from e2d.e2db.kv.ranges import prefixed, single
from e2d.e2db.kv.restores import Seen, era_of
from e2d.e2db.kv.scan import Scan
from e2d.e2db.kv.scopes import Explicit, Scope
from e2d.e2db.kv.stm import STM, Entry, Expectation
from e2d.e2db.models import ordering
from e2d.e2db.models.layout import MAX_COPIED_BYTES, EncodedRow, Layout
from e2d.e2db.models.model import Field
from e2d.e2db.models.values import Json, Value
from e2d.e2db.tables.numbering import carried_over, greatest_used, parse_last_id
from e2d.e2db.tables.state import TableState

_SPARE_OPERATIONS = 8
"""
The number of operations in an etcd transaction that a batch of rows may not use.

They are reserved for the table's schema and ``last-id`` keys, for locks, and for the
key that records whether the transaction was applied.
"""

_CONFLICTS_WITHOUT_GAP = 2
_MAX_GAP = 1000


class StoredRow(NamedTuple):
    """
    A decoded row, and the etcd entry that it was read from: its own or an index's.
    """

    entry: Entry
    row: Value


@define(eq=False)
class Rows:
    """
    Reads and writes a table's rows in one transaction, under one version of its schema.
    A change that fails leaves no trace.

    :param explicit: whether the application opened the transaction. If so, each change
        reads the keys that it depends on, and raises any error at once. Otherwise
        errors are found and raised at the commit.
    """

    stm: STM
    state: TableState
    layout: Layout
    explicit: bool = False
    _is_current: bool = False

    @classmethod
    async def open(cls, stm: STM, state: TableState, *, explicit: bool = False) -> Rows:
        """
        Open a table with its current schema, for use in the transaction ``stm``.

        :param explicit: whether the application began the transaction itself. A change
            then raises its errors at once, instead of at the commit.
        """
        rows = cls(stm, state, await state.layout(), explicit)
        stm.expect(*state.writable(rows.layout))
        if 0 < stm.revision < rows.layout.revision:
            # A table that was created since the first read was empty then.
            if await stm.peek([state.keys.schema]) != [None]:
                raise state.outdated()
            rows._is_current = True
        return rows

    async def check_generation(self) -> None:
        """
        Check that the schema with which the table was opened is the stored one at the
        transaction's revision. Raise a conflict if the table was dropped, or its schema
        has any other revision, as after a migration or a key rotation.

        Only a read that found nothing needs this: a replaced schema's rows are deleted.
        """
        if not self._is_current:
            (schema,) = await self.stm.peek([self.state.keys.schema])
            if schema is None or schema.mod_revision != self.layout.revision:
                raise self.state.outdated()
            self._is_current = True

    def depend_on(self, entry: Entry) -> None:
        """
        Make the commit depend on a row being unchanged. ``entry`` may be one of the
        row's index entries, which have the same revision.
        """
        if entry.mod_revision:
            key = self.layout.rows + self.layout.row_id(entry.key)
            self.stm.expect(Expectation(single(key), entry.mod_revision))

    async def get(self, key: Value) -> StoredRow | None:
        """Read the row with this primary key; None if there is none."""
        return await self._row_in(await self.stm.get(self.layout.row_key(key)))

    async def get_to_change(self, key: Value) -> StoredRow | None:
        """
        Read a row in order to change it; None if there is no such row.

        After etcd is restored from a backup, a new row may get the automatic key of a
        lost one. Such a row is refused, since the caller may mean the lost one.
        """
        entry = await self.stm.get(self.layout.row_key(key))
        if self.state.model.primary.auto and self.stm.restores:
            self._check_keys_grow()
            if entry is not None and self._may_be_another(key, entry):
                raise Restored(
                    f"etcd was restored, and row {key} of table {self.state.keys.name}"
                    " was inserted since, perhaps with the key of a lost row: connect"
                    " again, and read the row again"
                )
        return await self._row_in(entry)

    async def _row_in(self, entry: Entry | None) -> StoredRow | None:
        if entry is None:
            await self.check_generation()
            return None
        return StoredRow(entry, self.layout.decode(entry))

    async def insert(self, data: Mapping[str, Json], lease: int) -> Value:
        """
        Add a row to the table. An automatic primary key is assigned if it is 0 or None;
        see Note [Automatic keys].
        """
        primary = self.state.model.primary
        if not primary.auto:
            return await self.put(None, self.layout.encode(data), lease)
        stored, used = await self._last_id()
        number = data[primary.name] or used + 1 + self._gap()
        new = self.layout.encode({**data, primary.name: number})
        key = self.layout.rows + new.id
        restores = self.stm.client.restores
        if not data[primary.name]:
            self._check_keys_grow()
            # If a number that we chose is taken, that is no violation.
            self.stm.expect(Expectation(single(key), 0))
        await self.put(None, new, lease)
        is_old = restores.count and number < era_of(restores.seen.revision)
        if data[primary.name] and is_old:
            self.stm.on_commit.append(partial(restores.put_back.add, key))
        if number > stored:
            self._raise_last_id(stored, max(number, used))
        return new.row

    async def update(
        self, key: Value, changes: Mapping[str, Value], lease: int | None = None
    ) -> Value:
        """
        Set fields of a row, to values or by functions of their present values.

        :param lease: None keeps the row's, and 0 removes it.
        """
        model = self.state.model
        old = await self.get_to_change(key)
        if old is None:
            raise NotFound(
                f"table {self.state.keys.name} has no row with {model.primary.name}"
                f" {model.primary.show(key)}"
            )
        copy = self.layout.decode(old.entry)  # a function may change what it is given
        values = {name: getattr(copy, name) for name in model.record.fields}
        for name in [field for field in values if field in changes]:
            change = changes[name]
            value = change(values[name]) if callable(change) else change
            values[name] = model.record.convert(copy, name, value)
            object.__setattr__(copy, name, values[name])  # for later converters
        new = self.layout.encode(model.dump_fields(values))
        if new.id != self.layout.row_id(old.entry.key):
            raise UsageError(
                f"{model.primary.label} is the primary key: to change it, delete and"
                " insert in a transaction"
            )
        return await self.put(old.row, new, old.entry.lease if lease is None else lease)

    async def put(self, old_row: Value | None, new: EncodedRow, lease: int) -> Value:
        """
        Write a row and all its index entries, replacing ``old_row`` if it is given.
        """
        layout = self.layout
        before = {} if old_row is None else layout.index_prefixes(old_row)
        after = layout.index_prefixes(new.row)
        claimed = (
            {} if old_row is not None else {layout.model.primary: layout.rows + new.id}
        )
        claimed |= {
            field: prefix
            for field, prefix in after.items()
            if field.unique
            and prefix != before.get(field)
            and field.value_in(new.row) is not None
        }
        expectations = list(self._uniqueness(claimed, new.row))
        if self.explicit:
            await self._verify(expectations)
        else:
            self.stm.expect(*expectations)
        for prefix in before.values():
            self.stm.writes[prefix + new.id] = None
        copy = new.value if len(new.value) <= MAX_COPIED_BYTES else b""
        for prefix in after.values():
            self.stm.put(prefix + new.id, copy, lease)
        self.stm.put(layout.rows + new.id, new.value, lease)
        return new.row

    def delete(self, entry: Entry, row: Value) -> None:
        """
        Delete a table's row and its index entries in this transaction.

        :param entry: the etcd entry that the row was read from: its own or an index's.
        :param row: the decoded row.
        """
        self.depend_on(entry)
        row_id = self.layout.row_id(entry.key)
        for prefix in (self.layout.rows, *self.layout.index_prefixes(row).values()):
            self.stm.writes[prefix + row_id] = None

    async def delete_by_key(self, key: Value) -> bool:
        """Remove a row, even a damaged one, and say whether there was one."""
        try:
            found = await self.get_to_change(key)
        except CorruptData:
            await self._delete_unreadable(self.layout.row_key(key))
            return True
        if found is not None:
            self.delete(*found)
        return found is not None

    async def _delete_unreadable(self, key: bytes) -> None:
        """
        Delete a row that can't be decoded, searching all indexes for its entries.

        The commit's check of the row's revision covers these entries too.
        """
        found = [key]
        row_id = self.layout.row_id(key)
        scan = Scan(self.stm, [prefixed(self.layout.indexes)])
        while not scan.done:
            found += [
                entry.key
                for entry in await scan.next_page()
                if self.layout.row_id(entry.key) == row_id
            ]
        self.stm.writes |= dict.fromkeys(found)

    async def _verify(self, free: Sequence[Expectation]) -> None:
        """
        Check that the etcd keys for a row's unique values are unused.

        The table's schema must also still be current: the keys would look unused if the
        table had been dropped, or rewritten under other keys.
        """
        if free and not self._is_current:
            free = [self.state.is_current(self.layout), *free]
        await self.stm.verify(free)

    def _uniqueness(
        self, claimed: Mapping[Field, bytes], row: Value
    ) -> Iterator[Expectation]:
        """
        Yield conditions for the commit which ensure that no other row has this row's
        values in unique fields.

        A value that this transaction has freed needs no condition.

        :param claimed: for each unique field to check, the etcd key prefix of its new
            value.
        """
        for field, prefix in claimed.items():
            own = [
                entry
                for key, entry in self.stm.writes.items()
                if key.startswith(prefix)
            ]
            if any(own):
                raise UniqueViolation(
                    f"{field.name} {field.show(field.value_in(row))} occurs twice among"
                    " the rows to write, and must be unique in table"
                    f" {self.state.keys.name}",
                    field.name,
                )
            if not own:
                keys = single(prefix) if field.primary else prefixed(prefix)
                yield Expectation(keys, 0, partial(self._violation, field, row))

    def _violation(self, field: Field, row: Value) -> Error:
        return UniqueViolation(
            f"table {self.state.keys.name} has a row with {field.name}"
            f" {field.show(field.value_in(row))} already",
            field.name,
        )

    def _check_keys_grow(self) -> None:
        if self.stm.client.restores.went_back:
            raise Restored(
                "etcd was restored without raising its revision, so a key of table"
                f" {self.state.keys.name} may now be another row's: connect again, and"
                " read the rows again"
            )

    def _may_be_another(self, key: int, entry: Entry) -> bool:
        """
        Whether a row may have reused the auto-incremented primary key of a row that was
        lost in a restore of etcd.

        It may if etcd was restored while this connection was open, and the row was
        created afterwards with a key low enough to have been issued before the restore.
        Rows that a schema migration copied, or that this connection inserted under an
        old key, do not count.
        """
        restores = self.stm.client.restores
        era = era_of(entry.create_revision)
        return (
            max(key, restores.first_revision) < era
            and entry.create_revision > self.layout.revision  # or a migration's copy
            and entry.key not in restores.put_back
        )

    async def _last_id(self) -> tuple[int, int]:
        """
        The table's stored counter of automatic primary keys, and the greatest such key
        that may have been used.
        """
        stm = self.stm
        key = self.state.keys.last_id
        if key in stm.writes:
            pending = parse_last_id(stm.writes[key])
            return pending, pending
        last, then = self.state.last_id
        now = stm.client.restores.seen
        is_same_era = era_of(then.revision) == era_of(now.revision)
        is_valid = last and then.restores == stm.restores and is_same_era
        if is_valid and not (self.explicit or stm.conflicts):
            stm.undo = partial(self._undo_inserts, then.revision)
            return last, last
        (entry,) = await stm.peek([key])
        return parse_last_id(entry), await greatest_used(stm, entry)

    async def _undo_inserts(self, before: int, stm: STM) -> None:
        """
        Delete the rows just inserted, because their automatic keys were chosen from a
        counter that predates a restore.

        :param before: the revision at which that counter was known.
        """
        writes = {**self.stm.writes}
        last_id = self.state.keys.last_id
        written = parse_last_id(writes.pop(last_id, None))
        rows = [key for key in writes if key.startswith(self.layout.rows)]
        for key, entry in zip(rows, await stm.peek(rows), strict=True):
            if entry is None or Entry(key, entry.value, entry.lease) != writes[key]:
                raise Restored(
                    "etcd was restored, and another writer has already changed the "
                    "new row"
                )
            stm.expect(Expectation(single(key), entry.mod_revision))
        stm.expect(*self.state.writable(self.layout))
        stm.writes |= dict.fromkeys(writes)
        used = await greatest_used(stm, await stm.get(last_id))
        last = max(used, carried_over(written, before, stm.revision))
        stm.put(last_id, ordering.of_integer(last))

    def _gap(self) -> int:
        if self.state.keys.last_id in self.stm.writes:
            return 0
        return min(max(0, self.stm.conflicts - _CONFLICTS_WITHOUT_GAP) ** 2, _MAX_GAP)

    def _raise_last_id(self, last: int, number: int) -> None:
        key = self.state.keys.last_id
        value = ordering.of_integer(number)
        if key not in self.stm.writes:
            is_less = {"key": key, "target": "VALUE", "result": "LESS", "value": value}
            self.stm.comparisons.append(is_less if last else unchanged_since(0, key))
        self.stm.put(key, value)
        seen = Seen(self.stm.restores, self.stm.client.restores.seen.revision)
        self.stm.on_commit.append(
            partial(setattr, self.state, "last_id", (number, seen))
        )


async def with_rows[R](
    scope: Scope,
    state: TableState,
    work: Callable[[Rows], Awaitable[R]],
    contended: Hashable = None,
) -> R:
    """
    Open an e2db table in a transaction, call ``work`` with it, and return the result.

    :param scope: provides the transaction.
    :param contended: names a key that ``work`` writes. Operations on one connection
        with the same name take turns, since they would only conflict.
    """

    async def run(stm: STM) -> R:
        return await work(
            await Rows.open(stm, state, explicit=isinstance(scope, Explicit))
        )

    return await scope.run(run, contended)


async def in_batches[T](
    state: TableState,
    items: Iterator[T],
    write: Callable[[Sequence[T]], Awaitable[None]],
) -> None:
    """Write any number of rows, each time as many as fit into a transaction."""
    room = state.client.settings.max_txn_ops - _SPARE_OPERATIONS
    size = max(1, room // (1 + len(state.model.indexes)))
    for batch in batched(items, size):
        await _write_or_split(batch, write)


async def _write_or_split[T](
    batch: Sequence[T], write: Callable[[Sequence[T]], Awaitable[None]]
) -> None:
    try:
        await write(batch)
    except TooLarge:
        if len(batch) == 1:
            raise
    else:
        return
    await _write_or_split(batch[: len(batch) // 2], write)
    await _write_or_split(batch[len(batch) // 2 :], write)
