"""After an orderly stop the store has all writes, or the log says which it lacks."""

from random import Random

from attrs import evolve

from twisted.internet.defer import Deferred
from twisted.logger import LogLevel, capturedLogs, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.manifest import heartbeat_path
from simulation.backups.product import Parts
from simulation.backups.running import moves_of, run
from simulation.backups.states import Users
from simulation.backups.world import World
from tests.options import thorough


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

    def test_short_outage(self) -> None:
        """A failed request is repeated."""
        self.world.bucket.refuse(["objects"], 0)
        self.world.clock.callLater(5, self.world.bucket.resume, 0)
        self.assert_stored(self.stop(seconds=11))

    def test_hanging_store(self) -> None:
        """The revisions are named before systemd kills e2d."""
        self.world.bucket.hold(["write"], 0)
        self.assertRegex(self.stop(seconds=76), "lacks .* 5 up to 6 .* are in /")

    def test_unlisted(self) -> None:
        """Another node may have stored them."""
        self.world.bucket.refuse(["objects"], 0)
        self.assertRegex(self.stop(seconds=11), "may lack .* 5 up to 6 .*is down")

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
