"""Decides which of a cluster's snapshots and change log objects may be removed."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from datetime import datetime, timedelta
from itertools import groupby, product
from math import ceil, inf
from operator import attrgetter
from statistics import median

from attrs import frozen

from e2d.archive.catalogue import Catalogue, StoredSnapshot
from e2d.archive.change_log import LogName, LogObject, hour_of, spans_of
from e2d.archive.history import first_base
from e2d.archive.names import ClusterFolder, SnapshotName

NO_ROOM_ADVICE = (
    "give the snapshot store more space, or lower snapshot.retention and restart e2d;"
    " do not delete snapshots by hand"
)
"""The advice for an operator whose snapshot store is full."""

MAX_LOG_OBJECTS = 25_000
"""
The most change log objects that are listed to merge, expire or check them: nearly three
years of merged hours. A snapshot store that denies deletions may have millions.
"""

KEPT_SPANS = 3
"""
How many of the change log's newest gapless revision ranges stay restorable.

The snapshot that each range starts from is kept, despite the retention policy.
"""

_MAX_UPLOAD_TIME = timedelta(days=1)

_LEAP = timedelta(days=32)
"""A longer gap between two snapshots may be a wrong clock. Monthly ones have less."""

_WRONG_DATE_RATIO = 20
"""
How far a snapshot's date must be from those of its neighbours to be blamed on a wrong
clock.

This is a multiple of the number of days that the snapshots before and after it span.
"""


@frozen(kw_only=True)
class RetentionPolicy:
    """
    How many backups are kept. A backup stays if any of these rules keeps it.

    Only periods that have backups are counted, in UTC, and not from now on back.
    So a month of downtime, or a step of the clock, counts as one period at most.

    :param last: how many of the newest backups are kept. Marked ones are counted apart,
        so that e2d's own do not push out one that an operator has saved.
    :param hourly: for how many hours the newest backup of the hour is kept.
    :param daily: for how many days the newest backup of the day is kept.
    :param weekly: for how many weeks the newest backup of the week is kept.
    :param monthly: for how many months the newest backup of the month is kept.
    :param yearly: for how many years the newest backup of the year is kept.
    """

    last: int
    hourly: int
    daily: int
    weekly: int
    monthly: int = 0
    yearly: int = 0


@frozen
class LogNeeds:
    """
    The snapshots that are kept for a change log, despite the retention policy.

    :param bases: those onto which it would be replayed. See `first_base`.
    :param next_base: the one at which it can be cut next. See `_next_base`.
    """

    bases: frozenset[SnapshotName] = frozenset()
    next_base: SnapshotName | None = None


def keeping_rules(
    catalogue: Catalogue, folder: ClusterFolder, policy: RetentionPolicy
) -> dict[SnapshotName, list[str]]:
    """
    The rules that keep each backup of one cluster now; none for one that has expired.

    A rule is named like its field of the policy, and ``last`` comes first. That rule
    always keeps the newest backup.
    """
    newest_first = sorted(
        (stored for stored in catalogue.snapshots if stored.name.folder == folder),
        reverse=True,
    )
    dated = _without_wrong_dates(newest_first)
    marked = [stored for stored in newest_first if stored.is_marked]
    unmarked = [stored for stored in newest_first if not stored.is_marked]
    last = max(1, policy.last)
    kept = {
        "last": marked[:last] + unmarked[:last],
        "hourly": _newest_of_each(dated, policy.hourly, hour_of),
        "daily": _newest_of_each(dated, policy.daily, datetime.date),
        "weekly": _newest_of_each(dated, policy.weekly, _week),
        "monthly": _newest_of_long(dated, policy.monthly, attrgetter("year", "month")),
        "yearly": _newest_of_long(dated, policy.yearly, lambda date: (date.year,)),
    }
    rules: dict[SnapshotName, list[str]] = {stored.name: [] for stored in newest_first}
    for rule, snapshots in kept.items():
        for stored in snapshots:
            rules[stored.name].append(rule)
    return rules


def expired_snapshots(
    catalogue: Catalogue, folder: ClusterFolder, policy: RetentionPolicy
) -> tuple[StoredSnapshot, ...]:
    """
    The backups of one cluster that may be removed, oldest first; never the newest.
    """
    rules = keeping_rules(catalogue, folder, policy)
    own = (stored for stored in catalogue.snapshots if stored.name.folder == folder)
    return tuple(sorted(stored for stored in own if not rules[stored.name]))


def abandoned_uploads(
    catalogue: Catalogue, folder: ClusterFolder
) -> tuple[SnapshotName, ...]:
    """Unfinished snapshots of a cluster, a day older than its newest backup."""
    finished = [
        stored.name for stored in catalogue.snapshots if stored.name.folder == folder
    ]
    if not finished:
        return ()
    newest = max(finished)
    before = newest.taken_at - _MAX_UPLOAD_TIME
    return tuple(
        name
        for name in catalogue.unfinished
        if name.folder == folder and name < newest and name.taken_at < before
    )


def needed_by_log(
    log: Sequence[LogObject],
    snapshots: Sequence[SnapshotName],
    revisions: Mapping[SnapshotName, int],
) -> LogNeeds:
    """
    Find the snapshots that are kept for ``log``.

    :param snapshots: the cluster's snapshots, the oldest first.
    :param revisions: each snapshot's revision according to its manifest.
    """
    bases = []
    for span in reversed(spans_of(log)):
        run = LogName.joined([part.name for part in span])
        if base := first_base(run, snapshots, revisions):
            bases.append(base)
        if len(bases) == KEPT_SPANS:
            break
    return LogNeeds(frozenset(bases), _next_base(log, snapshots))


def _next_base(
    log: Sequence[LogObject], snapshots: Sequence[SnapshotName]
) -> SnapshotName | None:
    """
    The oldest daily snapshot at which a cut would shorten the change log.

    The log is cut only at a snapshot that precedes all its `kept_hours`. In a quiet
    cluster those span weeks, and the retention policy keeps no snapshot for so long.
    This choice stays the same until the cut, so the log has at most about twice its
    kept hours. It goes by dates, since a snapshot from the future allows no cut.
    """
    first_end = min((part.name.last for part in log), default=inf)
    daily = {
        name.taken_at.date(): name for name in snapshots if name.revision >= first_end
    }
    return daily[min(daily)] if daily else None


def logged_hours(log: Iterable[LogObject]) -> list[LogName]:
    """
    The first change log object of each hour, in the order of revisions.

    Only hours with changes count towards the retention period, so nothing expires
    through downtime. All objects between an hour's first and last belong to that hour,
    whatever their timestamps. So those among them that were dated by a wrong clock add
    no hours, and expire with their neighbours.
    """
    names = sorted(part.name for part in log)
    hours = [hour_of(name.ended_at) for name in names]
    starts = {hour: index for index, hour in reversed(list(enumerate(hours)))}
    firsts = []
    end = len(names)
    while end:
        end = starts[hours[end - 1]]
        firsts.append(names[end])
    return firsts[::-1]


def kept_hours(keep: float) -> int:
    """
    The number of hours of the change log to keep, to cover ``keep`` seconds.

    Only hours that have changes count: see `logged_hours`.
    """
    return ceil(keep / 3600) + 2


def expired_revision(
    log: Sequence[LogObject], snapshots: Iterable[SnapshotName], oldest_kept: LogName
) -> int:
    """
    The revision up to which the change log may be removed; 0 if none may.

    It is the revision of the last snapshot before the hour in which ``oldest_kept``
    ends.

    :param oldest_kept: the oldest object of the log that must be kept.
    """
    first = min(part.name.first for part in log if part.name >= oldest_kept)
    horizon = oldest_kept.ended_at.replace(minute=0, second=0)
    old = (
        name for name in snapshots if name.taken_at <= horizon and name.revision < first
    )
    return max((name.revision for name in old), default=0)


def _without_wrong_dates(
    newest_first: Sequence[StoredSnapshot],
) -> list[StoredSnapshot]:
    """
    Leave out the snapshots that were dated by a wrong clock.

    A date counts as wrong if the snapshots shortly before and after it have dates that
    are close to each other, far from it, and nearer to the median of all dates.
    """
    days = [snapshot.name.taken_at.toordinal() for snapshot in newest_first]
    usual = median(set(days)) if days else 0

    def is_wrong(index: int) -> bool:
        day = days[index]
        two_newer = days[max(0, index - 2) : index]
        two_older = days[index + 1 : index + 3]
        return any(
            0 < (newer - older + 1) * _WRONG_DATE_RATIO < abs(day - older)
            and abs(older - usual) < abs(day - usual)
            for newer, older in product(two_newer, two_older)
        )

    return [
        snapshot for index, snapshot in enumerate(newest_first) if not is_wrong(index)
    ]


def _newest_of_each(
    newest_first: Iterable[StoredSnapshot],
    count: int,
    period: Callable[[datetime], Hashable],
) -> list[StoredSnapshot]:
    newest: dict[Hashable, StoredSnapshot] = {}
    for stored in newest_first:
        newest.setdefault(period(stored.name.taken_at), stored)
    return list(newest.values())[:count]


def _newest_of_long(
    newest_first: Sequence[StoredSnapshot],
    count: int,
    period: Callable[[datetime], tuple[int, ...]],
) -> list[StoredSnapshot]:
    """
    The newest snapshot of each month or year. A wrong clock must not cost one of those.

    So a period that the clock returns to keeps its earlier snapshot too. One that is
    later than the present period is not counted, nor is the present one after a leap.
    """
    if not (count and newest_first):
        return []
    groups = groupby(newest_first, lambda stored: period(stored.name.taken_at))
    runs = [(key, list(run)) for key, run in groups]
    present, own = runs[0]
    if len(runs) > 1 and own[-1].name.taken_at - runs[1][1][0].name.taken_at > _LEAP:
        count += 1
    oldest = sorted({key for key, _run in runs if key <= present})[-count:][0]
    return [run[0] for key, run in runs if key >= oldest]


def _week(moment: datetime) -> Hashable:
    year, week, _day = moment.isocalendar()
    return year, week
