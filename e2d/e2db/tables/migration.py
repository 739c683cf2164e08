"""
Rewrites an e2db table for a new version of its model, or for a new encryption key.

A new copy (generation) of the rows is written, under a lock that stops all writes to
the table. Then one transaction replaces the schema and deletes the old copy. So readers
never see half a migration, and one that fails or is killed changes nothing.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from copy import deepcopy
from typing import Any

from e2d.e2db.coordination.locks import Lock
from e2d.e2db.errors import (
    Error,
    InvalidValue,
    LeaseExpired,
    MigrationError,
    TooLarge,
    UniqueViolation,
    UsageError,
)
from e2d.e2db.kv.ranges import Range, complement, intersection, prefixed
from e2d.e2db.kv.scan import Scan
from e2d.e2db.kv.scopes import Autocommit
from e2d.e2db.kv.settings import check_count
from e2d.e2db.kv.stm import STM, Entry
from e2d.e2db.models import ordering
from e2d.e2db.models.layout import EncodedRow, Layout, TableKeys
from e2d.e2db.models.meaning import SchemaChange
from e2d.e2db.models.model import Model
from e2d.e2db.models.records import to_json
from e2d.e2db.models.schema import Schema
from e2d.e2db.models.values import Json, Mismatch
from e2d.e2db.tables.numbering import greatest_used, parse_last_id
from e2d.e2db.tables.rows import Rows, in_batches
from e2d.e2db.tables.state import TableState, not_migrating


class DropRow(Exception):
    """A migration raises this to leave its row out of the new table."""


type Migration = Callable[[dict[str, Any]], dict[str, Any]]
"""A function that converts a row, as JSON, from one schema version to the next."""

type _LeasedRow = tuple[EncodedRow, int]


def check_migrations(version: int, migrations: Mapping[int, Migration]) -> None:
    """
    Refuse migrations of a table that would never run: each must be a function, and lead
    to a version from 2 up to the table's ``version``.
    """
    check_count("version", version, 1)
    if not isinstance(migrations, Mapping) or not all(
        target in range(2, version + 1) and callable(step)
        for target, step in migrations.items()
    ):
        raise UsageError(
            "migrations must map each version, from 2 up to the table's, to the "
            "function that migrates to it, as in version=2, migrations={2: function}"
        )


async def migrate(
    scope: Autocommit,
    state: TableState,
    migrations: Mapping[int, Migration],
    *,
    decrypt: bool = False,
) -> None:
    """
    Create a table or bring it to the declared version, or wait while another process
    does so.

    :param decrypt: whether an encrypted table may become a plain one.
    """

    def is_older(old: Schema) -> bool:
        if old.version >= state.version:
            return False
        if not decrypt:
            old.check_stays_encrypted(state.keys.name, state.model, state.version)
        if not any(version > old.version for version in migrations):
            old.check_enums(state.keys.name, state.model, state.version)
        return True

    await _rewrite_if(is_older, scope, state, migrations)


async def rotate_key(scope: Autocommit, state: TableState) -> bool:
    """
    Re-encrypt a table with the first of the connection's encryption keys.

    :return: False if the table has that key already, or is not encrypted.
    """

    def has_other_key(old: Schema) -> bool:
        old.check(state.keys.name, state.model, state.version)
        return old != Schema.of(
            state.model, state.version, old.generation, state.encryption_keys
        )

    return await _rewrite_if(has_other_key, scope, state, {})


async def drop(scope: Autocommit, keys: TableKeys) -> None:
    """Delete all keys of a table."""

    async def delete(stm: STM) -> None:
        stm.expect(not_migrating(keys))
        stm.cleared.append(prefixed(keys.prefix))

    await scope.run(delete)


async def _rewrite_if(
    is_due: Callable[[Schema], bool],
    scope: Autocommit,
    state: TableState,
    migrations: Mapping[int, Migration],
) -> bool:
    name = state.keys.name
    old = Schema.decode(name, (await state.read_schema()).value)
    if due := is_due(old):
        lock: Lock[Any] = Lock(
            scope.client, f"the lock of table {name}", state.keys.migration
        )
        async with lock:
            old = Schema.decode(name, (await state.read_schema()).value)
            if due := is_due(old):
                steps = [
                    migrations[version]
                    for version in sorted(migrations)
                    if version > old.version
                ]
                await _Rewrite(scope, state, old, steps).run()
    state.forget()
    await state.layout()
    return due


def _other_generations(keys: TableKeys, kept: Schema) -> list[Range]:
    every = [prefixed(keys.indexes), prefixed(keys.rows)]
    own = [prefixed(prefix) for prefix in keys.of_generation(kept)]
    return list(intersection(every, complement(own)))


class _Rewrite:
    """
    Migrates or re-encrypts a table by copying its rows to a new key prefix, and
    switching to that copy. The writes succeed only while the caller holds the migration
    lock.
    """

    def __init__(
        self,
        scope: Autocommit,
        state: TableState,
        old: Schema,
        steps: Sequence[Migration],
    ) -> None:
        self._scope = scope
        self._state = state
        self._old = old
        self._old_format = state.row_format(old)
        _, self._old_rows = state.keys.of_generation(old)
        self._steps = steps
        new = state.new_schema()
        self._new = Layout(state.keys, state.model, new, 0, state.row_format(new))
        self._change = SchemaChange(state.keys.name, old, new)
        self._has_secrets = bool(self._old_format.cipher or self._new.cipher)
        self._greatest_id = 0

    async def run(self) -> None:
        await self._scope.run(self._delete_copies)
        try:
            await self._copy()
        except Error as error:
            with suppress(Error):
                await self._scope.run(self._delete_copies)
            if isinstance(error, UniqueViolation | TooLarge | InvalidValue):
                raise self._failure(str(error)) from error
            raise
        await self._scope.run(self._switch)

    async def _delete_copies(self, stm: STM) -> None:
        stm.cleared += _other_generations(self._state.keys, self._old)

    async def _switch(self, stm: STM) -> None:
        keys = self._state.keys
        entry = await stm.get(keys.last_id)
        if self._greatest_id > parse_last_id(entry):
            last = max(self._greatest_id, await greatest_used(stm, entry))
            stm.put(keys.last_id, ordering.of_integer(last))
        stm.put(keys.schema, self._new.schema.encode())
        stm.cleared += _other_generations(keys, self._new.schema)

    async def _copy(self) -> None:
        stm = STM(self._scope.committer)
        scan = Scan(stm, [prefixed(self._old_rows)])
        while not scan.done:
            stm.revision = 0  # nobody writes, and a compaction must not end the copy
            converted = map(self._convert, await scan.next_page())
            await in_batches(self._state, filter(None, converted), self._write)

    async def _write(self, batch: Sequence[_LeasedRow]) -> None:
        async def put(stm: STM) -> None:
            rows = Rows(stm, self._state, self._new)
            for row, lease in batch:
                await rows.put(None, row, lease)

        try:
            await self._scope.run(put)
        except LeaseExpired:
            if len(batch) > 1:  # otherwise the old row has expired too
                for leased_row in batch:
                    await self._write([leased_row])

    def _convert(self, entry: Entry) -> _LeasedRow | None:
        model = self._state.model
        try:
            row_id = entry.key.removeprefix(self._old_rows)
            data = self._after_steps(self._old_format.unpack(row_id, entry.value))
            _check_nothing_is_lost(model, data)
            _check_nothing_is_missing(model, data)
            new = self._new.encode(model.dump(model.record.load(data)))
            self._check_key(new)
        except DropRow:
            return None
        except Exception as error:
            where = entry.key.decode(errors="replace")
            if self._has_secrets and not isinstance(error, Error | Mismatch):
                # Its text may quote the row.
                raise self._failure(f"{type(error).__name__}, at {where}") from None
            kind = "" if isinstance(error, UsageError) else f"{type(error).__name__}: "
            raise self._failure(f"{kind}{error}, at {where}") from error
        if model.primary.auto:
            self._greatest_id = max(self._greatest_id, model.primary.value_in(new.row))
        return new, entry.lease

    def _after_steps(self, data: Json) -> Json:
        """Apply the steps to a stored row, and check that no value would be misread."""
        stored = None if self._change.is_harmless else deepcopy(data)
        results = []
        for step in self._steps:
            results.append(self._apply(step, data))
            data = to_json(results[-1])
            if not isinstance(data, dict):
                raise UsageError(
                    "a migration must return the row, or raise e2db.DropRow"
                )
        if stored is not None:
            self._change.check(self._state.model.name, stored, results)
        return data

    def _apply(self, step: Migration, data: dict[str, Any]) -> dict[str, Any]:
        try:
            return step(data)
        except Error as error:
            if self._has_secrets:  # the step may have given a secret to another table
                raise UsageError(f"{type(error).__name__} in a step") from None
            raise

    def _check_key(self, new: EncodedRow) -> None:
        """
        Refuse to migrate a row with the primary key 0 if that key becomes automatic:
        ``save()`` would add a copy of the row.
        """
        primary = self._state.model.primary
        is_zero = primary.auto and primary.value_in(new.row) == 0
        if is_zero and self._old.fields.get(primary.name) != primary.describe():
            raise UsageError(
                f"{primary.label} is 0, which an automatic key can't be, so a migration"
                " step must change it"
            )

    def _failure(self, reason: str) -> MigrationError:
        return MigrationError(
            f"table {self._state.keys.name} stays at version {self._old.version} "
            f"({reason}): fix the migration or the row"
        )


def _check_nothing_is_missing(model: Model, data: Mapping[str, Any]) -> None:
    if model.primary.name not in data:
        raise UsageError(
            f"the row lacks its primary key {model.primary.name!r}, so a migration"
            " step must set it"
        )
    if missing := model.record.without_default - data.keys():
        raise UsageError(
            f"the row lacks the field {min(missing)!r}, which needs a default or a"
            " migration step that sets it"
        )


def _check_nothing_is_lost(model: Model, data: Mapping[str, Any]) -> None:
    if unknown := data.keys() - model.record.fields.keys():
        raise UsageError(
            f"{model.name} has no field {min(unknown)!r}, so a migration must remove it"
        )
