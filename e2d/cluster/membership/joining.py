"""
Decides which node is invited to join, whether it accepts, and how many learners there
may be.

Note [An offer]

A learner is added for one disk, whose id is first recorded in etcd. Until the member
has started, the coordinator gossips an invitation for that disk. So the invitation
survives a change of coordinator. A node accepts an invitation only for its own disk id,
and only from a node with its cluster name. While nodes in the ring hold data of two
clusters, invitations are neither sent nor accepted: an operator may decide to keep the
other cluster.

Note [Not taken]

A learner that no node starts is removed after a while, and etcd keeps the id of each
removed member permanently. So a node that failed to join, perhaps because etcd cannot
run there, is invited again at growing intervals. The same applies to a node that
started its member but could not be queried: it would only delay the other nodes again.

Note [The same limit for all]

Each member applies the addition of a learner by the limit that its own etcd was started
with (``--max-learners``; 1 by default, and before 3.6). A member with a lower limit
than the others refuses the new learner, and has a different membership from then on.
Nor does it start while there are more learners than its limit. So there are never more
learners than every member is known to accept, and as soon as one says that it accepts
fewer, there are too many.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from attrs import frozen

from e2d.advice import ELSEWHERE, Advice, Command
from e2d.advice.problem import Problem
from e2d.cluster.conditions import AwaitsNextSeat, Condition
from e2d.cluster.guards import paused_anywhere, two_clusters
from e2d.cluster.membership.admission import admission, why_not_added
from e2d.cluster.membership.members import added_for, title
from e2d.cluster.membership.ordinals import ordinal_of
from e2d.cluster.peers import Peer, may_still_bootstrap, own_lineage
from e2d.cluster.situation import Membership, Situation
from e2d.cluster.steps import Halt, Wait
from e2d.cluster.wording import list_names
from e2d.model import (
    BootstrapRecord,
    DataKind,
    Invitation,
    Joining,
    MemberID,
    NodeID,
    NodeName,
    is_lineage,
)
from e2d.model.codes import Code
from e2d.model.peer_state import LINE_PENDING, Admission

WHY_NOT_INVITED = Advice(
    "if this lasts, run ",
    Command("e2d status", where=ELSEWHERE),
    " on a serving member to see why this node is not invited",
)
"""The advice for an operator while a node waits for an invitation to join."""

_MAX_DOUBLINGS = 4
"""
How many times the delay between a node's invitations can double.

The delay grows from a minute to a quarter of an hour.
"""


@frozen(kw_only=True)
class Offer:
    """
    An etcd member that was added for a node, and that the node has not started yet.

    :param name: the name of the node.
    """

    node_id: NodeID
    name: NodeName
    member_id: MemberID


def pending_offer(membership: Membership) -> Offer | None:
    """The unstarted member that was added for a live node; None if there is none."""
    for view in membership.unstarted:
        expected = added_for(view.member, membership.observation)
        for peer in membership.peers:
            if peer.alive and peer.node_id == expected:
                return Offer(
                    node_id=peer.node_id,
                    name=peer.meta.name,
                    member_id=view.member_id,
                )
    return None


def invitation(membership: Membership | None) -> Invitation | None:
    """
    The invitation that this node gossips to a joining node, or None.

    Only the coordinator invites: see Note [An offer].
    """
    if membership is None or not membership.is_coordinator:
        return None
    if two_clusters(membership.situation) is not None:
        return None
    offer = pending_offer(membership)
    if offer is None:
        return None
    return Invitation(
        node_id=offer.node_id,
        has_auth=bool((auth := membership.observation.auth) and auth.is_on),
        joining=Joining(
            cluster_id=membership.cluster_id,
            member_id=offer.member_id,
            lineage=own_lineage(membership.observation),
            peers=tuple(
                (_name(view.member.name, view.member_id, offer), url)
                for view in membership.members
                for url in view.member.listed_urls  # etcd compares them with its list
            ),
        ),
    )


def _name(name: str, member_id: MemberID, offer: Offer) -> NodeName:
    if member_id == offer.member_id:
        return offer.name
    # etcd uses only the name of the member that starts.
    return NodeName(name or f"unstarted-{member_id:x}")


def candidates(membership: Membership) -> tuple[Peer, ...]:
    """The nodes that may be added as members, in order of preference."""
    taken = {url for view in membership.members for url in view.member.peer_urls}
    peers = sorted(
        membership.peers,
        key=lambda peer: (ordinal_of(peer.meta.peer_url, membership), peer.node_id),
    )
    return tuple(
        peer
        for peer in peers
        if _wants_to_join(peer, membership)
        and peer.meta.peer_url not in taken
        and not _is_in_backoff(peer, membership)
        and why_not_added(peer, membership) is None
        and not (peer.state and peer.state.only_line == LINE_PENDING)
    )


def refusals(membership: Membership) -> list[Wait]:
    """Why each node that wants to join and is unfit for it is not added."""
    waiting = (peer for peer in membership.peers if _wants_to_join(peer, membership))
    return list(filter(None, (why_not_added(peer, membership) for peer in waiting)))


def admission_to_report(membership: Membership | None) -> Admission | None:
    """The demands that the coordinator gossips, while they keep a node out."""
    if membership is None or not membership.is_coordinator or not refusals(membership):
        return None
    return admission(membership)


def spares_to_report(membership: Membership | None) -> tuple[NodeID, ...]:
    """
    The nodes that the coordinator gossips as spares, since only a voter can read the
    target size.

    While a voter's node is missing, they wait to replace it, unless e2d is paused.
    """
    if membership is None or not membership.is_coordinator:
        return ()
    present = [view for view in membership.voters if view.local or view.peer]
    voters = membership.voters if paused_anywhere(membership.situation) else present
    if len(voters) < membership.size:
        return ()
    spares = [view.peer for view in membership.learners if view.peer]
    if len(membership.learners) >= spare_learners(membership):
        spares += candidates(membership)
    return tuple(sorted(peer.node_id for peer in spares))


def how_to_grow(size: int) -> str:
    """What to do for more members, if the configuration names no other node."""
    return (
        f"set requiredClusterSize to {size}, list all machines in"
        " discovery.initialPeers, restart e2d, and start the new nodes with the changed"
        " configuration; with the present one they could create a separate cluster"
    )


def how_to_add_nodes(membership: Membership) -> str:
    """What to do if the cluster lacks voters, and no node waits to join."""
    if not membership.policy.is_standalone:
        return (
            "start a new node with this cluster's discovery settings; e2d adds it"
            " automatically"
        )
    remedy = how_to_grow(membership.size)
    if len(membership.members) > 1:
        return remedy
    return Advice(remedy, ". To stay a single node, run ", Command("e2d scale 1"))


def untaken_seats(peer: Peer, membership: Membership) -> int:
    """
    The number of times in a row that a node was added as a member, but failed to join.
    Each failure delays its next invitation; see Note [Not taken].
    """
    keys = membership.observation.keys
    state = peer.state
    joining = None if keys is None else keys.joining
    if joining is None or joining.node_id != peer.node_id:
        return 0
    # A node that lost its data did join, and perhaps served.
    never_lived = state is not None and state.data is not DataKind.LOST
    return joining.untaken_seats if never_lived or joining.given_up else 0


def joining_conditions(situation: Situation) -> Sequence[Condition]:
    """
    Return an `AwaitsNextSeat` for each node that failed to join and waits to retry.
    """
    membership = situation.membership
    if membership is None or pending_offer(membership) is not None:
        return ()
    return tuple(
        AwaitsNextSeat(peer.node_id)
        for peer in membership.peers
        if _wants_to_join(peer, membership) and untaken_seats(peer, membership)
    )


def candidate_in_backoff(membership: Membership) -> Peer | None:
    """A node whose next invitation is delayed because it failed to join, or None."""
    for peer in membership.peers:
        if _wants_to_join(peer, membership) and _is_in_backoff(peer, membership):
            return peer
    return None


def _is_in_backoff(peer: Peer, membership: Membership) -> bool:
    untaken = untaken_seats(peer, membership)
    if not untaken:
        return False
    lasted = membership.observation.lasted(AwaitsNextSeat(peer.node_id)) or 0.0
    doublings = min(untaken - 1, _MAX_DOUBLINGS)
    return lasted < membership.policy.seat_patience * 2.0**doublings


def refused_candidate(membership: Membership) -> Halt | None:
    """Halt if a node cannot be added because another member has its address."""
    for peer in membership.peers:
        if not _wants_to_join(peer, membership):
            continue
        for view in membership.members:
            is_held = view.peer is not None or view.answer is not None
            if is_held and peer.meta.peer_url in view.member.peer_urls:
                return Halt(
                    code=Code.ADDRESS_TAKEN,
                    reason=f"{peer.name} cannot be added: its peer URL"
                    f" {peer.meta.peer_url} is in use by {title(view.member)}",
                    remedy=f"give {peer.name} a peerAddr of its own",
                )
    return None


def _wants_to_join(peer: Peer, membership: Membership) -> bool:
    keys = membership.observation.keys
    is_departed = keys is not None and peer.node_id in keys.departed
    return (
        peer.alive
        and (peer.has_no_data or _was_removed_before_start(peer, membership))
        and not is_departed
    )


def _was_removed_before_start(peer: Peer, membership: Membership) -> bool:
    """Whether a peer's member was removed before its etcd wrote any data."""
    state = peer.state
    if state is None or state.data is not DataKind.NEVER_WRITTEN:
        return False
    if state.member is not None:
        if membership.situation.recovery.successor(state.member.cluster_id):
            return True
        ours = state.member.cluster_id == membership.cluster_id
        return ours and membership.find(state.member.member_id) is None
    proposal = peer.proposal
    if proposal is None or proposal.lineage != own_lineage(membership.observation):
        return False
    members = proposal.members
    own_urls = {member.peer_url for member in members if member.node_id == peer.node_id}
    return not any(own_urls & set(view.member.peer_urls) for view in membership.members)


def acceptable_offer(
    peers: Sequence[Peer],
    node_id: NodeID | None,
    record: BootstrapRecord | None,
) -> Joining | None:
    """
    The invitation from a live peer that this node may accept to join a cluster, or
    None.

    :param record: this node's bootstrap record: a node that may still start a cluster
        of its own accepts no invitation.
    """
    if node_id is None or record is None:
        return None
    if may_still_bootstrap(record) and not record.started:
        return None
    for peer in peers:
        offer = None if peer.state is None else peer.state.invitation
        if peer.alive and offer is not None and offer.node_id == node_id:
            lineage = offer.joining.lineage
            # A lineage that cannot be stored would make this disk unreadable.
            if lineage is None or is_lineage(lineage):
                return offer.joining
    return None


def spare_learners(membership: Membership) -> int:
    """
    How many spares to keep: ``membership.spares``, or fewer if a member's limit on
    learners is lower.
    """
    return min(membership.policy.spares, *_max_learners_by_node(membership).values())


def can_add_learner(membership: Membership) -> bool:
    """Whether every member is known to accept one more learner."""
    limits = _max_learners_by_node(membership)
    known = len(limits) == len(membership.members)
    return not membership.learners or (
        known and len(membership.learners) < min(limits.values())
    )


def accepts_learners(peer: Peer, membership: Membership) -> bool:
    """Whether the etcd of a new node would start beside the present learners."""
    limit = 1 if peer.state is None else peer.state.max_learners
    return len(membership.learners) < limit


def spares_warning(membership: Membership) -> Problem | None:
    """
    A warning that etcd's learner limit allows fewer spare learners than are configured;
    None if it allows all.
    """
    kept = spare_learners(membership)
    if kept == membership.policy.spares:
        return None
    names = [
        name
        for name, most in sorted(_max_learners_by_node(membership).items())
        if most == kept
    ]
    return Problem(
        f"membership.spares is {membership.policy.spares}, but only {kept} can be"
        f" kept, because etcd on {list_names(names)} accepts no more learners",
        "if that etcd is 3.6 or newer, set membership.spares there too and restart e2d",
    )


def _max_learners_by_node(membership: Membership) -> Mapping[NodeName, int]:
    """How many learners each member's etcd accepts in the cluster, by node name."""
    limits = {membership.observation.local_name: membership.observation.max_learners}
    for view in membership.members:
        if view.peer is not None and view.peer.state is not None:
            limits[view.peer.name] = view.peer.state.max_learners
    return limits
