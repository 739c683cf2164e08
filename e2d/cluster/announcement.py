"""Builds the gossip messages in which this node reports its own state."""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum, auto
from typing import assert_never

from attrs import evolve

from e2d.cluster.backups.behind import own_end
from e2d.cluster.backups.change_log import snapshot_interval
from e2d.cluster.backups.snapshots import gives_way
from e2d.cluster.conditions import Condition, EtcdNotAnswering
from e2d.cluster.diagnosis.quorum import (
    REPORTED_AFTER,
    newest_voter_list,
    seconds_without_quorum,
)
from e2d.cluster.diagnosis.settings import has_minority_store
from e2d.cluster.maintenance.defrag import own_report
from e2d.cluster.membership.joining import admission_to_report, spares_to_report
from e2d.cluster.observation import Observation
from e2d.cluster.peers import held_member, own_data
from e2d.cluster.recovery.countdown import state_to_report
from e2d.cluster.situation import Situation
from e2d.model import (
    Absent,
    Announcement,
    ChildFailed,
    DataKind,
    EtcdRole,
    EtcdVersion,
    Invitation,
    LogPosition,
    NodeStatus,
    PeerState,
    ProblemKind,
    Serving,
    Starting,
    Stopping,
    VoterList,
)
from e2d.model.summary import NodeSummary

NOT_ANSWERING_SECONDS = 30.0
"""
Seconds that etcd may run without answering before the node counts as failed.

A process that waits for its disk cannot even be killed.
"""

RETRY_SECONDS = 30.0
"""
Seconds for which a failed node still counts as failed while etcd is starting again.

Otherwise each retry would restart the wait for ``evictAfter``. A start that lasts
longer may be reading a large database, or waiting for a quorum.
"""

STOP_SECONDS = 60.0
"""
Seconds that etcd may take to stop before this node reports it as failed.

etcd is killed after ten seconds, so a stop this long is stuck. The limit matters
because other nodes postpone removing members while a node is stopping.
"""


def health_conditions(observation: Observation) -> Sequence[Condition]:
    """
    Return `EtcdNotAnswering` if an etcd that has served now fails its health checks and
    is not being defragmented.
    """
    child = observation.child
    fails = isinstance(child, Serving) and not child.answering
    return (
        (EtcdNotAnswering(),) if fails and not observation.space.defragmenting else ()
    )


def announcement(
    observation: Observation,
    *,
    etcd_version: EtcdVersion | None,
    before: Announcement | None,
    state: PeerState | None = None,
    lineage: str | None = None,
) -> Announcement | None:
    """
    Build this node's gossip announcement. It changes rarely while etcd serves, since
    each change goes to all nodes.

    :param etcd_version: the version of the binary; None if it is not known yet.
    :param before: the last announcement; None if there was none.
    :param state: the part that is sent only to the nodes of this cluster.
    :param lineage: the lineage of this node's cluster; None if it has none.
    :return: None while this node does not know its node id: then it announces nothing
        new. None also for a copy of a running member, which stays out of the ring.
    """
    if observation.member_elsewhere is not None and before is None:
        return None
    node_id = observation.node_id
    if node_id is None and before is not None and not observation.data_in_place:
        # The data directory is gone, and the other nodes must be informed.
        node_id = before.node_id
    if node_id is None:
        return None
    data = held_member(observation)
    if data is None and observation.data is None and before is not None:
        # etcd runs on the data and did not answer: nothing has changed.
        data = before.data
    if lineage is None and before is not None and data == before.data is not None:
        lineage = before.lineage
    return Announcement(
        name=observation.local_name,
        node_id=node_id,
        status=_status(observation, before),
        etcd_version=etcd_version,
        data=data,
        lineage=lineage,
        state=state,
    )


def farewell(last: Announcement) -> Announcement:
    """Build the gossip announcement which says that this node is stopping."""
    return evolve(last, status=NodeStatus.STOPPING)


def _status(observation: Observation, before: Announcement | None) -> NodeStatus:
    child = observation.child
    unanswering = observation.lasted(EtcdNotAnswering())
    if unanswering is not None and unanswering >= NOT_ANSWERING_SECONDS:
        return NodeStatus.FAILED
    match child:
        case Serving(answering=True):
            is_learner = _is_learner(observation, before)
            return NodeStatus.LEARNING if is_learner else NodeStatus.RUNNING
        case Starting() if before and before.status is NodeStatus.FAILED:
            is_retry = observation.now - child.since < RETRY_SECONDS
            return NodeStatus.FAILED if is_retry else NodeStatus.PENDING
        case Serving() | Starting() | Absent():
            return NodeStatus.PENDING
        case Stopping():
            stuck = observation.now - child.since >= STOP_SECONDS
            return NodeStatus.FAILED if stuck else NodeStatus.STOPPING
        case ChildFailed():
            removed = child.problem.kind is ProblemKind.MEMBER_REMOVED
            return NodeStatus.FAILED if child.gave_up or removed else NodeStatus.PENDING
        case _:
            assert_never(child)


def _is_learner(observation: Observation, before: Announcement | None) -> bool:
    """
    Whether the local member is a learner. If etcd did not answer, the last announcement
    decides.
    """
    if observation.status is not None:
        return observation.status.role is EtcdRole.LEARNER
    return before is not None and before.status is NodeStatus.LEARNING


_MAX_REPORTED_HOLDERS = 8
"""
The maximum number of nodes that a report names as having etcd data.

For e2d it only matters whether any such node exists; the names help an operator.
"""


class NoStore(Enum):
    """
    Why a node offers no snapshot store, so that the others skip it as a writer.

    Gossip has an empty ``store`` for all four. Only the first also lacks ``store_id``.
    """

    NOT_CONFIGURED = auto()
    """The node has no ``snapshot.file``."""
    FAILING = auto()
    """The node cannot write the heartbeat, without which the cluster looks lost."""
    OUTVOTED = auto()
    """More voters have another store than have this node's."""
    GIVES_WAY = auto()
    """Another node has more cautious settings: see Note [Giving way]."""


def why_no_store(situation: Situation) -> NoStore | None:
    """Why this node offers no snapshot store to its cluster; None if it offers one."""
    observation = situation.observation
    if situation.policy.store is None:
        return NoStore.NOT_CONFIGURED
    if observation.store_fails and observation.quorum:
        return NoStore.FAILING
    if has_minority_store(situation):
        return NoStore.OUTVOTED
    if gives_way(situation, snapshot_interval(situation)):
        return NoStore.GIVES_WAY
    return None


def own_state(
    situation: Situation,
    *,
    before: PeerState | None,
    invitation: Invitation | None,
    summary: NodeSummary | None = None,
) -> PeerState:
    """
    Build the state that this node gossips to the other nodes of its cluster.

    :param before: the state that was sent last.
    :param invitation: this node's invitation for another node to join, if any.
    """
    observation = situation.observation
    data, member = own_data(observation, situation.policy)
    running = data is DataKind.HOLDS and member is None
    if running and before is not None and before.data is DataKind.HOLDS:
        # etcd runs on the data and did not answer: nothing has changed.
        member = before.member
    return PeerState(
        data=data,
        member=member,
        required_size=situation.policy.required_size,
        bootstrap_record=observation.bootstrap_record,
        store=None if why_no_store(situation) else situation.policy.store,
        paused=situation.pause is not None,
        unanswered=tuple(
            sorted(
                member_id
                for member_id, answer in observation.answers.items()
                if answer is None
            )
        ),
        invitation=invitation,
        seen_positions=observation.seen_positions,
        voter_list=_voter_list_to_report(situation, data, before),
        recovery=state_to_report(situation),
        confirmations=observation.confirmations,
        trust=None if observation.ca_file is None else observation.ca_file.report,
        instance_id=observation.instances.own_id,
        maintenance=own_report(situation),
        change_log=observation.change_log,
        summary=summary and evolve(summary, given_up=situation.observation.given_up),
        ignores_new_clients=observation.ignores_new_clients,
        copies_database=observation.space.copies_database,
        settings=observation.settings,
        store_id=situation.policy.store_id,
        only_line=observation.only_line,
        admission=admission_to_report(situation.membership),
        spares=spares_to_report(situation.membership),
        data_end=own_end(observation),
        cannot_act=observation.cannot_act,
        max_learners=observation.max_learners,
        data_holders=()
        if data is DataKind.HOLDS
        else observation.data_holders[:_MAX_REPORTED_HOLDERS],
    )


def _voter_list_to_report(
    situation: Situation, data: DataKind | None, before: PeerState | None
) -> VoterList | None:
    """
    The list of voters that this node gossips to report a lost quorum, or None.

    The list is sent at once if etcd has failed, and otherwise after a delay. A recovery
    needs the list even if there is a quorum.
    """
    observation = situation.observation
    view = situation.recovery
    # A new member may have no list, or no position. Silence would claim a quorum.
    known = observation.voter_list or newest_voter_list(situation)
    if known is None or data is not DataKind.HOLDS:
        return None
    known = evolve(known, last=known.last or LogPosition(term=0, index=0))
    if not view.is_idle and (view.has_work or view.successor(known.cluster_id)):
        return known
    reported = before is not None and before.voter_list is not None
    lasted = seconds_without_quorum(observation)
    due = isinstance(observation.child, ChildFailed) or lasted >= REPORTED_AFTER
    return known if not observation.quorum and (reported or due) else None
