"""
Explains why a member that answers e2d does not serve clients.

See Note [A member that serves] in `e2d.cluster.membership.members`.
"""

from __future__ import annotations

from collections.abc import Iterator

from e2d.advice import Advice, Command
from e2d.advice.failure import RAISE_OPEN_FILES
from e2d.advice.problem import Problem
from e2d.cluster.conditions import Behind
from e2d.cluster.membership.members import title
from e2d.cluster.situation import Membership, Situation
from e2d.cluster.steps import Halt, Obstacle, Wait
from e2d.model.codes import Code

NO_NEW_CLIENTS = Wait(
    code=Code.NO_NEW_CLIENTS,
    reason="etcd does not answer new connections, probably because it has reached its"
    " limit of open files",
    remedy=Advice(
        "find the client that holds the most connections (`ss -tn`), and restart it; ",
        Command("e2d restart"),
        f" closes all of them. If they are needed, {RAISE_OPEN_FILES}",
    ),
)


def behind_conditions(situation: Situation) -> Iterator[Behind]:
    """
    Yield a condition for each member that is behind and makes no progress.

    A copy of its database that grows is progress too, which only its node can see.
    """
    membership = situation.membership
    for view in membership.members if membership else ():
        copies = view.peer and view.peer.state and view.peer.state.copies_database
        if view.unmoved and view.answer and not copies:
            yield Behind(view.member_id, view.answer.applied_index)


def stalled_warnings(membership: Membership) -> Iterator[Problem]:
    """Name each stalled member, with the remedy for the likely cause."""
    for view in membership.members:
        if not view.stalled or view.answer is None:
            continue
        if view.state is None:
            yield Problem(
                f"{title(view.member)} is behind, and may be receiving a snapshot or"
                " being defragmented: its e2d, which could tell, is unreachable",
                "if neither, check its link to the leader (MTU, firewalls) and its"
                " disk",
            )
        elif view.answer.raft_index > view.answer.applied_index:
            yield Problem(
                f"{title(view.member)} does not apply the entries that it has received",
                "check its disk",
            )
        else:
            yield Problem(
                f"{title(view.member)} answers, but gets no entries from the leader",
                "check the link between them: its MTU, and firewalls on the peer port",
            )


def explain_no_new_clients(step: Obstacle, situation: Situation) -> Obstacle:
    """Report that the local etcd ignores new clients, unless e2d halts."""
    observation = situation.observation
    applies = observation.ignores_new_clients and observation.quorum
    return NO_NEW_CLIENTS if applies and not isinstance(step, Halt) else step
