"""Tests of `e2d.cluster.backups.change_log`, as node 1 sees the cluster."""

from datetime import timedelta
from types import SimpleNamespace

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.backups.change_log import (
    should_write_log,
    snapshot_interval,
    total_loss,
)
from e2d.cluster.conditions import BackupInDoubt, NoQuorum
from e2d.cluster.etcd_keys import DrillRecord
from e2d.cluster.situation import Situation
from e2d.model import (
    Absent,
    ChangeLogState,
    ClusterID,
    GossipState,
    NewestBackup,
    SnapshotSource,
    StoreAnswer,
    StoredCluster,
    StoreState,
)
from e2d.model.summary import LossCost
from e2d.snapshots.restoring.drill.service import _time_percent
from tests.cluster import restores
from tests.cluster.backups.builders import (
    OLD,
    RARE,
    READY,
    WELL,
    WRITES,
    doubting,
    saved_before,
    seeing,
)
from tests.cluster.builders import (
    HOLDS,
    LINEAGE,
    NOON,
    NOW,
    THREE,
    cluster,
    with_gossip_state,
)


class IntervalTests(SynchronousTestCase):
    """`snapshot_interval`."""

    def test_all_know_the_log(self) -> None:
        """An hour."""
        self.assertEqual(snapshot_interval(seeing(WELL, READY)), 3600)

    def test_one_does_not(self) -> None:
        """A minute, also while that node is down, and if it is this one."""
        down = with_gossip_state(WELL, 3, GossipState.DEAD)
        self.assertEqual(snapshot_interval(seeing(down, READY, third=None)), 60)
        self.assertEqual(snapshot_interval(seeing(WELL, None)), 60)

    def test_switched_off(self) -> None:
        """A node without a log may have something else to tell."""
        off = ChangeLogState(users_seconds=3, is_on=False)
        self.assertEqual(snapshot_interval(seeing(WELL, READY, third=off)), 60)

    def test_stuck(self) -> None:
        """A minute if the log is far behind, so that another node soon takes over."""
        stuck = seeing(WELL, READY, second=ChangeLogState(1024))
        self.assertEqual(snapshot_interval(stuck), 60)

    def test_set(self) -> None:
        """The configured one holds."""
        self.assertEqual(snapshot_interval(seeing(WELL, READY, policy=THREE)), 60)


class WriterTests(SynchronousTestCase):
    """`should_write_log`."""

    def setUp(self) -> None:
        """Node 1 leads, so it is not its turn."""
        self.leading = saved_before(cluster(leader=1), 1800)

    def test_its_turn(self) -> None:
        """The first follower writes, and a snapshot of half an hour ago is not late."""
        following = saved_before(cluster(leader=3), 1800)
        self.assertTrue(should_write_log(seeing(following, READY, second=WRITES)))
        self.assertFalse(should_write_log(seeing(self.leading, READY)))

    def test_handing_over(self) -> None:
        """It goes on until a reachable node says that it writes."""
        self.assertTrue(should_write_log(seeing(self.leading, WRITES)))
        self.assertFalse(should_write_log(seeing(self.leading, WRITES, WRITES)))
        down = with_gossip_state(self.leading, 3, GossipState.DEAD)
        self.assertTrue(should_write_log(seeing(down, WRITES, third=WRITES)))

    def test_election(self) -> None:
        """It goes on for some seconds without quorum, but not without etcd."""

        def after(seconds, **changes):
            lost = evolve(
                WELL,
                keys=None,
                members=None,
                since={NoQuorum(): NOW - seconds},
                **changes,
            )
            return should_write_log(seeing(lost, WRITES))

        self.assertEqual(
            [after(3), after(20), after(3, child=Absent())], [True, False, False]
        )


NOT_RESTORED = "a total loss would not be restored automatically: "


def cost(situation, later=0, **own):
    """What it says so many seconds after the turn."""
    now_at = NOON + timedelta(seconds=later)
    return total_loss(situation, LossCost(**own), now_at=now_at, tick=1.0)


class LossTests(SynchronousTestCase):
    """The seconds of changes in `total_loss`."""

    def test_writer(self) -> None:
        """Its lag, and the tick that an idle log leaves out."""
        self.assertEqual(cost(seeing(OLD, WRITES), loss_seconds=0).loss_seconds, 1)
        self.assertEqual(cost(seeing(OLD, WRITES), loss_seconds=0.5).loss_seconds, 1.5)

    def test_other_node(self) -> None:
        """The writer may have died since it spoke, and the turn ages too."""
        heard = seeing(OLD, READY, WRITES)
        self.assertEqual([cost(heard, s).loss_seconds for s in (0, 4)], [13, 17])

    def test_writer_suspected(self) -> None:
        """Only the snapshot counts then."""
        suspected = with_gossip_state(OLD, 2, GossipState.SUSPECT)
        self.assertEqual(cost(seeing(suspected, READY, WRITES)).loss_seconds, 1810)

    def test_clock_behind(self) -> None:
        """A snapshot from the future says nothing about the loss."""
        future = seeing(saved_before(WELL, -300), READY)
        self.assertEqual(cost(future, loss_seconds=240).loss_seconds, 241)
        self.assertIsNone(cost(future).loss_seconds)

    def test_unchanged(self) -> None:
        """Without the log, an idle cluster loses what came since the last turn."""
        idle = saved_before(WELL, 1800, revision=11)
        self.assertEqual(cost(seeing(idle, None), 3).loss_seconds, 13)

    def test_users(self) -> None:
        """Their unsaved change counts, here and on the other nodes."""
        here = cost(seeing(OLD, WRITES), loss_seconds=0.5, users_unsaved_seconds=7)
        there = cost(seeing(OLD, READY, ChangeLogState(2, users_seconds=7)))
        self.assertEqual((here.loss_seconds, here.users_unsaved_seconds), (7, 7))
        self.assertEqual((there.loss_seconds, there.users_unsaved_seconds), (17, 17))

    def test_no_quorum(self) -> None:
        """Nothing is known."""
        self.assertEqual(cost(seeing(evolve(OLD, keys=None), WRITES)), LossCost())


class NoPromiseTests(SynchronousTestCase):
    """`total_loss` gives a reason in place of figures."""

    def test_new_cluster(self) -> None:
        """It has no snapshot."""
        why = f"{NOT_RESTORED}this cluster has no snapshot yet"
        self.assertEqual(cost(seeing(WELL, READY)), LossCost(no_promise=why))

    def test_restored(self) -> None:
        """The inherited record does not count, whether e2d or etcdutl has restored."""
        why = (
            "a total loss would cost all changes since the restore: this cluster has no"
            " snapshot yet"
        )
        for seen in (
            evolve(OLD, keys=evolve(OLD.keys, generation=2)),
            evolve(OLD, status=evolve(OLD.status, cluster_id=ClusterID(99))),
        ):
            self.assertEqual(
                cost(seeing(seen, READY, WRITES)), LossCost(no_promise=why)
            )

    def test_doubt(self) -> None:
        """It holds without quorum too, and a later snapshot may not have ended it."""
        expected = LossCost(no_promise=f"{NOT_RESTORED}why")
        self.assertEqual(cost(doubting(evolve(OLD, keys=None))), expected)
        self.assertEqual(cost(doubting(saved_before(WELL, 5), age=50)), expected)

    def test_snapshot_not_listed(self) -> None:
        """That counts only if the store was listed after the snapshot had ended."""
        saved = saved_before(WELL, 30, seconds=10)
        self.assertIsNone(cost(doubting(saved, age=20, unlisted="a/")).no_promise)
        self.assertIsNone(cost(doubting(saved, age=15, unlisted="a/")).loss_seconds)

    def test_emptied(self) -> None:
        """An empty store counts in the same way."""

        def said(age):
            empty = StoreAnswer(StoreState.EMPTY, asked_at=NOW - age)
            return cost(seeing(evolve(saved_before(WELL, 5), store=empty), WRITES))

        why = f"{NOT_RESTORED}the snapshot store is empty"
        self.assertEqual(said(0), LossCost(no_promise=why))
        self.assertIsNone(said(8).no_promise)

    def test_stale(self) -> None:
        """Once a store was seen to be behind, a new snapshot is no excuse."""
        old = NewestBackup(source=SnapshotSource("a"), revision=1)

        def said(age, since):
            store = StoreAnswer(StoreState.HOLDS, newest=old, asked_at=NOW - age)
            seen = evolve(saved_before(WELL, 5), store=store, since=since)
            return cost(seeing(seen, WRITES)).no_promise

        why = f"{NOT_RESTORED}the snapshot store lacks the newest snapshot"
        self.assertEqual(said(0, {}), why)
        self.assertIsNone(said(8, {}))
        self.assertEqual(said(8, {BackupInDoubt(): NOW - 8}), why)

    def test_public_keys(self) -> None:
        """Somebody has to bring the private one."""
        seen = evolve(OLD, store=StoreAnswer(StoreState.HOLDS, only_seals=True))
        why = f"{NOT_RESTORED}this node has no private key"
        self.assertEqual(cost(seeing(seen, WRITES)).no_promise, why)

    def test_unreadable(self) -> None:
        """The loss stays known, and the time is not."""
        seen = evolve(OLD, store=StoreAnswer(StoreState.UNCLEAR, "403"))
        why = "this node cannot read the snapshot store to check it: 403"
        self.assertEqual(
            cost(seeing(seen, WRITES), loss_seconds=4),
            LossCost(loss_seconds=5, no_promise=why),
        )

    def test_manual(self) -> None:
        """The figures stay, beside the reason."""
        said = cost(seeing(OLD, WRITES, policy=evolve(RARE, restores_snapshots=False)))
        why = f"{NOT_RESTORED}recovery.mode is manual"
        self.assertEqual(said, evolve(cost(seeing(OLD, WRITES)), no_promise=why))

    def test_other_name(self) -> None:
        """Each node compares its own ``cluster.name`` with the newest backup's."""
        seen = evolve(OLD, store=self.stored())
        self.assertIsNone(cost(seeing(seen, WRITES)).no_promise)
        said = cost(seeing(seen, WRITES, policy=evolve(RARE, cluster_name="blue")))
        why = f"{NOT_RESTORED}the newest backup has cluster.name 'e2d', not 'blue'"
        self.assertEqual((said.no_promise, said.restore_seconds), (why, None))

    def test_max_age(self) -> None:
        """The backups of an idle cluster may exceed ``recovery.maxAge``."""
        seen = evolve(OLD, store=self.stored())
        said = [
            cost(seeing(seen, WRITES, policy=evolve(RARE, max_backup_age=age)))
            for age in (301, 299)
        ]
        why = f"{NOT_RESTORED}the newest backup is older than recovery.maxAge"
        self.assertEqual([each.no_promise for each in said], [None, why])

    def stored(self) -> StoreAnswer:
        """A store whose newest backup is the cluster's, and five minutes old."""
        newest = evolve(restores.store().newest, revision=OLD.keys.snapshot.revision)
        return StoreAnswer(StoreState.HOLDS, newest=newest)

    def test_other_cluster(self) -> None:
        """The store has a later generation."""
        later = StoredCluster(lineage=LINEAGE, generation=2, cluster_id=ClusterID(99))
        own = evolve(later, generation=1, cluster_id=HOLDS.cluster_id)
        store = StoreAnswer(StoreState.HOLDS, clusters=(own, later))
        seen = evolve(OLD, data=HOLDS, store=store)
        why = f"{NOT_RESTORED}two clusters use the snapshot store"
        self.assertEqual(cost(seeing(seen, READY, WRITES)), LossCost(no_promise=why))

    def test_keys_changed(self) -> None:
        """One node knows it, and the others hear it."""
        expected = LossCost(unrestorable="keys", no_promise=f"{NOT_RESTORED}keys")
        told = ChangeLogState(2, unrestorable="keys")
        self.assertEqual(cost(seeing(OLD, WRITES), unrestorable="keys"), expected)
        self.assertEqual(cost(seeing(OLD, READY, told)), expected)


class WaitTests(SynchronousTestCase):
    """The time for the restore in `total_loss`."""

    def waits(self, observation=OLD, **policy):
        """At the old addresses and at others, of an empty database."""
        seen = evolve(observation, status=evolve(observation.status, db_size_bytes=0))
        said = cost(Situation(seen, evolve(THREE, **policy)))
        return said.restore_seconds, said.restore_elsewhere_seconds

    def test_three(self) -> None:
        """Three heartbeats and the claim are awaited only at other addresses."""
        self.assertEqual(self.waits(), (3, 191))
        self.assertEqual(self.waits(snapshot_interval=3600), (3, 191))

    def test_short_watch(self) -> None:
        """It is promised only if the stored heartbeat would lead to it."""
        for interval, is_logged, seconds in (
            (10, True, 41),
            (10, False, 191),
            (60, True, 191),
        ):
            answer = restores.store(1, 2, 3, interval=interval, is_logged=is_logged)
            seen = evolve(OLD, store=evolve(answer, newest=None))
            self.assertEqual(self.waits(seen), (3, seconds))

    def test_single_voter(self) -> None:
        """Its address proves nothing."""
        self.assertEqual(self.waits(saved_before(cluster(1), 60)), (191, 191))

    def test_listening(self) -> None:
        """It counts if it outlasts the heartbeats."""
        self.assertEqual(
            self.waits(snapshot_interval=2, discovery_keys=("a",)), (3, 26)
        )

    def test_recovery_after(self) -> None:
        """Voters that nothing else accounts for have to be silent for so long."""
        self.assertEqual(self.waits(recovery_after=600), (3, 611))

    def test_requests(self) -> None:
        """Each object of the log costs one, and there are more without merges."""
        seen = saved_before(WELL, 3000, revision=0)
        status = evolve(seen.status, db_size_bytes=0, revision=50_000)
        situation = seeing(evolve(seen, status=status), WRITES)
        unmerged = total_loss(situation, LossCost(), now_at=NOON, tick=1, merges=False)
        self.assertAlmostEqual(cost(situation).restore_seconds, 4.72)
        self.assertAlmostEqual(unmerged.restore_seconds, 16)

    def test_requests_of_a_drill(self) -> None:
        """The same restore as a drill's takes as long, with its requests."""
        backup = SimpleNamespace(manifest=SimpleNamespace(revision=0))
        ran = SimpleNamespace(backup=backup, revision=50_000, seconds=29, objects=3000)
        percent = _time_percent(SimpleNamespace(database_bytes=0), ran)
        seen = saved_before(WELL, 3000, revision=0)
        keys = evolve(seen.keys, drill=DrillRecord(generation=1, time_percent=percent))
        status = evolve(seen.status, db_size_bytes=0, revision=50_000)
        situation = seeing(evolve(seen, keys=keys, status=status), WRITES)
        unmerged = total_loss(situation, LossCost(), now_at=NOON, tick=1, merges=False)
        self.assertAlmostEqual(unmerged.restore_seconds, 3 + 29)

    def test_work(self) -> None:
        """It grows with the database and the log, and follows the last drill."""

        def estimate(size, revision, percent=None):
            seen = saved_before(WELL, 60, revision=0)
            drill = DrillRecord(generation=1, time_percent=percent)
            seen = evolve(
                seen,
                keys=evolve(seen.keys, drill=drill),
                status=evolve(seen.status, db_size_bytes=size, revision=revision),
            )
            return cost(seeing(seen, WRITES)).restore_seconds

        self.assertLess(estimate(0, 0), estimate(10**9, 0))
        self.assertLess(estimate(10**9, 0), estimate(10**9, 10**6))
        self.assertEqual(estimate(10**9, 0, 200), 2 * estimate(10**9, 0))
