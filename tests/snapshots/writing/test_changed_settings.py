"""e2d restarts with a setting under which its backups would not be restored."""

from types import SimpleNamespace

from attrs import evolve

from twisted.internet.defer import succeed
from twisted.trial.unittest import SynchronousTestCase

from e2d.interfaces import StoreError
from e2d.snapshots.reading.polling import StoreCheck
from e2d.snapshots.writing.waiting import BackupChecks
from simulation.backups.stores import keys_of
from simulation.snapshot_store import MemorySnapshotStore
from tests.options import slow
from tests.snapshots.writing.changes.logged import Logging, result

FULL = StoreError("the disk is full")


class ChangedSettingTests(SynchronousTestCase):
    """The cluster has a snapshot and a change log. The next one is due in a day."""

    def setUp(self) -> None:
        """Write some keys."""
        self.log = Logging(self.mktemp())
        self.saving = self.log.saving
        self.saving.heartbeats.startService()
        self.log.write(3)
        self.saving.pass_seconds(2)
        self.assertIsNone(self.lack())

    def lack(self):
        """Why ``e2d wait --for backed-up`` does not end; None if it does."""
        saving = self.saving
        polling = StoreCheck(
            clock=saving.clock,
            store=saving.store,
            on_change=list,
            keys=lambda: succeed(saving.keys),
        )
        duties = SimpleNamespace(serves=lambda: True)
        checks = BackupChecks(saving.clock, duties, saving.taker, polling, saving.store)
        return result(checks.backed_up(None, 1.0)).reason

    def restart(self, **settings) -> None:
        """Restart e2d with these settings, and let it look once."""
        self.log.kill(0)
        for name, value in settings.items():
            setattr(self.saving, name, value)
        self.log.store = self.saving.store
        self.saving.restart()
        self.log.start(0)
        self.saving.pass_seconds(3)

    def test_same_settings(self) -> None:
        """A restart alone needs no snapshot."""
        self.restart()
        self.assertEqual((len(self.saving.names()), self.lack()), (1, None))

    def test_name(self) -> None:
        """One snapshot follows at once, and ends the wait."""
        self.restart(cluster_name="blue")
        self.assertEqual((len(self.saving.names()), self.lack()), (2, None))
        self.log.write(10)
        self.assertEqual(self.saving.service.report().taken, 1)

    def test_name_without_snapshot(self) -> None:
        """Until that snapshot is stored the wait lasts, but the log goes on."""
        self.saving.store.refused["upload"] = FULL
        self.restart(cluster_name="blue")
        self.log.write(3)
        self.saving.pass_seconds(2)
        self.assertIn("cluster.name 'e2d', not 'blue'", self.lack())
        self.assertEqual(self.log.restorable(), self.log.history.store.revision)

    def test_name_of_another_node(self) -> None:
        """In a rolling change, the node that takes the snapshots may come last."""
        self.saving.appointed = False
        self.restart(cluster_name="blue")
        self.assertIn("cluster.name 'e2d', not 'blue'", self.lack())
        self.saving.appointed = True
        self.saving.pass_seconds(3)
        self.assertIsNone(self.lack())

    @slow
    def test_two_writers(self) -> None:
        """A node with the old name causes at most one snapshot in ten minutes."""
        old = evolve(self.saving.taker)
        self.restart(cluster_name="blue")
        for _ in range(15):
            result(old.take(result(old.read_state())))
            self.saving.pass_seconds(2)
        self.assertEqual(self.saving.service.report().taken, 1)
        self.assertIn("cluster.name", self.lack())
        self.saving.pass_seconds(600)
        self.assertEqual((self.saving.service.report().taken, self.lack()), (2, None))

    def test_signing_key(self) -> None:
        """Backups that a new secret or CA has not signed do not end the wait."""
        self.saving.appointed = False
        self.restart(keys=keys_of(["secret"]))
        self.assertIn("sign", self.lack())

    def test_store(self) -> None:
        """A new ``snapshot.file`` gets a snapshot at once."""
        self.restart(store=MemorySnapshotStore())
        self.assertEqual((len(self.saving.names()), self.lack()), (1, None))

    def test_store_of_another_node(self) -> None:
        """The backups in the old one do not end the wait."""
        self.saving.appointed = False
        self.log.writers.clear()
        self.restart(store=MemorySnapshotStore())
        self.assertIn("no backup", self.lack())

    def test_log_off(self) -> None:
        """The log that is left in the store does not end the wait for later writes."""
        self.log.kill(0)
        self.log.write(3)
        self.assertIn("the store has revision", self.lack())

    def test_log_on_again(self) -> None:
        """A snapshot covers the changes that etcd has compacted in the meantime."""
        self.log.kill(0)
        self.log.write(3)
        self.saving.forget_history()
        self.log.start(0)
        self.saving.pass_seconds(5)
        self.assertEqual((len(self.saving.names()), self.lack()), (2, None))
