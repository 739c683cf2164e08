"""
Finds the nodes and agents that might prune a kept snapshot. Pure.

e2d 1.6 knows no marks. An agent tells no version, but both tell their shared settings,
and only later releases have `_LATER_KEY` among them.
"""

from __future__ import annotations

from collections.abc import Iterable

from e2d.cluster.situation import Situation
from e2d.model import format_id
from e2d.model.summary import Setting

_LATER_KEY = "snapshot.retention.yearly"


def knows_marks(settings: Iterable[Setting]) -> bool:
    """Whether the node or agent that tells these settings spares kept snapshots."""
    return any(setting.key == _LATER_KEY for setting in settings)


def old_pruners(situation: Situation) -> tuple[str, ...] | None:
    """
    The other nodes that are not known to spare kept snapshots; None without a quorum.

    A spare counts, since it may become a member. A member that is down counts unless
    this node has heard from it before.
    """
    membership = situation.membership
    if membership is None:
        return None
    peers = situation.peers
    later = [peer for peer in peers if peer.state and knows_marks(peer.state.settings)]
    names: set[str] = {peer.name for peer in peers if peer.alive and peer not in later}
    known = {peer.member_id for peer in later}
    names.update(
        view.member.name or format_id(view.member_id)
        for view in membership.members
        if not view.local and view.member_id not in known
    )
    return tuple(sorted(names))
