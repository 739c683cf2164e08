"""Reports of healthy and waiting clusters."""

from attrs import evolve

from e2d.cluster.etcd_keys import LastSnapshot
from e2d.status.report import (
    ChangeLogReport,
    ClusterReport,
    DrillReport,
    RecoveryReport,
    SnapshotReport,
)
from simulation.fake_daemon import serving_report
from tests.api.page.shown import before
from tests.status.samples import three

HEALTHY = evolve(
    three("well", "well"),
    snapshots=SnapshotReport(store="", interval=1, loss_seconds=1),
)


def waiting(code, kind="wait", remedy=None):
    """A node whose etcd runs without quorum, with this plan."""
    report = serving_report()
    plan = evolve(report.plan, kind=kind, code=code, reason="a reason", remedy=remedy)
    cluster = ClusterReport(status=report.cluster.status, members=None, alarms=None)
    return evolve(report, plan=plan, cluster=cluster)


def backed_up(generation=1, **changes):
    """A cluster whose change log n2 writes."""
    own = SnapshotReport(
        store="file:///b/",
        interval=3600,
        changes=ChangeLogReport(writer="n2"),
        loss_seconds=0.4,
        restore_seconds=40,
        drill=DrillReport(),
    )
    last = LastSnapshot(
        name="a-0badf00d", revision=7, taken_at=before(600), stored_bytes=1, state=""
    )
    return evolve(
        HEALTHY,
        snapshots=evolve(own, **changes),
        last_snapshot=last,
        recovery=RecoveryReport(generation=generation),
    )
