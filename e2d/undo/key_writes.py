"""The single puts and deletes of a key history, with the values that they replaced."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from attrs import frozen

from e2d.archive.rows import is_first_version, split_row
from e2d.model.changes import Change
from e2d.undo.comparison import Comparison
from e2d.undo.temporary_files import require_space

SCHEMA = """
CREATE TABLE key_writes (id INTEGER PRIMARY KEY, revision INTEGER, source INTEGER,
    key BLOB, is_delete INTEGER, is_new INTEGER, value BLOB);
CREATE INDEX by_revision ON key_writes (revision);
CREATE TABLE previous (id INTEGER PRIMARY KEY, revision INTEGER, key BLOB, value BLOB);
"""
"""
The SQLite tables of `KeyWrites`. ``previous`` has a row for each write whose previous
value is wanted; its ``value`` is NULL while that is unknown.
"""

_ADD = """
INSERT INTO key_writes SELECT NULL, revision, source, ?, ?, ?, ? FROM changes
WHERE revision = ? AND source = ?
"""
"""Adds a write, unless the history has its revision from another source."""

_WANT = """
INSERT OR IGNORE INTO previous SELECT id, revision, key, (
  SELECT value FROM key_writes AS p WHERE p.key = w.key AND p.revision > :known_after
  AND (p.revision, p.id) < (w.revision, w.id) ORDER BY revision DESC, id DESC LIMIT 1
) FROM key_writes AS w WHERE revision > :after AND revision <= :last AND NOT is_new
"""

_UPDATES_AT_ONCE = 256
"""How many previous values are stored between two checks of the free space."""

_UNKNOWN = "previous WHERE value IS NULL AND revision > ? AND revision <= ?"

_BETWEEN = """
SELECT w.revision, w.key, is_delete, is_new, w.value, previous.value
FROM key_writes AS w LEFT JOIN previous USING (id)
WHERE w.revision > ? AND w.revision <= ? ORDER BY w.revision, id
"""


class KeyWrite(NamedTuple):
    """
    A put or a delete of one key. This is a tuple, since there may be millions.

    :param is_new: whether the key did not exist before.
    :param value: what was put; None for a delete, or if values are not kept.
    :param previous: the value before; None if the key is new, or if that is unknown.
    """

    revision: int
    key: bytes
    is_delete: bool
    is_new: bool
    value: bytes | None
    previous: bytes | None


class Unknown(NamedTuple):
    """Writes with unknown previous values: how many, the first, and their keys."""

    writes: int
    revision: int
    lowest: bytes
    highest: bytes


@frozen
class KeyWrites:
    """
    Every write in a `KeyHistory`, in that history's database.

    Ranges of revisions are given by ``after`` (exclusive) and ``last`` (inclusive).

    :param has_values: whether the values of puts are kept.
    """

    _database: sqlite3.Connection
    has_values: bool

    def add(self, changes: Iterable[Change], source: int) -> None:
        """Record changes, once the history has counted them."""

        def rows() -> Iterator[tuple[object, ...]]:
            for revision, is_delete, row in changes:
                key, value, _lease = split_row(row)
                is_new = is_first_version(row)
                kept = value if self.has_values and not is_delete else None
                yield key, is_delete, is_new, kept, revision, source

        self._database.executemany(_ADD, rows())

    def between(self, after: int, last: int) -> Iterator[KeyWrite]:
        """Yield the writes of a range of revisions, in etcd's order."""
        return map(KeyWrite._make, self._database.execute(_BETWEEN, (after, last)))

    def want_previous(self, after: int, last: int, *, known_after: int) -> None:
        """
        Ask for the previous values in a range of revisions, and take those that the
        keys' earlier writes tell.

        :param known_after: the revision from which the history has no gap up to
            ``last``. An older write may have been replaced in a gap.
        """
        require_space(0)
        self._database.execute(
            "CREATE INDEX IF NOT EXISTS by_key ON key_writes (key, revision)"
        )
        span = {"after": after, "last": last, "known_after": known_after}
        self._database.execute(_WANT, span)

    def unknown(self, after: int, last: int) -> Unknown | None:
        """Sum up a range's wanted previous values that are unknown; None if none is."""
        query = f"SELECT count(*), min(revision), min(key), max(key) FROM {_UNKNOWN}"  # noqa: S608 - a constant
        found = Unknown(*self._database.execute(query, (after, last)).fetchone())
        return found if found.writes else None

    def unknown_keys(self, after: int, last: int) -> Iterator[bytes]:
        """Yield the keys that `unknown` counts."""
        rows = self._database.execute(f"SELECT key FROM {_UNKNOWN}", (after, last))  # noqa: S608 - a constant
        return (key for (key,) in rows)

    def take_previous(self, after: int, last: int, state: Comparison) -> None:
        """
        Take a range's unknown previous values from the state at revision ``after``.

        The history must have no gap in that range.
        """
        query = f"SELECT id, key FROM {_UNKNOWN}"  # noqa: S608 - a constant
        rows = self._database.execute(query, (after, last))
        while batch := rows.fetchmany(_UPDATES_AT_ONCE):
            require_space(0)
            self._database.executemany(
                "UPDATE previous SET value = ? WHERE id = ?",
                ((state.past_value(key), number) for number, key in batch),
            )
