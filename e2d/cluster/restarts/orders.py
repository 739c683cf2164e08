"""
Previews, records and cancels an operator's request to restart or defragment all
members.
"""

from __future__ import annotations

from attrs import evolve, frozen

from e2d.advice import Advice, Command
from e2d.cluster.guards import paused_anywhere
from e2d.cluster.maintenance.defrag import (
    disk_needed,
    goes_offline,
    in_use,
    live_bytes,
    report_of,
)
from e2d.cluster.membership.members import MemberView, title
from e2d.cluster.membership.requests import RequestRefusal
from e2d.cluster.restarts.record import RestartRecord, Task
from e2d.cluster.restarts.rules import UNDECODABLE, restart_record
from e2d.cluster.situation import Membership, Situation
from e2d.cluster.wording import format_size, list_names

_NOT_KNOWN = RequestRefusal(
    Advice(
        "this node cannot read the member list from etcd at the moment: see ",
        Command("e2d status"),
    )
)


def with_order(
    situation: Situation, by: str, task: Task = Task.RESTART
) -> RestartRecord | RequestRefusal:
    """
    Add an order to restart or defragment all members to the restart record. Nothing is
    written to etcd.

    :param by: who gave the order.
    :return: the new record; the present one if that task is already under way; or a
        refusal.
    """
    record = restart_record(situation.observation)
    membership = situation.membership
    if record is None or membership is None:
        return _NOT_KNOWN
    if record.due and record.task is task:
        return record
    refusal = _refusal(record, task, membership)
    if task is Task.DEFRAG:
        refusal = refusal or _cannot_defragment(membership)
    if refusal is not None:
        return RequestRefusal(refusal)
    # A learner cannot read the order: etcd answers no linearizable read there.
    able = frozenset(view.member_id for view in membership.voters)
    return evolve(
        record,
        order=record.order + 1,
        task=task,
        by=by,
        pending=able,
        restarted=frozenset(),
        skipped=membership.member_ids - able,
        ended=None,
    )


def without_order(
    situation: Situation, by: str, order: int | None = None, task: Task = Task.RESTART
) -> RestartRecord | RequestRefusal:
    """
    Return the restart record with its order cancelled; a refusal if it is not known.

    A member that is restarting keeps the lock.

    :param by: who cancels.
    :param order: the number of the only order to cancel; None for any.
    """
    record = restart_record(situation.observation)
    if record is None:
        return _NOT_KNOWN
    if not record.due or record.task is not task or order not in (None, record.order):
        return record
    return evolve(record, ended=f"cancelled by {by}")


def _refusal(record: RestartRecord, task: Task, membership: Membership) -> str | None:
    if record.undecodable:
        return UNDECODABLE
    if record.due:
        cancel = Command("e2d defrag --cancel")
        if record.task is Task.RESTART:
            cancel = Command("e2d restart --rolling --cancel")
        return Advice(
            f"a {record.task.noun} is under way: wait until it has ended, or run ",
            cancel,
        )
    effect = "etcd is not restarted" if task is Task.RESTART else "nothing is changed"
    paused = paused_anywhere(membership.situation, effect)
    if paused is not None:
        return Advice(f"{paused.reason}; ", paused.remedy)
    voters = membership.voters
    restarts = record.holder_task is Task.RESTART and not record.is_reserved
    for view in voters:
        # It would count as restarted, with the configuration from before the order.
        if view.member_id == record.holder and restarts:
            return Advice(
                f"{title(view.member)} is not back from an earlier restart: run ",
                Command("e2d status", where=view.member.name),
                " on that node",
            )
    missing = [title(view.member) for view in voters if not (view.local or view.state)]
    if missing:
        return Advice(
            f"e2d is unreachable on {list_names(missing)}: start it there, or remove"
            " the member with ",
            Command("e2d member remove NAME"),
        )
    return None


def _cannot_defragment(membership: Membership) -> str | None:
    for view in membership.voters:
        report = report_of(view, membership)
        if view.answer is None:
            return Advice(
                f"{title(view.member)} does not answer, and all voters must be healthy"
                " for a defragmentation: see ",
                Command("e2d status"),
            )
        if report is not None and not report.has_room:
            needed = format_size(disk_needed(in_use(view.answer)))
            return (
                f"{title(view.member)} needs {needed} on the disk of its data"
                " directory, and less is free: make room there"
            )
    return None


@frozen(kw_only=True)
class MemberDefrag:
    """
    One member's sizes and method in the preview of a defragmentation.

    :param size_bytes: the size of the member's database file; None if the member does
        not answer.
    :param method: ``offline``, ``online``, or ``skipped`` for a learner.
    """

    name: str
    leader: bool
    size_bytes: int | None
    in_use_bytes: int | None
    method: str


@frozen(kw_only=True)
class DefragPreview:
    """
    The preview of a cluster's defragmentation, as ``/defrag/preview`` returns it.

    :param members: the members, in the order in which they would be defragmented.
    :param no_space: whether the alarm NOSPACE is raised.
    """

    members: tuple[MemberDefrag, ...]
    no_space: bool


def preview_defrag(situation: Situation) -> DefragPreview | RequestRefusal:
    """Preview the defragmentation of all members, or say why it would be refused."""
    record = with_order(situation, "", Task.DEFRAG)
    membership = situation.membership
    if isinstance(record, RequestRefusal):
        return record
    assert membership is not None
    views = sorted(
        membership.members,
        key=lambda view: (
            not view.voter,
            view.member_id == membership.leader,
            view.member_id,
        ),
    )
    members = tuple(_member(view, membership) for view in views)
    return DefragPreview(members=members, no_space=record.read_only)


def _member(view: MemberView, membership: Membership) -> MemberDefrag:
    method = "offline" if goes_offline(view, membership) else "online"
    answer = view.answer
    return MemberDefrag(
        name=view.member.name,
        leader=view.member_id == membership.leader,
        size_bytes=None if answer is None else answer.db_size_bytes,
        in_use_bytes=None
        if answer is None
        else live_bytes(membership.observation, answer),
        method=method if view.voter else "skipped",
    )
