"""
Finds nodes whose clock is ahead of this node's. Pure.

A node's summary says when it was made. It may have travelled for any time, so a summary
from the past proves nothing, but one from the future does. Of two clocks that differ,
the one that is behind notices, and its node tells the others.
"""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime

from attrs import define, field

from e2d.cluster.situation import Situation
from e2d.cluster.wording import duration_text

MAX_SKEW_SECONDS = 60.0
"""A smaller difference does no harm to pauses, certificates or the age of backups."""

CLOCK_REMEDY = (
    "correct the wrong clock, and turn on NTP there (`timedatectl set-ntp true`)"
)


@define(eq=False, repr=False)
class PeerClocks:
    """Remembers when each live node's summary was made, and when it arrived."""

    _arrivals: dict[tuple[str, datetime], float] = field(factory=dict, init=False)

    def warnings(self, situation: Situation) -> Iterator[str]:
        """Yield a line for each clock that is ahead. Call this in each turn."""
        observation = situation.observation
        summaries = [
            (peer.name, made_at)
            for peer in situation.peers
            if peer.alive and peer.state and peer.state.summary
            if (made_at := peer.state.summary.made_at)
        ]
        self._arrivals = {
            summary: self._arrivals.get(summary, observation.now)
            for summary in summaries
        }
        for (name, made_at), arrived in self._arrivals.items():
            # The age is by the steady clock, so that a corrected clock counts at once.
            age = observation.now - arrived
            ahead = (made_at - observation.now_at).total_seconds() + age
            if ahead > MAX_SKEW_SECONDS:
                by = duration_text(round(ahead / 60) * 60)
                yield (
                    f"the clock of {name} is about {by}"
                    f" ahead of the clock of {observation.local_name}"
                )
