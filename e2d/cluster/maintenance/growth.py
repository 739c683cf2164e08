"""
When the database will be full, judged by the bytes that were in use so far.

Note [Floor and flood]
----------------------
The bytes in use rise with each write and fall with each compaction, so their slope says
little. Growth shows in two ways.

The *floor* is the minimum of the bytes in use during the last two compactions. It has
no sawtooth pattern, and follows a large delete at once. It counts as growing if it rose
in each of three equal periods. A single import, or the history of a new workload,
raises it in at most two. A varying workload makes it fluctuate, so each rise must also
exceed half of its largest fall.

A *flood* is a rise in the last minute that is much faster than what compactions have
been freeing. It may be only history, which the next compactions remove. So it is a
warning only while it would fill the database before they come.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from collections.abc import Iterator, Sequence
from itertools import pairwise
from math import inf
from typing import NamedTuple

from attrs import define, field

HOUR = 3600.0
DAY = 86400.0

SAMPLE_SECONDS = 4.0
"""The minimum seconds between two samples of database size, to bound their number."""

FLOOR_SECONDS = 300.0
"""Seconds between two stored samples of the database's recent minimum size."""

STEP_SECONDS = (900.0, HOUR, 4 * HOUR, DAY, 3 * DAY)
"""
The lengths, in seconds, of the periods over which database growth is measured.

The period that predicts a full database soonest counts.
"""

STEPS_AHEAD = 200
"""
How many measuring periods a forecast of a full database looks ahead.

Slower growth is taken for noise.
"""

FLOOD_STEP_SECONDS = 20.0
FLOOD_FACTOR = 3.0
"""
How many times faster etcd's database must grow than compactions free space, to count as
a flood of writes.

The growth must be that fast in each of two measured periods. The factor allows for a
change of leader, which delays a compaction and so halves the rate at which space is
freed.
"""

FLOOD_AHEAD_SECONDS = 6 * HOUR
"""For how many seconds at most the last minute's growth is extrapolated."""

NEARLY_FULL_FRACTION = 0.8
"""The fraction of the quota in use at which the "nearly full" warning begins."""

WARNING_END_FRACTION = 0.75
"""The fraction of the quota in use below which the "nearly full" warning ends."""

NEARLY_FULL_SECONDS = 120.0
"""
Seconds for which a database must be nearly full before a warning is given.

Until then, an early compaction may show that only history filled it.
"""

SOON_SHARE = 0.5
"""
The fraction of the quota that must be in use for a "full soon" warning.

Below it, growth is too often the first filling of a database.
"""

SOON_HOLD_SECONDS = 3 * HOUR
SOON_RELIEF_FRACTION = 0.9
"""
The fraction of its earlier size to which a database must shrink to end a "full soon"
warning early.

Otherwise the warning lasts for `SOON_HOLD_SECONDS`, since growth comes in bursts.
"""


class Sample(NamedTuple):
    """A database's bytes in use, at a time of the reactor's clock."""

    time: float
    in_use_bytes: int


@define(eq=False)
class Growth:
    """
    Forecasts when a member's database will be full. See Note [Floor and flood].

    :ivar full_in_seconds: the seconds until the database is full at the present rate;
        infinite if it does not grow; None if that is not known yet.
    :ivar nearly_full: whether data that compactions keep takes most of the quota.
    :ivar full_soon: whether such data will fill the quota within a day.
    :ivar flooded: whether a flood will fill the quota before two compactions are due.
    :ivar quota_bytes: the quota at the last sample.
    """

    full_in_seconds: float | None = field(default=None, init=False)
    nearly_full: bool = field(default=False, init=False)
    full_soon: bool = field(default=False, init=False)
    flooded: bool = field(default=False, init=False)
    quota_bytes: int = field(default=0, init=False)
    _samples: deque[Sample] = field(factory=deque, init=False)
    _floors: deque[Sample] = field(
        factory=lambda: deque(maxlen=int(3 * STEP_SECONDS[-1] / FLOOR_SECONDS) + 2),
        init=False,
    )
    _since: float = field(default=0.0, init=False)
    _soon_until: float = field(default=-inf, init=False)
    _soon_share: float = field(default=0.0, init=False)

    def add(self, sample: Sample, quota_bytes: int, compaction_interval: float) -> None:
        """
        Record a sample of the database's size, and update the forecast and warnings.

        :param quota_bytes: the database's quota, above 0.
        :param compaction_interval: seconds of history that etcd keeps; 0 for all.
        """
        now = sample.time
        samples = self._samples
        if samples and now - samples[-1].time < SAMPLE_SECONDS:
            return
        # etcd compacts once in each interval, and at least hourly ("Auto Compaction" in
        # its op-guide/maintenance.md).
        window = 2 * min(compaction_interval, HOUR) + NEARLY_FULL_SECONDS
        while samples and samples[0].time < now - window:
            samples.popleft()
        if not samples:
            self._since = now
        samples.append(sample)
        self._judge_level(quota_bytes)
        flood = _flood_seconds(samples, window, quota_bytes)
        self.flooded = flood < window
        self.quota_bytes = quota_bytes
        if now - self._since < window:
            # It may be the rise between two compactions, unless these come too late.
            self.full_in_seconds = flood if self.flooded else None
            self._judge_trend(inf, sample.in_use_bytes / quota_bytes)
            return
        floor = Sample(now, min(recent.in_use_bytes for recent in samples))
        if not self._floors or now - self._floors[-1].time >= FLOOR_SECONDS:
            self._floors.append(floor)
        shortest = min(compaction_interval, DAY) + FLOOR_SECONDS
        lasting = min(self._trends(floor, window, shortest, quota_bytes), default=inf)
        self.full_in_seconds = min(flood, lasting)
        self._judge_trend(lasting, floor.in_use_bytes / quota_bytes)

    def _trends(
        self, floor: Sample, window: float, shortest: float, quota_bytes: int
    ) -> Iterator[float]:
        """
        Yield a forecast of the seconds until the database is full, for each period over
        which its minimum size has risen steadily.

        :param floor: the minimum size during the last ``window`` seconds.
        :param shortest: the shortest measuring period to use, in seconds.
        """
        floors = list(self._floors)
        if floor.in_use_bytes < floors[-1].in_use_bytes:
            floors.append(floor)
        for step in STEP_SECONDS:
            rate = _least_rate(floors, step, 3)
            if step < shortest or rate <= 0:
                continue
            recent = [
                sample for sample in floors if sample.time >= floor.time - 3 * step
            ]
            if 2 * step * rate <= max(_falls(recent), default=0):
                continue
            # The floor is as old as the window.
            used = floor.in_use_bytes + rate * window
            room = quota_bytes - min(used, self._samples[-1].in_use_bytes)
            if room / rate <= STEPS_AHEAD * step:
                yield max(0.0, room / rate)

    def _judge_level(self, quota_bytes: int) -> None:
        now = self._samples[-1].time
        start = now - NEARLY_FULL_SECONDS
        recent = [
            sample.in_use_bytes for sample in self._samples if sample.time >= start
        ]
        share = min(recent) / quota_bytes
        if share < WARNING_END_FRACTION:
            self.nearly_full = False
        elif share >= NEARLY_FULL_FRACTION and self._since <= start:
            self.nearly_full = True

    def _judge_trend(self, seconds: float, share: float) -> None:
        now = self._samples[-1].time
        if seconds < DAY and share >= SOON_SHARE:
            self._soon_until = now + SOON_HOLD_SECONDS
            self._soon_share = share
        elif share < SOON_RELIEF_FRACTION * self._soon_share:
            self._soon_until = -inf
        self.full_soon = now < self._soon_until


def _flood_seconds(samples: Sequence[Sample], window: float, quota_bytes: int) -> float:
    """
    Seconds until a burst of writes fills the database; infinite if there is no burst.
    """
    freed = sum(_falls(samples)) / window
    rate = _least_rate(samples, FLOOD_STEP_SECONDS, 2)
    if rate <= FLOOD_FACTOR * freed:
        return inf
    seconds = max(0, quota_bytes - samples[-1].in_use_bytes) / (rate - freed)
    return seconds if seconds <= FLOOD_AHEAD_SECONDS else inf


def _falls(samples: Sequence[Sample]) -> Iterator[int]:
    return (
        max(0, earlier.in_use_bytes - later.in_use_bytes)
        for earlier, later in pairwise(samples)
    )


def _least_rate(samples: Sequence[Sample], step: float, count: int) -> float:
    """
    The database's slowest growth, in bytes a second, in the last ``count`` periods of
    ``step`` seconds; 0 if the samples do not cover them all.
    """
    ends = [
        bisect_right(samples, (samples[-1].time - number * step, inf)) - 1
        for number in range(count, -1, -1)
    ]
    if ends[0] < 0 or len(set(ends)) < len(ends):
        return 0.0
    return min(
        (later.in_use_bytes - earlier.in_use_bytes) / (later.time - earlier.time)
        for earlier, later in pairwise(samples[index] for index in ends)
    )
