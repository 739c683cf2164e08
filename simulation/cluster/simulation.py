"""
Whole clusters in memory: the real loops of e2d on machines that fail, on one clock.

On each machine runs a real `e2d.loop.service.LoopService` with all its
parts. `simulation.etcd.world` has etcd, disks and the network between members, and
`simulation.cluster.ring` the gossip ring. All chance comes from one seed: the same seed
gives the same run.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from functools import lru_cache
from random import Random

from attrs import define, evolve, field

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock

from e2d.cluster.etcd_keys import PREFIX, RANGE_END, SIZE, ClusterKeys, read_keys
from e2d.cluster.policy import Policy
from e2d.model import MemberID, NodeName, Revision
from simulation.cluster.cloud import Cloud
from simulation.cluster.daemon import Host, SimulatedDaemon
from simulation.cluster.parts import REAL_PARTS, DaemonParts
from simulation.cluster.ring import MakeRing, SimulatedRing, instant_ring
from simulation.encryption import Encryption
from simulation.etcd.member import RULES, Rules
from simulation.etcd.raft import FakeConsensus
from simulation.etcd.store import Store
from simulation.etcd.world import EtcdWorld
from simulation.swim.network import CALM, Quality
from simulation.swim.simulation import PropertyViolated

__all__ = [
    "LINE",
    "PATIENCE",
    "WALL_ERROR",
    "ClusterSimulation",
    "keys_of",
    "size_of",
]

LINE = RULES[(3, 5)]

PATIENCE = Policy(
    required_size=1,
    peer_url="",
    discovery_keys=("discovery.initialPeers",),
    bootstrap_timeout=300.0,
    evict_after=60.0,
    keep_seat=180.0,
    missing_patience=90.0,
    orphaned_after=120.0,
)
"""With shorter delays than the defaults, so that each of them ends within a run."""

USER_SECONDS = 2.0
"""Between two writes of a user."""

SLACK_SECONDS = 1e-6
"""An event may happen this much late, because clocks are floats."""

DRIFTS = (0.0, 0.005, 0.02)
"""
By how much clocks are fast or slow; one is drawn for each seed. The last is extreme.
"""

WALL_ERROR = 5.0
"""By so many seconds at most the wall clock of a daemon is wrong."""

HIGHEST = 254
"""Hosts that move get the highest free address, new hosts the lowest."""

LINES = 400

MOST_MOMENTS = 1500
"""Events per second; some dozens are usual."""


@define(eq=False)
class ClusterSimulation:
    """
    See the module.

    :param size: the first ``requiredClusterSize`` of all machines, and their number.
    :param parts: the classes that the daemons consist of.
    :param rules: of the etcd release line.
    :param walls: factor for the errors of wall clocks; 0 makes them right.
    :param make_ring: makes the gossip ring.
    :param maintained: whether daemons defragment, and repair a full database.
    :param spools: a directory for the segments that wait on the machines' disks; None:
        daemons keep no change log.
    :ivar cloud: the provider of daemons that start; None: they have none.
    :ivar late: the part of all changes, 0 to 1, that take effect after their callers
        timed out.
    :ivar latency: the longest delay of a request and of its answer, in seconds.
    :ivar watches: called after each moment in which something happened.
    :ivar calls: called when a daemon sends a request to etcd, and when that has ended.
    :ivar removals: called when it requests the removal of a member.
    :ivar troubled_at: when the last fault of the network ended; None: there is one.
    :ivar lines: the last log lines, to be printed with a failure.
    :ivar killed: daemons that were killed; kept so that their pending calls never
        happen.
    """

    seed: int
    size: int
    parts: DaemonParts = REAL_PARTS
    policy: Policy = PATIENCE
    rules: Rules = LINE
    walls: float = 1.0
    make_ring: MakeRing = instant_ring
    maintained: bool = False
    spools: str | None = None
    random: Random = field(init=False)
    world: EtcdWorld = field(init=False)
    ring: SimulatedRing = field(init=False)
    hosts: list[Host] = field(factory=list, init=False)
    cloud: Cloud | None = field(default=None, init=False)
    late: float = field(default=0.0, init=False)
    latency: float = field(default=0.0, init=False)
    watches: list[Callable[[], None]] = field(factory=list, init=False)
    calls: list[Callable[[SimulatedDaemon, str, bool], None]] = field(
        factory=list, init=False
    )
    removals: list[Callable[[MemberID], None]] = field(factory=list, init=False)
    lines: deque[str] = field(factory=lambda: deque(maxlen=LINES), init=False)
    killed: list[SimulatedDaemon] = field(factory=list, init=False)
    troubled_at: float | None = field(default=0.0, init=False)
    _free: int = field(default=HIGHEST, init=False)
    _drift: float = field(init=False)
    _clock: Clock = field(factory=Clock, init=False)
    _cuts: set[tuple[int, int]] = field(factory=set, init=False)
    _quality: Quality = field(default=CALM, init=False)
    _stopping: list[Deferred[None]] = field(factory=list, init=False)

    def __attrs_post_init__(self) -> None:
        self.random = Random(self.seed)
        self._clock.advance(1000.0)
        self.world = EtcdWorld(self._clock, self.random, self.rules)
        self._drift = self.random.choice(DRIFTS)
        self.ring = self.make_ring(self._clock, self.seed)
        named = self.random.random() < 0.5  # noqa: PLR2004 - half of all
        for _ in range(self.size):
            self.add_host(named=named)
        self._clock.callLater(USER_SECONDS, self._use)

    @property
    def now(self) -> float:
        """Seconds on the clock of the simulation."""
        return self._clock.seconds()

    # -- machines -------------------------------------------------------------------

    def add_host(self, *, named: bool, address: int | None = None) -> Host:
        """
        Add a machine with an empty disk.

        :param address: the number of another host whose addresses it advertises; None:
            it advertises its own.
        """
        size = self.hosts[-1].size if self.hosts else self.size
        number = len(self.hosts) + 1
        machine = self.world.add(f"10.0.0.{number}")
        host = Host(number, size, named, self.world, address or number, machine)
        self.hosts.append(host)
        return host

    def start(self, host: Host) -> None:
        """Start e2d on a host, if it does not run."""
        if host.daemon is not None or host.gone:
            return
        host.daemon = SimulatedDaemon(
            simulation=self,
            host=host,
            parts=self.parts,
            policy=evolve(
                self.policy,
                required_size=host.size,
                peer_url=f"http://10.0.0.{host.address}:2380",
                encryption_is_unset=host.encryption is Encryption.UNSET,
            ),
            rate=self.random.uniform(1.0 - self._drift, 1.0 + self._drift),
            wall=self.random.uniform(-WALL_ERROR, WALL_ERROR),
            override=NodeName(f"n{host.number}") if host.named else None,
            encryption=host.encryption,
        )
        host.daemon.start()

    def move(self, host: Host, place: int | None = None) -> None:
        """
        Give other addresses to a machine on which no e2d runs. It keeps its disk.

        :param place: the number in the addresses; None: one that no host had.
        """
        assert host.daemon is None
        if place is None:
            place = self._free
            self._free -= 1
        host.place = host.address = place
        self.world.move(host.name, f"10.0.0.{host.place}")

    def start_later(self, host: Host) -> None:
        """Start it within a few seconds: machines are not switched on all at once."""
        self.after(self.random.uniform(0.0, 5.0), lambda: self.start(host))

    def kill(self, host: Host) -> None:
        """SIGKILL to e2d: its etcd keeps running."""
        if host.daemon is not None:
            host.daemon.kill()
            host.daemon = None
            self.ring.crash(host.number)
            self.relink()

    def stop(self, host: Host, ended: Callable[[], None]) -> None:
        """
        SIGTERM to e2d: it exits together with its etcd.

        :param ended: called when it has.
        """
        daemon = host.daemon
        if daemon is None or daemon.dead or daemon.paused_at is not None:
            return
        stopped = Deferred.fromCoroutine(daemon.stop())
        self._stopping.append(stopped)

        def leave(_result: object) -> None:
            if host.daemon is daemon:
                host.daemon = None
                self.relink()
                ended()

        stopped.addCallback(leave)  # type: ignore[unused-awaitable]

    def pause(self, host: Host) -> None:
        """SIGSTOP to e2d."""
        if host.daemon is not None:
            host.daemon.pause()
            self.relink()

    def resume(self, host: Host) -> None:
        """SIGCONT to e2d."""
        if host.daemon is not None:
            host.daemon.resume()
            self.relink()

    # -- the network ----------------------------------------------------------------

    def cut(self, source: Host, target: Host) -> None:
        """Cut the link from one host to another; the way back is as before."""
        self.world.cut(source.name, target.name)
        self._cuts.add((source.number, target.number))
        self.relink()

    def close_port(self, host: Host) -> None:
        """
        Other hosts reach neither etcd's client port nor gossip there; peer traffic
        passes.
        """
        self.world.closed.add(host.name)
        for other in self.hosts:
            if other is not host:
                self._cuts.add((other.number, host.number))
        self.relink()

    def heal(self) -> None:
        """Repair all links."""
        self.world.heal()
        self.world.closed.clear()
        self._cuts.clear()
        self.relink()

    def set_quality(self, quality: Quality) -> None:
        """Set how well the datagrams of the ring get through."""
        self._quality = quality
        self.ring.set_quality(quality)
        self.relink()

    def relink(self) -> None:
        """Tell the ring which links are cut and which daemons stand still."""
        frozen = [
            host.number
            for host in self.hosts
            if host.daemon is not None and host.daemon.paused_at is not None
        ]
        if self._cuts or frozen or self.latency or self._quality != CALM:
            self.troubled_at = None
        elif self.troubled_at is None:
            self.troubled_at = self.now
        self.ring.impose(self._cuts, frozen)

    # -- time -----------------------------------------------------------------------

    def run(self, seconds: float) -> None:
        """
        Let time pass, one event after the other.

        :raises PropertyViolated: ``busy``: something is repeated without any delay.
        """
        end = self.now + seconds
        second, moments = self.now, 0
        while True:
            if self.now - second > 1.0:
                second, moments = self.now, 0
            moments += 1
            if moments > MOST_MOMENTS:
                raise PropertyViolated("busy", f"seed {self.seed}, {self.now:.3f} s")
            pause = min(self.until_next_event(), end - self.now)
            self._advance(max(0.0, pause))
            for watch in tuple(self.watches):
                watch()
            if self.now >= end:
                return

    def after(self, seconds: float, act: Callable[[], None]) -> None:
        """Do something later."""
        self._clock.callLater(seconds, act)

    def end(self) -> None:
        """
        End the simulation, and break the reference cycles that keep daemons in memory.
        """
        for host in self.hosts:
            if host.daemon is not None:
                host.daemon.dead = True
                host.daemon.server.abandon()
        self.watches.clear()
        self.calls.clear()
        self.removals.clear()

    def until_next_event(self) -> float:
        """Seconds until the next event."""
        pauses = [_until(self._clock, 1.0)]
        pauses.extend(_until(daemon.clock, daemon.rate) for daemon in self._running())
        return min(pauses)

    def _advance(self, seconds: float) -> None:
        seconds = self.ring.advance(seconds + SLACK_SECONDS)
        self._clock.advance(seconds)
        for daemon in self._running():
            daemon.clock.advance(seconds * daemon.rate)

    def _running(self) -> Sequence[SimulatedDaemon]:
        daemons = [host.daemon for host in self.hosts]
        return [
            daemon
            for daemon in daemons
            if daemon is not None and not daemon.dead and daemon.paused_at is None
        ]

    # -- users and observers --------------------------------------------------------

    def _use(self) -> None:
        self._clock.callLater(USER_SECONDS, self._use)
        self.world.put(self.random.choice(self.hosts).name)

    def is_late(self) -> bool:
        """Draw whether a request takes effect late."""
        return self.late > 0 and self.random.random() < self.late

    def sends(
        self, daemon: SimulatedDaemon, call: str, arguments: Sequence[object]
    ) -> None:
        """Note that a daemon sends a request to etcd."""
        for watch in tuple(self.calls):
            watch(daemon, call, True)
        if call == "remove":
            (member_id,) = arguments
            assert isinstance(member_id, int)
            for told in self.removals:
                told(MemberID(member_id))

    def sent(self, daemon: SimulatedDaemon, call: str) -> None:
        """Note that a request has ended, whether its answer arrives or not."""
        for watch in tuple(self.calls):
            watch(daemon, call, False)

    def told(self, host: Host, line: str) -> None:
        """Keep a line that a daemon logged."""
        self.lines.append(f"{self.now:9.2f} {host.name} {line}")


def _until(clock: Clock, rate: float) -> float:
    if not clock.calls:
        return float("inf")
    # The list is not sorted after a call was rescheduled.
    earliest = min(call.getTime() for call in clock.calls)
    return (earliest - clock.seconds()) / rate


MOST_KEYS = 1000


def keys_of(consensus: FakeConsensus) -> ClusterKeys | None:
    """
    All keys that e2d keeps in a cluster, as its leader has them; None without a leader.
    """
    store = _store(consensus)
    if store is None:
        return None
    page = store.page(PREFIX, RANGE_END, MOST_KEYS, None)
    return read_keys((item.key, item.value) for item in page.items)


def size_of(consensus: FakeConsensus, at: Revision | None = None) -> int | None:
    """
    The size in force; None if none is recorded, and without a leader.

    :param at: a revision; None: now.
    """
    store = _store(consensus)
    if store is None:
        return None
    # If data was lost, the leader may not have reached this revision yet.
    then = None if at is None else min(at, store.revision)
    page = store.page(SIZE, SIZE + b"\0", 1, then)
    return _size_said(page.items[0].value) if page.items else None


@lru_cache(maxsize=64)
def _size_said(value: bytes) -> int | None:
    """Decode a record of the size. Cached, because it is read at each moment."""
    size = read_keys([(SIZE, value)]).size
    return None if size is None else size.size


def _store(consensus: FakeConsensus) -> Store | None:
    if consensus.leader is None:
        return None
    return consensus.nodes[consensus.leader].replica.store
