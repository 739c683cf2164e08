"""Checks the bbolt pages of a snapshot file, without slowing down a running etcd."""

from __future__ import annotations

import os
from collections.abc import Callable
from itertools import islice

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from e2d.archive.bbolt.page_check import PageCheck
from e2d.support.files import RunInPool

_PAGES_AT_ONCE = 2000
"""
How many bbolt pages are checked between two pauses.

They take some hundredths of a second, and each pause is equally long.
"""


async def check_pages(
    clock: IReactorTime,
    run_in_pool: RunInPool,
    path: str,
    progress: Callable[[int], None],
) -> int:
    """
    Check each bbolt page of a snapshot file, using at most half a CPU core.

    :param progress: takes the bytes that are checked so far.
    :return: the number of keys.
    :raises ArchiveError: a page is damaged.
    :raises OSError: the disk failed.
    """
    with await run_in_pool(lambda: open(path, "rb", buffering=0)) as file:

        def read(offset: int, size: int) -> bytes:
            return os.pread(file.fileno(), size, offset)

        check = await run_in_pool(lambda: PageCheck.of(read))
        pages = check.pages()
        while True:
            began = clock.seconds()
            done = await run_in_pool(lambda: list(islice(pages, _PAGES_AT_ONCE)))
            progress(check.checked_bytes)
            if len(done) < _PAGES_AT_ONCE:
                return check.keys
            # A thread of low priority would hold up the reactor by Python's lock.
            await deferLater(clock, clock.seconds() - began)
