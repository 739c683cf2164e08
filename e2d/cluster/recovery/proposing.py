"""
Plans the restorer's steps: see docs/internals/recovery-protocol.rst.

The node builds the new data beside the data directory, and waits until the old cluster
is fenced. Then it proposes the restore, gathers promises, creates the claim, reads the
store once more, and commits.

Each turn works out the proposal again. If the result differs from the recorded
proposal, because an old node is back or e2d was killed, the recorded one is withdrawn.
After the commit there is no way back: `e2d.cluster.recovery.quarantine` continues from
there.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import timedelta
from math import inf

from attrs import evolve

from e2d.advice import Advice, Command, on_nodes
from e2d.advice.recovery import KEEP_LATER_WRITES, gone_option, restore_command
from e2d.cluster.conditions import PromisesAwaited, QuorumUnheard, SeemsLost
from e2d.cluster.damage import damage_restore, salvage_first
from e2d.cluster.diagnosis.quorum import REPORTED_AFTER, seconds_without_quorum
from e2d.cluster.instances import InstanceView
from e2d.cluster.jobs import job_for, start_when_due
from e2d.cluster.quota import why_too_large
from e2d.cluster.recovery.choosing import (
    Choice,
    choose,
    describe_source,
    failure_advice,
    halt_alone,
    halt_for_operator,
)
from e2d.cluster.recovery.countdown import STORE_PATIENCE, countdown
from e2d.cluster.recovery.documents import MAX_ITEMS
from e2d.cluster.recovery.fencing import (
    PROVED,
    Fence,
    describe_fences,
    expected_fences,
    fences,
    is_assumed,
    may_return,
    member_ids,
    unaccounted,
    unproved,
)
from e2d.cluster.recovery.orders import (
    ORDER_LIFETIME,
    give_up,
    prefer_backup,
    stop_for_patroni,
    with_backup_advice,
    with_keep_advice,
)
from e2d.cluster.recovery.promises import (
    CAN_PROMISE,
    may_promise,
    record_promise,
    with_commit,
    with_withdrawal,
)
from e2d.cluster.recovery.quarantine import with_remaining_wait
from e2d.cluster.recovery.steps import DiscardRestore, RecordRecovery
from e2d.cluster.recovery.watching import HURRIED_INTERVALS, seconds_to_watch
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt, Step, Wait
from e2d.cluster.wording import list_names
from e2d.model import (
    InitialMember,
    JobKind,
    RecoveryOrder,
    RestoreClaim,
    RestoredData,
    RestorePhase,
    RestoreProposal,
    RestoreRequest,
    StoredCluster,
    StoreState,
)
from e2d.model.codes import Code
from e2d.model.recovery import FailureCause, RestoreFailure

CLAIM_SECONDS = 8.0
"""
The seconds between a restore's claim and its commit.

The wait applies if old voters may be switched on. By its end, a voter that came back
just before the claim has read it, or its cluster has written a heartbeat.
"""

PROMISE_SECONDS = 45.0
"""
The seconds within which all nodes must agree to a requested restore.

The nodes that have agreed are stopped meanwhile. Stopping etcd may take 24 s.
"""

_NEW_ORDER_GRACE = timedelta(minutes=2)
"""
The time that this node's discovery gets to confirm that the old voters are gone, after
another node has ordered an automatic restore.
"""


def restore(situation: Situation) -> Step | None:
    """
    Return the next step of a restore, which may be a wait; None if none is needed.
    """
    view = situation.recovery
    choice = choose(situation)
    own = view.local.proposal
    wanted = (
        _wanted_proposal(situation, choice) if isinstance(choice, Choice) else choice
    )
    if isinstance(choice, Choice) and isinstance(wanted, Wait):
        wanted = _with_last_failure(situation, choice, wanted)
    if own is not None and wanted != own:
        reason = (
            wanted.reason
            if isinstance(wanted, Wait | Halt)
            else "the nodes or the data to restore have changed"
        )
        what = Advice(
            f"cancelling the proposed restore (generation {own.generation}): ", reason
        )
        return RecordRecovery(
            record=with_withdrawal(view.record, own), before=view.record, what=what
        )
    if own is not None:
        return _await_promises(situation, own) or _claim_and_commit(situation, own)
    if isinstance(wanted, RestoreProposal):
        return record_promise(view, wanted, _announce(situation, wanted))
    return _withdraw_claim(situation) or _discard(situation, choice) or wanted


def _wanted_proposal(situation: Situation, choice: Choice) -> RestoreProposal | Step:
    """
    The restore that this node would propose now, or the step that must come first.
    """
    view = situation.recovery
    all_fences = fences(situation)
    seconds = seconds_to_watch(situation, all_fences)
    if seconds is None:
        waits = _instances_awaited(situation, all_fences)
        if waits is None:
            return _listening(situation) or _voters_missing(situation, all_fences)
    elif missing := _nodes_missing(situation) or _store_missing(situation):
        return missing
    else:
        waits = countdown(situation, choice, all_fences, seconds)
        waits = waits or _wait_for_gossip(situation, all_fences)
    if choice.restorer is not view.local:
        other = _another_restores(situation, choice)
        return other if isinstance(other, Halt) else waits or other
    if waits and not view.has_work and any(map(_still_writes, view.stored)):
        return waits  # each new backup would be fetched, for nothing
    data = salvage_first(situation) or _prepare(situation, choice)
    if not isinstance(data, RestoredData):
        return (waits or data) if isinstance(data, Wait) else data
    return (
        waits
        or stop_for_patroni(situation, data)
        or _proposal(situation, choice, data, all_fences)
    )


def _still_writes(stored: StoredCluster) -> bool:
    is_late = stored.interval and stored.still_for > HURRIED_INTERVALS * stored.interval
    return stored.moved and not is_late


# -- what it waits for ------------------------------------------------------------


def _listening(situation: Situation) -> Wait | None:
    """
    Return a step that delays a restore if nodes with data may still appear in the
    gossip ring.
    """
    observation = situation.observation
    policy = situation.policy
    if situation.has_listened or not policy.discovery_keys:
        return None
    return Wait(
        code=Code.LISTENING,
        reason=f"listening on the gossip ring for {policy.listen_patience:.0f} s before"
        " anything is restored;"
        f" {observation.ring_problem or 'other nodes may still have the data'}",
    )


def _wait_for_gossip(situation: Situation, all_fences: Sequence[Fence]) -> Wait | None:
    observation = situation.observation
    all_here = not unproved(all_fences)
    if all_here and observation.gossip is not None and not observation.unreached_seeds:
        return None
    return _listening(situation)


def _discovery_patience(situation: Situation, all_fences: Sequence[Fence]) -> float:
    """The seconds that discovery gets to confirm that the old voters are gone."""
    view = situation.recovery
    instances = situation.observation.instances
    if view.order is not None and view.has_work and view.order.by is None:
        # The node that gave the order knows more, or is about to drop it.
        age = ORDER_LIFETIME - (view.order.until_at - situation.observation.now_at)
        return inf if age < _NEW_ORDER_GRACE else situation.policy.quorum_patience
    if view.has_work:
        return 0.0
    if _listening(situation) and not (instances.gone or instances.forgotten):
        return 0.0  # most new nodes are about to hear a healthy cluster
    if seconds_to_watch(situation, expected_fences(all_fences)) is not None:
        return situation.policy.quorum_patience
    if instances.own_id and instances.unreachable:
        return situation.policy.listen_patience  # the listing may be out of date
    return 0.0


def _instances_awaited(
    situation: Situation, all_fences: Sequence[Fence]
) -> Wait | None:
    """
    Delay a restore while discovery may still confirm that the old voters are gone; None
    once that has taken too long.
    """
    instances = situation.observation.instances
    patience = _discovery_patience(situation, all_fences)
    lasted = situation.observation.lasted
    # Without a store, only the second condition is timed.
    if (lasted(QuorumUnheard()) or lasted(SeemsLost()) or 0.0) >= patience:
        return None
    reason = (
        "the restore waits for discovery to confirm that the cluster to be replaced is"
        f" gone ({describe_fences(all_fences)})"
    )
    if unreachable := list_names(instances.unreachable):
        reason += f"; these instances have neither ended nor joined: {unreachable}"
    return Wait(code=Code.INSTANCES_AWAITED, reason=reason)


def _why_not_gone(view: InstanceView) -> str:
    """
    Explain why cloud instances that discovery does not list do not count as gone.

    :return: an empty string if there are no such instances.
    """
    if not view.unlisted:
        return ""
    own_scope = view.scopes.get(view.own_id or "")
    recorded = {view.scopes[name] for name in view.unlisted if name in view.scopes}
    reason = "it may be looking in another account, region or network"
    if own_scope and recorded - {own_scope}:
        reason = (
            f"it looks in {own_scope}, not in"
            f" {list_names(sorted(recorded - {own_scope}))}"
        )
    elif own_scope and not recorded:
        reason = "no account and region were recorded (e2d 1.1 does not record them)"
    elif recorded:
        reason = "it does not find this node's own instance either"
    names = list_names(sorted(view.unlisted))
    return f"discovery does not know {names}, which proves nothing because {reason}"


def _voters_missing(situation: Situation, all_fences: Sequence[Fence]) -> Wait | Halt:
    """Halt for an operator, unless the cluster's last nodes may still be booting."""
    may_boot = not situation.recovery.has_work and all(
        fence.has_majority(PROVED) for fence in all_fences
    )
    return (may_boot and _nodes_missing(situation)) or _not_fenced(
        situation, all_fences
    )


def _not_fenced(situation: Situation, all_fences: Sequence[Fence]) -> Halt:
    reason = (
        "the cluster to be replaced may still be serving"
        f" ({describe_fences(all_fences)})"
    )
    instances = situation.observation.instances
    if instances.gone and instances.unreachable:
        reason += f", and its disks may be on {list_names(instances.unreachable)}"
    if clause := _why_not_gone(instances):
        reason += f"; {clause}"
    recover = Command("e2d recover", *gone_option(unaccounted(all_fences)))
    if situation.recovery.has_work:
        return Halt(
            code=Code.RESTORE_FAILED,
            reason=f"the recovery cannot continue: {reason}",
            remedy=Advice(
                "start the unreachable nodes or, if they are gone for good, run ",
                recover,
                "; to cancel the recovery, run ",
                Command("e2d recover --stop"),
            ),
        )
    if situation.policy.is_standalone:
        return halt_alone(situation.recovery, unaccounted(all_fences), recover)
    return halt_for_operator(
        situation.recovery,
        reason,
        Advice(
            "start the old nodes, or empty nodes at their addresses (a node that waits"
            " for its disk counts as unreachable: see `e2d explain E2D-W06`); if they"
            " are gone for good, run ",
            recover,
        ),
    )


def _nodes_missing(situation: Situation) -> Wait | None:
    """
    Return a wait if too few nodes are ready for a restore.

    An automatic restore needs as many nodes as a bootstrap.
    """
    view = situation.recovery
    size = situation.policy.required_size
    unknown = list_names(node.name for node in view.nodes if node.data is None)
    if unknown:
        reason = (
            "the restore waits for these nodes to report what is on their disks:"
            f" {unknown}"
        )
        return Wait(code=Code.LISTENING, reason=reason)
    if view.has_work or len(view.nodes) >= size:
        return None
    return _listening(situation) or Wait(
        code=Code.RESTORE_DUE,
        reason=f"waiting for {size} empty nodes before a snapshot is restored;"
        f" reachable so far: {list_names(node.name for node in view.nodes)}",
        remedy=Advice(
            "start e2d on the other nodes or, if they are gone for good, run ",
            Command("e2d recover", *gone_option(unaccounted(fences(situation)))),
            " to restore without them",
        ),
        lacks_nodes=True,
    )


def _store_missing(situation: Situation) -> Wait | None:
    view = situation.recovery
    if situation.policy.store is None or view.store.state is not StoreState.UNCLEAR:
        return None
    if view.order is not None and view.order.now:
        return None
    problem = view.store.finding
    return Wait(
        code=Code.RESTORE_DUE,
        reason="the restore waits because e2d cannot check in the snapshot store that"
        " the cluster to be replaced has stopped: " + problem.text,
        remedy=Advice(
            problem.remedy or "fix the access to the snapshot store",
            ", or run ",
            Command("e2d recover --now"),
            " to skip this check",
        ),
    )


def _another_restores(situation: Situation, choice: Choice) -> Wait | Halt:
    name = choice.restorer.name
    problem = choice.restorer.state.problem
    if problem is not None and not situation.recovery.has_work:
        return _failed(situation, name, problem, choice.restorer.state.cause)
    source = describe_source(situation, choice.source)
    return Wait(
        code=Code.RESTORING,
        reason=Advice(
            f"waiting for {name} to restore {source}: see ",
            Command("e2d status", where=name),
            " there",
        ),
    )


def _with_last_failure(situation: Situation, choice: Choice, wait: Wait) -> Wait:
    """
    Add the restorer's last failure to a wait's reason, or else that of another node.

    The nodes take turns, so the restorer's first attempt may be a retry, too.
    """
    for node in (choice.restorer, *situation.recovery.nodes):
        if problem := node.state.last_problem or node.state.problem:
            earlier = f"; an earlier attempt failed on {node.name}: "
            return evolve(wait, reason=Advice(wait.reason, earlier, problem))
    return wait


def _failed(situation: Situation, name: str, problem: str, cause: FailureCause) -> Halt:
    other = (
        "run the command above"
        if cause.lacks_key
        else Advice(
            "choose an older snapshot from ",
            Command("e2d snapshot list"),
            " and run ",
            restore_command("VERSION"),
            f" {KEEP_LATER_WRITES}",
        )
    )
    return Halt(
        code=Code.RESTORE_FAILED,
        reason=Advice(f"{name} could not restore the cluster: ", problem),
        remedy=failure_advice(situation, cause)
        or Advice("fix the cause, and e2d retries; or ", other),
    )


# -- the data ---------------------------------------------------------------------


def _prepare(situation: Situation, choice: Choice) -> RestoredData | Step:
    observation = situation.observation
    view = situation.recovery
    order = view.order if view.has_work else None
    request = RestoreRequest(
        source=choice.source,
        name=view.local.name,
        peer_url=view.local.peer_url,
        generation=view.next_generation,
        order_id=None if order is None else order.order_id,
        above_revision=view.highest_revision,
        above_index=max((cluster.raft_index for cluster in view.stored), default=0),
        old_serves=_old_serves(situation),
    )
    job = job_for(observation, request)
    data = job.result if job and isinstance(job.result, RestoredData) else None
    problem = None if job is None else job.problem
    # A backup moves on while its cluster serves, so it is not fetched again meanwhile.
    moves = order and order.snapshot and seconds_to_watch(situation, fences(situation))
    if data and not moves and (step := prefer_backup(situation, data.revision)):
        return step
    # etcd may miss one question while the data is synced.
    served = job and isinstance(job.request, RestoreRequest) and job.request.old_serves
    if data is not None and (request.old_serves or served):
        problem = problem or data.too_large or _too_large_elsewhere(situation, data)
    if problem is not None and order is not None:
        failure = job.failure if job and job.failure else RestoreFailure(problem)
        return _order_failed(situation, order, failure, problem)
    if problem is not None:
        halt = _failed(situation, view.local.name, problem, view.local.state.cause)
        return start_when_due(observation, request) or halt
    reason = f"this node is restoring {describe_source(situation, choice.source)}"
    return (
        data
        or start_when_due(observation, request)
        or Wait(code=Code.RESTORING, reason=reason)
    )


def _order_failed(
    situation: Situation, order: RecoveryOrder, failure: RestoreFailure, problem: str
) -> Step:
    view = situation.recovery
    prefix = f"{view.local.name} failed"
    reason: str = Advice(f"{prefix}: ", problem)
    if order.cluster_id and order.snapshot:
        reason = with_keep_advice(
            view, Advice(f"{prefix}: ", failure.reason), *failure.offers
        )
    elif order.cluster_id:
        reason = with_backup_advice(view, reason)
    return give_up(situation, order, reason, failure.cause)


def _too_large_elsewhere(situation: Situation, data: RestoredData) -> str | None:
    """
    The reason why the restored data exceeds another node's quota, if it does.

    A member that joins with too small a quota stops the writes of all.
    """
    for node in situation.recovery.others:
        quota_bytes = node.state.quota_bytes
        reason = quota_bytes and why_too_large(data.database_bytes, quota_bytes)
        if reason:
            return f"on {node.name}, {reason}"
    return None


def _old_serves(situation: Situation) -> bool:
    """
    Whether the cluster that a restore replaces is still serving clients.

    An election is no interruption. See "A trial start comes first" in
    docs/internals/safety.rst.
    """
    observation = situation.observation
    view = situation.recovery
    lately = seconds_without_quorum(observation) < REPORTED_AFTER
    serves_here = view.local.running and lately
    return serves_here or any(node.has_quorum for node in view.nodes)


def _discard(situation: Situation, choice: Choice | Wait | Halt | None) -> Step | None:
    """
    Return the step that deletes the working files of a restore, if they are unused.
    """
    observation = situation.observation
    view = situation.recovery
    job = observation.jobs.get(JobKind.RESTORE)
    chosen = isinstance(choice, Choice) and choice.restorer is view.local
    # A store that fails for a moment must not end a long download.
    may_need = situation.policy.restores_damaged and not view.local.running
    undecided = (may_need or not view.held) and view.store.state is StoreState.UNCLEAR
    if (
        chosen
        or (undecided and job)
        or (view.has_work and view.order == view.record.order)
    ):
        return None
    if job is None or not isinstance(job.request, RestoreRequest):
        left = observation.restore_files and not (job and job.result)
        return start_when_due(observation, DiscardRestore()) if left else None
    if job.problem is not None and isinstance(choice, Choice):
        return None  # its failures decide which node is next
    return start_when_due(observation, DiscardRestore())


# -- the agreement ----------------------------------------------------------------


def _proposal(
    situation: Situation,
    choice: Choice,
    data: RestoredData,
    all_fences: Sequence[Fence],
) -> RestoreProposal | Wait:
    view = situation.recovery
    own = situation.recovery.local.proposal
    by_hand = view.has_work and view.order is not None and view.order.by is not None
    proposal = RestoreProposal(
        proposal_id=own.proposal_id if own else situation.observation.fresh_id or "",
        lineage=view.lineage,
        generation=view.next_generation,
        cluster_id=data.cluster_id,
        size=view.target_size,
        nodes=tuple(
            InitialMember(node_id=node.node_id, name=node.name, peer_url=node.peer_url)
            for node in view.nodes
            if node.data in CAN_PROMISE
        )[:MAX_ITEMS],
        replaces=view.to_replace,
        source=choice.source,
        first_revision=data.first_revision,
        as_of=data.as_of,
        was_encrypted=data.was_encrypted,
        wait_seconds=data.wait_seconds,
        long_locks=tuple(evolve(lock, key=None) for lock in data.long_locks),
        damage=damage_restore(situation),
        ordered=view.has_work,
        assumed=is_assumed(all_fences) or bool(view.far_rivals),
        known_voters=None if by_hand else member_ids(all_fences)[:MAX_ITEMS],
        instances=tuple(situation.observation.instances.by_node.items()),
        scopes=tuple(situation.observation.instances.scopes.items()),
    )
    unwilling = [
        node.name
        for node in view.others
        if proposal.names(node.node_id) and not node.state.willing
    ]
    if own is None and proposal.ordered and unwilling:
        return Wait(
            code=Code.RESTORING,
            reason="waiting for these nodes to accept the restore request:"
            f" {list_names(unwilling)}; if this lasts, update or stop e2d there",
        )
    rivals = list_names(node.name for node in view.others if node.proposal)
    if own is None and (rivals or not may_promise(situation, proposal)):
        busy_nodes = rivals or "this node"
        reason = (
            f"the restore waits because {busy_nodes} is still taking part in another"
            " restore or in a bootstrap"
        )
        return Wait(code=Code.RESTORING, reason=reason)
    return proposal


def _announce(situation: Situation, proposal: RestoreProposal) -> str:
    newest = situation.recovery.store.newest
    warning = newest.warning if newest and newest.source == proposal.source else None
    message = (
        f"proposing to restore {describe_source(situation, proposal.source)} as"
        f" generation {proposal.generation}; voters to be replaced:"
        f" {describe_fences(fences(situation))}"
    )
    if proposal.damage:
        message = f"the data is damaged and recovery.onDamage is restore: {message}"
    return f"{message}. {warning}" if warning else message


def _await_promises(situation: Situation, proposal: RestoreProposal) -> Step | None:
    missing = [
        node.name
        for node in situation.recovery.others
        if proposal.names(node.node_id) and proposal not in node.state.record.promises
    ]
    if not missing:
        return None
    order = situation.recovery.order if proposal.ordered else None
    waited = situation.observation.lasted(PromisesAwaited(proposal.proposal_id)) or 0.0
    if order is not None and waited >= PROMISE_SECONDS:
        reason = Advice(
            f"{list_names(missing)} did not agree to the restore in time: run ",
            Command("e2d why", where=on_nodes(missing)),
            " there",
        )
        return give_up(situation, order, reason)
    return Wait(
        code=Code.RESTORING,
        reason="this node has proposed a restore and waits for these nodes to agree:"
        f" {list_names(missing)}",
    )


def _claim_and_commit(situation: Situation, proposal: RestoreProposal) -> Step:
    record = situation.recovery.record
    claiming = None if situation.policy.store is None else _claim(situation, proposal)
    committed = with_remaining_wait(situation, proposal)
    return claiming or RecordRecovery(
        record=evolve(with_commit(record, committed), phase=RestorePhase.INSTALL),
        before=record,
        what=f"committing the restore as generation {proposal.generation}: all nodes"
        " have agreed",
    )


def _claim(situation: Situation, proposal: RestoreProposal) -> Step | None:
    """
    Return the next step in creating a proposed restore's claim.

    :return: None when the restore may proceed: the claim is written, and the store has
        been read again. With ``--now``, it may proceed as soon as the write has
        succeeded, met an error or taken too long.
    """
    observation = situation.observation
    view = situation.recovery
    claim = RestoreClaim.of(proposal)
    job = job_for(observation, claim)
    hurried = view.order and view.order.now
    reason = (
        f"this node is recording its restore (generation {proposal.generation}) in the"
        " snapshot store"
    )
    if job is not None and job.result is True:
        seconds = CLAIM_SECONDS if proposal.assumed and may_return(situation) else 0.0
        if hurried or view.store.asked_at >= job.since + seconds:
            return None
    elif job is not None and job.result is False:
        reason += ", but another node has recorded that generation first"
    elif job is not None:
        if hurried and (job.problem or observation.now - job.since >= STORE_PATIENCE):
            return None
        if problem := job.problem or job.last_problem:
            reason += Advice(
                ", which failed (e2d retries; ",
                Command("e2d recover --now"),
                " skips this step): ",
                problem,
            )
    return start_when_due(observation, claim) or Wait(
        code=Code.RESTORING, reason=reason
    )


def _withdraw_claim(situation: Situation) -> Step | None:
    """
    Mark the claim of a cancelled restore as withdrawn, if that is due.

    Until then, the claim keeps the old members stopped.
    """
    view = situation.recovery
    job = situation.observation.jobs.get(JobKind.CLAIM)
    written = job.request if job is not None and job.result is True else None
    claims = list(view.store.claims)
    if isinstance(written, RestoreClaim):
        claims.insert(0, written)
    for claim in claims:
        known = claim.proposal and claim.proposal.proposal_id in view.record.withdrawn
        if known and not claim.withdrawn:
            return start_when_due(situation.observation, evolve(claim, withdrawn=True))
    return None


def claim_late(situation: Situation) -> Step | None:
    """
    Create the claim of a finished restore, if ``--now`` skipped it.

    Members of the old cluster stop when they see it.
    """
    observation = situation.observation
    view = situation.recovery
    committed = view.record.committed
    if committed is None or not (committed.assumed and committed.replaces):
        return None
    stored = (
        other.generation
        for other in view.store.claims
        if other.lineage == committed.lineage
    )
    claim = RestoreClaim.of(committed)
    job = observation.jobs.get(JobKind.CLAIM)
    if (
        view.local.holds != committed.cluster_id
        or view.store.state is not StoreState.HOLDS
        or max(stored, default=0) >= committed.generation
        or (job is not None and job.request != claim)
    ):
        return None
    return start_when_due(observation, claim)
