"""
Detects that this node is cut off from a cluster that still serves, so that no restore
is advised.

Note [Cut off, or lost]

To a node that is cut off, its cluster looks lost. The cluster's heartbeat distinguishes
the two cases, since it is written only after a quorum was confirmed. A heartbeat counts
only if it was written after this node last knew of a quorum: a merely recent one may be
the last of a cluster that has since failed. All times are measured on this node's
clock.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import inf

from attrs import evolve

from e2d.advice import Advice, Command
from e2d.cluster.conditions import Condition, QuorumUnheard
from e2d.cluster.diagnosis.quorum import (
    REPORTED_AFTER,
    missing_voters,
    seconds_without_quorum,
)
from e2d.cluster.recovery.watching import (
    HURRIED_INTERVALS,
    WATCHED_INTERVALS,
    long_interval,
)
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt, Obstacle, Wait
from e2d.cluster.wording import list_names
from e2d.model import StoredCluster, format_id
from e2d.model.codes import Code

RECONNECT = (
    "repair the network between this node and those members (routes, firewalls,"
    " addresses, MTU), and e2d continues automatically. Do not restore here: that"
    " would create a second cluster"
)

_ANSWER_SECONDS = 30.0
"""
Seconds for which the result of the last check of the snapshot store counts as current.

This allows for the time between checks, since the control loop runs slowly without a
quorum.
"""

_REPORT_SECONDS = 45.0
"""
Seconds that gossip may take to show that another node has died or lost its quorum.
"""

_WITHOUT_QUORUM = frozenset({Code.NO_QUORUM, Code.NOT_ENOUGH})


def cut_off_conditions(situation: Situation) -> Sequence[Condition]:
    """
    Return the condition `QuorumUnheard` if neither this node nor any node that it
    reaches has a quorum.

    The result is empty otherwise, and also until the snapshot store has been checked.
    """
    if situation.observation.store is None:
        return ()
    has_quorum = any(node.has_quorum for node in situation.recovery.nodes)
    return () if has_quorum else (QuorumUnheard(),)


def serves_elsewhere(situation: Situation, *, certain: bool = False) -> str | None:
    """
    A message that this node is cut off from members that still serve.

    The proof is their heartbeat: see Note [Cut off, or lost].

    :param certain: whether to ignore a changed heartbeat that may only be an old one,
        copied back into the store. Leave this false if e2d acts on the result.
    :return: None if there is no such proof. Also None if a restore is known to have
        replaced a cluster whose data the reachable nodes hold: then an operator has to
        choose between the two clusters.
    """
    view = situation.recovery
    since = situation.observation.since.get(QuorumUnheard())
    if since is None or any(map(view.successor, view.held)):
        return None
    for stored in reversed(view.stored):
        names = _unreachable_voters(situation, stored)
        is_alive = is_beating(situation, stored, since, certain=certain)
        if 2 * len(names) > len(stored.voters) and is_alive:
            urls = {url for voter in stored.voters for url in voter.peer_urls}
            is_twin = urls <= {node.peer_url for node in view.nodes}
            where = " (the same addresses in another network)" if is_twin else ""
            return (
                "the cluster still serves, but this node is cut off from"
                f" {list_names(names)}{where}: they are still writing to the snapshot"
                " store (unless backups were just copied into it: then wait until this"
                " message ends)"
            )
    return None


def _unreachable_voters(situation: Situation, stored: StoredCluster) -> list[str]:
    holders = situation.recovery.holders(stored.cluster_id)
    here = {node.member.member_id for node in holders if node.member}
    return sorted(
        voter.name or format_id(voter.member_id)
        for voter in stored.voters
        if voter.member_id not in here
    )


def is_beating(
    situation: Situation,
    stored: StoredCluster,
    since: float = -inf,
    *,
    certain: bool = True,
) -> bool:
    """Whether a cluster wrote a heartbeat after ``since``, and none is overdue."""
    after = stored.alive_after if certain else stored.written_after
    if after is None or after < since:
        return False
    unasked = situation.observation.now - situation.recovery.store.asked_at
    still_for = stored.still_for + max(0.0, unasked - _ANSWER_SECONDS)
    most = HURRIED_INTERVALS * long_interval(situation.policy, stored)
    return still_for < min(most, WATCHED_INTERVALS * (stored.interval or most))


def _majority_with_quorum(situation: Situation) -> Sequence[str]:
    """The nodes that gossip that they have quorum, if they are most of the voters."""
    known = situation.observation.voter_list
    if known is None:
        return ()
    holders = situation.recovery.holders(known.cluster_id)
    names = sorted(node.name for node in holders if node.has_quorum)
    return names if 2 * len(names) > len(known.voters) else ()


def _unless_quorum_is_near(step: Wait | Halt, situation: Situation) -> Wait | Halt:
    """Advise no restore while gossip or the local member shows signs of a quorum."""
    names = _majority_with_quorum(situation)
    lasted = seconds_without_quorum(situation.observation)
    if names and situation.observation.space.copies_database:
        return evolve(
            step,
            reason="this member is receiving a snapshot or being defragmented; the"
            f" cluster still serves on {list_names(names)}",
            remedy="wait until it has finished",
        )
    if names and lasted >= _REPORT_SECONDS:
        serves = (
            f"the cluster still serves on {list_names(names)}, but this member is cut"
            " off from it; "
        )
        return evolve(step, reason=Advice(serves, step.reason), remedy=RECONNECT)
    # A leader without a majority steps down within two election timeouts. In the first
    # turn, the status may be from before that.
    status = situation.observation.status
    has_leader = status is not None and status.leader is not None
    if has_leader and lasted >= REPORTED_AFTER:
        missing = missing_voters(situation)
        return evolve(
            step,
            reason="this member has a leader, but entries do not arrive or are not"
            " applied in time" + (f"; {missing}" if missing else ""),
            remedy="start any stopped members. Check the links between the members and"
            " their MTU, and then the disks. Do not restore: a majority is running",
        )
    if has_leader and not names and step.remedy:
        return evolve(step, remedy="check the other members, and the links to them")
    if not names:
        return step
    remedy = Advice(
        f"{list_names(names)} last reported a quorum. If ",
        Command("e2d status", where=names[0]),
        f" on {names[0]} confirms that, ",
        RECONNECT,
    )
    return evolve(step, remedy=remedy)


def explain_cut_off(step: Obstacle, situation: Situation) -> Obstacle:
    """
    Reword a wait or halt if the cluster is not lost, but serves without this node.
    """
    if step is None or not step.code.traits.looks_lost:
        return step
    serves = serves_elsewhere(situation, certain=True)
    if serves is None and step.code in _WITHOUT_QUORUM:
        return _unless_quorum_is_near(step, situation)
    if serves is None:
        return step
    return evolve(step, reason=Advice(f"{serves}; ", step.reason), remedy=RECONNECT)
