"""While the change log works, a snapshot is taken once an hour."""

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.backups import scheduling
from e2d.interfaces import EtcdUnavailable, StoreError
from tests.options import slow, thorough
from tests.snapshots.writing.changes.logged import Logging


class RareSnapshotTests(SynchronousTestCase):
    """The interval is a minute without the log."""

    def begin(self):
        """The cluster has its first snapshot."""
        self.log = log = Logging(self.mktemp(), interval=60.0)
        self.saving = log.saving
        log.saving.log_bytes = self.log_bytes

    def log_bytes(self, last):
        """Ask the e2d that runs now."""
        return self.log.nodes[0].bytes_since(last)

    def after(self, minutes):
        """How many snapshots there were, after a write in each of these minutes."""
        for _ in range(minutes):
            self.log.write(1)
            self.saving.pass_seconds(59)
        return self.saving.etcd.sent

    @thorough
    def test_hourly(self) -> None:
        """A restart of the writer is no reason for one."""
        self.begin()
        self.after(30)
        self.log.kill(0)
        self.log.start(0)
        self.assertEqual([self.after(29), self.after(3)], [1, 2])

    @slow
    def test_log_fails(self) -> None:
        """Then there is one each minute, until it works again."""
        self.begin()
        self.after(5)

        async def fail(*_arguments):
            raise EtcdUnavailable("Watch", "no answer")

        self.log.history.changes = fail
        failing = self.after(5)
        del self.log.history.changes
        recovered = self.after(1)
        self.assertGreaterEqual(failing, 5)
        self.assertEqual(self.after(10), recovered)

    @slow
    def test_outweighed(self) -> None:
        """A log that is larger than the snapshot brings the next one early."""
        self.patch(scheduling, "LIGHT_BYTES", 100_000)
        self.begin()
        self.assertEqual(self.after(10), 1)
        self.log.write(300)
        self.assertEqual(self.after(10), 2)

    def test_lag_for_others(self) -> None:
        """They hear the same while the log keeps up, and never less than the lag."""
        self.begin()
        node, heard = self.log.nodes[0], set()
        for _ in range(5):
            self.log.write(1)
            heard.add(node.state().lag_seconds)
        self.log.store.refusal = StoreError("away")
        self.log.write(20)
        self.assertEqual((heard, node.state().lag_seconds), ({2}, 32))
