"""Tests of `e2d.snapshots.feature`, with services that only report."""

from datetime import timedelta
from types import SimpleNamespace

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice.problem import Problem
from e2d.api.metrics import _snapshots
from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.cluster.backups.drills import DrillRecord
from e2d.cluster.etcd_keys import DrillReason
from e2d.cluster.situation import Situation
from e2d.model import (
    ChangeLogState,
    NewestBackup,
    SnapshotSource,
    StoreAnswer,
    StoreState,
)
from e2d.status.report import ChangeLogReport, CopyReport
from tests.cluster.backups.builders import OLD, READY, WRITES, saved_before, seeing
from tests.cluster.builders import lasting
from tests.cluster.restores import HEALTHY, POLICY, lost, store
from tests.snapshots.samples import parts
from tests.status.samples import full_report


class BackupsTests(SynchronousTestCase):
    """Warnings, and what the other nodes hear."""

    def test_gaps(self) -> None:
        """The second gap is a warning."""
        self.assertEqual(list(parts(ChangeLogReport(gaps=1)).warnings()), [])
        (warning,) = parts(ChangeLogReport(gaps=2)).warnings()
        self.assertIn("E2D-W39: the change log keeps having gaps (2", str(warning))

    def test_lag_while_taking_over(self) -> None:
        """While the store hangs, the old writer's lag beats the snapshot's age."""
        situation = Situation(saved_before(HEALTHY, 100), POLICY)
        changes = SimpleNamespace(
            report=ChangeLogReport,
            is_writing=True,
            problem=None,
            merge_problem=None,
            gaps=0,
        )

        def lag(heard):
            node = parts(situation=situation)
            node = evolve(
                node, changes=changes, lag=SimpleNamespace(seconds=lambda: heard)
            )
            return node.report(full_report()).snapshots.changes.lag_seconds

        self.assertGreater(lag(None), 25.0)
        self.assertEqual(lag(25.0), 25.0)
        before = lag(None)
        earlier = situation.observation.now_at - timedelta(seconds=3)
        situation = Situation(evolve(situation.observation, now_at=earlier), POLICY)
        self.assertEqual(lag(None), before, "the age of the observation counts too")

    def test_copy(self) -> None:
        """The warning says what an unreadable copy means for a restore."""
        (warning,) = parts(
            copy=CopyReport(store="", problem=Problem("denied"))
        ).warnings()
        self.assertRegex(str(warning), "W62: .*denied; .*total loss needs an operator")

    def test_unrestorable(self) -> None:
        """It is a warning."""
        (warning,) = parts(unrestorable="why").warnings()
        self.assertEqual(
            str(warning), "E2D-W38: the newest backup cannot be restored: why"
        )

    def test_lasting_doubt(self) -> None:
        """A store from which nothing would be restored is a warning after a minute."""
        broken = evolve(HEALTHY.store, newest=None, doubt="a hole")
        seen = saved_before(evolve(HEALTHY, store=broken), 100)

        def after(seconds):
            situation = Situation(lasting(seen, seconds, POLICY), POLICY)
            return "".join(map(str, parts(situation=situation).warnings()))

        self.assertEqual(after(59.0), "")
        self.assertRegex(after(60.0), "^E2D-W38: .* not be restored .*: a hole$")

    def test_lost_object(self) -> None:
        """It is one warning at once, and an event only if it lasts."""
        broken = evolve(
            HEALTHY.store,
            newest=None,
            doubt="a hole",
            has_lost=True,
            asked_at=HEALTHY.now,
        )

        def after(seconds, snapshot_age=100):
            seen = saved_before(evolve(HEALTHY, store=broken), snapshot_age)
            return parts(situation=Situation(lasting(seen, seconds, POLICY), POLICY))

        (warning,) = after(0.0).warnings()
        self.assertRegex(str(warning), "^E2D-W38: .*a hole; run `e2d snapshot save")
        self.assertIsNone(after(0.0).report(full_report()).snapshots.loss_seconds)
        self.assertIsNone(after(0.0).problem())
        self.assertEqual(list(after(60.0).warnings()), [warning])
        self.assertEqual(after(60.0).problem(), warning.text)
        self.assertEqual(list(after(0.0, snapshot_age=0).warnings()), [])

    def test_emptied_store(self) -> None:
        """That is a loss too, with the same remedy."""
        empty = StoreAnswer(StoreState.EMPTY, asked_at=HEALTHY.now)
        seen = saved_before(evolve(HEALTHY, store=empty), 100)
        (warning,) = parts(situation=Situation(seen, POLICY)).warnings()
        self.assertIn("the snapshot store is empty", warning.text)
        self.assertIn("e2d snapshot save", warning.remedy)

    def test_age_in_doubt(self) -> None:
        """The age of the backups is known even if e2d cannot choose one."""
        report = full_report()
        answer = store(1, 2, 3, backup_at=report.at - timedelta(seconds=90))
        situation = Situation(lost(evolve(answer, newest=None, doubt="two")), POLICY)
        said = parts(situation=situation).report(report)
        self.assertEqual(said.snapshots.stored_age_seconds, 90)

    def unrecorded(self, **changes):
        """An old record in etcd, and an encrypted snapshot of now in the store."""
        seen = saved_before(HEALTHY, 100_000)
        folder = ClusterFolder.parse(seen.keys.snapshot.name.rpartition("/")[0])
        name = SnapshotName(
            folder=evolve(folder, **changes),
            revision=seen.status.revision,
            taken_at=seen.now_at.replace(microsecond=0),
            version="0badf00d",
        )
        newest = NewestBackup(
            source=SnapshotSource(str(name)),
            lineage=name.folder.lineage,
            stored_bytes=99,
            is_encrypted=True,
        )
        return evolve(seen, store=evolve(seen.store, newest=newest))

    def test_unrecorded_snapshot(self) -> None:
        """A snapshot that a full etcd could not record is the newest, and not late."""
        node = parts(situation=Situation(self.unrecorded(), POLICY))
        last = node.report(full_report()).last_snapshot
        self.assertEqual((last.version, last.stored_bytes), ("0badf00d", 99))
        self.assertEqual(list(node.warnings()), [])

    def test_snapshot_of_another_cluster(self) -> None:
        """It does not count as this cluster's, however new it is."""
        seen = self.unrecorded(cluster_id=7)
        said = parts(situation=Situation(seen, POLICY)).report(full_report())
        self.assertEqual(said.last_snapshot, seen.keys.snapshot)

    def test_encrypted(self) -> None:
        """The newest snapshot decides. Without quorum the store tells, if anything."""

        def encrypted(seen):
            node = parts(situation=Situation(seen, POLICY))
            return node.report(full_report()).snapshots.encrypted

        seen = self.unrecorded()
        record = evolve(seen.keys.snapshot, is_encrypted=False)
        seen = evolve(seen, keys=evolve(seen.keys, snapshot=record))
        cut_off = evolve(seen, keys=None, members=None, lineage=seen.keys.lineage)
        self.assertIs(encrypted(seen), True)
        self.assertIs(encrypted(evolve(seen, store=None)), False)
        self.assertIs(encrypted(cut_off), True)
        self.assertIsNone(encrypted(evolve(cut_off, store=None)))

    def test_restored(self) -> None:
        """The snapshot from before a restore stays in the metrics, for the alerts."""
        seen = saved_before(HEALTHY, 100)
        seen = evolve(seen, keys=evolve(seen.keys, generation=2))
        said = parts(situation=Situation(seen, POLICY)).report(full_report())
        self.assertIsNone(said.last_snapshot)
        names = [each.name for each in _snapshots(said) if each]
        self.assertIn("e2d_snapshot_last_success_timestamp_seconds", names)

    def test_users_unknown(self) -> None:
        """The other nodes hear of it."""
        state = parts(users_unknown=True).change_log()
        self.assertTrue(ChangeLogState.from_values(state.values()).users_unknown)

    def test_public_keys(self) -> None:
        """Their warning can be acknowledged."""
        (warning,) = parts(blind=True).warnings()
        self.assertTrue(warning.is_choice)

    def test_late(self) -> None:
        """The margins of a follower's estimate do not make the log late."""

        def late(told):
            follower = parts(ChangeLogReport(), seeing(OLD, READY, told))
            return follower.report(evolve(full_report(), at=OLD.now_at)).snapshots.late

        self.assertIsNone(late(ChangeLogState(2, users_seconds=32)))
        self.assertIsNone(late(ChangeLogState(32)))
        self.assertIn("behind", late(ChangeLogState(64)))
        self.assertIn("behind", late(READY))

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

    def test_denied(self) -> None:
        """A snapshot that was read before etcd refused e2d is not called the newest."""
        report = full_report()
        situation = Situation(evolve(HEALTHY, keys=None, denied="no"), POLICY)
        said = parts(situation=situation).report(report)
        self.assertIsNone(said.last_snapshot)
        self.assertEqual(said.recorded_snapshot, report.last_snapshot)


class TakeoverTests(SynchronousTestCase):
    """Node 2 cannot write to the store but keeps trying, and node 3 has taken over."""

    def situation(self, seen=OLD, third=WRITES):
        """What node 1 sees."""
        situation = seeing(seen, READY, ChangeLogState(64), third)
        second, other = situation.observation.reports
        second = evolve(second, state=evolve(second.state, store=None))
        seen = evolve(situation.observation, reports=(second, other))
        return Situation(lasting(seen, 60.0, situation.policy), situation.policy)

    def failing(self, third):
        """The parts of node 1, whose writes fail too."""
        log = ChangeLogReport(problem=Problem("refused"))
        node = parts(log, self.situation(third=third), problem=Problem("refused"))
        return evolve(node, heartbeats=SimpleNamespace(problem=Problem("refused")))

    def test_writer(self) -> None:
        """The status names the node whose writes work."""
        said = parts(ChangeLogReport(), self.situation()).report(full_report())
        self.assertEqual(said.snapshots.changes.writer, "n3")

    def test_cannot_write(self) -> None:
        """One warning names the cause and the new writer."""
        (warning,) = self.failing(WRITES).warnings()
        self.assertRegex(warning.text, "^n3 writes .* cannot write .*: refused$")

    def test_nobody_took_over(self) -> None:
        """A node that fails too is not named."""
        self.assertRegex(self.failing(READY).problem(), "^no snapshot was taken")

    def test_cannot_read(self) -> None:
        """A node that only reads names the writer too."""
        unread = StoreAnswer(StoreState.UNCLEAR, words="refused")
        node = parts(
            situation=self.situation(evolve(saved_before(OLD, 9), store=unread))
        )
        self.assertRegex(node.problem(), "^n3 writes .* cannot read .*: refused$")


class RemedyTests(SynchronousTestCase):
    """A warning has the store's error as its text, and that error's remedy."""

    ERROR = Problem("the disk is full", "enlarge it")

    def check(self, backups) -> None:
        """Assert that there is one warning, which has both apart."""
        (warning,) = backups.warnings()
        self.assertIn("the disk is full", warning.text)
        self.assertNotIn("enlarge", warning.text)
        self.assertEqual(warning.remedy, "enlarge it")

    def test_snapshot(self) -> None:
        """The JSON field and the event keep the whole message."""
        backups = parts(problem=self.ERROR)
        self.check(backups)
        self.assertRegex(backups.problem(), "full; enlarge it$")

    def test_heartbeat(self) -> None:
        """Its error replaces the warning that snapshots are late."""
        late = Situation(saved_before(evolve(HEALTHY, store=None), 100_000), POLICY)
        heartbeats = SimpleNamespace(problem=self.ERROR)
        self.assertIn("old", parts(situation=late).problem())
        self.check(evolve(parts(situation=late), heartbeats=heartbeats))

    def test_change_log(self) -> None:
        """It holds for the change log."""
        self.check(parts(ChangeLogReport(problem=self.ERROR)))

    def test_pruning(self) -> None:
        """It holds for the removal of old snapshots."""
        self.check(parts(prune_problem=self.ERROR))

    def test_copy(self) -> None:
        """It holds for the second store."""
        self.check(parts(copy=CopyReport(store="", problem=self.ERROR)))

    def test_drill(self) -> None:
        """It holds for this node's own drill."""
        record = DrillRecord(
            generation=1, skipped=DrillReason(str(self.ERROR), self.ERROR)
        )
        drills = SimpleNamespace(report=lambda: SimpleNamespace(record=record))
        self.check(evolve(parts(), drills=drills))
