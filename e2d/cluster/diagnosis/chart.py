"""
Explains waits and halts in a pod of the Helm chart, whose user can only change values.

`e2d.advice.chart` recognizes such a pod, and names the values.
"""

from __future__ import annotations

from attrs import evolve

from e2d.advice import Advice, Command
from e2d.advice.chart import chart_values, is_chart_pod
from e2d.cluster.diagnosis.quorum import (
    VoterPresence,
    all_moved_text,
    newest_voter_list,
    voter_presence,
)
from e2d.cluster.membership.size import odd
from e2d.cluster.recovery.cautious import restores_from_survivors
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt, Obstacle, Wait
from e2d.cluster.wording import list_names
from e2d.model.codes import Code

_MOVE_SYMPTOMS = frozenset(
    {Code.STARTING, Code.NO_QUORUM, Code.NOT_ENOUGH, Code.APART, Code.MIXED_TLS}
)


def explain_inherited(step: Obstacle, situation: Situation) -> Obstacle:
    """
    Say what a pod needs to serve on the volumes of another chart.

    The old names no longer resolve, but that error is not the one to repair.
    """
    policy = situation.policy
    if not (step and step.code in _MOVE_SYMPTOMS and is_chart_pod(policy.peer_url)):
        return step
    voter_list, presence = newest_voter_list(situation), voter_presence(situation)
    if voter_list is None or presence is None or situation.recovery.has_work:
        return step
    if any(is_chart_pod(url) for voter in voter_list.voters for url in voter.peer_urls):
        return step
    if presence.voters > policy.required_size:
        return evolve(
            step,
            reason=f"the data is of a cluster with {presence.voters} members, but the"
            f" Helm value replicas is {policy.required_size}",
            remedy="uninstall the release, which keeps the volumes; once its pods are"
            f" gone, install it again with replicas={odd(presence.voters)}",
        )
    return _advise_recover(step, situation, presence) if presence.all_moved else step


def _advise_recover(
    step: Wait | Halt, situation: Situation, presence: VoterPresence
) -> Wait | Halt:
    policy = situation.policy
    reason = f"etcd has no quorum: {all_moved_text(presence)}"
    remedy: str = Advice("run ", Command("e2d recover"))
    order = situation.recovery.order
    if presence.missing:
        remedy = f"start the pods of {list_names(presence.missing)}"
    elif order is not None and order.problem:
        reason = Advice("the restore was cancelled: ", order.problem)
        values = chart_values(order.problem, policy.peer_url, order.cause.setting)
        remedy = f"fix that{values}, and " + remedy
    elif not policy.store and not policy.restores_from_survivors:
        remedy += "; e2d does that by itself only with store.url or store.claim"
    elif restores_from_survivors(situation) and order is None:
        remedy = "e2d restores the cluster automatically; if this lasts, " + remedy
    return evolve(step, reason=reason, remedy=remedy)


def explain_chart_values(step: Obstacle, situation: Situation) -> Obstacle:
    """In a pod, add to a remedy the values of the Helm chart that it concerns."""
    if step is None:
        return None
    remedy = step.remedy or ""
    setting = step.setting if isinstance(step, Halt) else None
    values = chart_values(remedy, situation.policy.peer_url, setting)
    return evolve(step, remedy=remedy + values) if values else step
