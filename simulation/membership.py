"""
A fake of `IGossipRing`: a gossip ring in memory that runs no protocol.

The real protocol runs in `simulation.swim` (its core alone) and in
`simulation.cluster.gossip_ring` (the whole gossip service).

Note [How news spreads]
-----------------------
News takes no time. A node hears every node that it can reach over links that are not
cut, through others if necessary. Direct messages and reports take the direct link only.
A node that is no longer heard is suspect at once, and dead after `SUSPICION_SECONDS` of
the injected clock. A node that is heard again refutes that with a higher incarnation.
Nodes that are dead or left are forgotten after `MEMORY_SECONDS`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping

from attrs import define, evolve, field

from twisted.internet.interfaces import IReactorTime
from zope.interface import implementer

from e2d.gossip.codec.direct_messages import MAX_MESSAGE_BYTES
from e2d.interfaces import IGossipRing, MessageUndelivered
from e2d.model import (
    Address,
    Announcement,
    GossipMember,
    GossipState,
    NodeID,
    NodeMeta,
    NodeName,
    PeerReport,
    RingTraffic,
    RingView,
    mark_cluster,
)

__all__ = [
    "MEMORY_SECONDS",
    "NO_TRAFFIC",
    "SUSPICION_SECONDS",
    "MemoryMembership",
    "MemoryRing",
    "claim",
    "report",
]

NO_TRAFFIC = RingTraffic(
    packets_in=0,
    packets_out=0,
    bytes_in=0,
    bytes_out=0,
    packets_dropped={},
    streams_in=0,
    streams_out=0,
    streams_failed={},
    suspicions=0,
    refutations=0,
)


def claim(
    said: Announcement, number: int, cluster_name: str, incarnation: int, now: float
) -> GossipMember:
    """
    What a node announces to the whole ring.

    :param number: of the node; makes its addresses.
    """
    host = f"10.0.0.{number}"
    return GossipMember(
        name=said.name,
        gossip_state=GossipState.ALIVE,
        address=Address(host, 7980),
        incarnation=incarnation,
        since=now,
        meta=NodeMeta(
            name=said.name,
            client_url=f"http://{host}:2379",
            peer_url=f"http://{host}:2380",
            status=said.status,
            node_id=said.node_id,
            e2d_version="1.6.0",
            etcd_version=said.etcd_version,
            cluster=mark_cluster(cluster_name, said.lineage),
            data=said.data,
        ),
    )


def report(
    said: Announcement, cluster_name: str, incarnation: int, sequence: int
) -> PeerReport:
    """
    What a node reports to the nodes of its cluster.

    :param sequence: how many reports it has made.
    """
    return PeerReport(
        node_id=said.node_id,
        name=said.name,
        incarnation=incarnation,
        sequence=sequence,
        cluster_name=cluster_name,
        state=said.state,
    )


SUSPICION_SECONDS = 4.0
"""About as long as in a small ring with memberlist's timings for a LAN."""

MEMORY_SECONDS = 15.0
"""As with memberlist's timings for one machine."""

_LOST = frozenset({GossipState.SUSPECT, GossipState.DEAD})
_GONE = frozenset({GossipState.DEAD, GossipState.LEFT})


@define(eq=False)
class MemoryRing:
    """
    The ring, with methods that inject faults.

    Nodes that are in it at the same time must have different names.
    """

    clock: IReactorTime
    _nodes: list[MemoryMembership] = field(factory=list, init=False)
    _cuts: set[frozenset[MemoryMembership]] = field(factory=set, init=False)
    _mute: set[MemoryMembership] = field(factory=set, init=False)
    _incarnations: dict[NodeName, int] = field(factory=dict, init=False)

    def make_node(
        self, cluster_name: str = "e2d", number: int | None = None
    ) -> MemoryMembership:
        """
        Add a node at ``10.0.0.N:7980`` that has announced nothing.

        :param number: N; None: one more than there were nodes so far.
        """
        number = number or len(self._nodes) + 1
        node = MemoryMembership(self, number, cluster_name)
        self._nodes.append(node)
        return node

    # -- faults of nodes and links --------------------------------------------------

    def kill(self, node: MemoryMembership) -> None:
        """End a node for good, without a leave message. A restart is another node."""
        node.end()
        self.changed()

    def stop(self, node: MemoryMembership) -> None:
        """Stop a node cleanly."""
        self.leave(node)
        self.kill(node)

    def cut(self, one: MemoryMembership, other: MemoryMembership) -> None:
        """Cut the link between two nodes in both directions."""
        self._cuts.add(frozenset({one, other}))
        self.changed()

    def cut_off(self, node: MemoryMembership) -> None:
        """Cut all links of a node."""
        for other in self._nodes:
            if other is not node:
                self.cut(node, other)

    def mute(self, node: MemoryMembership) -> None:
        """Cut all links from a node to others; it still hears them."""
        self._mute.add(node)
        self.changed()

    def heal(self) -> None:
        """Repair all links."""
        self.impose((), ())

    def impose(
        self,
        cuts: Iterable[tuple[MemoryMembership, MemoryMembership]],
        mute: Iterable[MemoryMembership],
    ) -> None:
        """Cut exactly these links, and mute exactly these nodes."""
        self._cuts = {frozenset(pair) for pair in cuts}
        self._mute = set(mute)
        self.changed()

    # -- for the nodes --------------------------------------------------------------

    def changed(self) -> None:
        """Update what each node knows, and call the listeners."""
        nodes = tuple(node for node in self._nodes if node.gossips)
        heard = {node: tuple(self._heard_by(node)) for node in nodes}
        for node in nodes:
            if any(node in heard[each] and each.lost(node) for each in nodes):
                node.refute()
        claims = {node: node.claim() for node in nodes}
        for node in nodes:
            node.look({each: claims[each] for each in heard[node]})
        for node in nodes:
            node.tell()

    def leave(self, node: MemoryMembership) -> None:
        """Send a leave message to all nodes that hear the node."""
        for other in self._nodes:
            if other is not node and other.gossips and node in self._heard_by(other):
                other.hear_leave(node)

    def next_incarnation(self, name: NodeName) -> int:
        """An incarnation that no node has seen of a name."""
        number = self._incarnations.get(name, 0) + 1
        self._incarnations[name] = number
        return number

    def named(self, name: NodeName) -> MemoryMembership | None:
        """The node with a name; None if it is not in the ring."""
        found = [node for node in self._nodes if node.gossips and node.name == name]
        assert len(found) <= 1, f"two nodes are {name}"
        return found[0] if found else None

    def linked(self, one: MemoryMembership, other: MemoryMembership) -> bool:
        """Whether two nodes can connect."""
        mute = one in self._mute or other in self._mute
        return not mute and frozenset({one, other}) not in self._cuts

    def _heard_by(self, node: MemoryMembership) -> Iterator[MemoryMembership]:
        """All nodes that a node hears, directly or through others; itself first."""
        found = [node]
        for listener in found:
            yield listener
            found.extend(
                each
                for each in self._nodes
                if each.gossips
                and each not in found
                and each not in self._mute
                and frozenset({each, listener}) not in self._cuts
            )


@implementer(IGossipRing)
@define(eq=False)
class MemoryMembership:
    """
    One node of the ring.

    :param number: of the node; makes its addresses.
    :param cluster_name: the configured name of its cluster.
    """

    _ring: MemoryRing
    number: int
    cluster_name: str
    _since: float | None = field(init=False)
    _said: Announcement | None = field(default=None, init=False)
    _incarnation: int = field(default=0, init=False)
    _running: bool = field(default=True, init=False)
    _problem: str | None = field(default=None, init=False)
    _sights: dict[NodeName, GossipMember] = field(factory=dict, init=False)
    _reports: dict[NodeID, PeerReport] = field(factory=dict, init=False)
    _sequence: int = field(default=0, init=False)
    _shown: tuple[object, ...] = field(default=(), init=False)
    _listeners: list[Callable[[], None]] = field(factory=list, init=False)
    _readers: list[Callable[[NodeName | None, bytes], None]] = field(
        factory=list, init=False
    )

    def __attrs_post_init__(self) -> None:
        self._since = self._now()

    def hinder(self, problem: str | None) -> None:
        """
        Make gossip impossible, as a port that is in use does.

        :param problem: the reason, in one line; None: make it possible again.
        """
        self._problem = problem
        self._since = self._now() if problem is None else None
        if problem is None:
            self._enter()
        else:
            self._sights.clear()
        self._ring.changed()
        self._call_listeners()

    # -- IMembership ----------------------------------------------------------------

    def view(self) -> RingView:
        """See `IGossipRing.view`."""
        return RingView(
            problem=self._problem,
            listening_since=self._since,
            local=self.name if self.gossips else None,
            members=self._members() if self.gossips else None,
            reports=self._heard(),
            clashes=(),
            unreached_addresses=(),
            encrypted=False,
            health_score=0,
            queue_length=0,
            traffic=NO_TRAFFIC,
        )

    def subscribe(self, listener: Callable[[], None]) -> None:
        """See `IGossipRing.subscribe`."""
        self._listeners.append(listener)

    def announce(self, announcement: Announcement) -> None:
        """See `IGossipRing.announce`."""
        said = self._said
        if announcement == said:
            return
        if said is not None and said.name != announcement.name and self.gossips:
            self._ring.leave(self)
            self._sights.clear()
        self._said = announcement
        self._sequence += 1
        if said is None or evolve(said, state=announcement.state) != announcement:
            self._enter()
        self._ring.changed()

    async def send_message(self, to: NodeName, message: bytes) -> None:
        """See `IGossipRing.send_message`."""
        assert len(message) <= MAX_MESSAGE_BYTES
        if not self.gossips:
            raise MessageUndelivered(to, "this node does not gossip")
        if to == self.name:
            raise MessageUndelivered(to, "is this node")
        sight = self._sights.get(to)
        if sight is None or sight.gossip_state in _GONE:
            raise MessageUndelivered(to, "is not alive in the ring")
        node = self._ring.named(to)
        if node is None or not self._ring.linked(self, node):
            raise MessageUndelivered(to, "cannot be reached")
        node.read(self.name, message)

    def subscribe_to_messages(
        self, listener: Callable[[NodeName | None, bytes], None]
    ) -> None:
        """See `IGossipRing.subscribe_to_messages`."""
        self._readers.append(listener)

    # -- for the ring ---------------------------------------------------------------

    @property
    def gossips(self) -> bool:
        """Whether it is in the ring."""
        return self._running and self._problem is None and self._said is not None

    @property
    def name(self) -> NodeName:
        """Its name in the ring."""
        assert self._said is not None
        return self._said.name

    def end(self) -> None:
        """Its process has ended."""
        self._running, self._since = False, None

    def lost(self, node: MemoryMembership) -> bool:
        """Whether it considers another node suspect or dead."""
        sight = self._sights.get(node.name)
        return sight is not None and sight.gossip_state in _LOST

    def refute(self) -> None:
        """Announce the same with a higher incarnation."""
        self._incarnation = self._ring.next_incarnation(self.name)

    def look(self, heard: Mapping[MemoryMembership, GossipMember]) -> None:
        """
        Update the view.

        :param heard: the announcements that arrive, including its own.
        """
        for node, claimed in heard.items():
            self._sights[node.name] = self._sight(claimed)
            if node is not self and self._ring.linked(self, node):
                told = node.report()
                self._reports[told.node_id] = told
        for name in self._sights.keys() - {node.name for node in heard}:
            self._sights[name] = self._doubted(self._sights[name])
        self._forget()

    def hear_leave(self, node: MemoryMembership) -> None:
        """Receive the leave message of another node."""
        sight = self._sights[node.name]
        self._sights[node.name] = evolve(
            sight, gossip_state=GossipState.LEFT, since=self._now()
        )
        self._ring.clock.callLater(MEMORY_SECONDS, self._ring.changed)

    def tell(self) -> None:
        """Call the listeners if anything has changed."""
        shown = (self._members(), self._heard())
        if shown != self._shown:
            self._shown = shown
            self._call_listeners()

    def read(self, sender: NodeName, message: bytes) -> None:
        """A message."""
        known = sender if sender in self._sights else None
        for reader in tuple(self._readers):
            reader(known, message)

    def claim(self) -> GossipMember:
        """What it announces now."""
        assert self._said is not None
        return claim(
            self._said, self.number, self.cluster_name, self._incarnation, self._now()
        )

    def report(self) -> PeerReport:
        """What it reports to the nodes of its cluster."""
        assert self._said is not None
        return report(self._said, self.cluster_name, self._incarnation, self._sequence)

    # -- its view -------------------------------------------------------------------

    def _enter(self) -> None:
        if self.gossips:
            self._incarnation = self._ring.next_incarnation(self.name)

    def _sight(self, claimed: GossipMember) -> GossipMember:
        held = self._sights.get(claimed.name)
        if held is None or held.gossip_state is not GossipState.ALIVE:
            return claimed
        return evolve(claimed, since=held.since)

    def _doubted(self, sight: GossipMember) -> GossipMember:
        now = self._now()
        if sight.gossip_state is GossipState.ALIVE:
            self._ring.clock.callLater(SUSPICION_SECONDS, self._ring.changed)
            return evolve(sight, gossip_state=GossipState.SUSPECT, since=now)
        if (
            sight.gossip_state is GossipState.SUSPECT
            and now >= sight.since + SUSPICION_SECONDS
        ):
            self._ring.clock.callLater(MEMORY_SECONDS, self._ring.changed)
            return evolve(sight, gossip_state=GossipState.DEAD, since=now)
        return sight

    def _forget(self) -> None:
        """
        Forget nodes that have been gone for long, and the reports of nodes that are not
        seen.
        """
        now = self._now()
        self._sights = {
            name: sight
            for name, sight in self._sights.items()
            if sight.gossip_state not in _GONE or now < sight.since + MEMORY_SECONDS
        }
        seen = {
            sight.meta.node_id
            for sight in self._sights.values()
            if isinstance(sight.meta, NodeMeta)
        }
        self._reports = {
            node_id: told for node_id, told in self._reports.items() if node_id in seen
        }

    def _heard(self) -> tuple[PeerReport, ...]:
        return tuple(self._reports[each] for each in sorted(self._reports))

    def _members(self) -> tuple[GossipMember, ...]:
        return tuple(self._sights[name] for name in sorted(self._sights))

    def _call_listeners(self) -> None:
        for listener in tuple(self._listeners):
            listener()

    def _now(self) -> float:
        return self._ring.clock.seconds()
