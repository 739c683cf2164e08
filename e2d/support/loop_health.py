"""
Watches whether the turns of the control loop start, end, and succeed.

Note [Stuck and failing]
------------------------
A loop is *stuck* when a turn doesn't end, or the next one doesn't start. Nothing remote
can cause that, since every query of a turn has a shorter time limit of its own. A
restart of e2d may help, so the watchdog depends on it.

A loop is *failing* when all its turns end in an exception. The cause is a defect or the
disk, and a restart would not help. The status reports it, and the loop keeps trying.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime

from attrs import define, field

from e2d.status.node_status import stuck_report
from e2d.status.report import LoopReport, PlanReport
from e2d.support.services import PeriodicService

TURN_LIMIT = 60.0
"""Seconds that one turn may last. Every query in it has a shorter limit of its own."""

LATE_LIMIT = 30.0
"""Seconds by which the next turn may be late before the loop counts as stuck."""

FAILING_LIMIT = 60.0
"""
Seconds for which the control loop may keep failing before that is reported: about sixty
turns. A failing disk may recover meanwhile.
"""

LONGEST_ERROR = 240
"""The maximum number of characters shown of an error, which must fit in one line."""


@define(eq=False, repr=False)
class LoopHealth:
    """
    Counts and times the turns of the control loop, to detect that it is stuck or
    failing. See Note [Stuck and failing].

    :param due: when the first turn is due; this and every ``now`` in seconds of the
        reactor's clock.
    """

    _due: float
    _began: float | None = field(default=None, init=False)
    _turns: int = field(default=0, init=False)
    _failures: int = field(default=0, init=False)
    _succeeded: tuple[float, datetime] | None = field(default=None, init=False)
    _failing: tuple[float, str] | None = field(default=None, init=False)

    def began(self, now: float) -> None:
        """Record that a turn has started."""
        self._began = now
        self._turns += 1

    def ended(self, now: float, now_at: datetime, look_again: float) -> None:
        """
        Record that a turn has succeeded.

        :param look_again: seconds until the next one is due.
        """
        self._began = self._failing = None
        self._succeeded = (now, now_at)
        self._due = now + look_again

    def failed(self, now: float, error: BaseException) -> None:
        """Record that a turn raised. The next is due at once."""
        self._began = None
        self._failures += 1
        since = now if self._failing is None else self._failing[0]
        self._failing = (since, describe_error(error))
        self._due = now

    def stuck(self, now: float) -> str | None:
        """A line that says how the control loop is stuck; None if it is not."""
        if self._began is not None:
            lasted = now - self._began
            if lasted < TURN_LIMIT:
                return None
            return (
                f"e2d's control loop is stuck: one turn has lasted {lasted:.0f} s, and"
                f" the limit is {TURN_LIMIT:.0f} s"
            )
        late = now - self._due
        if late < LATE_LIMIT:
            return None
        return (
            f"e2d's control loop is stuck: its next turn is {late:.0f} s late, and the"
            f" limit is {LATE_LIMIT:.0f} s"
        )

    def problem(self, now: float) -> str | None:
        """
        A line that says why the control loop is stuck or failing; None if it is
        healthy.
        """
        stuck = self.stuck(now)
        if stuck is not None or self._failing is None:
            return stuck
        since, error = self._failing
        failing = now - since
        if failing < FAILING_LIMIT:
            return None
        return f"e2d's control loop has been failing for {failing:.0f} s: {error}"

    def report(self, now: float) -> LoopReport:
        """The health of the control loop, for the status report."""
        ended, ended_at = self._succeeded or (None, None)
        return LoopReport(
            turns=self._turns,
            failures=self._failures,
            last_success_at=ended_at,
            last_success_age_seconds=None if ended is None else now - ended,
            problem=self.problem(now),
        )


def describe_error(error: BaseException) -> str:
    """The type and message of an exception, in one line of limited length."""
    line = f"{type(error).__name__}: {' '.join(str(error).split())}"
    return line if len(line) <= LONGEST_ERROR else line[: LONGEST_ERROR - 1] + "…"


MONITOR_INTERVAL_SECONDS = 10.0


@define(eq=False, repr=False, kw_only=True)
class LoopMonitor(PeriodicService):
    """
    A service that reports a stuck control loop, which cannot report that itself.

    :param report: called with the problem, at each check that finds it.
    """

    _loop_health: LoopHealth
    _report: Callable[[PlanReport], None]
    _was_stuck: bool = field(default=False, init=False)

    async def _turn(self) -> float:
        # After a standstill of the whole machine this check may come before the late
        # turn. So only the second finding in a row is reported.
        stuck = self._loop_health.stuck(self._clock.seconds())
        if stuck is not None and self._was_stuck:
            self._report(stuck_report(stuck))
        self._was_stuck = stuck is not None
        return MONITOR_INTERVAL_SECONDS
