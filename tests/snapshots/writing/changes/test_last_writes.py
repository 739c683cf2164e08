"""After an orderly stop the store has all writes, or the log says which it lacks."""

from math import inf
from random import Random
from types import SimpleNamespace

from attrs import evolve

from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater
from twisted.logger import LogLevel, capturedLogs, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.change_log import LogName
from e2d.archive.manifest import heartbeat_path
from e2d.model import Alarm
from e2d.snapshots.writing import taking
from e2d.snapshots.writing.changes import recording
from e2d.snapshots.writing.duties import SnapshotDuties
from simulation.backups.product import Parts
from simulation.backups.running import moves_of, run
from simulation.backups.states import Users
from simulation.backups.stores import keys_of
from simulation.backups.world import World
from tests.options import slow, thorough


class LastWritesTests(SynchronousTestCase):
    """The store has revision 4, and clients write until etcd ends."""

    def setUp(self) -> None:
        """Start the cluster."""
        self.world = World(Parts(), Random(0), ["secret"])
        (self.cluster,) = self.world.clusters
        self.life = self.cluster.life
        self.world.wait(3)
        self.put()
        self.world.wait(3)

    def put(self, count=1, size=1, lease=0):
        """Write one revision."""
        puts = [(b"k%d" % number, b"v" * size, lease) for number in range(count)]
        self.life.become(self.life.state.written(puts))

    def compact(self):
        """At the present revision."""
        self.life.become(self.life.state.compacted_at(self.life.state.revision))

    def add_user(self):
        """Only a snapshot can have it."""
        self.life.become(self.life.state.with_users(Users(2, False, (b"root",))))

    def stop(self, last_action=bool, seconds=0.0, **options):
        """Stop within a simulated time, and return the warnings."""

        async def stop_etcd():
            self.put()
            self.put()
            last_action()
            self.cluster.process.client.is_closed = True

        with capturedLogs() as events:
            stopping = self.cluster.daemon.stop_in_order(stop_etcd, **options)
            stopped = Deferred.fromCoroutine(stopping)
            self.world.wait(seconds)
        self.has_all = self.successResultOf(stopped)
        warnings = (event for event in events if event["log_level"] is LogLevel.warn)
        return "\n".join(map(formatEvent, warnings))

    def assert_stored(self, warnings):
        """A new node would restore the last state."""
        self.assertEqual((warnings, self.has_all), ("", True))
        found = self.world.ask_as_new_node().recover().state
        for part in ("keys", "leases", "users"):
            self.assertEqual(getattr(found, part), getattr(self.life.state, part))

    def test_at_once(self) -> None:
        """Nothing is waited for."""
        self.life.become(self.life.state.granted(7, 900))
        self.assert_stored(self.stop(lambda: self.put(lease=7)))

    @slow
    def test_large(self) -> None:
        """Revisions are larger than a piece, and fill several segments."""
        for _ in range(3):
            self.put(30, 100_000)
        self.assert_stored(self.stop())

    def test_slow_store(self) -> None:
        """It has over a minute."""
        self.world.bucket.hold(["write"], 0)
        self.world.clock.callLater(70, self.world.bucket.resume, 0)
        self.assert_stored(self.stop(seconds=71))

    def test_outage(self) -> None:
        """A failed request is repeated for over a minute."""
        self.world.wait(50)  # until the new keys have been tried on the log
        self.world.bucket.refuse(["objects"], 0)
        self.world.clock.callLater(70, self.world.bucket.resume, 0)
        self.assert_stored(self.stop(seconds=75))

    def fail_for_long(self, fault):
        """The store has taken no write for two minutes."""
        fault(["write", "upload"], 0)
        self.put()
        self.world.wait(120)

    def test_long_refusal(self) -> None:
        """A restart that mends the store's settings is not held up."""
        self.fail_for_long(self.world.bucket.refuse)
        self.assertRegex(self.stop(seconds=11), "lacks .*is down")

    def test_long_hang(self) -> None:
        """Nor by the wait for a snapshot."""
        self.fail_for_long(self.world.bucket.hold)
        self.add_user()
        self.assertRegex(self.stop(seconds=25), "lacks .* 5 up to .*users")

    def test_earlier_outage(self) -> None:
        """One that has ended does not shorten the wait."""
        self.fail_for_long(self.world.bucket.refuse)
        self.world.bucket.resume(0)
        self.world.wait(20)
        self.test_outage()

    def test_outage_without_writes(self) -> None:
        """There is nothing to wait for."""
        self.put = bool
        self.world.bucket.refuse(["objects"], 0)
        self.assertIn("may lack", self.stop(seconds=11))

    def test_crash(self) -> None:
        """F3: the WAL may have more than the database, whose writes are stored."""
        self.assertRegex(self.stop(has_crashed=True), "may lack .*WAL")
        self.assertEqual(self.world.ask().recover().revision, 6)

    def damage(self):
        """Spoil a segment before the last."""
        self.put()
        self.world.wait(3)
        content = self.world.bucket.content
        name = sorted(filter(None, map(LogName.parse, content)))[-2]
        content[str(name)] = b"x"

    def test_damaged(self) -> None:
        """Its revisions are stored again."""
        self.damage()
        self.stop()  # the check for a clone warns of the damage
        self.assert_stored("")

    def test_damaged_and_compacted(self) -> None:
        """They count as missing."""
        self.damage()
        self.compact()
        self.assertIn("from 4 up to 7", self.stop())

    def test_key_has_arrived(self) -> None:
        """A segment whose key was missing for a while is not damaged."""
        daemon = self.cluster.daemon
        without_key = self.patch(self.world, "keys", keys_of(["secret of old"]))
        self.assertIsNone(self.successResultOf(daemon._upkeep.end_of(daemon.folder, 0)))
        without_key.restore()
        self.put()
        self.put()
        self.world.wait(3)
        self.assert_stored(
            self.stop(lambda: self.life.become(self.life.state.compacted_at(5)))
        )

    def test_backlog(self) -> None:
        """The limit that protects a running etcd does not hold for a file."""
        self.patch(recording, "MAX_BACKLOG", 1)
        self.assert_stored(self.stop())

    def test_compacted_before(self) -> None:
        """A gap that the writer has not found yet gets a snapshot."""
        self.put()
        self.put()
        self.compact()
        self.assert_stored(self.stop())

    def test_slow_snapshot(self) -> None:
        """It gets the time that etcd does not need for its stop."""
        self.world.snapshot_seconds = 40
        self.world.change_key()
        self.assert_stored(self.stop(seconds=45))

    def test_manifest_without_users(self) -> None:
        """Nothing tells whether they have changed."""
        encode = taking.encode_manifest
        self.patch(
            taking,
            "encode_manifest",
            lambda manifest, *rest: encode(evolve(manifest, auth=None), *rest),
        )
        self.add_user()
        self.assertRegex(self.stop(), "may lack .*users")

    def stop_agent(self):
        """Beside an etcd that does not tell its users. Whether the store has all."""
        self.life.silent_until = inf
        self.add_user()
        last_writes = evolve(self.cluster.daemon._last_writes, database=None)
        last_writes._recorder = self.cluster.daemon._changes._recorder
        last_writes._uploader = self.cluster.daemon._changes._uploader
        self.successResultOf(last_writes.stopService())
        return self.successResultOf(last_writes.finish())

    def test_agent_saves_users(self) -> None:
        """Its last snapshot has them."""
        self.assertTrue(self.stop_agent())

    def test_agent_cannot_save_users(self) -> None:
        """They do not count as unchanged."""
        self.world.bucket.refuse(["upload"], 0)
        self.assertFalse(self.stop_agent())

    def test_hanging_store(self) -> None:
        """The revisions are named before systemd kills e2d."""
        self.world.bucket.hold(["write"], 0)
        self.assertRegex(self.stop(seconds=76), "lacks .* 5 up to 6 .* are in /")

    def test_unlisted(self) -> None:
        """Another node may have stored them."""
        self.world.bucket.refuse(["objects"], 0)
        self.assertRegex(
            self.stop(seconds=76), "may lack some of .* 5 up to 6 .*is down"
        )

    def test_rolling_restart(self) -> None:
        """A hanging store neither delays it much, nor is anything lost."""
        self.world.bucket.hold(["write"], 0)
        self.assertEqual(self.stop(seconds=5, others_go_on=True), "")
        self.assertFalse(self.has_all)

    def test_compacted(self) -> None:
        """The log gets no hole."""
        self.assertRegex(self.stop(self.compact), "5 up to 6 .*compacted")
        self.assertEqual(self.world.ask().recover().revision, 4)

    def test_compacted_and_spooled(self) -> None:
        """The spool has what the database has lost."""
        self.world.bucket.refuse(["write"], 0)
        self.put()
        self.world.wait(3)
        self.compact()
        self.assert_stored(self.stop(lambda: self.world.bucket.resume(0)))

    def test_users_before(self) -> None:
        """A last snapshot has them."""
        self.add_user()
        self.assert_stored(self.stop())

    def test_users_too_late(self) -> None:
        """They are named."""
        self.assertIn("users", self.stop(self.add_user))

    def test_key_before(self) -> None:
        """The new key opens all."""
        self.world.change_key()
        self.assert_stored(self.stop())

    def test_key_too_late(self) -> None:
        """No segment needs another key than its snapshot."""
        self.assertRegex(self.stop(self.world.change_key), "5 up to 6 .*keys")

    def test_just_founded(self) -> None:
        """The loop may take seconds to read the lineage, while clients write."""
        daemon = self.cluster.daemon
        daemon.duties.served_folder = lambda: None
        daemon._last_writes._folder = None
        self.assert_stored(self.stop(others_go_on=True))

    def test_new_writer(self) -> None:
        """Its etcd stays for nodes that stop before they hear of the log."""
        daemon = self.cluster.daemon
        generations = daemon._last_writes._taker.generations
        for age, stays in ((2, True), (20, False)):
            last_writes = evolve(daemon._last_writes, has_peers=lambda: True)
            before = [
                self.patch(generations, "checked", None),
                self.patch(daemon.duties, "logged_folder", lambda: None),
            ]
            self.successResultOf(last_writes._turn())
            for patch in before:
                patch.restore()
            self.world.wait(age)
            stopping = last_writes.stopService()
            self.assertEqual(not stopping.called, stays)
            self.world.wait(4)
            self.successResultOf(stopping)

    def test_election(self) -> None:
        """A node that has not heard of the log checks the store once etcd answers."""
        daemon = self.cluster.daemon
        taker = daemon._last_writes._taker
        daemon._heartbeats.stopService()
        daemon._changes.stopService()
        daemon.duties.logged_folder = lambda: None
        daemon._last_writes._logged = taker.generations.checked = None
        observe, clock = type(taker).observe, self.world.clock
        elected_at = clock.seconds() + 7

        async def after_election(taker):
            if clock.seconds() < elected_at:
                await deferLater(clock, elected_at - clock.seconds())
                raise taking.NotReady("etcdserver: leader changed")
            return await observe(taker)

        self.patch(type(taker), "observe", after_election)
        with capturedLogs() as events:
            self.assert_stored(self.stop(seconds=15))
        self.assertEqual("".join(map(formatEvent, events)).count("Delaying the"), 1)

    def test_corrupt(self) -> None:
        """The alarm holds after the loss of quorum, when etcd does not tell it."""
        seen = SimpleNamespace(alarms=[(1, Alarm.CORRUPT)])
        loop = SimpleNamespace(last_situation=lambda: SimpleNamespace(observation=seen))
        duties = SnapshotDuties(loop)
        self.cluster.daemon.duties.is_corrupt = duties.is_corrupt
        self.world.wait(2)
        seen.alarms = None
        self.assertIn("CORRUPT", self.stop())
        self.assertEqual(self.world.ask().recover().revision, 4)

    def test_beside_a_clone(self) -> None:
        """A later generation without a claim does not end the original's log."""
        later = evolve(self.cluster.daemon.folder, generation=2)
        self.world.bucket.content[heartbeat_path(later)] = b""
        self.assertEqual(self.stop(), "")
        self.assertEqual(self.world.ask().restore(None, 1).revision, 6)

    def test_replaced(self) -> None:
        """A late segment would look like a second cluster."""
        later = evolve(self.cluster.daemon.folder, generation=2)
        self.world.bucket.content[heartbeat_path(later)] = b""
        self.world.bucket.content[f"{later.lineage}/000002.json"] = b""
        before = set(self.world.bucket.content)
        self.assertIn("replaced", self.stop())
        self.assertEqual(set(self.world.bucket.content), before)


class SeedTests(SynchronousTestCase):
    """Runs of the state machine that once failed."""

    @thorough
    def test_users_not_told(self) -> None:
        """A stop takes a snapshot if etcd does not tell whether users have changed."""
        kinds = [
            "stop",
            "stop",
            "slow snapshots",
            "prune",
            "silent",
            "held saves",
            "users",
        ]
        self.assertEqual(run(452, moves_of(452, kinds)).kinds, [])

    @thorough
    def test_folder_shared_with_a_clone(self) -> None:
        """A stop does not hide the fork behind more segments."""
        kinds = [
            "stop",
            "stop",
            "stop",
            "clone",
            "store",
            "silent",
            "leap",
            "clone",
            "clone",
        ]
        self.assertEqual(run(639, moves_of(639, kinds)).kinds, [])
