"""Tests of `e2d.archive.histories`: which cluster is meant."""

from __future__ import annotations

from collections.abc import Iterable

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.catalogue import catalogue_of
from e2d.archive.errors import ArchiveError
from e2d.archive.histories import Histories
from e2d.archive.names import SnapshotName
from e2d.model import ClusterID
from e2d.snapshots.reading.contents import answer, contents_of
from simulation.snapshot_store import MemorySnapshotStore
from tests.archive.snapshot_names import FOLDER, taken
from tests.snapshots.writing.changes.logged import result

RESTORED = evolve(FOLDER, generation=2, cluster_id=ClusterID(2))


def newest_of(names: Iterable[SnapshotName]) -> SnapshotName:
    """In a store that holds these complete backups, and no heartbeats."""
    catalogue = catalogue_of(
        (name, 1) for each in names for name in (each.snapshot, each.manifest)
    )
    histories = Histories(contents_of(MemorySnapshotStore(), catalogue))
    return result(answer(histories.newest_snapshot))


class NewestTests(SynchronousTestCase):
    """`Histories.newest_snapshot`."""

    def refused(self, *names: SnapshotName) -> None:
        """`newest` refuses to decide, and asks a person to name a backup."""
        error = self.assertRaises(ArchiveError, newest_of, names)
        self.assertIn("name one", str(error))

    def test_restored(self) -> None:
        """The newest backup is that of the last restored cluster, at any revision."""
        before, after = (
            taken(10),
            evolve(taken(20, RESTORED), revision=taken(0).revision),
        )
        self.assertEqual(newest_of([before, after]), after)

    def test_several(self) -> None:
        """It is not clear which backup is meant with two independent clusters."""
        other = evolve(FOLDER, lineage="b" * 16)
        self.refused(taken(1), taken(2, other))
        self.refused(taken(1, RESTORED), taken(2, evolve(RESTORED, cluster_id=3)))

    def test_old_one_lives_on(self) -> None:
        """A restored copy does not hide the cluster that it was restored from."""
        self.refused(taken(10), taken(20, RESTORED), taken(30))
        self.refused(taken(10), taken(20, RESTORED), taken(30), taken(40, RESTORED))
