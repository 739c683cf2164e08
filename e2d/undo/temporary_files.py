"""
Temporary files and databases, for more keys than fit into memory.

They hold values unencrypted. So they have no name, and are gone when the process ends.
"""

from __future__ import annotations

import os
import sqlite3
import tempfile
from collections.abc import Callable
from typing import BinaryIO

from attrs import define

from e2d.archive.bbolt.reader import Read
from e2d.support.files import NoRoom, require_room
from e2d.support.machine.usage import COMMAND_BYTES, require_memory

_CACHE_KIBIBYTES = 24 * 1024
_SMALL_CACHE_KIBIBYTES = 4 * 1024

_UNCHECKED_BYTES = 1024 * 1024
"""How much a command may store between two checks of the free space and memory."""

_REPORT_BYTES = 4 * 1024 * 1024
"""How much is done before the progress is shown and the free space checked again."""

_ROW_BYTES = 200
"""Roughly what a stored key takes beside its name and value."""


class UndoError(Exception):
    """
    A command that reads or restores past keys cannot be carried out. The message says
    why, and what to do.
    """


def scratch_directory() -> str:
    """
    The directory for temporary files, which is the one that SQLite uses.

    See https://sqlite.org/tempfiles.html, section 5.
    """
    places = (os.environ.get("SQLITE_TMPDIR"), os.environ.get("TMPDIR"), "/var/tmp")  # noqa: S108 - only for files without a name
    for place in places:
        if place and os.path.isdir(place) and os.access(place, os.W_OK):
            return place
    return tempfile.gettempdir()


def require_space(size_bytes: int) -> None:
    """
    Check that the temporary directory has room for this many more bytes.

    Commands call this as they read, so it also stops one whose own memory has grown.

    :raises UndoError: they would take space or memory that etcd may need.
    """
    try:
        require_room(scratch_directory(), size_bytes)
    except NoRoom as error:
        raise UndoError(error.for_temporary_file()) from None
    require_memory(0, UndoError)


@define(eq=False)
class Growth:
    """
    Calls `require_space` as data is stored: at first, and then for each megabyte.

    A check reads several files of the kernel, which takes as long as to store hundreds
    of keys.
    """

    _unchecked_bytes: int = _UNCHECKED_BYTES

    def add(self, rows: int, size_bytes: int) -> None:
        """
        Count rows that are about to be stored, and the size of their content.

        :raises UndoError: as `require_space`.
        """
        self._unchecked_bytes += rows * _ROW_BYTES + size_bytes
        if self._unchecked_bytes >= _UNCHECKED_BYTES:
            require_space(0)
            self._unchecked_bytes = 0


def adding(show: Callable[[int], None]) -> Callable[[int], None]:
    """Make a function that adds up work, shows the sum, and checks the free space."""
    done = reported = 0

    def add(amount: int) -> None:
        nonlocal done, reported
        done += amount
        if done - reported >= _REPORT_BYTES:
            reported = done
            require_space_and(show, done)

    return add


def reporting(read: Read, advance: Callable[[int], None]) -> Read:
    """Wrap a reader, so that it passes the size of each read to ``advance``."""

    def reporting_read(offset: int, size: int) -> bytes:
        advance(size)
        return read(offset, size)

    return reporting_read


def require_space_and(show: Callable[[int], None], done: int) -> None:
    """Show the progress of work that writes temporary files, if they may still grow."""
    require_space(0)
    show(done)


def scratch_file(size_bytes: int) -> BinaryIO:
    """
    Open a nameless temporary file that will hold about this many bytes.

    :raises UndoError: there is no room for it.
    """
    require_space(size_bytes)
    return tempfile.TemporaryFile(dir=scratch_directory())


def scratch_database(schema: str, *, small_cache: bool = False) -> sqlite3.Connection:
    """
    Create a temporary SQLite database. Any thread may use it, one at a time.

    :param small_cache: whether to leave most of a command's memory to another database.
    :raises UndoError: there is no memory for its cache.
    """
    require_memory(COMMAND_BYTES, UndoError)
    database = sqlite3.connect("", check_same_thread=False)
    cache = _SMALL_CACHE_KIBIBYTES if small_cache else _CACHE_KIBIBYTES
    database.executescript(
        f"PRAGMA journal_mode = OFF; PRAGMA cache_size = -{cache}; {schema}"
    )
    return database
