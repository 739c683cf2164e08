"""
The names of change log objects, and the revisions that they cover. Each object has
*marks*: revisions with the times at which they were read.

::

    <folder>/changes/<last revision>-<first revision>-<UTC time>.log

The last revision comes first, so a listing that begins at a revision has all that
follows it. The time is that of the last mark. Two objects of one name hold the same
revisions, so it does not matter which of them is stored.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime
from itertools import groupby

from attrs import evolve, frozen

from e2d.archive.names import TIME_FORMAT, ClusterFolder, parse_time

MAX_PART_BYTES = 16 * 1024 * 1024
"""
The size of the largest change log object that is merged; a merge holds it in memory.
"""

MAX_MERGED_BYTES = 256 * 1024 * 1024

_NAME = re.compile(r"(.*)/changes/([0-9]{20})-([0-9]{20})-([0-9]{8}T[0-9]{6}Z)\.log")


def log_prefix(folder: ClusterFolder) -> str:
    """The name prefix of a cluster's change log objects. It sorts after snapshots."""
    return f"{folder}/changes/"


@frozen(kw_only=True, order=True)
class LogName:
    """
    The name of a change log object: its folder, range of revisions and end time.

    :param ended_at: in UTC, in whole seconds, rounded down.
    """

    folder: ClusterFolder
    last: int
    first: int
    ended_at: datetime

    def __str__(self) -> str:
        """The change log object's path, relative to the root of the store."""
        revisions = f"{self.last:020d}-{self.first:020d}"
        return f"{log_prefix(self.folder)}{revisions}-{self.ended_at:{TIME_FORMAT}}.log"

    @classmethod
    def parse(cls, text: str) -> LogName | None:
        """Parse the path of a change log object; None if it is not such a path."""
        found = _NAME.fullmatch(text)
        if found is None:
            return None
        place, last, first, time = found.groups()
        folder = ClusterFolder.parse(place)
        ended_at = parse_time(time)
        if folder is None or ended_at is None or int(first) > int(last):
            return None
        return cls(folder=folder, last=int(last), first=int(first), ended_at=ended_at)

    @classmethod
    def joined(cls, parts: Sequence[LogName]) -> LogName:
        """The name of the object that results from merging consecutive objects."""
        return evolve(parts[-1], first=parts[0].first)


@frozen(order=True)
class LogObject:
    """A change log object in the store's listing: its name and size."""

    name: LogName
    stored_bytes: int

    def bytes_after(self, revision: int) -> int:
        """Estimate how many bytes of this change log object come after a revision."""
        whole = self.name.last - self.name.first + 1
        later = min(whole, max(0, self.name.last - revision))
        return self.stored_bytes * later // whole


type Span = Sequence[LogObject]
"""
Change log objects in order, with no revision missing between them.

Each object ends later than the previous object.
"""


def spans_of(objects: Iterable[LogObject]) -> list[Span]:
    """
    Group a cluster's change log objects into ranges of revisions without gaps.

    An object is left out if those before it already cover its revisions.
    """
    spans: list[list[LogObject]] = []
    end = 0
    for part in sorted(objects, key=lambda part: (part.name.first, -part.name.last)):
        if not spans or part.name.first > end + 1:
            spans.append([part])
        elif part.name.last > end:
            spans[-1].append(part)
        end = max(end, part.name.last)
    return list(spans)


def chain_from(objects: Iterable[LogObject], revision: int) -> Span:
    """
    The change log objects that continue a snapshot of this revision, up to the first
    gap.
    """
    spans = spans_of(part for part in objects if part.name.last > revision)
    return spans[0] if spans and spans[0][0].name.first <= revision + 1 else ()


def replaceable(objects: Sequence[LogObject], after: int, until: int) -> Span:
    """
    The objects that a replay after ``after`` up to ``until`` would use, but can do
    without because others hold the same revisions.
    """
    chain = chain_from(objects, after)
    spare = spans_of(set(objects).difference(chain))
    return [
        part
        for part in chain
        if part.name.first <= until
        and any(
            span[0].name.first <= max(part.name.first, after + 1)
            and span[-1].name.last >= min(part.name.last, until)
            for span in spare
        )
    ]


def merges(span: Span, now_at: datetime) -> Iterator[Span]:
    """
    Yield the groups of change log objects that should each be merged into one object.

    A group covers a past hour, or a past minute of the current hour.
    """

    def period(part: LogObject) -> datetime:
        ended_at = part.name.ended_at
        return (
            _minute(ended_at)
            if hour_of(ended_at) == hour_of(now_at)
            else hour_of(ended_at)
        )

    for start, parts in groupby(span, period):
        if start != _minute(now_at):
            yield from (
                group for group in _within_limits(list(parts)) if len(group) > 1
            )


def _within_limits(objects: Span) -> Iterator[Span]:
    group: list[LogObject] = []
    for part in objects:
        size = part.stored_bytes
        if size > MAX_PART_BYTES or size + _size(group) > MAX_MERGED_BYTES:
            yield group
            group = []
        if size <= MAX_PART_BYTES:
            group.append(part)
    yield group


def _size(objects: Span) -> int:
    return sum(part.stored_bytes for part in objects)


def _minute(moment: datetime) -> datetime:
    return moment.replace(second=0, microsecond=0)


def hour_of(moment: datetime) -> datetime:
    """Round a time down to the hour. The change log is merged and expires by hours."""
    return _minute(moment).replace(minute=0)
