"""
Records a node's promise, which is its binding agreement to a proposed restore, and
later the restore's outcome.

Note [One restorer]

The restorer commits only when every reachable node has recorded a promise on its disk.
A node promises to only one proposal of each generation. It thereby promises not to run
any cluster that the proposal replaces, and not to bootstrap one. A promise never
expires: only the restorer's withdrawal ends it. If the restorer stays unreachable, its
cluster may exist. So the next proposal has a later generation, and fences that cluster
like any other.
"""

from __future__ import annotations

from attrs import evolve

from e2d.cluster.peers import may_still_bootstrap
from e2d.cluster.recovery.choosing import Choice, choose, describe_source
from e2d.cluster.recovery.steps import RecordRecovery
from e2d.cluster.recovery.view import RecoveryView
from e2d.cluster.situation import Situation
from e2d.model import DataKind, RecoveryRecord, RestoreProposal

CAN_PROMISE = (DataKind.EMPTY, DataKind.HOLDS, DataKind.LOST, DataKind.NEVER_WRITTEN)
"""
The states of a data directory in which a node can promise to take part in a restore.

On a disk that is missing or unreadable, a promise would not be with the data.
"""

_MAX_WITHDRAWN = 16
"""
The maximum number of withdrawn restore proposals that a node remembers and reports.

A peer that has missed more withdrawals than this keeps its promise until a later
restore replaces the cluster.
"""


def learn_outcome(situation: Situation) -> RecordRecovery | None:
    """
    Return the step that records that a proposed restore was committed or withdrawn.

    :return: None unless there is a new outcome that concerns this node.
    """
    view = situation.recovery
    record = view.record
    committed = _new_commit(view)
    if committed is not None:
        return RecordRecovery(
            record=with_commit(record, committed),
            before=record,
            what=f"recording that {committed.restorer.name} has restored this cluster"
            f" as generation {committed.generation}",
        )
    for promised in record.promises:
        if promised.proposal_id in view.withdrawn:
            return RecordRecovery(
                record=with_withdrawal(record, promised),
                before=record,
                what=f"recording that {promised.restorer.name} has cancelled its"
                " restore",
            )
    return None


def _new_commit(view: RecoveryView) -> RestoreProposal | None:
    known = view.record.committed
    holds = view.local.holds
    committed = view.committed
    successor = view.successor(holds)
    if successor and any(
        cluster.cluster_id == successor.cluster_id for cluster in view.stored
    ):
        committed = successor  # its cluster has written to the store
    if committed is None or view.local.proposal is not None:
        return None  # a restorer withdraws first
    if known is not None and known.generation >= committed.generation:
        return None
    concerned = holds in (committed.cluster_id, *committed.replaces)
    return committed if concerned or known or view.record.promises else None


def with_commit(record: RecoveryRecord, committed: RestoreProposal) -> RecoveryRecord:
    """
    Return the recovery record with a committed restore added.

    Promises to restores of the same or an earlier generation are dropped.
    """
    later = (
        proposal
        for proposal in record.promises
        if proposal.generation > committed.generation
    )
    return evolve(record, promises=tuple(later), committed=committed, phase=None)


def with_withdrawal(
    record: RecoveryRecord, withdrawn: RestoreProposal
) -> RecoveryRecord:
    """Return the recovery record with a proposed restore marked as withdrawn."""
    return evolve(
        record,
        promises=tuple(
            proposal for proposal in record.promises if proposal != withdrawn
        ),
        withdrawn=(*record.withdrawn, withdrawn.proposal_id)[-_MAX_WITHDRAWN:],
    )


def promise(situation: Situation) -> RecordRecovery | None:
    """
    Record this node's promise for another node's proposed restore.

    :return: None unless this node would itself choose the same restorer and source.
    """
    view = situation.recovery
    if view.local.proposal or not any(node.proposal for node in view.others):
        return None
    choice = choose(situation)
    if not isinstance(choice, Choice):
        return None
    proposal = choice.restorer.proposal
    if proposal is None or not may_promise(situation, proposal):
        return None
    if (proposal.source, proposal.ordered) != (choice.source, view.has_work):
        return None
    source = describe_source(situation, proposal.source)
    what = f"agreeing that {proposal.restorer.name} restores {source}"
    return record_promise(view, proposal, what)


def may_promise(situation: Situation, proposal: RestoreProposal) -> bool:
    """
    Whether this node's data and earlier promises let it agree to a proposed restore.

    Any cluster whose data it holds, or whose restore it has agreed to, must be one that
    the new restore replaces. See Note [One restorer].
    """
    view = situation.recovery
    local = situation.recovery.local
    may_bootstrap = (
        local.member is None
        and local.data is not DataKind.LOST
        and may_still_bootstrap(situation.observation.bootstrap_record)
    )
    return (
        proposal.names(local.node_id)
        and local.data in CAN_PROMISE
        and not may_bootstrap
        and (local.data is not DataKind.HOLDS or local.holds in proposal.replaces)
        and proposal.proposal_id not in view.withdrawn
        and proposal.generation > view.committed_generation
        and all(
            promised.generation < proposal.generation
            and promised.cluster_id in proposal.replaces
            for promised in view.record.promises
        )
    )


def record_promise(
    view: RecoveryView, proposal: RestoreProposal, what: str
) -> RecordRecovery:
    """
    Stop etcd, and then record this node's promise on disk.

    :param what: a description of the step.
    """
    return RecordRecovery(
        record=evolve(view.record, promises=(*view.record.promises, proposal)),
        before=view.record,
        what=what,
        stops_etcd=True,
    )
