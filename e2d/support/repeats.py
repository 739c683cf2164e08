"""Keeps a problem that lasts from filling the log."""

from __future__ import annotations

from attrs import define, field

from twisted.internet.interfaces import IReactorTime

from e2d.cluster.wording import without_numbers

_REMINDER_SECONDS = 3600.0


@define(eq=False, repr=False)
class RepeatFilter:
    """A filter that lets each kind of problem be logged once an hour."""

    _clock: IReactorTime
    _passed_at: dict[str, float] = field(factory=dict, init=False)

    def is_new(self, problem: str) -> bool:
        """
        Whether to log a problem now, because none like it was logged in the last hour.
        """
        now = self._clock.seconds()
        kind = without_numbers(problem)
        self._passed_at = {
            passed_kind: at
            for passed_kind, at in self._passed_at.items()
            if now - at < _REMINDER_SECONDS
        }
        if kind in self._passed_at:
            return False
        self._passed_at[kind] = now
        return True

    def clear(self) -> None:
        """Forget the logged problems, so that the next problem is logged at once."""
        self._passed_at.clear()
