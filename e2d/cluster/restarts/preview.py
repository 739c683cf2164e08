"""What ``e2d defrag`` would do."""

from __future__ import annotations

from attrs import frozen

from e2d.cluster.maintenance.defrag import goes_offline, live_bytes
from e2d.cluster.membership.members import MemberView
from e2d.cluster.membership.requests import Refusal
from e2d.cluster.restarts.orders import with_order
from e2d.cluster.restarts.record import Task
from e2d.cluster.situation import Membership, Situation


@frozen(kw_only=True)
class MemberDefrag:
    """
    What would happen to one member.

    :param size_bytes: of its database file; None if it does not answer.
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
    The answer of ``/defrag/preview``.

    :param members: in the order of their turns.
    :param no_space: whether the alarm NOSPACE is raised.
    """

    members: tuple[MemberDefrag, ...]
    no_space: bool


def preview_defrag(situation: Situation) -> DefragPreview | Refusal:
    """The preview, or why the order would be refused."""
    record, membership = with_order(situation, "", Task.DEFRAG), situation.membership
    if isinstance(record, Refusal):
        return record
    assert membership is not None
    views = sorted(
        membership.members,
        key=lambda e: (not e.voter, e.member_id == membership.leader, e.member_id),
    )
    members = tuple(_member(each, membership) for each in views)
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
