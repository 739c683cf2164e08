"""
Detects a second running copy of this cluster that uses the same snapshot store.

Note [Two clusters in one store]

A restore's record in the store stops no member if it cannot be verified, or if the old
voters were proved to be down (see Note [Whose word stops a member] in
`e2d.cluster.recovery.old_members`). The two rings may never meet. Then the store is all
that tells either side of the other: the older one sees a later generation, and the
newer one sees a heartbeat that goes on. A clone has the same cluster ID, and another
generation: see `e2d.archive.cluster_choice`.

Whoever can write to the store can make that up. So both sides only say it and stop
pruning. They go on serving, replacing members and taking snapshots, until an operator
chooses one: see `e2d.cluster.recovery.keeping`.
"""

from __future__ import annotations

from e2d.advice import ELSEWHERE, Advice, Command, joined
from e2d.cluster.guards import must_not_run, two_clusters
from e2d.cluster.recovery.choosing import offers_advice
from e2d.cluster.recovery.generations import (
    Generation,
    generation_of,
    stored_generation,
)
from e2d.cluster.recovery.quarantine import needs_quarantine
from e2d.cluster.recovery.watching import WATCHED_INTERVALS, long_interval
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt, Obstacle
from e2d.model import Serving, StoredCluster
from e2d.model.codes import Code
from e2d.model.recovery import RestoreOffer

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
    # A restore has settled it, although the store shows that only with its snapshot.
    is_settled = number in claimed and number not in view.store.rivals
    is_fork = other.generation in view.store.rivals and not is_settled
    if other.cluster_id == view.local.holds:
        # Only etcd tells which of them this is. The earlier ones may be its own past.
        if keys is None or other.lineage != keys.lineage:
            return False
        is_earlier = other.generation < keys.generation
        return other.generation > keys.generation or (is_earlier and is_fork)
    if other.lineage == situation.recovery.lineage:
        # The store tells the rivals among those that have snapshots.
        is_untold = not other.has_snapshot and _goes_on(situation, other)
        return is_fork or 0 < number < other.generation or is_untold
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


def explain_other_cluster(step: Obstacle, situation: Situation) -> Obstacle:
    """Halt for an operator if two clusters share the snapshot store."""
    view = situation.recovery
    other = other_generation(situation)
    if other is None or (isinstance(step, Halt) and step.code not in _LESSER_HALTS):
        return step
    if view.has_work or needs_quarantine(situation) or two_clusters(situation):
        return step
    assert view.local.holds is not None
    own = generation_of(situation, view.local.holds)
    also = "" if step is None else Advice(f"; also {step.code.value}: ", step.reason)
    return Halt(
        code=Code.TWO_IN_STORE,
        reason=Advice(
            "two clusters use the snapshot store, so no snapshots are pruned: this"
            f" node belongs to {own}, and the other is {other}",
            also,
        ),
        remedy=choice_advice(situation, other),
    )


def choice_advice(situation: Situation, other: Generation) -> str:
    """The commands that keep this node's cluster, and those that keep the other."""
    view = situation.recovery
    choose = "choose one cluster; the writes that only the other has are lost."
    if other.cluster_id not in view.to_replace:  # it has a lineage of its own
        return f"{choose} Stop e2d permanently on all nodes of the one that you give up"
    own = Advice(
        f"{choose} To keep this one, stop e2d on all nodes of {other.title} if it still"
        " runs, wait a minute, and run ",
        Command("e2d recover --keep", view.local.name),
    )
    name = next(iter(other.names), "NODE")
    theirs = Advice(
        "To keep the other, stop e2d on all nodes of this one, wait a minute, and run ",
        Command("e2d recover --keep", name, where=ELSEWHERE),
        " on a node of the other",
    )
    ways = [own, theirs]
    if other.backup_revision:
        offer = RestoreOffer("for its backup", ("--generation", str(other.number)))
        restore = offers_advice(situation, [offer]) or ""
        ways.append(Advice("If the other no longer exists: ", restore))
    return joined(". ", ways)
