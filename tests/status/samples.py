"""Reports of nodes, and the status that is sent for them."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta

from attrs import evolve

from e2d.cluster.etcd_keys import DrillRecord, LastSnapshot
from e2d.cluster.membership.members import MemberReport
from e2d.model import CertificateExpiry, EtcdRole, GossipState, MemberID, Pause
from e2d.status.document import status_of
from e2d.status.json_form import Document, to_json
from e2d.status.report import (
    DiscoveryReport,
    DrillReport,
    JobReport,
    Report,
    RestartReport,
    RotationReport,
    SnapshotReport,
)
from simulation.fake_daemon import MEMBER, gossiping_report, ring_member, serving_report


def full_report() -> Report:
    """A report that has every part."""
    report = gossiping_report(ring_member("n2", GossipState.DEAD))
    earlier = report.at - timedelta(minutes=4)
    record = DrillRecord(generation=1, verified="0badf00d", verified_at=earlier)
    return evolve(
        report,
        cluster=evolve(report.cluster, alarms=(("a1", "NOSPACE"),), size=3),
        pause=Pause(until_at=datetime.max.replace(microsecond=0, tzinfo=UTC), by="me"),
        snapshots=SnapshotReport(
            store="file:///backups", interval=60, drill=DrillReport(record=record)
        ),
        last_snapshot=LastSnapshot(
            name="a/b/c-0badf00d",
            revision=12,
            taken_at=earlier,
            stored_bytes=4096,
            state="",
        ),
        discovery=DiscoveryReport(
            source="file", problem=None, refused=False, age_seconds=1.0, instances={}
        ),
        certificates=(CertificateExpiry(kind="ca", path="/ca", expires_at=earlier),),
        jobs=(
            JobReport(
                kind="drill", stage="a", done_bytes=1, total_bytes=2, for_seconds=3.0
            ),
        ),
        restart=RestartReport(
            order=2,
            by=None,
            state="running",
            reason="why",
            restarting=None,
            pending=("n1",),
            restarted=(),
            skipped=(),
        ),
        ca_rotation=RotationReport(
            order=1,
            old="aa",
            new="bb",
            step="trust",
            finished=False,
            waits_for=("n2",),
            nodes=("n1", "n2"),
            ca_cert="/ca",
        ),
    )


def sent(report: Report) -> Document:
    """The status as a command receives it."""
    return dict(json.loads(json.dumps(to_json(status_of(report)))))


def three(*standings: str, **changes: object) -> Report:
    """Of n1, with a target size of 3. n2, which leads, and n3 have the standings."""
    report = serving_report()
    others = {
        evolve(
            MEMBER,
            member_id=MemberID(number),
            name=f"n{number}",
            role=EtcdRole.LEARNER if standing == "learner" else EtcdRole.VOTER,
        ): standing
        for number, standing in enumerate(standings, 2)
    }
    cluster = evolve(
        report.cluster,
        size=3,
        status=evolve(report.cluster.status, leader=MemberID(2)),
        members=(MEMBER, *others),
        member_reports=tuple(
            MemberReport(member_id=member.member_id, health=standing)
            for member, standing in others.items()
        ),
    )
    return evolve(report, cluster=evolve(cluster, **changes))
