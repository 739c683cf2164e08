"""The changes of some keys, by revision, with what is known of their times."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from itertools import groupby
from operator import itemgetter

from attrs import evolve, frozen

from e2d.archive.rows import Selection, split_row
from e2d.archive.segments import EXACT, Mark
from e2d.model.changes import Change
from e2d.undo.temporary_files import require_space, scratch_database

_RUN_REVISIONS = 100
"""Deletes belong together if they are so near, and `EXACT` near in time."""

_LEAP = 10
"""A revision that deletes so many times more than the one before is shown apart."""

_SCHEMA = """
CREATE TABLE changes (revision INTEGER PRIMARY KEY, source INTEGER, puts INTEGER,
    deletes INTEGER, key BLOB, value BLOB);
CREATE TABLE marks (revision INTEGER PRIMARY KEY, began REAL, ended REAL);
"""

_ADD = """
INSERT INTO changes VALUES (?, ?, ?, ?, ?, ?) ON CONFLICT (revision) DO UPDATE
SET puts = puts + excluded.puts, deletes = deletes + excluded.deletes
WHERE source = excluded.source
"""
"""A source may bring a revision in parts. Another one brings it a second time."""

_MARK = """
INSERT INTO marks VALUES (?, ?, ?) ON CONFLICT (revision) DO UPDATE
SET began = max(began, excluded.began), ended = min(ended, excluded.ended)
"""

_ENTRIES = """
SELECT revision, puts, deletes, key, value,
  (SELECT began FROM marks WHERE revision < c.revision ORDER BY revision DESC LIMIT 1),
  (SELECT ended FROM marks WHERE revision >= c.revision ORDER BY revision LIMIT 1)
FROM changes AS c WHERE revision > ? ORDER BY revision
"""

Span = tuple[int, int]
"""The revisions after the first number, up to the second."""


@frozen(kw_only=True)
class Entry:
    """
    One revision, or several in a row that only delete.

    :param key: the first one that was changed.
    :param value: of that key, if it was put and values are kept.
    :param after: a time before its first revision; None if none is known.
    :param before: likewise, a time by which that revision was there.
    """

    revision: int
    last_revision: int
    puts: int
    deletes: int
    key: bytes
    value: bytes | None
    after: datetime | None
    before: datetime | None

    @property
    def is_exact(self) -> bool:
        """Whether ``before`` is its time, to a few seconds."""
        return bool(self.after and self.before and self.before - self.after <= EXACT)


class History:
    """
    Takes changes from several sources, in any order.

    :param values: whether to keep them.
    """

    def __init__(self, selection: Selection, *, values: bool) -> None:
        self.selection = selection
        self._values = values
        self._database = scratch_database(_SCHEMA)
        self._known: list[Span] = []
        self._source = 0

    def next_source(self) -> None:
        """What is added from now on may repeat what was added before."""
        require_space(0)
        self._source += 1

    def add(self, changes: Iterable[Change]) -> None:
        """Take changes of any keys, in their order."""
        self._database.executemany(_ADD, self._rows(changes))

    def _rows(self, changes: Iterable[Change]) -> Iterator[tuple[object, ...]]:
        wanted = self.selection
        parts = (
            (revision, is_delete, *split_row(row))
            for revision, is_delete, row in changes
            if wanted.key in row
        )
        for revision, same in groupby(
            (e for e in parts if wanted.has(e[2])), itemgetter(0)
        ):
            counts, first = [0, 0], None
            for _, is_delete, key, value, _ in same:
                counts[is_delete] += 1
                first = first or (
                    key,
                    value if self._values and not is_delete else None,
                )
            yield revision, self._source, *counts, *(first or ())

    def discard(self, span: Span) -> None:
        """Drop what the current source has added in a span where it is not complete."""
        self._database.execute(
            "DELETE FROM changes WHERE source = ? AND revision > ? AND revision <= ?",
            (self._source, *span),
        )

    def add_mark(self, mark: Mark) -> None:
        """Note when the cluster had a revision."""
        times = (mark.began_at.timestamp(), mark.ended_at.timestamp())
        self._database.execute(_MARK, (mark.revision, *times))

    def cover(self, span: Span) -> None:
        """Note that all changes of a span have been added."""
        merged: list[Span] = []
        for after, last in sorted([*self._known, span]):
            if merged and after <= merged[-1][1]:
                merged[-1] = merged[-1][0], max(last, merged[-1][1])
            elif after < last:
                merged.append((after, last))
        self._known = merged

    def missing(self, span: Span) -> list[Span]:
        """The parts of a span that are not covered."""
        at, end = span
        found = []
        for after, last in [*self._known, (end, end)]:
            if at < min(after, end):
                found.append((at, min(after, end)))
            at = max(at, last)
        return found

    def entries(self, after: int) -> Iterator[Entry]:
        """All after a revision, the oldest first."""
        run, last = None, None
        for each in map(_entry, self._database.execute(_ENTRIES, (after,))):
            if run is not None and last is not None and _continues(last, each):
                deletes = run.deletes + each.deletes
                run = evolve(run, last_revision=each.revision, deletes=deletes)
            else:
                if run is not None:
                    yield run
                run = each
            last = each
        if run is not None:
            yield run


def _entry(
    row: tuple[int, int, int, bytes, bytes | None, float | None, float | None],
) -> Entry:
    revision, puts, deletes, key, value, after, before = row
    return Entry(
        revision=revision,
        last_revision=revision,
        puts=puts,
        deletes=deletes,
        key=key,
        value=value,
        after=None if after is None else datetime.fromtimestamp(after, UTC),
        before=None if before is None else datetime.fromtimestamp(before, UTC),
    )


def _continues(last: Entry, each: Entry) -> bool:
    """Whether it looks like one loop of deletes."""
    if last.puts or each.puts or each.deletes >= _LEAP * last.deletes:
        return False
    if each.is_exact and last.before and each.before:
        is_near = each.revision - last.revision <= _RUN_REVISIONS
        return is_near and each.before - last.before <= EXACT
    return each.revision == last.revision + 1 and each.before == last.before
