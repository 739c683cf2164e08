"""
Keeps the control loop's decisions, and writes its plans to the daemon's log.

`DecisionLog` keeps the last decisions, which ``e2d why`` shows. `PlanLog`
writes to the daemon's log.

Note [Few lines]
----------------
An outage is logged when it begins, when its cause changes, after 1, 2, 4 and more
minutes while it lasts, and when it is over. Causes that alternate still cost only a few
lines an hour:

- A cause that was logged before must last for some seconds before it is logged again.
  "Starting" between two failures doesn't.
- Each code has an allowance of lines. If it is used up, the cause at the time when it
  has a line again is logged. Warnings have an allowance of their own.

Note [No false alarm]
---------------------
A plan with a remedy is logged as a warning. But healthy joins and restores pass through
some such plans: every new member is a learner first. These are logged as information,
without the remedy, until they have taken longer than is usual. Their time is added up
over an outage, so that a step which fails in every other turn is warned of as well.

The waits of a start or a join are not logged at all for their first seconds.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from datetime import datetime

from attrs import define, evolve, field, frozen

from twisted.logger import Logger

from e2d.advice import capitalized, joined
from e2d.cluster.observation import Observation
from e2d.cluster.wording import duration_text, without_changing_numbers
from e2d.model.codes import Code
from e2d.status.node_status import facts
from e2d.status.report import Decision, PlanReport

DECISIONS_KEPT = 100
"""
The number of decisions kept for ``e2d why``: enough for a night of trouble, and a few
hundred kilobytes at the worst.
"""

FIRST_REMINDER = 60.0
"""Seconds after which an outage that lasts is logged for the second time."""

MAX_REMINDER_INTERVAL = 1800.0
"""The most seconds between two log lines about an outage that lasts."""

SETTLED_SECONDS = 10.0
"""
Seconds for which the cause of an outage must last before it is logged again. An etcd in
a crash loop is in the state "starting" for less than this.
"""

QUIET_SECONDS = 5.0
"""
Seconds for which the control loop may wait for an expected reason before the wait is
logged. Each wait during a healthy start is shorter.
"""

STEP_SECONDS = 600.0
"""Seconds for which the control loop does not log the same planned steps again."""

LINES_AT_ONCE = 6
"""How many lines the daemon may log in a burst about one kind of problem."""
REFILL_SECONDS = 900.0
"""
Seconds after which the daemon may log one more line about the same kind of problem. An
outage takes four lines in its first five minutes, and later two an hour.
"""

CAUSES_KEPT = 50
"""
The maximum number of reasons for waiting or halting that the control loop remembers
having logged during one outage.
"""

TRANSIENT_CODES = frozenset(
    {
        Code.STARTING.value,
        Code.STOPPING.value,
        Code.DEFRAGMENTING.value,
        Code.DATA_NOT_READ.value,
        Code.CHECKING_STORE.value,
        Code.LISTENING.value,
        Code.AGREEING.value,
    }
)
"""
The status codes that a normal start or bootstrap passes through. A short wait with only
these codes is not an outage.
"""

SPARE_CODE = Code.NO_SEAT.value
"""
The status code of a spare node that waits for a free member slot. A spare may wait for
months, so this is logged without reminders.
"""

_ALL_WELL_KIND = "over"
"""
The rate limiter's key for log lines which say that all is well. Lines about a problem
use the problem's status code.
"""


@frozen
class Cause:
    """
    The reason why the control loop waits or halts, without numbers that keep changing.
    """

    code: str | None
    remedy: str | None
    reason: str


def cause_of(report: PlanReport) -> Cause:
    """
    The reason why the control loop waits or halts, without numbers that keep changing.
    """
    return Cause(report.code, report.remedy, without_changing_numbers(report.reason))


_NOTHING_YET = PlanReport(
    kind="acting",
    code=None,
    reason="e2d has just started and is examining this node",
    remedy=None,
    steps=(),
    look_again_seconds=0.0,
)

_RESTARTING = evolve(_NOTHING_YET, reason="etcd was stopped for a restart")


@define(eq=False, repr=False, kw_only=True)
class DecisionLog:
    """
    Keeps the control loop's current plan and recent decisions, for ``e2d why``.

    :param log: writes each plan to the daemon's log.
    :ivar plan: the current plan.
    """

    _wall_clock: Callable[[], datetime]
    _log: PlanLog
    plan: PlanReport = field(default=_NOTHING_YET, init=False)
    _decisions: deque[Decision] = field(
        factory=lambda: deque(maxlen=DECISIONS_KEPT), init=False
    )

    def decisions(self) -> Sequence[Decision]:
        """The control loop's recent decisions, oldest first."""
        return tuple(self._decisions)

    def show_restart(self) -> None:
        """Make the status say that etcd is restarting, instead of the last plan."""
        self.plan = _RESTARTING

    def show_plan(self, report: PlanReport) -> None:
        """Store the control loop's new plan, and log what is new about it."""
        self.plan = report
        self._log.write(report)

    def record(
        self, report: PlanReport, observation: Observation, outcome: str
    ) -> None:
        """
        Keep a decision of the control loop for ``e2d why``, unless it repeats the one
        before.

        :param observation: what it was made from.
        :param outcome: the result of its steps.
        """
        last = self._decisions[-1] if self._decisions else None
        if (
            last is not None
            and _comparable(last.plan) == _comparable(report)
            and last.outcome == outcome
        ):
            return
        self._decisions.append(
            Decision(
                at=self._wall_clock(),
                plan=report,
                observation=tuple(facts(observation)),
                outcome=outcome,
            )
        )


def _comparable(report: PlanReport) -> tuple[object, ...]:
    """A value by which to compare plans, ignoring their times and counters."""
    # The step of a plan that waits repeats its reason.
    steps = report.steps if report.kind == "acting" else ()
    return (report.kind, steps, cause_of(report))


@define(eq=False, repr=False)
class _Allowance:
    """
    A token bucket for log lines: a burst of `LINES_AT_ONCE`, and one more line every
    `REFILL_SECONDS`.
    """

    _left: float = LINES_AT_ONCE
    _at: float = 0.0

    def take(self, now: float) -> bool:
        """Use up one log line of the rate limit; return False if none is left."""
        earned = (now - self._at) / REFILL_SECONDS
        self._left = min(LINES_AT_ONCE, self._left + earned)
        self._at = now
        if self._left < 1:
            return False
        self._left -= 1
        return True


@define(eq=False, repr=False)
class _Outage:
    """
    What has been logged about one outage, from the first problem until e2d logs that
    etcd serves again.

    :ivar codes: the problem codes that were logged, such as ``E2D-W14``, in order.
    :ivar logged: the causes that were logged, the most recent last.
    :ivar cause: the current cause.
    :ivar over_at: when the outage ended; None while it lasts.
    :ivar spent: the seconds spent in expected waits, by problem code and suggested
        remedy: see Note [No false alarm].
    :ivar lasted: the total seconds for which each problem code applied.
    """

    began: float
    codes: dict[str, None] = field(factory=dict)
    logged: deque[Cause] = field(factory=lambda: deque(maxlen=CAUSES_KEPT))
    cause: Cause | None = None
    cause_since: float = 0.0
    reminder_interval: float = FIRST_REMINDER
    remind_at: float = 0.0
    over_at: float | None = None
    spent: dict[tuple[str | None, str | None], float] = field(factory=dict)
    lasted: dict[str | None, float] = field(factory=dict)

    def should_log(self, cause: Cause, now: float) -> bool:
        """Record the current cause of the outage, and return whether to log it now."""
        self.over_at = None
        if cause != self.cause:
            self.cause = cause
            self.cause_since = now
        if cause not in self.logged:
            return True
        settled = now - self.cause_since >= SETTLED_SECONDS
        return (settled and cause != self.logged[-1]) or self.reminder_is_due(now)

    def reminder_is_due(self, now: float) -> bool:
        """Whether it is time to log again that the outage lasts."""
        return (
            self.cause is not None
            and self.cause.code != SPARE_CODE
            and (now >= self.remind_at)
        )

    def mark_logged(self, cause: Cause, now: float) -> None:
        """
        Record that a cause of the outage was logged, and schedule the next reminder.
        """
        if self.logged and self.reminder_is_due(now):
            self.reminder_interval = min(
                2 * self.reminder_interval, MAX_REMINDER_INTERVAL
            )
        self.remind_at = now + self.reminder_interval
        self.logged.append(cause)
        self.codes[cause.code or ""] = None

    def was_normal_start(self, now: float) -> bool:
        """
        Whether this period without service was only a start of etcd that took the usual
        time, and so no real outage.
        """
        return now - self.began < FIRST_REMINDER and TRANSIENT_CODES.issuperset(
            self.codes
        )


@define(eq=False, repr=False, kw_only=True)
class PlanLog:
    """
    Logs the control loop's plans, with few repetitions; see Note [Few lines].

    :param seconds: the reactor's clock.
    """

    _seconds: Callable[[], float]
    _log: Logger
    _outage: _Outage | None = field(default=None, init=False)
    _last_content: str | None = field(default=None, init=False)
    _steps: dict[tuple[str, ...], float] = field(factory=dict, init=False)
    _allowances: dict[str, _Allowance] = field(factory=dict, init=False)
    _last: tuple[PlanReport, float] | None = field(default=None, init=False)

    def write(self, report: PlanReport) -> None:
        """Log what is new about the control loop's plan, if anything is."""
        now = self._seconds()
        self._add_time_of_last(now)
        self._last = (report, now)
        if report.code is not None:
            self._write_problem(report, report.code, now)
        elif report.kind == "acting":
            self._write_steps(report, now)
        else:
            self._write_content(report, now)

    def _add_time_of_last(self, now: float) -> None:
        if self._outage is None or self._last is None:
            return
        last, at = self._last
        spent = self._outage.spent
        key = (last.code, last.remedy)
        lasted = self._outage.lasted
        lasted[last.code] = lasted.get(last.code, 0.0) + now - at
        if last.usual_seconds or last.code in TRANSIENT_CODES:
            spent[key] = spent.get(key, 0.0) + now - at

    def _is_too_short(self, report: PlanReport, outage: _Outage) -> bool:
        """
        Whether the node is in a routine wait that has not yet lasted long enough to be
        logged. A lost quorum is logged at once.

        :param report: what the node is waiting for.
        :param outage: the time spent on each kind of wait so far.
        """
        if report.code == Code.NO_QUORUM.value and self._last_content is not None:
            return False
        usual = report.usual_seconds or report.code in TRANSIENT_CODES
        spent = sum(
            seconds
            for (code, _), seconds in outage.spent.items()
            if code == report.code
        )
        return bool(usual) and report.remedy is None and spent < QUIET_SECONDS

    def _may_write(self, kind: str, now: float) -> bool:
        return self._allowances.setdefault(kind, _Allowance()).take(now)

    def _write_steps(self, report: PlanReport, now: float) -> None:
        recent = {
            steps: at for steps, at in self._steps.items() if now - at < STEP_SECONDS
        }
        steps = tuple(without_changing_numbers(step) for step in report.steps)
        if steps not in recent:
            self._last_content = None
            # The reason for steps begins with a verb, so it can be capitalized. Other
            # reasons may begin with a name.
            reason = capitalized(report.reason)
            self._log.info("{reason}", reason=reason, step=joined("; ", report.steps))
        self._steps = {**recent, steps: now}

    def _write_problem(self, report: PlanReport, code: str, now: float) -> None:
        if self._outage is None:
            self._outage = _Outage(began=now)
        outage = self._outage
        if outage.spent.get((code, report.remedy), 0.0) < report.usual_seconds:
            report = evolve(report, remedy=None)
        if self._is_too_short(report, outage):
            return
        cause = cause_of(report)
        kind = code if report.remedy is None else f"{code} warning"
        if not outage.should_log(cause, now) or not self._may_write(kind, now):
            return
        outage.mark_logged(cause, now)
        lasted = outage.lasted.get(code, 0.0)
        is_long = lasted >= FIRST_REMINDER or (report.remedy and report.usual_seconds)
        fields = {
            "code": code,
            "lasts": f" after {duration_text(lasted)}" if is_long else "",
            "reason": report.reason,
        }
        if report.remedy is None:
            self._log.info("{code}{lasts}: {reason} (`e2d explain {code}`)", **fields)
        else:
            self._log.warn(
                "{code}{lasts}: {reason}. What to do: {remedy} (`e2d explain {code}`)",
                **fields,
                remedy=report.remedy,
            )

    def _write_content(self, report: PlanReport, now: float) -> None:
        if self._outage is not None and not self._outage.codes:
            self._outage = None  # none of it was logged
        outage = self._outage
        if outage is None:
            if report.reason != self._last_content and self._may_write(
                _ALL_WELL_KIND, now
            ):
                self._log.info("{reason}", reason=report.reason)
                self._last_content = report.reason
            return
        if outage.over_at is None:
            outage.over_at = now
        if not self._may_write(_ALL_WELL_KIND, now):
            return
        self._outage = None
        self._last_content = report.reason
        if outage.was_normal_start(outage.over_at):
            self._log.info("{reason}", reason=report.reason)
        else:
            self._log.info(
                "Resolved after {lasted} ({codes}): {reason}",
                lasted=duration_text(outage.over_at - outage.began),
                codes=", ".join(outage.codes),
                reason=report.reason,
            )
