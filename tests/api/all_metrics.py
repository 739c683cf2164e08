"""A report with every figure, and the metrics that are made of it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from attrs import evolve

from e2d.api.metrics import ReportCollector
from e2d.cluster.etcd_keys import LastSnapshot
from e2d.cluster.membership.members import MemberReport
from e2d.model import CertificateExpiry, Pause
from e2d.model.codes import Code
from e2d.model.limits import Usage
from e2d.model.summary import JobSummary, NodeSummary
from e2d.status.performance import Sample
from e2d.status.report import (
    AgentReport,
    ChangeLogReport,
    CopyReport,
    DiscoveryReport,
    DrillReport,
    JobReport,
    MemberSpace,
    OtherNode,
    RecoveryReport,
    Report,
    SnapshotReport,
    SpaceReport,
)
from e2d.status.ring_report import RingClash
from e2d.status.warnings import StatusWarning
from simulation.fake_daemon import FakeDaemon, gossiping_report


def complete_report() -> Report:
    """Of a daemon that has something to say about everything."""
    report = gossiping_report()
    cluster = report.cluster
    assert cluster.status is not None
    assert report.ring is not None
    seat = MemberReport(member_id=cluster.status.member_id, health="well")
    clash = RingClash(name="n2", held="a", claimed="b", ours=False, seconds_ago=1.0)
    sizes = MemberSpace(
        member_id="1", name="n1", size_bytes=2, in_use_bytes=1, quota_bytes=9
    )
    # Reasons are keys as well; which there are is no promise.
    reasons = {"reason": 1}
    traffic = evolve(
        report.ring.traffic, packets_dropped=reasons, streams_failed=reasons
    )
    return evolve(
        report,
        samples=(Sample(report.at, 1, 0.002, 4096, 0.001),),
        pause=Pause(until_at=report.at.replace(year=9999), by="uid 0", reason=""),
        cluster=evolve(
            cluster,
            alarms=(("1", "NOSPACE"),),
            size=1,
            member_reports=(seat,),
            changes={"add": 1},
        ),
        ring=evolve(report.ring, clashes=(clash,), traffic=traffic),
        snapshots=SnapshotReport(
            changes=ChangeLogReport(revision=9, lag_seconds=0.5),
            copy=CopyReport(store="s3://copy/", lag_seconds=60.0),
            loss_seconds=2.0,
            restore_seconds=4.0,
            drill=DrillReport(),
            store="file:///b/",
            interval=60.0,
            last_seconds=1.0,
        ),
        warnings=(StatusWarning(Code.BACKUP, "late"),),
        recovery=RecoveryReport(generation=2),
        other_nodes=(
            OtherNode(
                "n2", NodeSummary(ready=True, jobs=(JobSummary("drill", "", 1),))
            ),
        ),
        hook_failures=(0,),
        limits=(Usage("tasks", 1, 2),),
        space=SpaceReport(quota_bytes=9, disk_free_bytes=9, members=(sizes,)),
        certificates=(
            CertificateExpiry(kind="ca", path="ca.crt", expires_at=report.at),
        ),
        discovery=DiscoveryReport(
            source="", problem=None, refused=False, age_seconds=1, instances={"gone": 1}
        ),
        jobs=(
            JobReport(
                kind="drill", stage="", done_bytes=1, total_bytes=2, for_seconds=1
            ),
        ),
        last_snapshot=LastSnapshot(
            name="a/b/c-0badf00d",
            revision=7,
            taken_at=report.at,
            stored_bytes=1,
            state="",
        ),
    )


def all_metrics() -> Iterator[Any]:
    """Those of a daemon, and those of a backup agent."""
    for agent in (None, AgentReport()):
        report = evolve(complete_report(), agent=agent)
        yield from ReportCollector(FakeDaemon(report)).collect()
