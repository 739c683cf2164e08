"""
The deadlines and the clock of the SWIM protocol core.

Note [Two clocks]
    The driver's clock continues during a pause, and the core's does not. `Timers` keeps
    the difference as one number. All times inside the core are on the core's clock.
"""

from __future__ import annotations

from heapq import heapify, heappop, heappush
from math import floor

from attrs import frozen


@frozen
class ProbeDue:
    """The deadline for probing the next gossip peer."""


@frozen
class GossipDue:
    """The deadline for sending queued broadcasts to a few members."""


@frozen
class PushPullDue:
    """The deadline for the next full state exchange with a random member."""


@frozen
class ProbeUnanswered:
    """The deadline for a direct ping's ack, after which indirect pings are sent."""

    sequence: int


@frozen
class ProbeEnds:
    """The deadline at which a probe of a peer fails if there is still no ack."""

    sequence: int


@frozen
class IndirectPingEnds:
    """The deadline for the ack of a ping that was sent on behalf of another peer."""

    sequence: int


@frozen
class SuspicionEnds:
    """The deadline at which a peer that is still suspected is declared dead."""

    node: bytes


Deadline = (
    ProbeDue
    | GossipDue
    | PushPullDue
    | ProbeUnanswered
    | ProbeEnds
    | IndirectPingEnds
    | SuspicionEnds
)


class FixedIntervals:
    """
    Points in time at regular intervals, whatever happens between them.

    :param start: the first point is one interval later.
    :param seconds: the interval.
    """

    def __init__(self, start: float, seconds: float) -> None:
        self._next = start
        self._seconds = seconds

    def next_after(self, now: float) -> float:
        """The first periodic tick after ``now``; missed ticks are skipped."""
        if self._next <= now:
            missed = floor((now - self._next) / self._seconds)
            self._next += (missed + 1) * self._seconds
        return self._next


type _Entry = tuple[float, int, Deadline]
"""An item of the timer heap: the due time, a serial number, and the deadline."""

_STALE_ENTRIES = 64
"""
The number by which stale timers may outnumber valid ones before the heap is rebuilt.
"""


class Timers:
    """
    The SWIM core's deadlines, on a clock that stops while the process is suspended.

    :param late_after: see `e2d.swim.settings.Settings.late_after`.
    :param settle: see `e2d.swim.settings.Settings.settle_after_pause`.
    :ivar now: the time of the latest call, on the core's clock.
    """

    def __init__(self, *, late_after: float, settle: float) -> None:
        self._late_after = late_after
        self._settle = settle
        self._offset = 0.0
        self.now = float("-inf")
        self._serial = 0
        self._heap: list[_Entry] = []
        self._entries: dict[Deadline, _Entry] = {}

    def advance(self, driver_now: float) -> tuple[float, float]:
        """
        Advance the gossip protocol's clock; return its time and the seconds of any
        pause.

        A pause is a suspension of the process that has just ended. Mostly it is 0.

        The protocol's clock never goes back. After a pause, the earliest deadline is
        due only after a short grace period, so that packets which arrived in the
        meantime are read first. If it was due sooner than that before the pause, the
        clock stands still until then.
        """
        now = max(driver_now - self._offset, self.now)
        earliest = self._earliest()
        if earliest is not None and driver_now >= self.to_driver_clock(earliest):
            # Without this, a rounding error could keep a deadline from ever being due.
            now = max(now, earliest)
        if earliest is not None and now - earliest > self._late_after:
            return self._postpone_all(now, earliest)
        self.now = now
        return now, 0.0

    def resume(self, driver_now: float) -> tuple[float, float]:
        """
        Advance the gossip protocol's clock after the process was suspended.
        ``driver_now`` is the time on the caller's clock, which did not count the
        suspension.

        This is like `advance`, but assumes a pause, however short it seems.

        The protocol's deadlines are postponed so that waiting packets can be read
        first, unless there is time for that before the earliest deadline.

        :return: the protocol's time, and the seconds by which the deadlines were
            postponed.
        """
        now = max(driver_now - self._offset, self.now)
        earliest = self._earliest()
        if earliest is not None and earliest - now < self._settle:
            return self._postpone_all(now, earliest)
        self.now = now
        return now, 0.0

    def _postpone_all(self, now: float, earliest: float) -> tuple[float, float]:
        """
        Postpone all gossip deadlines after the process was suspended, by setting back
        the gossip protocol's clock.

        :param earliest: the earliest deadline.
        :return: the new time on that clock, and the delay in seconds.
        """
        resumed = earliest - self._settle
        pause = now - resumed
        self._offset += pause
        self.now = max(resumed, self.now)
        return self.now, pause

    def to_driver_clock(self, at: float) -> float:
        """
        Convert a time on the gossip protocol's clock, which stops while the process is
        suspended, to the caller's clock.
        """
        return at + self._offset

    def set(self, deadline: Deadline, at: float) -> None:
        """Schedule a timer of the gossip protocol, or move it to another time."""
        self._serial += 1
        entry = (at, self._serial, deadline)
        self._entries[deadline] = entry
        heappush(self._heap, entry)
        if len(self._heap) > 2 * len(self._entries) + _STALE_ENTRIES:
            self._heap = list(self._entries.values())
            heapify(self._heap)

    def cancel(self, deadline: Deadline) -> None:
        """Cancel a timer of the gossip protocol, if it is scheduled."""
        self._entries.pop(deadline, None)

    def next(self) -> float | None:
        """
        The time of the gossip protocol's earliest deadline on the caller's clock, if
        there is one.
        """
        earliest = self._earliest()
        return None if earliest is None else self.to_driver_clock(earliest)

    def take_due(self, now: float) -> Deadline | None:
        """Remove and return the gossip protocol's earliest deadline, if it is due."""
        earliest = self._earliest()
        if earliest is None or earliest > now:
            return None
        _, _, deadline = heappop(self._heap)
        del self._entries[deadline]
        return deadline

    def _earliest(self) -> float | None:
        heap = self._heap
        while heap and self._entries.get(heap[0][2]) is not heap[0]:
            heappop(heap)
        return heap[0][0] if heap else None
