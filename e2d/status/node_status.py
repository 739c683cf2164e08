"""Makes the parts of a `Report` from what was observed and decided. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import assert_never

from attrs import evolve

from e2d.cluster.describing import describe
from e2d.cluster.diagnosis.causes import member_report
from e2d.cluster.diagnosis.quorum import newest_voter_list
from e2d.cluster.etcd_keys import SIZE
from e2d.cluster.membership.members import title
from e2d.cluster.membership.size import removal_order
from e2d.cluster.observation import Observation
from e2d.cluster.recovery.steps import RecordRecovery
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt, Plan, Step, Wait
from e2d.model import (
    Absent,
    BootstrapProposal,
    ChildFailed,
    ChildState,
    DataState,
    Empty,
    GossipMember,
    HoldsMember,
    Job,
    Joining,
    Lost,
    Missing,
    NeverWritten,
    ProblemKind,
    Serving,
    Starting,
    Stopping,
    Swapping,
    Unreadable,
    format_id,
)
from e2d.model.codes import Code
from e2d.status.removal_status import outlooks
from e2d.status.report import (
    ChildReport,
    ClusterReport,
    JobReport,
    LoopReport,
    PlanReport,
)

MAX_RING_FACTS = 16
"""
The maximum number of gossip members to name when a decision of the control loop is
logged. A cluster has fewer nodes than this.
"""

_REFUSED_SECONDS = 10.0
"""
The seconds for which refusals of a control loop step count as normal.

A step may lose a race, and etcd adds no member for 5 s after a voter connects.
"""


def plan_report(plan: Plan) -> PlanReport:
    """Describe the control loop's plan for the status."""
    last = plan.steps[-1] if plan.steps else None
    code = None
    remedy = None
    usual_seconds = 0.0
    match last:
        case None:
            kind = "content"
        case Wait():
            kind = "wait"
            code = last.code.value
            remedy = last.remedy
            usual_seconds = last.code.traits.usual_seconds
        case Halt():
            kind = "halt"
            code = last.code.value
            remedy = last.remedy
        case _:
            kind = "acting"
    return PlanReport(
        kind=kind,
        code=code,
        reason=plan.reason,
        remedy=remedy,
        steps=tuple(describe(step) for step in plan.steps),
        look_again_seconds=plan.look_again,
        usual_seconds=usual_seconds,
        cancels_recovery=isinstance(last, RecordRecovery) and last.gives_up,
    )


def refused_report(step: Step, reason: str, look_again: float) -> PlanReport:
    """
    Build the status for a control loop action that was refused.

    A brief refusal is reported as normal, since the action may just have come too
    early.

    :param look_again: seconds until the loop runs again.
    """
    report = failed_report(step, reason, look_again)
    return evolve(report, usual_seconds=_REFUSED_SECONDS)


def failed_report(step: Step, reason: str, look_again: float) -> PlanReport:
    """
    Report a control loop step that could not be done, as a reason to wait.

    :param reason: which step and why, one line.
    """
    remedy = "e2d retries; if this lasts, fix the cause that the error names"
    report = waiting_report(Code.STEP_FAILED, reason, remedy, look_again)
    return evolve(report, steps=(describe(step),))


def abandoned_report(error: str) -> PlanReport:
    """
    Report that the control loop raised an unexpected exception, which is a bug.

    :param error: one line.
    """
    reason = f"e2d's control loop failed, and retries: {error}"
    remedy = "this is a bug in e2d: report it with the traceback in e2d's log"
    return waiting_report(Code.TURN_ABANDONED, reason, remedy, look_again=1.0)


def plan_in_force(plan: PlanReport, loop: LoopReport) -> PlanReport:
    """
    The plan to show: the last one, or a report that the control loop is stuck.

    If ``plan`` reports an exception in the loop, it is shown even then, since it says
    more.
    """
    if loop.problem is None or plan.code == Code.TURN_ABANDONED.value:
        return plan
    return stuck_report(loop.problem)


def stuck_report(problem: str) -> PlanReport:
    """
    Report that the control loop is stuck, in place of its plan.

    :param problem: one line that says which turn is late or lasts too long.
    """
    remedy = "check dmesg for disk errors; if there are none, restart e2d"
    return waiting_report(Code.STANDS_STILL, problem, remedy, look_again=0.0)


def waiting_report(
    code: Code, reason: str, remedy: str, look_again: float
) -> PlanReport:
    """Report a wait or halt that no plan has decided."""
    return PlanReport(
        kind="halt" if code is Code.ADDRESS_TAKEN else "wait",
        code=code.value,
        reason=reason,
        remedy=remedy,
        steps=(),
        look_again_seconds=look_again,
    )


def child_report(child: ChildState, now: float, etcd: ChildReport) -> ChildReport:
    """
    Report the present state of the etcd process, for the status.

    :param now: seconds of the reactor's clock.
    :param etcd: what is known of etcd besides the state of its process.
    """
    report = evolve(etcd, state=_state_name(child))
    if isinstance(child, Starting | Serving | Stopping):
        since = child.since
        if isinstance(child, Serving):
            since = child.silent_since or since
        report = evolve(report, pid=child.pid, for_seconds=max(0.0, now - since))
    if isinstance(child, Starting | Serving):
        moved = child.address_drift
        return evolve(
            report,
            adopted=child.adopted,
            quarantined=child.quarantined,
            client_url=(moved and moved.client_url) or etcd.client_url,
            peer_url=(moved and moved.peer_url) or etcd.peer_url,
        )
    if isinstance(child, ChildFailed):
        retries = child.problem.kind is not ProblemKind.MEMBER_REMOVED
        return evolve(
            report,
            failures_in_a_row=child.times,
            problem=child.problem.message,
            remedy=child.problem.remedy,
            retry_in_seconds=max(0.0, child.retry_at - now) if retries else None,
        )
    return report


def _state_name(child: ChildState) -> str:
    match child:
        case Absent():
            word = "absent"
        case Starting(adopted=False):
            word = "starting"
        case Serving(answering=True):
            word = "serving"
        case Starting() | Serving():  # an adopted etcd may have run for months
            word = "not-answering"
        case Stopping():
            word = "stopping"
        case ChildFailed():
            word = "failed"
        case _:
            assert_never(child)
    return word


def cluster_report(
    situation: Situation | None, changes: Mapping[str, int]
) -> ClusterReport:
    """
    Report the cluster's state as etcd gave it, with e2d's assessment of the members.

    :param situation: what the control loop last saw; None before it has run.
    :param changes: how many changes this node has made to the membership, by kind.
    """
    if situation is None:
        return ClusterReport(status=None, members=None, alarms=None)
    observation = situation.observation
    membership = situation.membership
    keys = observation.keys
    target = None if keys is None else keys.size
    removal_requests = keys.removal_requests if keys else ()
    last_list = None if observation.members else newest_voter_list(situation)
    return ClusterReport(
        size=None if target is None else target.size,
        size_undecodable=keys is not None and SIZE in keys.unusable,
        member_reports=()
        if membership is None
        else tuple(member_report(view, membership) for view in membership.members),
        first_to_go=() if membership is None else removal_order(membership),
        outlooks=() if membership is None else tuple(outlooks(membership)),
        changes=dict(changes),
        paused_nodes=tuple(
            sorted(peer.name for peer in situation.peers if peer.paused)
        ),
        answers=tuple(filter(None, observation.answers.values())),
        last_voters=() if last_list is None else last_list.voters,
        leaving=frozenset(removal_requests).union(target.leaving if target else ()),
        status=observation.status,
        members=observation.members,
        alarms=observation.alarms,
        denied=observation.denied,
        ignores_new_clients=observation.ignores_new_clients,
        has_lost_address=observation.failures.lost_address is not None,
        list_denied=observation.list_denied,
    )


def job_reports(jobs: Iterable[Job], now: float) -> tuple[JobReport, ...]:
    """Report the progress of the background jobs that are running."""
    return tuple(
        JobReport(
            kind=job.kind.value,
            stage=job.progress.stage,
            done_bytes=job.progress.done_bytes,
            total_bytes=job.progress.total_bytes,
            for_seconds=max(0.0, now - job.since),
        )
        for job in jobs
        if job.running
    )


def describe_data(data: DataState | None) -> str:  # noqa: C901 - a case for each
    """Describe the data directory's state in a line. None means that etcd uses it."""
    match data:
        case None:
            line = "in use by etcd"
        case Empty():
            line = "empty"
        case NeverWritten():
            line = f"{_describe_start(data.start)}, but etcd has written no data yet"
        case Lost(aside=None):
            line = "lost: etcd has run here, but its data is gone"
        case Lost():
            line = f"none; etcd's old data was set aside in {data.aside}"
        case Missing():
            line = f"missing: {data.breadcrumb} records that this host had a member"
        case HoldsMember():
            line = (
                f"holds member {format_id(data.member_id)}"
                f" of cluster {format_id(data.cluster_id)}"
            )
        case Unreadable():
            line = f"unreadable: {data.reason}"
        case Swapping():
            line = f"a replacement of the data was interrupted: {data.intent}"
        case _:
            assert_never(data)
    return line


def _describe_start(start: BootstrapProposal | Joining) -> str:
    if isinstance(start, BootstrapProposal):
        return "bootstrap started"
    return (
        f"joining started (member {format_id(start.member_id)} of cluster"
        f" {format_id(start.cluster_id)})"
    )


def _ring(members: Sequence[GossipMember]) -> str:
    """List the names and states of gossip members in a line, up to a limit."""
    nodes = [
        f"{member.name} {member.gossip_state.value}"
        for member in members[:MAX_RING_FACTS]
    ]
    if len(members) > MAX_RING_FACTS:
        nodes.append(f"and {len(members) - MAX_RING_FACTS} more")
    return ", ".join(nodes)


def facts(observation: Observation) -> Sequence[str]:
    """
    Describe what the control loop observed of this node and its cluster, as lines for
    the log of decisions.
    """
    status = observation.status
    members = observation.members
    local = "no answer"
    if status is not None:
        local = f"{format_id(status.member_id)}, revision {status.revision}"
    names = "not known without quorum"
    if members is not None:
        names = ", ".join(map(title, members))
    lines = [f"this member: {local}", f"members: {names}"]
    if observation.agents is None:  # an agent only knows what etcd has answered
        lines = [
            f"etcd's process: {_state_name(observation.child)}",
            f"data directory: {describe_data(observation.data)}",
            f"member name: {observation.local_name}",
            *lines,
        ]
    if observation.denied is not None:
        lines.append(f"etcd refused: {observation.denied}")
    if observation.gossip is not None:
        lines.append(f"gossip ring: {_ring(observation.gossip)}")
    if observation.pause is not None:
        lines.append(f"paused until {observation.pause.until_at.isoformat()}")
    return tuple(lines)
