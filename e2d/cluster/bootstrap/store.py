"""
Checks whether the contents of the snapshot store allow a new, empty cluster.

Note [The claim of a founding]

Groups of nodes that cannot reach each other can each agree on a bootstrap. If they
share a store, only one proposer can create the claim there, and only that proposer
commits. The claim is kept, so a store that is wrongly listed as empty still prevents a
second bootstrap.

Note [The permit]

A store whose mount is missing, or whose objects were deleted, looks like a new one. So
with ``recovery.requireSnapshot``, an empty store also needs an object by which an
operator has said that it is new. Only its listed size is looked at, since another user
may have written it. The cluster deletes it with its first heartbeat, or empties it
where deleting is forbidden, so that it cannot outlast the backups.
"""

from __future__ import annotations

from e2d.advice import Advice, Command, joined
from e2d.advice.problem import Problem, retried
from e2d.advice.recovery import restore_command
from e2d.cluster.jobs import job_for, start_when_due
from e2d.cluster.peers import bootstrap_records
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt, Step, Wait
from e2d.cluster.wording import list_names
from e2d.model import BootstrapProposal, FoundingClaim, StoreAnswer, StoreState
from e2d.model.codes import Code


def snapshots_forbid(situation: Situation) -> Halt | Wait | None:
    """
    Forbid a new, empty cluster if backups exist, may exist, or are required.

    An empty cluster beside existing snapshots is how backups get lost.
    """
    view = situation.recovery
    if any(node.state.record.phase for node in view.others):
        reason = "waiting to be invited to join: the cluster has just been restored"
        return Wait(code=Code.NOT_INVITED, reason=reason)
    if (halt := store_emptied(view.store, "no empty cluster is created")) is not None:
        reason = "listening for a node that still has data: " + halt.reason
        waiting = Wait(code=Code.LISTENING, reason=reason, remedy=halt.remedy)
        return waiting if _has_just_joined(situation) else halt
    forbids = None if situation.policy.store is None else _store_forbids(situation)
    return forbids or _backups_remembered(situation) or _lacks_permit(situation)


def _lacks_permit(situation: Situation) -> Halt | None:
    """Halt if an empty store may be the wrong one. See Note [The permit]."""
    if not situation.policy.require_snapshot or situation.recovery.store.has_permit:
        return None
    return Halt(
        code=Code.SNAPSHOT_REQUIRED,
        reason="the snapshot store is empty, this node has no data and"
        " recovery.requireSnapshot is set, so no empty cluster is created",
        remedy=Advice(
            "check that snapshot.file is correct and mounted, or restore a snapshot (",
            restore_command("FILE"),
            "); only for a new cluster, run ",
            Command("e2d recover --new-cluster"),
        ),
    )


def store_emptied(store: StoreAnswer, consequence: str) -> Halt | None:
    """
    Halt if the store is empty, but its old object versions or ``snapshot.copy`` have
    backups.

    :param consequence: what e2d therefore does not do, for the message.
    """
    is_empty = store.state is StoreState.EMPTY and not store.unmounted
    if not is_empty or not store.elsewhere.places:
        return None
    return Halt(
        code=Code.STORE_EMPTIED,
        reason="the snapshot store is empty, but there are backups in"
        f" {' and in '.join(store.elsewhere.places)}, so {consequence}",
        remedy=joined("; or, ", store.elsewhere.ways)
        + "; to go on without the old data instead, point snapshot.file and any"
        " snapshot.copy.file to new locations, and restart e2d",
    )


def _backups_remembered(situation: Situation) -> Halt | None:
    """Halt if a node knows of backups or a restore that this node's store lacks."""
    names = [
        node.name
        for node in situation.recovery.nodes
        if node.state.has_backups
        or node.state.record.promises
        or node.state.record.committed
    ]
    if not names:
        return None
    return Halt(
        code=Code.STORE_HOLDS,
        reason="no empty cluster is created, because this cluster had snapshots or a"
        f" restore, according to {list_names(names)}",
        remedy="check that snapshot.file is correct and mounted; to create a new,"
        " empty cluster instead, move the data directories of those nodes away",
    )


def _store_forbids(situation: Situation) -> Halt | Wait | None:
    answer = situation.observation.store
    if answer is not None and answer.state is StoreState.EMPTY:
        if (problem := answer.error) is None:
            return _claimed_by_another(situation)
        return _unclear(
            "the snapshot store is empty, but e2d cannot check whether it has lost"
            " backups",
            problem,
        )
    if answer is None or _has_just_joined(situation):
        finding = answer.finding if answer else Problem("it has not answered yet")
        return Wait(
            code=Code.LISTENING,
            reason="waiting to check the snapshot store (snapshot.file) for backups"
            f" before creating a new cluster: {finding.text}",
            remedy=finding.remedy,
        )
    if answer.state is StoreState.HOLDS:
        return Halt(
            code=Code.STORE_HOLDS,
            reason=f"{answer.words}, so no empty cluster is created",
            remedy="to restore the backup, see `e2d explain E2D-H23`; to create a new,"
            " empty cluster instead, point snapshot.file to an empty location and"
            " restart e2d",
        )
    unchecked = "cannot check the snapshot store (snapshot.file) for backups"
    return _unclear(unchecked, answer.finding)


def _unclear(unchecked: str, error: Problem) -> Halt:
    """The halt for a store's error, with that error's remedy."""
    reason = f"{unchecked}, so no new cluster is created: " + error.text
    return Halt(code=Code.STORE_UNCLEAR, reason=reason, remedy=retried(error))


def _has_just_joined(situation: Situation) -> bool:
    """
    Whether this node began to gossip so recently that it may not yet have heard from
    peers that hold etcd data. False if no discovery of peers is configured.
    """
    joined = situation.observation.listening_since is not None
    has_discovery = bool(situation.policy.discovery_keys)
    return joined and has_discovery and not situation.has_listened


def _claimed_by_another(situation: Situation) -> Halt | None:
    """Halt if unknown nodes have already claimed the store for their bootstrap."""
    own = situation.observation.bootstrap_record
    known: set[str] = set()
    for record in filter(None, (own, *bootstrap_records(situation.peers).values())):
        # A proposal is a rival while a node is bound to it, and has ended after that.
        known.update(record.withdrawn)
        known.update(() if record.proposal is None else (record.proposal.proposal_id,))
    claims = situation.recovery.store.foundings
    if claims and claims[-1].proposal_id not in known:
        return _taken(claims[-1])
    return None


def _taken(claim: FoundingClaim) -> Halt:
    return Halt(
        code=Code.STORE_HOLDS,
        reason="other nodes have already created a cluster with this snapshot.file, so"
        " no second one is created; the snapshot store has no snapshot of their"
        " cluster",
        remedy="start those nodes, or add them to this node's discovery; if their"
        f" disks are permanently lost, delete {claim.name} in the snapshot store and"
        " restart e2d",
    )


def _claim_of(situation: Situation, proposal: BootstrapProposal) -> FoundingClaim:
    others = [
        claim.number
        for claim in situation.recovery.store.foundings
        if claim.proposal_id != proposal.proposal_id
    ]
    return FoundingClaim(
        number=max(others, default=0) + 1, proposal_id=proposal.proposal_id
    )


def has_claim(situation: Situation, proposal: BootstrapProposal | None) -> bool:
    """
    Whether this node has claimed the snapshot store for its proposal.

    Only then may it commit the proposal. True if no store is configured.
    """
    if situation.policy.store is None or proposal is None:
        return situation.policy.store is None
    job = job_for(situation.observation, _claim_of(situation, proposal))
    return job is not None and job.result is True


def claim_store(situation: Situation, proposal: BootstrapProposal) -> Step:
    """Claim the snapshot store for a new cluster that all its nodes have agreed to."""
    claim = _claim_of(situation, proposal)
    job = job_for(situation.observation, claim)
    start = start_when_due(situation.observation, claim)
    if start is not None or job is None or job.running:
        reason = (
            "waiting for this node to reserve the snapshot store for the new cluster"
        )
        if job is not None and job.last_problem:
            reason = Advice(reason, "; the last attempt failed: ", job.last_problem)
        return start or Wait(code=Code.AGREEING, reason=reason)
    if job.problem is None:
        return _taken(claim)
    return Halt(
        code=Code.STORE_UNCLEAR,
        reason=Advice(
            "cannot write to the snapshot store (snapshot.file), so no cluster is"
            " created: ",
            job.problem,
        ),
        remedy="fix the cause of the write error; e2d retries",
    )
