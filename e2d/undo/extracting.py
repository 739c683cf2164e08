"""
Writes a snapshot that has only the current values of chosen keys, with their leases.

Note [A new file]: deleting rows from a database would leave their bytes in free pages.
So the chosen rows are copied into a new file, and whatever is not named here stays
behind: the history, users, roles, members, alarms and the other leases. The rows keep
their revisions and versions. The whole backup is only ever in a file without a name.

Note [Nothing matched]: a mistyped ``--exclude`` would hand out the keys that it was
meant to withhold, and a mistyped ``--prefix`` would leave the receiver without its
keys. So each must match a key that exists, and an exclusion one below a chosen prefix.
A key in the history does not count: the secrets may have moved since.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from io import SEEK_END
from typing import BinaryIO

from attrs import frozen

from e2d.advice import quoted
from e2d.archive.bbolt.reader import BboltError, Database, Read, open_database
from e2d.archive.bbolt.writer import Row, create_like
from e2d.archive.rows import (
    COMPACTIONS,
    LEASE_ID,
    REVISION_KEY,
    is_tombstone,
    key_in,
    lease_in,
)
from e2d.cluster.etcd_keys import PREFIX, VOLATILE
from e2d.cluster.maintenance.prefixes import escape_key
from e2d.interfaces.progress import ShowProgress
from e2d.model import Revision
from e2d.snapshots.reading.choosing import Backup
from e2d.snapshots.restoring.fetching import (
    SnapshotFetcher,
    append_checksum,
    as_damage,
    output_file,
)
from e2d.support.files import RunInPool, reader_of
from e2d.undo.temporary_files import (
    UndoError,
    adding,
    reporting,
    require_space_and,
    scratch_database,
    scratch_directory,
    scratch_file,
)

_OWN = (PREFIX, VOLATILE)
"""The keys of e2d and of Go e2d, which describe the cluster of the backup."""

_SCHEMA = """
CREATE TABLE changes (key BLOB, position BLOB, lease INTEGER);
CREATE TABLE chosen (position BLOB);
CREATE TABLE leases (id BLOB PRIMARY KEY) WITHOUT ROWID;
"""

_NEWEST = "SELECT key, max(position), lease, count(*) FROM changes GROUP BY key"
"""
The last change of each key. SQLite takes the lease from the row that has the maximum:
https://sqlite.org/lang_select.html#bareagg
"""


type Progress = Callable[[int], None]


@frozen
class ChosenKeys:
    """The keys below any of some prefixes, but not below others, and none of e2d's."""

    prefixes: tuple[bytes, ...]
    excluded: tuple[bytes, ...]


@frozen(kw_only=True)
class Extracted:
    """
    What a file with chosen keys holds.

    :param excluded: how many keys below the chosen prefixes were left out on request.
    """

    revision: Revision
    keys: int
    excluded: int


@frozen(kw_only=True)
class Extractor:
    """
    Fetches the chosen keys of a backup.

    :param require_room: raises ``OSError`` if the output must not grow any further.
    """

    _run_in_pool: RunInPool
    _fetcher: SnapshotFetcher
    _chosen: ChosenKeys
    _progress_bar: ShowProgress
    _require_room: Callable[[], None]

    async def fetch(self, backup: Backup, output: str) -> Extracted:
        """
        Write the file, which only appears once it is complete.

        Raises the errors of `SnapshotFetcher.fetch`.

        :raises UndoError: a prefix matches no key, or temporary files have no room.
        """
        size = 0 if backup.manifest is None else backup.manifest.snapshot_bytes
        with output_file(backup, output) as file, ExitStack() as stack:
            with _in_scratch(OSError), self._progress_bar("fetching", size) as show:
                whole = stack.enter_context(scratch_file(size))
                grown = partial(require_space_and, show)
                revision = await self._fetcher.write(backup, whole, grown)
                whole.flush()
            total = 3 * whole.seek(0, SEEK_END)
            with self._progress_bar("choosing keys", total) as show, as_damage(backup):
                read, chosen, room = reader_of(whole), self._chosen, self._require_room
                extracted = await self._run_in_pool(
                    lambda: extract(read, revision, chosen, file, room, adding(show))
                )
                show(total)  # free pages were not read
                return extracted


def extract(
    read: Read,
    revision: Revision,
    chosen: ChosenKeys,
    file: BinaryIO,
    require_room: Callable[[], None],
    advance: Progress = lambda _amount: None,
) -> Extracted:
    """
    Copy the chosen keys of a database into an empty file, as a snapshot. Blocks.

    :param revision: the revision of the database.
    :param advance: called with each amount of work that is done. Reading, choosing and
        writing each count as much as the database has bytes.
    :raises UndoError: see Note [Nothing matched]; or temporary files have no room.
    :raises BboltError: the database is damaged.
    """
    counted = reporting(read, advance)
    with (
        _in_scratch(sqlite3.OperationalError),
        closing(scratch_database(_SCHEMA)) as index,
    ):
        keys, excluded = _choose(
            open_database(counted, whole=True), chosen, index, advance
        )
        old = open_database(counted, whole=True)  # its limit of pages is for one walk
        new = create_like(old, file, lambda _size: require_room())
        new.replace(b"key").add(_chosen_rows(old, index, revision))
        has_lease = "SELECT 1 FROM leases WHERE id = ?"
        new.replace(b"lease").add(
            row
            for row in old.pairs(b"lease")
            if index.execute(has_lease, row[:1]).fetchone()
        )
    compacted = dict.fromkeys(COMPACTIONS, REVISION_KEY.pack(revision, b"_", 0))
    new.replace(b"meta").add(sorted((dict(old.pairs(b"meta")) | compacted).items()))
    new.replace(b"cluster").add(old.pairs(b"cluster"))
    new.commit()
    append_checksum(file)
    return Extracted(revision=revision, keys=keys, excluded=excluded)


def _choose(
    database: Database, chosen: ChosenKeys, index: sqlite3.Connection, advance: Progress
) -> tuple[int, int]:
    """Fill the tables of the index; return the numbers of chosen and excluded keys."""
    added = index.executemany(
        "INSERT INTO changes VALUES (?, ?, ?)",
        (
            (key, position, lease_in(row))
            for position, row in database.pairs(b"key")
            if row  # `e2d.archive.bump` writes an empty row
            and (key := key_in(row)).startswith(chosen.prefixes)
        ),
    )
    unused_prefixes, unused_exclusions = set(chosen.prefixes), set(chosen.excluded)
    keys = excluded = 0
    share = database.meta.page_count * database.meta.page_size // max(1, added.rowcount)
    for key, position, lease, changes in index.execute(_NEWEST):
        advance(changes * share)
        if is_tombstone(position):
            continue
        is_wanted = not key.startswith(_OWN)
        if key.startswith(chosen.excluded):
            unused_exclusions -= set(filter(key.startswith, unused_exclusions))
            excluded += is_wanted
        elif is_wanted:
            if unused_prefixes:
                unused_prefixes -= set(filter(key.startswith, unused_prefixes))
            keys += 1
            index.execute("INSERT INTO chosen VALUES (?)", (position,))
            if lease:
                lease_id = LEASE_ID.pack(lease)
                index.execute("INSERT OR IGNORE INTO leases VALUES (?)", (lease_id,))
    _refuse_unused(unused_prefixes, unused_exclusions)
    return keys, excluded


def _refuse_unused(prefixes: set[bytes], exclusions: set[bytes]) -> None:
    """See Note [Nothing matched]."""
    if prefixes:
        prefix = escape_key(max(prefixes))
        below = f" below --prefix {quoted(prefix)}" if prefix else ""
        raise UndoError(
            f"this backup has no key{below}, apart from excluded keys and e2d's own, so"
            " no file was written: correct --prefix or --exclude"
        )
    if exclusions:
        raise UndoError(
            f"--exclude {quoted(escape_key(min(exclusions)))} matches none of the"
            " chosen keys, so no file was written: correct it, or leave it out"
        )


def _chosen_rows(
    database: Database, index: sqlite3.Connection, revision: int
) -> Iterator[Row]:
    """Yield the rows of the new bucket ``key``, whose last one has the revision."""
    rows = database.pairs(b"key")
    wanted = b""
    for (wanted,) in index.execute("SELECT position FROM chosen ORDER BY position"):
        for position, row in rows:
            if position == wanted:
                yield position, row
                break
        else:
            raise BboltError("the rows of the history are out of order")
    # As in `e2d.archive.bump`: etcdutl takes the revision from the last row.
    if wanted < (last := REVISION_KEY.pack(revision, b"_", 0)):
        yield last, b""


@contextmanager
def _in_scratch(kind: type[Exception]) -> Iterator[None]:
    """Blame an error of this kind on the directory for temporary files."""
    try:
        yield
    except kind as error:
        raise UndoError(
            f"cannot write a temporary file in {scratch_directory()}: {error}; to use"
            " another directory, set TMPDIR"
        ) from None
