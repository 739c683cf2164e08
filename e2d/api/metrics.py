"""
The metrics for Prometheus, made from the daemon's report at each scrape.

Unknown values are left out, and never 0: an alert on a revision must not fire because
etcd was slow to answer. To add a metric, yield it from the function below that handles
its part of the report.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    InfoMetricFamily,
    Metric,
)
from prometheus_client.exposition import choose_encoder
from prometheus_client.process_collector import ProcessCollector
from prometheus_client.registry import Collector, CollectorRegistry

from e2d.cluster.leases import LONGEST_WAIT
from e2d.cluster.membership.members import MemberReport
from e2d.interfaces import IDaemonView
from e2d.model import EtcdMember, EtcdRole, EtcdStatus, JobKind, RingTraffic
from e2d.model.codes import Code, traits_of
from e2d.status.document import pause_in_force, status_of
from e2d.status.findings import Finding, findings_of, is_healthy
from e2d.status.performance import STALE_SECONDS
from e2d.status.report import Report, SpaceReport
from e2d.status.ring_report import RingReport

CHILD_STATES = (
    "absent",
    "starting",
    "serving",
    "not-answering",
    "stopping",
    "failed",
)
"""
The states of the etcd process: all values of ``ChildReport.state``.

Each is a label of a gauge, which is 1 for the current state.
"""

_PREFIXES_OMITTED_BY_AGENTS = (
    *("e2d_etcd_child", "e2d_etcd_ready", "e2d_etcd_denied", "e2d_safe_to_stop"),
    *("e2d_defrag", "e2d_membership", "e2d_paused", "e2d_restores", "e2d_two_clusters"),
    "e2d_database_full",
)
"""The name prefixes of metrics about work that a backup agent does not do."""


class ReportCollector(Collector):
    """The daemon's own metrics, all prefixed ``e2d_``."""

    def __init__(self, view: IDaemonView) -> None:
        self._view = view
        self._registry = CollectorRegistry()
        self._registry.register(self)
        ProcessCollector(registry=self._registry)

    def exposition(self, accept: str) -> tuple[str, bytes]:
        """
        Encode the daemon's metrics and the process metrics for a Prometheus scrape.

        :param accept: the request's ``Accept``, which chooses between Prometheus' text
            format and OpenMetrics.
        :return: the content type, and the text.
        """
        # Untyped, because the signature has changed between releases of the library.
        encode: Any
        encode, content_type = choose_encoder(accept)
        return content_type, encode(self._registry)

    def collect(self) -> Iterator[Metric]:
        """Yield the daemon's current metrics, omitting any whose value is unknown."""
        report = self._view.report()
        omitted = _PREFIXES_OMITTED_BY_AGENTS if report.agent else ()
        known = filter(None, self._metrics(report))
        return (metric for metric in known if not metric.name.startswith(omitted))

    def _metrics(self, report: Report) -> Iterator[Metric | None]:
        yield _build(report)
        findings = findings_of(status_of(report))
        yield _faults(findings)
        if report.agent is not None:
            text = "Whether this agent finds the backups current."
            yield _gauge("e2d_backups_current", text, report.ready)
        elif report.ready:
            text = "Whether the status says healthy."
            yield _gauge("e2d_healthy", text, is_healthy(findings))
        yield from _loop(report)
        yield from _child(report)
        yield from _cluster(report)
        yield from _space(report.space)
        yield CounterMetricFamily(
            "e2d_database_full_total",
            "How often this node has found the database full, and begun a repair.",
            value=report.times_full,
        )
        yield from _performance(report)
        yield from _plan(report)
        yield from _snapshots(report)
        yield from _drills(report)
        yield from _recovery(report)
        yield _counters(
            "e2d_hook_failures_total",
            "Failed attempts to pass an event to a hook, by its number in the list.",
            "hook",
            dict(enumerate(report.hook_failures, start=1)),
        )
        yield _labelled(
            "e2d_certificate_expiry_timestamp_seconds",
            "When a certificate of this node expires.",
            "kind",
            [
                (certificate.kind, certificate.expires_at.timestamp())
                for certificate in report.certificates
            ],
        )
        yield _labelled(
            "e2d_limit_used_ratio",
            "The used fraction of each resource that can run out.",
            "resource",
            [(usage.name, usage.ratio) for usage in report.limits],
        )
        if report.discovery is not None:
            failing = report.discovery.problem is not None
            yield _gauge(
                "e2d_discovery_failing",
                "Whether the last discovery lookup failed.",
                failing,
            )
        if report.ring is not None:
            yield from _ring(report.ring)


def _gauge(name: str, text: str, value: float | None) -> Metric | None:
    return None if value is None else GaugeMetricFamily(name, text, value=float(value))


def _labelled(
    name: str, text: str, label: str, values: Sequence[tuple[str, float]]
) -> Metric:
    family = GaugeMetricFamily(name, text, labels=[label])
    for key, value in values:
        family.add_metric([key], float(value))
    return family


def _counters(name: str, text: str, label: str, counts: Mapping[Any, int]) -> Metric:
    family = CounterMetricFamily(name, text, labels=[label])
    for key, count in sorted(counts.items()):
        family.add_metric([str(key)], count)
    return family


def _build(report: Report) -> Metric:
    labels = {
        "version": report.node.e2d_version,
        "etcd_version": report.child.version or "",
    }
    return InfoMetricFamily("e2d_build", "The versions of e2d and etcd.", value=labels)


def _faults(findings: Sequence[Finding]) -> Metric:
    family = GaugeMetricFamily(
        "e2d_fault",
        "1 for the code of each fault that keeps the status from saying healthy.",
    )
    samples = {
        (one.code, one.nodes if one.has_code(Code.NODE_DOWN) else ())
        for one in findings
        if one.is_fault
    }
    for code, members in sorted(samples):
        labels = {"code": code, "urgency": traits_of(code).severity.value}
        member = {"member": members[0]} if members else {}
        family.add_sample(family.name, labels | member, 1)
    return family


def _loop(report: Report) -> Iterator[Metric | None]:
    loop = report.loop
    yield _gauge("e2d_alive", "Whether e2d's control loop works.", loop.problem is None)
    yield CounterMetricFamily(
        "e2d_loop_turns_total", "Completed turns of the control loop.", value=loop.turns
    )
    yield CounterMetricFamily(
        "e2d_loop_failures_total",
        "Failed turns of the control loop.",
        value=loop.failures,
    )
    if loop.last_success_at is not None:
        yield _gauge(
            "e2d_loop_last_success_timestamp_seconds",
            "When a turn of the control loop last succeeded.",
            loop.last_success_at.timestamp(),
        )


def _child(report: Report) -> Iterator[Metric | None]:
    child = report.child
    yield _labelled(
        "e2d_etcd_child_state",
        "1 for the state that the etcd process is in.",
        "state",
        [(state, state == child.state) for state in CHILD_STATES],
    )
    yield CounterMetricFamily(
        "e2d_etcd_child_starts_total",
        "How often etcd was started or adopted.",
        value=child.starts,
    )
    yield _gauge(
        "e2d_etcd_child_failures_in_a_row",
        "Failures of etcd since it last ran stably.",
        child.failures_in_a_row,
    )


def _snapshots(report: Report) -> Iterator[Metric | None]:
    snapshots = report.snapshots
    last = report.last_snapshot or report.recorded_snapshot
    if snapshots is not None:
        yield CounterMetricFamily(
            "e2d_snapshots_total",
            "Snapshots that this node took.",
            value=snapshots.taken,
        )
        yield CounterMetricFamily(
            "e2d_snapshot_failures_total",
            "Snapshots that this node failed to take.",
            value=snapshots.failures,
        )
        yield _gauge(
            "e2d_snapshot_seconds",
            "The duration of this node's last snapshot.",
            snapshots.last_seconds,
        )
        if snapshots.changes is not None:
            yield _gauge(
                "e2d_backup_lag_seconds",
                "The age of the oldest change that may not be in the store.",
                snapshots.changes.lag_seconds,
            )
        yield _gauge(
            "e2d_backup_copy_lag_seconds",
            "How far the copy of the backups is behind the store.",
            None if snapshots.copy is None else snapshots.copy.lag_seconds,
        )
        yield _gauge(
            "e2d_backup_loss_seconds",
            "At most how many seconds of writes a total loss would cost.",
            snapshots.loss_seconds,
        )
        yield _gauge(
            "e2d_restore_estimate_seconds",
            "About how long a restore from the store would take, with its waits.",
            snapshots.restore_seconds and snapshots.restore_seconds + LONGEST_WAIT,
        )
    if last is not None:
        yield _gauge(
            "e2d_snapshot_last_success_timestamp_seconds",
            "When the newest snapshot of the cluster was taken.",
            last.taken_at.timestamp(),
        )
        yield _gauge(
            "e2d_snapshot_revision",
            "The revision of the newest snapshot.",
            last.revision,
        )
        yield _gauge(
            "e2d_snapshot_bytes",
            "The stored size of the newest snapshot.",
            last.stored_bytes,
        )


def _drills(report: Report) -> Iterator[Metric | None]:
    drill = None if report.snapshots is None else report.snapshots.drill
    if drill is None:
        return
    record = drill.record
    verified_at = None if record is None else record.verified_at
    yield CounterMetricFamily(
        "e2d_drills_total",
        "Drills (test restores) that passed on this node.",
        value=drill.passed,
    )
    yield CounterMetricFamily(
        "e2d_drill_failures_total",
        "Drills that failed on this node.",
        value=drill.failures,
    )
    yield _gauge(
        "e2d_drill_last_success_timestamp_seconds",
        "When a backup of the cluster last passed a drill; 0 if none has.",
        0 if verified_at is None else verified_at.timestamp(),
    )
    yield _gauge(
        "e2d_drill_failed",
        "Whether a drill of the cluster failed, and none has passed since.",
        record is not None and record.problem is not None,
    )
    yield _gauge(
        "e2d_drill_skipped",
        "Whether the last drill of the cluster was skipped.",
        record is not None and record.skipped is not None,
    )


def _recovery(report: Report) -> Iterator[Metric | None]:
    recovery = report.recovery
    running = {job.kind for job in report.jobs}
    yield CounterMetricFamily(
        "e2d_restores_total", "Restores that this node made.", value=recovery.restores
    )
    yield _gauge(
        "e2d_two_clusters",
        "Whether another cluster has the same name.",
        recovery.two_clusters,
    )
    yield _labelled(
        "e2d_job_running",
        "1 while a job of this kind runs.",
        "kind",
        [(kind.value, kind.value in running) for kind in JobKind],
    )
    yield _gauge(
        "e2d_cluster_generation",
        "The cluster's generation: 1 at first, higher after a restore or a move.",
        recovery.generation,
    )
    yield _gauge(
        "e2d_cluster_restored_generation",
        "The generation that the last restore began; 1 if there was none.",
        recovery.restored_generation,
    )


def _cluster(report: Report) -> Iterator[Metric | None]:
    cluster = report.cluster
    yield _gauge(
        "e2d_etcd_ready", "Whether etcd serves here, with quorum.", report.ready
    )
    if cluster.quorum or cluster.denied is not None:
        yield _gauge(
            "e2d_etcd_denied",
            "Whether etcd refused e2d for lack of permissions.",
            cluster.denied is not None,
        )
    if cluster.members is not None:
        yield _members_by_role(cluster.members)
    if cluster.member_reports:
        yield _members_by_health(cluster.member_reports)
    yield _gauge("e2d_cluster_size", "The target number of voters.", cluster.size)
    yield _counters(
        "e2d_membership_changes_total",
        "Changes of the membership that this node made.",
        "change",
        cluster.changes,
    )
    if cluster.status is not None:
        yield from _status(cluster.status)
    if cluster.alarms is not None:
        yield _alarms(cluster.alarms)


def _members_by_role(members: Sequence[EtcdMember]) -> Metric:
    counts: list[tuple[str, float]] = [
        (role.value, sum(member.role is role for member in members))
        for role in EtcdRole
    ]
    return _labelled("e2d_etcd_members", "Members of the cluster.", "role", counts)


def _members_by_health(members: Sequence[MemberReport]) -> Metric:
    counts = Counter(member.health for member in members)
    return _labelled(
        "e2d_members",
        "Members of the cluster by their health, as e2d sees it.",
        "standing",
        [(health, counts[health]) for health in sorted(counts)],
    )


def _alarms(alarms: Sequence[tuple[str, str]]) -> Metric:
    family = GaugeMetricFamily(
        "e2d_etcd_alarm",
        "1 for each alarm that etcd raised.",
        labels=["member_id", "alarm"],
    )
    for member_id, alarm in alarms:
        family.add_metric([member_id, alarm], 1)
    return family


def _status(status: EtcdStatus) -> Iterator[Metric | None]:
    yield _gauge(
        "e2d_etcd_has_leader",
        "Whether this member knows a leader.",
        status.leader is not None,
    )
    yield _gauge(
        "e2d_etcd_is_leader",
        "Whether this member is the leader.",
        status.leader == status.member_id,
    )
    yield _gauge(
        "e2d_etcd_revision", "The revision of this member's store.", status.revision
    )
    yield _gauge(
        "e2d_etcd_db_size_bytes", "Size of the database file.", status.db_size_bytes
    )
    yield _gauge(
        "e2d_etcd_db_size_in_use_bytes",
        "Bytes of the database file that are in use.",
        status.db_size_in_use_bytes,
    )


def _space(space: SpaceReport) -> Iterator[Metric | None]:
    yield _gauge(
        "e2d_etcd_quota_bytes", "The quota of the running etcd.", space.quota_bytes
    )
    yield _gauge(
        "e2d_disk_free_bytes",
        "Free space on the disk of the data directory.",
        space.disk_free_bytes,
    )
    yield _gauge(
        "e2d_defrag_running",
        "Whether e2d is defragmenting this member.",
        space.defragmenting,
    )
    yield _counters(
        "e2d_defrags_total",
        "Defragmentations of this member that succeeded.",
        "method",
        space.defrags,
    )


def _performance(report: Report) -> Iterator[Metric | None]:
    last = report.samples[-1] if report.samples else None
    if last is None or (report.at - last.at).total_seconds() > STALE_SECONDS:
        return
    text = "99 % of the recent syncs of etcd's log took at most so long."
    yield _gauge("e2d_etcd_sync_seconds", text, last.sync_seconds)
    text = "The recent round trip from this member to its slowest peer."
    yield _gauge("e2d_etcd_round_trip_seconds", text, last.round_trip_seconds)
    text = "How often this member has seen the leader change in ten minutes."
    yield _gauge("e2d_etcd_recent_leader_changes", text, last.leader_changes)


def _plan(report: Report) -> Iterator[Metric | None]:
    yield _labelled(
        "e2d_plan_code",
        "1 for the code that says why e2d waits or has halted.",
        "code",
        [
            (code.value, code.value == report.plan.code)
            for code in Code
            if code.traits.is_plan
        ],
    )
    pause = pause_in_force(report)
    yield _gauge("e2d_paused", "Whether e2d is paused.", bool(pause))
    yield _gauge(
        "e2d_paused_nodes",
        "How many other nodes are paused.",
        len(report.cluster.paused_nodes),
    )
    if pause is not None:
        yield _gauge(
            "e2d_pause_end_timestamp_seconds",
            "When the pause ends.",
            pause.until_at.timestamp(),
        )
    yield _gauge(
        "e2d_safe_to_stop",
        "Whether stopping this node leaves a serving majority.",
        report.safe_to_stop,
    )
    yield _gauge(
        "e2d_warnings", "Warnings that the status shows.", len(report.warnings)
    )
    codes = {warning.code.value for warning in report.warnings}
    yield _labelled(
        "e2d_warning_code",
        "1 for each code among the warnings.",
        "code",
        [(code, 1) for code in sorted(codes)],
    )


def _ring(ring: RingReport) -> Iterator[Metric | None]:
    """Yield the gossip metrics. Metrics about members are omitted if unknown."""
    yield _gauge(
        "e2d_gossip_listening",
        "Whether this node listens for gossip.",
        ring.for_seconds is not None,
    )
    yield from _ring_traffic(ring.traffic)
    if ring.ranks is None:
        return
    yield _labelled(
        "e2d_gossip_members",
        "Nodes in the gossip ring, this one included, by their state.",
        "rank",
        list(ring.ranks.items()),
    )
    yield _gauge(
        "e2d_gossip_health_score",
        "0 if healthy; higher if this node or its network is slow.",
        ring.health_score,
    )
    yield _gauge(
        "e2d_gossip_queue_length",
        "Gossip messages that wait to be broadcast.",
        ring.queue_length,
    )
    yield _gauge(
        "e2d_gossip_unmet_seeds",
        "Configured or discovered peers that did not answer when last asked.",
        len(ring.unmet),
    )
    yield _gauge(
        "e2d_gossip_name_clashes",
        "Names that two nodes have recently both used.",
        len(ring.clashes),
    )


def _ring_traffic(traffic: RingTraffic) -> Iterator[Metric]:
    texts = {
        "packets_in": "Packets received.",
        "packets_out": "Packets sent.",
        "bytes_in": "Bytes of packets received.",
        "bytes_out": "Bytes of packets sent.",
        "streams_in": "Connections that others opened.",
        "streams_out": "Connections that this node opened.",
        "suspicions": "How often a node was suspected to be down.",
        "refutations": "How often this node refuted that it is down.",
    }
    for name, text in texts.items():
        value = getattr(traffic, name)
        yield CounterMetricFamily(f"e2d_gossip_{name}_total", text, value=value)
    yield _counters(
        "e2d_gossip_packets_dropped_total",
        "Packets received and ignored, or not sent.",
        "reason",
        traffic.packets_dropped,
    )
    yield _counters(
        "e2d_gossip_streams_failed_total",
        "Gossip connections that failed.",
        "reason",
        traffic.streams_failed,
    )
