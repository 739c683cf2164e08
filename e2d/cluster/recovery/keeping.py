"""
Handles ``e2d recover --keep`` for two clusters that share a snapshot store but cannot
reach each other by gossip.
"""

from __future__ import annotations

from math import ceil

from attrs import evolve

from e2d.advice import ELSEWHERE, Advice, Command
from e2d.cluster.membership.requests import Refusal
from e2d.cluster.quota import why_too_large
from e2d.cluster.recovery.fencing import fences
from e2d.cluster.recovery.generations import generation_of
from e2d.cluster.recovery.two_clusters import other_generation
from e2d.cluster.recovery.watching import seconds_to_watch
from e2d.cluster.situation import Situation
from e2d.cluster.wording import duration_text, list_names
from e2d.model import ClusterID, OrderKind, RecoveryOrder, StoreState, format_id


def keep_unreachable(
    situation: Situation, name_or_id: str, order: RecoveryOrder
) -> RecoveryOrder | Refusal | None:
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
        return Refusal(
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
) -> RecoveryOrder | Refusal:
    """
    Extend an order to keep this node's cluster, so that it gives up ``rival``, which is
    known only from the snapshot store.
    """
    assert order.cluster_id is not None
    own = generation_of(situation, order.cluster_id)
    other = generation_of(situation, rival)
    view = situation.recovery
    is_related = rival in view.to_replace
    is_earlier = (other.number or 0) < (own.number or 0)
    is_restored = any(proposal.generation == own.number for proposal in view.claimed)
    may_be_clone = bool(view.store.rivals) and not is_restored
    if not is_related or (is_earlier and not may_be_clone):
        return Refusal(
            f"{other} is not in this gossip ring, so it cannot be stopped from here. To"
            f" keep {own.title}, stop e2d permanently on all nodes of {other.title}, or"
            " run this command on one of those nodes"
        )
    alive = (peer for peer in situation.peers if peer.alive)
    older = sorted(
        peer.name for peer in alive if not (peer.state and peer.state.knows_clones)
    )
    if older and rival == order.cluster_id:
        return Refusal(
            f"an older e2d cannot tell {own.title} from its clone, and would cancel the"
            f" command: update e2d on {list_names(older)} first"
        )
    return evolve(order, replaces=(*order.replaces, rival))


def why_not_stop(situation: Situation, order: RecoveryOrder) -> Refusal | None:
    """
    The reason not to stop a serving cluster for ``e2d recover --keep``, if any.

    Whatever would delay that command has to be known before any member stops.
    """
    observation = situation.observation
    view = situation.recovery
    other = other_generation(situation) or "the cluster that you give up"
    if view.store.state is StoreState.UNCLEAR and not order.now:
        return Refusal(
            f"cannot check in the snapshot store that {other} has stopped:"
            f" {view.store.words}; add --now to continue without the store"
        )
    size_bytes = 0 if observation.status is None else observation.status.db_size_bytes
    if why_too_large(size_bytes, observation.quota_bytes):
        return Refusal(
            "the database fills etcd's quota, so the restored cluster would accept no"
            " writes: free some space first (see `e2d explain E2D-W12`)"
        )
    seconds = seconds_to_watch(situation, fences(situation))
    if not seconds:
        return None
    return Refusal(
        f"{other} may still be running. Stop e2d on all nodes of that cluster, and run"
        " this command again once they have written nothing to the store for another"
        f" {duration_text(ceil(seconds))}"
    )
