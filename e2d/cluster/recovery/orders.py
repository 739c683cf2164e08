"""
Ends recovery orders, and issues them automatically for ``recovery.mode: survivor``.

An order says to restore a cluster, to keep one of two clusters, or to stop restoring.

Note [An order that fails]

An order that fails, expires or loses its premise becomes an order to stop, which says
why. Otherwise e2d would go on to restore something that the operator did not choose.
All nodes copy an order to stop, so that it outlives the node that accepted it.
"""

from __future__ import annotations

from datetime import timedelta
from math import inf

from attrs import evolve

from e2d.advice import Advice, Command, cut
from e2d.advice.recovery import gone_option, restore_command
from e2d.cluster.conditions import SeemsLost
from e2d.cluster.diagnosis.cut_off import serves_elsewhere
from e2d.cluster.diagnosis.quorum import REPORTED_AFTER, seconds_without_quorum
from e2d.cluster.diagnosis.twins import (
    current_sighting,
    has_lasting_twin,
    is_stopped_for_twin,
)
from e2d.cluster.guards import recovery_forbidden
from e2d.cluster.peers import UNCLEAR
from e2d.cluster.recovery.cautious import restores_from_survivors
from e2d.cluster.recovery.documents import MAX_TEXT, TWIN_SEEN, as_text
from e2d.cluster.recovery.fencing import (
    Account,
    fence_by_data,
    fences,
    unaccounted,
    unproved,
)
from e2d.cluster.recovery.steps import RecordRecovery
from e2d.cluster.recovery.view import RecoveryView
from e2d.cluster.recovery.voter_lists import why_survivors_may_be_missing
from e2d.cluster.recovery.watching import long_interval
from e2d.cluster.situation import Situation
from e2d.model import (
    ChildFailed,
    ClusterID,
    JobKind,
    OrderKind,
    RecoveryOrder,
    RestoredData,
    format_id,
)
from e2d.model.recovery import FailureCause, RestoreOffer

ORDER_LIFETIME = timedelta(hours=1)
"""
The time after which a request to restore the cluster expires.

A node that was down for longer must not restore a cluster when it comes back.
"""

STOP_LIFETIME = timedelta(minutes=1)
"""
The least time for which a request to stop a recovery stays on record.

It stays even if quorum returns, so that all nodes learn of it.
"""

LOST_FOR_GOOD = frozenset({Account.REPLACED, Account.GONE, Account.SILENT})
"""
The states in which ``recovery.mode: survivor`` treats a voter as gone: an empty node
replaced it, its cloud instance is gone, or it has been unreachable for longer than
``recovery.after``.
"""

_UNSPECIFIED_CAUSE = FailureCause()

_SYNCHRONOUS = (
    "Patroni uses synchronous_mode, so a restore can promote a replica that lacks"
    " commits; unless etcd's old data comes back, first stop Patroni on the replicas"
)


def new_order(situation: Situation, kind: OrderKind, by: str | None) -> RecoveryOrder:
    """Create a request to recover the cluster, which supersedes all known requests."""
    observation = situation.observation
    view = situation.recovery
    assert observation.fresh_id is not None
    lifetime = STOP_LIFETIME if kind is OrderKind.STOP else ORDER_LIFETIME
    return RecoveryOrder(
        order_id=observation.fresh_id,
        kind=kind,
        serial=1 if view.order is None else view.order.serial + 1,
        by=by,
        until_at=observation.now_at + lifetime,
        generation=view.committed_generation,
    )


def give_up(
    situation: Situation,
    order: RecoveryOrder,
    reason: str,
    cause: FailureCause = _UNSPECIFIED_CAUSE,
) -> RecordRecovery:
    """
    Return the step that cancels a request to recover the cluster, and records the
    reason.

    See Note [An order that fails].
    """
    stop = new_order(situation, OrderKind.STOP, order.by)
    stop = evolve(stop, problem=as_text(reason), cause=cause)
    step = _record(situation, stop, Advice("cancelling the recovery: ", reason))
    return evolve(step, gives_up=True)


def _record(
    situation: Situation, order: RecoveryOrder | None, what: str
) -> RecordRecovery:
    record = situation.recovery.record
    return RecordRecovery(record=evolve(record, order=order), before=record, what=what)


def stop_twin(situation: Situation) -> RecordRecovery | None:
    """Record a twin's order to stop: Note [Twins] in `e2d.cluster.diagnosis.twins`."""
    if not has_lasting_twin(situation) or is_stopped_for_twin(situation):
        return None
    order = new_order(situation, OrderKind.STOP, None)
    stop = evolve(order, problem=TWIN_SEEN, saw_twin=True)
    return _record(situation, stop, f"stopping all restores: {TWIN_SEEN}")


def stop_for_patroni(situation: Situation, data: RestoredData) -> RecordRecovery | None:
    """
    Leave a restore to an operator if a replica of Patroni could replace its primary.

    See Note [Patroni's keys] in ``e2d/snapshots/restoring/patroni.py``.
    """
    view = situation.recovery
    is_by_hand = view.has_work and view.order is not None and view.order.by is not None
    if is_by_hand or not data.has_synchronous_patroni:
        return None
    stop = evolve(new_order(situation, OrderKind.STOP, None), problem=_SYNCHRONOUS)
    return _record(situation, stop, f"stopping the automatic restore: {_SYNCHRONOUS}")


def record_twin(situation: Situation) -> RecordRecovery | None:
    """Record when a twin saw its original, about once a minute, or clear that."""
    record = situation.recovery.record
    known = record.twin
    if known and _has_quorum(situation):
        what = "forgetting the cluster that was alive in another network"
        return RecordRecovery(
            record=evolve(record, twin=None), before=record, what=what
        )
    seen = current_sighting(situation)
    if seen is None:
        return None
    if known and known.cluster_id == seen.cluster_id:
        passed = abs(seen.last_at - known.last_at).total_seconds()
        if passed < long_interval(situation.policy) or is_stopped_for_twin(situation):
            return None
    what = f"recording that {TWIN_SEEN}"
    return RecordRecovery(record=evolve(record, twin=seen), before=record, what=what)


def update_order(situation: Situation) -> RecordRecovery | None:
    """
    Update this node's recorded order, if needed.

    The step ends an obsolete order, copies another node's order to stop, or issues an
    automatic order.
    """
    view = situation.recovery
    own = view.record.order
    order = view.order
    if own is not None and (own != order or _is_over(situation, own)):
        return _record(
            situation, None, "clearing a recovery request that no longer applies"
        )
    if own is not None:
        reason = broken_premise(situation, own)
        return None if reason is None else give_up(situation, own, reason)
    if order is None:
        return _automatic_order(situation)
    if _is_needless(situation, order):
        return give_up(situation, order, _QUORUM_IS_BACK)
    if order.kind is OrderKind.STOP and not _has_quorum(situation):
        return _record(situation, order, "recording that the recovery was stopped")
    return None


_QUORUM_IS_BACK = "the cluster has quorum again"


def _is_needless(situation: Situation, order: RecoveryOrder) -> bool:
    """
    Whether a request to restore from surviving members is moot, since this node has
    quorum.
    """
    view = situation.recovery
    ours = (order.kind, order.cluster_id) == (OrderKind.SURVIVORS, view.local.holds)
    has_rival = view.far_rivals or view.successor(order.cluster_id)
    return ours and situation.observation.quorum and not has_rival


def _has_quorum(situation: Situation) -> bool:
    view = situation.recovery
    nodes = (view.local,) if view.local.holds else view.others
    return any(node.has_quorum for node in nodes)


def _is_over(situation: Situation, order: RecoveryOrder) -> bool:
    expired = situation.observation.now_at >= order.until_at
    if order.kind is OrderKind.STOP:
        return expired and _has_quorum(situation)
    if order.kind is OrderKind.KEEP:
        return expired or set(order.replaces).isdisjoint(situation.recovery.held)
    return order.by is None and (
        broken_premise(situation, order) is not None
        or not _is_quorum_lost_for_good(situation, order.cluster_id)
        or not can_open(situation)
    )


def broken_premise(situation: Situation, order: RecoveryOrder) -> str | None:
    """
    The reason why a request to restore the cluster no longer applies; None if it still
    does.
    """
    view = situation.recovery
    if not view.has_work:
        return None
    if _is_needless(situation, order):
        return _QUORUM_IS_BACK
    for node in view.nodes:
        if node.holds and node.holds not in order.replaces:
            return (
                f"{node.name} has appeared with data of cluster {format_id(node.holds)}"
            )
    if name := _back_after_all(situation, order):
        return f"{name} was declared gone, but is back with its data"
    if order != view.record.order:
        return None
    return serves_elsewhere(situation) or _overdue(situation, order)


def _back_after_all(situation: Situation, order: RecoveryOrder) -> str | None:
    """
    A voter that an order declares gone, but that is here with its data.

    The name may mean an absent voter of another cluster, since staging has the same.
    """
    named = [
        (fence.cluster_id, voter)
        for fence in fences(situation)
        for voter in fence.voters
        if voter.name in order.gone
    ]
    for cluster_id, voter in named:
        namesakes = (
            other.account
            for other_id, other in named
            if other.name == voter.name and other_id != cluster_id
        )
        if voter.account is Account.PRESENT and Account.NAMED not in namesakes:
            return voter.name
    return None


def _overdue(situation: Situation, order: RecoveryOrder) -> str | None:
    """
    Why the order that this node accepted is out of date; None if it is valid.

    No other node can judge this.
    """
    observation = situation.observation
    unreachable = unaccounted(fences(situation))
    if order.kind is OrderKind.SNAPSHOT and order.replaces and unreachable:
        # They may still serve, and must not be rolled back whenever this node returns.
        return f"e2d was restarted, or lost contact with {', '.join(unreachable)}"
    view = situation.recovery
    job = observation.jobs.get(JobKind.RESTORE)
    logs = filter(
        None, (node.state.last_entry for node in view.holders(order.cluster_id))
    )
    own = view.local.state.last_entry
    if order.snapshot and own and own < max(logs, default=own):
        return "a member has appeared with a newer log"
    busy = job is not None and (
        job.running or observation.now - job.since < _JOB_GRACE_SECONDS
    )
    if observation.now_at >= order.until_at and not busy:
        return "the restore was not carried out within an hour"
    return None


_JOB_GRACE_SECONDS = 300.0
"""The seconds after the end of its job in which an order does not expire."""


def prefer_backup(situation: Situation, revision: int) -> RecordRecovery | None:
    """
    Switch a restore from the survivors' data to a backup that is or may be newer.

    The step cancels the restore instead if an operator has to choose. See "Survivors or
    backup" in docs/internals/recovery-protocol.rst.

    :param revision: the revision of the data that this node has prepared for the
        restore.
    """
    view = situation.recovery
    order = view.order
    last = view.local.state.last_entry
    stored, backup = view.competing_backup
    if not (order and last and stored) or (backup and backup == order.snapshot):
        return None
    if reason := other_history(situation):
        return give_up(situation, order, reason)
    saved = stored.backup_revision
    term = inf if stored.backup_term is None else stored.backup_term
    if saved <= revision and (
        order.snapshot or last.term >= max(term, stored.raft_term)
    ):
        return None
    if backup is None:
        return give_up(situation, order, unusable_backup(view, saved))
    lag = "are behind" if saved > revision else "missed an election, and may be behind"
    reason = f"the survivors (revision {revision}) {lag} the backup (revision {saved})"
    if term == inf and saved <= revision:
        reason = "the backup's Raft term cannot be read, so the survivors may be behind"
    # A current change log lacks seconds at most, but a snapshot may be hours old.
    may_choose = order.by is None and stored.is_logged
    is_unclear = term == inf or (saved < stored.revision and not may_choose)
    if saved <= revision and is_unclear:
        reason = with_keep_advice(view, reason, RestoreOffer("for the backup"))
        return give_up(situation, order, reason)
    newer = evolve(order, serial=order.serial + 1, snapshot=backup)
    return _record(situation, newer, f"using {backup.title}: {reason}")


def other_history(situation: Situation) -> str | None:
    """
    Explain that it is unknown whether this node's data or a backup is newer, and what
    to do. This happens if they may be of different generations.

    :return: None if no backup is an alternative to this node's data; or if the data is
        of the newest stored generation, and the store shows no rivals.
    """
    view = situation.recovery
    clusters = situation.recovery.competing
    if not clusters or view.local.holds != clusters[0].cluster_id:
        return None
    own = situation.observation.generation or clusters[0].generation
    rivals = [other for other in view.stored if other.generation in view.store.rivals]
    if own == clusters[-1].generation and not rivals:
        return None
    offers = (
        RestoreOffer(
            f"for generation {cluster.generation} (revision {cluster.backup_revision})",
            ("--generation", str(cluster.generation)),
        )
        for cluster in (rivals or clusters)[-2:]  # the two newest generations
    )
    reason = (
        "a backup and the survivors have different generations: either may be newer"
    )
    return with_keep_advice(
        view, Advice(reason, " (see ", Command("e2d snapshot list"), ")"), *offers
    )


def unusable_backup(view: RecoveryView, revision: int) -> str:
    """Advice for when the survivors are behind an unusable backup at ``revision``."""
    store = view.store
    reason = f"the survivors are behind a backup (revision {revision}) that is unusable"
    return with_keep_advice(
        view, Advice(reason, ": ", store.doubt or store.words), *store.choices
    )


def with_keep_advice(view: RecoveryView, reason: str, *offers: RestoreOffer) -> str:
    """
    Append the operator's options to the reason why a restore was cancelled.

    The options are a restore command for each offer, and the command that keeps the
    surviving members' data.
    """
    order = view.order
    assert order is not None
    flags = ("--now",) if order.now else gone_option(order.gone)
    keep = Command("e2d recover --keep", view.holders(order.cluster_id)[0].name, *flags)
    advice = Advice("; for the surviving data, run ", keep)
    problem = reason
    for offer in offers:
        problem += "; " + offer.advice(restore_command(*flags, *offer.arguments))
    room = MAX_TEXT - len(advice)
    if len(problem) > room:  # half a command would be worse than none
        problem = cut(reason, room)
    return problem + advice


def with_backup_advice(view: RecoveryView, reason: str) -> str:
    """
    Append the options to retry or to use the backup to the reason why a restore from
    surviving members failed.

    Without a usable backup, the reason is returned unchanged.
    """
    stored, backup = view.competing_backup
    if view.order is None or stored is None or backup is None:
        return reason
    flags = ("--now",) if view.order.now else gone_option(view.order.gone)
    advice = Advice(
        "; fix the cause and run ",
        Command("e2d recover", *flags),
        f", or give up any writes after revision {stored.backup_revision} and run ",
        restore_command(*flags),
    )
    return cut(reason, MAX_TEXT - len(advice)) + advice


def _automatic_order(situation: Situation) -> RecordRecovery | None:
    view = situation.recovery
    policy = situation.policy
    cluster_id = view.local.holds
    if not restores_from_survivors(situation) or cluster_id is None:
        return None
    seconds = seconds_without_quorum(situation.observation)
    if isinstance(situation.observation.child, ChildFailed):
        seconds = situation.observation.lasted(SeemsLost()) or 0.0
    if seconds < min(REPORTED_AFTER, policy.replaced_after):
        return None
    all_fences = fences(situation)
    # Voters that have moved or are only said to be gone may still find each other.
    # With a store, the watch of the heartbeat gives the latter that time.
    has_moved = any(voter.moved for fence in all_fences for voter in fence.voters)
    is_proved = not (unproved(all_fences) or has_moved)
    is_due = is_proved or (policy.store is not None and not has_moved)
    if (
        (seconds < policy.replaced_after and not is_due)
        or not can_open(situation)
        or not may_order(situation, cluster_id)
    ):
        return None
    order = evolve(
        new_order(situation, OrderKind.SURVIVORS, None),
        cluster_id=cluster_id,
        replaces=(cluster_id,),
    )
    what = (
        "restoring the cluster from its surviving members: the old voters can never"
        " regain quorum"
    )
    # Another turn would wait five seconds for the answers of this etcd.
    return evolve(_record(situation, order, what), stops_etcd=is_due)


def may_order(situation: Situation, cluster_id: ClusterID | None) -> bool:
    """
    Whether quorum is lost for good, and ``recovery.mode: survivor`` may order a
    restore.

    The caller must also check the waiting time and `can_open`.
    """
    view = situation.recovery
    all_fences = fences(situation)
    return not (
        serves_elsewhere(situation) is not None
        or any(node.has_quorum for node in view.nodes)
        or recovery_forbidden(situation) is not None
        or situation.observation.aside_problem is not None
        or {*view.held, *(fence.cluster_id for fence in all_fences)} != {cluster_id}
        or not _is_quorum_lost_for_good(situation, cluster_id)
    )


def can_open(situation: Situation) -> bool:
    """
    Whether there are enough nodes, not counting terminating cloud instances, for a
    restored cluster to accept clients.

    Otherwise the last node of an autoscaling group that is scaled to zero could restore
    and then vanish. Later nodes could not prove that the voters of that cluster are
    gone.
    """
    policy = situation.policy
    view = situation.recovery
    instances = situation.observation.instances
    staying = [
        node
        for node in view.nodes
        if instances.by_node.get(node.node_id) not in instances.ending
    ]
    needed = 1 if policy.serves_at_once else min(2, view.target_size)
    return len(staying) >= needed


def _is_quorum_lost_for_good(
    situation: Situation, cluster_id: ClusterID | None
) -> bool:
    """
    Whether a cluster can never regain quorum by itself.

    Either no majority of its voters is left, or all remaining voters have new addresses
    and cannot reach each other.
    """
    fence = None if cluster_id is None else fence_by_data(situation, cluster_id)
    unclear = any(node.data in UNCLEAR for node in situation.recovery.nodes)
    if fence is None or unclear or unaccounted(fences(situation)):
        return False  # only an operator or discovery says that a voter is gone
    if why_survivors_may_be_missing(situation, fence):
        return False
    left = [voter for voter in fence.voters if voter.account not in LOST_FOR_GOOD]
    all_moved = fence.size > 1 and all(voter.moved for voter in left)
    no_majority = 2 * len(left) <= fence.size
    is_known = fence.has_majority({*LOST_FOR_GOOD, Account.PRESENT})
    return (no_majority or all_moved) and is_known
