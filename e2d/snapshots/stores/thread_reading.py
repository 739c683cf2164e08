"""Reads objects in a thread, which ends soon after the caller is cancelled."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

from attrs import define, field

from e2d.interfaces import BlockingReader, StoreError
from e2d.support.files import RunInPool

_T = TypeVar("_T")


@define(eq=False, repr=False)
class _CancellableReader:
    """A reader that another thread can cancel."""

    _reader: BlockingReader
    cancelled: bool = field(default=False, init=False)

    def read(self, size: int) -> bytes:
        """:raises StoreError: it was cancelled."""
        if self.cancelled:
            raise StoreError("reading from the snapshot store was cancelled")
        return self._reader.read(size)


async def read_in_pool(
    run_in_pool: RunInPool,
    open_reader: Callable[[], BlockingReader],
    consume: Callable[[BlockingReader], _T],
) -> _T:
    """
    Open an object and read it, both in a thread.

    If the caller is cancelled, the next read in the thread fails and so ends it.
    """
    readers: list[_CancellableReader] = []

    def work() -> _T:
        readers.append(_CancellableReader(open_reader()))
        return consume(readers[0])

    try:
        return await run_in_pool(work)
    except BaseException:
        for reader in readers:
            reader.cancelled = True
        raise
