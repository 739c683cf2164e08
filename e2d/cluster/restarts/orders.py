"""An operator's order for a rolling restart: given, or cancelled."""

from __future__ import annotations

from attrs import evolve

from e2d.cluster.guards import paused_anywhere
from e2d.cluster.membership.members import MemberView, title
from e2d.cluster.membership.requests import Refusal
from e2d.cluster.restarts.record import RestartRecord
from e2d.cluster.restarts.rules import UNDECODABLE, restart_record
from e2d.cluster.situation import Situation
from e2d.cluster.wording import list_names

_NOT_KNOWN = Refusal(
    "this node cannot read the member list from etcd at the moment: see e2d status"
)


def with_order(situation: Situation, by: str) -> RestartRecord | Refusal:
    """The record with an order for all members; unchanged if one is under way."""
    record, membership = restart_record(situation.observation), situation.membership
    if record is None or membership is None:
        return _NOT_KNOWN
    if record.due:
        return record
    refusal = _refusal(record, membership.voters, situation)
    if refusal is not None:
        return Refusal(refusal)
    # A learner cannot read the order: etcd answers no linearizable read there.
    able = frozenset(view.member_id for view in membership.voters if _follows(view))
    return evolve(
        record,
        order=record.order + 1,
        by=by,
        pending=able,
        restarted=frozenset(),
        skipped=membership.member_ids - able,
        ended=None,
    )


def without_order(
    situation: Situation, by: str, order: int | None = None
) -> RestartRecord | Refusal:
    """
    The record with its order cancelled. A member that restarts keeps the lock.

    :param order: the number of the only order to cancel; None for any.
    """
    record = restart_record(situation.observation)
    if record is None:
        return _NOT_KNOWN
    if not record.due or order not in (None, record.order):
        return record
    return evolve(record, ended=f"cancelled by {by}")


def _refusal(
    record: RestartRecord, voters: tuple[MemberView, ...], situation: Situation
) -> str | None:
    if record.undecodable:
        return UNDECODABLE
    paused = paused_anywhere(situation, "etcd is not restarted")
    if paused is not None:
        return f"{paused.reason}; {paused.remedy}"
    for view in voters:
        if view.member_id == record.holder:
            # It would count as restarted, with the configuration from before the order.
            return (
                f"{title(view.member)} is not back from an earlier restart: run e2d"
                " status on that node"
            )
    unheard = [title(view.member) for view in voters if _follows(view) is None]
    if unheard:
        return (
            f"e2d is unreachable on {list_names(unheard)}: start it there, or remove"
            " the member with e2d member remove"
        )
    return None


def _follows(view: MemberView) -> bool | None:
    """Whether the e2d of a member knows rolling restarts; None if it is not heard."""
    if view.local:
        return True
    state = None if view.peer is None else view.peer.state
    return None if state is None else state.follows_restarts
