"""
Measures how long conditions have held. Decisions have no other memory of time.

Note [Since when]

Only what *this* e2d has seen without a gap since it started counts. A condition that
does not hold in one observation, or cannot be checked, starts again from zero. The
silence of a member is an exception: the etcd leader's counters prove afterwards that
the member stayed silent. The clock stands still while the machine sleeps, so that time
counts against no member.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from attrs import define, field

from e2d.cluster.conditions import Condition


@define(eq=False)
class ConditionTimers:
    """
    Tracks since when each condition has held without a gap; see Note [Since when].
    """

    _since: dict[Condition, float] = field(factory=dict, init=False)

    def update(
        self, now: float, conditions: Iterable[Condition]
    ) -> Mapping[Condition, float]:
        """
        Record which conditions hold now, and return since when each has held without a
        gap.

        :param now: seconds, as in the observation.
        """
        self._since = {
            condition: self._since.get(condition, now) for condition in conditions
        }
        return dict(self._since)
