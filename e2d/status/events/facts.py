"""
Summarizes the node's and cluster's state in each turn; changes become events. Pure.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta

from attrs import evolve, field, frozen

from e2d.cluster.diagnosis.causes import error_for
from e2d.cluster.etcd_keys import ClusterKeys
from e2d.cluster.observation import Observation
from e2d.cluster.recovery.quarantine import is_closed_for_auth, is_quarantined
from e2d.cluster.restarts.record import RestartRecord
from e2d.cluster.restarts.rules import restart_record, whole_reason
from e2d.cluster.situation import Situation
from e2d.model import (
    Alarm,
    ClusterID,
    EtcdRole,
    Job,
    JobKind,
    MemberID,
    Pause,
    RestorePhase,
)
from e2d.model.codes import Code
from e2d.model.etcd import endpoints_of
from e2d.model.maintenance import DefragRequest
from e2d.status.document import Status
from e2d.status.findings import Finding
from e2d.status.health import backup_risk
from e2d.status.order_status import last_restore
from e2d.status.report import PlanReport, RecoveryReport
from e2d.status.warnings import StatusWarning

_RESTORING = {Code.RESTORE_DUE.value, Code.RESTORING.value, Code.QUARANTINED.value}
_NOT_YET_OPEN = {RestorePhase.INSTALL, RestorePhase.QUARANTINE}


@frozen(kw_only=True)
class ClusterSummary:
    """
    A summary of a cluster that serves with quorum. Differences between summaries become
    events for hooks.

    :param local: this node's member.
    :param voters: their names; empty for one that was never started.
    :param serving: the voters whose e2d can use its etcd, and so notices events.
    :param silent: the voters that did not answer in this turn, or serve no clients.
    :param down: the voters that have been silent for a while; filled in by the event
        log.
    :param restored_here: whether this node restored the cluster from a backup or from a
        survivor's data.
    :param last_restore: what is known of the last restore.
    :param full: whether the alarm NOSPACE is raised; None if that is not known.
    :param keys: e2d's own keys in etcd; None if they are not known.
    :param restart: the record of rolling restarts; None if it is not known.
    :param restart_advice: see `e2d.cluster.restarts.rules.whole_reason`.
    """

    cluster_id: ClusterID
    local: MemberID
    voters: Mapping[MemberID, str]
    serving: frozenset[MemberID]
    endpoints: tuple[str, ...]
    leader: MemberID | None
    silent: frozenset[MemberID]
    down: frozenset[MemberID] = frozenset()
    restored_here: bool = False
    last_restore: RecoveryReport = field(factory=RecoveryReport)
    full: bool | None = None
    keys: ClusterKeys | None = None
    restart: RestartRecord | None = None
    restart_advice: str | None = None


@frozen
class BackupState:
    """
    What triggers the events about backups.

    :param failure: why they fail on this node.
    :param saved_until: up to when the store is known to have all writes; None if that
        is not known, or while backups fail on any node.
    """

    failure: str | None = None
    saved_until: datetime | None = None


@frozen(kw_only=True)
class Summary:
    """
    What one turn saw and decided. Changes between turns become events.

    :param now: seconds of the reactor's clock.
    :param alive: the etcd members of the other live nodes whose e2d is new enough to
        run event hooks.
    :param cluster: the cluster as this node sees it; None if it sees none.
    :param elsewhere: if ``cluster`` is None, the cluster in which other nodes have a
        quorum.
    :param without_quorum: the cluster in which this node's voter answers but has no
        quorum, unless a restore is the reason.
    :param cause: the error that explains the lack of a quorum, if there is one.
    :param to_replace: the clusters that a restore would replace; None unless one is due
        or under way.
    :param failed_at: when an earlier e2d process sent a ``backup-failed`` event that it
        never reported as resolved.
    :param defrag: the last defragmentation of this member that no operator ordered.
    :param agent: what a backup agent has seen. It never has a ``cluster``.
    :param slowness: the warnings of a slow etcd; None: not known.
    :param findings: give the events their words, but trigger none.
    """

    now: float
    at: datetime
    node: str
    plan: PlanReport
    alive: frozenset[MemberID]
    cluster: ClusterSummary | None = None
    elsewhere: ClusterID | None = None
    without_quorum: ClusterID | None = None
    cause: str | None = None
    to_replace: frozenset[ClusterID] | None = None
    backups: BackupState = BackupState()
    failed_at: datetime | None = None
    pause: Pause | None = None
    defrag: Job | None = None
    agent: Observation | None = None
    slowness: Sequence[StatusWarning] | None = None
    findings: Sequence[Finding] = ()

    @property
    def keys(self) -> ClusterKeys | None:
        """e2d's keys in etcd; None: not known."""
        source = self.cluster or self.agent
        return None if source is None else source.keys


def backup_state(status: Status) -> BackupState:
    """Whether the backups fail, or else what they are known to hold."""
    backups = status.snapshots
    if backups is None or status.loop.problem:
        return BackupState()
    if status.agent and status.plan.kind == "wait":
        return BackupState(status.plan.reason)
    # The next agent takes over from one that fails, and an agent's risk covers that.
    if backup_risk(backups) or (status.warning_nodes(Code.BACKUP) and not status.agent):
        return BackupState(backups.failure)
    all_would_warn = all(node.summary for node in status.other_nodes)
    if backups.loss_seconds is not None and all_would_warn:
        return BackupState(None, status.at - timedelta(seconds=backups.loss_seconds))
    return BackupState(None, backups.newest.taken_at if backups.newest else None)


def summarize(situation: Situation, plan: PlanReport, backups: BackupState) -> Summary:
    """
    Summarize the node's and cluster's state in one turn. Events are derived from
    changes between summaries.
    """
    observation = situation.observation
    job = observation.jobs.get(JobKind.DEFRAG)
    request = None if job is None else job.request
    automatic = isinstance(request, DefragRequest) and request.order is None
    quarantined = is_quarantined(situation)
    summary = Summary(
        now=observation.now,
        at=observation.now_at,
        node=observation.local_name,
        plan=plan,
        alive=frozenset(
            peer.member_id
            for peer in situation.peers
            # Nodes have sent a summary since the version of e2d that brought hooks.
            if peer.alive and peer.member_id and peer.state and peer.state.summary
        ),
        cluster=None if quarantined or observation.agents else _cluster(situation),
        backups=backups,
        pause=situation.pause,
        defrag=job if automatic else None,
    )
    if observation.agents is not None:
        return evolve(summary, agent=observation)
    is_restored = quarantined and not is_closed_for_auth(situation)
    if is_restored or (plan.code in _RESTORING and not observation.quorum):
        return evolve(summary, to_replace=_to_replace(situation))
    if observation.quorum:
        return summary
    serving = (node.holds for node in situation.recovery.others if node.has_quorum)
    summary = evolve(summary, elsewhere=next(serving, None))
    own = observation.status
    if own is None or own.role is not EtcdRole.VOTER or situation.recovery.has_work:
        return summary
    error, _ = error_for(Code.NO_QUORUM, situation)
    cause = str(error) if error else None
    return evolve(summary, without_quorum=own.cluster_id, cause=cause)


def _cluster(situation: Situation) -> ClusterSummary | None:
    observation = situation.observation
    status = observation.status
    members = observation.members
    restore = observation.recovery_record.committed
    if status is None or members is None:
        return None
    membership = situation.membership
    if membership is None:
        return None
    restored_here = (
        restore is not None
        and restore.cluster_id == status.cluster_id
        and restore.restorer.node_id == observation.node_id
    )
    silent = frozenset(
        voter.member_id
        for voter in membership.voters
        if (voter.asked and not voter.answer) or (voter.fault and not voter.local)
    )
    return ClusterSummary(
        cluster_id=status.cluster_id,
        local=status.member_id,
        voters={voter.member_id: voter.member.name for voter in membership.voters},
        serving=frozenset(
            voter.member_id
            for voter in membership.voters
            if membership.can_coordinate(voter) and (voter.answer or not voter.asked)
        ),
        endpoints=endpoints_of(members),
        leader=status.leader,
        silent=silent,
        restored_here=restored_here,
        last_restore=last_restore(situation),
        full=None
        if observation.alarms is None
        else bool(observation.alarmed(Alarm.NO_SPACE)),
        keys=observation.keys,
        restart=restart_record(observation),
        restart_advice=whole_reason(situation),
    )


def _to_replace(situation: Situation) -> frozenset[ClusterID]:
    """
    The IDs of the clusters that a restore replaces: all on disks or in the snapshot
    store, except the restored cluster.
    """
    view = situation.recovery
    new = {
        record.committed.cluster_id
        for node in view.nodes
        if (record := node.state.record).committed is not None
        and (record.phase in _NOT_YET_OPEN or (record.phase and node.has_quorum))
    }
    return frozenset(
        {*view.held, *(stored.cluster_id for stored in view.store.clusters)} - new
    )
