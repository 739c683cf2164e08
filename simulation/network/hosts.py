"""
A network in memory: several reactors on one clock, each of them a host.

Datagrams and connections are delayed, and some datagrams are lost or arrive twice, as
one seed decides. A link that is cut carries nothing until it is repaired, in one
direction or in both. Connections stand still meanwhile, as real ones do.

Real protocols run on it through Twisted's interfaces. `simulation.swim.network` is the
quick one, for simulated rings without reactors.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from itertools import count
from random import Random

from attrs import define, field

from twisted.internet import error
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IConnector, IDelayedCall, IListeningPort
from twisted.internet.protocol import (
    AbstractDatagramProtocol,
    ClientFactory,
    ServerFactory,
)
from twisted.internet.task import Clock, deferLater

from simulation.network.reactor import MemoryDaemonReactor, MemoryDatagramPort
from simulation.network.streams import (
    Attempt,
    End,
    Listeners,
    ListeningPort,
    accept,
    connection,
    follow,
    ip_address,
    meet,
    take,
)
from simulation.swim.network import Quality

__all__ = ["MemoryNetwork", "NetworkReactor"]

_EVERYWHERE = frozenset({"", "0.0.0.0", "::"})  # noqa: S104 - nothing is bound

_FEW_CALLS = 64
_BEGINNING = 1000.0


@define(eq=False)
class _Port(MemoryDatagramPort):
    """A port that sends to other hosts. It closes as late as a real one."""

    clock: NetworkReactor = field(kw_only=True)
    _closed: Deferred[None] | None = field(default=None, init=False)

    def write(self, packet: bytes, addr: tuple[str, int] | None = None) -> None:
        """Send it."""
        assert addr is not None
        if self.write_error is not None:
            raise self.write_error
        self.clock.network.send(packet, (self.clock.host, self.port), addr)

    def stopListening(self) -> Deferred[None]:
        """Close it; fires when it is free."""
        if self._closed is None:
            self._closed = deferLater(self.clock, 0, self._close)
        return follow(self._closed)

    def _close(self) -> None:
        del self.clock.network.datagram_ports[self.clock.host, self.port]
        self.listening = False
        self.protocol.doStop()


class NetworkReactor(MemoryDaemonReactor):
    """
    The reactor of one host.

    :ivar host: its address.
    :ivar connect_error: raised by each `connectTCP` while it is set.
    """

    def __init__(self, network: MemoryNetwork, host: str) -> None:
        super().__init__()
        self.network = network
        self.host = host
        self.connect_error: Exception | None = None
        self._ends: list[End] = []
        self._own_calls: list[IDelayedCall] = []

    # -- time -----------------------------------------------------------------------

    def seconds(self) -> float:
        """The time of the network's clock."""
        return self.network.clock.seconds()

    def callLater(
        self,
        delay: float,
        callable: Callable[..., object],  # noqa: A002 - Twisted's name
        *args: object,
        **kw: object,
    ) -> IDelayedCall:
        """Schedule a call on the network's clock."""
        call = self.network.clock.callLater(delay, callable, *args, **kw)
        if len(self._own_calls) > _FEW_CALLS:
            self._own_calls = self.getDelayedCalls()
        self._own_calls.append(call)
        return call

    def getDelayedCalls(self) -> list[IDelayedCall]:
        """The calls of this host only."""
        return [call for call in self._own_calls if call.active()]

    def advance(self, amount: float) -> None:
        """Not possible: advance the clock of the network."""
        raise NotImplementedError

    def keep(self, end: End) -> End:
        """Remember a new connection."""
        self._ends.append(end)
        return end

    @property
    def ends(self) -> list[End]:
        """This host's ends of open connections."""
        return [end for end in self._ends if end.is_open]

    # -- what arrives ---------------------------------------------------------------

    def take(self, arrived: Callable[[], object]) -> None:
        """Deliver an event of a connection to the process on this host."""
        arrived()

    def take_packet(self, arrived: Callable[[], object]) -> None:
        """Deliver a datagram."""
        arrived()

    # -- ports ----------------------------------------------------------------------

    def listenUDP(
        self,
        port: int,
        protocol: AbstractDatagramProtocol,
        interface: str = "",
        maxPacketSize: int = 8192,
    ) -> MemoryDatagramPort:
        """Open a port of this host."""
        if self.datagram_error is not None:
            raise self.datagram_error
        assert interface in _EVERYWHERE or interface == self.host
        opened = _Port(protocol, interface, port, maxPacketSize, clock=self)
        take(self.network.datagram_ports, (self.host, port), opened)
        self.datagram_ports.append(opened)
        opened.startListening()
        return opened

    def listenTCP(
        self,
        port: int,
        factory: ServerFactory,
        backlog: int = 50,
        interface: str = "",
    ) -> IListeningPort:
        """Open a port of this host."""
        assert interface in _EVERYWHERE or interface == self.host
        opened = ListeningPort(
            self, self.host, port, factory, self.network.stream_ports
        )
        opened.startListening()
        return opened

    def connectTCP(
        self,
        host: str,
        port: int,
        factory: ClientFactory,
        timeout: float = 30,
        bindAddress: tuple[str, int] | None = None,
    ) -> IConnector:
        """Connect to another host, or this one."""
        if self.connect_error is not None:
            raise self.connect_error
        attempt = Attempt(self, ip_address("TCP", host, port), factory)
        attempt.begin(timeout, error.TimeoutError())
        source = self.network.second.get(self.host, self.host)
        if bindAddress is not None:
            source, _ = bindAddress
            assert source == self.host
        self.network.dial(attempt, self, source, (host, port))
        return attempt


@define(eq=False)
class MemoryNetwork:
    """
    The hosts and the links between them.

    :param seed: of all random choices.
    :ivar quality: of all links. Only datagrams are lost or arrive twice.
    :ivar unreachable: hosts without a route.
    :ivar no_udp: links that drop datagrams, each from the first host to the second.
    :ivar second: the second addresses of hosts that have one. Connections leave from
        there unless they are bound.
    :ivar translated: for hosts behind a router that translates addresses: the address
        from which their connections arrive.
    """

    seed: int = 0
    quality: Quality = Quality(least_delay=0.001, most_delay=0.005)
    unreachable: set[str] = field(factory=set)
    second: dict[str, str] = field(factory=dict)
    translated: dict[str, str] = field(factory=dict)
    no_udp: set[tuple[str, str]] = field(factory=set)
    clock: Clock = field(factory=Clock, init=False)
    datagram_ports: Listeners = field(factory=dict, init=False)
    stream_ports: Listeners = field(factory=dict, init=False)
    _random: Random = field(init=False)
    _reactors: dict[str, NetworkReactor] = field(factory=dict, init=False)
    _cut: set[tuple[str, str]] = field(factory=set, init=False)
    _held: list[_Path] = field(factory=list, init=False)
    _numbers: count[int] = field(factory=lambda: count(50_000), init=False)

    def __attrs_post_init__(self) -> None:
        self._random = Random(self.seed)
        self.clock.advance(_BEGINNING)

    # -- for tests ------------------------------------------------------------------

    def reactor(self, host: str) -> NetworkReactor:
        """The reactor of a host."""
        if host not in self._reactors:
            self._reactors[host] = NetworkReactor(self, host)
        return self._reactors[host]

    def advance(self, seconds: float) -> None:
        """
        Let time pass, one call after the other: no call sees a later time than its own.
        """
        clock = self.clock
        end = clock.seconds() + seconds
        while clock.calls and clock.calls[0].getTime() <= end:
            clock.advance(max(0.0, clock.calls[0].getTime() - clock.seconds()))
        clock.advance(max(0.0, end - clock.seconds()))

    def cut(self, some: Iterable[str], others: Iterable[str]) -> None:
        """Cut all links between two groups of hosts."""
        those = tuple(others)
        for one in some:
            for other in those:
                self._cut.update({(one, other), (other, one)})

    def impose(self, links: Iterable[tuple[str, str]]) -> None:
        """
        Cut exactly these links, each from the first host to the second.

        Data that connections held back continues where it can.
        """
        self._cut = set(links)
        held, self._held = self._held, []
        for path in held:
            self.clock.callLater(self.take_time(), path.deliver)

    def heal(self) -> None:
        """Repair all links. Connections deliver what they held back."""
        self.impose(())

    def run(self, reactor: NetworkReactor) -> None:
        """Make this the reactor of its host."""
        self._reactors[reactor.host] = reactor

    # -- for hosts ------------------------------------------------------------------

    def is_cut(self, source: str, target: str) -> bool:
        """Whether the link from one host to another is cut."""
        return (source, target) in self._cut

    def hold(self, path: _Path) -> None:
        """Let a path deliver once the links are repaired."""
        self._held.append(path)

    def take_time(self) -> float:
        """Draw a delay, in seconds."""
        return self._random.uniform(self.quality.least_delay, self.quality.most_delay)

    def send(
        self, packet: bytes, source: tuple[str, int], target: tuple[str, int]
    ) -> None:
        """Send a datagram."""
        lost = self._random.random() < self.quality.loss
        link = (source[0], target[0])
        if lost or self.is_cut(*link) or link in self.no_udp:
            return
        duplication = self.quality.duplication
        twice = duplication and self._random.random() < duplication
        for _ in range(2 if twice else 1):
            self.clock.callLater(self.take_time(), self._arrive, packet, source, target)

    def dial(
        self,
        attempt: Attempt,
        reactor: NetworkReactor,
        leaving_from: str,
        target: tuple[str, int],
    ) -> None:
        """
        Connect to a port.

        The operating systems of both hosts do that, whatever happens to the processes.
        Each host must reach the other.
        """
        arriving_from = self.translated.get(reactor.host, leaving_from)
        source = (arriving_from, next(self._numbers))
        there = (reactor.host, target[0])
        back = (target[0], reactor.host)

        def arrive() -> None:
            port = self.stream_ports.get(target)
            if target[0] in self.unreachable:
                reactor.take(partial(attempt.fail, error.NoRouteError()))
            elif port is None:
                reactor.take(partial(attempt.fail, error.ConnectionRefusedError()))
            else:
                accepting = self.reactor(target[0])
                forth = _Path(self, (there,), accepting.take)
                dialled, accepted = connection(
                    reactor.keep(End(reactor, forth.carry, source, target)),
                    accepting.keep(
                        End(
                            accepting,
                            _Path(self, (back,), reactor.take).carry,
                            target,
                            source,
                        )
                    ),
                )
                accepts = partial(accept, port, accepted)
                reactor.take(
                    partial(meet, attempt, dialled, partial(accepting.take, accepts))
                )

        _Path(self, (there, back), _now).carry(arrive)

    def _arrive(
        self, packet: bytes, source: tuple[str, int], target: tuple[str, int]
    ) -> None:
        port = self.datagram_ports.get(target)
        if port is not None:
            arrived = partial(port.arrive, packet, source)
            self.reactor(target[0]).take_packet(arrived)


@define(eq=False)
class _Path:
    """
    One direction of a connection, which keeps the order.

    :param links: all links that it uses.
    :param take: called with each event that arrives.
    """

    _network: MemoryNetwork
    _links: tuple[tuple[str, str], ...]
    _take: Callable[[Callable[[], None]], None]
    _carried: deque[Callable[[], None]] = field(factory=deque, init=False)

    def carry(self, arrive: Callable[[], None]) -> None:
        """Call ``arrive`` at the other end, after a delay."""
        self._carried.append(arrive)
        self._network.clock.callLater(self._network.take_time(), self.deliver)

    def deliver(self) -> None:
        """Deliver the next event, unless a link is cut."""
        if any(self._network.is_cut(*link) for link in self._links):
            self._network.hold(self)
        else:
            self._take(self._carried.popleft())


def _now(arrived: Callable[[], None]) -> None:
    arrived()
