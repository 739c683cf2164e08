"""
Remembers the last reports of this cluster's nodes after they become unreachable.

Note [What was heard once]

Gossip drops dead nodes within half a minute. But a node that has learned of its cluster
must not create another one afterwards: an unreachable node may still have its disk. So
for as long as e2d runs, it remembers each node that held data. It forgets a node only
when that node reports having no data, or a successor at the same address reports an
empty disk. A node that used the address at the same time is not a successor. Neither is
a node whose disk is missing, since the disk may be mounted again.

A node with a committed proposal (`e2d.cluster.bootstrap.rivals`) is remembered in the
same way, until the proposal is known to be over. For nodes with neither see
`e2d.cluster.bootstrap.unheard`.

Note [What others have heard]

A node that waits for an invitation may know of a cluster that other nodes have never
seen, although its disk is as empty as theirs. So each node reports the data holders
that it has seen itself. The report counts for as long as the node sends it, and also
after the node becomes unreachable. Reports are not relayed, because two nodes could
keep an obsolete report alive between them indefinitely.

Note [Beside nobody]

A single-node cluster is created only if no other node has its cluster name. A node that
has become unreachable may be partitioned, and may return with information that it never
reported. A node counts as gone only if it left cleanly, with an empty disk and no
knowledge of a cluster. These facts are unknown for a node with undecodable metadata, so
that node counts until it leaves, or decodable metadata arrives from the same address.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping, Sequence

from attrs import define, evolve, field, frozen

from e2d.cluster.bootstrap.rivals import IsWithdrawn, cluster_exists, committed_proposal
from e2d.cluster.observation import LastHeard
from e2d.cluster.peers import UNCLEAR, Peer
from e2d.model import (
    Address,
    BootstrapProposal,
    DataKind,
    EtcdMember,
    GossipMember,
    GossipState,
    MemberID,
    NodeID,
    NodeMeta,
    NodeName,
)

_NO_DATA = (DataKind.EMPTY, DataKind.LOST)

MAX_REMEMBERED = 64
"""
The maximum number of nodes that are remembered, so that a gossip flood cannot fill the
memory.

No cluster has this many nodes.
"""


def _remember[K, V](memory: dict[K, V], key: K, value: V) -> None:
    if key in memory or len(memory) < MAX_REMEMBERED:
        memory[key] = value


@define(eq=False)
class SharedAddresses:
    """
    Remembers the nodes that used a peer URL at the same time as another node, so that
    they are not mistaken for that node's replacement.
    """

    _neighbours: set[NodeID] = field(factory=set, init=False)

    def update(self, peers: Sequence[Peer], of: Container[NodeID]) -> None:
        """
        Remember the live peers that have the same peer URL as a live node in ``of``.
        Since both run at once, neither has replaced the other.

        :param of: the nodes whose addresses matter.
        """
        taken = {
            peer.meta.peer_url for peer in peers if peer.alive and peer.node_id in of
        }
        for peer in peers:
            beside = peer.alive and peer.meta.peer_url in taken
            if (
                beside
                and peer.node_id not in of
                and len(self._neighbours) < MAX_REMEMBERED
            ):
                self._neighbours.add(peer.node_id)

    def may_take(self, peer: Peer) -> bool:
        """
        Whether a node may have replaced an earlier node at its address: not if both
        were seen there at the same time.
        """
        # A full memory may lack some neighbours: then no node counts as a successor.
        return (
            peer.node_id not in self._neighbours
            and len(self._neighbours) < MAX_REMEMBERED
        )


@frozen
class _RememberedNode:
    peer_url: str
    last: LastHeard

    @property
    def proposal(self) -> BootstrapProposal | None:
        """The bootstrap proposal that the node had agreed to, if any."""
        return (
            self.last.state if isinstance(self.last.state, BootstrapProposal) else None
        )


@define(eq=False)
class _NodeMemory:
    """A bounded table of nodes, each with its peer URL and its last report."""

    _nodes: dict[NodeID, _RememberedNode] = field(factory=dict, init=False)
    _addresses: SharedAddresses = field(factory=SharedAddresses, init=False)

    def _keep(self, peer: Peer, state: DataKind | BootstrapProposal | None) -> None:
        last = LastHeard(node_id=peer.node_id, name=peer.name, state=state)
        _remember(self._nodes, peer.node_id, _RememberedNode(peer.meta.peer_url, last))

    def _forget_withdrawn(self, is_over: IsWithdrawn) -> None:
        self._nodes = {
            node_id: node
            for node_id, node in self._nodes.items()
            if node.proposal is None or not is_over(node.proposal)
        }


class DataHolders(_NodeMemory):
    """
    Remembers the nodes that held etcd data of this cluster, even after gossip has
    dropped them, so that no second cluster is created. See Note [What was heard once].
    """

    def update(
        self, peers: Sequence[Peer], is_over: IsWithdrawn
    ) -> tuple[NodeName, ...]:
        """
        Update the remembered nodes that have etcd data, and return their names.

        :param peers: the other nodes of this cluster.
        :param is_over: tells whether a bootstrap proposal has failed for good.
        :return: the nodes that held data, or were about to, and have not said otherwise
            since.
        """
        holders = [peer for peer in peers if cluster_exists(peer, is_over)]
        for peer in holders:
            holds = peer.data is DataKind.HOLDS
            self._keep(peer, peer.data if holds else committed_proposal(peer))
        self._addresses.update(peers, {peer.node_id for peer in holders})
        for peer in peers:
            if peer.alive and peer not in holders:
                self._record_live(peer)
        self._forget_withdrawn(is_over)
        return tuple(sorted(holder.last.name for holder in self._nodes.values()))

    def _record_live(self, peer: Peer) -> None:
        """
        Stop counting a live node as a holder of etcd data if it reports that it has
        none.

        If its disk is empty, an earlier node with the same peer URL may be forgotten
        too.
        """
        if peer.data in _NO_DATA:
            self._nodes.pop(peer.node_id, None)
        if peer.data is DataKind.EMPTY and self._addresses.may_take(peer):
            self._nodes = {
                node_id: holder
                for node_id, holder in self._nodes.items()
                if holder.peer_url != peer.meta.peer_url
            }


@define(eq=False)
class PeersHeard:
    """
    Remembers the peers seen in gossip, and which nodes they reported to have etcd data,
    so that no new cluster is created beside an unreachable one.

    See Note [Beside nobody] and Note [What others have heard].
    """

    _nodes: dict[NodeID, NodeName] = field(factory=dict, init=False)
    _unidentified: set[NodeName] = field(factory=set, init=False)
    _undecodable: dict[NodeName, Address] = field(factory=dict, init=False)
    _reported_holders: dict[NodeID, tuple[NodeName, tuple[NodeName, ...]]] = field(
        factory=dict, init=False
    )

    def update(
        self,
        peers: Sequence[Peer],
        unidentified: Iterable[NodeName],
        undecodable: Iterable[GossipMember] = (),
        settled: Iterable[GossipMember] = (),
    ) -> tuple[NodeName, ...]:
        """
        Remember the current gossip peers, and return the names of all that may still
        exist.

        :param peers: the other nodes of this cluster.
        :param unidentified: other nodes that may be of this cluster: see
            `e2d.cluster.peers.unidentified_nodes`.
        :param undecodable: other nodes whose gossip metadata cannot be decoded.
        :param settled: nodes that need not count as undecodable any more: their
            metadata was decoded, or they left the gossip ring, which is known without
            metadata.
        :return: all nodes that were ever seen, except those that are permanently gone.
        """
        for name in unidentified:
            if len(self._unidentified) < MAX_REMEMBERED:
                self._unidentified.add(name)
        self._track_undecodable(undecodable, settled)
        for peer in peers:
            self._record_holders(peer)
            if _has_gone(peer):
                self._nodes.pop(peer.node_id, None)
            else:
                _remember(self._nodes, peer.node_id, peer.name)
        return tuple(sorted({*self._nodes.values(), *self._unidentified}))

    @property
    def undecodable_nodes(self) -> tuple[NodeName, ...]:
        """The nodes whose gossip could not be decoded, which may be running Go e2d."""
        return tuple(sorted(self._undecodable))

    @property
    def reported_holders(self) -> Mapping[NodeName, tuple[NodeName, ...]]:
        """For each peer, the nodes with etcd data that its last report named."""
        return dict(sorted(self._reported_holders.values()))

    def _track_undecodable(
        self, undecodable: Iterable[GossipMember], settled: Iterable[GossipMember]
    ) -> None:
        for node in undecodable:
            _remember(self._undecodable, node.name, node.address)
        for node in settled:
            known = self._undecodable.get(node.name)
            if node.gossip_state is GossipState.LEFT or node.address == known:
                self._undecodable.pop(node.name, None)

    def _record_holders(self, peer: Peer) -> None:
        state = peer.state
        if state is None:
            return
        if state.data_holders:
            report = (peer.name, state.data_holders)
            _remember(self._reported_holders, peer.node_id, report)
        elif peer.alive:
            self._reported_holders.pop(peer.node_id, None)


def _has_gone(peer: Peer) -> bool:
    """
    Whether a node left the gossip ring cleanly, with an empty disk and no knowledge of
    a cluster.
    """
    state = peer.state
    if state is None or peer.gossip_state is not GossipState.LEFT:
        return False
    return state.data is DataKind.EMPTY and peer.has_no_data and not state.data_holders


_MAY_HOLD = UNCLEAR | {DataKind.SWAPPING}


class LastHeardPeers(_NodeMemory):
    """
    Remembers the last reports of unreachable nodes, if they forbid a new cluster.

    See Note [Nodes that fell silent] in `e2d.cluster.bootstrap.unheard`.
    """

    def update(
        self, peers: Sequence[Peer], is_over: IsWithdrawn
    ) -> tuple[LastHeard, ...]:
        """
        Remember the peers' reports, in case they become unreachable.

        :param peers: the other nodes of this cluster.
        :param is_over: tells whether a proposal can no longer reach a quorum.
        :return: the remembered reports of the nodes that are not alive now.
        """
        for peer in peers:
            # This comes first: the node may have a committed proposal that is over, and
            # belong to another cluster since.
            if peer.data in _MAY_HOLD:
                self._keep(peer, peer.data)
            elif cluster_exists(peer, is_over):
                self._nodes.pop(peer.node_id, None)
            elif not peer.alive:
                self._record_dead(peer)
            else:
                self._record_live(peer)
        self._addresses.update(peers, self._nodes)
        self._forget_replaced(peers)
        live = {peer.node_id for peer in peers if peer.alive}
        self._forget_withdrawn(is_over)
        silent = [
            node.last for node_id, node in self._nodes.items() if node_id not in live
        ]
        return tuple(sorted(silent, key=lambda last: last.name))

    def _record_dead(self, peer: Peer) -> None:
        """
        Update the remembered state of a node that has died or left the gossip ring.

        If what it last reported forbids creating a new cluster, that still applies.
        """
        known = self._nodes.get(peer.node_id)
        bound_to = peer.proposal
        unclear = known is not None and isinstance(known.last.state, DataKind)
        if bound_to is not None and not unclear:
            self._keep(peer, bound_to)
        elif (
            peer.gossip_state is GossipState.LEFT
            and known is not None
            and known.last.state is None
        ):
            self._nodes.pop(peer.node_id)

    def _record_live(self, peer: Peer) -> None:
        """Update the remembered state of a live node from its report."""
        known = self._nodes.get(peer.node_id)
        state = peer.state
        if state is None or state.data is None:
            self._keep(peer, None if known is None else known.last.state)
        elif state.data in (DataKind.EMPTY, DataKind.LOST):
            bound_to = peer.proposal
            if bound_to is not None and state.data is DataKind.EMPTY:
                self._keep(peer, bound_to)
            elif (
                state.bootstrap_record is not None
                or known is None
                or known.proposal is None
            ):
                self._nodes.pop(peer.node_id, None)

    def _forget_replaced(self, peers: Sequence[Peer]) -> None:
        """
        Forget the nodes whose peer URL has been taken over by a live node that reports
        an empty disk or etcd data.
        """
        successors = {
            peer.meta.peer_url: peer.node_id
            for peer in peers
            if peer.alive
            and peer.data in (DataKind.EMPTY, DataKind.HOLDS)
            and self._addresses.may_take(peer)
        }
        self._nodes = {
            node_id: node
            for node_id, node in self._nodes.items()
            if successors.get(node.peer_url, node_id) == node_id
        }


@define(eq=False)
class ForgottenHolders:
    """
    Remembers the nodes of members that etcd still lists, after gossip has dropped them.
    """

    ends: Mapping[MemberID, GossipState] = field(factory=dict, init=False)
    _last: dict[MemberID, GossipMember] = field(factory=dict, init=False)
    _listed: frozenset[MemberID] = field(factory=frozenset, init=False)

    def update(
        self,
        now: float,
        ring: tuple[GossipMember, ...],
        members: Iterable[EtcdMember] | None,
    ) -> tuple[GossipMember, ...]:
        """
        Return the nodes in the gossip ring, plus the departed ones.

        :param members: etcd's member list; None if it is not known now, in which case
            the last list applies.
        """
        present = {
            node.meta.data.member_id: node
            for node in ring
            if isinstance(node.meta, NodeMeta) and node.meta.data is not None
        }
        names = {node.name for node in ring}
        if members is not None:
            self._listed = frozenset(member.member_id for member in members)
        known = {**self._last, **present}
        self._last = {
            member_id: node
            for member_id, node in known.items()
            if member_id in self._listed
        }
        for member_id, node in self._last.items():
            gone = member_id not in present and node.name not in names
            if gone and node.gossip_state is not GossipState.FORGOTTEN:
                self._last[member_id] = evolve(
                    node, gossip_state=GossipState.FORGOTTEN, since=now
                )
        self.ends = {
            member_id: self.ends.get(member_id, node.gossip_state)
            if node.gossip_state is not GossipState.LEFT
            else GossipState.LEFT
            for member_id, node in self._last.items()
            if not node.gossip_state.live
        }
        departed = (
            node
            for node in self._last.values()
            if node.gossip_state is GossipState.FORGOTTEN
        )
        return (*ring, *(node for node in departed if node.name not in names))
