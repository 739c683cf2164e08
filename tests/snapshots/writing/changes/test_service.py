"""The change log of a simulated cluster: recorded, merged, and read again."""

from datetime import timedelta
from random import Random

from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater
from twisted.logger import capturedLogs, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from e2d.advice.recovery import restore_command
from e2d.archive.errors import ArchiveError
from e2d.archive.retention import RetentionPolicy
from e2d.interfaces import RemovalDenied
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.snapshots.writing.changes.upkeep import log_bases
from e2d.snapshots.writing.pruning import Pruner
from e2d.snapshots.writing.rekeying import Rekeyer
from tests.options import LONG, examples, slow, thorough
from tests.simulation.changed import load_changed
from tests.snapshots.writing.changes.cases import AWAY, LogCase, sealing
from tests.snapshots.writing.changes.logged import Logging, result


class RecordingTests(LogCase):
    """Good days, and a store that is away."""

    def test_log_has_moved_on(self) -> None:
        """That is no sign of a restore by hand, so a full store is still pruned."""
        state = result(self.saving.taker.observe())
        self.log.write(3)
        good = result(self.saving.taker.last_good(state))
        self.assertEqual(str(good), state.last_snapshot.name)

    def test_a_second(self) -> None:
        """Each interval with changes costs one write, and no listing."""
        self.log.write(2)
        self.store.calls.clear()
        self.log.write(5, each=3)
        self.assertEqual(self.store.calls, ["write"] * 5)
        self.assertEqual(self.log.restorable(), self.revision)

    @thorough
    def test_idle(self) -> None:
        """Nothing is written or late. Only the six looks for vanished backups ask."""
        self.log.write(2)
        self.saving.pass_seconds(130)
        self.store.calls.clear()
        self.saving.pass_seconds(3600)
        look = ["objects", "objects", "read"]
        self.assertEqual((self.store.calls, self.lag()), (look * 6, 0))

    def test_lag_while_busy(self) -> None:
        """A change after the last segment is not stored, so the lag is not zero."""
        self.log.write(3)
        self.saving.put()
        self.saving.pass_seconds(0.75)
        self.assertGreaterEqual(self.lag(), 0.75)

    def test_upload_hangs(self) -> None:
        """One request that gets no answer does not hold up the log for long."""
        self.log.write(2)
        self.store.delays["write"] = Deferred
        self.log.write(2)
        del self.store.delays["write"]
        self.log.write(8)
        self.assertEqual(self.log.restorable(), self.revision)

    def test_upload_fails(self) -> None:
        """That is known at once, and ends with the next upload."""
        self.log.write(2)
        self.store.refusal = AWAY
        self.log.write(2)
        self.assertTrue(self.log.nodes[0].upload_fails)
        self.store.refusal = None
        self.log.write(3)
        self.assertFalse(self.log.nodes[0].upload_fails)

    def test_slow_store(self) -> None:
        """Its uploads get more time."""
        self.log.write(2)
        self.store.delays["write"] = lambda: deferLater(self.saving.clock, 12)
        self.log.write(2)
        self.saving.pass_seconds(90)
        self.assertEqual(self.log.restorable(), self.revision)

    def blamed(self, seconds):
        """The problems that node 0 reports or logs while clients write."""
        found = set()
        with capturedLogs() as events:
            for _ in range(seconds):
                self.log.write(1)
                if problem := self.log.nodes[0].problem:
                    found.add(str(problem))
        return found | {e["why"] for e in events if "behind" in e["log_format"]}

    @slow
    def test_slow_recording(self) -> None:
        """A sound store is not blamed, even if each upload takes a moment."""
        self.log.write(2)
        clock, plain = self.saving.clock, self.log.history.changes

        async def changes(first, last, take):
            await deferLater(clock, 40)
            return await plain(first, last, take)

        self.log.history.changes = changes
        self.store.delays["write"] = lambda: deferLater(clock, 2)
        (problem,) = self.blamed(90)
        self.assertIn("etcd's changes", problem)

    def test_slow_uploads(self) -> None:
        """The store is blamed, although no upload fails."""
        self.log.write(2)
        self.log.nodes[0]._uploader._first_seconds = 1000
        self.store.delays["write"] = lambda: deferLater(self.saving.clock, 40)
        (problem,) = self.blamed(45)
        self.assertIn("store does not answer", problem)

    def test_store_hangs_after_gap(self) -> None:
        """It is blamed, although no segment waits."""
        self.log.write(2)
        self.store.held = Deferred()
        self.saving.put()
        self.saving.put()
        self.saving.forget_history()
        (problem,) = self.blamed(40)
        self.assertIn("store does not answer", problem)

    def test_store_away(self) -> None:
        """Segments wait on the disk, also across a restart and a compaction."""
        self.log.write(2)
        self.store.refusal, first = AWAY, self.revision
        self.log.write(40)
        self.assertGreaterEqual(self.lag(), 40)
        self.assertIn("away", str(self.log.nodes[0].report().problem))
        self.log.kill(0)
        self.saving.forget_history()
        self.log.start(0)
        self.log.write(5)
        self.store.refusal = None
        self.saving.pass_seconds(5)
        self.assertEqual(self.log.restorable(first + 20), first + 20)
        self.assertEqual((self.log.restorable(), self.lag()), (self.revision, 0))
        self.assertEqual(self.saving.etcd.sent, 1)

    def test_gap(self) -> None:
        """A snapshot follows, and a revision in the hole is refused with its ends."""
        self.log.write(2)
        before = self.revision
        for _ in range(5):
            self.saving.put()
        self.saving.forget_history()
        self.saving.pass_seconds(3)
        self.assertEqual(self.log.restorable(), self.revision)
        with self.assertRaisesRegex(ArchiveError, f"{before} and {before + 5};"):
            self.log.restorable(before + 2)

    def test_gap_at_start(self) -> None:
        """Nothing shows that the cluster still has the log's history: that is said."""
        self.log.write(2)
        self.log.kill(0)
        self.log.write(5)
        self.saving.forget_history()
        with capturedLogs() as events:
            self.log.start(0)
            self.log.write(65)
        self.assertIn("disk was rolled back", " ".join(map(formatEvent, events)))

    def test_users(self) -> None:
        """No revision tells of their change, so a snapshot follows it."""
        self.saving.pass_seconds(300)
        self.saving.etcd.users += 1
        self.saving.pass_seconds(300)
        self.assertEqual(self.saving.etcd.sent, 2)

    def test_other_history(self) -> None:
        """A cluster that was restored by hand does not continue the old log."""
        self.log.write(2)
        self.log.history.row = b"\n\x01k\x20\x02*\x01v"
        self.log.write(5)
        self.assertEqual(self.log.restorable(), self.revision)
        self.assertEqual(result(self.saving.taker.observe()).folder.generation, 2)

    def test_other_value(self) -> None:
        """The header tells nothing of a value, so only the restore notices this one."""
        self.log.write(3)
        good = self.revision
        self.log.history.row = self.log.history.row.replace(b"v", b"w")
        self.log.write(3)
        with self.assertRaisesRegex(
            ArchiveError, f"another history.* {good} -c CONFIG`$"
        ):
            self.log.restorable()

    def test_log_ahead_of_cluster(self) -> None:
        """After a restore by hand, no snapshot goes into the folder of the old log."""
        self.log.write(20)
        old = {k: v for k, v in self.store.content.items() if "/changes/" in k}
        self.begin()
        self.log.kill(0)
        self.store.content.update(old)
        self.saving.taker.generations.checked = None
        self.assertEqual(result(self.saving.save()).folder.generation, 2)

    def test_time_during_snapshot(self) -> None:
        """A snapshot that had begun by then may hold later writes."""
        self.log.write(5)
        self.store.delays["upload"] = lambda: self.saving.after(4)
        Deferred.fromCoroutine(self.saving.save())
        self.log.write(2)
        moment, revision = self.saving.wall_clock(), self.revision
        self.log.write(6)
        self.assertEqual(self.log.restorable(moment), revision)

    def test_key_replaced(self) -> None:
        """The log soon needs the new key alone."""
        self.begin(keys=sealing(b"a"))
        self.log.write(3)
        self.log.keys = sealing(b"b")
        self.log.write(31)
        result(self.saving.save())
        self.log.write(3)
        self.assertEqual(self.log.restorable(), self.revision)

    @slow
    def test_time(self) -> None:
        """It errs towards earlier, by less than an interval."""
        self.log.write(70)
        moment, revision = self.saving.wall_clock(), self.revision
        self.log.write(130)
        self.assertEqual(self.log.restorable(moment), revision)
        earlier = moment - timedelta(seconds=0.1)
        self.assertEqual(self.log.restorable(earlier), revision - 1)

    def test_encrypted(self) -> None:
        """No key shows in the store, and a new key opens the log after a rekey."""
        self.begin(keys=sealing(b"a"))
        self.log.history.row = bytes(range(40))
        self.log.write(3)
        self.assertNotIn(bytes(range(40)), b"".join(self.store.content.values()))
        old = SnapshotFetcher(self.store, self.log.keys, allow_unsigned=True)
        self.log.keys = sealing(b"b")
        self.assertRaises(ArchiveError, self.log.restorable)
        self.assertEqual(
            result(Rekeyer(self.store, old, self.log.keys).rekey_all())[1], []
        )
        self.assertEqual(self.log.restorable(), self.revision)


class UpkeepTests(LogCase):
    """Merging and retention."""

    @thorough
    def test_merged(self) -> None:
        """An hour becomes one object, and keeps each revision."""
        for _ in range(65):
            self.log.write(2)
            self.saving.pass_seconds(58)
        self.assertLess(len(self.log.names()), 10)
        self.assertEqual(self.log.restorable(77), 77)

    @thorough
    def test_removal_denied(self) -> None:
        """It merges once, and then adds no more copies."""
        self.store.refused["remove"] = RemovalDenied("no")
        self.log.write(200)
        self.assertLessEqual(len(self.log.names()), 202)
        self.assertEqual(self.log.restorable(), self.revision)

    @thorough
    def test_retention(self) -> None:
        """Each revision of the time that is kept stays, and older ones go."""
        self.begin(keep=3 * 3600.0)
        policy = RetentionPolicy(last=1, hourly=9, daily=0, weekly=0)
        self.saving.may_prune, revisions = False, []
        pruner = Pruner(self.store, policy, lambda each: log_bases(self.store, each))
        self.patch(self.saving.service._pruning, "_pruner", pruner)
        for _ in range(11):
            self.log.write(3)
            revisions.append(self.revision - 1)
            result(pruner.prune(result(self.saving.save())))
            self.saving.may_prune = True
            self.saving.pass_seconds(3600)
            self.saving.may_prune = False
        self.assertEqual(
            [self.log.restorable(e) for e in revisions[-3:]], revisions[-3:]
        )
        self.assertGreater(self.log.names()[0].first, revisions[2])

    def test_wrong_clock(self) -> None:
        """One that is days ahead for a minute removes nothing."""
        for _ in range(2):
            self.log.write(3)
            result(self.saving.save())
        self.saving.off = 2 * 86400.0
        self.log.write(65)
        self.assertEqual(self.log.names()[0].first, 3)

    def test_base_is_kept(self) -> None:
        """The retention of snapshots leaves the one that the log begins with."""
        policy = RetentionPolicy(last=1, hourly=0, daily=0, weekly=0)
        pruner = Pruner(self.store, policy, lambda each: log_bases(self.store, each))
        self.saving.may_prune = False
        for _ in range(4):
            self.log.write(3)
            result(pruner.prune(result(self.saving.save())))
        self.assertEqual(self.log.restorable(5), 5)

    def test_hole_is_closed(self) -> None:
        """If an object vanishes, the next look at the log takes a snapshot."""
        self.log.write(5)
        del self.store.content[str(self.log.names()[2])]
        self.saving.pass_seconds(61)
        self.assertEqual(self.log.restorable(), self.revision)


class DamageTests(LogCase):
    """What happens to an object is noticed, with the last good revision."""

    def setUp(self) -> None:
        """Five objects of one signed segment each."""
        self.begin(keys=sealing(b"a"))
        self.log.write(6)
        self.log.kill(0)
        self.objects = [str(each) for each in self.log.names()]
        self.good = self.log.names()[1].last

    def assert_noticed(self, content) -> None:
        """With this in place of the third object."""
        self.store.content[self.objects[2]] = content
        with self.assertRaisesRegex(
            ArchiveError, f"restore --revision {self.good} -c CONFIG`$"
        ):
            self.log.restorable()
        self.assertEqual(self.log.restorable(self.good), self.good)

    def test_flipped(self) -> None:
        """In the header, the keys, or the payload."""
        content = self.store.content[self.objects[2]]
        for at in (0, 15, 40, content.index(b"began_at") + 15, len(content) - 1):
            flipped = bytes([content[at] ^ 1])
            self.assert_noticed(content[:at] + flipped + content[at + 1 :])

    def test_cut(self) -> None:
        """Anywhere."""
        content = self.store.content[self.objects[2]]
        for size in (0, 5, 100, len(content) - 1):
            self.assert_noticed(content[:size])

    def test_swapped(self) -> None:
        """With the one before, or after."""
        for other in (1, 3):
            self.assert_noticed(self.store.content[self.objects[other]])

    def test_repeated(self) -> None:
        """The first of the two is whole."""
        self.good += 1
        self.assert_noticed(self.store.content[self.objects[2]] * 2)

    def test_end_missing(self) -> None:
        """The heartbeat knows how far the log was."""
        writer = self.saving.heartbeats._writer
        writer.logged = lambda _folder: self.revision
        result(writer.write(self.saving.taker.stalls))
        for each in self.objects[2:]:
            del self.store.content[each]
        self.assertRaisesRegex(
            ArchiveError, f"{self.good} -c CONFIG`$", self.log.restorable
        )
        self.assertIn("the rest is gone", self.log.survey().doubt)

    def test_missing(self) -> None:
        """No restore begins by itself either."""
        del self.store.content[self.objects[2]]
        self.assertRaisesRegex(
            ArchiveError, f"{self.good} -c CONFIG`$", self.log.restorable
        )
        answer = self.log.survey()
        self.assertIsNone(answer.newest)
        [offer] = answer.choices
        command = restore_command(*offer.arguments).line
        self.assertEqual(
            command, f"e2d snapshot restore --revision {self.good} -c CONFIG"
        )


def disturb(log, random) -> None:
    """Now and then a handover, a kill, an outage or a compaction."""
    fault, node = random.randrange(25), random.randrange(2)
    if fault == 0:
        log.writers = random.choice([{0}, {1}, {0, 1}, set()])
    elif fault == 1:
        log.kill(node)
        log.start(node)
    elif fault == 2:
        log.store.refusal = random.choice([AWAY, None, None])
    elif fault == 3:
        log.saving.put()
        log.saving.forget_history()


def violation(seed, directory, **options):
    """Two nodes take turns while things go wrong. Returns what was broken, if any."""
    random, log = Random(seed), Logging(directory, **options)
    log.saving.heartbeats.startService()  # a restore needs one
    log.saving.pass_seconds(1)
    log.saving.heartbeats.stopService()
    log.start(1)
    times = {}
    for _ in range(120):
        disturb(log, random)
        for _ in range(random.choice([0, 1, 3, 70])):
            log.saving.put()
            times[log.history.store.revision] = log.saving.clock.seconds()
        log.saving.pass_seconds(1)
        refusal, log.store.refusal = log.store.refusal, None
        answer, log.store.refusal = log.survey(), refusal
        if answer.newest is None:
            return "a hole behind the newest snapshot"
        oldest = times.get(answer.newest.revision + 1, log.saving.clock.seconds())
        lags = [each.report().lag_seconds for each in log.nodes.values()]
        if any(
            e is not None and e + 1.5 < log.saving.clock.seconds() - oldest
            for e in lags
        ):
            return "the lag is too low"
    log.writers, log.store.refusal = {0}, None
    log.saving.pass_seconds(125)
    return None if log.restorable() == log.history.store.revision else "not caught up"


class SimulationTests(SynchronousTestCase):
    """Kills, handovers, outages and compactions, in any order."""

    @slow
    def test_seeds(self) -> None:
        """The newest state can always be restored, and the lag tells the truth."""
        self.assertEqual(
            {
                violation(seed, self.mktemp())
                for seed in range(60 if LONG else examples(3))
            },
            {None},
        )

    @thorough
    def test_mutants(self) -> None:
        """Each rule is needed."""
        name = "snapshots.writing.changes.service"
        for expected, old, new in [
            ("a hole behind the newest snapshot", "if start.hash is None", "if False"),
            (
                "the lag is too low",
                "if not self._waiting and self._gap is None",
                "if True",
            ),
        ]:
            code = load_changed(expected, [name], [(name, old, new)], [name])[name]
            found = (violation(seed, self.mktemp(), code=code) for seed in range(20))
            self.assertIn(expected, found)
