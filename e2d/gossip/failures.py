"""Keeps the last error of gossip with each address, for the status."""

from __future__ import annotations

from collections.abc import Container, Sequence

from attrs import define, evolve, field

from e2d.advice.failure import Cause, Failure
from e2d.model import Address, GossipMember, GossipState
from e2d.swim.errors import Fault

KEEP_SECONDS = 120.0
"""Seconds for which an error counts. A missing peer is contacted every 30 seconds."""

MAX_ADDRESSES = 64
"""The most addresses whose errors are kept. Other nodes may claim any number."""

ACTION = "gossip with"
_ADDRESSES = "discovery or gossipAddr"
_KEYS = "gossip key (gossip.keys or, without it, the CA in caKey)"


@define(eq=False, repr=False)
class GossipFailures:
    """The addresses at which the last connection of this node has failed, and why."""

    _last: dict[Address, tuple[Failure, float]] = field(factory=dict, init=False)

    def failed(self, to: Address, kind: str, error: Exception, now: float) -> None:
        """Record a failed connection. ``kind`` is its label in the metrics."""
        failure = Failure.of_connection(error, ACTION, str(to), _ADDRESSES)
        if kind == Fault.SEALED:
            failure = evolve(failure, cause=Cause.CANNOT_DECRYPT, setting=_KEYS)
        elif kind == "no-reply":  # as a node of another ring does
            failure = evolve(failure, cause=Cause.HANGS_UP, error="")
        last, _ = self._last.pop(to, (None, now))
        self._last[to] = failure.following(last, now), now
        if len(self._last) > MAX_ADDRESSES:
            del self._last[next(iter(self._last))]

    def succeeded(self, to: Address) -> None:
        """Forget the error of an address that has answered."""
        self._last.pop(to, None)

    def current(
        self, ring: Sequence[GossipMember], sought: Container[Address], now: float
    ) -> dict[Address, Failure]:
        """
        The recent errors, except those of addresses where a member is alive.

        :param sought: the addresses outside the ring that this node still contacts.
        """
        if not self._last:
            return {}
        known = {one.address for one in ring}
        alive = {one.address for one in ring if one.gossip_state is GossipState.ALIVE}
        self._last = {
            address: (failure, at)
            for address, (failure, at) in self._last.items()
            if now - at < KEEP_SECONDS
            and address not in alive
            and (address in known or address in sought)
        }
        return {address: failure for address, (failure, _) in self._last.items()}
