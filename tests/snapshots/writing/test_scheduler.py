"""Tests of `e2d.snapshots.writing.scheduler` and `e2d.snapshots.writing.taking`."""

from __future__ import annotations

from attrs import evolve

from twisted.internet.defer import Deferred
from twisted.logger import LogLevel
from zope.interface.verify import verifyObject

from e2d.advice.problem import Problem
from e2d.cluster.backups.scheduling import Pace, Reason
from e2d.cluster.etcd_keys import PREFIX, RANGE_END, LastSnapshot, read_keys
from e2d.interfaces import ISnapshotControl, ObjectPage, SnapshotFailed, StoreError
from e2d.model import EtcdVersion
from e2d.snapshots.reading.backup_store import BackupStore
from e2d.snapshots.writing.scheduler import WATCH_SECONDS
from tests.options import thorough
from tests.snapshots.saved import INTERVAL, OURS, Saving
from tests.snapshots.writing.cases import DAY, SavingCase


class ScheduleTests(SavingCase):
    """When snapshots are due."""

    def test_first(self) -> None:
        """A cluster without snapshots gets one at once."""
        self.start()
        self.assertEqual(self.saving.ages(), [0])
        self.assertEqual(self.service.report().taken, 1)

    @thorough
    def test_nothing_changed(self) -> None:
        """An unchanged cluster gets its next snapshot after a day."""
        self.start()
        self.saving.pass_seconds(DAY - 1)
        self.assertEqual(self.saving.ages(), [0])
        self.saving.pass_seconds(2)
        self.assertEqual(self.saving.ages(), [0, DAY])

    def test_downgrade(self) -> None:
        """An older etcd gets one snapshot at once: it cannot restore the last one."""
        self.assert_one_snapshot_for(EtcdVersion(3, 4, 45))

    def test_upgrade(self) -> None:
        """So does a newer one, because a restore takes the line of the backup."""
        self.assert_one_snapshot_for(EtcdVersion(3, 7, 4))

    def assert_one_snapshot_for(self, version: EtcdVersion) -> None:
        """Change the version of a running member."""
        self.start()
        (cluster,) = self.saving.world.clusters.values()
        cluster.rules = evolve(cluster.rules, version=version)
        self.saving.put()  # a restart, too, adds to Raft's log
        self.saving.pass_seconds(10)
        self.assertEqual(self.service.report().taken, 2)
        self.saving.pass_seconds(2 * INTERVAL)
        self.assertEqual(self.service.report().taken, 2)

    def test_key(self) -> None:
        """A write is saved at the next interval."""
        self.start()
        self.saving.pass_seconds(10)
        self.saving.put()
        self.saving.pass_seconds(INTERVAL)
        self.saving.pass_seconds(INTERVAL)
        self.assertEqual(self.saving.ages(), [0, INTERVAL])

    def test_written_meanwhile(self) -> None:
        """What is written while one is taken is in the next, at the latest."""
        self.saving.etcd.lasts = 5.0
        self.start()
        self.saving.pass_seconds(1)
        self.saving.put()
        self.saving.pass_seconds(3 * INTERVAL)
        self.assertEqual(self.saving.ages(), [0, INTERVAL])

    def test_user(self) -> None:
        """A user that was removed must not come back with a restore."""
        self.start()
        self.saving.etcd.users += 1
        self.saving.pass_seconds(2.5 * INTERVAL)
        self.assertEqual(self.saving.ages(), [0, WATCH_SECONDS])

    def test_member(self) -> None:
        """A new member is saved at the next interval, although it has no revision."""
        self.start()
        adding = self.saving.etcd.add_learner(["http://n2:2380"])
        self.successResultOf(Deferred.fromCoroutine(adding))
        self.saving.pass_seconds(2.5 * INTERVAL)
        self.assertEqual(self.saving.ages(), [0, INTERVAL])

    def test_lost(self) -> None:
        """If the store loses a snapshot or its manifest, another is taken."""
        self.start()
        (first,) = self.saving.names()
        for number, lost in enumerate([first.snapshot, first.manifest], start=2):
            with self.subTest(lost=lost):
                newest = self.saving.names()[-1]
                name = lost.replace(str(first), str(newest))
                del self.store.content[name]
                self.saving.pass_seconds(INTERVAL)
                self.assertEqual(self.service.report().taken, number)

    def test_lost_is_logged(self) -> None:
        """A snapshot that vanished gets one warning, also if its replacement fails."""
        self.start()
        (first,) = self.saving.names()
        self.saving.pass_seconds(2 * INTERVAL)
        del self.store.content[first.snapshot]
        self.store.refused = {"upload": StoreError("the disk is full")}
        self.saving.pass_seconds(3 * INTERVAL)
        self.store.refused = {}
        self.saving.pass_seconds(3 * INTERVAL)
        (line,) = self.said(LogLevel.warn)
        self.assertRegex(line, f"{first.version}.*missing")

    def test_torn(self) -> None:
        """If a stored snapshot has the wrong size, another is taken."""
        self.start()
        (first,) = self.saving.names()
        self.store.content[first.snapshot] = b"x"
        self.saving.pass_seconds(INTERVAL)
        self.assertEqual(self.service.report().taken, 2)

    def test_large(self) -> None:
        """After a slow snapshot, the service rests as long as it took."""
        self.saving.etcd.lasts = 5 * INTERVAL
        self.start()
        for _ in range(4):
            self.saving.put()
            self.saving.pass_seconds(10 * INTERVAL)
        self.assertEqual(self.saving.ages(), [20 * INTERVAL, 30 * INTERVAL])
        self.assertEqual(self.service.report().last_seconds, 5 * INTERVAL)

    def test_large_and_in_vain(self) -> None:
        """It also rests after a slow snapshot that failed."""
        self.saving.etcd.lasts = 5 * INTERVAL
        self.store.refused = {"complete": StoreError("the disk is full")}
        self.start()
        self.saving.pass_seconds(40 * INTERVAL - 1)
        self.assertEqual(self.saving.etcd.sent, 4)

    def test_limit(self) -> None:
        """``snapshot.limitRate`` slows uploads down."""
        saving = self.saving = Saving(limit_rate=1024)
        self.service = saving.service
        saving.founded()
        self.start()
        saving.pass_seconds(23)
        self.assertEqual(saving.names(), [])
        saving.pass_seconds(2)
        self.assertEqual(saving.ages(), [0])

    def test_clock(self) -> None:
        """A snapshot from the future does not delay the next one."""
        self.saving.off = DAY
        self.start()
        self.saving.off = 0
        self.saving.pass_seconds(INTERVAL)
        self.saving.pass_seconds(INTERVAL)
        self.assertEqual(self.saving.ages(), [DAY, INTERVAL])

    @thorough
    def test_others_turn(self) -> None:
        """A node that is not responsible does nothing, until it becomes responsible."""
        self.saving.appointed = False
        self.start()
        self.saving.pass_seconds(DAY)
        self.assertEqual(self.store.calls, [])
        self.saving.appointed = True
        self.saving.pass_seconds(5)
        self.assertEqual(len(self.saving.names()), 1)


class FailureTests(SavingCase):
    """How failures are reported, and what happens afterwards."""

    def test_store(self) -> None:
        """A failure is logged in one line, once, and tried again."""
        self.store.refusal = StoreError("the disk is full")
        self.start()
        self.saving.pass_seconds(INTERVAL)
        line = "No snapshot was taken: the disk is full"
        self.assertEqual(self.said(LogLevel.error), [line])
        report = self.service.report()
        self.assertEqual(
            (report.failures, report.problem), (2, Problem("the disk is full"))
        )
        self.store.refusal = None
        self.saving.pass_seconds(INTERVAL)
        report = self.service.report()
        self.assertEqual((report.taken, report.problem), (1, None))
        (line,) = self.said(LogLevel.info)
        self.assertIn("again", line)

    def test_defect(self) -> None:
        """A defect in a plugin's store counts as a failure, and is tried again."""
        self.store.refused = {"upload": KeyError("planted")}
        self.start()
        self.assertEqual(len(self.flushLoggedErrors(KeyError)), 1)
        report = self.service.report()
        self.assertEqual(report.failures, 1)
        self.assertIn("bug", str(report.problem))
        self.store.refused = {}
        self.saving.pass_seconds(INTERVAL)
        self.assertEqual(self.service.report().problem, None)
        self.assertEqual(len(self.saving.names()), 1)

    def test_in_the_middle(self) -> None:
        """A snapshot that fails halfway leaves nothing behind."""
        for call in ["append", "complete"]:
            with self.subTest(call=call):
                saving = Saving()
                saving.founded()
                saving.store.refused = {call: StoreError("the disk is full")}
                saving.service.startService()
                saving.pass_seconds(0)
                self.assertEqual(saving.names(), [])
                self.assertEqual(saving.store.calls[-1], "abort")
                self.successResultOf(saving.service.stopService())

    def test_hangs(self) -> None:
        """A store that hangs is reported once, and waited for."""
        self.start()
        self.saving.put()
        self.store.held = held = Deferred()
        self.saving.pass_seconds(3600)
        (line,) = self.said(LogLevel.error)
        self.assertRegex(line, "memory:// .*has not answered for 300 s")
        self.assertIn("has not answered", str(self.service.report().problem))
        self.store.held = None
        held.callback(None)
        self.saving.pass_seconds(0)
        self.assertEqual(self.service.report().taken, 2)
        self.assertIsNone(self.service.report().problem)

    def test_slow(self) -> None:
        """A slow snapshot is not reported while it makes progress."""
        self.saving.etcd.lasts = 10.0
        self.start()
        for _ in range(2):
            before, self.store.held = self.store.held, Deferred()
            if before is not None:
                before.callback(None)
            self.saving.pass_seconds(250)
        self.assertTrue(self.service.report().taking)
        self.assertEqual(self.said(LogLevel.error), [])
        self.store.held.callback(None)
        self.assertEqual(self.service.report().taken, 1)

    def test_election(self) -> None:
        """An etcd without a leader for a moment is no failure."""
        self.saving.world.kill("n1")
        self.start()
        self.saving.pass_seconds(30)
        self.assertEqual(self.said(LogLevel.error), [])
        self.saving.start_etcd()
        self.saving.pass_seconds(10)
        self.assertEqual(self.service.report().taken, 1)

    def test_no_leader_for_long(self) -> None:
        """An etcd without a leader for a minute is a failure."""
        self.saving.world.kill("n1")
        self.start()
        self.saving.pass_seconds(70)
        (line,) = self.said(LogLevel.error)
        self.assertIn("did not answer", line)

    def test_just_founded(self) -> None:
        """A new cluster without a lineage is no failure."""
        saving = self.saving = Saving()
        self.service = saving.service
        self.start()
        saving.pass_seconds(20)
        self.assertEqual(self.said(LogLevel.error), [])
        saving.founded()
        saving.pass_seconds(5)
        self.assertEqual(len(saving.names()), 1)

    def test_no_space(self) -> None:
        """An etcd that refuses writes is saved, but only once."""
        member = self.saving.raise_alarm("NOSPACE")
        self.start()
        self.saving.pass_seconds(3 * INTERVAL)
        self.assertEqual(self.saving.ages(), [0])
        (line,) = self.said(LogLevel.warn)
        self.assertIn("recorded", line)
        disarmed = self.saving.etcd.disarm(member, "NOSPACE")
        self.successResultOf(Deferred.fromCoroutine(disarmed))
        self.saving.pass_seconds(INTERVAL)
        state = self.successResultOf(
            Deferred.fromCoroutine(self.saving.taker.read_state())
        )
        self.assertFalse(state.changed)
        self.assertGreater(state.recorded_at, 0)
        self.assertEqual(self.saving.ages(), [0])


class ListingTests(SavingCase):
    """What is listed, and what happens if a listing lacks a new snapshot."""

    def hide(self) -> None:
        """Have the store accept objects, and list none."""

        async def nothing(*_arguments: object) -> ObjectPage:
            return ObjectPage(())

        self.hiding = self.patch(type(self.store), "objects_after", nothing)

    def test_seldom(self) -> None:
        """Two listings follow a snapshot; else there is one."""
        self.start()
        for changes in [False, True, True, False, False]:
            self.store.calls.clear()
            if changes:
                self.saving.put()
            self.saving.pass_seconds(INTERVAL)
            self.assertEqual(self.store.calls.count("objects"), 2 if changes else 1)

    def test_not_listed(self) -> None:
        """A snapshot that a restore would not find is a failure, until it is found."""
        self.hide()
        self.saving.service._pace = Pace(10 * INTERVAL)
        self.start()
        self.saving.pass_seconds(2 * INTERVAL)
        report = self.service.report()
        self.assertEqual((report.taken, report.failures), (0, 3))
        self.assertIn("a restore would not find it", str(report.problem))
        self.hiding.restore()
        self.saving.pass_seconds(INTERVAL)
        self.assertIsNone(self.service.report().problem)

    def recorded(self) -> str:
        """The snapshot whose time the status and the metric of each node show."""
        page = self.successResultOf(self.saving.etcd.page(PREFIX, RANGE_END, 99, None))
        return read_keys((each.key, each.value) for each in page.items).snapshot.name

    def test_recorded_when_found(self) -> None:
        """Until it is found, only the heartbeat names it, which warns a restore."""
        self.saving.heartbeats.startService()
        self.addCleanup(self.saving.heartbeats.stopService)
        self.service.startService()
        self.addCleanup(self.service.stopService)
        self.saving.pass_seconds(0)
        self.hide()
        self.saving.put()
        self.saving.pass_seconds(2 * INTERVAL)
        first, *_, last = self.saving.names()
        self.assertEqual(self.recorded(), str(first))
        named = self.successResultOf(
            BackupStore(self.store).named_by_heartbeat(last.folder)
        )
        self.assertEqual(named, str(last))
        self.hiding.restore()
        self.saving.pass_seconds(INTERVAL)
        self.assertEqual(self.recorded(), str(last))
        self.assertIsNone(self.service.report().problem)

    def test_not_listed_on_demand(self) -> None:
        """Who asked for it is told so."""
        self.start()
        self.hide()
        self.failureResultOf(self.saving.save(), SnapshotFailed)


class RestoredTests(SavingCase):
    """Clusters that were restored with etcd's own tools."""

    def store_one(self, folder: str, revision: int) -> str:
        """Put a snapshot into the store, and return the name of its manifest."""
        name = f"{folder}/{revision:020d}-20260101T110000Z-{revision:08x}"
        self.store.content |= {f"{name}.snap": b"x", f"{name}.json": b"{}"}
        return f"{name}.json"

    def own_folder(self) -> str:
        """The folder of the cluster as it was founded."""
        state = self.successResultOf(
            Deferred.fromCoroutine(self.saving.taker.read_state())
        )
        return str(state.folder)

    def generations(self) -> list[int]:
        """The generations of all snapshots, oldest first."""
        return [each.folder.generation for each in self.saving.names()]

    def test_counted(self) -> None:
        """A restored cluster gets a new generation, so its snapshots are newest."""
        self.store_one(f"{OURS}/000001-00000000000000ff", 999)
        self.store_one(f"{OURS}/000003-00000000000000fe", 999)
        self.start()
        self.saving.put()
        self.saving.pass_seconds(2 * INTERVAL)
        self.assertEqual(self.generations(), [1, 3, 4, 4])

    def test_same_cluster_id(self) -> None:
        """A restored cluster with the old cluster ID does not replace old snapshots."""
        folder = self.own_folder()
        kept = [self.store_one(folder, 900 + each) for each in range(5)]
        self.saving = Saving(store=self.store)
        self.saving.founded()
        self.service = self.saving.service
        self.start()
        for _ in range(4):
            self.saving.put()
            self.saving.pass_seconds(INTERVAL)
        self.assertLessEqual(set(kept), set(self.store.content))
        self.assertEqual(self.generations(), [1] * 5 + [2] * 2)

    def test_while_e2d_runs(self) -> None:
        """A restore while e2d runs is noticed with the next snapshot."""
        self.start()
        folder = str(self.saving.names()[0].folder)
        kept = [self.store_one(folder, 900 + each) for each in range(5)]
        for _ in range(5):
            self.saving.put()
            self.saving.pass_seconds(INTERVAL)
        self.assertLessEqual(set(kept), set(self.store.content))
        self.assertEqual(self.generations()[-2:], [2, 2])

    def test_restored_elsewhere(self) -> None:
        """A cluster keeps its generation if a copy of it was restored."""
        self.start()
        self.store_one(f"{OURS}/000002-00000000000000ff", 999)
        self.saving.put()
        self.saving.pass_seconds(2 * INTERVAL)
        self.assertEqual(self.generations(), [1, 1, 2])


class StopTests(SavingCase):
    """The service stops, whatever it is doing."""

    def test_in_the_middle(self) -> None:
        """A running snapshot is aborted, and leaves nothing behind."""
        self.saving.etcd.lasts = 100.0
        self.start()
        self.saving.pass_seconds(10)
        self.assertTrue(self.service.report().taking)
        self.successResultOf(self.service.stopService())
        self.assertEqual(self.saving.names(), [])
        self.assertEqual(self.store.calls[-1], "abort")
        self.assertEqual(self.said(LogLevel.error), [])

    def test_store_hangs(self) -> None:
        """A store that hangs delays the stop by a few seconds only."""
        self.saving.etcd.lasts = 10.0
        self.start()
        self.store.held = Deferred(lambda _it_goes_on: None)
        stopping = self.service.stopService()
        self.assertNoResult(stopping)
        self.saving.pass_seconds(5)
        self.successResultOf(stopping)


class OnDemandTests(SavingCase):
    """`ISnapshotControl`."""

    def save(self) -> Deferred[tuple[LastSnapshot, bool]]:
        """Ask for a snapshot of all changes."""
        return Deferred.fromCoroutine(self.service.save_changes())

    def test_changed(self) -> None:
        """A snapshot is taken at once if there are changes, on any node."""
        verifyObject(ISnapshotControl, self.service)
        self.start()
        self.saving.appointed = False
        self.saving.pass_seconds(10)
        newest, taken = self.successResultOf(self.save())
        self.assertEqual((newest.name, taken), (str(self.saving.names()[0]), False))
        self.saving.put()
        newest, taken = self.successResultOf(self.save())
        self.assertEqual((newest.name, taken), (str(self.saving.names()[1]), True))

    def test_refused(self) -> None:
        """A node that must not write takes none, not even on request."""
        self.start()
        self.saving.appointed = False
        self.saving.pass_seconds(10)
        self.saving.put()
        self.saving.refusal = "it does not encrypt"
        self.assertIn("encrypt", str(self.failureResultOf(self.save()).value))
        self.assertEqual(len(self.saving.names()), 1)

    def test_one_is_being_taken(self) -> None:
        """It is waited for: what was written since is not in it."""
        self.saving.etcd.lasts = 10.0
        self.start()
        self.saving.pass_seconds(5)
        self.saving.put()
        saving = self.save()
        self.saving.pass_seconds(10)
        self.assertNoResult(saving)
        self.saving.pass_seconds(10)
        self.assertEqual(self.successResultOf(saving)[1], True)
        self.assertEqual(self.saving.etcd.sent, 2)

    def test_met_by_the_running_one(self) -> None:
        """Requests that the first snapshot meets do not cause a second."""
        self.saving.etcd.lasts = 10.0
        self.start()
        reasons = (Reason.FIRST, Reason.GAP, Reason.KEYS, Reason.MEMBERS)
        waiting = [
            Deferred.fromCoroutine(self.service.request(why, 1)) for why in reasons
        ]
        self.saving.pass_seconds(50)
        names = {self.successResultOf(request).name for request in waiting}
        self.assertEqual(names, {str(self.saving.names()[0])})
        self.assertEqual(self.saving.etcd.sent, 1)

    def test_keys_unknown(self) -> None:
        """A snapshot whose manifest cannot be read does not prove its keys."""

        async def unreadable(*_arguments):
            raise StoreError("denied")

        self.start()
        self.patch(type(self.saving.taker.unlogged), "compare_keys", unreadable)
        self.successResultOf(self.service.request(Reason.KEYS))
        self.assertEqual(self.saving.etcd.sent, 2)

    def test_failure(self) -> None:
        """Who asked is told."""
        self.start()
        self.saving.put()
        self.store.refusal = StoreError("the disk is full")
        error = self.failureResultOf(self.save(), SnapshotFailed)
        self.assertEqual(str(error.value), "the disk is full")

    def test_stopped(self) -> None:
        """So is who waits when e2d is stopped, and who comes later."""
        self.saving.etcd.lasts = 10.0
        self.start()
        waiting = self.save()
        self.successResultOf(self.service.stopService())
        self.failureResultOf(waiting, SnapshotFailed)
        self.failureResultOf(self.save(), SnapshotFailed)
