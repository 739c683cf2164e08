"""
Warns when the snapshot store's list of voters is too old to protect the cluster.

Empty nodes restore once they can account for every voter in that list. If the list is
two changes behind, the present voters may be elsewhere. Replacements do not wait for
the store, because a cluster without backups needs its replicas most.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from e2d.advice.problem import Problem
from e2d.cluster.backups.change_log import snapshot_interval
from e2d.cluster.backups.snapshots import has_turn
from e2d.cluster.conditions import Condition, StoredVotersBehind
from e2d.cluster.recovery.watching import HEARTBEAT_SECONDS
from e2d.cluster.situation import Situation
from e2d.cluster.wording import list_names
from e2d.model import EtcdMember, EtcdRole, MemberID, format_id

_UNSAFE_CHANGES = 2
"""A majority of a list that is one change old still overlaps with every quorum."""

_REMEDY = (
    "fix the access to the snapshot store (see `e2d explain E2D-W38`). Until then,"
    " start no empty nodes where they cannot reach this cluster"
)


def stored_voters_conditions(situation: Situation) -> Sequence[Condition]:
    """
    Return `StoredVotersBehind` if this node writes the heartbeat, and the one that it
    last read is two changes behind. A replacement or a move counts as two.
    """
    stored = _stored_voters(situation)
    members = situation.observation.members
    if not stored or members is None:
        return ()
    if len(_voters(stored) ^ _voters(members)) < _UNSAFE_CHANGES:
        return ()
    writes = has_turn(situation, snapshot_interval(situation))
    return (StoredVotersBehind(),) if writes else ()


def stored_voters_warnings(situation: Situation) -> Iterable[Problem]:
    """The warning and its remedy, unless the heartbeat may only not be read yet."""
    observation = situation.observation
    since = observation.since.get(StoredVotersBehind())
    if since is None or observation.members is None:
        return ()
    was_read = situation.recovery.store.asked_at >= since + HEARTBEAT_SECONDS
    # A voter offers no store while its heartbeats fail.
    others_write = any(
        peer.state and peer.state.offers_store
        for peer in situation.peers
        if peer.alive and peer.member_id in _voter_ids(observation.members)
    )
    if not was_read and (others_write or not observation.store_fails):
        return ()
    stored = _stored_voters(situation)
    text = (
        f"the snapshot store has an outdated list of voters ({_names(stored)}): empty"
        " nodes that take their place could restore a second cluster beside this one"
    )
    return [Problem(text, _REMEDY)]


def _stored_voters(situation: Situation) -> tuple[EtcdMember, ...]:
    view = situation.recovery
    own = [stored for stored in view.stored if stored.cluster_id == view.local.holds]
    return own[-1].voters if own else ()


def _voters(members: Iterable[EtcdMember]) -> set[tuple[MemberID, tuple[str, ...]]]:
    return {
        (member.member_id, member.peer_urls)
        for member in members
        if member.role is EtcdRole.VOTER
    }


def _voter_ids(members: Iterable[EtcdMember]) -> set[MemberID]:
    return {member_id for member_id, _urls in _voters(members)}


def _names(voters: Iterable[EtcdMember]) -> str:
    return list_names(
        sorted(voter.name or format_id(voter.member_id) for voter in voters)
    )
