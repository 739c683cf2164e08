"""Describes the steps of a plan in words, for logs and operators."""

from __future__ import annotations

from typing import assert_never

from e2d.advice import Advice
from e2d.cluster.recovery.steps import RecoveryStep, describe_recovery
from e2d.cluster.restarts.steps import RestartStep, describe_restart
from e2d.cluster.steps import (
    AbandonBootstrap,
    AddMember,
    ClearLeaving,
    EnableAuth,
    EndDaemon,
    FinishSwap,
    ForgetMembers,
    Halt,
    JoinCluster,
    MoveLeader,
    Plan,
    PromoteLearner,
    RecordBootstrap,
    RecordCluster,
    RecordLineage,
    RecordMember,
    RemoveMember,
    RestartMember,
    SetAside,
    StartCluster,
    Step,
    UpdatePeerURL,
    Wait,
)
from e2d.cluster.wording import list_names
from e2d.model import BootstrapPhase, BootstrapRecord, format_id


def plan_of(step: Step, look_again: float) -> Plan:
    """A plan of one step, with the next turn in at most ``look_again`` seconds."""
    reason = step.reason if isinstance(step, Wait | Halt) else describe(step)
    due = step.due if isinstance(step, Wait) else None
    return Plan(steps=(step,), reason=reason, look_again=look_again, due=due)


def describe(step: Step) -> str:  # noqa: C901, PLR0911, PLR0912 - a case for each kind
    """
    Describe a step as an action in progress, such as "starting n1".

    The imperative is reserved for an operator's tasks.
    """
    if isinstance(step, RecoveryStep):
        return describe_recovery(step)
    if isinstance(step, RestartStep):
        return describe_restart(step)
    match step:
        case Wait() | Halt():
            word = "waiting" if isinstance(step, Wait) else "halted"
            return Advice(f"{word} ({step.code.value}): ", step.reason)
        case RecordBootstrap():
            line = _describe_record(step.record)
            ignored = (*map(str, step.unreached_seeds), *step.silent_peers)
            if ignored:
                line += (
                    f", without waiting any longer for {list_names(ignored)}"
                    " (unreachable for discovery.bootstrapTimeout; an existing cluster"
                    " there would be missed)"
                )
            return line
        case StartCluster():
            proposal = step.record.proposal
            assert proposal is not None
            names = ", ".join(member.name for member in proposal.members)
            return f"bootstrapping a new cluster of {names}"
        case JoinCluster():
            return (
                f"joining cluster {format_id(step.joining.cluster_id)} as {step.name}"
                f" (member {format_id(step.joining.member_id)})"
            )
        case AbandonBootstrap():
            return (
                f"abandoning bootstrap attempt {step.proposal_id}, because a majority"
                " of its nodes withdrew"
            )
        case SetAside():
            return _describe_set_aside(step)
        case EndDaemon():
            return f"stopping e2d: {step.reason}"
        case RestartMember():
            member = format_id(step.member_id)
            closed = ", closed to clients" if step.quarantined else ""
            return f"starting {step.name} on its data (member {member}){closed}"
        case EnableAuth():
            return "enabling authentication in etcd (etcd.auth.enable)"
        case FinishSwap():
            return "finishing an interrupted swap of data directories"
        case RecordMember():
            return (
                "recording in the data directory that it belongs to member"
                f" {format_id(step.member_id)}"
            )
        case AddMember():
            kind = "voter" if step.voter else "learner"
            return f"adding {step.name} at {step.peer_url} as a {kind}"
        case PromoteLearner():
            return f"promoting learner {format_id(step.member_id)}: it has caught up"
        case RemoveMember():
            return (
                f"removing member {format_id(step.member_id)} ({step.reason.value}):"
                f" {step.evidence}"
            )
        case UpdatePeerURL():
            return (
                f"updating the peer URL of member {format_id(step.member_id)} to"
                f" {step.peer_url}"
            )
        case RecordCluster():
            return f"recording in etcd that the cluster's target size is {step.size}"
        case RecordLineage():
            return (
                "recording in etcd that the ID of the cluster's backups is"
                f" {step.lineage}, in generation {step.generation}"
            )
        case ClearLeaving():
            return (
                f"recording in etcd that member {format_id(step.member_id)} is back"
                " after a clean stop"
            )
        case ForgetMembers():
            gone = ", ".join(
                format_id(member_id) for member_id in sorted(step.member_ids)
            )
            return f"deleting the records of removed members: {gone}"
        case MoveLeader():
            return f"transferring leadership to member {format_id(step.target)}"
        case _:
            assert_never(step)


def _describe_set_aside(step: SetAside) -> str:
    member = f"member {format_id(step.member_id)}"
    if step.replaced:
        return f"setting aside the data of {member}: {step.because}"
    if step.rollback is None:
        return f"setting aside the data of removed {member}"
    return (
        f"setting aside the data of {member}, which was rolled back to an older state:"
        f" {step.rollback}"
    )


def _describe_record(record: BootstrapRecord) -> str:
    proposal = record.proposal
    if proposal is None:
        return (
            "withdrawing from an unfinished bootstrap, so that this node can take part"
            " in another"
        )
    names = ", ".join(member.name for member in proposal.members)
    if record.phase is BootstrapPhase.COMMITTED:
        return f"confirming the bootstrap of a cluster of {names}: all have agreed"
    if proposal.proposal_id in record.withdrawn:
        return f"withdrawing from the unfinished bootstrap of a cluster of {names}"
    proposer = next(
        member.name
        for member in proposal.members
        if member.node_id == proposal.proposer
    )
    return f"agreeing to bootstrap a cluster of {names}, as proposed by {proposer}"
