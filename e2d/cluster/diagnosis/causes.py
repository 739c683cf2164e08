"""
Joins the errors that this node has seen to the symptoms that they explain. Pure.

See "A guess never outranks an error" in docs/internals/safety.rst. Only the words of a
wait or a halt change here, never a decision.

Note [Errors that prove nothing]

A machine that is gone for good can cause almost any error: connections are refused or
time out, its name leaves DNS, or a proxy hangs up for it. So an error is shown, but the
advice for a lost member stays. The error's remedy replaces that advice only if

- gossip shows that the member's node runs,
- gossip cannot be decrypted, so a node of e2d runs there, or
- this host has lost its own address, or cannot listen for gossip.

A node does not connect to itself without a quorum. Behind NAT that always fails.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from attrs import evolve, frozen

from e2d.advice import Advice, Command
from e2d.advice.failure import Cause, Failure
from e2d.advice.problem import Problem
from e2d.cluster.conditions import Condition, NotReached
from e2d.cluster.diagnosis.quorum import (
    REPORTED_AFTER,
    local_member_id,
    newest_voter_list,
    own_peer_url,
    seconds_without_quorum,
)
from e2d.cluster.membership.members import (
    MemberReport,
    MemberView,
    added_for,
    has_moved,
)
from e2d.cluster.observation import Observation
from e2d.cluster.situation import Membership, Situation
from e2d.cluster.steps import Halt, Obstacle, Wait
from e2d.cluster.wording import list_names
from e2d.model import (
    Address,
    MemberID,
    NodeStatus,
    Serving,
    Starting,
    StoreState,
    format_id,
)
from e2d.model.codes import Code

MAX_TARGETS = 9
"""The most other members that are checked. etcd advises seven voters at most."""

_FIRST_CONTACT_SECONDS = 12.0
"""Seconds after which gossip's first connections have timed out, on a LAN."""

NOT_REACHED_SECONDS = 10.0
"""Seconds after which other nodes must have noticed that a restarted member is back."""

_STILL_CHECKING = "wait a few seconds: e2d is still checking whether other nodes answer"

_VAGUE = (Cause.REFUSED, None, Cause.TIMED_OUT, Cause.NO_ROUTE, Cause.HANGS_UP)
"""The causes that say least, in rising order."""

_MAY_RESTORE = frozenset({Code.GAVE_UP, Code.LOST, Code.NOT_ENOUGH})
"""The halts that may end in a restore, and are not about the snapshot store."""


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
            if _shows_symptom(view, membership)
        ]
    elif seconds_without_quorum(situation.observation) >= REPORTED_AFTER:
        known = newest_voter_list(situation)
        # An error at an address that a voter has left says nothing about that voter.
        now_at = {
            peer.member_id: (peer.meta.peer_url,)
            for peer in situation.peers
            if peer.alive and peer.meta.peer_url
        }
        found = [
            Target(
                member_id=voter.member_id,
                name=voter.name or f"member {format_id(voter.member_id)}",
                peer_urls=now_at.get(voter.member_id, voter.peer_urls[:1]),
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
        # The member list may have a former address.
        peer_urls=(own_peer_url(situation),) if observation.quorum else (),
        is_local=True,
        is_silent=isinstance(observation.child, Serving) and not observation.status,
    )


def _shows_symptom(view: MemberView, membership: Membership) -> bool:
    if view.local:
        return bool(_not_reached_by(membership))
    answer = view.answer
    return view.asked and (answer is None or answer.leader is None or view.stalled)


def _not_reached_by(membership: Membership) -> list[str]:
    """The other serving nodes, if none of them gets an answer from the local member."""
    serving = [
        (view.peer.name, view.state)
        for view in membership.voters
        if view.peer and view.state and view.peer.status is NodeStatus.RUNNING
    ]
    is_unreached = all(membership.local_id in state.unanswered for _, state in serving)
    return [name for name, _ in serving] if is_unreached else []


def reach_conditions(situation: Situation) -> Sequence[Condition]:
    """Return `NotReached` if no other serving node gets an answer from this member."""
    membership = situation.membership
    return (NotReached(),) if membership and _not_reached_by(membership) else ()


# -- a node that serves -----------------------------------------------------------


def member_report(view: MemberView, membership: Membership) -> MemberReport:
    """A member's health, with the error that this node gets from it or its e2d."""
    report = membership.report(view)
    observation = membership.observation
    is_by_hand = not view.member.name and added_for(view.member, observation) is None
    if view.voter and is_by_hand:
        problem = Problem(
            f"a voter was added for {list_names(view.member.peer_urls)}, but"
            " has never started",
            "if that `etcdctl member add` was a mistake, wait: e2d removes the"
            " member, unless it is paused",
        )
        return evolve(report, problem=problem)
    if moved := _move_problem(report.health, view, observation):
        return evolve(report, problem=moved)
    if report.health == "unmanaged":
        failure = _gossip_error(view.member.name, observation)
    else:
        failure = observation.failures.members.get(view.member_id)
    if failure is None or report.health == "well":
        return report
    # Where nothing listens, that node's own status says why. A pod that is down has no
    # name in DNS.
    may_be_down = failure.cause is Cause.REFUSED or (
        failure.cause is Cause.NAME_NOT_FOUND and view.peer is None
    )
    return evolve(
        report,
        problem=Problem(str(failure), None if may_be_down else failure.remedy),
        problem_seconds=max(0.0, observation.now - failure.since),
    )


def _move_problem(
    health: str, view: MemberView, observation: Observation
) -> Problem | None:
    """A voter's move or namesake, which replaces the error at another address."""
    name = view.member.name
    if view.peer and health == "unanswering" and has_moved(view):
        return Problem(
            f"{name} has moved to {view.peer.meta.peer_url}, and the member"
            f" list still has {list_names(view.member.peer_urls)}",
            "wait a minute: e2d corrects the list, unless it is paused",
        )
    holder = next((one for one in observation.gossip or () if one.name == name), None)
    clash = next((one for one in observation.clashes if one.name == name), None)
    if health != "unmanaged" or not holder or not clash:
        return None
    if holder.address != clash.held:
        return None  # gossip has accepted the move
    if holder.gossip_state.live:
        return Problem(
            f"the nodes at {clash.held} and {clash.claimed} both use the name"
            f" {name}, and the first does not have this member's data",
            f"if the node at {clash.held} is a copy, stop e2d there: see `e2d"
            " explain E2D-W16`",
        )
    return Problem(
        f"{name} seems to have moved from {clash.held} to {clash.claimed}",
        "wait a minute, until gossip accepts the new address",
    )


def _gossip_error(name: str, observation: Observation) -> Failure | None:
    """The error at a node's gossip address or, if that is not known, at any address."""
    errors = observation.failures.gossip
    address = next(
        (one.address for one in observation.gossip or () if one.name == name), None
    )
    if address is None:
        # Other errors may be those of a seed that has nothing to do with this node.
        likely = (Cause.CANNOT_DECRYPT, Cause.HANGS_UP, Cause.NAME_NOT_FOUND)
        return _most_specific(
            error for error in errors.values() if error.cause in likely
        )
    error = errors.get(address)
    return error and evolve(error, target=f"{name} at {address}")


def own_problems(membership: Membership) -> Iterator[Problem]:
    """Yield why others cannot reach this node although it serves, with the remedy."""
    observation = membership.observation
    failures = observation.failures
    names = _not_reached_by(membership)
    if failures.address is not None:
        yield Problem(str(failures.address), failures.address.remedy)
    elif names and (observation.lasted(NotReached()) or 0) >= NOT_REACHED_SECONDS:
        symptom = f"this member does not answer {list_names(sorted(names))}"
        if failure := failures.members.get(membership.local_id):
            yield Problem(f"{symptom}; {failure}", failure.remedy)
        else:
            run = Advice("run ", Command("e2d status", where=names[0]))
            yield Problem(symptom, run + f" on {names[0]} to see the error")


def nobody_is_reached(membership: Membership) -> Iterator[Problem]:
    """Yield a warning and its remedy if no voter answers the node of another one."""
    lasted = membership.observation.lasted(NotReached()) or 0
    others = [view for view in membership.voters if not view.local]
    unanswered = [
        {view.member_id, *view.state.unanswered}
        for view in others
        if view.peer and view.state and view.peer.status is NodeStatus.RUNNING
    ]
    if lasted >= NOT_REACHED_SECONDS and all(
        view.asked
        and view.answer is None
        and all(view.member_id in ids for ids in unanswered)
        for view in others
    ):
        yield Problem(
            "no member answers other nodes at its client URL, so probably no client is"
            " served",
            "look for a firewall rule or a network policy that blocks the client port",
        )


# -- a node that waits or halts ---------------------------------------------------


def explain_by_lost_address(step: Obstacle, situation: Situation) -> Obstacle:
    """Report a lost address, unless this node halts for another cause."""
    if isinstance(step, Halt):
        traits = step.code.traits
        if not (traits.needs_members or traits.looks_lost):
            return step
    return situation.observation.failures.lost_address or step


def explain_by_failure(step: Obstacle, situation: Situation) -> Obstacle:
    """Add to a symptom the error that explains it, and advise that error's remedy."""
    if step is None:
        return None
    observation = situation.observation
    child = observation.child
    pid = child.pid if isinstance(child, Starting | Serving) else None
    if pid and pid == observation.failures.stopped and step.code.traits.needs_members:
        return evolve(
            step,
            reason="etcd does not answer, because its process was stopped by SIGSTOP or"
            " a debugger",
            remedy=Advice("let it continue: ", Command("kill -CONT", str(pid))),
        )
    step = _with_store_error(_explain_by_error(step, situation), observation)
    namesake = _namesake(step.code, observation)
    return step if namesake is None else _explain_by_copy(step, namesake, observation)


def _explain_by_error(step: Wait | Halt, situation: Situation) -> Wait | Halt:
    observation = situation.observation
    error, is_proof = error_for(step.code, situation)
    advises_restore = isinstance(step, Halt) and step.code.traits.looks_lost
    if advises_restore and not is_proof and _has_just_begun(observation):
        return evolve(step, remedy=_STILL_CHECKING)
    if error is None:
        return step
    step = evolve(step, reason=Advice(step.reason, f"; {error}"))
    # Where nothing listens, that node's own status says why.
    if error.remedy is None or error.cause is Cause.REFUSED:
        return step
    if is_proof or not step.remedy:
        return evolve(step, remedy=error.remedy + _beside_the_remedy(step))
    return evolve(step, remedy=Advice(error.remedy, ". Otherwise, ", step.remedy))


def _with_store_error(step: Wait | Halt, observation: Observation) -> Wait | Halt:
    """Add to a halt that may need a restore why the snapshot store cannot be read."""
    store = observation.store
    if not isinstance(step, Halt) or step.code not in _MAY_RESTORE:
        return step
    if store is None or store.state is not StoreState.UNCLEAR:
        return step
    if remedy := store.finding.remedy:
        step = evolve(step, remedy=Advice(step.remedy, ". For the store: ", remedy))
    unread = "; the snapshot store cannot be read: "
    return evolve(step, reason=Advice(step.reason, unread, store.finding.text))


def _namesake(code: Code, observation: Observation) -> Address | None:
    """Where another node runs under this one's name, if this one's etcd is down."""
    if isinstance(observation.child, Serving) or code in {Code.NAME_TAKEN, Code.CLONE}:
        return None
    for clash in observation.clashes:
        if clash.ours and not clash.may_be_move(observation.gossip or ()):
            return clash.claimed
    return None


def _explain_by_copy(
    step: Wait | Halt, namesake: Address, observation: Observation
) -> Wait | Halt:
    """Etcd takes a copy of another member's data for damaged, and nobody invites it."""
    reason = (
        f"the node at {namesake} has this node's name, {observation.local_name}, so one"
        " data directory may be a copy of the other; "
    )
    remedy = (
        "if this is the copy, stop e2d and move the whole data directory away; if both"
        " have the same overrideName, change it (see `e2d explain E2D-W16`)"
    )
    if step.remedy:
        remedy = Advice(remedy, ". Otherwise, ", step.remedy)
    return evolve(step, reason=Advice(reason, step.reason), remedy=remedy)


def _beside_the_remedy(step: Wait | Halt) -> str:
    """What remains of the advice for a lost cluster, once an error has replaced it."""
    if step.code is Code.RESTORE_DUE:  # e2d may go on by itself
        return Advice(
            "; to hold e2d back meanwhile, run ", Command("e2d recover --stop")
        )
    if step.code.traits.looks_lost and isinstance(step, Halt):
        code = step.code.value
        return f"; if that is not the cause, see `e2d explain {code}`"
    return ""


def _has_just_begun(observation: Observation) -> bool:
    """Whether gossip has yet to get an answer or an error from each of its seeds."""
    since = observation.listening_since
    if since is None or observation.now - since >= _FIRST_CONTACT_SECONDS:
        return False
    untried = len(observation.unreached_seeds) - len(observation.failures.gossip)
    return untried > 0 or bool(observation.failed_discovery)


def error_for(code: Code, situation: Situation) -> tuple[Failure | None, bool]:
    """
    The error that explains a code best, and whether it rules out a lost member.

    See Note [Errors that prove nothing].
    """
    observation = situation.observation
    traits = code.traits
    needs_gossip = traits.needs_gossip or traits.looks_lost
    if observation.failures.address and (needs_gossip or traits.needs_members):
        return observation.failures.address, True
    errors = list(_member_errors(situation)) if traits.needs_members else []
    # A member that has data gets its quorum without gossip, and soon.
    is_early = (
        traits.needs_members and seconds_without_quorum(observation) < REPORTED_AFTER
    )
    if needs_gossip and not is_early:
        errors += _gossip_errors(code, observation)
    proof = _most_specific(error for error, is_proof in errors if is_proof)
    return proof or _most_specific(error for error, _ in errors), proof is not None


def _member_errors(situation: Situation) -> Iterator[tuple[Failure, bool]]:
    observation = situation.observation
    child = observation.child
    if isinstance(child, Starting) and observation.now - child.since < REPORTED_AFTER:
        return  # the last check may be from before this start, as in a rolling restart
    running = {peer.member_id for peer in situation.peers if peer.alive}
    for member, error in observation.failures.members.items():
        if error is not None:
            yield error, member in running and error.cause is not Cause.REFUSED


def _gossip_errors(
    code: Code, observation: Observation
) -> Iterator[tuple[Failure, bool]]:
    for error in observation.failures.gossip.values():
        is_proof = error.cause is Cause.CANNOT_DECRYPT or bool(observation.ring_problem)
        if is_proof or code is Code.LISTENING or error.cause is Cause.NAME_NOT_FOUND:
            yield error, is_proof


def _most_specific(errors: Iterable[Failure]) -> Failure | None:
    """The error that says most; the oldest of equal ones."""

    def weight(error: Failure) -> tuple[int, float]:
        rank = _VAGUE.index(error.cause) if error.cause in _VAGUE else len(_VAGUE)
        return rank, -error.since

    return max(errors, key=weight, default=None)
