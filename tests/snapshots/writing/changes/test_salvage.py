"""Before a restore over damage, the store gets the writes in an intact database."""

import fcntl
from datetime import timedelta
from pathlib import Path
from random import Random

from attrs import evolve

from twisted.internet.defer import Deferred, execute
from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.change_log import LogName
from e2d.cluster.recovery.steps import Salvage, Salvaged
from e2d.interfaces import JobFailed
from e2d.snapshots.writing.changes.database_check import database_damage
from simulation.backups.product import Parts
from simulation.backups.states import Users, database_of
from simulation.backups.world import World, date_of
from tests.etcd import original
from tests.simulation.changed import load_changed


class SalvageTests(SynchronousTestCase):
    """The store has revision 4, and the machine crashes."""

    def setUp(self) -> None:
        """Start the cluster."""
        self.start(Parts())

    def start(self, parts):
        """Run until the store has all writes, and keep an earlier state."""
        self.world = World(parts, Random(0), ["secret"])
        (self.cluster,) = self.world.clusters
        self.life = self.cluster.life
        self.world.wait(3)
        self.earlier = self.life.state
        self.state = self.earlier.written([(b"k", b"stored", 0)])
        self.life.become(self.state)
        self.world.wait(3)
        self.folder = self.cluster.daemon.folder
        self.cluster.daemon.stop()
        self.crashed_at = date_of(self.world.clock.seconds())

    def salvage(self, state=None, change=bytes, *, is_certain=True):
        """An hour later, run the job on a database with two more writes."""
        state = (state or self.state).written([(b"a", b"last but one", 0)])
        self.last = state.written([(b"b", b"last", 0)])
        self.world.clock.advance(3600)
        request = Salvage(
            folder=self.folder, written_at=self.crashed_at, is_certain=is_certain
        )
        job = self.cluster.daemon.salvage(request, change(database_of(self.last)))
        return Deferred.fromCoroutine(job)

    def refused(self, job, words):
        """The job fails for this reason."""
        self.assertIn(words, str(self.failureResultOf(job, JobFailed).value))

    def test_stored(self) -> None:
        """A restore has the writes."""
        self.assertEqual(self.successResultOf(self.salvage()), Salvaged(True, 6))
        point = self.world.ask().restore(None, 1)
        self.assertEqual(point.state.keys, self.last.keys)

    def test_time(self) -> None:
        """The writes have the time of the crash, so the WAL does not look too old."""
        self.successResultOf(self.salvage())
        last = max(filter(None, map(LogName.parse, self.world.bucket.content)))
        self.assertEqual(last.last, 6)
        self.assertLess(abs(last.ended_at - self.crashed_at), timedelta(seconds=1))

    def test_store_refuses(self) -> None:
        """The failure names the revisions."""
        self.world.bucket.refuse(["write", "upload"], 0)
        self.refused(self.salvage(), "from 5 up to 6")

    def test_users(self) -> None:
        """The change log cannot take them."""
        state = self.state.with_users(Users(2, False, (b"root",)))
        self.refused(self.salvage(state), "users and roles")

    def test_other_history(self) -> None:
        """The disk was rolled back, and has gone on while the store was down."""
        state = self.earlier.written([(b"k", b"another write", 0)])
        self.refused(self.salvage(state), "another history")

    def test_no_hash(self) -> None:
        """Without a change log, nothing shows that the history is the same."""
        self.forget_log()
        self.refused(self.salvage(), "could not check")

    def forget_log(self):
        """Leave only the snapshot in the store."""
        for name in [name for name in self.world.bucket.content if ".log" in name]:
            del self.world.bucket.content[name]

    def test_damaged_row(self) -> None:
        """It would make the change log useless."""
        before = dict(self.world.bucket.content)
        job = self.salvage(change=lambda db: db.replace(b"*\4last", b"+\4last"))
        self.assertEqual(self.successResultOf(job), Salvaged(is_intact=False))
        self.assertEqual(self.world.bucket.content, before)

    def test_only_a_check(self) -> None:
        """Nothing is stored for a mere suspicion."""
        job = self.salvage(is_certain=False)
        self.assertEqual(self.successResultOf(job), Salvaged(is_intact=True))

    def test_mutants(self) -> None:
        """Without either check, the store gets what it must not."""
        module = "snapshots.writing.changes.last_writes"
        for old, test in (
            ("progress.is_damaged and start.hash is None", self.test_no_hash),
            ("await database_damage(path, self._run_in_pool)", self.test_damaged_row),
        ):
            mutant = load_changed(old, [module], [(module, old, "None")], [module])
            self.start(evolve(Parts(), last_writes=mutant[module].LastWrites))
            self.assertRaises(self.failureException, test)


class DatabaseCheckTests(SynchronousTestCase):
    """`database_damage`, on a database that etcd wrote."""

    def setUp(self) -> None:
        """Write the file."""
        self.path = Path(self.mktemp())
        self.path.write_bytes(original.database())

    def check(self):
        """Start the check."""
        return Deferred.fromCoroutine(database_damage(str(self.path), execute))

    def test_one_meta_page(self) -> None:
        """A power failure may tear one, and etcd then uses the other."""
        self.path.write_bytes(bytes(512) + original.database()[512:])
        self.assertIsNone(self.successResultOf(self.check()))

    def test_pages(self) -> None:
        """The result says what is wrong."""
        self.path.write_bytes(original.database()[:8192])
        self.assertRegex(self.successResultOf(self.check()), "^page .* beyond the end")

    def test_in_use(self) -> None:
        """A check that cannot be made finds no damage."""
        with self.path.open() as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            self.failureResultOf(self.check(), OSError)
