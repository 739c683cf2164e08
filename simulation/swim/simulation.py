"""
Many peers of a gossip ring in one thread: one heap of events, one seed, no reactor.

The same seed gives the same run. Packets are encoded and decoded; the rest of the
framing, which has tests of its own, is left out. Each peer is driven as the daemon
drives it: effects in their order, one timer, and joins to all addresses that it ever
met.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from functools import lru_cache, partial
from heapq import heappop, heappush
from random import Random

from attrs import define, field, frozen

from e2d.swim import wire
from e2d.swim.effects import (
    Effect,
    Event,
    ExchangeState,
    PingByStream,
    SendPacket,
)
from e2d.swim.identity import Identity
from e2d.swim.messages import Ack, MemberState, Message, PeerAddress, PushPull
from e2d.swim.protocol import Swim
from e2d.swim.settings import LAN, Settings
from simulation.swim.network import SimulatedNetwork

__all__ = [
    "DriverSettings",
    "MakeSwim",
    "PropertyViolated",
    "SimulatedHost",
    "SwimSimulation",
    "Watch",
    "decode",
]

type MakeSwim = Callable[[Settings, Identity, Random], Swim]

IN_A_ROUND = 16
"""The same limit as for a round of joins in `e2d.gossip.rejoin.scheduler`."""

_HERE = frozenset({MemberState.ALIVE, MemberState.SUSPECT})

BUFFERED = 256
"""Packets that an operating system keeps for a process that does not read them."""


@define(eq=False, kw_only=True)
class SimulatedHost:
    """
    A machine with its disk, and the peer that runs there.

    :ivar number: of the machine in the network.
    :ivar name: of the peer.
    :ivar address: where the peer listens.
    :ivar meta: the metadata of the peer.
    :ivar known: addresses at which there ever was a peer; they are on its disk.
    :ivar asked: when it last tried to join each of them.
    :ivar rate: seconds that its clock counts in a real second.
    :ivar swim: the peer; None while it does not run.
    :ivar run_number: counts the starts; events for an earlier run are dropped.
    :ivar paused: whether it does nothing for now. It continues without knowing of the
        pause.
    :ivar waiting: packets that arrived meanwhile.
    :ivar left: whether it has announced that it leaves.
    :ivar highest: the highest incarnation that its peers ever had.
    :ivar due: when its timer fires, on its own clock.
    """

    number: int
    name: bytes
    address: PeerAddress
    meta: bytes = b"v1"
    known: set[PeerAddress] = field(factory=set)
    asked: dict[PeerAddress, float] = field(factory=dict)
    rate: float = 1.0
    swim: Swim | None = None
    run_number: int = 0
    paused: bool = False
    left: bool = False
    waiting: deque[tuple[Sequence[Message], PeerAddress]] = field(
        factory=lambda: deque(maxlen=BUFFERED)
    )
    highest: int = 0
    due: float | None = None

    @property
    def runs(self) -> bool:
        """Whether there is a peer that is not paused."""
        return self.swim is not None and not self.paused

    def local(self, now: float) -> float:
        """The time on the host's clock, which starts at its own number."""
        return 1000.0 * self.number + now * self.rate

    def real(self, local: float) -> float:
        """When its clock will show a time."""
        return (local - 1000.0 * self.number) / self.rate

    def lost(self, now: float) -> list[PeerAddress]:
        """
        The addresses that it tries to join: those of peers that it does not hold alive.

        It remembers all that it ever met, and tries a limited number in turns.
        """
        assert self.swim is not None
        peers = self.swim.peers()
        self.known |= {peer.address for peer in peers}
        present = {peer.address for peer in peers if peer.state in _HERE}
        present.add(self.address)
        turns = sorted(
            self.known - present,
            key=lambda each: (self.asked.get(each, -1.0), each.host),
        )
        for address in turns[:IN_A_ROUND]:
            self.asked[address] = now
        return turns[:IN_A_ROUND]

    def tell(
        self, call: Callable[[Swim, float], list[Effect]], now: float
    ) -> list[Effect]:
        """Call the peer, and return its effects."""
        assert self.swim is not None
        effects = call(self.swim, self.local(now))
        self.highest = max(self.highest, self.swim.incarnation)
        return effects


PORT = 7980
SEEDS = 3
MOMENT = 1e-4
SPINS = 1000
"""More calls of one peer at the same moment count as a busy loop."""


class PropertyViolated(AssertionError):
    """
    An invariant was violated.

    :ivar property: its name.
    """

    def __init__(self, name: str, detail: str) -> None:
        super().__init__(f"{name}: {detail}")
        self.property = name


@frozen(kw_only=True)
class DriverSettings:
    """
    What the daemon adds to the protocol.

    :param rejoin: seconds between two joins; None: never, as in memberlist.
    :param leave_seconds: how long a peer that leaves keeps running, at most.
    """

    rejoin: float | None = 30.0
    leave_seconds: float = 5.0


class Watch:
    """An observer of a simulation. Each method may raise `PropertyViolated`."""

    def told(self, host: SimulatedHost, news: Event, now: float) -> None:
        """A peer reported news."""

    def sent(self, host: SimulatedHost, packet: SendPacket, now: float) -> None:
        """A peer sent a packet."""

    def acted(self, host: SimulatedHost, now: float) -> None:
        """A peer was called."""


@lru_cache(maxsize=200_000)
def decode(part: bytes) -> Message:
    """Decode a message. Cached, because messages are values and sent to many peers."""
    return wire.decode(part)


@define(eq=False, kw_only=True)
class SwimSimulation:
    """
    A simulated ring.

    :param seed: of all random choices.
    :param size: the number of hosts; none runs at first.
    :param make: makes a peer; tests of mutants replace it.
    :ivar now: the time in seconds, from 0.
    """

    seed: int
    size: int
    settings: Settings = LAN
    driver: DriverSettings = field(factory=DriverSettings)
    make: MakeSwim = Swim
    watches: list[Watch] = field(factory=list)
    now: float = field(default=0.0, init=False)
    random: Random = field(init=False)
    network: SimulatedNetwork = field(init=False)
    hosts: list[SimulatedHost] = field(init=False)
    events: int = field(default=0, init=False)
    _heap: list[tuple[float, int, Callable[[], None]]] = field(factory=list, init=False)
    _count: int = field(default=0, init=False)
    _by_address: dict[PeerAddress, SimulatedHost] = field(factory=dict, init=False)
    _spins: tuple[int, float, int] = field(default=(-1, -1.0, 0), init=False)

    def __attrs_post_init__(self) -> None:
        self.random = Random(self.seed)
        self.network = SimulatedNetwork(self.random)
        self.hosts = []
        for _ in range(self.size):
            self.add_host(b"n%d" % len(self.hosts))

    # -- hosts ----------------------------------------------------------------------

    def add_host(self, name: bytes) -> SimulatedHost:
        """Add a machine on which nothing runs yet."""
        number = len(self.hosts)
        address = PeerAddress(
            bytes([10, number >> 16 & 255, number >> 8 & 255, number & 255]), PORT
        )
        host = SimulatedHost(number=number, name=name, address=address)
        self.hosts.append(host)
        self._by_address[address] = host
        return host

    def start(self, host: SimulatedHost, seeds: Iterable[SimulatedHost]) -> None:
        """Start a peer that knows the addresses of some others."""
        assert host.swim is None
        host.run_number += 1
        host.left = host.paused = False
        host.known |= {seed.address for seed in seeds if seed is not host}
        host.waiting.clear()
        host.swim = self.make(
            self.settings,
            Identity(name=host.name, address=host.address, meta=host.meta),
            Random(self.random.random()),
        )
        self._call(host, lambda swim, now: swim.start(now))
        self._rejoin(host, host.run_number)

    def crash(self, host: SimulatedHost) -> None:
        """End a peer at once."""
        host.swim, host.paused = None, False
        host.run_number += 1

    def wipe(self, host: SimulatedHost) -> None:
        """Erase the disk of a host."""
        assert host.swim is None
        host.known.clear()

    def leave(self, host: SimulatedHost) -> None:
        """Let a peer leave cleanly; it ends when the others have been told."""
        host.left = True
        self._call(host, lambda swim, now: swim.leave(now))
        self.after(self.driver.leave_seconds, partial(self._end, host, host.run_number))

    def update(self, host: SimulatedHost, meta: bytes) -> None:
        """Change the metadata of a peer."""
        host.meta = meta
        self._call(host, lambda swim, now: swim.update(meta, now))

    def pause(self, host: SimulatedHost, seconds: float) -> None:
        """Stop a peer for some seconds."""
        host.paused = True
        self.after(seconds, partial(self._go_on, host, host.run_number))

    def resume(self, host: SimulatedHost) -> None:
        """Let a paused peer continue now."""
        self._go_on(host, host.run_number)

    def seeds(self) -> list[SimulatedHost]:
        """What discovery finds: a few hosts that run, or did once."""
        running = [each for each in self.hosts if each.swim is not None]
        return (running or self.hosts)[:SEEDS]

    # -- time -----------------------------------------------------------------------

    def after(self, seconds: float, act: Callable[[], None]) -> None:
        """Do something later."""
        self._count += 1
        heappush(self._heap, (self.now + seconds, self._count, act))

    def run(self, seconds: float) -> None:
        """Let so many seconds pass."""
        until = self.now + seconds
        while self._heap and self._heap[0][0] <= until:
            self.now, _, act = heappop(self._heap)
            self.events += 1
            act()
        self.now = until

    # -- driving a peer -------------------------------------------------------------

    def _call(
        self, host: SimulatedHost, call: Callable[[Swim, float], list[Effect]]
    ) -> None:
        if not host.runs:
            return
        self._perform(host, host.tell(call, self.now))
        for watch in self.watches:
            watch.acted(host, self.now)
        self._arm(host)

    def _perform(self, host: SimulatedHost, effects: Iterable[Effect]) -> None:
        for effect in effects:
            match effect:
                case SendPacket():
                    self._send(host, effect)
                case ExchangeState():
                    self._exchange(host, effect)
                case PingByStream():
                    self._ping(host, effect)
                case _:
                    for watch in self.watches:
                        watch.told(host, effect, self.now)

    def _arm(self, host: SimulatedHost) -> None:
        assert host.swim is not None
        due = host.swim.next_timer()
        assert due is not None
        if due == host.due:
            return
        host.due = due
        # A timer must not fire early because of rounding.
        delay = max(0.0, host.real(due) - self.now) + 1e-6
        self.after(delay, partial(self._expire, host, host.run_number, due))

    def _expire(self, host: SimulatedHost, run_number: int, due: float) -> None:
        if host.run_number != run_number or host.due != due or not host.runs:
            return
        host.due = None
        self._check_progress(host)
        self._call(host, lambda swim, now: swim.handle_timer(now))

    def _check_progress(self, host: SimulatedHost) -> None:
        number, at, spins = self._spins
        same = number == host.number and self.now - at < MOMENT
        self._spins = (host.number, at if same else self.now, spins + 1 if same else 0)
        if spins > SPINS:
            raise PropertyViolated("progress", f"{host.name!r} spins at {self.now:.3f}")

    def _go_on(self, host: SimulatedHost, run_number: int) -> None:
        if host.run_number != run_number or not host.paused:
            return
        host.paused = False
        host.due = None
        waiting = list(host.waiting)
        host.waiting.clear()
        if self.random.choice((True, False)):  # either may come first
            self._call(host, lambda swim, now: swim.handle_timer(now))
        for messages, source in waiting:
            self._call(host, partial(_receive, messages, source))
        self._call(host, lambda swim, now: swim.handle_timer(now))

    def _end(self, host: SimulatedHost, run_number: int) -> None:
        if host.run_number == run_number:
            self.crash(host)

    def _rejoin(self, host: SimulatedHost, run_number: int) -> None:
        if host.run_number != run_number:
            return
        if host.runs and not host.left:
            lost = host.lost(self.now)
            self._call(host, lambda swim, now: swim.join(lost, now))
        if self.driver.rejoin is not None:
            pause = self.driver.rejoin * self.random.uniform(0.75, 1.0)
            self.after(pause, partial(self._rejoin, host, run_number))

    # -- packets --------------------------------------------------------------------

    def _send(self, host: SimulatedHost, packet: SendPacket) -> None:
        for watch in self.watches:
            watch.sent(host, packet, self.now)
        target = self._by_address.get(packet.to)
        if target is None:
            return
        messages: Sequence[Message] | None = None
        for delay in self.network.arrivals(host.number, target.number):
            if messages is None:
                messages = [decode(part) for part in packet.parts]
            arrive = partial(
                self._arrive, target, target.run_number, messages, host.address
            )
            self.after(delay, arrive)

    def _arrive(
        self,
        host: SimulatedHost,
        run_number: int,
        messages: Sequence[Message],
        source: PeerAddress,
    ) -> None:
        if host.swim is None:
            return
        if host.paused:
            host.waiting.append((messages, source))
        else:
            self._call(host, partial(_receive, messages, source))

    # -- connections ----------------------------------------------------------------

    def _exchange(self, host: SimulatedHost, effect: ExchangeState) -> None:
        """
        Exchange states over a connection. Hosts that are paused or cut off do not
        answer.
        """
        target = self._by_address.get(effect.to)
        if target is None:
            return
        delay = 3 * self.network.delay()
        self.after(delay, partial(self._asked, host, host.run_number, target, effect))

    def _asked(
        self,
        host: SimulatedHost,
        run_number: int,
        target: SimulatedHost,
        effect: ExchangeState,
    ) -> None:
        if not target.runs or not self.network.connects(host.number, target.number):
            return
        assert target.swim is not None
        reply, effects = target.swim.receive_state(
            effect.state, host.address, target.local(self.now)
        )
        target.known.add(host.address)
        self._call(target, lambda _swim, _now: effects)
        answered = partial(self._answered, host, run_number, effect, reply)
        self.after(self.network.delay(), answered)

    def _answered(
        self,
        host: SimulatedHost,
        run_number: int,
        effect: ExchangeState,
        reply: PushPull,
    ) -> None:
        if host.run_number != run_number:
            return
        host.known.add(effect.to)
        self._call(host, lambda swim, now: swim.handle_state_reply(effect, reply, now))

    def _ping(self, host: SimulatedHost, effect: PingByStream) -> None:
        target = self._by_address.get(effect.to)
        delay = 4 * self.network.delay()
        if target is None or delay > effect.seconds:
            return
        self.after(delay, partial(self._pinged, host, host.run_number, target, effect))

    def _pinged(
        self,
        host: SimulatedHost,
        run_number: int,
        target: SimulatedHost,
        effect: PingByStream,
    ) -> None:
        if host.run_number != run_number or not target.runs:
            return
        if not self.network.connects(host.number, target.number):
            return
        assert target.swim is not None
        ack = target.swim.answer_stream_ping(effect.ping)
        if isinstance(ack, Ack):
            sequence = ack.sequence
            self._call(host, lambda swim, now: swim.handle_stream_ack(sequence, now))


def _receive(
    messages: Sequence[Message], source: PeerAddress, swim: Swim, now: float
) -> list[Effect]:
    return swim.receive(messages, source, now)
