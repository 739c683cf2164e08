"""A test case for the schedule of rejoins, and its addresses."""

from __future__ import annotations

from random import Random

from twisted.trial.unittest import SynchronousTestCase

from e2d.gossip.rejoin.resolver import Resolution
from e2d.gossip.rejoin.scheduler import KnownAddresses, RejoinScheduler, RejoinSettings
from e2d.model import Address, GossipState

OWN = Address("10.0.0.1", 7980)
N2 = Address("10.0.0.2", 7980)
N3 = Address("10.0.0.3", 7980)
NAMED = Address("n.example", 7980)
REFUSED = "refused the connection"


class NoJitter(Random):
    """Makes all intervals as long as they can be."""

    def random(self) -> float:
        """Shorten nothing."""
        return 0.0


def known(
    *,
    ring: dict[Address, GossipState] | None = None,
    seeds: tuple[Resolution, ...] = (),
    discovered: tuple[Resolution, ...] = (),
    remembered: tuple[Address, ...] = (),
) -> KnownAddresses:
    """The known addresses; this node itself is always in the ring."""
    members = {OWN: GossipState.ALIVE, **(ring or {})}
    return KnownAddresses(
        ring=tuple(members.items()),
        seeds=seeds,
        discovered=discovered,
        remembered=remembered,
    )


class SchedulerTestCase(SynchronousTestCase):
    """Given a node that has contacted no address so far."""

    def setUp(self) -> None:
        """A scheduler without jitter."""
        self.scheduler = RejoinScheduler(RejoinSettings(), OWN, NoJitter())

    def asked(self, now: float, where: KnownAddresses) -> set[Address]:
        """The addresses that a round contacts; none of them answers."""
        addresses = self.scheduler.plan_round(now, where).addresses
        for address in addresses:
            self.scheduler.exchange_failed(address, REFUSED)
        return set(addresses)
