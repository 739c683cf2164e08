"""
Checks the conditions of ``e2d wait`` that concern this node's role in the cluster.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence

from attrs import frozen

from e2d.cluster.etcd_keys import ClusterKeys
from e2d.cluster.guards import paused_anywhere
from e2d.cluster.membership.members import has_moved, title
from e2d.cluster.restarts.reservation import reserved_by_other
from e2d.cluster.situation import Situation
from e2d.cluster.wording import list_names
from e2d.interfaces import IDaemonView, ILoop
from e2d.loop.etcd_queries import Answers, EtcdQueries
from e2d.model import (
    Absent,
    ChildFailed,
    Empty,
    EtcdMember,
    EtcdRole,
    Lost,
    MemberID,
    NodeStatus,
)
from e2d.status.node_status import plan_in_force
from e2d.status.report import Report
from e2d.status.text import turn_text

_NO_MAJORITY = "a majority of the voters would not serve without this node"


@frozen(kw_only=True)
class NodeChecks:
    """
    The checks of ``e2d wait`` for this node: serving, joined and safe-to-stop.

    Each check waits for a new turn of the control loop. It returns why its condition is
    not met, or None if it is met.

    :param join_problem: given the cluster's voters and database size, returns why this
        node's etcd could not join, or None.
    :param store_problem: returns why this node could not take over the backups, or
        None.
    """

    _loop: ILoop
    _view: IDaemonView
    _queries: EtcdQueries
    _join_problem: Callable[[Sequence[EtcdMember], int], Awaitable[str | None]]
    _store_problem: Callable[[], Awaitable[str | None]] | None

    def by_condition(self) -> dict[str, Callable[[], Awaitable[str | None]]]:
        """The checks of ``e2d wait``, by their names on the command line."""
        return {
            "serving": self.serving,
            "joined": self.joined,
            "safe-to-stop": self.safe_to_stop,
        }

    async def serving(self) -> str | None:
        """Return why this node's etcd does not serve clients; None if it does."""
        await self._loop.next_situation()
        report = self._view.report()
        return None if report.ready else _reason(report)

    async def joined(self) -> str | None:
        """
        Return why this node has not joined its cluster; None if it has.

        A node has joined if its etcd serves. If the cluster has all its members
        already, it is enough that the node is ready to replace one.
        """
        situation = await self._loop.next_situation()
        report = self._view.report()
        if report.ready:
            return None
        cluster = await self._ask_cluster(situation)
        if cluster.status is None or cluster.members is None:
            return "no member with quorum answers this node; " + _reason(report)
        if report.plan.kind != "wait" or not _is_spare(situation, cluster):
            return _reason(report)
        return (
            _replacement_problem(situation, cluster)
            or _learner_problem(situation, cluster)
            or await self._join_problem(_voters(cluster), cluster.status.db_size_bytes)
            or (await self._store_problem() if self._store_problem else None)
        )

    async def safe_to_stop(self) -> str | None:
        """Return why the cluster still needs this node; None if it can be stopped."""
        return await self.why_needed(await self._loop.next_situation())

    async def why_needed(self, situation: Situation) -> str | None:
        """Like `safe_to_stop`, for the situation that the loop has just observed."""
        report = self._view.report()
        observation = situation.observation
        if observation.quorum:
            return _why_member_stays(situation, report)
        if isinstance(observation.data, Empty) and not report.jobs:
            return None
        cluster = await self._ask_cluster(situation)
        votes = any(
            situation.policy.peer_url in voter.peer_urls for voter in _voters(cluster)
        )
        is_down = (
            isinstance(observation.child, Absent | ChildFailed) and not report.jobs
        )
        if cluster.members is None or (votes and not is_down):
            return _reason(report)
        # A quorum has just answered, and this node had no part in it.
        return _other_turn(situation, cluster) if votes else None

    async def why_may_vote(self, situation: Situation) -> str | None:
        """
        Return why a node that does not serve as a voter may soon do so. It cannot take
        the turn to stop, and the node that does would count on it.
        """
        cluster = await self._ask_cluster(situation)
        keys = cluster.keys
        policy = situation.policy
        voters = _voters(cluster)
        if keys is None or not voters:
            problem = "no member with quorum answers this node"
        elif any(policy.peer_url in voter.peer_urls for voter in voters):
            problem = "a voter can reserve its turn only while its etcd serves"
        elif keys.removal_requests or len(voters) < _target_size(situation, keys):
            problem = "this node may be about to become a voter"
        else:
            return None
        return f"{problem}; " + _reason(self._view.report())

    async def _ask_cluster(self, situation: Situation) -> Answers:
        for peer in situation.peers:
            if peer.alive and peer.status is NodeStatus.RUNNING:
                return await self._queries.ask_at(peer.meta.client_url)
        return Answers()


def _reason(report: Report) -> str:
    return plan_in_force(report.plan, report.loop).reason


def _voters(cluster: Answers) -> list[EtcdMember]:
    return [member for member in cluster.members or () if member.role is EtcdRole.VOTER]


def _target_size(situation: Situation, keys: ClusterKeys) -> int:
    return keys.size.size if keys.size else situation.policy.required_size


def _other_turn(situation: Situation, cluster: Answers) -> str | None:
    if cluster.keys is None or not cluster.keys.restart.is_reserved:
        return None
    for voter in _voters(cluster):
        is_local = situation.policy.peer_url in voter.peer_urls
        if voter.member_id == cluster.keys.restart.holder and not is_local:
            answers = cluster.others.get(voter.member_id) is not None
            return turn_text(voter.name, answers=answers)
    return None


def _why_member_stays(situation: Situation, report: Report) -> str | None:
    cluster = report.cluster
    if cluster.status is not None and cluster.status.member_id in cluster.leaving:
        return "this member is waiting to be removed or replaced; " + _reason(report)
    if report.safe_to_stop:
        return None
    if holder := reserved_by_other(situation.membership):
        return turn_text(holder.member.name, answers=holder.answer is not None)
    if not report.writable:
        return _reason(report)
    return _why_no_majority(situation)


def _why_no_majority(situation: Situation) -> str:
    voters = situation.membership.voters if situation.membership else ()
    if names := list_names(title(view.member) for view in voters if view.in_doubt):
        return f"{_NO_MAJORITY}; behind, or not accepting clients: {names}"
    if names := list_names(title(view.member) for view in voters if has_moved(view)):
        return f"{_NO_MAJORITY}; etcd does not have the new peer address of {names} yet"
    return _NO_MAJORITY


def _is_spare(situation: Situation, cluster: Answers) -> bool:
    """
    Whether the cluster has all its voters, and this node is ready to replace one.

    Such a node has no data, or is a learner that keeps up.
    """
    policy = situation.policy
    if cluster.keys is None or cluster.status is None:
        return False
    size = _target_size(situation, cluster.keys)
    if len(_voters(cluster)) < size:
        return False
    if (own := situation.observation.status) is not None:
        return own.role is EtcdRole.LEARNER and _keeps_up(own.member_id, cluster)
    members = cluster.members or ()
    learners = 1 if policy.spares or cluster.keys.removal_requests else 0
    return (
        isinstance(situation.observation.data, Empty | Lost)
        and len(members) >= size + learners
        and not any(policy.peer_url in member.peer_urls for member in members)
    )


def _keeps_up(member_id: MemberID, cluster: Answers) -> bool:
    later = cluster.others.get(member_id)  # it was asked after the voter
    return bool(later and cluster.status and later.revision >= cluster.status.revision)


def _learner_problem(situation: Situation, cluster: Answers) -> str | None:
    """
    Describe a learner that is down or behind; None if there is none.

    This is only checked if spare learners are configured. It is skipped if this node's
    own etcd answers, since this node could then be the spare.
    """
    if not situation.policy.spares or situation.observation.status is not None:
        return None
    for member in cluster.members or ():
        if member.role is EtcdRole.LEARNER and not _keeps_up(member.member_id, cluster):
            return f"learner {title(member)} does not answer, or has not caught up"
    return None


def _replacement_problem(situation: Situation, cluster: Answers) -> str | None:
    observation = situation.observation
    if paused := paused_anywhere(situation):
        return paused.reason
    if cluster.alarms != ():
        return "etcd has an alarm, or does not tell this node whether it has one"
    if cluster.keys is not None and observation.node_id in cluster.keys.departed:
        return "an operator removed this node's member, so it is not invited again"
    for voter in _voters(cluster):
        if cluster.others.get(voter.member_id) is None:
            return f"member {title(voter)} does not answer this node"
    for peer in situation.peers:
        serves = peer.alive and peer.status is NodeStatus.RUNNING
        store = None if peer.state is None else peer.state.store
        if serves and store not in {None, situation.policy.store}:
            return f"{peer.name} has another snapshot.file than this node"
    return next(
        (str(finding) for finding in observation.certificates if finding.stops), None
    )
