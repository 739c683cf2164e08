"""Counts the traffic on the gossip port, for metrics."""

from __future__ import annotations

from collections import Counter

from attrs import define, field

from e2d.gossip.failures import GossipFailures
from e2d.model import RingTraffic


@define(eq=False, repr=False)
class Traffic:
    """
    Monotonic counters of gossip packets, connections, and their failures by reason.

    The reasons are constants of e2d, never received text, so that there are few.

    :ivar failures: the last error at each address.
    """

    packets_in: int = 0
    packets_out: int = 0
    bytes_in: int = 0
    bytes_out: int = 0
    streams_in: int = 0
    streams_out: int = 0
    suspicions: int = 0
    refutations: int = 0
    failures: GossipFailures = field(factory=GossipFailures, init=False)
    _dropped: Counter[str] = field(factory=Counter, init=False)
    _failed: Counter[str] = field(factory=Counter, init=False)

    def count_dropped(self, reason: str) -> None:
        """Count a gossip packet, or a message in one, that was ignored."""
        self._dropped[reason] += 1

    def count_failed(self, reason: str) -> None:
        """Count a gossip TCP connection that failed."""
        self._failed[reason] += 1

    def snapshot(self) -> RingTraffic:
        """A copy of the current values of the gossip traffic counters."""
        return RingTraffic(
            packets_in=self.packets_in,
            packets_out=self.packets_out,
            bytes_in=self.bytes_in,
            bytes_out=self.bytes_out,
            packets_dropped=dict(self._dropped),
            streams_in=self.streams_in,
            streams_out=self.streams_out,
            streams_failed=dict(self._failed),
            suspicions=self.suspicions,
            refutations=self.refutations,
        )
