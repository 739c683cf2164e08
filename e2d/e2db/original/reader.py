"""Reads the rows of a Go e2db table from etcd."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from e2d.e2db.coordination.counters import parse_counter
from e2d.e2db.errors import CorruptData, EncryptionError, SchemaError, UsageError
from e2d.e2db.kv.commits import Committer
from e2d.e2db.kv.scan import Scan
from e2d.e2db.kv.stm import STM
from e2d.e2db.operations import Connected, Mode, flatten, operation
from e2d.e2db.original.format import OriginalTable, WrongSecret


class OriginalRows(Connected[Mode]):
    """
    An iterable of the rows of a Go e2db table, read at one revision. Each row is a dict
    with Go's field names.
    """

    def __init__(self, committer: Committer, table: OriginalTable) -> None:
        super().__init__(committer.client)
        self._committer = committer
        self._table = table

    @operation
    async def last_id(self, field: str = "ID") -> int:
        """The last number that a field with the tag ``increment`` got, or 0."""
        stm = STM(self._committer)
        with _decoding():
            key = self._table.counter_key(await self._definition(stm), field)
        return parse_counter(await stm.get(key))

    def __iter__(self) -> Iterator[dict[str, Any]]:
        return self._iterate(self._batches())

    def __aiter__(self) -> AsyncIterator[dict[str, Any]]:
        return flatten(self._batches())

    async def _definition(self, stm: STM) -> bytes:
        key = self._table.definition_key
        definition = await stm.get(key)
        if definition is None:
            raise SchemaError(
                f"there is no Go e2db table at {key.decode()}: check the namespace "
                "and the name"
            )
        return definition.value

    async def _batches(self) -> AsyncIterator[Sequence[dict[str, Any]]]:
        stm = STM(self._committer)
        with _decoding():
            decode = self._table.decoder(await self._definition(stm))
        scan = Scan(stm, self._table.row_ranges)
        while not scan.done:
            for entry in await scan.next_page():
                with _decoding():
                    row = decode(entry.key, entry.value)
                yield [row]


@contextmanager
def _decoding() -> Iterator[None]:
    try:
        yield
    except UsageError:
        raise
    except WrongSecret as error:
        raise EncryptionError(str(error)) from None
    except ValueError as error:
        raise CorruptData(str(error)) from None
