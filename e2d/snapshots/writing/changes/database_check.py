"""Checks the database of a stopped member, before its last writes are trusted."""

from __future__ import annotations

import fcntl
from collections.abc import Iterator
from itertools import islice

from e2d.archive.bbolt.page_check import PageCheck
from e2d.archive.bbolt.reader import BboltError, open_database
from e2d.archive.errors import ArchiveError
from e2d.archive.rows import check_row
from e2d.support.files import RunInPool, open_regular, reader_of

_BATCH_PAGES = 1024
"""The pages between two chances to cancel, which take some hundredths of a second."""


async def database_damage(path: str, run_in_pool: RunInPool) -> str | None:
    """
    Check each page and each row of keys, and return what is wrong; None if nothing is.

    :raises OSError: the check could not be made, as when etcd has the file open.
    """
    try:
        with await run_in_pool(
            lambda: open(path, "rb", buffering=0, opener=open_regular)
        ) as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            read = reader_of(file)
            meta = await run_in_pool(lambda: open_database(read).meta)
            pages = _checked(await run_in_pool(lambda: PageCheck.at(read, meta)))
            while await run_in_pool(lambda: sum(islice(pages, _BATCH_PAGES))):
                pass
    except (FileNotFoundError, BboltError) as error:
        return str(error)
    except ArchiveError as error:
        return error.damage or str(error)
    return None


def _checked(check: PageCheck) -> Iterator[int]:
    for rows in check.pages(b"key"):
        for revision_key, row in rows:
            check_row(revision_key, row)
        yield 1
