"""
The recovery rules that `e2d.cluster.planning` applies, in their order of priority.

A recovery step that can be taken now comes before all other steps. If the recovery has
to wait, a node waits with it only if its etcd has no data, or must not run. A cluster
that still serves continues to heal meanwhile.
"""

from __future__ import annotations

from collections.abc import Sequence

from e2d.cluster.backups.behind import held_back
from e2d.cluster.conditions import Condition, PromisesAwaited, StoredVotersBehind
from e2d.cluster.damage import damage_restore
from e2d.cluster.guards import forbidden
from e2d.cluster.recovery.fencing import fences, fencing_conditions
from e2d.cluster.recovery.old_members import (
    old_member_conditions,
    set_aside_replaced,
    stop_etcd,
    why_stopped,
)
from e2d.cluster.recovery.orders import record_twin, stop_twin, update_order
from e2d.cluster.recovery.promises import CAN_PROMISE, learn_outcome, promise
from e2d.cluster.recovery.proposing import claim_late, restore
from e2d.cluster.recovery.quarantine import holder_conditions, install
from e2d.cluster.recovery.two_clusters import RESTING_SECONDS, other_generation
from e2d.cluster.recovery.watching import seconds_to_watch, watch_conditions
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt, Step, Wait
from e2d.model import Absent, ChildFailed, DataKind, JobKind, OrderKind, Serving

_ACTIONS = (
    learn_outcome,
    stop_twin,
    record_twin,
    update_order,
    set_aside_replaced,
    promise,
    restore,
    claim_late,
)


def advance_recovery(situation: Situation) -> Step | None:
    """Return the next step of a recovery; None if no step can be taken now."""
    if situation.recovery.is_idle:
        return None
    first = install(situation) or stop_etcd(situation)
    if first is not None or not _can_record(situation) or _starts_first(situation):
        return first
    for action in _ACTIONS:
        step = action(situation)
        acts = step is not None and not isinstance(step, Wait | Halt)
        if acts and step is not None and forbidden(step, situation) is None:
            return step
    return None


def _starts_first(situation: Situation) -> bool:
    """
    Whether etcd should be started before any recovery state is written.

    That way etcd starts even if the disk is full.
    """
    observation = situation.observation
    child = situation.observation.child
    retries = isinstance(child, ChildFailed) and child.retry_at <= observation.now
    view = situation.recovery
    return (
        (retries or isinstance(child, Absent))
        and view.local.holds is not None
        and (view.order is None or view.order.kind is OrderKind.STOP)
        and why_stopped(situation) is None
        and held_back(situation) is None
        and damage_restore(situation) is None
    )


def _can_record(situation: Situation) -> bool:
    observation = situation.observation
    return (
        observation.node_id is not None
        and observation.recovery_problem is None
        and situation.recovery.local.data in CAN_PROMISE
    )


def what_recovery_awaits(situation: Situation) -> Wait | Halt | None:
    """The wait or halt that blocks a restore; None if no restore is blocked."""
    if situation.recovery.is_idle or not _can_record(situation):
        return None
    step = restore(situation)
    return step if isinstance(step, Wait | Halt) else None


def wait_for_recovery(situation: Situation) -> Wait | Halt | None:
    """
    The wait or halt of this node while a restore is pending.

    :return: None if there is no reason, or if the node has etcd data and the restore
        does not require its etcd to be stopped.
    """
    if situation.recovery.is_idle:
        return None
    stopped = why_stopped(situation)
    holds = situation.recovery.local.data is DataKind.HOLDS
    if stopped is None and holds and damage_restore(situation) is None:
        return None
    return what_recovery_awaits(situation) or stopped


def recovery_conditions(situation: Situation) -> Sequence[Condition]:
    """The current conditions whose duration the recovery rules need to know."""
    if situation.recovery.is_idle:
        return ()
    own = situation.recovery.local.proposal
    return (
        *(() if own is None else (PromisesAwaited(own.proposal_id),)),
        *fencing_conditions(situation),
        *watch_conditions(situation),
        *old_member_conditions(situation),
        *holder_conditions(situation),
    )


_DOUBT_CHECK_SECONDS = 5.0
_NEW_SECONDS = 2 * RESTING_SECONDS  # the origin of a clone answers after its next look


def store_check_seconds(situation: Situation) -> float:
    """The seconds after which the snapshot store should be checked again."""
    observation = situation.observation
    view = situation.recovery
    if view.is_idle:
        return 1.0
    claim = observation.jobs.get(JobKind.CLAIM)
    if view.local.proposal and claim and (claim.running or claim.result is True):
        return 0.1  # the commit waits for an answer from after the claim
    child = observation.child
    is_new = isinstance(child, Serving) and observation.now - child.since < _NEW_SECONDS
    if not any(node.has_quorum for node in view.nodes):
        return min(1.0, seconds_to_watch(situation, fences(situation)) or 1.0)
    if view.has_work or is_new:
        return 1.0
    if other_generation(situation) or StoredVotersBehind() in observation.since:
        return _DOUBT_CHECK_SECONDS
    return RESTING_SECONDS
