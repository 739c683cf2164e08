"""
When a node restarts an etcd that serves.

See "One restart at a time" in docs/safety.rst. The record in etcd is all the state
there is: a node that has the lock sees from the pid in it whether its etcd has been
restarted yet. If the new process happens to get the same pid, it is restarted again.
"""

from __future__ import annotations

from attrs import evolve

from e2d.cluster.codes import Code
from e2d.cluster.membership.evidence import is_close_to_leader
from e2d.cluster.membership.members import MemberView, title
from e2d.cluster.observation import Observation
from e2d.cluster.restarts.record import RESTART, RestartRecord
from e2d.cluster.restarts.steps import ReleaseRestartLock, RestartReason, StopForRestart
from e2d.cluster.situation import Membership, Situation
from e2d.cluster.steps import Wait
from e2d.cluster.stopping import member_serves, successor
from e2d.cluster.trust.reloading import wants_reload
from e2d.cluster.wording import list_names
from e2d.model import Serving

SETTLE_SECONDS = 3.0
"""
For how long a restarted etcd serves before the next one stops. Clients connect again
meanwhile, and an etcd that ends right after its start stops the rolling restart.
"""

UNDECODABLE = (
    f"the key {RESTART.decode()} cannot be decoded: update e2d on this node or, once"
    f" all members are serving, run etcdctl del {RESTART.decode()}"
)


def restart_reasons(situation: Situation) -> tuple[RestartReason, ...]:
    """Why this node's etcd wants a restart. Each reason must end with the restart."""
    holds = {
        RestartReason.ORDERED: _is_ordered(situation.observation),
        RestartReason.CA_CHANGED: wants_reload(situation),
        RestartReason.REFUSES_PLAINTEXT: situation.observation.refuses_plaintext,
    }
    return tuple(reason for reason in RestartReason if holds[reason])


def _is_ordered(observation: Observation) -> bool:
    record, status = restart_record(observation), observation.status
    return record is not None and status is not None and status.member_id in record.due


def restart_record(observation: Observation) -> RestartRecord | None:
    """The record, as it applies to the present members; None if it is not known."""
    keys, members = observation.keys, observation.members
    if keys is None or members is None:
        return None
    return keys.restart.among({each.member_id for each in members})


def restart_under_way(observation: Observation) -> bool:
    """Whether a member is known to restart, or to wait for its turn."""
    record = restart_record(observation)
    return record is not None and bool(
        record.holder or record.due or observation.restart_reasons
    )


def rolling_restart(
    situation: Situation,
) -> StopForRestart | ReleaseRestartLock | Wait | None:
    """This node's part in a rolling restart; None if it has none."""
    observation, membership = situation.observation, situation.membership
    record, child = restart_record(observation), observation.child
    if membership is None or record is None or not isinstance(child, Serving):
        return None
    local = membership.find(membership.local_id)
    if local is None or child.quarantined:
        return None
    reasons = observation.restart_reasons
    if record.holder == local.member_id and (record.pid != child.pid or not reasons):
        return _release(local, child, record, membership)
    if not reasons:
        return None
    obstacle = restart_obstacle(local, record, membership)
    if obstacle is not None:
        return Wait(
            code=Code.RESTART_DUE,
            reason=f"etcd is waiting for its turn to restart ({reasons[0].value}):"
            f" {obstacle}",
        )
    leads = membership.leader == local.member_id
    return StopForRestart(
        member=local.member,
        pid=child.pid,
        reasons=reasons,
        record=record,
        expected_members=membership.member_ids,
        successor=successor(membership) if leads else None,
    )


def _release(
    local: MemberView, child: Serving, record: RestartRecord, membership: Membership
) -> ReleaseRestartLock | Wait:
    settled = membership.observation.now - child.since >= SETTLE_SECONDS
    if not (settled and is_close_to_leader(local, membership)):
        return Wait(
            code=Code.RESTART_DUE,
            reason="the rolling restart continues once this member has caught up and"
            f" served for {SETTLE_SECONDS:.0f} s",
        )
    if record.pid != child.pid and local.member_id in record.pending:
        record = evolve(
            record,
            pending=record.pending - {local.member_id},
            restarted=record.restarted | {local.member_id},
        )
    return ReleaseRestartLock(
        member=local.member, record=evolve(record, holder=None, pid=0)
    )


def next_to_restart(record: RestartRecord, membership: Membership) -> MemberView | None:
    """
    The holder of the lock, or else the first ordered member whose e2d can act.

    The leader is last, so that leadership moves only once.
    """
    if record.holder is not None:
        return membership.find(record.holder)
    able = [
        view
        for view in membership.voters
        if view.member_id in record.due and membership.can_coordinate(view)
    ]
    return min(
        able,
        key=lambda view: (view.member_id == membership.leader, view.member_id),
        default=None,
    )


def restart_obstacle(
    view: MemberView, record: RestartRecord, membership: Membership
) -> str | None:
    """Why a member does not stop for a restart now, pauses aside; None if it may."""
    if record.undecodable:
        return UNDECODABLE
    first = next_to_restart(record, membership)
    if first is not None and first.member_id != view.member_id:
        does = (
            "restarts first"
            if record.holder is None
            else "is not back from its restart"
        )
        return f"{title(first.member)} {does}"
    if record.holder is None and membership.keys.change is not None:
        return f"a membership change is under way ({membership.keys.change})"
    if membership.observation.alarms != ():
        return (
            "etcd has an active alarm, or its alarms cannot be read (see etcdctl alarm"
            " list)"
        )
    return _needed_for_quorum(view, membership)


def _needed_for_quorum(view: MemberView, membership: Membership) -> str | None:
    others = [each for each in membership.voters if each.member_id != view.member_id]
    behind = [
        title(each.member)
        for each in others
        if not (
            member_serves(each, membership) and is_close_to_leader(each, membership)
        )
    ]
    # One or two voters can never do without one, so waiting would gain nothing.
    if not behind or len(others) - len(behind) > len(membership.voters) // 2:
        return None
    return (
        f"the cluster would lose quorum without {title(view.member)}; down or behind:"
        f" {list_names(behind)}"
    )
