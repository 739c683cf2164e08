"""The other nodes of this cluster, as gossip and their own reports describe them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import assert_never

from attrs import frozen

from e2d.cluster.observation import Observation
from e2d.cluster.policy import Policy
from e2d.cluster.wording import list_names
from e2d.model import (
    Address,
    BootstrapProposal,
    BootstrapRecord,
    ClusterID,
    DataKind,
    DataState,
    Empty,
    EtcdStatus,
    GossipMember,
    GossipState,
    HoldsMember,
    Joining,
    Lost,
    MemberID,
    MemberRef,
    Missing,
    NeverWritten,
    NodeID,
    NodeMeta,
    NodeName,
    NodeStatus,
    PeerState,
    Swapping,
    Unreadable,
    mark_cluster,
)

DATA_GONE = (DataKind.LOST, DataKind.LONG_MISSING)
"""The states of a data directory that once held etcd data and has lost it."""

_HELD = (DataKind.HOLDS, DataKind.NEVER_WRITTEN, DataKind.SWAPPING)


@frozen(kw_only=True)
class Peer:
    """
    Another node of this cluster, found by its name; see `peers_of`.

    :param address: its gossip address.
    :param meta: the metadata that it sends to every node in the ring.
    :param state: what it reports to its own cluster; None if nothing has arrived.
    """

    name: NodeName
    gossip_state: GossipState
    address: Address
    meta: NodeMeta
    state: PeerState | None

    @property
    def node_id(self) -> NodeID:
        """The peer's node id, which identifies its disk."""
        return self.meta.node_id

    @property
    def alive(self) -> bool:
        """Whether the peer is alive in the gossip ring."""
        return self.gossip_state.live

    @property
    def paused(self) -> bool:
        """Whether the peer is alive and an operator has paused it."""
        return self.alive and self.state is not None and self.state.paused

    @property
    def status(self) -> NodeStatus | None:
        """The status that the peer announces by gossip."""
        return self.meta.status

    @property
    def data(self) -> DataKind | None:
        """The state of the peer's data directory; None if it is not known."""
        if self.meta.data is not None:
            return DataKind.HOLDS
        return None if self.state is None else self.state.data

    @property
    def bootstrap_record(self) -> BootstrapRecord | None:
        """The peer's record of its part in a bootstrap; None if it is not known."""
        return None if self.state is None else self.state.bootstrap_record

    @property
    def proposal(self) -> BootstrapProposal | None:
        """
        The bootstrap proposal that the peer agreed to, withdrawn or not, if known.
        """
        return None if self.bootstrap_record is None else self.bootstrap_record.proposal

    @property
    def cluster_id(self) -> ClusterID | None:
        """The id of the cluster whose data the peer holds, or held; None if unknown."""
        data = self.meta.data
        if data is None and self.state is not None:
            data = self.state.member
        return None if data is None else data.cluster_id

    @property
    def member_id(self) -> MemberID | None:
        """The id of the member whose data the peer holds; None if none is known."""
        if self.meta.data is not None:
            return self.meta.data.member_id
        state = self.state
        if state is None or state.member is None:
            return None
        held = state.data in _HELD
        return state.member.member_id if held else None

    @property
    def has_no_data(self) -> bool:
        """
        Whether the peer reports that it has no etcd data, and will not create any by
        itself.

        This is false while its data may be missing only temporarily. It is also false
        if a peer with an empty disk may still bootstrap a cluster that it agreed to,
        since it will start etcd for that.
        """
        state = self.state
        if state is None or self.meta.data is not None:
            return False
        if state.data in DATA_GONE:
            return True
        return state.data is DataKind.EMPTY and not may_still_bootstrap(
            state.bootstrap_record
        )

    @property
    def can_bootstrap(self) -> bool:
        """
        Whether the peer could be a member of a new cluster: it is alive, and its data
        directory is empty. A peer that has lost its data could not.

        Nor could one that has withdrawn from a proposed bootstrap but is still bound to
        that proposal, which may last long.
        """
        if not self.alive or self.data is not DataKind.EMPTY:
            return False
        return self.proposal is None or may_still_bootstrap(self.bootstrap_record)


def may_still_bootstrap(record: BootstrapRecord | None) -> bool:
    """
    Whether a node has agreed to a bootstrap, and that agreement is not withdrawn.

    True if its record is not known.
    """
    if record is None:
        return True
    proposal = record.proposal
    return proposal is not None and proposal.proposal_id not in record.withdrawn


def peers_of(observation: Observation, policy: Policy) -> tuple[Peer, ...]:
    """
    All other nodes of this cluster that gossip knows, dead or alive.

    A node is left out if it announces another cluster name, or another lineage.
    """
    states = {report.node_id: report.state for report in observation.reports}
    lineage = own_lineage(observation)
    mark = None if lineage is None else mark_cluster("", lineage).lineage
    return tuple(
        Peer(
            name=member.name,
            gossip_state=member.gossip_state,
            address=member.address,
            meta=member.meta,
            state=states.get(member.meta.node_id),
        )
        for member in observation.gossip or ()
        if isinstance(member.meta, NodeMeta)
        and not is_local(member, observation)
        and member.meta.cluster.name == policy.cluster_mark
        and (mark is None or member.meta.cluster.lineage in (None, mark))
    )


def copies_of_this_disk(observation: Observation) -> tuple[GossipMember, ...]:
    """
    The live nodes that have another name than this node, but the same disk id.

    An earlier name of this node may remain in the ring for a moment. It has this node's
    address, and does not count.
    """
    own = own_addresses(observation)
    return tuple(
        member
        for member in observation.gossip or ()
        if member.gossip_state.live
        and member.name != observation.local_name
        and member.address not in own
        and isinstance(member.meta, NodeMeta)
        and member.meta.node_id == observation.node_id
    )


def own_addresses(observation: Observation) -> frozenset[Address]:
    """The gossip addresses that this node has, or had, under its present name."""
    return frozenset(
        member.address
        for member in observation.gossip or ()
        if member.name == observation.local_name
    )


def undecodable_members(observation: Observation) -> tuple[GossipMember, ...]:
    """
    The gossip members whose metadata cannot be decoded, such as Go e2d nodes.

    They may belong to this cluster.
    """
    return tuple(
        member
        for member in observation.gossip or ()
        if member.name != observation.local_name
        and not isinstance(member.meta, NodeMeta)
        and member.gossip_state is not GossipState.LEFT
    )


def unidentified_nodes(observation: Observation) -> tuple[NodeName, ...]:
    """
    The names of other nodes that use this node's disk id or name.

    They may belong to this cluster. Earlier names and addresses of this node do not
    count.
    """
    own = own_addresses(observation)
    named = [
        address
        for clash in observation.clashes
        if clash.ours
        for address in (clash.held, clash.claimed)
        if address not in own
    ]
    return (
        *(member.name for member in copies_of_this_disk(observation)),
        *(NodeName(f"{observation.local_name} ({address})") for address in named),
    )


def is_local(member: GossipMember, observation: Observation) -> bool:
    """Whether a gossip member is this node, perhaps under an earlier name."""
    meta = member.meta
    return member.name == observation.local_name or (
        isinstance(meta, NodeMeta) and meta.node_id == observation.node_id
    )


def own_lineage(observation: Observation) -> str | None:
    """The lineage of this node's cluster, or None."""
    if observation.keys is not None and observation.keys.lineage is not None:
        return observation.keys.lineage
    return observation.lineage


def bootstrap_records(peers: Sequence[Peer]) -> dict[NodeID, BootstrapRecord]:
    """The known bootstrap records of these nodes, by node id."""
    return {
        peer.node_id: peer.bootstrap_record
        for peer in peers
        if peer.bootstrap_record is not None
    }


UNCLEAR = frozenset({DataKind.MISSING, DataKind.LONG_MISSING, DataKind.UNREADABLE})
"""The states of a data directory in which only an operator can tell if data exists."""


def gone_or_decodable(observation: Observation) -> tuple[GossipMember, ...]:
    """
    The gossip members that are alive with decodable metadata, or that have left.

    For those that have left, the metadata does not matter: every version of e2d can
    announce that it leaves.
    """
    return tuple(
        member
        for member in observation.gossip or ()
        if member.gossip_state is GossipState.LEFT
        or (
            member.gossip_state is GossipState.ALIVE
            and isinstance(member.meta, NodeMeta)
        )
    )


def held_member(observation: Observation) -> MemberRef | None:
    """The ids of the local member, from etcd or, while etcd is down, from the disk."""
    source = observation.status or observation.data
    return _member(source) if isinstance(source, EtcdStatus | HoldsMember) else None


def own_data(
    observation: Observation, policy: Policy
) -> tuple[DataKind | None, MemberRef | None]:
    """The state of this node's data directory, and the member that it holds or held."""
    status = observation.status
    data = observation.data
    if status is not None or data is None:
        return DataKind.HOLDS, _member(status or observation.data_at_start)
    return _kind(data, observation.now, policy), _member(data)


def _kind(data: DataState, now: float, policy: Policy) -> DataKind:
    match data:
        case Empty():
            kind = DataKind.EMPTY
        case NeverWritten():
            kind = DataKind.NEVER_WRITTEN
        case HoldsMember():
            kind = DataKind.HOLDS
        case Lost():
            kind = DataKind.LOST
        case Missing():
            missed = now - data.since >= policy.missing_patience
            kind = DataKind.LONG_MISSING if missed else DataKind.MISSING
        case Unreadable():
            kind = DataKind.UNREADABLE
        case Swapping():
            kind = DataKind.SWAPPING
        case _:
            assert_never(data)
    return kind


def _member(data: DataState | EtcdStatus | None) -> MemberRef | None:
    source = data.start if isinstance(data, NeverWritten) else data
    if not isinstance(source, EtcdStatus | HoldsMember | Joining | Lost | Missing):
        return None
    if source.member_id is None or source.cluster_id is None:
        return None
    return MemberRef(cluster_id=source.cluster_id, member_id=source.member_id)


def data_text(kind: DataKind | None) -> str:
    """Describe the state of a node's disk in words: ``has data``, ``data lost``."""
    texts = {
        DataKind.EMPTY: "disk empty",
        DataKind.NEVER_WRITTEN: "no data yet",
        DataKind.HOLDS: "has data",
        DataKind.LONG_MISSING: "data long missing",
    }
    return "data unknown" if kind is None else texts.get(kind, f"data {kind.value}")


def list_with_states(members: Iterable[GossipMember | Peer]) -> str:
    """List the names of nodes, each with its gossip state."""
    return list_names(
        f"{member.name} ({member.gossip_state.value})" for member in members
    )
