"""
Maps a time to a revision, although the clocks that dated backups may have been wrong.
The times come from snapshots and from the change log.

A *mark* is a revision with the time at which it was read: see `Mark`.

Note [Clock steps]
------------------
Only revisions are ordered. Two marks are *disputed* if the later revision has the
earlier time, and they do not tell which of them is wrong. But if the time leaps far
away and soon returns to where it was, the marks on both sides agree against those in
between, which are ignored. Any other dispute next to a time leaves that time unclear.

A clock that was set back for good also returns to where it was, just by running. So
marks of the log are only ignored if it shows the forward half of the leap as a jump
from one revision to a later one: see Note [Steps need a revision]. Within a revision,
or between two objects, that time may really have passed.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from datetime import datetime, timedelta
from itertools import chain, groupby, pairwise

from e2d.archive.segments import TIME_TOLERANCE, Mark

_MIN_LEAP = timedelta(seconds=30)
"""
The smallest jump in the recorded times of two revisions that may be ignored as a clock
error.
"""

_MIN_IDLE_LEAP = timedelta(minutes=10)
"""
The smallest gap between two marks of one revision that may count as a clock error.

A smaller gap may be time that really passed.
"""

_LONGEST_PAUSE = timedelta(days=30)
"""
The longest forward gap between the change log's timestamps that may be a real pause,
rather than a wrong clock.

If the timestamps later go back, a longer gap is blamed on the clock even if the log
shows no clock jump between two revisions. Otherwise a single timestamp from 1970 might
cause all others to be discarded.
"""

_LEAP_TO_DURATION_RATIO = 20
"""
How brief a jump of the clock must be for the backup timestamps taken during it to be
ignored.

The clock must have been wrong by at least this many times as long as the error lasted.
An error that lasts at most twice `TIME_TOLERANCE` is always brief enough.
"""

_MAX_CANDIDATES = 4


def disputed(
    marks: Iterable[Mark], loose: Collection[Mark] = ()
) -> tuple[set[Mark], set[Mark]]:
    """
    Find the marks whose times contradict the order of their revisions.

    :param loose: marks whose revision may have been read long before their recorded
        time.
    :return: the marks that are dated after a later revision, and the marks that are
        dated before an earlier revision.
    """
    ordered = sorted(marks, key=_order)
    ahead = set()
    behind = set()
    latest = earliest = None
    for mark in ordered:
        if latest and latest - mark.ended_at > TIME_TOLERANCE:
            behind.add(mark)
        if mark not in loose:
            latest = max(mark.began_at, latest or mark.began_at)
    for mark in reversed(ordered):
        if earliest and mark.began_at - earliest > TIME_TOLERANCE and mark not in loose:
            ahead.add(mark)
        earliest = min(mark.ended_at, earliest or mark.ended_at)
    return ahead, behind


def borders(marks: Sequence[Mark], moment: datetime) -> list[int]:
    """
    The indexes of the marks that are needed to find the revision at ``moment``.

    These are the marks on both sides of that time, and around both ends of each stretch
    in which a wrong clock contradicts the order of revisions.
    """
    ahead, behind = disputed(marks)
    sides = [
        (mark.ended_at <= moment, mark.began_at > moment, mark in ahead, mark in behind)
        for mark in marks
    ]
    changes = [
        index for index in range(1, len(sides)) if sides[index - 1] != sides[index]
    ]
    return sorted({*changes, *(index - 1 for index in changes)})


def before_jump(marks: Iterable[Mark], moment: datetime) -> Mark | None:
    """
    The last mark after which the clock jumps over ``moment``, if any.

    A gap between two marks of the same revision is not a jump.
    """
    for mark, later in reversed(list(pairwise(marks))):
        if _is_jump(mark, later) and mark.ended_at <= moment < later.ended_at:
            return mark
    return None


def without_leaps(
    marks: Iterable[Mark], loose: Collection[Mark], log: Sequence[Sequence[Mark]]
) -> list[Mark]:
    """
    Drop the marks that were recorded while a clock was briefly wrong.

    See Note [Clock steps].

    :param loose: the marks whose revision may have been read long before their
        timestamp.
    :param log: the marks of the change log, object by object.
    """
    logged = set(chain.from_iterable(log))
    jumps = [pair for part in log for pair in pairwise(part) if _is_jump(*pair)]
    ordered = sorted(marks, key=lambda mark: mark.revision)
    ahead, behind = disputed(ordered, loose)
    kept = ordered[:1]
    for index, mark in enumerate(ordered[1:], 1):
        left_at = kept[-1].ended_at
        leap = abs(mark.ended_at - left_at)
        least = _MIN_IDLE_LEAP if mark.revision == kept[-1].revision else _MIN_LEAP
        if leap > least and mark in (ahead if mark.ended_at > left_at else behind):
            tolerance = max(leap / _LEAP_TO_DURATION_RATIO, 2 * TIME_TOLERANCE)
            others = (
                later
                for later in ordered[index:]
                if abs(later.ended_at - mark.ended_at) > tolerance
            )
            # The marks of one revision are in no order: a snapshot may have it too.
            until, back = next(groupby(others, lambda later: later.revision), (0, ()))
            is_back = any(abs(later.ended_at - left_at) <= tolerance for later in back)
            has_jumped = any(
                abs(end.ended_at - start.ended_at - leap) <= tolerance
                for start, end in jumps
                if kept[-1].revision <= start.revision <= until
            )
            if is_back and (has_jumped or mark not in logged or leap > _LONGEST_PAUSE):
                continue
        kept.append(mark)
    return kept


def is_unclear(
    marks: Sequence[Mark],
    kept: Sequence[Mark],
    loose: Collection[Mark],
    moment: datetime,
) -> bool:
    """
    Whether wrong clocks make it impossible to tell etcd's revision at a moment.

    That is so if a mark next to the moment contradicts others, or is not trusted.

    :param kept: the marks that are trusted.
    :param loose: those whose revision may have been read long before their timestamp.
    """
    before = (mark for mark in kept if mark.ended_at <= moment)
    after = (mark for mark in kept if mark.began_at > moment and mark not in loose)
    last = max(before, key=_order, default=None)
    first = min(after, key=_order, default=None)
    ahead, behind = disputed(kept, loose)
    if last is None or first is None:
        return last in behind
    ignored = set(marks).difference(kept)
    is_within = any(last.revision < mark.revision <= first.revision for mark in ignored)
    # A pause that ends with the step back includes the time, by either clock.
    following = {mark for mark in kept if mark.revision == first.revision + 1}
    is_pause = last.revision == first.revision and following and not following & ahead
    return is_within or last in behind or (first in ahead and not is_pause)


def candidates(marks: Iterable[Mark], moment: datetime) -> list[Mark]:
    """
    The marks that may have been current at ``moment``, the nearest in time first.

    There can be several if clocks were wrong. After each of them, the timestamps pass
    ``moment``, go backwards, or end.
    """
    ordered = sorted(marks, key=_order)
    found = [
        mark
        for mark, later in pairwise(ordered)
        if mark.ended_at <= moment < later.ended_at
        or mark.began_at - later.ended_at > TIME_TOLERANCE
    ]
    found += [mark for mark in ordered[-1:] if mark.ended_at <= moment]
    nearest: dict[int, Mark] = {}
    for mark in sorted(found, key=lambda mark: abs(mark.ended_at - moment)):
        nearest.setdefault(mark.revision, mark)
    return list(nearest.values())[:_MAX_CANDIDATES]


def _is_jump(mark: Mark, later: Mark) -> bool:
    return (
        later.began_at - mark.ended_at > TIME_TOLERANCE
        and mark.revision < later.revision
    )


def _order(mark: Mark) -> tuple[int, datetime]:
    return mark.revision, mark.ended_at
