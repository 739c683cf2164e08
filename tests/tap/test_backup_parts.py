"""Tests of `e2d.tap.backup_parts`, with services that only report."""

from types import SimpleNamespace

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.model import ChangeLogState
from e2d.status.report import ChangeLogReport, SnapshotReport
from e2d.tap.backup_parts import BackupParts


def parts(log=None, **own):
    """Those of a node before its first turn. It has a change log if one is given."""
    report = evolve(SnapshotReport(store="file:///b/", interval=60), **own)
    changes = SimpleNamespace(report=lambda: log, state=lambda: ChangeLogState(2))
    return BackupParts(
        (),
        store_check=None,
        claims=None,
        timeline=None,
        reconnect=None,
        loop=SimpleNamespace(last_situation=lambda: None),
        snapshots=SimpleNamespace(report=lambda: report),
        log_wait=None,
        heartbeats=SimpleNamespace(problem=None),
        drills=SimpleNamespace(report=lambda: None),
        changes=log and changes,
    )


class BackupPartsTests(SynchronousTestCase):
    """Warnings, and what the other nodes hear."""

    def test_gaps(self) -> None:
        """The second gap is a warning."""
        self.assertEqual(list(parts(ChangeLogReport(gaps=1)).warnings()), [])
        (warning,) = parts(ChangeLogReport(gaps=2)).warnings()
        self.assertIn("E2D-W39: the change log keeps having gaps (2", str(warning))

    def test_unrestorable(self) -> None:
        """It is a warning."""
        (warning,) = parts(unrestorable="why").warnings()
        self.assertEqual(
            str(warning), "E2D-W38: the newest backup cannot be restored: why"
        )

    def test_told(self) -> None:
        """The others hear what the backups lack, also from a node without a log."""
        lacks = {"users_unsaved_seconds": 0.0, "unrestorable": "why"}
        self.assertEqual(
            parts(ChangeLogReport(), **lacks).change_log(), ChangeLogState(2, 1, "why")
        )
        self.assertEqual(
            parts(**lacks).change_log(), ChangeLogState(None, 1, "why", is_on=False)
        )
        self.assertIsNone(parts().change_log())
