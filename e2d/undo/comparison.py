"""
Compares the past and present values of keys, in bounded memory.

Note [Sorted once]
------------------
A backup has its keys in the order of their writes, and etcd gives them sorted. To find
each key in a large table would take a random read, and most keys are unchanged. So a
backup's writes are only appended. They are sorted once, and read alongside etcd's
pages. As with a past from etcd, only the keys that differ are stored.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterable, Iterator, Sequence
from enum import StrEnum
from itertools import batched, chain
from typing import NamedTuple

from e2d.archive.rows import split_row
from e2d.cluster.etcd_keys import (
    FAILOVER_SUFFIX,
    LEADER_SUFFIX,
    PREFIX,
    SYNC_SUFFIX,
    VOLATILE,
    fields_in,
)
from e2d.cluster.leases import counterpart, is_lock_key
from e2d.interfaces import KeyValue
from e2d.interfaces.progress import ShowProgress, no_progress
from e2d.model.changes import Change
from e2d.undo.temporary_files import Growth, require_space, scratch_database

_SCHEMA = """
CREATE TABLE past (key BLOB PRIMARY KEY, lease INT, written INT, value BLOB);
CREATE TABLE IF NOT EXISTS present (
    key BLOB PRIMARY KEY, lease INT, revision INT, value BLOB);
CREATE TABLE gone (lease INTEGER PRIMARY KEY);
CREATE TABLE IF NOT EXISTS unsorted (key BLOB, lease INT, written INT, value BLOB);
"""
"""
The SQLite tables of a comparison of past and present keys. In ``past``, a NULL value is
a deleted key.
"""


_SORTED = """
SELECT u.* FROM (SELECT max(rowid) AS id FROM unsorted GROUP BY key)
CROSS JOIN unsorted AS u ON u.rowid = id
"""
"""The last row of each key. The values are not sorted, which would copy them."""

_SORT_ROW_BYTES = 16
"""What a row takes beside its key while it is sorted."""

_ROWS_AT_ONCE = 16
"""How many rows are stored at once. Each may have a megabyte."""


class Kind(StrEnum):
    """The way in which a key differs from its state at an earlier revision."""

    DELETED = "deleted"
    CHANGED = "changed"
    """The key has another value or lease now than at the past revision."""
    ADDED = "added"


type PastRow = tuple[bytes, int, int, bytes | None]
"""A key, its lease, the revision of its last change, and its value."""

_COLUMNS = (
    "SELECT key, past.value, past.lease, ifnull(written, 0), present.value,"
    " ifnull(revision, 0), ifnull(past.lease IN gone, 0), present.lease"
)
_DIFFERS = "past.lease != present.lease OR past.value != present.value"
_ROWS = {
    Kind.DELETED: "FROM past LEFT JOIN present USING (key)"
    " WHERE past.value NOT NULL AND revision IS NULL",
    Kind.CHANGED: "FROM past JOIN present USING (key) WHERE past.value NOT NULL"
    f" AND ({_DIFFERS})",
    Kind.ADDED: "FROM present LEFT JOIN past USING (key) WHERE past.value IS NULL",
}


class Difference(NamedTuple):
    """
    A key whose present state differs from its state at a past revision.

    This is a tuple, since there may be millions.

    :param was: its past value; None if it did not exist.
    :param lease: its past lease; 0 or None if it had none.
    :param written: the revision at which its past value was written.
    :param now: its present value; None if it does not exist.
    :param revision: the revision of its last change; 0 if it does not exist now.
    :param lease_gone: whether its past lease has ended.
    :param present_lease: its present lease; 0 or None if it has none.
    """

    key: bytes
    was: bytes | None
    lease: int | None
    written: int
    now: bytes | None
    revision: int
    lease_gone: bool
    present_lease: int | None

    @property
    def kind(self) -> Kind:
        """The kind of difference: the key was added, deleted or changed."""
        if self.was is None:
            return Kind.ADDED
        return Kind.DELETED if self.now is None else Kind.CHANGED

    @property
    def is_own(self) -> bool:
        """Whether the key is one of e2d's own, which describe the present cluster."""
        return self.key.startswith((PREFIX, VOLATILE))

    @property
    def is_lock(self) -> bool:
        """
        Whether the key was or is that of a lock or an election.

        Put back, it would block others for as long as its lease is renewed. Deleted, it
        would let a second client in.
        """
        return any(
            is_lock_key(self.key, lease) or is_lock_key(self.key, counterpart(lease))
            for lease in filter(None, (self.lease, self.present_lease))
        )

    @property
    def named_leader(self) -> bool:
        """
        Whether its past value could make a second or a wrong leader.

        See Note [Patroni's keys] in ``e2d/snapshots/restoring/patroni.py``.
        """
        if self.key.endswith(FAILOVER_SUFFIX):
            return _orders_failover(self.was)
        if self.key.endswith(SYNC_SUFFIX):  # an old one is still better than none
            return "sync_standby" in fields_in(self.now).document
        return bool(self.lease) and self.key.endswith(LEADER_SUFFIX)


def _orders_failover(stored: bytes | None) -> bool:
    """Whether a value has the form that ``manual_failover`` writes in Patroni."""
    order = fields_in(stored).document
    return (
        bool(order.keys() & {"leader", "member"})
        and order.keys() <= {"leader", "member", "scheduled_at"}
        and all(isinstance(value, str) for value in order.values())
    )


class Comparison:
    """
    The past and present state of some keys, in a temporary SQLite database.

    The methods raise ``sqlite3.Error`` or `UndoError` if the disk is full.
    """

    def __init__(self, progress: ShowProgress = no_progress) -> None:
        self._progress = progress
        self._database = scratch_database(_SCHEMA)
        self._has_unchanged = False
        self._growth = Growth()
        self._sort_bytes = 0
        self._untaken_rows = 0
        self._sorted: Iterator[PastRow] | None = None

    def add_past(self, rows: Iterable[PastRow]) -> None:
        """
        Record the past state of keys. A later row for a key replaces an earlier one.
        """
        for batch in batched(rows, _ROWS_AT_ONCE, strict=False):
            self._store("past", batch)

    def add_writes(self, rows: Sequence[PastRow]) -> None:
        """
        As `add_past`, for the writes in a backup. See Note [Sorted once].

        They must all come before the present keys.
        """
        assert self._sorted is None
        self._sort_bytes += sum(len(row[0]) + _SORT_ROW_BYTES for row in rows)
        self._untaken_rows += len(rows)
        self._store("unsorted", rows)

    def _store(self, table: str, rows: Sequence[PastRow]) -> None:
        size = sum(len(key) + len(value or b"") for key, _, _, value in rows)
        self._growth.add(len(rows), size)
        self._database.executemany(f"REPLACE INTO {table} VALUES (?, ?, ?, ?)", rows)  # noqa: S608 - fixed

    def _take_sorted(self, last: bytes | None) -> Iterator[PastRow]:
        """Yield the next rows of `add_writes`, until a key is reached or else all."""
        if self._sort_bytes:
            require_space(self._sort_bytes)
            self._sorted = self._database.execute(_SORTED)
            self._sort_bytes = 0
        for row in self._sorted or ():
            self._untaken_rows -= 1
            yield row
            if last is not None and row[0] >= last:
                return

    @property
    def _tables(self) -> sqlite3.Connection:
        """The database, once ``past`` has the remaining rows of `add_writes`."""
        if self._sort_bytes or self._sorted:
            rows = self._take_sorted(None)
            total = self._untaken_rows  # with those that a later write has replaced
            with self._progress("sorting the keys", total) as show:
                for batch in batched(rows, _ROWS_AT_ONCE, strict=False):
                    self._store("past", batch)
                    show(total - self._untaken_rows)
                show(total)
            self._drop_unsorted()
        return self._database

    def _drop_unsorted(self) -> None:
        self._sorted = None
        self._sort_bytes = self._untaken_rows = 0
        self._database.execute("DELETE FROM unsorted")

    def add_changes(self, changes: Iterable[Change]) -> None:
        """Build the keys' past state from a backup's changes, given oldest first."""
        rows = []
        for revision, is_delete, row in changes:
            key, value, lease = split_row(row)
            rows.append((key, lease, revision, None if is_delete else value))
        self.add_writes(rows)

    def keep(self, is_wanted: Callable[[bytes], bool]) -> None:
        """
        Remove from the comparison every key that ``is_wanted`` rejects.

        The function may look up the past value of the key that it is given.
        """
        for table in ("present", "past"):
            rows = self._tables.execute(f"SELECT key FROM {table}")  # noqa: S608 - fixed
            self._database.executemany(
                f"DELETE FROM {table} WHERE key = ?",  # noqa: S608 - fixed
                (row for row in rows if not is_wanted(*row)),
            )

    def has_past(self) -> bool:
        """Whether any of the compared keys existed at the past revision."""
        query = "SELECT 1 FROM past WHERE value NOT NULL LIMIT 1"
        return self._has_unchanged or any(self._tables.execute(query))

    def forget(self) -> None:
        """
        Discard the past and present keys recorded for comparison, so that they can be
        read from another source.
        """
        self._drop_unsorted()
        self._database.executescript("DELETE FROM past; DELETE FROM present")
        self._has_unchanged = False

    def add_range(self, then: Sequence[KeyValue], now: Sequence[KeyValue], /) -> None:
        """
        Record the past and present keys of a range. Unchanged keys are not stored.
        """
        if then and then == now:
            self._has_unchanged = True
            return
        present = {row[0]: row for row in _rows(now)}

        def differs(row: PastRow) -> bool:
            is_same = present.get(row[0]) == row
            if is_same:
                del present[row[0]]
            return not is_same

        stored = self._take_sorted(now[-1].key) if now else ()
        self.add_past(filter(differs, chain(_rows(then), stored)))
        self._store("present", list(present.values()))
        self._has_unchanged |= len(present) < len(now)

    def leases(self) -> Iterator[int]:
        """Yield the past leases of the keys that were deleted or changed since."""
        queries = (
            f"SELECT past.lease {_ROWS[kind]} AND past.lease != 0"
            for kind in (Kind.DELETED, Kind.CHANGED)
        )
        return (lease for (lease,) in self._tables.execute(" UNION ".join(queries)))

    def note_gone(self, lease: int) -> None:
        """Record that a lease no longer exists."""
        self._database.execute("INSERT INTO gone VALUES (?)", (lease,))

    def differences(self, kind: Kind, prefix: bytes = b"") -> Iterator[Difference]:
        """
        The keys that were added, deleted or changed since the past revision, as
        ``kind`` selects; sorted by key.

        :param prefix: limits the result. The keys below it must be UTF-8.
        """
        within = "AND key >= ? AND key < ?" if prefix else ""
        rows = self._tables.execute(
            f"{_COLUMNS} {_ROWS[kind]} {within} ORDER BY key",
            (prefix, prefix + b"\xff") if prefix else (),
        )
        return map(Difference._make, rows)

    def past_value(self, key: bytes) -> bytes | None:
        """
        The recorded past value of a key; None if it did not exist, or is unchanged.
        """
        rows = self._tables.execute("SELECT value FROM past WHERE key = ?", (key,))
        return next((value for (value,) in rows), None)

    def difference(self, key: bytes) -> Difference:
        """The past and present state of one key."""
        rows = self._tables.execute(
            f"{_COLUMNS} FROM (SELECT ? AS key) LEFT JOIN past USING (key)"
            " LEFT JOIN present USING (key)",
            (key,),
        )
        return Difference._make(next(rows))

    def as_written(self) -> Iterator[Difference]:
        """
        The keys deleted or changed since the past revision, in the order in which they
        were originally written.
        """
        # With the index, SQLite need not copy the values to sort them.
        require_space(32 * self._tables.total_changes)  # two numbers a row, twice
        self._database.execute("CREATE INDEX IF NOT EXISTS age ON past (written)")
        rows = self._database.execute(
            f"{_COLUMNS} FROM past LEFT JOIN present USING (key) WHERE past.value"
            f" NOT NULL AND (revision IS NULL OR {_DIFFERS}) ORDER BY written"
        )
        return map(Difference._make, rows)


class PastStates(Comparison):
    """
    A comparison that ignores etcd's present keys. It holds one past state, or compares
    two: read the later one, call `as_present`, and read the earlier one.
    """

    _has_both = False

    def leases(self) -> Iterator[int]:
        """Yield the past leases of the keys that differ between two states."""
        return super().leases() if self._has_both else iter(())

    def add_range(self, then: Sequence[KeyValue], _now: Sequence[KeyValue], /) -> None:
        """Record the past keys of a range."""
        self.add_past(_rows(then))

    def forget(self) -> None:
        """Discard the state that is being read, to read it from another source."""
        self._drop_unsorted()
        self._database.execute("DELETE FROM past")

    def as_present(self) -> None:
        """Let the state that was read take the place of the present."""
        self._tables.executescript(
            "DELETE FROM past WHERE value IS NULL; DROP TABLE present; DROP TABLE gone;"
            " ALTER TABLE past RENAME COLUMN written TO revision;"
            " ALTER TABLE past RENAME TO present"
        )
        self._database.executescript(_SCHEMA)
        self._has_both = True


def _rows(items: Iterable[KeyValue]) -> list[PastRow]:
    return [
        (item.key, item.lease or 0, item.mod_revision, item.value) for item in items
    ]
