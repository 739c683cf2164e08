"""
Matches each etcd member with the nodes that have its data or could replace it.

Note [A member that serves]

An answer to e2d does not show that a member serves clients. Behind a link that drops
large packets it still hears the leader's heartbeats, and without file descriptors it
still answers on old connections. So its applied index must follow the cluster's, and
its own node must get an answer on a new connection. The local member proves the first
by a linearizable read.

One doubtful turn is enough not to count on a member (`MemberView.in_doubt`). The status
reports only a lasting fault (`MemberView.fault`). Neither is evidence for a removal.
"""

from __future__ import annotations

from collections.abc import Sequence

from attrs import frozen

from e2d.advice.problem import Problem
from e2d.cluster.conditions import Behind
from e2d.cluster.observation import Observation
from e2d.cluster.peers import DATA_GONE, Peer, copies_of_this_disk
from e2d.formats.peer_urls import address_in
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

STALLED_SECONDS = 20.0
"""
Seconds for which a member must be behind and apply nothing before that is reported.

That is about three times as long as etcd lets a request wait.
"""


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
    :param unmoved: whether it is behind, and made no progress in this turn.
    :param stalled: whether that has lasted, and no planned work explains it.
    :param ignores_new_clients: whether its node gets no answer on a new connection.
    """

    member: EtcdMember
    local: bool
    peer: Peer | None
    may_be_held: bool
    claimants: int
    replacement: Peer | None
    answer: EtcdStatus | None
    asked: bool
    unmoved: bool
    stalled: bool
    ignores_new_clients: bool

    @property
    def in_doubt(self) -> bool:
        """Whether the member may not serve, even if it answers e2d."""
        return self.unmoved or self.ignores_new_clients

    @property
    def fault(self) -> str | None:
        """The status's word for a member that answers e2d, but does not serve."""
        if self.stalled:
            return "stalled"
        return "saturated" if self.ignores_new_clients and self.answer else None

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


def has_moved(view: MemberView) -> bool:
    """
    Whether a member's node announces another peer address than etcd's list has.

    Such a member serves over connections that it has opened itself. But two of them
    cannot reach each other, and without quorum the list cannot be corrected.
    """
    announced = view.peer and view.peer.meta.peer_url
    listed = map(address_in, view.member.peer_urls)
    return bool(announced and address_in(announced) not in listed)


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
        unmoved=member.member_id in observation.unmoved,
        stalled=_is_stalled(member.member_id, observation),
        ignores_new_clients=observation.ignores_new_clients
        if local
        else any(peer.state and peer.state.ignores_new_clients for peer in holders),
    )


def _is_stalled(member_id: MemberID, observation: Observation) -> bool:
    answer = observation.answers.get(member_id)
    if answer is None or member_id not in observation.unmoved:
        return False
    # A member that e2d defragments holds the restart lock, and still receives entries.
    has_turn = observation.keys and observation.keys.restart.holder == member_id
    if has_turn and answer.raft_index > answer.applied_index:
        return False
    lasted = observation.lasted(Behind(member_id, answer.applied_index))
    return (lasted or 0.0) >= STALLED_SECONDS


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
    :param problem: the error that this node gets from the member, or from its e2d.
    :param problem_seconds: for how long that call has failed.
    """

    member_id: MemberID
    health: str
    since_seconds: float | None = None
    node: str | None = None
    problem: Problem | None = None
    problem_seconds: float | None = None


def title(member: EtcdMember) -> str:
    """The name and id of a member, for messages."""
    return f"{member.name or 'unstarted'} ({format_id(member.member_id)})"
