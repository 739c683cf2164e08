"""
Corrects the peer URLs of members that moved and cannot do so themselves.

Note [Who moved while it was away]

A node that moved corrects its peer URL through its own etcd
(`e2d.cluster.membership.changes`). It can connect because it knows the other members'
addresses. But if another member moved while the node was down, neither knows the
other's address. If that other member is the leader, the node never receives anything
from it, and the next failure costs the quorum.

So the coordinator sets the URL to the one that the member's node gossips. The node must
be alive and hold the member's data, no other node may claim the member, and the leader
must receive nothing from the member. All these conditions must have held for
`Policy.replaced_after`, by which time gossip has dropped the old address.
"""

from __future__ import annotations

from collections.abc import Sequence

from e2d.cluster.conditions import AddressMoved, Condition
from e2d.cluster.diagnosis.tls import differs_in_tls, is_secure
from e2d.cluster.membership.members import MemberView
from e2d.cluster.situation import Membership, Situation
from e2d.cluster.steps import UpdatePeerURL


def moved_conditions(situation: Situation) -> Sequence[Condition]:
    """Return an `AddressMoved` for each voter that is not at its peer URL in etcd."""
    membership = situation.membership
    if membership is None:
        return ()
    return [
        AddressMoved(view.member_id, peer_url)
        for view in membership.voters
        if (peer_url := _new_address(view, membership)) is not None
    ]


def correct_peer_url(membership: Membership) -> UpdatePeerURL | None:
    """
    Update a voter's peer URL in etcd, once it has announced a new one for long enough.

    See Note [Who moved while it was away].
    """
    for view in membership.voters:
        peer_url = _new_address(view, membership)
        if peer_url is None:
            continue
        lasted = membership.observation.lasted(AddressMoved(view.member_id, peer_url))
        if lasted is not None and lasted >= membership.policy.replaced_after:
            return UpdatePeerURL(
                member_id=view.member_id,
                peer_url=peer_url,
                expected_members=membership.member_ids,
            )
    return None


def _new_address(view: MemberView, membership: Membership) -> str | None:
    """
    The peer URL that a member's node announces; None if etcd has it, or it is unknown.
    """
    if view.local or view.peer is None or view.claimants > 1:
        return None
    peer_url = view.peer.meta.peer_url
    others = [
        other.member.peer_urls for other in membership.members if other is not view
    ]
    taken = any(peer_url in urls for urls in (*others, view.member.peer_urls))
    if membership.policy.switches_to_tls:
        # Gossip may be plain now, so it never takes TLS away from a member.
        unfit = is_secure(view.member.peer_urls) and not is_secure((peer_url,))
    else:
        unfit = differs_in_tls(peer_url, others)
    if not peer_url or taken or unfit:
        return None
    if not membership.is_silent(view.member_id):
        return None
    return peer_url
