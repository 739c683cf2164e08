"""Reads a whole snapshot file, to check its pages, or to measure or search its keys."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from contextlib import asynccontextmanager, suppress
from itertools import islice, starmap
from typing import Any, TypeVar

from attrs import frozen

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from e2d.archive.bbolt.page_check import PageCheck
from e2d.archive.bbolt.reader import BboltError, Read, open_database
from e2d.archive.errors import bad_snapshot
from e2d.snapshots.restoring.key_editor import KeySearch
from e2d.snapshots.restoring.live_size import LiveSize
from e2d.support.files import RunInPool, reader_of

_T = TypeVar("_T")

_BATCH = 2000
"""How many pages or rows are read at once. They take some hundredths of a second."""


@frozen
class Scanner:
    """
    Reads snapshot files in batches, between which it can be cancelled.

    Its methods raise ``ArchiveError`` for damage, and ``OSError`` if the disk fails.

    :param pauses: whether to use at most half a CPU core, as a daemon must.
    """

    _clock: IReactorTime
    _run_in_pool: RunInPool
    _pauses: bool

    async def check_pages(self, path: str, progress: Callable[[int], None]) -> int:
        """
        Check each bbolt page, and return the number of keys.

        :param progress: takes the bytes that are checked so far.
        """
        async with self._opened(path) as read:
            check = await self._run_in_pool(lambda: PageCheck.of(read))
            pages = check.pages()
            progress(0)
            while await self._advance(pages):
                progress(check.checked_bytes)
        return check.keys

    async def live_bytes(self, path: str) -> int:
        """Estimate the database's size after a compaction and a defragmentation."""
        async with self._opened(path) as read:
            database = await self._run_in_pool(lambda: open_database(read, whole=True))
            size = LiveSize()
            rows = starmap(size.add, database.pairs(b"key"))
            while await self._advance(rows):
                pass
        return round(database.read_bytes * await self._run_in_pool(size.fraction))

    async def search(self, path: str, endings: tuple[bytes, ...]) -> KeySearch | None:
        """Find the keys with a lease or with these ends; None if there is no lease."""
        async with self._opened(path) as read:
            database = await self._run_in_pool(lambda: open_database(read, whole=True))
            if await self._run_in_pool(lambda: database.last_key(b"lease")) is None:
                return None
            search = KeySearch(endings)
            rows = starmap(search.add, database.pairs(b"key"))
            while await self._advance(rows):
                pass
        return search

    @asynccontextmanager
    async def _opened(self, path: str) -> AsyncIterator[Read]:
        with await self._run_in_pool(lambda: open(path, "rb", buffering=0)) as file:
            try:
                yield reader_of(file)
            except BboltError as error:
                raise bad_snapshot(f"is damaged: {error}") from None

    async def _advance(self, work: Iterator[object]) -> bool:
        """Do the next batch, and return whether more may follow."""
        began = self._clock.seconds()
        done = await self._run_in_pool(lambda: list(islice(work, _BATCH)))
        if len(done) < _BATCH:
            return False
        if self._pauses:
            # A thread of low priority would hold up the reactor by Python's lock.
            await deferLater(self._clock, self._clock.seconds() - began)
        return True


async def check_beside(
    check: Coroutine[Any, Any, None], step: Coroutine[Any, Any, _T]
) -> _T:
    """
    Run a check beside a step, until both have ended, and return the step's result.

    A failed check cancels the step. Its error is raised even if the step failed first,
    because it names the cause.
    """
    running = Deferred.fromCoroutine(step)
    try:
        await check
    except Exception:
        running.cancel()
        with suppress(Exception):
            await running
        raise
    return await running
