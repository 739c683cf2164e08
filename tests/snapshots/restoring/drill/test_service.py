"""Tests of `restoring.drill.service` with whole drills, on an injected clock."""

from __future__ import annotations

from pathlib import Path

from attrs import evolve

from twisted.internet.defer import Deferred
from twisted.logger import LogLevel, capturedLogs, formatEvent

from e2d.advice import commands_of
from e2d.archive.recipients import PublicKey
from e2d.cluster.backups.drills import DrillView
from e2d.cluster.etcd_keys import DRILL, LINEAGE, encode_drill, encode_lineage
from e2d.interfaces import StoreError
from e2d.model import JobKind
from e2d.snapshots.reading.drill_marks import read_marks
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.restoring.drill.reasons import drill_warnings
from e2d.snapshots.restoring.drill.room import RESERVE, Room
from e2d.snapshots.restoring.drill.workspace import Workspace
from simulation.snapshot_store import MemorySnapshotStore
from tests.options import slow, thorough
from tests.snapshots.restoring.drill.cases import DELAY, PERIOD, PLENTY, DrillCase
from tests.snapshots.saved import INTERVAL, OURS, Saving
from tests.snapshots.writing.cases import DAY
from tests.snapshots.writing.changes.cases import sealing
from tests.snapshots.writing.changes.logged import result


class ScheduleTests(DrillCase):
    """When drills run."""

    def test_first(self) -> None:
        """After the delay a snapshot gets a hash, and is recorded as verified."""
        self.run_for(20)
        plain, drilled = self.manifests()
        self.assertEqual(self.saving.ages(), [0, DELAY + 1])
        self.assertEqual((plain.key_hash, plain.verified), (None, "uploaded"))
        self.assertEqual(drilled.key_hash.revision, drilled.revision)
        self.assertEqual(self.record().verified_at, drilled.verified_at)
        self.assertFalse(self.directory.exists())

    def test_unknown_memory(self) -> None:
        """The drill runs, and the log says that the memory was not checked."""
        self.room = evolve(PLENTY, memory_bytes=None)
        with capturedLogs() as events:
            self.run_for(20)
        self.assertEqual(self.drills.report().passed, 1)
        self.assertEqual(" ".join(map(formatEvent, events)).count("meminfo"), 1)

    def test_idle(self) -> None:
        """The record of a drill causes no snapshot, and so no other drill."""
        self.run_for(PERIOD + 100, every=1)
        self.assertEqual((self.drills.report().passed, self.saving.etcd.sent), (2, 3))

    def test_written_meanwhile(self) -> None:
        """A single write during a drill is not mistaken for the drill's record."""
        self.tools.lasts = 20
        self.run_for(20)
        self.write_for(1)
        self.assertEqual(self.saving.etcd.sent, 3)

    def test_every(self) -> None:
        """A drill is due after so many snapshots."""
        self.run_for(20, every=3)
        self.write_for(2)
        self.assertEqual(self.drills.report().passed, 1)
        self.write_for(1)
        self.assertEqual(self.drills.report().passed, 2)

    def test_leader(self) -> None:
        """A member that becomes the leader ends its drill, and starts none."""
        self.tools.lasts = 100
        self.run_for(20)
        self.assertIn("restoring", self.jobs.jobs()[JobKind.DRILL].progress.stage)
        self.leads = True
        self.saving.pass_seconds(PERIOD + 20)
        self.assertEqual((self.jobs.jobs(), self.record().ended_at), ({}, None))
        self.assertFalse(self.directory.exists())

    def test_restored(self) -> None:
        """A restored cluster forgets the old one's drills, and waits for the delay."""
        self.run_for(20)
        self.saving.put(LINEAGE, encode_lineage(OURS, 2))
        self.saving.pass_seconds(DELAY)
        self.assertIsNone(self.drills.report().record)
        self.saving.pass_seconds(2)
        self.assertEqual(self.drills.report().passed, 2)

    @slow
    def test_retention(self) -> None:
        """A backup is kept during its drill, and until a newer one has passed."""
        self.tools.lasts = 200
        self.run_for(20)
        self.write_for(6)
        self.assertEqual([m.verified for m in self.manifests()][:-2], ["drilled"])
        self.write_for(9)
        (kept,) = self.saving.names()[:-2]
        self.assertEqual(kept.version, self.record().verified)
        self.assertEqual(self.drills.report().passed, 2)

    def test_stopped(self) -> None:
        """A stop during the drill's snapshot is neither a failure nor a skip."""
        self.run_for(5)
        self.saving.etcd.lasts = 100
        self.saving.pass_seconds(20)
        self.successResultOf(self.drills.stopService())
        self.assertIsNone(self.record().ended_at)


class FailureTests(DrillCase):
    """Drills that fail, and some that must not."""

    def test_wrong_hash(self) -> None:
        """A failure is logged and recorded, a snapshot follows, and a pass ends it."""
        self.tools.hash_error = 1
        self.run_for(65, every=1)
        (line,) = self.said(LogLevel.error)
        self.assertIn(f"failed: {self.record().problem}", line)
        self.assertRegex(line, "on n1: [0-9a-f]{8}: .*keys have the hash")
        self.assertEqual(self.service.report().taken, 3)
        self.assertEqual([m.verified for m in self.manifests()], ["uploaded"] * 2)
        self.tools.hash_error = 0
        self.saving.pass_seconds(PERIOD)
        self.assertIsNone(self.record().problem)

    def test_backoff(self) -> None:
        """A drill that fails is tried again after one, two and four minutes."""
        self.tools.hash_error = 1
        self.run_for(20)
        counts = []
        for minutes in (1, 1, 1, 3, 1):
            self.saving.pass_seconds(60 * minutes)
            counts.append(self.drills.report().failures)
        self.assertEqual(counts, [2, 2, 3, 3, 4])

    def test_unreadable(self) -> None:
        """A backup that cannot be fetched fails at the third attempt."""
        self.store.refused = {"read": StoreError("connection reset")}
        self.run_for(20)
        counts = []
        for minutes in (1, 1, 1, 3, 1):
            self.saving.pass_seconds(60 * minutes)
            counts.append(self.drills.report().failures)
        self.assertEqual(counts, [0, 0, 1, 1, 2])

    def test_over_the_quota(self) -> None:
        """A backup that would take no writes here does not pass."""
        self.tools.too_large = "it is over the quota"
        self.run_for(20)
        self.assertRegex(
            self.record().problem.line, "[0-9a-f]{8}: it is over the quota"
        )
        self.assertEqual({each.verified for each in self.manifests()}, {"uploaded"})

    def test_skip_hides_no_failure(self) -> None:
        """A failure stays on record when the next drill is skipped."""
        self.store.refused = {"read": StoreError("access\ndenied")}
        self.run_for(200)
        self.tools.installed = False
        self.saving.pass_seconds(PERIOD)
        self.assertIn("denied", self.record().problem.line)
        self.assertEqual(
            self.record().skipped.line, "on n1: there is no etcdutl: install it"
        )

    def test_timeout(self) -> None:
        """A drill that takes too long fails."""
        self.tools.lasts = 1000
        self.run_for(320)
        self.assertIn("snapshot.drill.timeout", self.record().problem.line)
        self.assertFalse(self.directory.exists())

    def test_compacted(self) -> None:
        """Another compact revision is no failure: another snapshot is taken."""
        self.tools.compactions = 1
        self.run_for(20)
        self.assertEqual((self.drills.report().passed, self.saving.etcd.sent), (1, 3))

    def test_no_space_in_etcd(self) -> None:
        """A result that etcd refuses is written later, without another drill."""
        member = self.saving.raise_alarm("NOSPACE")
        self.run_for(100)
        Deferred.fromCoroutine(self.saving.etcd.disarm(member, "NOSPACE"))
        self.saving.pass_seconds(40)
        self.assertIsNotNone(self.record().verified)
        self.assertEqual(self.drills.report().passed, 1)


class CopyTests(DrillCase):
    """The copy has the first snapshot, and then stays behind."""

    drill_interval = 150

    def setUp(self) -> None:
        """No drill has run yet."""
        super().setUp()
        self.copy = MemorySnapshotStore("memory://copy")
        self.keys = self.saving.keys = sealing(b"\xab")
        self.run_for(5)
        self.saving.heartbeats.startService()
        self.saving.pass_seconds(2)
        self.saving.heartbeats.stopService()
        self.copy.content.update(self.store.content)
        (self.name,) = self.saving.names()
        self.whole = self.copy.content[self.name.snapshot]

    def after(self, seconds: int) -> str:
        """The warnings after some time."""
        self.saving.pass_seconds(seconds)
        return " ".join(map(str, drill_warnings(self.record())))

    def damage(self) -> None:
        """The size stays the same."""
        self.copy.content[self.name.snapshot] = self.whole[:-4] + b"oops"

    def test_behind(self) -> None:
        """What it has passes, and is marked there."""
        self.assertEqual(self.after(15), "")
        marks = result(read_marks(self.copy, self.name.folder))
        self.assertEqual(list(marks), [self.name.version])

    def test_empty(self) -> None:
        """The first run of the copy has not ended."""
        self.copy.content.clear()
        self.assertEqual((self.after(15), self.copy.content), ("", {}))

    def test_new_key(self) -> None:
        """The snapshot with that key has not arrived yet."""
        self.keys = self.saving.keys = sealing(b"\xcd")
        self.assertEqual((self.after(15), self.drills.report().passed), ("", 1))
        self.assertIn("not caught up", str(self.said(LogLevel.info)))

    def test_damaged(self) -> None:
        """Only the copy is tried again, and the store's next drill is not delayed."""
        self.damage()
        self.assertIn('"on n1: snapshot.copy.file: ', self.after(15))
        self.copy.content[self.name.snapshot] = self.whole
        self.assertEqual((self.after(60), self.drills.report().passed), ("", 1))
        self.assertEqual((self.after(90), self.drills.report().passed), ("", 2))
        results = [(drill.of_copy, drill.passed) for drill in self.history()]
        self.assertEqual(results[:3], [(False, True), (True, False), (True, True)])

    def test_repair(self) -> None:
        """The node that ran the drill knows the command that repairs the copy."""
        self.damage()
        self.assertNotIn("another snapshot", self.after(15))
        self.assertNotIn("e2d snapshot copy", self.after(15))
        (command,) = commands_of(*drill_warnings(self.drills.report().record))
        self.assertEqual(
            command.line,
            f"e2d snapshot copy --from {self.store.url} --to memory://copy",
        )

    def test_missing(self) -> None:
        """A missing directory is not taken for a copy that lags."""
        self.copy.content.clear()
        self.copy.refused["objects"] = StoreError("no such directory")
        self.after(15)
        self.assertIn("no such directory", str(self.said(LogLevel.warn)))

    def test_store_is_down(self) -> None:
        """The copy is not blamed for that."""
        self.damage()
        self.after(15)
        self.store.refusal = StoreError("refused")
        self.after(65)
        self.assertNotIn("copy.file: refused", str(self.said(LogLevel.warn)))
        self.assertIn("snapshot.file cannot be read", str(self.said(LogLevel.info)))

    def test_drill_by_hand(self) -> None:
        """Both drills are only postponed."""
        self.damage()
        before = self.after(15)
        self.copy.content[self.name.snapshot] = self.whole
        other = Workspace(str(self.directory))
        other.open()
        self.assertEqual((self.after(190), self.said(LogLevel.warn)), (before, []))
        other.close()
        self.assertEqual((self.after(70), self.drills.report().passed), ("", 2))

    def test_not_hidden(self) -> None:
        """The copy's failure outlasts a failure and a pass of the store."""
        self.damage()
        self.after(15)
        self.copy.content.clear()
        self.tools.hash_error = 1
        self.assertIn('"on n1: snapshot.file: ', self.after(190))
        self.tools.hash_error = 0
        self.assertIn('"on n1: snapshot.copy.file: ', self.after(150))
        self.assertEqual(self.drills.report().passed, 2)

    def test_unreadable(self) -> None:
        """That fails at the third attempt, and the store's pass is recorded."""
        self.copy.refusal = StoreError("access denied")
        self.assertEqual((self.after(100), self.drills.report().passed), ("", 1))
        self.assertIn('"on n1: snapshot.copy.file: ', self.after(105))

    def test_cancelled(self) -> None:
        """The store's pass stays."""
        self.copy.delays["objects"] = Deferred
        self.after(15)
        self.leads = True
        self.assertEqual(self.after(2), "")
        self.assertIsNotNone(self.record().verified)

    def test_skipped(self) -> None:
        """The log names the copy, and only that is tried again."""
        self.copy.delays["objects"] = Deferred
        self.after(15)
        self.room = Room(disk_bytes=0, memory_bytes=0)
        self.after(2)
        self.assertIn("on n1: snapshot.copy.file: ", str(self.said(LogLevel.warn)))
        self.room = PLENTY
        self.copy.delays.clear()
        self.assertEqual((self.after(65), self.drills.report().passed), ("", 1))
        self.assertTrue(result(read_marks(self.copy, self.name.folder)))

    def test_without_etcd(self) -> None:
        """An agent tries a failed copy again within minutes."""
        self.drills.stopService()
        self.is_agent, self.tools.installed = True, False
        self.start = lambda: None
        self.damage()
        self.run_for(0)
        self.assertIn("snapshot.copy.file", self.after(15))
        self.copy.content[self.name.snapshot] = self.whole
        self.assertNotIn("snapshot.copy.file", self.after(65))
        self.assertIn("(there is no etcdutl)", self.record().skipped.line)


class SkipTests(DrillCase):
    """Drills that can't run."""

    def skipped(self, words: str) -> None:
        """The drill was skipped visibly, and did not fail."""
        self.assertIn(words, self.record().skipped.line)
        self.assertEqual((self.record().problem, self.record().verified), (None, None))
        self.assertEqual(len(self.said(LogLevel.warn)), 1)

    def test_disk(self) -> None:
        """Without room on the disk, not even a snapshot is taken."""
        self.room = Room(disk_bytes=1 << 20, memory_bytes=None)
        self.run_for(200)
        self.skipped("needs 448 MiB of free disk, but only 1 ")
        self.assertEqual(self.saving.etcd.sent, 1)

    @thorough
    def test_room_again(self) -> None:
        """The warning ends within a minute after its cause."""
        self.room = Room(disk_bytes=1 << 20, memory_bytes=None)
        self.run_for(3000)
        self.room = PLENTY
        self.saving.pass_seconds(61)
        self.assertIsNone(self.record().skipped)

    @thorough
    def test_store_is_back(self) -> None:
        """After a long outage of the store, a drill follows the first snapshot."""
        self.run_for(5)
        self.store.refusal = StoreError("connection refused")
        self.saving.pass_seconds(3000)
        self.skipped("connection refused")
        self.store.refusal = None
        self.saving.pass_seconds(INTERVAL + 2)
        self.assertEqual(
            (self.record().skipped, self.drills.report().passed), (None, 1)
        )

    def test_outage_during_the_fetch(self) -> None:
        """That says nothing about the backup, and a drill passes a minute later."""
        self.store.refused = {"read": StoreError("connection reset")}
        self.run_for(20)
        self.assertIn("connection reset", self.record().skipped.line)
        self.store.refused = {}
        self.saving.pass_seconds(61)
        report = self.drills.report()
        self.assertEqual((report.passed, report.failures), (1, 0))

    def test_another_reason(self) -> None:
        """The warning names the reason that holds now."""
        self.room = Room(disk_bytes=1 << 20, memory_bytes=None)
        self.run_for(20)
        self.room, self.tools.installed = PLENTY, False
        self.saving.pass_seconds(61)
        self.assertIn("no etcdutl", self.record().skipped.line)

    def test_another_node(self) -> None:
        """The warning names the node that skips now, though the reason is the same."""
        self.tools.installed = False
        self.run_for(20)
        self.member = "n2"
        self.saving.pass_seconds(61)
        self.assertEqual(
            self.record().skipped.line, "on n2: there is no etcdutl: install it"
        )

    def test_skipped_with_any_name(self) -> None:
        """A repeated skip is not written again, whatever the member is called."""
        self.member, self.tools.installed = "n\xf6de#1", False
        self.run_for(20)
        first = self.record()
        self.assertIn("there is no etcdutl", first.skipped.line)
        self.saving.pass_seconds(130)
        self.assertEqual(self.record().ended_at, first.ended_at)

    def test_memory_runs_out(self) -> None:
        """A drill ends when the node's own etcd is about to lack memory."""
        self.tools.lasts = 100
        self.run_for(20)
        self.room = Room(disk_bytes=1 << 40, memory_bytes=0)
        self.saving.pass_seconds(2)
        self.skipped("free memory")
        self.assertFalse(self.directory.exists())

    def test_public_keys_only(self) -> None:
        """A node that can't open backups does not try."""
        self.keys = SnapshotKeys(recipients=(PublicKey(None),))
        self.run_for(20)
        self.skipped("no key")

    def test_never_comparable(self) -> None:
        """Snapshots are not taken again for ever."""
        self.tools.compactions = 3
        self.run_for(20)
        self.skipped("could not be compared")

    def test_another_drill(self) -> None:
        """The files of a person's drill are left alone. Only its hang is reported."""
        self.drill_interval = 20
        other = Workspace(str(self.directory))
        self.addCleanup(other.close)
        work = Path(other.open())
        self.run_for(20)
        self.assertEqual(drill_warnings(self.record()), [])
        self.saving.pass_seconds(140)
        self.skipped("another drill")
        self.assertTrue(work.exists())


class AgentWithoutEtcdTests(DrillCase):
    """An agent that cannot drill verifies instead."""

    is_agent = True

    def setUp(self) -> None:
        """There is neither etcd nor room for a drill."""
        super().setUp()
        self.tools.installed, self.room = False, RESERVE

    def test_no_claim(self) -> None:
        """It takes no snapshot, and marks none as drilled."""
        self.run_for(PERIOD)
        self.assertEqual(self.saving.etcd.sent, 1)
        self.assertIn("no drill runs", self.record().skipped.line)
        self.assertEqual((self.record().problem, self.record().verified), (None, None))
        self.assertEqual({each.verified for each in self.manifests()}, {"uploaded"})
        self.assertEqual(self.drills.report().passed, 0)

    def test_damage(self) -> None:
        """The backup is read once an interval, and a damaged one is replaced."""
        self.run_for(100)
        name = self.saving.names()[-1].snapshot
        self.store.content[name] = self.store.content[name][:-4] + b"oops"
        self.saving.pass_seconds(PERIOD - 100)
        self.assertEqual(self.drills.report().failures, 0)
        self.saving.pass_seconds(60)
        self.assertIn("verifying the backup without etcd", self.record().problem.line)
        self.saving.pass_seconds(61)
        self.assertIsNone(self.record().problem)
        self.assertIn("no drill runs", self.record().skipped.line)

    @thorough
    def test_installed(self) -> None:
        """A drill runs within a minute after etcd is there."""
        self.run_for(3000)
        self.tools.installed, self.room = True, PLENTY
        self.saving.pass_seconds(62)
        self.assertEqual(self.drills.report().passed, 1)

    def test_failed_drill_stays(self) -> None:
        """Checksums do not refute what a drill has found."""
        self.tools.installed, self.tools.hash_error, self.room = True, 1, PLENTY
        self.run_for(20)
        self.tools.installed = False
        self.saving.pass_seconds(PERIOD)
        self.assertIn("keys have the hash", self.record().problem.line)


class WaitTests(DrillCase):
    """The wait for the next attempt, with drills and snapshots far apart."""

    drill_interval = 1000

    def make_saving(self) -> Saving:
        """No regular snapshot notices an outage of the store."""
        return Saving(interval=DAY)

    def fail_four_times(self) -> None:
        """Let drills fail until the wait is eight minutes."""
        self.tools.hash_error = 1
        self.run_for(440)
        self.assertEqual(self.drills.report().failures, 4)

    def test_store_is_back(self) -> None:
        """The warning ends within a minute, however long the store was away."""
        self.run_for(5)
        self.store.refusal = StoreError("connection refused")
        self.saving.pass_seconds(500)
        self.store.refusal = None
        self.saving.pass_seconds(61)
        self.assertIsNone(self.record().skipped)

    def test_store_hung(self) -> None:
        """The time for which the store hung is not rested again."""
        self.run_for(5)
        held: Deferred[None] = Deferred()
        self.store.delays["append"] = lambda: held
        self.saving.pass_seconds(180)
        del self.store.delays["append"]
        held.errback(StoreError("timed out"))
        self.saving.pass_seconds(61)
        self.assertEqual(self.drills.report().passed, 1)

    def test_rest(self) -> None:
        """A long snapshot that fails is followed by as long a rest."""
        self.run_for(5)
        self.saving.etcd.lasts = 200
        self.store.refused = {"write": StoreError("access denied")}
        self.saving.pass_seconds(400)
        self.assertEqual(self.saving.etcd.sent, 2)
        self.assertFalse(self.service.report().taking)

    @slow
    def test_passed_elsewhere(self) -> None:
        """After another node's pass, old failures don't lengthen the wait."""
        self.fail_four_times()
        passed = evolve(self.record(), store_problem=None)
        self.saving.put(DRILL, encode_drill(passed))
        self.saving.pass_seconds(1000 + 200)
        self.assertEqual(self.drills.report().failures, 4 + 3)

    def test_restored(self) -> None:
        """A restored cluster does not wait for the failures of the old one."""
        self.fail_four_times()
        self.saving.put(LINEAGE, encode_lineage(OURS, 2))
        self.saving.pass_seconds(DELAY + 65)
        self.assertEqual(self.drills.report().failures, 4 + 2)


class OnlyVoterTests(DrillCase):
    """Its database is large."""

    def view(self) -> DrillView:
        """What the loop would see."""
        return evolve(super().view(), is_only_voter=True, database_bytes=2 * 10**9)

    def test_no_hash(self) -> None:
        """That would stop all clients. The snapshot is restored all the same."""
        self.run_for(DELAY + 30)
        self.assertIsNotNone(self.record().verified)
        self.assertIs(self.record().keys_compared, False)
        # That is also true of the member beside a lone backup agent.
        self.assertIn("this member is the leader", str(self.said(LogLevel.info)))
        self.assertNotIn(b"key_hash", b"".join(self.store.content.values()))
