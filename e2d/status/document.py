"""
``/status`` and ``/decisions`` as types, which the daemon writes and commands read.

Users write scripts against the JSON, so names never change. They read the docstrings
of the fields in the schemas that ``docs/tools/json_schemas.py`` makes. IDs are strings
in the form that etcd's tools print, and durations are seconds. Unknown values are
``null``, and never left out.

A command may talk to the daemon of the last release. So each new field needs a default,
here and in the classes of `e2d.status.report` that are used here. It may also talk to a
newer daemon. So words such as states are strings here, never enums.
"""

from __future__ import annotations

from datetime import datetime, timedelta
from typing import TYPE_CHECKING

from attrs import asdict, evolve, field, frozen

from e2d.advice import Advice, Command
from e2d.advice.target import Target
from e2d.model.codes import Code
from e2d.model.limits import Usage
from e2d.model.summary import NodeSummary, NodeWarning, Paused
from e2d.status.cluster_document import Cluster, cluster_of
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
    from e2d.model import Pause


@frozen
class Snapshot:
    """
    A snapshot as the daemon describes it to the command line.

    :param version: the short name by which commands select the snapshot.
    :param revision: etcd's revision in the snapshot.
    :param taken_at: when it was taken.
    :param stored_bytes: its size in the store.
    """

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
    """
    The cluster's newest snapshot.

    :param age_seconds: how long ago it was taken.
    """

    age_seconds: float


@frozen
class Verified:
    """
    The last snapshot that passed a drill, and when it did.

    :param version: the short name of the snapshot.
    :param at: when it passed.
    :param age_seconds: how long ago it passed.
    :param keys_compared: whether the drill compared its keys with the cluster's.
    """

    version: str | None
    at: datetime
    age_seconds: float
    keys_compared: bool | None


@frozen(kw_only=True)
class Drill:
    """
    The results of drills, in ``/status``; see `DrillReport`.

    :param verified: the last snapshot that passed a drill, if any.
    :param problem: why a drill failed, until a later one passes. It comes from a key in
        etcd, which other clients may have written.
    :param skipped: why the last drill was skipped. It comes from the same key.
    :param passed: how many drills have passed on this node since e2d was started.
    :param failures: how many have failed on this node since then.
    :param ended_at: when the last drill ended, or was skipped.
    """

    verified: Verified | None
    problem: str | None
    skipped: str | None
    passed: int
    failures: int
    ended_at: datetime | None


@frozen(kw_only=True)
class Snapshots(SnapshotReport):
    """
    The backups in ``/status``: this node's report and the newest snapshot.

    :param drill: the results of drills; None if they are switched off.
    :param newest: the cluster's newest snapshot, if any.
    """

    drill: Drill | None = None  # type: ignore[assignment] # the JSON has ages
    newest: NewestSnapshot | None


@frozen(kw_only=True)
class ManyKeysDeleted:
    """
    A recent mass delete, in ``/status`` and in its event; see `MassDelete`.

    :param deleted_at: the time of the last delete.
    :param first_revision: the revision of the first delete.
    :param last_revision: the revision of the last delete.
    :param keys_before: how many keys there were before the deletes.
    :param keys_left: how many keys were left.
    """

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
    """
    One of this node's certificates, with its expiry.

    :param kind: ``ca``, ``server``, ``peer`` or ``client``.
    :param path: its file.
    :param expires_at: when it expires.
    :param days_left: has a fraction, and is negative once the certificate has expired.
    """

    kind: str
    path: str
    expires_at: datetime
    days_left: float


@frozen(kw_only=True)
class Status:
    """
    The state of a node and its cluster, as ``/status`` and ``e2d status --json`` give
    it. A reason or a problem is None if there is none.

    See `Report`.

    :param at: when the report was made.
    :param ready: whether etcd serves here with quorum, as in ``/readyz``.
    :param writable: whether etcd accepts writes here.
    :param safe_to_stop: whether a serving majority is known to remain without this
        node.
    :param node: the identity, version and paths of this e2d.
    :param etcd: the etcd process.
    :param cluster: the cluster's members, quorum and alarms.
    :param gossip: the gossip ring as this node sees it; None if it takes part in none.
    :param data: the state of the data directory, in a line.
    :param data_kind: the state of the data directory, in a word. It is ``holds`` with a
        member's data, ``empty`` if there never was any, and ``unborn`` if etcd has
        written nothing. It is ``lost`` if the data is gone or was set aside, and
        ``swapping`` while it is being set aside. It is ``missing`` if a disk may not be
        mounted, and ``missed`` once e2d no longer waits for that. It is ``unreadable``
        if e2d cannot read the contents. None on an agent, and until the directory has
        been read.
    :param plan: what e2d does next, and why.
    :param loop: the health of e2d's control loop. The status is as old as its last
        successful turn.
    :param pause: an operator's pause of this e2d, if there is one.
    :param snapshots: the backups; None without ``snapshot.file``.
    :param recovery: the cluster's past restores, and any recovery that is under way.
    :param ca_rotation: the last order in a rotation of the CA, if any.
    :param restart: the last rolling restart or defragmentation, if any.
    :param reserved_by: the name of the member that has the turn to stop, if any.
    :param space: the free space in this node's database and on its disk.
    :param discovery: the last lookups of peers; None without a provider.
    :param certificates: this node's certificates.
    :param limits: the resources that can run out here.
    :param jobs: the work that runs beside the control loop.
    :param other_nodes: the other reachable nodes of this cluster.
    :param agent: None except on a backup agent.
    :param settings: the shared configuration keys, on which all nodes should agree.
    :param warnings: a line for each of this node's warnings, beginning with a code for
        ``e2d explain``. Only on the control socket may a line name keys.
    :param warning_details: the warnings of this node and the other reachable ones, the
        most urgent first, then the newest.
    :param many_keys_deleted: set for an hour after most keys were deleted, else None.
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
    data_kind: str | None = None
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
    """
    The control loop's last plans, as ``/decisions`` gives them.

    :param decisions: at most 100 plans that differed from the one before, oldest first.
    """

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
        cluster=cluster_of(report),
        gossip=report.ring,
        data=report.data,
        data_kind=None if report.data_kind is None else report.data_kind.value,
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
