"""
Lifeguard's extensions to SWIM: the health score of this node, and suspicion timeouts.

A node that is slow itself should not accuse others: the worse its score, the longer its
probes last. A suspicion starts with a long timeout, because the suspecting node may be
the one at fault. Each other peer that confirms it shortens the timeout.
"""

from __future__ import annotations

from math import floor, log

from e2d.swim.settings import SuspicionTimeouts


class Awareness:
    """
    A score of how slow or badly connected this node seems to be. A bad score lengthens
    its gossip probes.

    :param max_multiplier: the score stays below it.
    :ivar score: 0 for healthy; higher is worse.
    """

    def __init__(self, max_multiplier: int) -> None:
        self._max_score = max_multiplier - 1
        self.score = 0

    def apply_delta(self, delta: int) -> None:
        """Add ``delta`` to the health score, within its range. Lower is healthier."""
        self.score = min(max(self.score + delta, 0), self._max_score)

    def scale_timeout(self, seconds: float) -> float:
        """Lengthen a timeout according to how bad this node's health score is."""
        return seconds * (self.score + 1)


class Suspicion:
    """
    The suspicion that a peer has failed, and the deadline for refuting it.

    :param accuser: the peer that suspected it first. This does not count as a
        confirmation.
    :param timeouts: how long the suspect has to refute.
    :param now: when the suspicion began.
    """

    def __init__(self, accuser: bytes, timeouts: SuspicionTimeouts, now: float) -> None:
        self._timeouts = timeouts
        self._started_at = now
        self._accusers = {accuser}

    @property
    def deadline(self) -> float:
        """The time at which the suspected peer is declared dead; it may be past."""
        return self._started_at + remaining_suspicion_time(
            self._timeouts, len(self._accusers) - 1
        )

    def confirm(self, accuser: bytes) -> bool:
        """
        Record that another peer shares the suspicion that a node has failed, which
        shortens the time until that node is declared dead.

        :return: whether that is a new confirmation, and more confirmations still count.
        """
        enough = len(self._accusers) > self._timeouts.confirmations
        if enough or accuser in self._accusers:
            return False
        self._accusers.add(accuser)
        return True


def remaining_suspicion_time(timeouts: SuspicionTimeouts, confirmations: int) -> float:
    """
    The total seconds until a suspected peer is declared dead, given confirmations.
    """
    if not timeouts.confirmations:
        return timeouts.minimum
    shortened = log(confirmations + 1) / log(timeouts.confirmations + 1)
    seconds = timeouts.maximum - shortened * (timeouts.maximum - timeouts.minimum)
    return max(timeouts.minimum, _whole_milliseconds(seconds))


def _whole_milliseconds(seconds: float) -> float:
    return floor(seconds * 1000) / 1000
