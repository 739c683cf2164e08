"""A simulated cluster that writes, merges and prunes, and a copy of its store."""

from types import SimpleNamespace

from attrs import evolve

from twisted.internet.defer import Deferred

from e2d.archive.change_log import LogName
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.snapshots.writing.copy.run import CopyRun
from e2d.snapshots.writing.copy.transfers import Transfers
from simulation.snapshot_store import MemorySnapshotStore
from tests.snapshots.writing.changes.cases import sealing
from tests.snapshots.writing.changes.logged import Logging, result

KEYS = sealing(b"\xab")
NO_THREADS = SimpleNamespace(callFromThread=lambda function: function())


class Copied(Logging):
    """The log is encrypted, and no run has the key."""

    def __init__(self, directory, keys=KEYS):
        """Write for some seconds."""
        super().__init__(directory, keys)
        self.target = MemorySnapshotStore("memory://copy")
        beats = self.saving.heartbeats
        logged = self.nodes[0].stored_revision
        beats._writer = evolve(beats._writer, interval=1.0, logged=logged)
        beats.startService()
        self.write(5)

    def make_run(self, source=None, target=None, kind=CopyRun, **options):
        """By default, from the cluster's store to the copy."""
        transfers = Transfers(
            source=source or self.store,
            target=target or self.target,
            at_once=4,
            reactor=NO_THREADS,
        )
        return kind(transfers=transfers, **options)

    def copy(self, *stores, **options):
        """Make a whole run, and return it."""
        run = self.make_run(*stores, **options)
        result(run.run())
        return run

    def copy_back(self):
        """Make a run from the copy to the cluster's store."""
        return self.copy(self.target, self.store, is_way_back=True)

    def save(self):
        """Take a snapshot, and write on."""
        Deferred.fromCoroutine(self.saving.save())
        self.write(3)

    def copied_revision(self, wanted=None):
        """The revision that the copy gives, once all of it is checked."""
        store = MemorySnapshotStore(content=self.target.content)
        fetcher = SnapshotFetcher(store, KEYS, allow_unsigned=True)
        backup, _ = result(fetcher.choose_point(wanted))
        return result(fetcher.verify(backup, lambda _done: None))

    def copied_log(self):
        """The names of the copy's log."""
        return sorted(filter(None, map(LogName.parse, self.target.content)))


def ending(store, suffix):
    """The names of a store's objects with a suffix, in order."""
    return sorted(name for name in store.content if name.endswith(suffix))
