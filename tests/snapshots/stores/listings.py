"""Stores with short pages, or with very many backups."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.names import ClusterFolder
from e2d.cluster.etcd_keys import SNAPSHOT, LastSnapshot, encode_snapshot
from e2d.interfaces import RemovalDenied
from simulation.snapshot_store import MemorySnapshotStore
from tests.archive.snapshot_names import FOLDER
from tests.snapshots.crowded import CrowdedStore, old_backup
from tests.snapshots.saved import INTERVAL, OURS, Saving

MILLION = 500_000
"""Backups, of two objects each."""


def advance(saving: Saving, backups: int) -> ClusterFolder:
    """
    Give a cluster a revision above those of its old backups, and the record of the
    last, without which they might be of another history; returns its folder.
    """
    saving.founded()
    (cluster,) = saving.world.clusters.values()
    (node,) = cluster.nodes.values()
    node.replica.store.revision = saving.etcd.skipped = 3 * MILLION
    folder = evolve(FOLDER, lineage=OURS, generation=1, cluster_id=cluster.cluster_id)
    if backups:
        last = old_backup(folder, backups - 1, backups)
        record = LastSnapshot(
            name=str(last),
            revision=last.revision,
            taken_at=last.taken_at,
            stored_bytes=1,
            state="",
        )
        saving.put(SNAPSHOT, encode_snapshot(record))
    return folder


def cluster_after(backups: int, store: CrowdedStore) -> Saving:
    """A cluster that has taken so many, which the store has not let it remove."""
    saving = Saving(store=store)
    store.crowds[advance(saving, backups)] = backups
    store.refused = {"remove": RemovalDenied("403")}
    return saving


class CrowdedCase(SynchronousTestCase):
    """A cluster runs, with a store that is never pruned."""

    def run_after(self, backups: int) -> CrowdedStore:
        """Let it take two more snapshots."""
        store = CrowdedStore()
        saving = self.saving = cluster_after(backups, store)
        for each in (saving.heartbeats, saving.service):
            each.startService()
            self.addCleanup(each.stopService)
        saving.pass_seconds(1)
        self.tick()
        self.assertEqual(saving.service.report().taken, 2)
        self.newest = saving.names()[-1]
        return store

    def tick(self) -> None:
        """Write, and wait for the snapshot."""
        self.saving.put()
        self.saving.pass_seconds(INTERVAL)


class ShortPages(MemorySnapshotStore):
    """Lists few objects at once."""

    size = 4

    async def objects_after(self, name, limit):
        """See `ISnapshotStore.objects_after`."""
        return await super().objects_after(name, min(limit, self.size))
