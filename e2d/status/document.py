"""
``/status`` and ``/decisions`` as types, which the daemon writes and commands read.

Users write scripts against the JSON, so names never change;
``docs/reference/programming/api.rst`` describes them. IDs are strings in the form that
etcd's tools print, and durations are seconds. Unknown values are ``null``, and never
left out.

A command may talk to the daemon of the last release. So each new field needs a default,
here and in the classes of `e2d.status.report` that are used here. It may also talk to a
newer daemon. So words such as states are strings here, never enums.
"""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime, timedelta
from typing import TYPE_CHECKING

from attrs import asdict, evolve, field, fields_dict, frozen

from e2d.advice import Advice, Command
from e2d.advice.target import Target
from e2d.model import Alarm, EtcdStatus, format_id
from e2d.model.codes import Code
from e2d.model.limits import Usage
from e2d.model.summary import NodeSummary, NodeWarning, Paused
from e2d.status.json_form import Document
from e2d.status.report import (
    AgentReport,
    ChildReport,
    Decision,
    DiscoveryReport,
    DrillReport,
    JobReport,
    LoopReport,
    NodeReport,
    OtherNode,
    PlanReport,
    RecoveryReport,
    Report,
    RestartReport,
    RotationReport,
    SettingsReport,
    SnapshotReport,
    SpaceReport,
)
from e2d.status.ring_report import RingReport
from e2d.status.text import format_time, turn_text
from e2d.status.warnings import display_order

if TYPE_CHECKING:
    from e2d.cluster.etcd_keys import LastSnapshot, MassDelete
    from e2d.cluster.membership.members import MemberReport
    from e2d.model import Pause


@frozen(kw_only=True)
class LocalMember:
    """
    The status of this node's etcd member in ``/status``; see `e2d.model.EtcdStatus`.
    """

    member_id: str
    cluster_id: str
    leader: str | None
    role: str
    revision: int
    raft_term: int
    raft_index: int
    raft_applied_index: int | None
    version: str
    db_size_bytes: int
    db_size_in_use_bytes: int | None
    errors: tuple[str, ...]


@frozen(kw_only=True)
class Member:
    """
    An etcd member in ``/status``, with e2d's assessment of its health.

    :param lag_entries: how many entries of the leader's log it has yet to apply.
    :param leaving: whether an operator has asked for its removal.
    :param outlook: when a failed voter will be replaced, or why it will not.
    :param problem: the error that this node gets from a member that does not serve, or
        from its e2d.
    :param problem_seconds: for how long that call has failed.
    :param remedy: what to do about that error, if its cause is known.
    """

    member_id: str
    name: str
    role: str
    started: bool
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...]
    standing: str | None
    since_seconds: float | None
    node: str | None
    version: str | None
    lag_entries: int | None
    leaving: bool
    outlook: str | None
    problem: str | None
    problem_seconds: float | None
    remedy: str | None


@frozen
class LastVoter:
    """
    A voter in the last known member list, which is shown while there is no quorum.
    """

    member_id: str
    name: str | None


@frozen
class RaisedAlarm:
    """An alarm of etcd, and the member that raised it."""

    member_id: str
    alarm: str


@frozen(kw_only=True)
class Cluster:
    """The cluster's members, quorum and alarms in ``/status``; see `ClusterReport`."""

    member: LocalMember | None
    members: tuple[Member, ...] | None
    size: int | None
    quorum: bool
    alarms: tuple[RaisedAlarm, ...] | None
    denied: str | None
    paused_nodes: tuple[str, ...]
    last_voters: tuple[LastVoter, ...]

    def raised(self, alarm: Alarm) -> bool:
        """Whether a member is known to have raised this alarm."""
        return any(one.alarm == alarm for one in self.alarms or ())


@frozen
class Snapshot:
    """A snapshot as the daemon describes it to the command line."""

    version: str
    revision: int
    taken_at: datetime
    stored_bytes: int

    @classmethod
    def of(cls, last: LastSnapshot) -> Snapshot:
        """Describe the last snapshot from e2d's record of it in etcd."""
        return cls(last.version, last.revision, last.taken_at, last.stored_bytes)


@frozen
class NewestSnapshot(Snapshot):
    """The cluster's newest snapshot."""

    age_seconds: float


@frozen
class Verified:
    """The last snapshot that passed a drill, and when it did."""

    version: str | None
    at: datetime
    age_seconds: float
    keys_compared: bool | None


@frozen(kw_only=True)
class Drill:
    """The results of drills, in ``/status``; see `DrillReport`."""

    verified: Verified | None
    problem: str | None
    skipped: str | None
    passed: int
    failures: int
    ended_at: datetime | None


@frozen(kw_only=True)
class Snapshots(SnapshotReport):
    """The backups in ``/status``: this node's report and the newest snapshot."""

    drill: Drill | None = None  # type: ignore[assignment] # the JSON has ages
    newest: NewestSnapshot | None


@frozen(kw_only=True)
class ManyKeysDeleted:
    """A recent mass delete, in ``/status`` and in its event; see `MassDelete`."""

    deleted_at: datetime
    first_revision: int
    last_revision: int
    keys_before: int
    keys_left: int

    @classmethod
    def of(cls, record: MassDelete | None, now: datetime) -> ManyKeysDeleted | None:
        """Describe e2d's record in etcd; None unless it is recent."""
        if record is None or not record.is_recent(now):
            return None
        return cls(
            deleted_at=record.at,
            first_revision=record.first_revision,
            last_revision=record.last_revision,
            keys_before=record.keys_before,
            keys_left=record.keys_left,
        )

    def describe(self, *options: str) -> str:
        """Say what has happened, and advise ``keys history`` with these options."""
        since = str(self.first_revision)
        return Advice(
            f"Many keys were deleted: {self.keys_left:,} of {self.keys_before:,} were"
            f" left at {format_time(self.deleted_at)}. To see the deletes, run ",
            Command("e2d keys history --prefix", "", "--since", since, *options),
        )


@frozen
class Certificate:
    """One of this node's certificates, with its expiry."""

    kind: str
    path: str
    expires_at: datetime
    days_left: float


@frozen(kw_only=True)
class Status:
    """
    The JSON document that the daemon serves at ``/status``; see `Report`.

    :param warning_details: the warnings of all reachable nodes, the most urgent first.
    :param sent: the JSON that a command read it from, with fields that are not known.
    """

    at: datetime
    ready: bool
    writable: bool | None
    safe_to_stop: bool
    node: NodeReport
    etcd: ChildReport
    cluster: Cluster
    gossip: RingReport | None
    data: str
    plan: PlanReport
    loop: LoopReport
    pause: Paused | None
    snapshots: Snapshots | None
    recovery: RecoveryReport
    ca_rotation: RotationReport | None
    restart: RestartReport | None
    reserved_by: str | None
    space: SpaceReport
    discovery: DiscoveryReport | None
    certificates: tuple[Certificate, ...]
    limits: tuple[Usage, ...]
    jobs: tuple[JobReport, ...]
    other_nodes: tuple[OtherNode, ...]
    agent: AgentReport | None
    settings: SettingsReport
    warnings: tuple[str, ...]
    warning_details: tuple[NodeWarning, ...]
    many_keys_deleted: ManyKeysDeleted | None = None
    sent: Document = field(factory=dict, eq=False, metadata={"json": False})

    def summary_from(self, node: str | None) -> NodeSummary | None:
        """The status summary that another node gossips, if that node is reachable."""
        return next(
            (other.summary for other in self.other_nodes if other.name == node), None
        )

    def warning_nodes(self, code: Code) -> set[str | None]:
        """The nodes that have a warning with this code."""
        return {one.node for one in self.warning_details if one.code == code.value}


@frozen
class Decisions:
    """The document at ``/decisions``: the control loop's last plans, oldest first."""

    decisions: tuple[Decision, ...]


@frozen
class BackupGoal:
    """
    The state whose backup ``e2d wait`` awaits, and its cluster's store folder.

    :param auth_revision: None if etcd has not told it.
    """

    folder: str
    revision: int
    auth_revision: int | None = None
    auth_enabled: bool = False


@frozen
class WaitAnswer:
    """
    The result of checking a condition of ``e2d wait`` once.

    :param reason: why the condition does not hold; None if it does.
    :param goal: the revision whose backup is awaited. The client sends it back with its
        next request, since the daemon may restart.
    :param warning: what the user should know even if the condition holds.
    """

    reason: str | None
    goal: BackupGoal | None = None
    warning: str | None = None


def turn_of(status: Status) -> str | None:
    """Say which member has the turn to stop, if any."""
    if not status.reserved_by:
        return None
    answering = {
        member.name for member in status.cluster.members or () if member.version
    }
    return turn_text(status.reserved_by, answers=status.reserved_by in answering)


def target_of(status: Report | Status) -> Target:
    """
    The sockets and configuration file to put into commands that a status suggests.
    """
    return status.node.target(status.other_nodes)


def pause_in_force(report: Report) -> Pause | None:
    """The operator's pause of e2d, unless it had expired when the report was made."""
    pause = report.pause
    return None if pause is None or pause.until_at <= report.at else pause


def status_of(report: Report) -> Status:
    """Convert the daemon's internal report into the public ``/status`` document."""
    day = timedelta(days=1)
    warnings = [warning.published(report.node.name) for warning in report.warnings]
    for node in report.other_nodes:
        if node.summary is not None:
            warnings += [
                evolve(warning, node=node.name) for warning in node.summary.details
            ]
    return Status(
        at=report.at,
        ready=report.ready,
        writable=report.writable,
        safe_to_stop=report.safe_to_stop,
        node=report.node,
        etcd=report.child,
        cluster=_cluster(report),
        gossip=report.ring,
        data=report.data,
        plan=report.plan,
        loop=report.loop,
        pause=Paused.of(pause_in_force(report)),
        snapshots=_snapshots(report),
        recovery=report.recovery,
        ca_rotation=report.ca_rotation,
        restart=report.restart,
        reserved_by=report.reserved_by,
        space=report.space,
        discovery=report.discovery,
        certificates=tuple(
            Certificate(
                kind=certificate.kind,
                path=certificate.path,
                expires_at=certificate.expires_at,
                days_left=(certificate.expires_at - report.at) / day,
            )
            for certificate in report.certificates
        ),
        limits=report.limits,
        jobs=report.jobs,
        other_nodes=report.other_nodes,
        agent=report.agent,
        settings=report.settings,
        warnings=tuple(map(str, report.warnings)),
        warning_details=tuple(sorted(warnings, key=display_order)),
        many_keys_deleted=ManyKeysDeleted.of(report.mass_delete, report.at),
    )


def _cluster(report: Report) -> Cluster:
    cluster = report.cluster
    alarms = None
    if cluster.alarms is not None:
        alarms = tuple(RaisedAlarm(*alarm) for alarm in cluster.alarms)
    return Cluster(
        member=None if cluster.status is None else _local_member(cluster.status),
        members=None if cluster.members is None else tuple(_members(report)),
        size=cluster.size,
        quorum=cluster.quorum,
        alarms=alarms,
        denied=cluster.denied,
        paused_nodes=cluster.paused_nodes,
        last_voters=tuple(
            LastVoter(format_id(voter.member_id), voter.name)
            for voter in cluster.last_voters
        ),
    )


def _local_member(status: EtcdStatus) -> LocalMember:
    values = {name: getattr(status, name) for name in fields_dict(LocalMember)}
    return evolve(
        LocalMember(**values),
        member_id=format_id(status.member_id),
        cluster_id=format_id(status.cluster_id),
        leader=None if status.leader is None else format_id(status.leader),
        role=status.role.value,
    )


def _members(report: Report) -> Iterator[Member]:
    cluster = report.cluster
    judgements = {judged.member_id: judged for judged in cluster.member_reports}
    answers = {
        answer.member_id: answer
        for answer in (*cluster.answers, cluster.status)
        if answer
    }
    leader = next(
        (answer for answer in answers.values() if answer.leader == answer.member_id),
        None,
    )
    outlooks: dict[str, str] = {}
    if report.ready:
        for node in report.other_nodes:
            if node.summary:
                outlooks.update(node.summary.outlooks)
        outlooks.update(cluster.outlooks)
    for member in cluster.members or ():
        judged = judgements.get(member.member_id)
        problem = None if judged is None else judged.problem
        answer = answers.get(member.member_id)
        yield Member(
            member_id=format_id(member.member_id),
            name=member.name,
            role=member.role.value,
            started=member.started,
            peer_urls=member.peer_urls,
            client_urls=member.client_urls,
            standing=None if judged is None else judged.health,
            since_seconds=None if judged is None else _since(judged, report.ring),
            node=None if judged is None else judged.node,
            problem=None if problem is None else problem.text,
            problem_seconds=None if judged is None else judged.problem_seconds,
            remedy=None if problem is None else problem.remedy,
            version=None if answer is None else answer.version,
            lag_entries=None if answer is None else _lag(answer, leader),
            leaving=member.member_id in cluster.leaving,
            outlook=None if answer else outlooks.get(format_id(member.member_id)),
        )


def _since(member: MemberReport, ring: RingReport | None) -> float | None:
    """For how long a member has failed, including any time without a quorum."""
    times = [member.since_seconds]
    if member.health in ("unheard", "silent"):
        times += [
            node.unreachable_seconds
            for node in (ring and ring.members) or ()
            if node.member_id == format_id(member.member_id)
        ]
    return max((seconds for seconds in times if seconds is not None), default=None)


def _lag(answer: EtcdStatus, leader: EtcdStatus | None) -> int | None:
    """
    The number of Raft entries by which a member is behind the leader, if known.

    Members are asked one after the other, so under load it is seldom 0.
    """
    applied = answer.raft_applied_index or answer.raft_index
    return None if leader is None else max(0, leader.raft_index - applied)


def _snapshots(report: Report) -> Snapshots | None:
    own = report.snapshots
    last = report.last_snapshot
    newest = None
    if own is None:
        return None
    if last is not None:
        age = (report.at - last.taken_at).total_seconds()
        newest = NewestSnapshot(**asdict(Snapshot.of(last)), age_seconds=age)
    drill = None if own.drill is None else _drill(own.drill, report.at)
    return Snapshots(**{**asdict(own, recurse=False), "drill": drill}, newest=newest)


def _drill(drill: DrillReport, now: datetime) -> Drill:
    record = drill.record
    verified = None
    if record is not None and record.verified and record.verified_at is not None:
        age = (now - record.verified_at).total_seconds()
        verified = Verified(
            record.verified, record.verified_at, age, record.keys_compared
        )
    return Drill(
        verified=verified,
        problem=record.problem.line if record and record.problem else None,
        skipped=record.skipped.line if record and record.skipped else None,
        passed=drill.passed,
        failures=drill.failures,
        ended_at=None if record is None else record.ended_at,
    )
