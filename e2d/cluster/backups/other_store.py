"""
What a node says about the backups if its snapshot store is not the cluster's. Pure.

Such a node writes none, so it matters whether another voter still can. All of this is
judged with a quorum: a node that is cut off has no member list to count stores by.
"""

from __future__ import annotations

from collections.abc import Sequence

from e2d.cluster.backups.snapshots import offers_store
from e2d.cluster.conditions import Condition, NoOtherWriter
from e2d.cluster.diagnosis.settings import STORE_KEYS, differences, is_lasting
from e2d.cluster.membership.members import MemberView, title
from e2d.cluster.situation import Membership, Situation
from e2d.cluster.wording import list_names
from e2d.model import GossipState, NodeStatus
from e2d.model.summary import ENDPOINT_UNCHECKED, STORE_MAY_BE_MOVING

_STARTING_SECONDS = 30.0
"""
Seconds for which no other writer need be seen, while one starts or is not yet heard.

This is an estimate with a wide margin. Too short a time only warns early.
"""

_COMPARE = f"Compare {' and '.join(STORE_KEYS)} on all nodes"


def other_writer_conditions(situation: Situation) -> Sequence[Condition]:
    """Return `NoOtherWriter` while no other voter that offers a store seems to work."""
    membership = situation.membership
    if membership is None or not (others := _others_with_store(membership)):
        return ()
    return () if any(map(membership.can_coordinate, others)) else (NoOtherWriter(),)


def other_store_problem(situation: Situation) -> tuple[str, bool]:
    """
    Why a node with a minority's store cannot say what a total loss would cost, and
    whether a rolling change of the store may explain that.
    """
    if problem := situation.membership and _no_writer(situation.membership):
        return problem, False
    found = [one for one in differences(situation) if one.key in STORE_KEYS]
    if any(is_lasting(difference, situation) for difference in found):
        return (
            "the other members' store gets the backups, so nodes with this"
            " node's configuration could not restore them"
        ), False
    only_endpoints = [one.key for one in found] == ["snapshot.s3.endpoint"]
    return ENDPOINT_UNCHECKED if only_endpoints else STORE_MAY_BE_MOVING, True


def _others_with_store(membership: Membership) -> list[MemberView]:
    return [view for view in membership.voters if not view.local and offers_store(view)]


def _no_writer(membership: Membership) -> str | None:
    """A warning if no other voter writes the backups, or none is known to."""
    others = _others_with_store(membership)
    if any(map(membership.can_coordinate, others)):
        return None
    names = list_names(title(view.member) for view in others)
    running = {view.member_id for view in others if _may_run(view, membership)}
    if not running:
        check = f"Check e2d on {names}. " if others else ""
        return (
            "no backups are written: no other member can write to the cluster's store,"
            f" and this node may have a different one. {check}{_COMPARE}"
        )
    peers = membership.situation.peers
    missing = {peer.member_id for peer in peers if not peer.alive}
    missing.update(view.member_id for view in others if view.asked and not view.answer)
    waited = membership.observation.lasted(NoOtherWriter()) or 0.0
    if running <= missing or waited >= _STARTING_SECONDS:
        return (
            "backups may have stopped: this node may have a different store, and hears"
            " of no working member with the cluster's. Check e2d and gossip on"
            f" {names}. {_COMPARE}"
        )
    return None


def _may_run(view: MemberView, membership: Membership) -> bool:
    """Whether a voter's e2d may work, although gossip does not say so."""
    if view.peer is not None:
        # Gossip lags behind an etcd that has just started.
        return bool(view.answer) and view.peer.status is NodeStatus.PENDING
    # A firewall may let only etcd's peer traffic through.
    has_left = membership.observation.ring_ends.get(view.member_id) is GossipState.LEFT
    return bool(view.answer) or not (has_left or membership.is_silent(view.member_id))
