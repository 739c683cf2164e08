"""Tests of where `e2d.undo.history_reading` ends a history."""

from contextlib import nullcontext

from e2d.archive.rows import Selection
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.undo.history_reading import HistoryReader
from e2d.undo.key_history import KeyHistory
from e2d.undo.sources import Backups
from tests.snapshots.writing.changes.cases import PointCase
from tests.snapshots.writing.changes.logged import result
from tests.undo.shop import PRICES, SECRET, WEB, ShopCase


class UntilTests(PointCase):
    """Each revision of a change log writes one key."""

    def read(self, until):
        """The last revision that is shown, and the last one that was read."""
        history = KeyHistory(Selection(b"k", is_prefix=False), values=False)
        backups = Backups(
            clock=self.saving.clock,
            fetcher=SnapshotFetcher(self.store, self.log.keys),
            progress=lambda *_bar: nullcontext(int),
            cluster=None,
        )
        reader = HistoryReader(
            history=history,
            cluster=None,
            backups=backups,
            wall_clock=self.saving.wall_clock,
        )
        result(reader.read(1, until))
        return tuple(
            max(entry.revision for entry in history.revisions(0, *end))
            for end in ([reader.until], [])
        )

    def moment(self):
        """A time between two writes, and the revision at that time."""
        self.log.write(3)
        self.saving.pass_seconds(3)
        found = self.saving.wall_clock(), self.revision
        self.saving.pass_seconds(3)
        self.log.write(3)
        return found

    def test_end(self) -> None:
        """Nothing after a revision or time is shown, or even read."""
        time, revision = self.moment()
        self.assertEqual(self.read(time), (revision, revision))
        self.assertEqual(self.read(revision - 1), (revision - 1, revision - 1))

    def test_wrong_clock(self) -> None:
        """A write that is dated two hours later does not end the history."""
        self.saving.off = 7200.0
        self.log.write(1)
        self.saving.off = 0.0
        time, revision = self.moment()
        self.assertEqual(self.read(time)[0], revision)


class IncidentTests(ShopCase):
    """The objects of Kubernetes."""

    def test_whole_incident(self) -> None:
        """One that has begun by the end is shown whole, and a later one not at all."""
        self.delete(100, WEB, PRICES)
        self.delete(400, SECRET)
        first, _ = self.found()
        self.assertEqual(self.found(until=first["revision"]), [first])
        self.assertEqual(self.found(until=first["revision"] - 1), [])
