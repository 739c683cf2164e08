"""
Keeps out a node that would harm the cluster, or could not start as its member.

The coordinator gossips what it demands while a node falls short of it. So that node
finds the same reason. It also names the spares, which cannot read the target size.
"""

from __future__ import annotations

from math import ceil

from e2d.advice import Advice, Command
from e2d.cluster.peers import Peer
from e2d.cluster.situation import Membership, Situation
from e2d.cluster.steps import Obstacle, Wait
from e2d.cluster.wording import mebibytes
from e2d.model import Alarm
from e2d.model.codes import Code
from e2d.model.etcd import MinorVersion, line_text, parse_line
from e2d.model.peer_state import LINE_PENDING, Admission

_HEADROOM = 1.25
"""A new member's quota must exceed the database by a quarter, to be not nearly full."""

_MEBIBYTE = 1024 * 1024


def admission(membership: Membership) -> Admission:
    """
    What the cluster demands of a new member.

    A member that cannot hold the data raises NOSPACE, which stops all writes. But
    nothing is demanded that a present member lacks.
    """
    answers = [membership.status, *(v.answer for v in membership.members if v.answer)]
    needed = _HEADROOM * max(answer.db_size_bytes for answer in answers)
    states = (view.state for view in membership.members if view.state)
    quotas = [state.maintenance.quota_bytes for state in states if state.maintenance]
    quotas += [membership.observation.space.quota_bytes]
    lines = filter(None, (parse_line(answer.version) for answer in answers))
    return Admission(
        quota_bytes=min(ceil(needed / _MEBIBYTE) * _MEBIBYTE, *quotas),
        line=min(lines, default=None),
    )


def why_not_added(peer: Peer, membership: Membership) -> Wait | None:
    """Why a node without data may not become a member; None if it may."""
    state = peer.state
    if state is None or state.maintenance is None:
        return None
    quota_bytes = state.maintenance.quota_bytes
    return _refusal(peer.name, quota_bytes, state.only_line, admission(membership))


def is_named_spare(situation: Situation) -> bool:
    """Whether the coordinator says that this node is a spare."""
    states = (peer.state for peer in situation.peers if peer.alive and peer.state)
    return any(situation.observation.node_id in state.spares for state in states)


def explain_not_added(step: Obstacle, situation: Situation) -> Obstacle:
    """
    Replace the wait for an invitation, if this node is a spare or falls short of the
    demands.
    """
    observation = situation.observation
    if step is None or step.code not in (Code.NOT_INVITED, Code.NO_SEAT):
        return step
    if step.code is Code.NOT_INVITED and is_named_spare(situation):
        reason = "the cluster already has all its members; this node waits as a spare"
        return Wait(code=Code.NO_SEAT, reason=reason)
    for peer in situation.peers:
        if peer.alive and peer.state and (demands := peer.state.admission):
            quota_bytes = observation.space.quota_bytes
            name = observation.local_name
            return _refusal(name, quota_bytes, observation.only_line, demands) or step
    return step


def _refusal(
    name: str, quota_bytes: int, line: MinorVersion | None, demands: Admission
) -> Wait | None:
    if quota_bytes < demands.quota_bytes:
        return Wait(
            code=Code.NOT_ADDED,
            reason=f"{name} is not added, because its etcd.quotaBackendBytes of"
            f" {mebibytes(quota_bytes)} is too small for the data, and a full member"
            " stops all writes",
            remedy=Advice(
                f"give {name} the members' value, or at least"
                f" {mebibytes(demands.quota_bytes)}, and run ",
                Command("e2d restart", where=name),
                " there",
            ),
        )
    oldest = None if line == LINE_PENDING else demands.line
    # etcd exits below the cluster's version, and may be one minor version above it.
    if line and oldest and not oldest <= line <= (oldest[0], oldest[1] + 1):
        return Wait(
            code=Code.NOT_ADDED,
            reason=f"{name} is not added, because it has etcd {line_text(line)}, and"
            f" the cluster runs {line_text(oldest)}",
            remedy=f"install etcd {line_text(oldest)} on {name}, or name it in"
            " etcd.binary, and restart e2d there",
        )
    return None


def raise_lower_quota(situation: Situation) -> str | None:
    """
    The advice if a member is full because its quota is below this node's.

    A rolling restart would skip that member if it is a learner.
    """
    own = situation.observation.space.quota_bytes
    full = situation.observation.alarmed(Alarm.NO_SPACE)
    for peer in situation.peers:
        report = peer.state.maintenance if peer.alive and peer.state else None
        if peer.member_id in full and report and report.quota_bytes < own:
            return Advice(
                f"etcd.quotaBackendBytes is only {mebibytes(report.quota_bytes)} on"
                f" {peer.name}: raise it to {mebibytes(own)} there, and run ",
                Command("e2d restart", where=peer.name),
                " there. e2d does the rest",
            )
    return None
