"""
Decides when a node restarts or defragments an etcd that serves.

Members take turns through a lock; see "One restart at a time" in
docs/internals/safety.rst. The only state is a record in etcd, which has the lock and
the pid of the etcd to restart. The lock's holder compares pids to see whether its etcd
has been restarted yet. If the new process happens to get the same pid, it is restarted
again.
"""

from __future__ import annotations

from typing import Any

from attrs import evolve

from e2d.advice import Advice, Command
from e2d.cluster.maintenance import defrag
from e2d.cluster.membership.evidence import is_close_to_leader
from e2d.cluster.membership.members import MemberView, title
from e2d.cluster.observation import Observation
from e2d.cluster.restarts.record import RESTART, RestartRecord, Task
from e2d.cluster.restarts.reservation import expire, has_rebooted
from e2d.cluster.restarts.steps import (
    ReleaseRestartLock,
    RestartReason,
    RestartStep,
    StartDefrag,
    StopForRestart,
    WriteRestartRecord,
)
from e2d.cluster.situation import Membership, Situation
from e2d.cluster.steps import Wait
from e2d.cluster.stopping import member_serves, successor
from e2d.cluster.trust.client_auth import is_client_auth_outdated
from e2d.cluster.trust.peer_names import is_locked_out, lacks_name
from e2d.cluster.trust.reloading import wants_open_port, wants_reload
from e2d.cluster.wording import list_names
from e2d.model import Job, Serving
from e2d.model.codes import Code
from e2d.model.maintenance import DefragRequest

SETTLE_SECONDS = 3.0
"""
Seconds for which a restarted etcd must serve before the next member stops.

Clients reconnect meanwhile, and an etcd that exits right after its start stops the
rolling restart.
"""

UNDECODABLE = Advice(
    f"the key {RESTART.decode()} cannot be decoded: update e2d on this node or, once"
    " all members are serving, run ",
    Command("e2d etcdctl del", RESTART.decode()),
)


def restart_reasons(situation: Situation) -> tuple[RestartReason, ...]:
    """
    The reasons why the local member needs a restart or a defragmentation.

    Each reason must cease to hold once the member has been restarted or defragmented.
    """
    observation = situation.observation
    ordered = _ordered_task(observation)
    writable = observation.alarms == ()
    holds = {
        RestartReason.ORDERED: ordered is Task.RESTART,
        RestartReason.CLIENT_AUTH: is_client_auth_outdated(situation),
        RestartReason.CA_CHANGED: wants_reload(situation),
        RestartReason.REFUSES_NODE: wants_open_port(situation),
        RestartReason.REFUSES_PLAINTEXT: observation.refuses_plaintext,
        RestartReason.DEFRAG_ORDERED: ordered is Task.DEFRAG,
        RestartReason.FRAGMENTED: writable and defrag.is_due(situation),
    }
    return tuple(reason for reason in RestartReason if holds[reason])


def _ordered_task(observation: Observation) -> Task | None:
    record = restart_record(observation)
    status = observation.status
    if record is None or status is None or status.member_id not in record.due:
        return None
    done = record.holder == status.member_id and _ordered_job(record, observation)
    return None if done else record.task


def _ordered_job(record: RestartRecord, observation: Observation) -> Job | None:
    """
    The local job for the defragmentation that an operator requested, if it has begun.
    """
    last = defrag.last_job(observation)
    if last is None:
        return None
    job, request = last
    return job if request.order == (record.generation, record.order) else None


def restart_record(observation: Observation) -> RestartRecord | None:
    """
    The restart lock and the progress of the rolling restart, limited to the present
    members; None if they are not known.
    """
    keys = observation.keys
    members = observation.members
    if keys is None or members is None:
        return None
    return keys.restart.among({member.member_id for member in members})


def whole_reason(situation: Situation) -> str | None:
    """
    Why the last order was given up, in the words of the node that did so; None unless
    that node says more than the record can. See `e2d.cluster.key_text`.
    """
    observation = situation.observation
    record = restart_record(observation)
    status = observation.status
    if record is None or status is None or record.ended is None:
        return None
    reports = [observation.given_up] + [
        peer.state.summary.given_up
        for peer in situation.peers
        if peer.cluster_id == status.cluster_id and peer.state and peer.state.summary
    ]
    reasons = (one.reason for one in reports if one and one.order == record.order)
    return next(reasons, None)


def restart_under_way(observation: Observation) -> bool:
    """
    Whether an etcd member is known to be restarting or defragmenting, or to be due for
    either.
    """
    record = restart_record(observation)
    return record is not None and bool(
        record.holder or record.due or observation.restart_reasons
    )


def rolling_restart(situation: Situation) -> RestartStep | Wait | None:
    """This node's part in a rolling restart or defragmentation; None if it has none."""
    observation = situation.observation
    membership = situation.membership
    record = restart_record(observation)
    child = observation.child
    if membership is None or record is None or not isinstance(child, Serving):
        return None
    local = membership.find(membership.local_id)
    if local is None or child.quarantined:
        return None
    if record.unstored and observation.alarms == () and _stores(membership):
        return WriteRestartRecord(record, "recording the state of restarts in etcd")
    return expire(record, membership) or _own_step(local, child, record, membership)


def _own_step(
    local: MemberView, child: Serving, record: RestartRecord, membership: Membership
) -> RestartStep | Wait | None:
    observation = membership.observation
    reasons = observation.restart_reasons
    holds = record.holder == local.member_id
    if holds and record.is_reserved and not has_rebooted(record, observation):
        return None
    task = (
        record.holder_task if holds else next((reason.task for reason in reasons), None)
    )
    reasons = tuple(reason for reason in reasons if reason.task is task)
    if holds and (record.pid != child.pid or not reasons):
        return _release(local, child, record, membership)
    return _take_turn(local, child, reasons, record, membership) if reasons else None


def _stores(membership: Membership) -> bool:
    """Whether this node is the one to write a gossiped restart record back to etcd."""
    able = [
        view.member_id
        for view in membership.voters
        if membership.can_coordinate(view) and defrag.report_of(view, membership)
    ]
    return min(able, default=None) == membership.local_id


def _take_turn(
    local: MemberView,
    child: Serving,
    reasons: tuple[RestartReason, ...],
    record: RestartRecord,
    membership: Membership,
) -> RestartStep | Wait | None:
    observation = membership.observation
    task = reasons[0].task
    obstacle = restart_obstacle(local, task, record, membership)
    leads = membership.leader == local.member_id and len(membership.voters) > 1
    turn: dict[str, Any] = {
        "member": local.member,
        "pid": child.pid,
        "reasons": reasons,
        "record": record,
        "expected_members": membership.member_ids,
        "successor": successor(membership) if leads else None,
    }
    in_use = defrag.in_use(membership.status)
    if task is Task.RESTART:
        if obstacle is None:
            least = min(observation.space.quota_bytes, in_use)
            return StopForRestart(**turn, least_quota_bytes=least)
        return Wait(
            code=Code.RESTART_DUE,
            reason=Advice(
                f"etcd is waiting for its turn to restart ({reasons[0].value}): ",
                obstacle,
            ),
        )
    ordered = RestartReason.DEFRAG_ORDERED in reasons
    no_room = defrag.disk_problem(observation, in_use)
    if ordered and no_room:
        ended = evolve(record, ended=f"on {local.member.name}, {no_room}")
        return WriteRestartRecord(ended, f"giving up the defragmentation: {no_room}")
    waits = not ordered and record.holder is None
    obstacle = (
        obstacle
        or defrag.local_obstacle(observation)
        or (defrag.followers_first(membership) if waits else None)
        or ("no other member can lead" if leads and not turn["successor"] else None)
    )
    if obstacle is not None:
        reason = Advice(
            "this member is waiting for its turn to be defragmented: ", obstacle
        )
        return Wait(code=Code.DEFRAGMENTING, reason=reason) if ordered else None
    request = DefragRequest(
        offline=defrag.goes_offline(local, membership),
        order=(record.generation, record.order) if ordered else None,
        rest_seconds=defrag.FIRST_REST_SECONDS
        if ordered
        else defrag.next_rest(observation),
    )
    return StartDefrag(**turn, request=request, in_use_bytes=in_use)


def _release(
    local: MemberView, child: Serving, record: RestartRecord, membership: Membership
) -> ReleaseRestartLock | Wait:
    observation = membership.observation
    task = record.holder_task
    settled = observation.now - child.since >= SETTLE_SECONDS
    if not (settled and is_close_to_leader(local, membership)):
        then = f"the {task.noun} continues"
        if record.is_reserved:
            then = "the next node may stop"
        return Wait(
            code=Code.RESTART_DUE if task is Task.RESTART else Code.DEFRAGMENTING,
            reason=f"{then} once this member has caught up and"
            f" served for {SETTLE_SECONDS:.0f} s",
        )
    job = _ordered_job(record, observation)
    if task is Task.RESTART:
        done = (
            record.task is task and record.pid != child.pid and not record.is_reserved
        )
    else:
        done = job is not None and job.problem is None
    if job is not None and job.problem is not None and record.due:
        record = evolve(record, ended=Advice(f"on {local.member.name}, ", job.problem))
    if done and local.member_id in record.pending:
        record = evolve(
            record,
            pending=record.pending - {local.member_id},
            restarted=record.restarted | {local.member_id},
        )
    return ReleaseRestartLock(member=local.member, record=record.released())


def next_to_restart(record: RestartRecord, membership: Membership) -> MemberView | None:
    """
    The member whose turn it is in a rolling restart: the holder of the lock, or else
    the first pending member whose e2d can act.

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
    view: MemberView, task: Task, record: RestartRecord, membership: Membership
) -> str | None:
    """
    The reason, other than a pause, why a member may not restart or defragment now.
    """
    if record.undecodable:
        return UNDECODABLE
    first = next_to_restart(record, membership)
    if first is not None and first.member_id != view.member_id:
        return f"{title(first.member)} {_goes_first(record)}"
    if record.holder is None and membership.keys.change is not None:
        return f"a membership change is under way ({membership.keys.change})"
    if membership.observation.alarms != () and not record.read_only:
        return Advice(
            "etcd has an active alarm, or its alarms cannot be read: see ",
            Command("e2d etcdctl alarm list"),
        )
    needed = _needed_for_quorum if task is Task.RESTART else defrag.cluster_obstacle
    return _unconfirmed(record, membership) or needed(view, membership)


def _goes_first(record: RestartRecord) -> str:
    if record.holder is None:
        return "restarts first" if record.task is Task.RESTART else "goes first"
    return f"is not back from {record.absence}"


def _unconfirmed(record: RestartRecord, membership: Membership) -> str | None:
    """
    Name the voters that have yet to confirm a restart lock taken by gossip, if any.

    Under the alarm NOSPACE no lock can be written to etcd, so the nodes agree by gossip
    instead. See Note [The record under NOSPACE] in `e2d.cluster.restarts.reported`.
    """
    if not record.read_only:
        return None
    own = membership.observation.reported_restart
    asked = record.unstored and record.holder is not None
    missing = [
        title(view.member)
        for view in membership.voters
        if (report := defrag.report_of(view, membership)) is None
        or (asked and report.restart != own)
    ]
    if not missing:
        return None
    return (
        f"waiting for e2d on {list_names(missing)} to agree, since etcd accepts no lock"
        " under the alarm NOSPACE"
    )


def _needed_for_quorum(view: MemberView, membership: Membership) -> str | None:
    others = [voter for voter in membership.voters if voter.member_id != view.member_id]
    behind = [other for other in others if not member_serves(other, membership)]
    # A cluster of one or two voters can never spare one, so waiting would not help.
    if not behind or len(others) - len(behind) > len(membership.voters) // 2:
        return None
    # Nor does it help to wait for members that cannot return before this restart.
    situation = membership.situation
    opens = view.local and wants_open_port(situation)
    if opens and all(is_locked_out(other.peer, situation) for other in behind):
        return None
    name = title(view.member)
    down = list_names(title(other.member) for other in behind)
    # Only that member's own node knows whether its port is restricted.
    if not view.local and all(lacks_name(other.peer) for other in behind):
        return Advice(
            f"{name} is needed for quorum while {down} cannot serve, and restarts only"
            " if its peer port is the cause: run ",
            Command("e2d status", where=view.member.name),
            " there",
        )
    return f"the cluster would lose quorum without {name}; down or behind: {down}"
