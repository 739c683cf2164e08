"""
Decides whether to restore the cluster, from which source, and on which node.

Note [Who restores]

Each node chooses the restorer independently, and promises only to the node it chose.
A backup that an operator named is restored by the node that accepted the order. Among
survivors, the one with the newest log restores: the later term, then the later entry.
Without an order, the restorer is the node with the newest backup in its store, which
matters if each has a directory of its own. Ties go to the node that has failed least,
and then to the lowest node ID.

Note [Former members]

A removed member sets its data aside, and its node stays as a spare whose data is lost.
Lost data usually blocks an automatic restore, since an operator may put it back. But
the data of a member that is no voter any more is of no use. So such a node agrees to a
restore like an empty one, and leaves the checks to the empty nodes.
"""

from __future__ import annotations

from collections.abc import Iterable

from attrs import evolve, frozen

from e2d.advice import Advice, Command, joined
from e2d.advice.problem import retried
from e2d.advice.recovery import KEEP_LATER_WRITES, gone_option, restore_command
from e2d.cluster.bootstrap.preconditions import restore_forbidden
from e2d.cluster.bootstrap.rivals import cluster_exists, withdrawal_check
from e2d.cluster.damage import damage_restore
from e2d.cluster.guards import recovery_forbidden
from e2d.cluster.peers import may_still_bootstrap
from e2d.cluster.recovery.fencing import fences, is_in_place_of, unaccounted
from e2d.cluster.recovery.view import RecoveryNode, RecoveryView
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt, Wait
from e2d.cluster.trust.plaintext import plaintext_restore
from e2d.cluster.wording import duration_text, list_names
from e2d.model import (
    GIVEN_FILE,
    Empty,
    LogPosition,
    OrderKind,
    RecoveryOrder,
    SnapshotSource,
    StoreState,
    SurvivorSource,
    format_id,
)
from e2d.model.codes import Code
from e2d.model.recovery import FailureCause, RestoreOffer


@frozen
class Choice:
    """The chosen restorer, and the source of its data."""

    restorer: RecoveryNode
    source: SnapshotSource | SurvivorSource


@frozen
class _SurvivingLog:
    """A survivor, and the position of the last entry in its Raft log."""

    node: RecoveryNode
    last_entry: LogPosition


def choose(situation: Situation) -> Choice | Wait | Halt | None:
    """
    Choose the source for a restore and the node that performs it.

    :return: the choice, or what prevents a restore; None if no restore is needed.
    """
    view = situation.recovery
    if view.order is not None and view.has_work:
        return (
            recovery_forbidden(situation)
            or plaintext_restore(situation, view.order.snapshot)
            or _ordered_choice(view, view.order)
        )
    if view.store.newest and damage_restore(situation):
        return Choice(view.local, view.store.newest.source)
    if not _is_total_loss(situation):
        return None
    newest = view.store.newest.source if view.store.newest else None
    return (
        recovery_forbidden(situation)
        or _forbidden_by_peers(situation)
        or _was_left(situation)
        or plaintext_restore(situation, newest)
        or _lacks_mount(view)
        or _cannot_set_aside(situation)
        or _needs_operator(situation)
        or _newest_backup(view)
    )


def _ordered_choice(view: RecoveryView, order: RecoveryOrder) -> Choice | Wait:
    if order.snapshot is not None:
        ordering_node = next(
            node for node in view.nodes if node.state.record.order == order
        )
        return Choice(ordering_node, order.snapshot)
    holders = view.holders(order.cluster_id)
    logs = [
        _SurvivingLog(node, node.state.last_entry)
        for node in holders
        if node.state.last_entry
    ]
    if order.cluster_id is None or not logs or len(logs) < len(holders):
        names = list_names(node.name for node in holders if not node.state.last_entry)
        return Wait(
            code=Code.RESTORING,
            reason=Advice(
                "the surviving members stop etcd and compare their logs for the"
                f" restore; waiting for {names or 'all of them'}; if this lasts, update"
                " e2d there, or stop it there and run ",
                Command("e2d recover --gone NAME"),
            ),
        )
    newest = max(logs, key=lambda log: (log.last_entry, log.node.node_id))
    return Choice(newest.node, SurvivorSource(order.cluster_id, newest.last_entry))


def _is_total_loss(situation: Situation) -> bool:
    """Whether backups exist, and no live node has etcd data or is about to get any."""
    observation = situation.observation
    view = situation.recovery
    if isinstance(observation.data, Empty):
        is_free = not may_still_bootstrap(observation.bootstrap_record)
    else:
        is_free = _is_former_member(situation, view.local)
    if not is_free or view.store.state is StoreState.UNCLEAR:
        return False
    is_over = withdrawal_check(situation)
    return (
        any(node.state.has_backups for node in view.nodes)
        and not any(
            peer.alive and cluster_exists(peer, is_over) for peer in situation.peers
        )
        and not any(node.state.record.phase for node in view.nodes)
    )


def _is_former_member(situation: Situation, node: RecoveryNode) -> bool:
    """Whether a node has set aside the data of a member that is no voter any more."""
    # Data that has merely vanished may be that of a voter which the list lacks.
    if not node.state.has_set_aside:
        return False
    voters = [voter for fence in fences(situation) for voter in fence.listed]
    has_list = any(voter.peer_urls for voter in voters)
    return has_list and not any(is_in_place_of(node, voter) for voter in voters)


def _forbidden_by_peers(situation: Situation) -> Halt | Wait | None:
    """Apply `restore_forbidden` without the spares of Note [Former members]."""
    observation = situation.observation
    view = situation.recovery
    former = {node.name for node in view.nodes if _is_former_member(situation, node)}
    if not former:
        return restore_forbidden(situation)
    if view.local.name in former:
        return None
    others = evolve(
        observation,
        gossip=tuple(
            member for member in observation.gossip or () if member.name not in former
        ),
        peers_ever_heard=tuple(
            name for name in observation.peers_ever_heard if name not in former
        ),
    )
    return restore_forbidden(Situation(others, situation.policy))


def halt_for_operator(view: RecoveryView, reason: str, command: str) -> Halt:
    """
    The halt that explains why existing backups are not restored automatically.

    :param command: advice on how an operator can restore them.
    """
    holders = list_names(node.name for node in view.nodes if node.state.has_backups)
    store_summary = view.store.words or f"the snapshot store of {holders} is not empty"
    return Halt(
        code=Code.STORE_HOLDS,
        reason=Advice(
            f"{store_summary}, so no empty cluster is created; nothing is restored"
            " automatically: ",
            reason,
        ),
        remedy=Advice(
            command,
            "; to create a new, empty cluster instead, set snapshot.file to an empty"
            " location and restart e2d",
        ),
    )


def halt_alone(view: RecoveryView, old: Iterable[str], recover: Command) -> Halt:
    """The halt of a node without discovery, which has not looked for the old voters."""
    remedy = Advice(
        "to join that cluster, all its nodes need discovery.initialPeers (see `e2d"
        " explain E2D-H23`); if it is gone for good, run ",
        recover,
    )
    reason = f"the cluster of {list_names(old)} may still be serving"
    halt = halt_for_operator(view, reason, remedy)
    cause = "this configuration is for a single node, which looks for no other nodes; "
    return evolve(halt, reason=cause + halt.reason)


_RECOVER = Advice("run ", Command("e2d recover"), " to restore the newest snapshot")
_CHOOSE_SNAPSHOT = Advice(
    "choose a snapshot from ",
    Command("e2d snapshot list"),
    " and run ",
    restore_command("VERSION"),
    f" {KEEP_LATER_WRITES}",
)


def failure_advice(situation: Situation, cause: FailureCause) -> str | None:
    """
    Advice for a restore that failed on a damaged backup.

    :return: None unless ``cause`` suggests another backup or revision to restore.
    """
    if not (arguments := cause.nearest or cause.before_gap):
        return None
    offers = [RestoreOffer("for the state named above", arguments)]
    return Advice(
        "put the missing or damaged object back if you have a copy; otherwise, ",
        offers_advice(situation, offers),
    )


def store_advice(situation: Situation) -> str | None:
    """
    Advice with the commands for backups that e2d does not restore automatically.

    :return: None if the snapshot store offers no such backup.
    """
    store = situation.recovery.store
    own = situation.policy.cluster_name
    if store.newest is None or not store.name_problem(own):
        return offers_advice(situation, filter(None, (*store.choices, store.advice)))
    offer = RestoreOffer("to restore it under this name", store.newest.source.arguments)
    advice = offers_advice(situation, [offer])
    if (name := store.heartbeat_name(store.newest.lineage)) in (None, own):
        return advice
    # Only under that name does a restore fence the old cluster, and keep its lineage.
    return Advice(
        f"to replace that cluster, set cluster.name to {name!a} on all"
        " nodes and restart e2d; or, ",
        advice,
    )


def offers_advice(situation: Situation, offers: Iterable[RestoreOffer]) -> str | None:
    """
    Advice with a restore command for each suggested backup; None if there are no
    offers.

    Each command declares the unreachable voters gone with ``--gone``.
    """
    unreachable = unaccounted(fences(situation))
    commands = joined(
        "; ",
        (
            offer.advice(restore_command(*offer.arguments, *gone_option(unreachable)))
            for offer in offers
        ),
    )
    if not commands or not unreachable:
        return commands or None
    live_names = {node.name for node in situation.recovery.nodes}
    old_nodes = (
        f"the other machine named {name}" if name in live_names else name
        for name in unreachable
    )
    return Advice(
        f"make sure that {list_names(old_nodes)} will never run again; then, ", commands
    )


def _was_left(situation: Situation) -> Halt | None:
    store = situation.recovery.store
    if store.left_for is None:
        return None
    remedy = store.left_remedy
    if offers := store_advice(situation):
        remedy = Advice(remedy, "; only if that store is lost: ", offers)
    return Halt(
        code=Code.STORE_LEFT,
        reason=f"{store.doubt}; nothing is restored, and no empty cluster is created",
        remedy=remedy,
    )


def _lacks_mount(view: RecoveryView) -> Halt | None:
    if (reason := view.store.unmounted) and _has_newest(view):
        return halt_for_operator(
            view, reason, "mount it, since it may have newer backups"
        )
    return None


def _cannot_set_aside(situation: Situation) -> Halt | None:
    if problem := situation.observation.aside_problem:
        remedy = problem.remedy or retried(problem)
        return halt_for_operator(situation.recovery, problem.text, remedy)
    return None


def _needs_operator(situation: Situation) -> Halt | None:
    view = situation.recovery
    policy = situation.policy
    order = view.order
    if view.store.doubt is not None and not _is_listed_elsewhere(view):
        return halt_for_operator(view, view.store.doubt, _doubt_advice(situation))
    if problem := view.store.name_problem(policy.cluster_name):
        advice = store_advice(situation) or _CHOOSE_SNAPSHOT
        return halt_for_operator(view, problem, advice)
    if order is not None and order.kind is OrderKind.STOP:
        reason = order.problem or f"{order.by} ran `e2d recover --stop`"
        advice = failure_advice(situation, order.cause) or _RECOVER
        return halt_for_operator(view, reason, advice)
    if not policy.restores_snapshots:
        return halt_for_operator(view, "recovery.mode is manual", _RECOVER)
    if _is_too_old(situation):
        reason = (
            "the newest snapshot is older than recovery.maxAge, or its age is unknown"
        )
        return halt_for_operator(view, reason, _RECOVER)
    return None


def _doubt_advice(situation: Situation) -> str:
    """The ways on if e2d cannot tell which backup is the newest, or cannot use it."""
    store = situation.recovery.store
    offers = store_advice(situation)
    advice = offers or _CHOOSE_SNAPSHOT
    offer = store.advice
    if offer and "--unsigned" in offer.arguments and store.clusters:
        advice = Advice(advice, "; for an older, signed one, ", _CHOOSE_SNAPSHOT)
    if ways := store.elsewhere.ways:
        advice = joined("; or, ", (*ways, advice) if offers else ways)
    if store.unlisted or store.has_lost:
        advice = "if the store is still being copied, wait; otherwise, " + advice
    return advice


def _is_listed_elsewhere(view: RecoveryView) -> bool:
    """
    Whether another node reports a backup of the same cluster that is at least as new as
    the one that is missing from this node's listing of the snapshot store.
    """
    unlisted = view.store.unlisted
    if unlisted is None:
        return False
    lineage = unlisted.partition("/")[0]
    names = filter(None, (node.state.newest_backup for node in view.others))
    return any(name.startswith(lineage) and name >= unlisted for name in names)


def _has_newest(view: RecoveryView) -> bool:
    """
    Whether this node's store has the newest backup that any node knows of.

    Only such a node judges whether the backup may be restored.
    """
    own = view.store.newest
    best = _newest_backup(view)
    return own is not None and isinstance(best, Choice) and best.source == own.source


def _is_too_old(situation: Situation) -> bool:
    view = situation.recovery
    max_age = situation.policy.max_backup_age
    now_at = situation.observation.now_at
    return view.store.is_older_than(max_age, now_at) and _has_newest(view)


def _newest_backup(view: RecoveryView) -> Choice | Halt:
    """
    Choose the newest backup that any node reports, and the node that restores it.

    See Note [Who restores]. The names of backups sort from old to new.
    """
    names = {node.state.newest_backup or "" for node in view.nodes} - {""}
    own_format = {name for name in names if "/" in name}
    if not names or len({name.partition("/")[0] for name in own_format}) > 1:
        reason = (
            "the nodes' snapshot stores do not agree on which snapshot is the newest"
        )
        return halt_for_operator(view, reason, _CHOOSE_SNAPSHOT)
    newest = max(own_format or names)
    candidates = [node for node in view.nodes if node.state.newest_backup == newest]
    restorer = min(candidates, key=lambda node: (node.state.failures, node.node_id))
    return Choice(restorer, SnapshotSource(newest))


def describe_source(
    situation: Situation, source: SnapshotSource | SurvivorSource
) -> str:
    """Describe the source of a restore in a phrase, with its age if that is known."""
    if isinstance(source, SurvivorSource):
        return (
            f"cluster {format_id(source.cluster_id)} from the newest surviving log"
            f" (term {source.last_entry.term}, entry {source.last_entry.index})"
        )
    if source.name == GIVEN_FILE:
        return "the snapshot from the restore command"
    newest = situation.recovery.store.newest
    if newest is None or newest.source != source or newest.taken_at is None:
        return source.title
    age = duration_text(
        (situation.observation.now_at - newest.taken_at).total_seconds()
    )
    if source.revision is not None:
        return f"{source.title} (the newest change is {age} old)"
    return f"{source.title} (revision {newest.revision}, {age} old)"
