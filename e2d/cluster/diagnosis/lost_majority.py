"""Explains to an operator that most voters are lost, and how the cluster recovers."""

from __future__ import annotations

from attrs import evolve

from e2d.advice import Advice, Command
from e2d.advice.recovery import gone_option
from e2d.cluster.guards import recovery_forbidden
from e2d.cluster.recovery.cautious import restores_from_survivors
from e2d.cluster.recovery.fencing import (
    Account,
    Fence,
    describe_fences,
    expected_fences,
    fence_by_data,
    fences,
    unaccounted,
)
from e2d.cluster.recovery.orders import LOST_FOR_GOOD, can_open, may_order
from e2d.cluster.recovery.voter_lists import why_survivors_may_be_missing
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Obstacle
from e2d.cluster.wording import list_names
from e2d.model.codes import Code

_NEEDS_QUORUM = {Code.STARTING, Code.NO_QUORUM, Code.NOT_ENOUGH, Code.NOT_INVITED}


def explain_lost_majority(step: Obstacle, situation: Situation) -> Obstacle:
    """
    Reword a wait or halt if a majority of the voters is lost.

    The usual advice, to start the other members or to ask a serving one, would not
    help.
    """
    view = situation.recovery
    may_be_lost = len(view.held) == 1 and not view.has_work
    if step is None or step.code not in _NEEDS_QUORUM or not may_be_lost:
        return step
    fence = fence_by_data(situation, view.held[0])
    if fence is None or any(
        node.has_quorum or node.state.record.phase for node in view.nodes
    ):
        return step
    name = view.holders(fence.cluster_id)[0].name
    ask_survivor = Advice("run ", Command("e2d status", where=name), f" on {name}")
    voters = describe_fences([fence])
    unreachable = list_names(situation.observation.instances.unreachable)
    if _is_lost(fence):
        reason = f"etcd has no quorum, and too few voters are left for one: {voters}"
    elif unreachable and all(map(_is_lost, expected_fences([fence]))):
        ending = list_names(voter.name for voter in fence.voters if voter.is_ending)
        reason = (
            f"etcd has no quorum, and the instances of {ending} are ending or gone;"
            f" these instances have neither ended nor joined: {unreachable}"
        )
    elif step.code is Code.NOT_INVITED:
        reason = f"this node cannot join while no reachable member has quorum: {voters}"
        return evolve(step, reason=reason, remedy=ask_survivor)
    else:
        return step
    automatic = _automatic_restore_advice(situation, ask_survivor)
    remedy = automatic or _manual_restore_advice(situation)
    if not automatic and (doubt := why_survivors_may_be_missing(situation, fence)):
        reason += f"; {doubt}"
        remedy = Advice("start the missing nodes; if they are gone for good, ", remedy)
    if view.order is not None and view.order.problem:
        reason = Advice(reason, "; the restore was cancelled: ", view.order.problem)
        remedy = Advice("to try again, ", remedy)
    return evolve(step, reason=reason, remedy=remedy)


def _is_lost(fence: Fence) -> bool:
    lost = sum(
        voter.account in {*LOST_FOR_GOOD, Account.LOST} for voter in fence.voters
    )
    return 2 * lost >= fence.size


def _automatic_restore_advice(situation: Situation, ask_survivor: str) -> str | None:
    """
    Tell the operator what an automatic restore still waits for; None if there will be
    no such restore.

    :param ask_survivor: advice to run ``e2d status`` on a surviving member, for use if
        this node has no etcd data.
    """
    view = situation.recovery
    if forbidden := recovery_forbidden(situation):
        return Advice(f"{forbidden.reason}; ", forbidden.remedy or "wait for that")
    if not restores_from_survivors(situation) or view.order:
        return None
    if not may_order(_once_settled(situation), view.held[0]):
        return None
    restores = "e2d restores the cluster automatically"
    if not can_open(situation):
        return f"start a new node, and {restores}"
    if unaccounted(fences(situation)):
        restores += " once those instances are gone or run e2d"
    later = _manual_restore_advice(situation) if view.local.holds else ask_survivor
    return Advice(f"{restores}; if this lasts, ", later)


def _once_settled(situation: Situation) -> Situation:
    """
    Predict this node's view of the cluster once the cloud instances that are shutting
    down have terminated, and e2d is reachable on all other instances.
    """
    now = situation.observation.instances
    later = evolve(now, gone=now.gone | now.ending, unreachable=())
    return Situation(evolve(situation.observation, instances=later), situation.policy)


def _manual_restore_advice(situation: Situation) -> str:
    names = unaccounted(fences(situation))
    return Advice(
        f"make sure that {list_names(names)} cannot run again, and " if names else "",
        "run ",
        Command("e2d recover", *gone_option(names)),
        " to restore the cluster from the newest data; it shows what would be lost,"
        " and asks first",
    )
