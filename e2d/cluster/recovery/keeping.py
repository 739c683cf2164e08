"""
Handles ``e2d recover --keep`` for two clusters that share a snapshot store but cannot
reach each other by gossip.

A cluster that serves is kept without an interruption: it only begins a generation of
backups, which notes how far the others have come. The choice holds while they stay
silent. A cluster without quorum is restored from its own data instead.
"""

from __future__ import annotations

from math import ceil

from attrs import evolve

from e2d.advice import ELSEWHERE, Advice, Command
from e2d.cluster.conditions import NoQuorum
from e2d.cluster.membership.requests import RequestRefusal
from e2d.cluster.recovery.fencing import fence_by_data
from e2d.cluster.recovery.generations import generation_of, stored_generation
from e2d.cluster.recovery.watching import HEARTBEAT_SECONDS, WATCHED_INTERVALS
from e2d.cluster.situation import Situation
from e2d.cluster.wording import duration_text
from e2d.model import ClusterID, OrderKind, RecoveryOrder, StoreState, format_id

_ELECTION_SECONDS = 30.0
"""Seconds without quorum in which a cluster is not restored just to be kept."""


def keep_unreachable(
    situation: Situation, name_or_id: str, order: RecoveryOrder
) -> RecoveryOrder | RequestRefusal | None:
    """
    Return an order to give up this node's cluster in favour of an unreachable one.
    Refuse unless the snapshot store shows that the other cluster replaces this one.

    :param name_or_id: the ID of the cluster to keep, or the name of one of its nodes.
    :param order: the order to complete with the cluster to keep.
    :return: None if the snapshot store has no such cluster, or no live node has data.
    """
    view = situation.recovery
    stored = (
        generation_of(situation, cluster.cluster_id)
        for cluster in reversed(view.stored)
    )
    kept = next(
        (
            generation
            for generation in stored
            if name_or_id in (*generation.names, format_id(generation.cluster_id))
        ),
        None,
    )
    if kept is None or not view.held:
        return None
    claim = next(
        (
            proposal
            for proposal in view.claimed
            if proposal.cluster_id == kept.cluster_id
        ),
        None,
    )
    if claim is None or not set(view.held) <= set(claim.replaces):
        here = " and ".join(
            generation_of(situation, cluster_id).title for cluster_id in view.held
        )
        return RequestRefusal(
            Advice(
                f"{kept} is not in this gossip ring, and the snapshot store does not"
                f" show that it replaces {here}. To keep cluster"
                f" {format_id(kept.cluster_id)}, stop e2d on all nodes of {here}. Then"
                " run ",
                Command("e2d status", where=ELSEWHERE),
                f" on a node of {kept.title}; if that still shows two clusters, run"
                " this command there",
            )
        )
    return evolve(order, kind=OrderKind.KEEP, cluster_id=kept.cluster_id)


def keep_beside(
    situation: Situation, order: RecoveryOrder, rival: ClusterID
) -> RecoveryOrder | RequestRefusal:
    """
    Extend an order to keep this node's cluster, which has no quorum, so that it
    gives up ``rival``. That one is known only from the snapshot store.
    """
    if any(node.has_quorum for node in situation.recovery.nodes):
        return RequestRefusal(
            "the cluster has quorum, or had it seconds ago, but e2d on this node cannot"
            " read its keys: run the command on a node whose etcd serves"
        )
    waited = situation.observation.lasted(NoQuorum())
    if waited is not None and waited < _ELECTION_SECONDS:
        fence = order.cluster_id and fence_by_data(situation, order.cluster_id)
        if fence and fence.is_current:
            return RequestRefusal(
                "most voters are reachable, and may be about to elect a leader: run"
                " the command again when etcd serves, or in"
                f" {duration_text(ceil(_ELECTION_SECONDS - waited))}"
            )
    return _unrelated(situation, rival) or evolve(
        order, replaces=(*order.replaces, rival)
    )


def why_not_kept(situation: Situation, rival: ClusterID) -> RequestRefusal | None:
    """The reason why this node's serving cluster cannot be kept now, if any."""
    view = situation.recovery
    keys = situation.observation.keys
    assert keys is not None
    if view.store.state is not StoreState.HOLDS:
        return RequestRefusal(
            f"the choice cannot be recorded in the snapshot store: {view.store.words}"
        )
    for other in view.stored:
        is_own = other.cluster_id in view.held and other.generation == keys.generation
        wanted = WATCHED_INTERVALS * (other.interval or HEARTBEAT_SECONDS)
        seconds = wanted - other.still_for - other.age_when_seen
        if seconds > 0 and not is_own:
            return RequestRefusal(
                f"{stored_generation(situation, other)} may still be running. Stop e2d"
                " on all nodes of that cluster, and run this command again once they"
                " have written nothing to the store for another"
                f" {duration_text(ceil(seconds))}"
            )
    return _unrelated(situation, rival)


def kept_generation(situation: Situation) -> int | None:
    """The generation as which this node's cluster is kept; None unless it serves."""
    keys = situation.observation.keys
    if keys is None or keys.lineage is None:
        return None
    return max(situation.recovery.next_generation, keys.generation + 1)


def _unrelated(situation: Situation, rival: ClusterID) -> RequestRefusal | None:
    if rival in situation.recovery.to_replace:
        return None
    other = generation_of(situation, rival)
    return RequestRefusal(
        f"{other} is not a generation of this cluster, so there is no choice to record:"
        " stop e2d permanently on all of its nodes"
    )
