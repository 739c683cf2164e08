"""
The values behind the status command, the metrics and the log of decisions.

Note [Ready in alarm]
---------------------
An alarm holds for the whole cluster. With NOSPACE etcd refuses writes that would make
the database larger, but still reads and deletes. If its members were not ready then, a
load balancer would have none left, and nobody could read or make room. With CORRUPT it
is not known which member's data is right, so a read may be wrong. etcd's own
``/readyz`` (3.5.11 and later) makes the same distinction.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import TYPE_CHECKING

from attrs import field, frozen

from e2d.advice.problem import Problem
from e2d.advice.target import Target
from e2d.model import Alarm, EtcdMember, EtcdStatus, MemberID
from e2d.model.etcd import LongLock
from e2d.model.limits import ReplacedBackups, Usage
from e2d.model.summary import Difference, LossCost, NodeSummary
from e2d.status.ring_report import RingReport
from e2d.status.warnings import StatusWarning

if TYPE_CHECKING:
    from e2d.cluster.etcd_keys import DrillRecord, LastSnapshot, MassDelete
    from e2d.cluster.membership.members import MemberReport
    from e2d.model import Address, CertificateExpiry, DataKind, Pause, Voter
    from e2d.status.events import Event
    from e2d.status.performance import Sample


@frozen(kw_only=True)
class NodeReport:
    """
    The identity, version and paths of this e2d daemon, for the status.

    :param name: the node's name; None until it is known.
    :param node_id: None until the data directory has been read.
    :param started_at: when e2d was started.
    :param data_dir: the path of the data directory.
    :param config: the configuration file.
    :param socket: the actual path of the control socket.
    """

    name: str | None
    node_id: str | None
    cluster_name: str
    e2d_version: str
    pid: int
    started_at: datetime
    data_dir: str
    config: str
    socket: str

    def target(self, others: Iterable[OtherNode]) -> Target:
        """
        The nodes' control sockets and this node's configuration file, to put into
        suggested commands.
        """
        sockets = {node.name: node.summary.socket for node in others if node.summary}
        return Target(
            socket=self.socket,
            config=self.config if self.config.startswith("/") else None,
            sockets={**sockets, self.name or "": self.socket},
        )


@frozen(kw_only=True)
class ChildReport:
    """
    The state of the etcd process, for the status.

    :param state: ``absent``, ``starting``, ``serving``, ``not-answering``, ``stopping``
        or ``failed``. An adopted etcd is ``not-answering``, and never ``starting``,
        until e2d has seen it serve.
    :param version: the version of the running etcd, or else of the installed one.
    :param wanted_line: ``etcd.version``, if it is set and has an effect.
    :param binary: the etcd program.
    :param adopted: whether e2d found it running. ``for_seconds`` counts from then.
    :param for_seconds: how long it has been in this state; None if that is not timed.
    :param starts: how often it was executed or adopted by this daemon.
    :param failures_in_a_row: how often in a row etcd has failed.
    :param client_url: the client URL that is in use.
    :param peer_url: the peer URL that is in use.
    :param problem: why it is not running, one line; None if it is.
    :param remedy: what an operator can do about that problem.
    :param retry_in_seconds: when the next start comes, None if none is due.
    :param quarantined: whether it runs and keeps clients out.
    """

    state: str = "absent"
    pid: int | None = None
    version: str | None
    wanted_line: str | None = None
    binary: str = ""
    adopted: bool = False
    for_seconds: float | None = None
    starts: int = 0
    failures_in_a_row: int = 0
    client_url: str
    peer_url: str = ""
    problem: str | None = None
    remedy: str | None = None
    retry_in_seconds: float | None = None
    quarantined: bool = False


@frozen(kw_only=True)
class ClusterReport:
    """
    The cluster's state as etcd last reported it, with e2d's assessment of the members.

    :param status: None: this node's member did not answer.
    :param members: None: no quorum proved the list.
    :param alarms: member id in hexadecimal and the alarm; None: not known.
    :param denied: etcd's message if it denied a query; None: it denied none.
    :param list_denied: a majority has denied e2d the list of members.
    :param ignores_new_clients: this node's member answers only on old connections.
    :param has_lost_address: the host has lost an address on which the member listens.
    :param size: the target size; None: not known.
    :param size_undecodable: whether the record of the size can't be decoded.
    :param member_reports: e2d's judgement of the members, as far as it has one.
    :param first_to_go: the voters in the order in which they would be removed if there
        were too many.
    :param changes: how many changes this e2d has made to the membership, by kind.
    :param paused_nodes: the other live nodes that are paused, which holds this one too.
    :param answers: what the other members answered, those that did.
    :param last_voters: without quorum, the newest list that a reachable node has.
    :param leaving: the members whose removal an operator has asked for.
    :param outlooks: see `e2d.status.removal_status.outlooks`.
    """

    status: EtcdStatus | None
    members: tuple[EtcdMember, ...] | None
    alarms: tuple[tuple[str, str], ...] | None
    denied: str | None = None
    list_denied: bool = False
    ignores_new_clients: bool = False
    has_lost_address: bool = False
    size: int | None = None
    size_undecodable: bool = False
    member_reports: tuple[MemberReport, ...] = ()
    first_to_go: tuple[MemberID, ...] = ()
    changes: Mapping[str, int] = field(factory=dict)
    paused_nodes: tuple[str, ...] = ()
    answers: tuple[EtcdStatus, ...] = ()
    last_voters: tuple[Voter, ...] = ()
    leaving: frozenset[MemberID] = frozenset()
    outlooks: tuple[tuple[str, str], ...] = ()

    @property
    def quorum(self) -> bool:
        """
        Whether the cluster has quorum.

        It has if etcd returned the member list, or denied permission to read it, since
        either answer needs a majority.
        """
        return self.members is not None or self.list_denied

    def raised(self, alarm: Alarm) -> bool:
        """Whether any member is known to have raised this alarm."""
        return any(raised == alarm for _member, raised in self.alarms or ())


@frozen(kw_only=True)
class PlanReport:
    """
    The control loop's next action and its reason, for the status.

    :param kind: ``content`` (nothing to do), ``acting``, ``wait`` or ``halt``.
    :param code: identifies the reason to wait or halt, such as ``E2D-H03``; else None.
    :param reason: why this is the plan.
    :param remedy: what an operator can do about a wait or halt.
    :param steps: the planned actions, one line each.
    :param look_again_seconds: the time until the loop runs again, unless something
        wakes it.
    :param usual_seconds: for how long a healthy cluster may wait like this.
    :param cancels_recovery: whether e2d is giving up a recovery that has failed. A
        daemon of 1.6 sends None while it starts, or restarts etcd.
    """

    kind: str
    code: str | None
    reason: str
    remedy: str | None
    steps: tuple[str, ...]
    look_again_seconds: float
    usual_seconds: float = field(default=0.0, metadata={"json": False})
    cancels_recovery: bool | None = False


@frozen(kw_only=True)
class LoopReport:
    """
    The health of e2d's control loop.

    :param turns: how many turns the loop has made since e2d was started.
    :param failures: how many of them have failed.
    :param last_success_at: when a turn last succeeded; None if none has.
    :param last_success_age_seconds: how long ago that was.
    :param problem: why ``/healthz`` fails: the loop is stuck, or its turns fail.
    """

    turns: int
    failures: int
    last_success_at: datetime | None
    last_success_age_seconds: float | None
    problem: str | None


@frozen(kw_only=True)
class DrillReport:
    """
    The results of the drills.

    :param record: what the cluster's drills have found; None: there was none.
    :param passed: how many have passed on this node since e2d was started.
    :param failures: how many have failed.
    """

    record: DrillRecord | None = None
    passed: int = 0
    failures: int = 0


@frozen(kw_only=True)
class ChangeLogReport:
    """
    The state of the change log.

    All fields but ``writer`` are None unless this node writes the log.

    :param writer: the name of a node that writes the log; None if none is reachable.
    :param revision: the revision up to which the changes are stored.
    :param lag_seconds: the age of the oldest change that may not be stored yet; 0 if
        none.
    :param problem: why the log has fallen behind.
    :param merge_problem: why the log's objects were not merged or removed.
    :param gaps: the number of gaps in the log within its retention period.
    """

    revision: int | None = None
    lag_seconds: float | None = None
    problem: Problem | None = None
    merge_problem: Problem | None = None
    gaps: int | None = None
    writer: str | None = None


@frozen(kw_only=True)
class CopyReport:
    """
    The state of the second copy of the backups, which ``snapshot.copy`` configures.

    :param store: the URL of the copy.
    :param lag_seconds: how far the copy is behind the main backup store; None if no
        complete copy is known.
    :param problem: why copying fails or is late.
    :param notes: what else this node found when it last copied the backups.
    """

    store: str
    lag_seconds: float | None = None
    problem: Problem | None = None
    notes: tuple[str, ...] = ()


@frozen(kw_only=True)
class SnapshotReport(LossCost):
    """
    The state of the cluster's backups as this node sees it, for the status.

    :param store: the URL of the backup store.
    :param interval: seconds between two snapshots.
    :param taking: whether this node is taking a snapshot now.
    :param taken: how many snapshots this node has taken since e2d was started.
    :param failures: how many of its snapshots have failed since e2d was started.
    :param problem: why the last snapshot failed; None if it did not, or if another node
        takes the snapshots.
    :param last_seconds: how long this node's last snapshot took.
    :param prune_problem: why old snapshots were not removed; None also if the store is
        set up to keep them all.
    :param encrypted: whether the newest snapshot is encrypted; None if not known.
    :param blind: whether this node could not open the snapshot, because it lacks the
        key.
    :param changes: the state of the change log; None if it is switched off. All its
        fields but ``writer`` are None unless this node writes the log.
    :param stored_age_seconds: the age of the newest change that the store had when this
        node last looked.
    :param drill: the state of drills; None if they are switched off.
    :param failure: why any part of the backups fails on this node.
    :param late: a warning that the change log is far behind, whichever node writes it.
    :param copy: the second copy of the backups; None without ``snapshot.copy``.
    :param replaced: the backups of earlier generations; None if none are known.
    """

    store: str
    interval: float
    taking: bool = False
    taken: int = 0
    failures: int = 0
    problem: Problem | None = None
    last_seconds: float | None = None
    prune_problem: Problem | None = None
    encrypted: bool | None = None
    blind: bool = False
    changes: ChangeLogReport | None = None
    stored_age_seconds: float | None = None
    drill: DrillReport | None = None
    failure: str | None = None
    late: str | None = None
    copy: CopyReport | None = None
    replaced: ReplacedBackups | None = None


@frozen(kw_only=True)
class DiscoveryReport:
    """
    The result of the last lookups of peers with the provider of ``discovery.type``.

    :param source: where the peers are looked up.
    :param problem: why the last lookup failed, if it did.
    :param refused: whether it was refused for lack of credentials or rights.
    :param age_seconds: the age of the last answer; None if there was none since e2d
        started.
    :param instances: how many instances are ``running``, ``going`` and ``gone``.
    """

    source: str
    problem: Problem | None
    refused: bool
    age_seconds: float | None
    instances: Mapping[str, int]


@frozen(kw_only=True)
class JobReport:
    """
    The progress of a running background job.

    See `e2d.model.jobs.JobProgress`.

    :param kind: ``restore``, ``salvage``, ``claim``, ``compare``, ``drill`` or
        ``defrag``.
    :param stage: what the job is doing, in a few words.
    :param done_bytes: how much of this stage is done; None if that is not counted.
    :param total_bytes: the bytes to process in this stage; None if that is not known.
    :param for_seconds: how long the job has been running.
    """

    kind: str
    stage: str
    done_bytes: int | None
    total_bytes: int | None
    for_seconds: float

    @property
    def percent(self) -> int | None:
        """
        The progress of the job's current stage in percent; None if it is not counted.
        """
        if self.done_bytes is None or not self.total_bytes:
            return None
        return min(100, 100 * self.done_bytes // self.total_bytes)


@frozen
class OtherNode:
    """
    Another reachable node of this cluster, as the status shows it.

    :param summary: what the node gossips about its state; None if it has sent nothing.
    """

    name: str
    summary: NodeSummary | None


@frozen(kw_only=True)
class RecoveryReport:
    """
    The cluster's past restores, and any recovery that is under way.

    :param generation: the generation that is stored in etcd; None if unknown.
    :param committed: the generation that the last known restore created, if any.
    :param restores: how often this e2d has restored the cluster.
    :param two_clusters: whether another cluster has the same name and data of its own.
    :param order: the current recovery order: ``snapshot``, ``survivors``, ``keep`` or
        ``stop``; None if there is none.
    :param by: who gave that order; None if e2d itself did, or there is none.
    :param problem: why the last order was given up.
    :param waits_for: what a restore that is due or under way waits for.
    :param remedy: what an operator can do about that.
    :param as_of: the time up to which the restored backup had all writes; None if
        unknown.
    :param kubernetes_restored: whether data of Kubernetes was restored in the last day.
    :param patroni: has ``switchover`` if a restore in the last day cancelled one of
        Patroni's.
    :param restored_recently: whether the cluster was restored in the last day.
    :param moved_from: the generation that this one continues, if only moves of a single
        node have raised the generation since; else None.
    :param long_locks: the locks that are still blocked since the last restore.
    :param damaged_written_at: the last write to the data that ``recovery.onDamage`` has
        replaced in the last restore; None for any other restore.
    """

    generation: int | None = None
    committed: int | None = None
    restores: int = 0
    two_clusters: bool = False
    order: str | None = None
    order_id: str | None = None
    by: str | None = None
    problem: str | None = None
    waits_for: str | None = None
    remedy: str | None = None
    as_of: datetime | None = None
    kubernetes_restored: bool = False
    patroni: tuple[str, ...] = ()
    restored_recently: bool = False
    moved_from: int | None = None
    long_locks: tuple[LongLock, ...] = ()
    damaged_written_at: datetime | None = None

    @property
    def restored_generation(self) -> int | None:
        """The generation that the last restore or rollback began; 1 without any."""
        return self.moved_from or self.generation


@frozen(kw_only=True)
class RotationReport:
    """
    The progress of the last requested step in a rotation of the CA.

    See `e2d.model.trust.RotationOrder`.

    :param order: the number of the order.
    :param old: the CA that is replaced.
    :param new: the CA that replaces it.
    :param step: its goal: ``trust``, ``issue``, ``drop``, or ``old`` for an abort.
    :param finished: whether the whole rotation is over.
    :param waits_for: a line for each reason why the step is not done.
    :param nodes: the names of the nodes that take part.
    :param ca_cert: the path of this node's CA file.
    """

    order: int
    old: str
    new: str
    step: str
    finished: bool
    waits_for: tuple[str, ...]
    nodes: tuple[str, ...]
    ca_cert: str


@frozen(kw_only=True)
class RestartReport:
    """
    The last rolling restart or defragmentation.

    See `e2d.cluster.restarts.record.RestartRecord`.

    :param order: the number of the order.
    :param by: who gave it.
    :param state: ``running``, ``blocked`` until an operator acts, ``ended`` early, or
        ``done``.
    :param reason: what it waits for, or why it ended; None if it is done.
    :param restarting: the name of the member that has the lock; None if it is free.
    :param pending: the names of the members that have yet to take their turn.
    :param restarted: the names of the members that have taken it.
    :param skipped: the names of the members that were left out.
    :param task: ``restart`` or ``defrag``.
    :param advice: the whole reason from the node that gave up, if that is long or has a
        command; else None.
    """

    order: int
    by: str | None
    state: str
    reason: str | None
    restarting: str | None
    pending: tuple[str, ...]
    restarted: tuple[str, ...]
    skipped: tuple[str, ...]
    task: str = "restart"
    advice: str | None = None

    @property
    def is_ordered(self) -> bool:
        """Whether an operator's rolling restart or defragmentation is under way."""
        return bool(self.pending) and self.state in {"running", "blocked"}


@frozen(kw_only=True)
class MemberSpace:
    """
    One member's database size and quota. Unknown values are None.

    :param size_bytes: the size of its database file.
    :param in_use_bytes: that size without the free pages.
    :param quota_bytes: its quota, if the member's node reports it.
    """

    member_id: str
    name: str
    size_bytes: int | None
    in_use_bytes: int | None
    quota_bytes: int | None


@frozen(kw_only=True)
class SpaceReport:
    """
    The free space in this member's database and on its disk.

    :param quota_bytes: the running etcd's quota; None if it has none.
    :param disk_free_bytes: the free space on the fullest disk of the data directory.
    :param growing: whether the size in use grows; None if that is not known.
    :param full_in_seconds: an estimate of when the database will be full; None unless
        it is growing.
    :param members: the figures of each member; None without quorum.
    :param defrag_frees_bytes: what a defragmentation would free; None unless one is
        due.
    :param defrag_waits_for: why that defragmentation does not begin; None if it only
        awaits this member's turn.
    :param defragmenting: whether a defragmentation is running here.
    :param defrags: how many ``online`` and ``offline`` defragmentations have succeeded
        since e2d was started.
    """

    quota_bytes: int | None = None
    disk_free_bytes: int | None = None
    growing: bool | None = None
    full_in_seconds: float | None = None
    members: tuple[MemberSpace, ...] | None = None
    defrag_frees_bytes: int | None = None
    defrag_waits_for: str | None = None
    defragmenting: bool = False
    defrags: Mapping[str, int] = field(factory=lambda: {"offline": 0, "online": 0})


@frozen(kw_only=True)
class AgentReport:
    """
    The part of the status that only a backup agent has.

    :param risk: why the backups are not known to be current; None if they are.
    :param others: the names of the other agents; None while this agent waits, or has
        halted because of its etcd.
    :param failing: the other agents that cannot write backups; None in the same cases.
    """

    risk: str | None = None
    others: tuple[str, ...] | None = None
    failing: tuple[str, ...] | None = None


@frozen(kw_only=True)
class SettingsReport:
    """
    The state of the configuration keys on which all nodes should agree.

    :param differences: the shared keys in which nodes differ (E2D-W78).
    :param changed: the shared keys that have changed on this node in the last day.
    :param old_pruners: the nodes that are not known to spare kept snapshots; None if
        that is not known.
    """

    differences: tuple[Difference, ...] = ()
    changed: tuple[str, ...] = ()
    old_pruners: tuple[str, ...] | None = None


@frozen(kw_only=True)
class Report:
    """
    The daemon's whole status at one moment.

    :param data: the state of the data directory in a line.
    :param data_kind: the same in a word; None until the directory has been read.
    :param safe_to_stop: stopping this node leaves a serving majority.
    :param reserved_by: the name of the member that has reserved the turn to stop.
    :param warnings: what an operator should know.
    :param api: where the status page listens; None while it does not.
    :param ring: the gossip ring; None: this node does not take part in any.
    :param snapshots: None: no store is configured.
    :param ca_rotation: None: the CA was never rotated, or not known.
    :param restart: None: there was no rolling restart, or not known.
    :param last_snapshot: the newest of the cluster; None: there is none, or not known.
    :param recorded_snapshot: the same, or else the one from before a restore.
    :param mass_delete: the last one, however old.
    :param times_full: how often this node has found the database full.
    :param events: the last ones that this node has seen, oldest first.
    :param hook_failures: how often each hook has failed, in the configuration's order.
    :param samples: of etcd's metrics in the last hour. An agent has none.
    """

    at: datetime
    node: NodeReport
    child: ChildReport
    cluster: ClusterReport
    data: str
    plan: PlanReport
    loop: LoopReport
    pause: Pause | None
    safe_to_stop: bool
    data_kind: DataKind | None = None
    warnings: tuple[StatusWarning, ...] = ()
    api: Address | None = None
    ring: RingReport | None = None
    snapshots: SnapshotReport | None = None
    last_snapshot: LastSnapshot | None = None
    recorded_snapshot: LastSnapshot | None = None
    mass_delete: MassDelete | None = None
    recovery: RecoveryReport = RecoveryReport()
    discovery: DiscoveryReport | None = None
    certificates: tuple[CertificateExpiry, ...] = ()
    jobs: tuple[JobReport, ...] = ()
    restart: RestartReport | None = None
    reserved_by: str | None = None
    ca_rotation: RotationReport | None = None
    space: SpaceReport = SpaceReport()
    times_full: int = 0
    events: tuple[Event, ...] = ()
    hook_failures: tuple[int, ...] = ()
    other_nodes: tuple[OtherNode, ...] = ()
    agent: AgentReport | None = None
    samples: tuple[Sample, ...] = ()
    limits: tuple[Usage, ...] = ()
    settings: SettingsReport = SettingsReport()

    @property
    def ready(self) -> bool:
        """
        Whether etcd serves clients on this node, with quorum.

        False while e2d's control loop has a problem, or the alarm CORRUPT is raised:
        see Note [Ready in alarm]. A backup agent is ready while the backups are
        current.
        """
        if self.agent is not None:
            return self.agent.risk is None
        return (
            self.loop.problem is None
            and self.child.state == "serving"
            and not self.child.quarantined
            and self.cluster.quorum
            and not self.cluster.ignores_new_clients
            and not self.cluster.has_lost_address
            and not self.cluster.raised(Alarm.CORRUPT)
        )

    @property
    def writable(self) -> bool | None:
        """Whether etcd accepts writes here; None: not known."""
        if not self.ready and not self.agent:
            return False
        if self.cluster.alarms is None or self.agent:
            return None
        return not self.cluster.raised(Alarm.NO_SPACE)


@frozen(kw_only=True)
class Decision:
    """
    An entry in the log of decisions: a new plan of the control loop, with the
    observations behind it.

    :param at: when the plan was made.
    :param plan: what e2d decided to do, and why.
    :param observation: the facts from which the plan was made, a line each, without
        secrets.
    :param outcome: what came of its steps: ``done``, ``nothing to do`` or the error.
    """

    at: datetime
    plan: PlanReport
    observation: tuple[str, ...]
    outcome: str
