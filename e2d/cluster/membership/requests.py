"""
Validates an operator's requests to remove members or to resize the cluster.

Note [Which member a word means]

Members are identified by id, but operators type names. An argument matches a member if
it is the member's id as etcd's tools print it, the member's name, or the name of its
node. It must match exactly one member: a name may equal another member's id, unstarted
members have no name, and two members may share a name. An ambiguous argument is
refused, with the ids to choose from. A member list that no quorum confirmed may be
stale, so it is not used.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from attrs import frozen

from e2d.advice import Advice, Command
from e2d.cluster.etcd_keys import MAX_SIZE
from e2d.cluster.membership.members import MemberReport
from e2d.cluster.wording import list_names
from e2d.model import EtcdMember, EtcdRole, MemberID, format_id

_MAX_NAMED = 9
"""How many members a message names at most: as many as a cluster may have."""


@frozen
class RequestRefusal:
    """
    The reason why an operator's request is refused.

    :param reason: one line: why, and what to do.
    """

    reason: str


def find_member(
    word: str,
    members: Sequence[EtcdMember] | None,
    reports: Iterable[MemberReport] = (),
) -> EtcdMember | RequestRefusal:
    """
    Find the member that an operator wants to remove, by name or id. See Note [Which
    member a word means].

    :param word: what the operator typed.
    :param members: etcd's member list; None if no quorum has confirmed it.
    :param reports: the members' health reports, which name their nodes.
    :return: the member. It is a refusal instead if there is no quorum, if not exactly
        one member matches, or if no voter would remain.
    """
    if members is None:
        return RequestRefusal(
            "cannot remove a member without quorum: bring enough members back first"
        )
    member = named_member(word, members, reports)
    if isinstance(member, RequestRefusal) or any(
        _votes(other) for other in members if other is not member
    ):
        return member
    return RequestRefusal(
        f"{_name(member)} is the only voter and cannot be removed: the cluster would"
        " cease to exist"
    )


def named_member(
    word: str, members: Sequence[EtcdMember], reports: Iterable[MemberReport]
) -> EtcdMember | RequestRefusal:
    """The one member that a name or id means; see Note [Which member a word means]."""
    holders = {report.member_id: report.node for report in reports}
    matches = [
        member
        for member in members
        if (word and word in {member.name, holders.get(member.member_id)})
        or _is_id(word, member)
    ]
    if not matches:
        return RequestRefusal(
            f"no member is called {word[:64]!a}: the members are"
            f" {_list_members(members)}"
        )
    if len(matches) > 1:
        return RequestRefusal(
            f"{word[:64]!a} matches several members, {_list_members(matches)}: give the"
            " id of the one that you mean"
        )
    return matches[0]


def size_problem(size: int) -> str | None:
    """
    Why a cluster cannot have this size.

    :return: one line; None if it can.
    """
    if size % 2 == 1 and 1 <= size <= MAX_SIZE:
        return None
    return (
        f"size must be an odd number from 1 to {MAX_SIZE}: an even number of members"
        " tolerates no more failures than the odd number below it"
    )


def size_refusal(
    size: int,
    members: Sequence[EtcdMember] | None,
    in_force: int | None,
    *,
    unclear: bool = False,
) -> RequestRefusal | None:
    """
    The reason why the cluster's target size may not be changed now, or None.

    :param size: the new size.
    :param members: None if no quorum proved the list.
    :param in_force: the present size; None if it is not known.
    :param unclear: whether the recorded size is undecodable, which the change fixes.
    :return: None if the size may be changed, or is that already.
    """
    problem = size_problem(size)
    if problem is not None:
        return RequestRefusal(problem)
    if members is None:
        return RequestRefusal(
            "cannot change the target size without quorum: bring enough members back"
            " first"
        )
    if in_force is None and not unclear:
        return RequestRefusal(
            Advice(
                "e2d has not read the target size from etcd yet: check ",
                Command("e2d status"),
                ", and try again",
            )
        )
    return None


def members_to_remove(
    size: int,
    chosen: Sequence[str],
    members: Sequence[EtcdMember],
    first_to_go: Sequence[MemberID],
    reports: Iterable[MemberReport] = (),
) -> Sequence[EtcdMember] | RequestRefusal:
    """
    The voters to remove when the cluster shrinks to ``size``, the operator's choices
    first.

    :param chosen: the names or ids that the operator typed.
    :param first_to_go: see `e2d.cluster.membership.size.removal_order`.
    """
    reports = tuple(reports)
    named = [find_member(word, members, reports) for word in chosen]
    refusal = next(
        (result for result in named if isinstance(result, RequestRefusal)), None
    )
    if refusal is not None:
        return refusal
    voters = {
        member.member_id: member for member in members if member.role is EtcdRole.VOTER
    }
    first = [member.member_id for member in named if isinstance(member, EtcdMember)]
    going = dict.fromkeys(
        member_id for member_id in (*first, *first_to_go) if member_id in voters
    )
    surplus = max(0, len(voters) - size)
    if len({*first} & {*voters}) > surplus or {*first} - {*voters}:
        listed = _list_members(
            [member for member in members if member.member_id in first]
        )
        return RequestRefusal(
            Advice(
                f"a size of {size} removes {surplus} of the {len(voters)} voters, so"
                " --remove cannot name"
                f" {listed}: use ",
                Command("e2d member remove NAME"),
                " to remove a member regardless of the size",
            )
        )
    return tuple(voters[member_id] for member_id in [*going][:surplus])


def _is_id(word: str, member: EtcdMember) -> bool:
    digits = word.lower().removeprefix("0x").lstrip("0")
    return digits == format_id(member.member_id)


def _votes(member: EtcdMember) -> bool:
    return member.role is EtcdRole.VOTER and member.started


def _list_members(members: Sequence[EtcdMember]) -> str:
    return list_names(map(_name, members), _MAX_NAMED)


def _name(member: EtcdMember) -> str:
    # Names come from other machines.
    name = "".join(char if char.isprintable() else "?" for char in member.name[:64])
    return f"{format_id(member.member_id)} ({name or 'not started'})"
