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

Note [Exchanged addresses]

etcd refuses a peer URL that another member has, so members that have each other's
addresses would wait for each other for ever. But etcd compares URLs as text
(``ValidateConfigurationChange`` in its membership/cluster.go), and Go connects to the
port 02380 as to 2380. So a member whose URL is still listed for another gets that
second spelling, and the usual one once it is free. Each step makes one more member
reachable, and none less so. Nothing has to be undone or remembered.
`e2d.model.EtcdMember.peer_urls` always has the usual spelling, so other code can
compare it with the URL that a node advertises.

The other member must have left the address: its node announces another, or it is gone
from gossip and silent. Otherwise two nodes claim one address, and nothing changes.
"""

from __future__ import annotations

from collections.abc import Sequence

from e2d.cluster.conditions import AddressMoved, Condition
from e2d.cluster.diagnosis.quorum import own_peer_url
from e2d.cluster.diagnosis.tls import differs_in_tls, is_secure
from e2d.cluster.membership.members import MemberView
from e2d.cluster.situation import Membership, Situation
from e2d.cluster.steps import UpdatePeerURL
from e2d.formats.peer_urls import address_in, second_spelling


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
    The URL for the address that a member's node announces; None if etcd has it, or it
    is unknown.
    """
    if view.local or view.peer is None or view.claimants > 1:
        return None
    peer_url = view.peer.meta.peer_url
    others = [
        other.member.peer_urls for other in membership.members if other is not view
    ]
    if membership.policy.switches_to_tls:
        # Gossip may be plain now, so it never takes TLS away from a member.
        unfit = is_secure(view.member.peer_urls) and not is_secure((peer_url,))
    else:
        unfit = differs_in_tls(peer_url, others)
    free = free_url(view, peer_url, membership) if peer_url and not unfit else None
    if free is None or free in view.member.listed_urls:
        return None
    # A node that is heard corrects its own URL, but before 1.6 only to the usual one.
    return free if free != peer_url or membership.is_silent(view.member_id) else None


def free_url(view: MemberView, peer_url: str, membership: Membership) -> str | None:
    """
    The spelling of a member's new peer URL that etcd accepts; None if it is in use.

    See Note [Exchanged addresses].
    """
    holders = [
        other
        for other in membership.members
        if other.member_id != view.member_id and peer_url in other.member.peer_urls
    ]
    if not all(_has_left(other, address_in(peer_url), membership) for other in holders):
        return None
    taken = {url for other in holders for url in other.member.listed_urls}
    spellings = (peer_url, second_spelling(peer_url))
    return next((url for url in spellings if url not in taken), None)


def _has_left(view: MemberView, address: str, membership: Membership) -> bool:
    """Whether a member is known to be no longer at its listed address."""
    if view.local:
        return address_in(own_peer_url(membership.situation)) != address
    if view.peer is not None:
        return view.claimants == 1 and address_in(view.peer.meta.peer_url) != address
    is_unheard = not view.may_be_held and view.answer is None
    return is_unheard and membership.is_silent(view.member_id)
