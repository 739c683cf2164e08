"""
Says when a failed voter will be replaced. Pure.

Only the coordinator tracks why and for how long a voter has failed. So the other nodes
show the text that it reports.
"""

from __future__ import annotations

from collections.abc import Iterator
from math import ceil

from e2d.advice import Advice
from e2d.cluster.guards import forbidden
from e2d.cluster.membership.changes import change_membership
from e2d.cluster.membership.joining import candidates
from e2d.cluster.membership.members import MemberView
from e2d.cluster.membership.removal import removal_ahead
from e2d.cluster.situation import Membership
from e2d.cluster.steps import Halt, MoveLeader, Wait
from e2d.cluster.wording import duration_text, list_names
from e2d.model import format_id
from e2d.model.codes import Code

_STEP_SECONDS = 10
"""
The step to which the countdown to a voter's removal is rounded up.

It is coarse because each new text is gossiped.
"""


def outlooks(membership: Membership) -> Iterator[tuple[str, str]]:
    """Yield each failed voter's ID, and a text on when it is replaced or why not."""
    observation = membership.observation
    if membership.is_coordinator and observation.keys is not None:
        for view in membership.voters:
            if view.answer is None and (text := _outlook(view, membership)):
                yield format_id(view.member_id), text


def _outlook(view: MemberView, membership: Membership) -> str | None:
    situation = membership.situation
    ahead = removal_ahead(view, membership)
    if membership.observation.alarms:  # other rules apply during an alarm
        unknown = "no estimate for its replacement while etcd has an alarm"
        return None if ahead is None else unknown
    any_change = MoveLeader(target=view.member_id)  # it has the guards of a removal
    for step in (forbidden(any_change, situation), change_membership(situation)):
        if isinstance(step, Wait | Halt) and step.code is not Code.CHANGING:
            return Advice("not replaced for now: ", step.reason)
    if ahead is None or isinstance(ahead, str):
        return ahead and Advice("not replaced for now: ", ahead)
    left = duration_text(ceil(ahead / _STEP_SECONDS) * _STEP_SECONDS)
    when = f"will be removed in about {left}" if ahead > 0 else "due for removal"
    spares = {learner.member.name for learner in membership.learners if learner.answer}
    spares |= {
        node.name for node in (view.replacement, *candidates(membership)) if node
    }
    if not spares:
        return f"{when}; there is no spare node to replace it"
    return f"{when}; {list_names(sorted(spares))} can replace it"
