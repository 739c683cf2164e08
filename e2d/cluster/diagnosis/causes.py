"""
Joins the errors that this node has seen to the symptoms that they explain. Pure.

See "A guess never outranks an error" in docs/internals/safety.rst. Only the words of a
wait or a halt change here, never a decision.

Note [Errors that prove nothing]

A machine that is gone for good refuses connections, lets them time out, loses its name
in DNS, or leaves a proxy behind that hangs up. So these errors are shown, but the
advice for a lost member stays. They replace that advice only if gossip shows that the
machine runs, or if this node cannot reach its own address either.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from attrs import evolve, frozen

from e2d.advice import Advice, Command
from e2d.advice.failure import Cause, Failure
from e2d.cluster.diagnosis.quorum import (
    REPORTED_AFTER,
    local_member_id,
    newest_voter_list,
    own_peer_url,
    seconds_without_quorum,
)
from e2d.cluster.membership.members import MemberReport, MemberView
from e2d.cluster.situation import Membership, Situation
from e2d.cluster.steps import Halt, Wait
from e2d.cluster.wording import list_names
from e2d.model import MemberID, NodeName, NodeStatus, Serving, Starting, format_id
from e2d.model.codes import Code

MAX_TARGETS = 9
"""The most other members that are checked. etcd advises seven voters at most."""

_FIRST_CONTACT_SECONDS = 12.0
"""Seconds after which gossip's first connections have timed out, on a LAN."""

_STILL_CHECKING = "wait a few seconds: e2d is still checking whether other nodes answer"
_ADVISES_RESTORE = frozenset(
    {Code.LOST, Code.STORE_HOLDS, Code.STORE_EMPTIED, Code.RESTORE_DUE}
)
_OF_A_LOST_MACHINE = (
    Cause.REFUSED,
    None,
    Cause.TIMED_OUT,
    Cause.NO_ROUTE,
    Cause.HANGS_UP,
    Cause.NAME_NOT_FOUND,
)
"""See Note [Errors that prove nothing]. Each says more than the one before it."""

_NEEDS_MEMBERS = frozenset(
    {
        Code.STARTING,
        Code.NOT_ANSWERING,
        Code.NO_QUORUM,
        Code.NOT_ENOUGH,
        Code.APART,
        Code.LEADER_UNREACHED,
    }
)
_NEEDS_GOSSIP = frozenset({Code.LISTENING, Code.AGREEING, Code.OTHERS})


@frozen(kw_only=True)
class Target:
    """
    A member that is to be checked, because it shows a symptom.

    :param name: the member's name, or "this node".
    :param peer_urls: its first peer URL, if it has one.
    :param client_urls: its first client URL, if that is known.
    :param is_silent: whether it fails to answer for its status, although it should.
    """

    member_id: MemberID
    name: str
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...] = ()
    is_local: bool = False
    is_silent: bool = False


def targets(situation: Situation) -> Sequence[Target]:
    """The members to check now, the local one last; none while all is well."""
    found: list[Target] = []
    if (membership := situation.membership) is not None:
        found = [
            Target(
                member_id=view.member_id,
                name=view.member.name,
                peer_urls=view.member.peer_urls[:1],
                client_urls=view.member.client_urls[:1],
                is_silent=view.answer is None,
            )
            for view in membership.members
            if _is_amiss(view, membership)
        ]
    elif seconds_without_quorum(situation.observation) >= REPORTED_AFTER:
        known = newest_voter_list(situation)
        found = [
            Target(
                member_id=voter.member_id,
                name=voter.name or f"member {format_id(voter.member_id)}",
                peer_urls=voter.peer_urls[:1],
            )
            for voter in (known.voters if known else ())
        ]
    local = local_member_id(situation.observation)
    others = [target for target in found if target.member_id != local]
    own = [_own(target, situation) for target in found if target.member_id == local]
    return (*others[:MAX_TARGETS], *own)


def _own(target: Target, situation: Situation) -> Target:
    observation = situation.observation
    return evolve(
        target,
        name="this node",
        peer_urls=(own_peer_url(situation),),  # the list may have a former address
        is_local=True,
        is_silent=isinstance(observation.child, Serving) and not observation.status,
    )


def _is_amiss(view: MemberView, membership: Membership) -> bool:
    if view.local:
        return bool(_not_reached_by(membership))
    return view.asked and (
        view.answer is None or view.answer.leader is None or view.stalled
    )


def _not_reached_by(membership: Membership) -> list[str]:
    """The other serving nodes, if none of them gets an answer from the local member."""
    serving = [
        (view.peer.name, view.state)
        for view in membership.voters
        if view.peer and view.state and view.peer.status is NodeStatus.RUNNING
    ]
    is_unreached = all(membership.local_id in state.unanswered for _, state in serving)
    return [name for name, _ in serving] if is_unreached else []


# -- a node that serves -----------------------------------------------------------


def member_report(view: MemberView, membership: Membership) -> MemberReport:
    """A member's health, with the error that this node gets from it or its e2d."""
    report = membership.report(view)
    observation = membership.observation
    failure = observation.failures.members.get(view.member_id)
    if report.health == "unmanaged":
        known = {one.name: one.address for one in observation.gossip or ()}
        errors = observation.failures.gossip
        address = known.get(NodeName(view.member.name))
        failure = errors.get(address) if address else _most_telling(errors.values())
        if failure and address:
            failure = evolve(failure, target=f"{view.member.name} at {address}")
    if failure is None or report.health == "well":
        return report
    # If nothing listens, that node's own status says why.
    remedy = None if failure.cause is Cause.REFUSED else failure.remedy
    return evolve(report, problem=str(failure), remedy=remedy)


def why_silent(view: MemberView, membership: Membership) -> str | None:
    """Why a member does not serve, by this node's error or in its own node's words."""
    report = member_report(view, membership)
    summary = view.state.summary if view.state else None
    said = (
        warning.text
        for warning in (summary.details if summary else ())
        if warning.is_plan
    )
    return report.problem if report.remedy else next(said, report.problem)


def own_problems(situation: Situation) -> Iterator[tuple[str, str | None]]:
    """Yield why others cannot reach this node although it serves, with the remedy."""
    failures = situation.observation.failures
    membership = situation.membership
    if membership is None:
        return
    if failures.address is not None:
        yield str(failures.address), failures.address.remedy
    elif (
        names := _not_reached_by(membership)
    ) and membership.local_id in failures.members:
        symptom = f"this member does not answer {list_names(names)}"
        if failure := failures.members.get(membership.local_id):
            yield f"{symptom}; {failure}", failure.remedy
        else:
            status = Command("e2d status", where=names[0])
            yield symptom, Advice("run ", status, f" on {names[0]} to see the error")


# -- a node that waits or halts ---------------------------------------------------


def explain_by_failure(step: Wait | Halt, situation: Situation) -> Wait | Halt:
    """Add to a symptom the error that explains it, and advise that error's remedy."""
    child = situation.observation.child
    pid = child.pid if isinstance(child, Starting | Serving) else None
    if (
        pid
        and pid == situation.observation.failures.stopped
        and step.code in _NEEDS_MEMBERS
    ):
        return evolve(
            step,
            reason="etcd does not answer, because its process was stopped by SIGSTOP or"
            " a debugger",
            remedy=Advice("let it continue: ", Command("kill -CONT", str(pid))),
        )
    error, is_proof = error_for(step.code, situation)
    if not is_proof and step.code in _ADVISES_RESTORE and _has_just_begun(situation):
        return evolve(step, remedy=_STILL_CHECKING)
    if error is None:
        return step
    step = evolve(step, reason=Advice(step.reason, f"; {error}"))
    if error.remedy is None or (step.remedy and error.cause is Cause.REFUSED):
        return step
    if is_proof or not step.remedy:
        return evolve(step, remedy=error.remedy)
    return evolve(step, remedy=Advice(error.remedy, ". Otherwise, ", step.remedy))


def _has_just_begun(situation: Situation) -> bool:
    """Whether gossip has yet to get an answer or an error from each of its seeds."""
    observation = situation.observation
    since = observation.listening_since
    if since is None or observation.now - since >= _FIRST_CONTACT_SECONDS:
        return False
    tried = len(observation.failures.gossip)
    return bool(observation.failed_discovery) or tried < len(
        observation.unreached_seeds
    )


def error_for(code: Code, situation: Situation) -> tuple[Failure | None, bool]:
    """The error that explains a code best, and whether it rules out a lost member."""
    errors = list(_errors_for(code, situation))
    proof = _most_telling(error for error, is_proof in errors if is_proof)
    return proof or _most_telling(error for error, _ in errors), proof is not None


def _errors_for(code: Code, situation: Situation) -> Iterator[tuple[Failure, bool]]:
    failures = situation.observation.failures
    needs_gossip = code in _NEEDS_GOSSIP or code.traits.looks_lost
    if failures.address and (needs_gossip or code in _NEEDS_MEMBERS):
        yield failures.address, True
        return
    if code in _NEEDS_MEMBERS:
        running = {peer.member_id for peer in situation.peers if peer.alive}
        running.add(local_member_id(situation.observation))
        for member, error in failures.members.items():
            if error is not None:
                is_up = member in running and error.cause is not Cause.REFUSED
                yield error, is_up or error.cause not in _OF_A_LOST_MACHINE
    # A member that has data gets its quorum without gossip, and soon.
    is_early = code in _NEEDS_MEMBERS and (
        seconds_without_quorum(situation.observation) < REPORTED_AFTER
    )
    if needs_gossip and not is_early:
        yield from _gossip_errors(code, failures.gossip.values())


def _gossip_errors(
    code: Code, errors: Iterable[Failure]
) -> Iterator[tuple[Failure, bool]]:
    for error in errors:
        is_proof = error.cause not in _OF_A_LOST_MACHINE
        if is_proof or code is Code.LISTENING or error.cause is Cause.NAME_NOT_FOUND:
            yield error, is_proof


def _most_telling(errors: Iterable[Failure]) -> Failure | None:
    """The error that says most; the oldest of equal ones."""
    order = _OF_A_LOST_MACHINE

    def weight(error: Failure) -> tuple[int, float]:
        rank = order.index(error.cause) if error.cause in order else len(order)
        return rank, -error.since

    return max(errors, key=weight, default=None)
