"""
Detects a second running copy of this cluster that uses the same snapshot store.

Note [Two clusters in one store]

A restore's record in the store stops no member if it cannot be verified, or if the old
voters were proved to be down (see Note [Whose word stops a member] in
`e2d.cluster.recovery.old_members`). The two rings may never meet. Then the store is all
that tells either side of the other: the older one sees a later generation, and the
newer one sees a heartbeat that goes on. A clone has the same cluster ID, and another
generation: see `e2d.archive.histories`.

Whoever can write to the store can make that up. So both sides only say it and stop
pruning. They go on serving, replacing members and taking snapshots.
"""

from __future__ import annotations

from attrs import evolve

from e2d.advice import ELSEWHERE, Advice, Command
from e2d.cluster.describing import plan_of
from e2d.cluster.guards import must_not_run, two_clusters
from e2d.cluster.recovery.generations import (
    Generation,
    generation_of,
    stored_generation,
)
from e2d.cluster.recovery.quarantine import needs_quarantine
from e2d.cluster.recovery.watching import WATCHED_INTERVALS, long_interval
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt, Plan, Wait
from e2d.model import Serving, StoredCluster, format_id
from e2d.model.codes import Code

LATE_SECONDS = 10.0
"""Seconds after a cluster has stopped in which its last heartbeat may still arrive."""

RESTING_SECONDS = 30.0
"""
The maximum number of seconds between two checks of the snapshot store.

One check is enough to notice a clone of the cluster that writes to the same store.
"""

_LESSER_HALTS = frozenset({Code.NOT_ENOUGH, Code.APART})
"""
The halts for a lost quorum that give way to the report of a second cluster.

They would advise the operator to make this cluster serve, although another copy of it
is running.
"""


def other_generation(situation: Situation) -> Generation | None:
    """
    Find a second copy of this node's cluster, such as a clone or a restored one, that
    uses the same snapshot store.

    :return: None if there is none, or if this node is forbidden to run its own cluster
        anyway.
    """
    view = situation.recovery
    own = situation.recovery.local.holds
    if view.is_idle or own is None or must_not_run(situation, own):
        return None
    number = generation_of(situation, own).number or 0
    for proposal in view.claimed:
        if own in proposal.replaces and proposal.generation > number:
            return generation_of(situation, proposal.cluster_id)
    for cluster in reversed(view.store.clusters):
        if _is_rival(situation, cluster, number):
            return stored_generation(situation, cluster)
    return None


def _is_rival(situation: Situation, other: StoredCluster, number: int) -> bool:
    """
    Whether a cluster in the snapshot store is a competing copy of this node's cluster.

    :param number: the generation of this node's cluster; 0 if it is not known.
    """
    view = situation.recovery
    keys = situation.observation.keys
    claimed = [claim.generation for claim in view.store.claims]
    is_unfenced = number in view.store.rivals and number not in claimed
    is_fork = is_unfenced and other.generation in view.store.rivals
    if other.cluster_id == view.local.holds:
        # Only etcd tells which of them this is. The earlier ones may be its own past.
        if keys is None or other.lineage != keys.lineage:
            return False
        is_earlier = other.generation < keys.generation == number
        return other.generation > keys.generation or (is_earlier and is_fork)
    if is_fork:
        return True
    if other.lineage == situation.recovery.lineage:
        return 0 < number < other.generation or _goes_on(situation, other)
    # A plain file that is restored while the store is down begins a new lineage.
    was_restored = max(number, other.generation) > 1
    has_name = other.cluster_name == situation.policy.cluster_name
    return was_restored and has_name and _goes_on(situation, other)


def _goes_on(situation: Situation, other: StoredCluster) -> bool:
    """
    Whether another cluster wrote a heartbeat lately, while this node's etcd served.
    """
    child = situation.observation.child
    after = other.alive_after
    if after is None or not isinstance(child, Serving):
        return False
    interval = long_interval(situation.policy, other)
    lately = WATCHED_INTERVALS * interval + RESTING_SECONDS
    asked_at = situation.recovery.store.asked_at
    return after > child.since + LATE_SECONDS and asked_at - after < lately


def report_other_cluster(decided: Plan, situation: Situation) -> Plan:
    """
    Replace the control loop's idle or waiting plan with a halt for an operator, if two
    clusters share the snapshot store.
    """
    view = situation.recovery
    other = other_generation(situation)
    last = decided.steps[-1] if decided.steps else None
    is_lesser = isinstance(last, Halt) and last.code in _LESSER_HALTS
    if other is None or not (is_lesser or isinstance(last, Wait | None)):
        return decided
    if view.has_work or needs_quarantine(situation) or two_clusters(situation):
        return decided
    assert view.local.holds is not None
    own = generation_of(situation, view.local.holds)
    also = ""
    if isinstance(last, Wait | Halt):
        also = Advice(f"; also {last.code.value}: ", last.reason)
    halt = Halt(
        code=Code.TWO_IN_STORE,
        reason=Advice(
            "two clusters use the snapshot store, so no snapshots are pruned: this"
            f" node belongs to {own}, and the other is {other}",
            also,
        ),
        remedy=_remedy(situation, own, other),
    )
    return evolve(plan_of(halt, decided.look_again), due=decided.due)


def _remedy(situation: Situation, *both: Generation) -> str:
    old, new = sorted(
        both, key=lambda cluster: (cluster.number or 0, cluster.cluster_id)
    )
    old_id = format_id(old.cluster_id)
    new_id = format_id(new.cluster_id)
    claims = (
        proposal
        for proposal in situation.recovery.claimed
        if proposal.cluster_id == new.cluster_id
    )
    if not any(old.cluster_id in proposal.replaces for proposal in claims):
        stop = (
            f"choose the cluster to give up, {old.title} or {new.title}, with the"
            " writes that only it has, and stop e2d permanently on all of its nodes"
        )
        if not situation.recovery.store.rivals and old_id != new_id:
            return stop
        return Advice(
            f"{stop}. Then run ",
            Command("e2d recover --keep", "NODE", where=ELSEWHERE),
            " on a node of the cluster that you keep, with that node's name",
        )
    return Advice(
        "choose one cluster; the writes that only the other has are lost. To keep"
        f" {new_id}, run ",
        Command("e2d recover --keep", new_id, where=ELSEWHERE),
        f" on a node of {old.title}. To keep {old_id}, first stop e2d on all nodes of"
        f" {new.title}, then run ",
        Command("e2d recover --keep", old_id, where=ELSEWHERE),
        f" on a node of {old.title}, and name the stopped nodes with --gone",
    )
