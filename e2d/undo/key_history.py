"""The changes of some keys, by revision, with what is known of their times."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from functools import lru_cache
from itertools import groupby
from operator import attrgetter
from typing import Any, NamedTuple

from e2d.archive.rows import Selection, key_in, split_row
from e2d.archive.segments import TIME_TOLERANCE, Mark
from e2d.cluster.etcd_keys import AGENTS, PREFIX, VOLATILE
from e2d.model.changes import Change
from e2d.undo import key_writes
from e2d.undo.kubernetes.envelope import is_marked
from e2d.undo.kubernetes.keys import ROOTS, Kubernetes
from e2d.undo.narrowing import Bounds, bounds_of
from e2d.undo.temporary_files import Growth, scratch_database

_RUN_REVISIONS = 100
"""
The maximum number of revisions between two deletes that are merged into one entry.

Their times must also be within `TIME_TOLERANCE` of each other.
"""

_REVISIONS_PER_SECOND = 5
"""The write rate assumed where times are unknown: a small Kubernetes cluster's."""

_MASS_DELETE_FACTOR = 10
"""
Closely spaced deletes are grouped in the history of keys, unless a revision deletes at
least this many times as many keys as the previous one.
"""

_SCHEMA = """
CREATE TABLE changes (revision INTEGER PRIMARY KEY, source INTEGER, puts INTEGER,
    deletes INTEGER, key BLOB, value BLOB, marked INTEGER, lowest BLOB, highest BLOB);
CREATE TABLE marks (revision INTEGER PRIMARY KEY, began REAL, ended REAL);
"""

_ADD = """
INSERT INTO changes VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT (revision) DO UPDATE
SET puts = puts + excluded.puts, deletes = deletes + excluded.deletes,
  lowest = coalesce(min(lowest, excluded.lowest), lowest, excluded.lowest),
  highest = coalesce(max(highest, excluded.highest), highest, excluded.highest)
WHERE source = excluded.source
"""
"""
The SQL that adds to a revision's counts of puts and deletes.

One source may deliver a revision in parts, which add up. The same revision from another
source is ignored.
"""

_MARK = """
INSERT INTO marks VALUES (?, ?, ?) ON CONFLICT (revision) DO UPDATE
SET began = max(began, excluded.began), ended = min(ended, excluded.ended)
"""

TIMES = """
  (SELECT began FROM marks WHERE revision < c.revision ORDER BY revision DESC LIMIT 1),
  (SELECT ended FROM marks WHERE revision >= c.revision ORDER BY revision LIMIT 1)
"""
"""
Two SQL expressions: the nearest known times before and after the etcd revision of a
key's change. The query must call the row of that change ``c``.
"""

_MOMENT = f"SELECT revision, {TIMES} FROM (SELECT ? AS revision) AS c"  # noqa: S608 - a constant

_ENTRIES = f"""
SELECT revision, puts, deletes, key, value, marked, lowest, highest, {TIMES}
FROM changes AS c WHERE revision > ? AND revision <= ? ORDER BY revision
"""  # noqa: S608 - a constant

_WRITES = """
SELECT total(puts + deletes) FROM changes WHERE revision > ? AND revision <= ?
"""

_DELETING = """
SELECT ifnull(min(revision) - 1, 0), ifnull(max(revision), 0) FROM changes
WHERE revision > ? AND revision <= ? AND (deletes OR marked)
"""

_LAST_BY = """
SELECT min(revision) FROM marks
WHERE revision > (SELECT ifnull(max(revision), 0) FROM marks WHERE began <= ?)
"""

_CLOCK_STEP = """
SELECT min(revision) FROM (
  SELECT revision, lag(began) OVER (ORDER BY revision) - ended AS back FROM marks
) WHERE revision > ? AND back > ?
"""


class Revisions(NamedTuple):
    """A range of revisions, from ``after`` (exclusive) to ``last`` (inclusive)."""

    after: int
    last: int


ALL_REVISIONS = Revisions(0, 1 << 62)


class Moment(NamedTuple):
    """A revision, with the Unix times between which it was written, where known."""

    revision: int
    after: float | None
    before: float | None

    @property
    def is_exact(self) -> bool:
        """Whether the time of this revision is known to within a few seconds."""
        limit = TIME_TOLERANCE.total_seconds()
        return bool(self.after and self.before and self.before - self.after <= limit)

    def is_near(self, later: Moment, seconds: float) -> bool:
        """
        Whether ``later`` is at most ``seconds`` after this moment, or is before it.

        Without exact times, this is estimated from the number of revisions.
        """
        if later.revision <= self.revision:
            return True
        if self.before and later.after and later.before:
            if self.is_exact and later.is_exact:
                return abs(later.before - self.before) <= seconds
            if later.after - self.before > seconds:
                return False
        return later.revision - self.revision <= seconds * _REVISIONS_PER_SECOND


class HistoryEntry(NamedTuple):
    """
    An entry in a history of etcd keys: one revision, or a series of revisions that only
    delete keys. This is a tuple, since there may be millions.

    :param key: the first key that was changed.
    :param value: the value of that key, if it was put and values are kept.
    :param after: a time before the entry's first revision; None if none is known.
    :param before: a time by which that revision was written; None if none is known.
    :param marked_at: the first known revision at which Kubernetes had marked the key
        for deletion; for several keys, the earliest.
    :param bounds: of the keys that the first revision deletes or marks, apart from
        e2d's own.
    """

    revision: int
    last_revision: int
    puts: int
    deletes: int
    key: bytes
    value: bytes | None
    after: datetime | None
    before: datetime | None
    marked_at: int | None = None
    bounds: Bounds = ()

    @property
    def marks(self) -> bool:
        """
        Whether this entry of a key history is the put that marked a Kubernetes object
        for deletion.
        """
        return self.marked_at == self.revision

    @property
    def began(self) -> int:
        """
        The revision at which Kubernetes marked this history entry's key for deletion,
        or else the entry's first revision.
        """
        return self.marked_at or self.revision

    @property
    def is_exact(self) -> bool:
        """
        Whether the time of this entry of a key history is known to within a few
        seconds.
        """
        return bool(
            self.after and self.before and self.before - self.after <= TIME_TOLERANCE
        )

    def precedes(self, moment: datetime | None) -> bool:
        """
        Whether this entry of a key history is known to have been written before a time.
        """
        return bool(moment and self.before and self.before < moment)


class KeyHistory:
    """
    The changes of selected keys, collected from several sources in any order.

    :param values: whether to keep the values of puts.
    :param every_key: whether to keep each write, and not only a revision's first.
    :ivar writes: each write; None without ``every_key``.
    :ivar known: the ranges of revisions whose changes have been read, in order.
    """

    def __init__(
        self, selection: Selection, *, values: bool, every_key: bool = False
    ) -> None:
        self.selection = selection
        self._values = values
        # Previous values are looked up in a past state, which has its own database.
        self._database = scratch_database(
            _SCHEMA + key_writes.SCHEMA, small_cache=values and every_key
        )
        self.writes = (
            key_writes.KeyWrites(self._database, values) if every_key else None
        )
        self.known: list[Revisions] = []
        self._source = 0
        self._last_mark: Mark | None = None
        self._growth = Growth()

    def next_source(self) -> None:
        """
        Begin reading the key history from another source (etcd or a backup), which may
        repeat revisions already added.
        """
        self._source += 1

    def add(self, changes: Sequence[Change]) -> None:
        """Record the changes that concern the selected keys; give them oldest first."""
        self._growth.add(len(changes), sum(len(change.row) for change in changes))
        wanted = self.selection
        # An agent's key is deleted whenever it stops, which is no mistake to undo.
        hidden = () if wanted.key.startswith(PREFIX) else (AGENTS,)
        selected = [
            change
            for change in changes
            if wanted.key in change.row  # much cheaper than to find its key
            and wanted.has(key := key_in(change.row))
            and not key.startswith(hidden)
        ]
        revisions = groupby(selected, attrgetter("revision"))
        rows = (self._row(list(together)) for _, together in revisions)
        self._database.executemany(_ADD, rows)
        if self.writes is not None:
            self.writes.add(selected, self._source)

    def _row(self, changes: list[Change]) -> tuple[object, ...]:
        """The SQLite row that sums up the changes of one revision."""
        revision, is_delete, row = changes[0]
        key, value, _lease = split_row(row)
        roots = self.selection.key if isinstance(self.selection, Kubernetes) else ROOTS
        marks = key.startswith(roots) and is_marked(value)
        deleted = [key_in(change.row) for change in changes if change.is_delete]
        gone = [name for name in deleted if not name.startswith((PREFIX, VOLATILE))]
        bounds = bounds_of(*gone, *([key] if marks else [])) or (None, None)
        kept = value if self._values and not is_delete else None
        puts = len(changes) - len(deleted)
        return revision, self._source, puts, len(deleted), key, kept, marks, *bounds

    def discard(self, span: Revisions) -> None:
        """
        Drop from the key history a range of revisions that the current source (etcd or
        a backup) delivered incompletely.
        """
        for table in ("changes", "key_writes"):
            self._database.execute(
                f"DELETE FROM {table} WHERE source = ?"  # noqa: S608 - fixed
                " AND revision > ? AND revision <= ?",
                (self._source, *span),
            )

    def add_mark(self, mark: Mark) -> None:
        """
        Record a time at which the cluster had a revision, to date the changes of keys.
        """
        if mark != self._last_mark:  # a segment begins where the last one ended
            times = (mark.began_at.timestamp(), mark.ended_at.timestamp())
            self._database.execute(_MARK, (mark.revision, *times))
            self._last_mark = mark

    def moment(self, revision: int) -> Moment:
        """Look up the times between which a revision was written."""
        return Moment(*self._database.execute(_MOMENT, (revision,)).fetchone())

    def last_by(self, time: datetime) -> int | None:
        """
        The last revision that may have been written by a time; None if any may have.

        A mark that is wrongly dated later hides none of those after it.
        """
        rows = self._database.execute(_LAST_BY, (time.timestamp(),))
        return next((revision for (revision,) in rows), None)

    def clock_step(self, after: int) -> int | None:
        """
        The first revision above ``after`` that is dated before an earlier revision.
        """
        rows = self._database.execute(
            _CLOCK_STEP, (after, TIME_TOLERANCE.total_seconds())
        )
        return next((revision for (revision,) in rows), None)

    def cover(self, span: Revisions) -> None:
        """Record that the history has all changes in a range of revisions."""
        after, last = span
        place = self._touching(span)
        if near := self.known[place]:
            after, last = min(after, near[0].after), max(last, near[-1].last)
        if after < last:
            self.known[place] = [Revisions(after, last)]

    def _touching(self, span: Revisions) -> slice:
        """Where ``known`` has the ranges that overlap or adjoin a range."""
        after, last = span
        first = bisect_left(self.known, after, key=attrgetter("last"))
        return slice(first, bisect_right(self.known, last, key=attrgetter("after")))

    def missing(self, span: Revisions) -> list[Revisions]:
        """The parts of a range of revisions whose changes have not been read yet."""
        at, end = span
        gaps = []
        for after, last in [*self.known[self._touching(span)], (end, end)]:
            if at < min(after, end):
                gaps.append(Revisions(at, min(after, end)))
            at = max(at, last)
        return gaps

    def count_writes(self, after: int, until: int) -> int:
        """The number of puts and deletes in a range of revisions."""
        return int(self._database.execute(_WRITES, (after, until)).fetchone()[0])

    def deleting(self, after: int, until: int) -> Revisions:
        """Narrow a range of revisions to its first and last delete or mark of one."""
        return Revisions(*self._database.execute(_DELETING, (after, until)).fetchone())

    def revisions(
        self, after: int, until: int = ALL_REVISIONS.last
    ) -> Iterator[HistoryEntry]:
        """
        Yield a history entry for each revision above ``after`` and up to ``until``,
        without merging nearby deletes into one entry.

        An entry also says when Kubernetes had marked its object for deletion. Only a
        revision's first key is tracked for that, since Kubernetes writes one key at a
        time.
        """
        marked: dict[bytes, int] = {}
        for entry in map(_entry, self._database.execute(_ENTRIES, (after, until))):
            earlier = marked.pop(entry.key, None)
            if entry.puts + entry.deletes > 1:  # a restore, which may have undone marks
                marked.clear()
            elif entry.marks:
                marked[entry.key] = earlier or entry.revision
            goes_on = earlier is not None and (entry.marks or entry.deletes)
            yield entry._replace(marked_at=earlier) if goes_on else entry

    def entries(
        self, after: int, until: int = ALL_REVISIONS.last
    ) -> Iterator[HistoryEntry]:
        """
        Yield the history between two revisions, oldest first. Revisions that look like
        one client's loop of deletes become one entry.
        """
        run = None
        last = None
        for entry in self.revisions(after, until):
            if run is not None and last is not None and _continues(last, entry):
                deletes = run.deletes + entry.deletes
                run = run._replace(last_revision=entry.revision, deletes=deletes)
                if entry.began < run.began:
                    run = run._replace(marked_at=entry.began)
            else:
                if run is not None:
                    yield run
                run = entry
            last = entry
        if run is not None:
            yield run


def _entry(row: tuple[Any, ...]) -> HistoryEntry:
    revision, puts, deletes, key, value, marked, lowest, highest, after, before = row
    return HistoryEntry(
        revision=revision,
        last_revision=revision,
        puts=puts,
        deletes=deletes,
        key=key,
        value=value,
        marked_at=revision if marked else None,
        bounds=() if lowest is None else (lowest, highest),
        after=_time(after),
        before=_time(before),
    )


@lru_cache(maxsize=4)  # neighbouring revisions have the same times
def _time(seconds: float | None) -> datetime | None:
    return None if seconds is None else datetime.fromtimestamp(seconds, UTC)


def bulk_of(history: KeyHistory, delete: HistoryEntry) -> Bounds:
    """
    The bounds of the keys that an entry deletes or marks.

    Its much smaller revisions do not count: they may be another client's routine.
    """
    span = Revisions(delete.revision - 1, delete.last_revision)
    most = max(entry.deletes for entry in history.revisions(*span))
    bounds: Bounds = ()
    for entry in history.revisions(*span):
        if entry.deletes * _MASS_DELETE_FACTOR >= most:
            bounds = bounds_of(*bounds, *entry.bounds)
    return bounds


class Burst(NamedTuple):
    """
    A series of closely spaced deletes, whatever is put in between.

    A write that marks a Kubernetes object for deletion counts as a delete.

    :param began: the first revision.
    :param bounds: of its keys.
    """

    began: int
    last: HistoryEntry
    deletes: int
    bounds: Bounds


def bursts_in(entries: Iterable[HistoryEntry]) -> Iterator[Burst]:
    """Yield the bursts of a history, given an entry for each revision."""
    burst: Burst | None = None
    puts = 0
    for entry in entries:
        if not (entry.deletes or entry.marked_at):
            puts += entry.is_exact or puts < _RUN_REVISIONS
            continue
        if burst and _is_near(
            burst.last, entry._replace(revision=entry.revision - puts)
        ):
            began = min(burst.began, entry.began)
            bounds = bounds_of(*burst.bounds, *entry.bounds)
            burst = Burst(began, entry, burst.deletes + entry.deletes, bounds)
        else:
            if burst:
                yield burst
            burst = Burst(entry.began, entry, entry.deletes, entry.bounds)
        puts = 0
    if burst:
        yield burst


def _continues(last: HistoryEntry, entry: HistoryEntry) -> bool:
    """Whether two history entries look like steps of one loop of deletes."""
    if last.puts or entry.puts or entry.deletes >= _MASS_DELETE_FACTOR * last.deletes:
        return False
    return _is_near(last, entry)


def _is_near(last: HistoryEntry, entry: HistoryEntry) -> bool:
    if entry.is_exact and last.before and entry.before:
        is_near = entry.revision - last.last_revision <= _RUN_REVISIONS
        return is_near and abs(entry.before - last.before) <= TIME_TOLERANCE
    return entry.revision == last.last_revision + 1 and entry.before == last.before
