"""Turns an operator's recovery command into an order, and previews its effects."""

from __future__ import annotations

from collections.abc import Iterator
from hashlib import sha256

from attrs import evolve, frozen

from e2d.advice import Advice, Command, joined, on_nodes
from e2d.advice.problem import printed
from e2d.advice.recovery import KEEP_LATER_WRITES, gone_option, restore_command
from e2d.cluster.backups.behind import is_superseded
from e2d.cluster.diagnosis.cut_off import RECONNECT, serves_elsewhere
from e2d.cluster.diagnosis.twins import has_twin, twin_halt
from e2d.cluster.guards import recovery_forbidden
from e2d.cluster.leases import LONGEST_WAIT, MARGIN_SECONDS, SHORT_SECONDS
from e2d.cluster.membership.requests import RequestRefusal
from e2d.cluster.recovery.cautious import serves_at_once
from e2d.cluster.recovery.choosing import describe_source, store_advice
from e2d.cluster.recovery.documents import MAX_ITEMS
from e2d.cluster.recovery.fencing import (
    describe_fences,
    fences,
    is_assumed,
    unaccounted,
    unproved,
)
from e2d.cluster.recovery.generations import generation_of, may_be_alive
from e2d.cluster.recovery.keeping import (
    keep_beside,
    keep_unreachable,
    kept_generation,
    why_not_kept,
)
from e2d.cluster.recovery.orders import new_order, other_history, unusable_backup
from e2d.cluster.recovery.passwords import unchecked_passwords
from e2d.cluster.recovery.promises import CAN_PROMISE
from e2d.cluster.recovery.two_clusters import other_generation
from e2d.cluster.recovery.voter_lists import describe_lists, describe_size
from e2d.cluster.recovery.watching import seconds_to_watch
from e2d.cluster.situation import Situation
from e2d.cluster.startup import halt_as_copy
from e2d.cluster.trust.plaintext import plaintext_restore
from e2d.cluster.wording import duration_text, list_names
from e2d.model import (
    GIVEN_FILE,
    ClusterID,
    GossipState,
    Lost,
    Missing,
    OrderKind,
    RecoveryOrder,
    RecoveryRecord,
    RestorePhase,
    SnapshotSource,
    StoreState,
    Unreadable,
    format_id,
)
from e2d.model.codes import Code
from e2d.model.store import SHARED_LOG

_ENDS_LOCKS = (
    "Clients lose their locks. If a holder's work must never overlap with the next"
    " holder's, stop that client first."
)
_WAITS_FOR_HOLDERS = (
    f"etcd stays down for up to {LONGEST_WAIT} s more, so that the holders of revoked"
    f" leases give up first: the longest TTL of at most {SHORT_SECONDS} s, plus"
    f" {MARGIN_SECONDS} s. Other clients with shorter leases may give up theirs"
    " meanwhile."
)
_SETS_PASSWORDS = (
    "Because etcd.auth.enable is set, root and e2d's own etcd user get the passwords in"
    " their files, and the role root. Other users keep the passwords of the restored"
    " data."
)


@frozen(kw_only=True)
class RecoveryCommand:
    """
    The arguments of an operator's command to recover or restore the cluster.

    Without ``snapshot``, ``keep`` or ``stop``, e2d picks the data to restore from.

    :param lineage: the lineage of the snapshot; None if it is not known.
    :param keep: the cluster whose data is kept: its id in hexadecimal, or the name of a
        node with that data.
    :param gone: the names of the voters that the operator declares gone.
    :param now: whether to skip waits, as in `RecoveryOrder`. It also declares all
        unreachable voters gone.
    """

    by: str
    snapshot: SnapshotSource | None = None
    lineage: str | None = None
    keep: str | None = None
    stop: bool = False
    gone: tuple[str, ...] = ()
    now: bool = False


@frozen(kw_only=True)
class RecoveryPreview:
    """
    The effects that a recovery command would have, for an operator to confirm.

    :param record: the recovery record that this node saves if the command is accepted.
    :param action: the kind of order, ``serve`` to end a quarantine, or ``choose`` to
        keep a serving cluster.
    :param lines: the text that is shown to the operator.
    :param unnamed: unreachable voters that the command does not name with ``--gone``.
        It is refused if there are any.
    :param replaces: the clusters that a restore would replace.
    :param generation: the generation as which a kept cluster goes on, if the command
        ends a rivalry in the snapshot store.
    """

    record: RecoveryRecord
    action: str
    lines: tuple[str, ...]
    unnamed: tuple[str, ...] = ()
    replaces: tuple[ClusterID, ...] = ()
    generation: int | None = None

    @property
    def premise(self) -> str:
        """
        A fingerprint of the previewed action, which the operator confirms.

        The command is carried out only if the fingerprint is still the same.
        """
        order = self.record.order
        if order is None:
            return self.action
        about = (order.snapshot, order.cluster_id, order.replaces, order.gone)
        return sha256(f"{self.action} {about}".encode()).hexdigest()[:16]

    @property
    def refusal(self) -> str | None:
        """
        Why the command is refused; None if ``--gone`` names all unreachable voters.
        """
        if not self.unnamed:
            return None
        return Advice(
            "some voters are unreachable and may still be running:"
            f" {list_names(self.unnamed)}; start them or, if they are gone for good,"
            " add ",
            Command("", *gone_option(self.unnamed)),
        )


def preview(
    situation: Situation, command: RecoveryCommand
) -> RecoveryPreview | RequestRefusal:
    """Work out what a recovery command would do now, or why it is refused."""
    refusal = _unusable_disk(situation)
    if refusal is not None:
        return refusal
    record = situation.recovery.record
    if command.stop:
        return _preview_stop(situation, command)
    names_nothing = command.snapshot is None and command.keep is None
    if names_nothing and record.phase is RestorePhase.QUARANTINE:
        return _preview_serve(situation, command)
    return _preview_choice(situation, command) or _preview_restore(situation, command)


def _preview_choice(
    situation: Situation, command: RecoveryCommand
) -> RecoveryPreview | RequestRefusal | None:
    """Preview ``--keep`` for a serving cluster with a rival; None in any other case."""
    view = situation.recovery
    generation = kept_generation(situation)
    own = view.local.holds
    rival = other_generation(situation)
    if not (own and rival and generation) or view.held != (own,):
        return None
    if command.keep not in {format_id(own), *(node.name for node in view.holders(own))}:
        return None
    return why_not_kept(situation, rival.cluster_id) or RecoveryPreview(
        record=view.record,
        action="choose",
        generation=generation,
        lines=(
            f"Will be kept: {generation_of(situation, own)}.",
            f"Will be given up, with the writes that only it has: {rival}.",
            f"Clients are not interrupted. Backups continue as generation {generation},"
            " and those of earlier generations stay in the store.",
            "If the other cluster writes to the store again, you have to choose again.",
        ),
    )


def _preview_restore(
    situation: Situation, command: RecoveryCommand
) -> RecoveryPreview | RequestRefusal:
    order = _order(situation, command)
    restores = isinstance(order, RequestRefusal) or order.kind is not OrderKind.KEEP
    refusal = None
    if restores:
        refusal = (
            _serves_elsewhere(situation)
            or _cannot_set_aside(situation)
            or _would_open(situation, command)
        )
    if command.snapshot is not None:
        refusal = refusal or unchecked_passwords(situation)
    refusal = refusal or _temporary_refusal(situation)
    if refusal is not None:
        return refusal
    return (
        order
        if isinstance(order, RequestRefusal)
        else _preview_order(situation, command, order)
    )


def _serves_elsewhere(situation: Situation) -> RequestRefusal | None:
    halt = twin_halt(situation) if has_twin(situation) else halt_as_copy(situation)
    if halt is not None:
        return RequestRefusal(Advice(f"{halt.reason}. What to do: ", halt.remedy))
    serves = serves_elsewhere(situation)
    if serves is None:
        return None
    return RequestRefusal(
        f"{serves}. What to do: {RECONNECT}. To replace that cluster anyway, run the"
        " command on one of those members, or stop them first"
    )


def _would_open(
    situation: Situation, command: RecoveryCommand
) -> RequestRefusal | None:
    newest = situation.recovery.store.newest
    source = command.snapshot or (newest.source if newest else None)
    forbidden = plaintext_restore(situation, source)
    if forbidden is None:
        return None
    remedy = forbidden.remedy or "run the command again in a few seconds"
    return RequestRefusal(Advice(f"{forbidden.reason}. What to do: ", remedy))


def _cannot_set_aside(situation: Situation) -> RequestRefusal | None:
    """Refuse a restore to which a node could not agree."""
    if situation.observation.aside_problem is not None:
        return RequestRefusal(str(situation.observation.aside_problem))
    names = [
        peer.name
        for peer in situation.peers
        if peer.alive and peer.state and peer.state.summary
        if peer.state.summary.has_warning(Code.CANNOT_SET_ASIDE.value)
    ]
    if not names:
        return None
    return RequestRefusal(
        Advice(
            f"etcd's data cannot be set aside on {list_names(names)}: run ",
            Command("e2d status", where=on_nodes(names)),
            " there, and follow its warning E2D-W69",
        )
    )


def _temporary_refusal(situation: Situation) -> RequestRefusal | None:
    forbidden = recovery_forbidden(situation)
    if forbidden is not None:
        return RequestRefusal(
            Advice(f"{forbidden.reason}; ", forbidden.remedy or "try again after that")
        )
    suspects = [
        peer.name
        for peer in situation.peers
        if peer.gossip_state is GossipState.SUSPECT
    ]
    if suspects:
        return RequestRefusal(
            "the gossip ring is still checking whether these nodes are dead:"
            f" {list_names(suspects)}; run the command again in a few seconds"
        )
    return None


def _unusable_disk(situation: Situation) -> RequestRefusal | None:
    observation = situation.observation
    data = situation.observation.data
    if isinstance(data, Missing):
        return RequestRefusal(
            "the data directory is empty, but this host had a member's data before:"
            " mount its disk or, if the data is gone for good, remove"
            f" {data.breadcrumb}"
        )
    if not observation.data_in_place:
        return RequestRefusal(
            Advice(
                "etcd is running, but its data directory is gone: first run ",
                Command("e2d etcdctl snapshot save FILE"),
                " and stop e2d (see `e2d explain E2D-H10`)",
            )
        )
    # With ``recovery.onDamage``, a damaged log counts as lost data, which is usable.
    usable = situation.recovery.local.data in CAN_PROMISE and observation.node_id
    problem = printed(observation.recovery_problem)
    if isinstance(data, Unreadable) and not usable:
        problem = data.reason
    if problem is None and usable:
        return None
    return RequestRefusal(
        problem
        or Advice("the data directory is not ready: see ", Command("e2d status"))
    )


def _preview_stop(
    situation: Situation, command: RecoveryCommand
) -> RecoveryPreview | RequestRefusal:
    view = situation.recovery
    if not view.has_work and any(
        node.has_quorum or node.state.record.phase for node in view.nodes
    ):
        return RequestRefusal(
            Advice(
                "there is no recovery to stop: the cluster is running; see ",
                Command("e2d status"),
            )
        )
    order = new_order(situation, OrderKind.STOP, command.by)
    return RecoveryPreview(
        record=evolve(view.record, order=order),
        action=order.kind.value,
        lines=(
            Advice(
                "Nothing will be restored until you run ",
                Command("e2d recover"),
                " or quorum returns.",
            ),
        ),
    )


def _preview_serve(
    situation: Situation, command: RecoveryCommand
) -> RecoveryPreview | RequestRefusal:
    record = situation.recovery.record
    keys = situation.observation.keys
    cleared = keys and record.committed and keys.restored == record.committed.cluster_id
    if not cleared:
        return RequestRefusal(
            Advice(
                "the restored cluster is still starting on this node: see ",
                Command("e2d status"),
            )
        )
    if not command.now:
        return RequestRefusal(
            Advice(
                "the cluster is restored and waits for a second voter before it accepts"
                " clients: start e2d on a node with an empty data directory, or run ",
                Command("e2d recover --now"),
                " to accept clients with one voter",
            )
        )
    return RecoveryPreview(
        record=evolve(record, phase=RestorePhase.COMPARE),
        action="serve",
        lines=(
            "etcd will accept clients. Until another node joins, their writes are on"
            " one disk only.",
        ),
    )


# -- which order ------------------------------------------------------------------


def _order(
    situation: Situation, command: RecoveryCommand
) -> RecoveryOrder | RequestRefusal:
    view = situation.recovery
    order = evolve(
        new_order(situation, OrderKind.SNAPSHOT, command.by),
        snapshot=command.snapshot,
        lineage=command.lineage,
        replaces=view.held,
        now=command.now,
    )
    if command.snapshot is not None:
        return order
    if command.keep is not None:
        return _order_to_keep(situation, command.keep, order)
    if view.order is not None and view.has_work:
        return _amend(situation, view.order, command)
    if view.held and not is_superseded(situation):
        return _order_from_survivors(situation, order)
    return _order_from_newest_backup(situation, order)


def _amend(
    situation: Situation, order: RecoveryOrder, command: RecoveryCommand
) -> RecoveryOrder | RequestRefusal:
    """
    Apply the options of a new command to an order that is under way.

    The order keeps its source, so the work already done is not lost. The command is
    refused if another node is restoring a snapshot for the order.
    """
    view = situation.recovery
    if order.snapshot is not None and order != view.record.order:
        ordering_node = next(
            node for node in view.nodes if node.state.record.order == order
        )
        return RequestRefusal(
            f"{ordering_node.name} is already restoring a snapshot: run the command"
            " there"
        )
    now = order.now or command.now
    return evolve(order, serial=order.serial + 1, by=command.by, now=now)


def _order_to_keep(
    situation: Situation, name_or_id: str, order: RecoveryOrder
) -> RecoveryOrder | RequestRefusal:
    view = situation.recovery
    named = [
        node
        for node in view.nodes
        if node.holds and name_or_id in (node.name, format_id(node.holds))
    ]
    kept = named[0].holds if named else None
    if kept is None:
        return keep_unreachable(situation, name_or_id, order) or RequestRefusal(
            f"--keep: {name_or_id!a} is not a reachable node with data, or the cluster"
            f" ID of one; {_describe_held(situation)}"
        )
    others = tuple(cluster_id for cluster_id in view.held if cluster_id != kept)
    serves = any(
        node.running if others else node.has_quorum for node in view.holders(kept)
    )
    survivors = evolve(order, kind=OrderKind.SURVIVORS, cluster_id=kept, chosen=True)
    rival = None if others else other_generation(situation)
    if rival is not None:
        return keep_beside(situation, survivors, rival.cluster_id)
    if view.successor(kept) or not serves:
        return survivors
    if not others:
        return RequestRefusal(
            "--keep has nothing to choose between: no reachable node has another"
            " generation of this cluster; for data of an unrelated cluster, see `e2d"
            " explain E2D-H14`"
        )
    return evolve(order, kind=OrderKind.KEEP, cluster_id=kept, replaces=others)


def _order_from_survivors(
    situation: Situation, order: RecoveryOrder
) -> RecoveryOrder | RequestRefusal:
    view = situation.recovery
    if len(view.held) > 1 or view.successor(view.held[0]):
        return RequestRefusal(
            Advice(
                "the cluster has more than one generation;"
                f" {_describe_held(situation)}: choose one with ",
                Command("e2d recover --keep CLUSTER"),
                ", or run ",
                restore_command(),
            )
        )
    serving = list_names(node.name for node in view.nodes if node.has_quorum)
    if serving:
        return RequestRefusal(
            Advice(
                f"there is nothing to recover: the cluster has quorum on {serving}, or"
                " had it seconds ago; to roll it back to a backup, run ",
                restore_command(),
            )
        )
    return evolve(order, kind=OrderKind.SURVIVORS, cluster_id=view.held[0])


def _order_from_newest_backup(
    situation: Situation, order: RecoveryOrder
) -> RecoveryOrder | RequestRefusal:
    view = situation.recovery
    policy = situation.policy
    newest = view.store.newest
    own = "" if newest is None else newest.source.name
    for node in view.others:
        if (node.state.newest_backup or "") > own:
            return RequestRefusal(
                f"{node.name} has a newer snapshot: run the command there"
            )
    problem = view.store.name_problem(policy.cluster_name)
    if newest is not None and problem is None:
        return evolve(order, snapshot=newest.source, lineage=newest.lineage)
    reason = view.store.doubt or view.store.words or "the snapshot store is empty"
    if policy.store is None:
        reason = "snapshot.file is not set"
    elif problem is not None:
        reason = problem
    advice = store_advice(situation) or Advice(
        "name one with ",
        restore_command("VERSION"),
        f" {KEEP_LATER_WRITES}, or give a file in place of VERSION",
    )
    ways = view.store.elsewhere.ways
    if view.store.left_for:
        ways = (view.store.left_remedy,)
    advice = joined("; or ", (*ways, advice))
    return RequestRefusal(
        Advice(
            "no reachable node has data, and e2d cannot choose a snapshot: ",
            reason,
            "; ",
            advice,
        )
    )


def _describe_held(situation: Situation) -> str:
    clusters = "; ".join(
        _cluster(situation, cluster_id) for cluster_id in situation.recovery.held
    )
    return f"the reachable nodes hold {clusters or 'no data'}"


def _cluster(situation: Situation, cluster_id: ClusterID) -> str:
    names = list_names(
        sorted(node.name for node in situation.recovery.holders(cluster_id))
    )
    return f"cluster {format_id(cluster_id)} on {names}"


# -- the preview ------------------------------------------------------------------


def _with_order(situation: Situation, order: RecoveryOrder) -> Situation:
    record = evolve(situation.recovery.record, order=order)
    observation = evolve(situation.observation, recovery_record=record)
    return Situation(observation, situation.policy)


def _preview_order(
    situation: Situation, command: RecoveryCommand, order: RecoveryOrder
) -> RecoveryPreview | RequestRefusal:
    ordered = _with_order(situation, order)
    if order.kind is OrderKind.KEEP:
        lines = tuple(_describe_losses(ordered, order))
        view = ordered.recovery
        ends_rivalry = view.store.rivals and order.cluster_id == view.local.holds
        return RecoveryPreview(
            record=view.record,
            action="keep",
            lines=lines,
            generation=kept_generation(situation) if ends_rivalry else None,
        )
    all_fences = fences(ordered)
    unreachable = set(unproved(all_fences))
    # Before the order, the status may have named voters that only a snapshot lists.
    wrong = sorted(set(command.gone) - unreachable - {*unproved(fences(situation))})
    if wrong and all_fences:
        return RequestRefusal(
            f"--gone: {wrong[0]!a} is not one of the missing voters"
            f" ({describe_fences(all_fences)})"
        )
    gone = unreachable if command.now else unreachable & {*order.gone, *command.gone}
    order = evolve(order, gone=tuple(sorted(gone))[:MAX_ITEMS])
    ordered = _with_order(situation, order)
    unnamed = unaccounted(fences(ordered))
    if not unnamed and (reason := other_history(ordered)):
        return RequestRefusal(reason)
    return RecoveryPreview(
        record=ordered.recovery.record,
        action=order.kind.value,
        lines=(
            *_describe_losses(ordered, order),
            *_backup_warnings(ordered, command, order),
            _ENDS_LOCKS,
            *([] if serves_at_once(situation) else [_WAITS_FOR_HOLDERS]),
            *([_SETS_PASSWORDS] if situation.observation.auth else []),
            *_last_failure(situation, order),
            *_describe_fencing(ordered, order),
            *_other_name(ordered, order),
        ),
        unnamed=unnamed,
        replaces=ordered.recovery.to_replace,
    )


def _describe_losses(situation: Situation, order: RecoveryOrder) -> Iterator[str]:
    view = situation.recovery
    if order.snapshot is not None:
        source = describe_source(situation, order.snapshot)
        yield f"With this command, {view.local.name} will restore {source}."
        yield f"Will be lost: {_later_writes(situation, order.snapshot)}."
        data = situation.observation.data
        if isinstance(data, Lost) and data.aside is not None:
            yield (
                f"The data in {data.aside} is not used, unless you move it back to"
                " member/."
            )
        # A command that brings its own file has judged its keys itself.
        has_keys = order.snapshot.name == GIVEN_FILE and view.store.advice
        if view.store.doubt is not None and not has_keys:
            yield Advice("WARNING: ", view.store.doubt, ".")
    elif order.cluster_id is not None and order.kind is OrderKind.SURVIVORS:
        yield (
            "The member with the newest log is the source for restoring"
            f" {_cluster(situation, order.cluster_id)}."
        )
        yield from _survivors_or_backup(situation, order)
    elif order.cluster_id is not None:
        yield f"Will be kept: {generation_of(situation, order.cluster_id)}."
    yield from _describe_replaced(situation, order)


def _survivors_or_backup(situation: Situation, order: RecoveryOrder) -> Iterator[str]:
    view = situation.recovery
    backup_clause = ""
    stored, backup = view.competing_backup
    if backup is not None:
        source = describe_source(situation, backup)
        backup_clause = " and that the backup lacks"
        yield f"If the backup is newer, it is restored instead: {source}."
        yield "Users, roles and authentication then go back to that snapshot."
    elif stored is not None:
        reason = unusable_backup(view, stored.backup_revision)
        yield Advice("WARNING: nothing is restored if ", reason)
    elif order.chosen and (newest := view.store.newest):
        yield (
            f"The backup (revision {newest.revision}) is not used, even if newer: the"
            " writes that only it has are given up."
        )
    names = list_names(sorted(node.name for node in view.holders(order.cluster_id)))
    yield (
        f"Will be lost: writes that no remaining node ({names}) has"
        f" received{backup_clause}."
    )


def _backup_warnings(
    situation: Situation, command: RecoveryCommand, order: RecoveryOrder
) -> Iterator[str]:
    """
    Yield the warnings about a backup that e2d has chosen for the restore.

    A command that names a snapshot has already printed these warnings itself.
    """
    view = situation.recovery
    newest = view.store.newest
    _stored, competing = view.competing_backup
    used = order.snapshot or competing
    if newest and newest.source == used and not command.snapshot:
        if newest.is_shared:
            yield f"WARNING: {SHARED_LOG}"
        if newest.warning:
            yield newest.warning


def _other_name(situation: Situation, order: RecoveryOrder) -> Iterator[str]:
    """Warn that a restore does not fence the backup's cluster, which was renamed."""
    view = situation.recovery
    name = view.store.heartbeat_name(order.lineage)
    if name not in (None, situation.policy.cluster_name) and not view.held:
        yield (
            f"WARNING: the cluster {name!a} may still be running, and this restore does"
            " not stop it. The new cluster is a separate one, and needs its own"
            f" snapshot.file. To replace {name!a} instead, first set cluster.name to"
            " that name on all nodes, and restart e2d."
        )


def _last_failure(situation: Situation, order: RecoveryOrder) -> Iterator[str]:
    """
    Yield a warning of the last failed restore, if the newest backup is to be restored.

    Damage inside a stored object shows only when the object is read.
    """
    view = situation.recovery
    failures = (
        Advice(f"{node.name} failed: ", node.state.problem)
        for node in view.nodes
        if node.state.problem
    )
    problem = next(failures, None) or (view.order and view.order.problem)
    if problem and view.store.newest and view.store.newest.source == order.snapshot:
        yield Advice("WARNING: in the last attempt, ", problem, ".")


def _later_writes(situation: Situation, source: SnapshotSource) -> str:
    view = situation.recovery
    known = max(view.highest_revision, view.own_revision or 0)
    newest = view.store.newest
    is_newest = newest is not None and newest.source == source
    if is_newest and not view.held and known == source.revision:
        return (
            "only writes that had not reached the change log; none after revision"
            f" {known} is known"
        )
    after = "that snapshot"
    if source.revision is not None:
        after = f"revision {source.revision}"
    elif source.name == GIVEN_FILE:  # the command may have replayed the log into it
        after = "the restored revision"
    revision_clause = f"; the highest revision known is {known}" if known else ""
    elsewhere = view.store.elsewhere
    if elsewhere.places or elsewhere.failure:
        places = " or ".join(elsewhere.places) or "backups that cannot be checked"
        revision_clause = f", including any in {places}"
        if known:
            revision_clause += f"; the store and the nodes know of revision {known}"
    if known and view.held and not situation.observation.quorum:
        revision_clause += ", and the members' data may have later ones"
    return f"every write after {after}{revision_clause}"


def _describe_replaced(situation: Situation, order: RecoveryOrder) -> Iterator[str]:
    view = situation.recovery
    is_far = order.kind is OrderKind.KEEP and order.cluster_id not in view.held
    replaced = list(order.replaces)
    if order.kind is OrderKind.SURVIVORS and (new := view.successor(order.cluster_id)):
        replaced.append(new.cluster_id)  # its nodes may be in another gossip ring
    for old_id in dict.fromkeys(replaced):
        lost = (
            "" if old_id == order.cluster_id else ", with the writes that only it has"
        )
        if old_id == order.cluster_id and order.chosen:
            yield f"Will be kept as the next generation: {_cluster(situation, old_id)}."
        elif old_id not in view.held:
            yield f"Will be given up{lost}: {generation_of(situation, old_id)}."
        elif is_far:
            yield f"Will be stopped for good{lost}: {generation_of(situation, old_id)}."
        elif lost and order.cluster_id:
            # The store may still list a voter that has joined the other cluster.
            names = tuple(sorted(node.name for node in view.holders(old_id)))
            held = evolve(generation_of(situation, old_id), names=names)
            yield f"Will be stopped and set aside{lost}: {held}."
        else:
            yield f"Will be stopped and set aside{lost}: {_cluster(situation, old_id)}."
    if order.cluster_id in view.far_rivals:
        clone = other_generation(situation) or "its clone"
        yield f"Will be given up, with the writes that only it has: {clone}."


def _describe_fencing(situation: Situation, order: RecoveryOrder) -> Iterator[str]:
    view = situation.recovery
    all_fences = fences(situation)
    yield from describe_size(situation)
    yield f"The voters to be replaced: {describe_fences(all_fences)}."
    yield from describe_lists(situation)
    if is_assumed(all_fences):
        yield (
            f"{list_names(unproved(all_fences)) or 'These voters'} must not be running"
            " anywhere, or there will be two clusters. Replaced members stop once they"
            " reach the new nodes, or find this restore in the snapshot store and can"
            " verify its signature."
        )
    if situation.policy.store is not None and view.store.state is StoreState.UNCLEAR:
        yield (
            "Cannot check in the snapshot store whether the cluster to be replaced is"
            f" still serving: {view.store.words}."
        )
    elif seconds := round(seconds_to_watch(situation, all_fences) or 0):
        lives = "Some voters may still be running, so even with --now, "
        yield (
            f"{lives if order.now else ''}e2d first watches the snapshot store for"
            f" {duration_text(seconds)}, to see whether the cluster to be replaced"
            " still writes to it."
        )
        if (
            seconds_to_watch(
                _with_order(situation, evolve(order, now=True)), all_fences
            )
            == 0
        ):
            yield "If you are sure that it has stopped, add `--now` to skip this wait."
    elif seconds_to_watch(_with_order(situation, evolve(order, now=False)), all_fences):
        yield may_be_alive(situation)
