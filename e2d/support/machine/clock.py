"""
A clock that counts only the time in which this process ran.

Note [Time that was not seen]
-----------------------------
After a minute's SIGSTOP, or with a virtual machine that was paused for a minute, every
deadline is overdue at once, and all other nodes seem to have been silent for a minute.
That is no evidence against them. So the reactor's clock, on which all deadlines are,
leaves out such time.

It notices it by a timer that reads the clock every second. If a reading is later than
that by more than `TOLERATED_DELAY_SECONDS`, the process did not run in between. The
clock then skips the delay, which moves all timers and ages with it.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from datetime import UTC, datetime

from attrs import define, field

from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger

from e2d.support.deadlines import cancel_timer

TICK_SECONDS = 1.0

TOLERATED_DELAY_SECONDS = 2.0
"""
The seconds by which a timer may be late before the process counts as suspended.

A shorter delay is due to a busy machine, and counts as running time.
"""


def wall_clock() -> datetime:
    """
    The current UTC time, for what outlives a reboot: pauses, snapshots, certificates.
    """
    return datetime.now(tz=UTC)


def boottime() -> float:
    """Seconds of CLOCK_BOOTTIME: monotonic, and counted while the machine sleeps."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


@define(eq=False, repr=False)
class RunningTimeClock:
    """
    A monotonic clock that leaves out the time in which this process was suspended.

    :param read_clock: the machine's monotonic clock.
    :ivar skipped_seconds: how many seconds were left out so far.
    """

    _read_clock: Callable[[], float]
    skipped_seconds: float = field(default=0.0, init=False)
    _logged_seconds: float = field(default=0.0, init=False)
    _last_read: float | None = field(default=None, init=False)
    _timer: IDelayedCall | None = field(default=None, init=False)
    _log: Logger = field(factory=Logger, init=False)

    def seconds(self) -> float:
        """
        Monotonic seconds without the time in which this process was suspended. The
        reactor uses this as its clock.
        """
        now = self._read_clock()
        if self._last_read is not None:
            late = now - self._last_read - TICK_SECONDS
            if late > TOLERATED_DELAY_SECONDS:
                self.skipped_seconds += late
            self._last_read = now
        return now - self.skipped_seconds

    def start(self, reactor: IReactorTime) -> None:
        """
        Start to detect suspensions of this process, and to exclude them from this
        clock.

        The reactor must use `seconds` as its clock.
        """
        self._last_read = self._read_clock()
        self._timer = reactor.callLater(TICK_SECONDS, self._tick, reactor)

    def stop(self) -> None:
        """Stop detecting suspensions of this process: all time counts from now on."""
        self._last_read = None
        cancel_timer(self._timer)
        self._timer = None

    def _tick(self, reactor: IReactorTime) -> None:
        self._timer = reactor.callLater(TICK_SECONDS, self._tick, reactor)
        if self.skipped_seconds != self._logged_seconds:
            self._log.warn(
                "e2d was suspended for {seconds} s (a stopped process or a paused"
                " machine). This time does not count towards declaring other nodes"
                " dead",
                seconds=round(self.skipped_seconds - self._logged_seconds, 1),
            )
            self._logged_seconds = self.skipped_seconds
