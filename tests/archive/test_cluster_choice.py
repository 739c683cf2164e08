"""Tests of `e2d.archive.cluster_choice`: which cluster is meant."""

from __future__ import annotations

from collections.abc import Iterable

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.catalogue import catalogue_of
from e2d.archive.change_log import LogName
from e2d.archive.cluster_choice import Histories
from e2d.archive.errors import ArchiveError
from e2d.archive.manifest import heartbeat_path
from e2d.archive.names import SnapshotName
from e2d.interfaces import ObjectUnreadable
from e2d.model import ClusterID
from e2d.snapshots.reading.before_start import StoreSurvey
from e2d.snapshots.reading.claims import restore_claim_name
from e2d.snapshots.reading.contents import answer, compared_catalogues, contents_of
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from simulation.backups.archived import ArchivingStore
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


class UnreadableTests(SynchronousTestCase):
    """A restore has begun generation 2, and generation 1 is archived."""

    def setUp(self) -> None:
        """Fill the store."""
        self.store = ArchivingStore()
        old, new = taken(10), taken(20, RESTORED)
        self.archive(old.snapshot, old.manifest, heartbeat_path(FOLDER))
        self.archive(restore_claim_name(FOLDER.lineage, 2))
        self.store.content |= {new.snapshot: b"x", new.manifest: b"x"}

    def archive(self, *names: str) -> None:
        """Add objects that cannot be read."""
        self.store.content |= dict.fromkeys(names, b"x")
        self.store.archived.update(names)

    def log_until(self, snapshot: SnapshotName) -> None:
        """Let generation 1 log changes up to the time and revision of a snapshot."""
        first, last, at = taken(10).revision + 1, snapshot.revision, snapshot.taken_at
        self.archive(str(LogName(folder=FOLDER, first=first, last=last, ended_at=at)))

    def rivals(self) -> tuple[int, ...]:
        """The generations between which an empty node cannot choose."""
        found, _ = result(StoreSurvey(self.store, SnapshotKeys()).run())
        return found.rivals

    def test_ended(self) -> None:
        """Its log ends before the restore."""
        self.log_until(taken(15))
        self.assertEqual(self.rivals(), ())

    def test_went_on(self) -> None:
        """Without its heartbeat, a later name in its log makes it a rival."""
        self.log_until(taken(25))
        self.assertEqual(self.rivals(), (1, 2))

    def test_list(self) -> None:
        """A list of the backups still finds the damage of a later manifest."""

        async def damage() -> list[bool | None]:
            pages = compared_catalogues(self.store)
            return [one.is_damaged async for page in pages for one in page.snapshots]

        self.assertEqual(result(damage()), [None, True])

    def test_newest_heartbeat(self) -> None:
        """The newest generation is never judged by names."""
        self.archive(heartbeat_path(RESTORED))
        self.assertRaises(ObjectUnreadable, self.rivals)

    def test_later_claim(self) -> None:
        """Nor is a restore that came after it."""
        self.archive(restore_claim_name(FOLDER.lineage, 3))
        self.assertRaises(ObjectUnreadable, self.rivals)
