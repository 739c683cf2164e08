"""
Reads a whole snapshot file once, for all who need its pages or rows.

Note [One walk]: with millions of small keys, Python takes longer for the rows than
etcd's tool takes for the file. So one walk checks the pages, measures the history, and
finds the sessions and the applications. Its results hold for the restored database too,
even after a compaction, because the newest row of each key stays at its revision.

The walk runs beside etcd's tool, unless it decides what that tool is to build. No etcd
starts before its end: it says whether the pages are sound, whether a drill has enough
memory, and which keys must change first.
"""

from __future__ import annotations

from collections.abc import (
    AsyncIterator,
    Callable,
    Coroutine,
    Iterable,
    Iterator,
    Sequence,
)
from contextlib import asynccontextmanager, suppress
from typing import Any

from attrs import frozen

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from e2d.archive.bbolt.page_check import PageCheck
from e2d.archive.bbolt.reader import BboltError, Read, open_database
from e2d.archive.bbolt.writer import Row
from e2d.archive.errors import bad_snapshot
from e2d.archive.rows import with_keys
from e2d.cluster.etcd_keys import KUBERNETES_SUFFIX
from e2d.snapshots.restoring import patroni
from e2d.snapshots.restoring.key_editor import KeySearch
from e2d.snapshots.restoring.live_size import IndexSize, LiveSize
from e2d.support.files import RunInPool, reader_of

_ENDINGS = (*patroni.ENDINGS, KUBERNETES_SUFFIX)

_BATCH_BYTES = 16 * 1024 * 1024
"""So much is read at once, which takes some hundredths of a second."""

_STEP_BYTES = 4096
"""What each page or row counts for beyond its size, so that small ones count too."""


@frozen
class ScanResult:
    """
    What a walk has found in a database.

    :param search: None if the keys were not searched.
    :param index_bytes: the memory for etcd's index; 0 unless the pages were checked.
    :param live_bytes: its size when compacted and defragmented; 0 unless measured.
    """

    search: KeySearch | None
    index_bytes: int = 0
    live_bytes: int = 0


@frozen
class Scanner:
    """
    Reads snapshot files in batches, between which it can be cancelled.

    Its methods raise ``ArchiveError`` for damage, and ``OSError`` if the disk fails.

    :param pauses: whether to use at most half a CPU core, as a daemon must.
    :param measures: whether `check_pages` also measures the history.
    """

    _clock: IReactorTime
    _run_in_pool: RunInPool
    _pauses: bool
    _measures: bool

    async def check_pages(
        self, path: str, progress: Callable[[int], None]
    ) -> ScanResult:
        """
        Check each bbolt page, and search the keys meanwhile.

        :param progress: takes the bytes that are checked so far.
        """
        async with self._opened(path) as read:
            check = await self._run_in_pool(lambda: PageCheck.of(read))
            search = KeySearch(_ENDINGS)
            size, index = LiveSize(), IndexSize()
            sizes = (index, size) if self._measures else (index,)
            work = _feed(check.pages(b"key"), search, *sizes)
            progress(0)
            while await self._advance(work):
                progress(check.checked_bytes)
        live = check.checked_bytes * await self._run_in_pool(size.fraction)
        return ScanResult(search, index.estimate(check.keys), round(live))

    async def find_sessions(self, path: str) -> ScanResult:
        """Only search the keys, and only if the database has a lease."""
        async with self._opened(path) as read:
            database = await self._run_in_pool(lambda: open_database(read, whole=True))
            if await self._run_in_pool(lambda: database.last_key(b"lease")) is None:
                return ScanResult(None)
            search = KeySearch(_ENDINGS)
            work = _feed(zip(database.pairs(b"key")), search)
            while await self._advance(work):
                pass
        return ScanResult(search)

    @asynccontextmanager
    async def _opened(self, path: str) -> AsyncIterator[Read]:
        with await self._run_in_pool(lambda: open(path, "rb", buffering=0)) as file:
            try:
                yield reader_of(file)
            except BboltError as error:
                raise bad_snapshot(f"is damaged: {error}") from None

    async def _advance(self, work: Iterator[int]) -> bool:
        """Do the next batch, and return whether more may follow."""
        began = self._clock.seconds()
        if not await self._run_in_pool(lambda: _do_batch(work)):
            return False
        if self._pauses:
            # A thread of low priority would hold up the reactor by Python's lock.
            await deferLater(self._clock, self._clock.seconds() - began)
        return True


def _do_batch(work: Iterator[int]) -> bool:
    """Walk on until a batch is full, and return False if the work ended before that."""
    done_bytes = 0
    for step_bytes in work:
        done_bytes += step_bytes
        if done_bytes >= _BATCH_BYTES:
            return True
    return False


def _feed(
    pages: Iterable[Sequence[Row]], search: KeySearch, *sizes: IndexSize | LiveSize
) -> Iterator[int]:
    """Search and measure the rows of each page, and yield its share of a batch."""
    for page in pages:
        rows = with_keys(page)
        search.add(rows)
        for size in sizes:
            size.add(rows)
        yield _STEP_BYTES + sum(len(row) for _revision, row in page)


async def check_beside[R, T](
    check: Coroutine[Any, Any, R], step: Coroutine[Any, Any, T]
) -> tuple[R, T]:
    """
    Run a check beside a step, until both have ended, and return both results.

    A failed check cancels the step. Its error is raised even if the step failed first,
    because it names the cause.
    """
    running = Deferred.fromCoroutine(step)
    try:
        checked = await check
    except Exception:
        running.cancel()
        with suppress(Exception):
            await running
        raise
    return checked, await running
