"""Reports how far a rolling restart is. Pure."""

from __future__ import annotations

from e2d.cluster.guards import paused_anywhere
from e2d.cluster.membership.members import title
from e2d.cluster.restarts.record import RestartRecord, Task
from e2d.cluster.restarts.rules import (
    next_to_restart,
    restart_obstacle,
    restart_record,
)
from e2d.cluster.situation import Membership, Situation
from e2d.cluster.wording import list_names
from e2d.model import MemberID, NodeStatus
from e2d.status.report import RestartReport


def restart_report(situation: Situation) -> RestartReport | None:
    """The last rolling restart; None if there was none, or that is not known."""
    record, membership = restart_record(situation.observation), situation.membership
    if record is None or membership is None:
        return None
    # An automatic defragmentation is no part of the last order.
    unordered = record.holder_task is Task.DEFRAG and record.task is not Task.DEFRAG
    if record.holder_task is Task.DEFRAG and not record.due:
        record = record.released()
    if not (record.order or record.holder):
        return None
    holder = membership.find(record.holder) if record.holder and not unordered else None
    state, reason = _state(record, membership)
    return RestartReport(
        order=record.order,
        task=(record.task if record.due or not holder else Task.RESTART).value,
        by=record.by or None,
        state=state,
        reason=reason,
        restarting=None if holder is None else holder.member.name,
        pending=_names(record.pending, membership),
        restarted=_names(record.restarted, membership),
        skipped=_names(record.skipped, membership),
    )


def _state(record: RestartRecord, membership: Membership) -> tuple[str, str | None]:
    if record.holder is None and not record.due:
        return ("done", None) if record.ended is None else ("ended", record.ended)
    paused = paused_anywhere(membership.situation, "etcd is not restarted")
    if paused is not None and record.holder is None:
        return "blocked", f"{paused.reason}; {paused.remedy}"
    first = next_to_restart(record, membership)
    if first is None:
        names = list_names(_names(record.due, membership))
        return "running", f"waiting for {names}, where e2d or etcd is not running"
    name = title(first.member)
    if first.peer is not None and first.peer.status is NodeStatus.FAILED:
        return "blocked", f"etcd does not start on {name}: run `e2d status` there"
    if record.holder is not None:
        return "running", f"waiting for {name} to finish {record.absence}"
    obstacle = restart_obstacle(first, record.task, record, membership)
    return "running", obstacle or f"{name} is next"


def _names(member_ids: frozenset[MemberID], membership: Membership) -> tuple[str, ...]:
    found = (view.member for view in membership.members if view.member_id in member_ids)
    return tuple(sorted(each.name or title(each) for each in found))
