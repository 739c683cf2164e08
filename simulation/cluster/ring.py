"""
The gossip ring of a simulated cluster: which node hears which.

There are two implementations. `InstantRing` is quick and runs no protocol.
`simulation.cluster.gossip_ring.GossipRing` runs the daemon's own gossip service on a
network in memory.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from datetime import datetime
from typing import Protocol

from attrs import define, evolve, field, frozen

from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger
from zope.interface import implementer

from e2d.interfaces import IGossipRing
from e2d.model import (
    Address,
    Announcement,
    GossipState,
    NodeName,
    RingView,
)
from simulation.etcd.data_directory import FakeDisk
from simulation.membership import MemoryMembership, MemoryRing
from simulation.swim.network import Quality

__all__ = [
    "Cuts",
    "InstantRing",
    "MakeRing",
    "NodeContext",
    "SimulatedRing",
    "instant_ring",
]

_LIVE = frozenset({GossipState.ALIVE, GossipState.SUSPECT})

Cuts = Iterable[tuple[int, int]]
"""Pairs of host numbers: nothing gets from the first to the second."""


@frozen(kw_only=True)
class NodeContext:
    """
    What a ring needs to know about a daemon.

    :param number: of its host, on which no other daemon runs.
    :param place: the number in the addresses that the host has.
    :param address: the number in the addresses that the node advertises.
    :param seeds: the numbers in the addresses that it is configured to join.
    :param clock: of the daemon; it leaves out time that the process did not see.
    :param rate: seconds that this clock counts in a real second.
    :param unseen: how many seconds it has left out so far.
    :param disk: returns the disk that is mounted now.
    """

    number: int
    place: int
    address: int
    seeds: tuple[int, ...]
    clock: IReactorTime
    rate: float
    wall_clock: Callable[[], datetime]
    unseen: Callable[[], float]
    disk: Callable[[], FakeDisk]
    log: Logger


class SimulatedRing(Protocol):
    """
    What a simulated cluster needs from a ring.

    :ivar settled: seconds after the last fault until every node knows what every other
        node announces.
    :ivar missed: seconds for which a node may be away and still count as alive.
    """

    settled: float
    missed: float

    def enter(self, context: NodeContext) -> IGossipRing:
        """Add the node of a daemon that starts."""

    def crash(self, number: int) -> None:
        """Its daemon was killed."""

    async def leave(self, number: int) -> None:
        """Leave cleanly, as a daemon that stops. Idempotent."""

    def impose(self, cuts: Cuts, frozen: Iterable[int]) -> None:
        """
        Cut these links and no others.

        :param frozen: hosts whose daemons are stopped by SIGSTOP.
        """

    def set_quality(self, quality: Quality) -> None:
        """Set how well datagrams get through, if the ring uses any."""

    def divided(self) -> str | None:
        """Why the running nodes do not hold exactly each other alive; None: they do."""

    def advance(self, seconds: float) -> float:
        """
        Let time pass, until any node hears news.

        :return: how many seconds passed.
        """


type MakeRing = Callable[[IReactorTime, int], SimulatedRing]
"""Makes a ring from a clock and a seed."""


@implementer(IGossipRing)
@define(eq=False)
class _Seeded:
    """
    A node that is configured with seeds, and reports those that it has not met.

    Here a seed that was met stays met. The daemon's own ring forgets that when the seed
    dies, or some minutes after an answer from behind a translated address. So the
    safety of a bootstrap does not depend on how quickly a ring forgets.

    A node that advertises the address of a seed counts as the seed, because nobody is
    asked here. In the daemon's own ring somebody has to answer at that address.

    :param seeds: peer URLs and gossip addresses.
    """

    _node: MemoryMembership
    _seeds: Mapping[str, Address]
    _met: set[Address] = field(factory=set, init=False)

    def view(self) -> RingView:
        """See `IGossipRing.view`."""
        view = self._node.view()
        for member in view.members or ():
            # Its other metadata does not matter.
            if member.gossip_state in _LIVE:
                self._met.add(member.address)
        unmet = [at for at in self._seeds.values() if at not in self._met]
        return evolve(
            view, unreached_seeds=tuple(unmet), unreached_addresses=tuple(unmet)
        )

    def subscribe(self, listener: Callable[[], None]) -> None:
        """See `IGossipRing.subscribe`."""
        self._node.subscribe(listener)

    def announce(self, announcement: Announcement) -> None:
        """See `IGossipRing.announce`."""
        self._node.announce(announcement)

    async def send_message(self, to: NodeName, message: bytes) -> None:
        """See `IGossipRing.send_message`."""
        await self._node.send_message(to, message)

    def subscribe_to_messages(
        self, listener: Callable[[NodeName | None, bytes], None]
    ) -> None:
        """See `IGossipRing.subscribe_to_messages`."""
        self._node.subscribe_to_messages(listener)


@define(eq=False)
class InstantRing:
    """
    A ring on `simulation.membership`: quick, and without any protocol.

    A link that is cut in one direction is cut in both. A node that stands still is not
    heard by others but still hears them, and its times are not on its daemon's clock.
    """

    _clock: IReactorTime
    settled: float = 12.0
    missed: float = 8.0
    _ring: MemoryRing = field(init=False)
    _nodes: dict[int, MemoryMembership] = field(factory=dict, init=False)
    _cuts: tuple[tuple[int, int], ...] = field(default=(), init=False)
    _frozen: tuple[int, ...] = field(default=(), init=False)

    def __attrs_post_init__(self) -> None:
        self._ring = MemoryRing(self._clock)

    def enter(self, context: NodeContext) -> IGossipRing:
        """See `SimulatedRing.enter`."""
        assert context.number not in self._nodes
        node = self._ring.make_node(number=context.address)
        self._nodes[context.number] = node
        self._impose()
        others = [each for each in context.seeds if each != context.address]
        return _Seeded(
            node,
            {f"http://10.0.0.{n}:2380": Address(f"10.0.0.{n}", 7980) for n in others},
        )

    def crash(self, number: int) -> None:
        """See `SimulatedRing.crash`."""
        self._ring.kill(self._nodes.pop(number))

    async def leave(self, number: int) -> None:
        """See `SimulatedRing.leave`; it takes no time."""
        node = self._nodes.pop(number)
        if node.gossips:
            self._ring.stop(node)
        else:
            self._ring.kill(node)

    def impose(self, cuts: Cuts, frozen: Iterable[int]) -> None:
        """See `SimulatedRing.impose`."""
        self._cuts, self._frozen = tuple(cuts), tuple(frozen)
        self._impose()

    def set_quality(self, quality: Quality) -> None:
        """See `SimulatedRing.set_quality`; this ring uses no datagrams."""

    def divided(self) -> str | None:
        """See `SimulatedRing.divided`; nodes that are linked always hear each other."""
        return None

    def advance(self, seconds: float) -> float:
        """See `SimulatedRing.advance`; it uses the clock of the simulation."""
        return seconds

    def _impose(self) -> None:
        nodes = self._nodes
        self._ring.impose(
            [
                (nodes[one], nodes[other])
                for one, other in self._cuts
                if one in nodes and other in nodes
            ],
            [nodes[each] for each in self._frozen if each in nodes],
        )


def instant_ring(clock: IReactorTime, _seed: int) -> SimulatedRing:
    """Make an `InstantRing`."""
    return InstantRing(clock)
