"""Reports the progress of recoveries and rolling restarts. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime, timedelta

from attrs import evolve

from e2d.advice import Advice, Command
from e2d.cluster.diagnosis.causes import explain_by_failure
from e2d.cluster.diagnosis.cut_off import explain_cut_off, serves_elsewhere
from e2d.cluster.diagnosis.seeds import explain_by_seeds
from e2d.cluster.diagnosis.twins import explain_twin
from e2d.cluster.guards import paused_anywhere, two_clusters
from e2d.cluster.membership.members import MemberView, title
from e2d.cluster.recovery.generations import generation_of
from e2d.cluster.recovery.rules import what_recovery_awaits
from e2d.cluster.recovery.two_clusters import choice_advice, other_generation
from e2d.cluster.restarts.record import RestartRecord, Task
from e2d.cluster.restarts.rules import (
    next_to_restart,
    restart_obstacle,
    restart_record,
    whole_reason,
)
from e2d.cluster.situation import Membership, Situation
from e2d.cluster.steps import Wait
from e2d.cluster.wording import list_names
from e2d.model import JobKind, MemberID, NodeStatus
from e2d.model.codes import Code
from e2d.status.report import RecoveryReport, RestartReport
from e2d.status.text import turn_text
from e2d.status.warnings import StatusWarning


def recovery_report(situation: Situation, restores: int) -> RecoveryReport:
    """
    Report the cluster's past restores, and any recovery that is under way.

    :param restores: how often this e2d has restored the cluster.
    """
    view = situation.recovery
    order = view.order
    awaits = explain_twin(what_recovery_awaits(situation), situation)
    if awaits is not None:
        explained = explain_cut_off(awaits, situation) or awaits
        advised = explain_by_seeds(awaits, situation) or awaits
        remedy = None if serves_elsewhere(situation) else advised.remedy
        wait = Wait(code=awaits.code, reason=explained.reason, remedy=remedy)
        awaits = explain_by_failure(wait, situation)
    return evolve(
        last_restore(situation),
        committed=view.committed_generation or None,
        restores=restores,
        two_clusters=two_clusters(situation) is not None
        or other_generation(situation) is not None,
        order=None if order is None else order.kind.value,
        order_id=None if order is None else order.order_id,
        by=None if order is None else order.by,
        problem=None if order is None else order.problem,
        waits_for=None if awaits is None else awaits.reason,
        remedy=None if awaits is None else awaits.remedy,
    )


def last_restore(situation: Situation) -> RecoveryReport:
    """Report only the last restore, with the facts that its notes are made from."""
    report = RecoveryReport(
        damaged_written_at=_damaged_written_at(situation),
        long_locks=situation.observation.long_locks,
    )
    keys = situation.observation.keys
    if keys is None:
        return report
    return evolve(
        report,
        generation=keys.generation,
        moved_from=keys.moved_from,
        as_of=keys.restored_as_of,
        restored_recently=_is_recent(situation, keys.restored_at),
        kubernetes_restored=_is_recent(situation, keys.kubernetes_restored_at),
        patroni=_patroni_notes(situation),
    )


def _damaged_written_at(situation: Situation) -> datetime | None:
    """The last write to the damaged data that this cluster has replaced, if any."""
    view = situation.recovery
    last = view.committed
    if last is None or last.damage is None or last.cluster_id != view.local.holds:
        return None
    return last.damage.written_at


def _is_recent(situation: Situation, at: datetime | None) -> bool:
    return at is not None and situation.observation.now_at - at < timedelta(days=1)


def _patroni_notes(situation: Situation) -> tuple[str, ...]:
    """The names of the notes for Patroni's owner from a restore in the last day."""
    keys = situation.observation.keys
    status = situation.observation.status
    if keys is None or status is None or keys.restored != status.cluster_id:
        return ()  # a mirror may have copied the notes from another cluster
    now_at = situation.observation.now_at
    notes = keys.patroni.items()
    return tuple(name for name, at in notes if abs(now_at - at) < timedelta(days=1))


def recovery_warnings(
    situation: Situation, code: str | None
) -> Iterator[StatusWarning]:
    """
    Warn if a second cluster uses the same snapshot store, or if other members' keys
    differ from those that this node restored.

    :param code: the runbook code of the problem that the status already shows. If that
        problem is the second cluster, its warning is left out.
    """
    other = other_generation(situation)
    holds = situation.recovery.local.holds
    if other and holds is not None and code != Code.TWO_IN_STORE.value:
        own = generation_of(situation, holds).title
        yield StatusWarning(
            Code.TWO_IN_STORE,
            f"{other} uses the same snapshot store as this node's {own}, so old"
            " snapshots are not pruned",
            remedy=choice_advice(situation, other),
        )
    compared = situation.observation.jobs.get(JobKind.COMPARE)
    if compared is not None and isinstance(compared.result, tuple) and compared.result:
        yield StatusWarning(
            Code.KEYS_DIFFER,
            f"the keys on {', '.join(compared.result)} differ from the keys that this"
            " node restored",
            remedy=Advice(
                "replace these members with ", Command("e2d member replace NAME")
            ),
        )


def restart_report(situation: Situation) -> RestartReport | None:
    """The last rolling restart; None if there was none, or that is not known."""
    record = restart_record(situation.observation)
    membership = situation.membership
    if record is None or membership is None:
        return None
    # An automatic defragmentation or a reboot is no part of the last order.
    unordered = record.holder_task is Task.DEFRAG and record.task is not Task.DEFRAG
    unordered = unordered or record.is_reserved
    if (record.holder_task is Task.DEFRAG or record.is_reserved) and not record.due:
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
        advice=whole_reason(situation),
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
        return "blocked", Advice(f"{paused.reason}; ", paused.remedy)
    first = next_to_restart(record, membership)
    if first is None:
        names = list_names(_names(record.due, membership))
        return "running", f"waiting for {names}, where e2d or etcd is not running"
    name = title(first.member)
    if first.peer is not None and first.peer.status is NodeStatus.FAILED:
        return "blocked", Advice(
            f"etcd does not start on {name}: run ",
            Command("e2d status", where=first.peer.name),
            " there",
        )
    return "running", _awaited(first, record, membership)


def _awaited(first: MemberView, record: RestartRecord, membership: Membership) -> str:
    name = title(first.member)
    if record.is_reserved:
        turn = turn_text(first.member.name, answers=first.answer is not None)
        return Advice("waiting: ", turn)
    if record.holder is not None:
        return f"waiting for {name} to finish {record.absence}"
    return restart_obstacle(first, record.task, record, membership) or f"{name} is next"


def _names(member_ids: frozenset[MemberID], membership: Membership) -> tuple[str, ...]:
    members = (
        view.member for view in membership.members if view.member_id in member_ids
    )
    return tuple(sorted(member.name or title(member) for member in members))
