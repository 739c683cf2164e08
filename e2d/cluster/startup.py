"""
The rules for a node whose etcd does not run, or does not answer yet.

Note [Local data wins]

A node that has data starts etcd on it, regardless of the configured size and store, and
even if it is paused. Its cluster needs it, and no empty node may take its place. The
only delays are a check of the store, in `e2d.cluster.guards`, and after a move the
question whether the data is a copy. Data that is older than the store's is left to
`e2d.cluster.backups.behind`. A node may bootstrap a cluster only if its directory is
`Empty`: there is no data, and no record that there ever was any. `Missing`, `Lost` and
`Unreadable` look similar, but never allow a bootstrap.

Note [Removed]

Each of three things proves that this member was removed. First, etcd exits with
"permanently removed" if it reaches a member that it knows. Second, the member's own
Raft log has the committed removal. Third, etcd exited without a reason or runs without
a quorum, and the member is absent from a list confirmed by a quorum of its own cluster;
any other list may be stale. The data is then set aside, never deleted. From then on the
disk is Lost, and the node may be invited to join again.
A node whose member was removed before it started waits for another invitation.
"""

from __future__ import annotations

from e2d.advice import Advice, Command
from e2d.cluster.bootstrap.preconditions import wait_as_spare
from e2d.cluster.describing import plan_of
from e2d.cluster.diagnosis.quorum import (
    REPORTED_AFTER,
    former_peer_url,
    missing_voters,
    moved_remedy,
)
from e2d.cluster.maintenance.defrag import just_defragmented
from e2d.cluster.membership.joining import WHY_NOT_INVITED, acceptable_offer
from e2d.cluster.observation import Observation
from e2d.cluster.recovery.quarantine import is_compared, needs_quarantine
from e2d.cluster.situation import Situation
from e2d.cluster.steps import (
    EndDaemon,
    FinishSwap,
    Halt,
    JoinCluster,
    Plan,
    RestartMember,
    SetAside,
    Step,
    Wait,
)
from e2d.cluster.trust.client_auth import (
    allows_passwords_only,
    joins_with_passwords_only,
)
from e2d.cluster.wording import times_text
from e2d.model import (
    Absent,
    BootstrapProposal,
    ChildFailed,
    DataState,
    Empty,
    HoldsMember,
    Joining,
    Lost,
    Missing,
    NeverWritten,
    ProblemKind,
    Serving,
    Starting,
    Swapping,
    Unreadable,
)
from e2d.model.codes import Code

SILENT_REMEDY = "see etcd's log, and the load of this machine and its disk"
"""The advice for an etcd that does not answer, until an error says why."""

# -- etcd starts, or stops --------------------------------------------------------


def clients_elsewhere(situation: Situation) -> Halt | None:
    """
    Halt if an etcd that was running before e2d started has an outdated client address.
    """
    child = situation.observation.child
    drift = child.address_drift if isinstance(child, Starting) else None
    if drift is None or drift.client_url is None:
        return None
    return Halt(
        code=Code.ELSEWHERE,
        reason="etcd was started by an earlier e2d process and serves clients at"
        f" {drift.client_url}, which is no longer the configured address",
        remedy=Advice(
            "run ",
            Command("e2d restart"),
            " to apply the new address, or change clientAddr back and restart e2d",
        ),
    )


def adopted_etcd_hangs(situation: Situation) -> Wait | None:
    """Wait if an adopted etcd has not answered for too long."""
    child = situation.observation.child
    adopted = isinstance(child, Starting) and child.adopted
    if not adopted or _starting_for(situation) < situation.policy.answer_patience:
        return None
    return Wait(
        code=Code.NOT_ANSWERING,
        reason="etcd was already running when e2d started, and does not answer",
        remedy=SILENT_REMEDY,
    )


def wait_for_start(situation: Situation) -> Wait:
    """
    Wait until etcd serves, and name the voters that it waits for, if they are known.
    """
    seconds = _starting_for(situation)
    if seconds >= REPORTED_AFTER and (left := former_peer_url(situation)):
        return Wait(
            code=Code.STARTING,
            reason=f"this member has moved from {left}, and waits for the other members"
            " to use its new address",
            remedy="wait a minute: the leader's node corrects the member list, unless"
            " e2d is paused. If this lasts, see its status",
        )
    missing = missing_voters(situation) if seconds >= REPORTED_AFTER else None
    if missing is not None:
        return Wait(
            code=Code.STARTING,
            reason=f"etcd is waiting for a majority of its voters; {missing}",
            remedy=moved_remedy(situation),
        )
    child = situation.observation.child
    reason = f"etcd has been starting for {seconds:.0f} s and is not serving yet"
    if isinstance(child, Starting) and child.adopted:
        reason = "etcd was already running when e2d started, and has not answered yet"
    return Wait(code=Code.STARTING, reason=reason)


def _starting_for(situation: Situation) -> float:
    child = situation.observation.child
    assert isinstance(child, Starting)
    return max(0.0, situation.observation.now - child.since)


def wait_for_stop(_situation: Situation) -> Wait:
    """Wait, and decide nothing else, until etcd has stopped."""
    return Wait(code=Code.STOPPING, reason="waiting for etcd to stop")


# -- etcd ended -------------------------------------------------------------------


def set_aside_removed(situation: Situation) -> SetAside | EndDaemon | None:
    """
    Set the data of a removed member aside or, with ``membership.onEviction: exit``, end
    the daemon. See Note [Removed].
    """
    observation = situation.observation
    child = situation.observation.child
    # Local data wins, so etcd is tried first unless its own log rules that out.
    is_untried = isinstance(child, Absent) and not _has_logged_removal(observation)
    if is_untried or not _is_removed(observation):
        return None
    runs = isinstance(child, Starting | Serving)
    data = observation.data_at_start if runs else observation.data
    if isinstance(data, NeverWritten) or (data is None and runs):
        return None
    reason = "this member was removed: it is no longer in the cluster's member list"
    if isinstance(child, ChildFailed) and _says_removed(child):
        reason = child.problem.message
    if situation.policy.exit_when_removed:
        return EndDaemon(reason=f"{reason}; membership.onEviction is exit")
    if not isinstance(data, HoldsMember):
        return None
    return SetAside(member_id=data.member_id, because=reason)


def _is_removed(observation: Observation) -> bool:
    child = observation.child
    says_removed = isinstance(child, ChildFailed) and _says_removed(child)
    return says_removed or _has_logged_removal(observation) or observation.removed


def _has_logged_removal(observation: Observation) -> bool:
    return isinstance(observation.data, HoldsMember) and observation.data.removed


def _says_removed(child: ChildFailed) -> bool:
    return child.problem.kind is ProblemKind.MEMBER_REMOVED


def back_off(situation: Situation) -> Plan | None:
    """Wait before etcd is started again, longer after each failure."""
    observation = situation.observation
    child = situation.observation.child
    if not isinstance(child, ChildFailed) or _is_removed(observation):
        return None
    remaining = child.retry_at - observation.now
    if remaining <= 0:
        return None
    # The message does not count down: a plan that only repeats itself must be equal.
    message = child.problem.message
    remedy = child.problem.remedy
    if child.problem.kind is ProblemKind.VERSION_UNFIT:
        step: Step = Halt(
            code=Code.VERSION_UNFIT,
            reason=message,
            remedy=remedy,
            setting=child.problem.setting,
        )
    elif child.gave_up:
        reason = f"etcd failed {times_text(child.times)} in a row: {message}"
        step = Halt(code=Code.GAVE_UP, reason=reason, remedy=remedy)
    else:
        step = Wait(code=Code.BACKING_OFF, reason=message, remedy=remedy)
    return plan_of(step, min(remaining, situation.policy.turn_interval))


# -- what the data directory holds: see Note [Local data wins] ----------------------


def take_seat(situation: Situation) -> JoinCluster | None:
    """Join the cluster, if its invitation is acceptable and the disk allows it."""
    observation = situation.observation
    data = situation.observation.data
    if not isinstance(data, Empty | NeverWritten | Lost | Missing):
        return None
    if isinstance(data, Missing) and _may_come_back(data, situation):
        return None
    joining = acceptable_offer(
        situation.peers, observation.node_id, observation.bootstrap_record
    )
    if joining is None or _bootstraps_another(data, joining):
        return None
    return JoinCluster(
        name=observation.local_name,
        joining=joining,
        passwords_only=joins_with_passwords_only(joining, situation),
    )


def _bootstraps_another(data: DataState, joining: Joining) -> bool:
    """
    Whether this node is bootstrapping another cluster than the one that invites it.

    The node may join its own cluster: its member may have been removed before its etcd
    ever ran.
    """
    start = data.start if isinstance(data, NeverWritten) else None
    return isinstance(start, BootstrapProposal) and start.lineage != joining.lineage


def data_not_read(situation: Situation) -> Wait | None:
    """Wait until the data directory was examined."""
    if situation.observation.data is not None:
        return None
    return Wait(
        code=Code.DATA_NOT_READ, reason="waiting for the data directory to be read"
    )


def halt_as_copy(situation: Situation) -> Halt | None:
    """
    Halt if this node's member has answered elsewhere. See "One disk, one member" in
    docs/internals/safety.rst.
    """
    observation = situation.observation
    if observation.member_elsewhere is None:
        return None
    return Halt(
        code=Code.CLONE,
        reason=f"member {observation.local_name} was found running at"
        f" {observation.member_elsewhere}, so this node's data is a copy: etcd is not"
        " started here",
        remedy="leave that member running. Switch this machine off, or stop e2d here"
        " and move the whole data directory away. Only if that member is gone for good,"
        " restart e2d here to use the copy, which lacks the later writes",
    )


def restart_member(situation: Situation) -> RestartMember | None:
    """Start etcd on the data of this node at once: see Note [Local data wins]."""
    data = situation.observation.data
    if not isinstance(data, HoldsMember):
        return None
    quarantined = needs_quarantine(situation) or situation.observation.lacks_auth
    return RestartMember(
        name=situation.observation.local_name,
        member_id=data.member_id,
        quarantined=quarantined,
        passwords_only=not quarantined and allows_passwords_only(situation.observation),
        checked=not (
            just_defragmented(situation.observation) or is_compared(situation)
        ),
    )


def finish_swap(situation: Situation) -> FinishSwap | None:
    """
    The step that completes an interrupted replacement of etcd's data directory, or
    None.
    """
    return FinishSwap() if isinstance(situation.observation.data, Swapping) else None


def finish_join(situation: Situation) -> JoinCluster | Wait | None:
    """
    Start etcd again if this node has begun to join a cluster, but etcd has written no
    data yet. Wait instead if its member has been removed meanwhile.

    :return: None if there is no such unfinished join.
    """
    observation = situation.observation
    data = situation.observation.data
    if not isinstance(data, NeverWritten) or not isinstance(data.start, Joining):
        return None
    if not _is_removed(observation):
        return JoinCluster(
            name=observation.local_name,
            joining=data.start,
            passwords_only=joins_with_passwords_only(data.start, situation),
        )
    return Wait(
        code=Code.NOT_INVITED,
        reason="the member that was added for this node was removed before the node"
        " could join: waiting to be invited again",
        remedy=WHY_NOT_INVITED,
    )


def never_start(situation: Situation) -> Wait | Halt | None:
    """Wait or halt, and do not start etcd, if its data is missing or unreadable."""
    match situation.observation.data:
        case Unreadable(elsewhere=str(other)) as data:
            return Halt(
                code=Code.DATA_ELSEWHERE,
                reason=data.reason,
                remedy=f"restart e2d with the configuration that used {other}. In"
                " Compose, check E2D_CONFIG in .env, and whether git has replaced"
                " config/e2d.yaml. The data is unchanged",
            )
        case Unreadable() as data:
            return Halt(
                code=Code.UNREADABLE,
                reason=data.reason,
                remedy="fix the problem that the message names, and e2d continues"
                " automatically; until then it starts nothing and deletes nothing",
            )
        case Lost() as data:
            return _report_lost_data(situation, data)
        case Missing() as data:
            return _report_missing_data(situation, data)
        case _:
            return None


def _report_missing_data(situation: Situation, data: Missing) -> Wait | Halt:
    held = "a member" if data.member_id is None else f"member {data.member_id:x}"
    reason = (
        f"the data directory is empty, but this host had the data of {held} before: the"
        " disk may not be mounted"
    )
    remedy = f"mount the disk; if the data is gone for good, remove {data.breadcrumb}"
    if _may_come_back(data, situation):
        return Wait(code=Code.NOT_MOUNTED, reason=reason, remedy=remedy)
    return Halt(code=Code.STILL_NOT_MOUNTED, reason=reason, remedy=remedy)


def _may_come_back(data: Missing, situation: Situation) -> bool:
    return situation.observation.now - data.since < situation.policy.missing_patience


def _spare_after_restore(situation: Situation) -> Wait | None:
    """
    Wait as a spare if the restored cluster already has all its members.

    Old and new nodes together may outnumber the cluster's size.
    """
    view = situation.recovery
    if view.committed is None:
        return None
    holder_ids = {node.node_id for node in view.holders(view.committed.cluster_id)}
    holders = [peer for peer in situation.peers if peer.node_id in holder_ids]
    return wait_as_spare(situation.policy, holders)


def _report_lost_data(situation: Situation, data: Lost) -> Wait | Halt:
    peers = situation.peers
    aside = data.aside
    if any(peer.alive and peer.member_id is not None for peer in peers):
        fate = "is gone" if aside is None else f"was set aside in {aside}"
        return _spare_after_restore(situation) or Wait(
            code=Code.NOT_INVITED,
            reason=f"this node's etcd data {fate}: waiting to be invited to join the"
            " cluster as a new member",
            remedy=WHY_NOT_INVITED,
        )
    if aside is None:
        reason = (
            "etcd has run in this data directory before, but its data (member/) is gone"
        )
        back = "put member/ back, or start"
    else:
        reason = (
            f"this node's etcd data was set aside in {aside}, and no member of the"
            " cluster is reachable that could invite the node to join again"
        )
        back = "start"
    return Halt(
        code=Code.LOST,
        reason=reason,
        remedy=Advice(
            f"{back} the other members: a cluster with quorum adds this node as a new"
            " member. If no data is left anywhere, run ",
            Command("e2d recover"),
            " to restore a snapshot. To create a new, empty cluster, stop e2d, move the"
            " whole data directory away, start e2d, and remove the file that ",
            Command("e2d status"),
            " then names",
        ),
    )
