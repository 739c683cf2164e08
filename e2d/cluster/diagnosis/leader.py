"""
Reports a leader that cannot be asked which members it receives traffic from. Without
that answer no member counts as dead.

Note [What only the leader knows]

The traffic that the leader receives from each member is the only evidence that a
firewall or a busy process cannot fake, and only the leader has it. e2d queries the
leader at its advertised client URL. If that URL does not work, the cluster serves and
looks healthy, but a dead member is never replaced. So the coordinator reports the
problem before any member dies.

If the coordinator runs on the leader's node, it may be the only node that can reach the
leader. The other nodes then report that the leader does not answer them, which matters
once the coordinator's e2d is down.
"""

from __future__ import annotations

from collections.abc import Sequence

from e2d.cluster.conditions import Condition, LeaderUnreached
from e2d.cluster.membership.changes import needs_closer_look
from e2d.cluster.membership.members import title
from e2d.cluster.situation import Membership, Situation
from e2d.cluster.steps import Wait
from e2d.model import NodeStatus
from e2d.model.codes import Code

LEADER_SECONDS = 30.0
"""
Seconds for which the leader must be unreachable before that is reported.

A restart of etcd takes a few seconds, and reports of other nodes travel for up to 30.
"""


def leader_conditions(situation: Situation) -> Sequence[Condition]:
    """
    Return `LeaderUnreached` if etcd's leader cannot be queried at its client URL, and
    this node is the coordinator.

    No member counts as dead until the leader says which members it hears from. See Note
    [What only the leader knows].
    """
    membership = situation.membership
    if membership is None or membership.leader is None or not membership.is_coordinator:
        return ()
    if _traffic_is_unknown(membership) or _answers_nobody_else(membership):
        return (LeaderUnreached(membership.leader),)
    return ()


def leader_unreached(situation: Situation) -> Wait | None:
    """
    Report a leader that could not be queried for `LEADER_SECONDS`; otherwise None.
    """
    membership = situation.membership
    view = None if membership is None else membership.find(membership.leader)
    if membership is None or view is None:
        return None
    lasted = situation.observation.lasted(LeaderUnreached(membership.leader))
    if lasted is None or lasted < LEADER_SECONDS:
        return None
    urls = ", ".join(view.member.client_urls) or "none"
    return Wait(
        code=Code.LEADER_UNREACHED,
        reason=f"leader {title(view.member)} {_describe_failure(membership)} at its"
        f" client URL ({urls}) for {lasted:.0f} s: dead members cannot be detected or"
        " replaced until the leader answers",
        remedy=f"check that every other member can reach {title(view.member)} at"
        f" {urls} (clientAddr.advertise on the leader, certificates, firewalls)",
    )


def _traffic_is_unknown(membership: Membership) -> bool:
    """
    Whether the leader failed to answer when asked for its traffic from each member.
    """
    worth_it = len(membership.members) > 1 and needs_closer_look(membership.situation)
    return worth_it and membership.observation.silent_since is None


def _answers_nobody_else(membership: Membership) -> bool:
    """Whether this node's member leads, and most other nodes get no answer from it."""
    if membership.leader != membership.local_id:
        return False
    states = [
        view.state
        for view in membership.voters
        if view.peer and view.state and view.peer.status is NodeStatus.RUNNING
    ]
    without = sum(membership.local_id in state.unanswered for state in states)
    return without > len(states) // 2


def _describe_failure(membership: Membership) -> str:
    if _answers_nobody_else(membership):
        return "has not answered the other members"
    if membership.leader_answers:
        return "has not served /metrics to this node"
    return "has not answered this node"
