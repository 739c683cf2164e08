"""Matches each etcd member with the nodes that have its data or could replace it."""

from __future__ import annotations

from collections.abc import Sequence

from attrs import frozen

from e2d.cluster.observation import Observation
from e2d.cluster.peers import DATA_GONE, Peer, copies_of_this_disk
from e2d.model import (
    EtcdMember,
    EtcdRole,
    EtcdStatus,
    MemberID,
    MemberRef,
    NodeID,
    NodeMeta,
    PeerState,
    format_id,
)


@frozen(kw_only=True)
class MemberView:
    """
    An etcd member, with its status and the nodes that run it or could replace it.

    :param local: whether the member is this node's.
    :param peer: the live node that holds its data; None if there is none.
    :param may_be_held: whether a live node has, or may have, the member's data.
    :param claimants: how many live nodes report having the member's data.
    :param replacement: a live node without data that has the member's name or address,
        if any; see `replacement_of`.
    :param answer: the member's status in this turn; None if it did not answer, or was
        not asked.
    :param asked: whether the member was asked for its status in this turn.
    """

    member: EtcdMember
    local: bool
    peer: Peer | None
    may_be_held: bool
    claimants: int
    replacement: Peer | None
    answer: EtcdStatus | None
    asked: bool

    @property
    def member_id(self) -> MemberID:
        """The id of this member in etcd's member list."""
        return self.member.member_id

    @property
    def state(self) -> PeerState | None:
        """
        The gossiped state of the member's node; None if there is no node or no report.
        """
        return None if self.peer is None else self.peer.state

    @property
    def voter(self) -> bool:
        """Whether the member is a voter, and not a learner."""
        return self.member.role is EtcdRole.VOTER


def member_views(
    observation: Observation, peers: Sequence[Peer]
) -> tuple[MemberView, ...]:
    """All members, in the order in which etcd lists them."""
    members = observation.members
    assert members is not None
    return tuple(_member_view(member, observation, peers) for member in members)


def _member_view(
    member: EtcdMember, observation: Observation, peers: Sequence[Peer]
) -> MemberView:
    status = observation.status
    assert status is not None
    local = member.member_id == status.member_id
    holders = [
        peer
        for peer in peers
        if peer.alive
        and peer.member_id == member.member_id
        and peer.cluster_id == status.cluster_id
    ]
    answers = observation.answers
    # Two names of one disk at one address are one node: see Note [An earlier name] in
    # `e2d.cluster.bootstrap.preconditions`.
    machines = {(peer.node_id, peer.address) for peer in holders}
    copies = 1 + len(copies_of_this_disk(observation)) if local else 0
    return MemberView(
        member=member,
        local=local,
        peer=holders[0] if holders else None,
        may_be_held=local or may_be_held(member, observation, peers),
        claimants=len(machines) + copies,
        replacement=replacement_of(member, observation, peers),
        answer=status if local else answers.get(member.member_id),
        asked=local or member.member_id in answers,
    )


def may_be_held(
    member: EtcdMember, observation: Observation, peers: Sequence[Peer]
) -> bool:
    """
    Whether a live node may have this etcd member's data, so that the member does not
    count as dead.

    A node is ruled out if its disk is empty, or holds the data of another member.
    """
    status = observation.status
    assert status is not None
    held = MemberRef(cluster_id=status.cluster_id, member_id=member.member_id)
    known = {peer.name: peer for peer in peers}
    for node in observation.gossip or ():
        if not node.gossip_state.live:
            continue
        peer = known.get(node.name)
        if peer is not None:
            may_hold = not peer.has_no_data and _may_hold(peer, member)
        elif isinstance(node.meta, NodeMeta):
            # Its cluster name differs, perhaps by mistake, so judge by its data.
            may_hold = node.meta.data == held
        else:
            # Its metadata cannot be decoded.
            may_hold = node.name == member.name
        if may_hold:
            return True
    return False


def _may_hold(peer: Peer, member: EtcdMember) -> bool:
    if peer.member_id is not None:
        return peer.member_id == member.member_id
    lost = None if peer.state is None else peer.state.member
    return (
        peer.meta.name == member.name
        or peer.meta.peer_url in member.peer_urls
        or (lost is not None and lost.member_id == member.member_id)
    )


def added_for(member: EtcdMember, observation: Observation) -> NodeID | None:
    """
    The id of the node that an unstarted member was added for, as recorded in etcd.
    """
    keys = observation.keys
    joining = None if keys is None else keys.joining
    if joining is None or member.started:
        return None
    return joining.node_id if joining.peer_url in member.peer_urls else None


def replacement_of(
    member: EtcdMember, observation: Observation, peers: Sequence[Peer]
) -> Peer | None:
    """
    A live node without data that has the name or address of a member; None if there is
    none.

    The node that the member was added for is not a replacement: it has yet to start.
    """
    expected = added_for(member, observation)
    replacements = (
        peer
        for peer in peers
        if peer.has_no_data
        and peer.alive
        and peer.node_id != expected
        and _has_place_of(peer, member)
    )
    return next(replacements, None)


def _has_place_of(peer: Peer, member: EtcdMember) -> bool:
    """
    Whether a node has the address or name of a member, or says that it was that member.
    """
    return (
        peer.meta.peer_url in member.peer_urls
        or (member.started and peer.meta.name == member.name)
        or _lost_member(peer) == member.member_id
    )


def _lost_member(peer: Peer) -> MemberID | None:
    """The member that a node held before it lost its data; None if there was none."""
    state = peer.state
    if state is None or state.member is None:
        return None
    return state.member.member_id if state.data in DATA_GONE else None


@frozen(kw_only=True)
class MemberReport:
    """
    The health of one etcd member, as status reports show it.

    :param health: one of a few fixed words. It has no names or numbers, since it is
        used as a metric's label.
    :param since_seconds: for how long the member has continuously shown signs of
        failure; None if it shows none.
    :param node: the name of the live node that has the member's data; None if there is
        none.
    """

    member_id: MemberID
    health: str
    since_seconds: float | None = None
    node: str | None = None


def title(member: EtcdMember) -> str:
    """The name and id of a member, for messages."""
    return f"{member.name or 'unstarted'} ({format_id(member.member_id)})"
