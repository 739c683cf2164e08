"""Tests of `e2d.status.document`, as `e2d.status.json_form` writes and reads it."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta
from pathlib import Path

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.etcd_keys import DrillRecord, LastSnapshot
from e2d.model import CertificateExpiry, GossipState, Pause
from e2d.status.document import Status, status_of
from e2d.status.json_form import Document, from_json, to_json
from e2d.status.report import (
    DiscoveryReport,
    DrillReport,
    JobReport,
    Report,
    RestartReport,
    RotationReport,
    SnapshotReport,
)
from simulation.fake_daemon import failed_report, gossiping_report, ring_member

FIXTURES = Path(__file__).parent.parent / "fixtures" / "status"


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


class StatusTests(SynchronousTestCase):
    """`Status`."""

    def test_round_trip(self) -> None:
        """A command reads what the daemon wrote."""
        full, failed = full_report(), failed_report()
        self.assertEqual(from_json(Status, sent(full)), status_of(full))
        self.assertEqual(from_json(Status, sent(failed)), status_of(failed))

    def test_only_for_the_log(self) -> None:
        """Fields that are marked so stay out of the JSON."""
        self.assertNotIn("usual_seconds", sent(full_report())["plan"])
        self.assertNotIn("sent", sent(full_report()))

    def test_older_daemon(self) -> None:
        """The status of the first release is read, with defaults for what it lacks."""
        status = from_json(Status, json.loads((FIXTURES / "first.json").read_text()))
        self.assertEqual((status.node.name, status.ready), ("n1", True))
        self.assertEqual((status.snapshots, status.cluster.paused_nodes), (None, ()))

    def test_newer_daemon(self) -> None:
        """Unknown fields are ignored, at any depth."""
        document = sent(full_report())
        document["new"] = document["cluster"]["members"][0]["new"] = [1]
        self.assertEqual(from_json(Status, document), status_of(full_report()))

    def test_newer_rank(self) -> None:
        """A rank that is not known does not keep commands from reading the status."""
        document = sent(full_report())
        ring = document["gossip"]
        ring["members"][0]["rank"], ring["ranks"]["resting"] = "resting", 1
        self.assertEqual(to_json(from_json(Status, document)), document)

    def assert_refused(self, **changes: object) -> None:
        """A status with these fields is not read."""
        document = {**sent(full_report()), **changes}
        self.assertRaises(ValueError, from_json, Status, document)

    def test_wrong_form(self) -> None:
        """A missing field and a value of another type are the same error."""
        self.assert_refused(node={})
        self.assert_refused(node=None)
        self.assert_refused(ready=1)
        self.assert_refused(warnings="one")
        self.assert_refused(warnings=[{}])
        self.assert_refused(at="2026-01-02T03:04:05")
