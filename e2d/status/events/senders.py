"""
Chooses the node that passes a cluster-wide event to its hooks. Pure.

It is the voter with the lowest id whose e2d is alive, and knows hooks. The leader would
be a poor choice: it is what changes, or dies, when most events happen. A voter that has
just been added or started is passed over, since it has not seen what was before. It
never passes over itself: the others may not know that it is new, and nobody would send.

The chosen node may have died a moment ago. So the others keep the event for a while,
and the next one sends it if the first turns out to be dead, or its etcd stays down.
They can't know whether it was sent already, so it may arrive twice.
"""

from __future__ import annotations

from math import inf

from attrs import define, field, frozen

from e2d.model import ClusterID, MemberID
from e2d.status.events import MAX_EVENTS, Event
from e2d.status.events.facts import Summary

STANDBY_SECONDS = 45.0
"""
Seconds for which a node keeps a cluster-wide event, in case its sender has died.

It gives gossip time to detect the death.
"""

NEW_SECONDS = 10.0
"""
Seconds for which other nodes pass over a new voter when they choose who sends cluster
events to the hooks.

The new voter's control loop has run by the end of that time.
"""


@frozen
class _HeldEvent:
    """
    An event that this node holds back, because another node should send it to hooks.

    :param senders: the voters that are chosen to send it before this node.
    """

    event: Event
    until: float
    senders: set[MemberID]


@define(eq=False)
class Standby:
    """
    Keeps cluster-wide events until it is clear which node sends them to hooks.

    :ivar _ahead: the live voters with a lower ID, which take precedence as senders.
        Each is mapped to the time until which it is too new to be relied on.
    """

    _kept: list[_HeldEvent] = field(factory=list, init=False)
    _ahead: dict[MemberID, float] = field(factory=dict, init=False)
    _cluster_id: ClusterID | None = field(default=None, init=False)

    def update(self, summary: Summary) -> None:
        """
        Update which live voters take precedence over this node in sending events to
        hooks. Call it in each turn.
        """
        ahead = {
            voter: until
            for voter, until in self._ahead.items()
            if voter in summary.alive
        }
        if (cluster := summary.cluster) is not None:
            is_known = cluster.cluster_id == self._cluster_id
            new_until = summary.now + NEW_SECONDS if is_known else -inf
            ahead = {
                voter: ahead.get(voter, new_until)
                for voter in cluster.voters
                if voter < cluster.local and voter in summary.alive
            }
            self._cluster_id = cluster.cluster_id
        self._ahead = ahead
        for kept in self._kept:
            kept.senders.intersection_update(ahead)

    def add(self, event: Event, now: float, absent: frozenset[MemberID]) -> None:
        """
        Hold a cluster-wide event until it is clear which node sends it to hooks.

        :param absent: the voters that can't have seen it.
        """
        senders = {voter for voter, until in self._ahead.items() if until <= now}
        kept = _HeldEvent(event, now + STANDBY_SECONDS, senders - absent)
        self._kept = [*self._kept, kept][-MAX_EVENTS:]

    def take(self, summary: Summary) -> list[Event]:
        """
        Remove and return the events that this node must send to its hooks now, oldest
        first.
        """
        own = []
        kept = []
        cluster = summary.cluster
        for held in self._kept:
            if not held.senders:
                own.append(held.event)
            elif summary.now < held.until:
                kept.append(held)
            elif cluster is not None and not held.senders & cluster.serving:
                own.append(held.event)
        self._kept = kept
        return own
