"""Decides whether a snapshot is taken now, later or not at all. Pure."""

from __future__ import annotations

from enum import Enum
from math import inf

from attrs import evolve, frozen

MAX_AGE_SECONDS = 24 * 3600.0
"""Seconds after which even an unchanged cluster is saved: stores may lose data."""

RETRY_SECONDS = 60.0
"""Seconds to wait after a failed snapshot, unless the interval is shorter."""

LOG_PAUSE_SECONDS = 30.0
"""The least time between two snapshots that the change log waits for."""

LIGHT_BYTES = 16 * 1024 * 1024
"""A change log up to this size takes only seconds to replay, so it is never heavy."""

_MAX_EARLY = 10
_EARLY_WINDOW_SECONDS = 600.0
"""At most `_MAX_EARLY` snapshots are early in this time: users may change nonstop."""


class Reason(Enum):
    """Why a snapshot is wanted. Each value follows "because" in the log."""

    INTERVAL = "the interval has passed"
    FIRST = "the cluster had none"
    AGE = "the last one is a day old, or the clock was set back"
    MISSING = "backups are missing from the store"
    USERS = "users or roles have changed"
    KEYS = "the keys for backups have changed"
    NAME = "the last one has another cluster.name"
    UNUSABLE = "etcd's minor version has changed, or the last one's record was deleted"
    MEMBERS = "members or users have changed"
    GAP = "the change log has missed changes"
    BROKEN_LOG = "the change log is broken"
    HEAVY_LOG = "the change log has outgrown the last one"
    DRILL = "a drill needs one"
    HASHED_DRILL = "a drill needs one with the hash of its keys"
    FAILED_DRILL = "a drill has failed"
    STOP = "e2d is stopping"
    OPERATOR = "a command or the repair of a full database asked for one"


_AWAITED_BY_LOG = (Reason.FIRST, Reason.GAP, Reason.KEYS)
_UNLOGGED = (Reason.USERS, Reason.KEYS, Reason.NAME, Reason.UNUSABLE)


@frozen
class Later:
    """The decision to look again after so many seconds."""

    seconds: float


@frozen(kw_only=True)
class Facts:
    """
    How the cluster and the store compare with the last snapshot.

    :param age: the snapshot's age in seconds; None if the cluster has none.
    :param has_members: whether it has the present members and users.
    :param has_line: whether it has the present line of etcd.
    :param has_revision: whether it has the revision that the request names.
    :param has_keys: whether it is known to have the configured keys.
    :param is_found: whether a search of the store has found it since it was written.
    :param is_missing: whether the store has lost it, or another backup.
    :param has_failed: whether the last scheduled attempt has failed.
    :param unlogged: a change that the change log cannot hold.
    :param logged_interval: the longer interval while the change log keeps up.
    :param log_bytes: the log's size since the snapshot; None unless it keeps up.
    """

    age: float | None
    changed: bool = False
    has_members: bool = True
    has_line: bool = True
    has_revision: bool = True
    has_keys: bool = True
    is_found: bool = True
    is_missing: bool = False
    has_failed: bool = False
    unlogged: Reason | None = None
    logged_interval: float = 0.0
    stored_bytes: int = 0
    log_bytes: int | None = None


@frozen
class Pace:
    """
    The interval, and the rate limits that earlier attempts have left.

    :param work: seconds for which the last attempt kept etcd busy. It rests as long.
    :param retry_at: when a failed snapshot is tried again.
    :param hurry_at: from when good news of the store may bring that forward.
    :param early: when the last snapshots ahead of the interval began.
    """

    interval: float
    work: float = 0.0
    rests_until: float = -inf
    log_waits_until: float = -inf
    retry_at: float = -inf
    hurry_at: float = -inf
    early: tuple[float, ...] = ()

    def allows_early(self, now: float) -> bool:
        """Whether a snapshot may be taken ahead of the interval."""
        recent = sum(now - began < _EARLY_WINDOW_SECONDS for began in self.early)
        return now >= max(self.rests_until, self.retry_at) and recent < _MAX_EARLY

    def next_look(self, age: float) -> float:
        """Seconds until a snapshot of this age may have to be followed by another."""
        left = self.interval - age if age < self.interval else self.interval
        return min(left, MAX_AGE_SECONDS - age)

    def pause_after(self, lasted: float) -> float:
        """Seconds until the next look, after a scheduled snapshot of this duration."""
        return max(self.next_look(0.0) - lasted, self.work)

    def after_attempt(
        self, request: Reason, reason: Reason, began: float, now: float, stalled: float
    ) -> Pace:
        """
        Return the limits after a snapshot, whether or not it has succeeded.

        :param stalled: seconds for which the store hung, and etcd had no work.
        """
        work = max(0.0, now - began - stalled)
        pace = evolve(self, work=work, rests_until=now + work, retry_at=-inf)
        if is_early(request, reason):
            return evolve(pace, early=(*self.early, began)[-_MAX_EARLY:])
        if request in _AWAITED_BY_LOG:
            pause = max(LOG_PAUSE_SECONDS, now - began)
            return evolve(pace, log_waits_until=now + pause)
        return pace

    def after_failure(self, now: float) -> Pace:
        """Return the limits after a scheduled snapshot has failed."""
        pause = min(RETRY_SECONDS, self.interval)
        return evolve(self, retry_at=max(now + pause, self.rests_until))

    def after_hurry(self, now: float) -> Pace:
        """Return the limits after a retry was brought forward."""
        return evolve(self, hurry_at=now + max(RETRY_SECONDS, 2 * self.work))


def is_early(request: Reason, reason: Reason) -> bool:
    """Whether the schedule takes a snapshot without waiting for the interval."""
    return request is Reason.INTERVAL and reason in _UNLOGGED


def decide(
    request: Reason, facts: Facts, pace: Pace, now: float
) -> Reason | Later | None:
    """
    Return why a snapshot is taken now, or when to ask again.

    :param request: `Reason.INTERVAL` for the scheduler's own regular look.
    :return: None if the last snapshot will do, provided that the store still has it.
    """
    if request is Reason.INTERVAL:
        return _scheduled(facts, pace, now)
    if _is_satisfied(request, facts):
        return None
    if request in _AWAITED_BY_LOG and now < pace.log_waits_until:
        return Later(pace.log_waits_until - now)
    return request


def _is_satisfied(request: Reason, facts: Facts) -> bool:
    """Whether the last snapshot meets a request, which may have waited for it."""
    if facts.age is None or facts.is_missing or not facts.is_found:
        return False
    return {
        Reason.FIRST: True,
        Reason.MISSING: True,
        Reason.GAP: facts.has_revision,
        Reason.KEYS: facts.has_keys,
        Reason.MEMBERS: facts.has_members,
        Reason.OPERATOR: not facts.changed,
    }.get(request, False)


def _scheduled(facts: Facts, pace: Pace, now: float) -> Reason | Later | None:
    if facts.unlogged is not None and pace.allows_early(now):
        return facts.unlogged
    if facts.age is None:
        return Reason.FIRST
    due = _due(facts, facts.age, pace)
    is_resting = now < pace.rests_until and not facts.has_failed
    if is_resting and not isinstance(due, Later):
        return Later(pace.rests_until - now)
    return due


def _due(facts: Facts, age: float, pace: Pace) -> Reason | Later | None:
    if facts.is_missing:
        return Reason.MISSING
    if not 0 <= age < MAX_AGE_SECONDS:
        return Reason.AGE
    if age < pace.interval:
        return Later(pace.next_look(age))
    if not facts.changed and facts.unlogged is None:
        return None
    return _beside_log(facts, age)


def _beside_log(facts: Facts, age: float) -> Reason | None:
    """Why changes need a snapshot after the interval; None if the log is enough."""
    if facts.log_bytes is None or age >= facts.logged_interval:
        return Reason.INTERVAL
    # The log has neither users nor members. Alerts wait for a success after a failure.
    if facts.unlogged or facts.has_failed or not (facts.has_members and facts.has_line):
        return Reason.INTERVAL
    is_heavy = facts.log_bytes > max(facts.stored_bytes, LIGHT_BYTES)
    return Reason.HEAVY_LOG if is_heavy else None
