"""Tests of `e2d.undo.history_reading`: where it ends a history, and its costs."""

from contextlib import nullcontext
from datetime import timedelta

from e2d.archive.history import History
from e2d.archive.rows import Selection
from e2d.interfaces.progress import no_progress
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.undo import temporary_files
from e2d.undo.history_reading import HistoryReader
from e2d.undo.key_history import KeyHistory
from e2d.undo.sources import Backups
from tests.options import slow
from tests.snapshots.writing.changes.cases import PointCase
from tests.snapshots.writing.changes.logged import result
from tests.undo.shop import PRICES, SECRET, WEB, ShopCase


class ReadingCase(PointCase):
    """Each revision of a change log writes one key."""

    def reader(self, progress=no_progress):
        """Of that key's history in the backups."""
        history = KeyHistory(Selection(b"k", is_prefix=False), values=False)
        backups = Backups(
            clock=self.saving.clock,
            fetcher=SnapshotFetcher(self.store, self.log.keys),
            progress=progress,
            cluster=None,
        )
        return HistoryReader(
            history=history,
            cluster=None,
            backups=backups,
            wall_clock=self.saving.wall_clock,
        )


class UntilTests(ReadingCase):
    """The end of a history."""

    def read(self, until):
        """The last revision that is shown, and the last one that was read."""
        reader = self.reader()
        history = reader.history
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


@slow
class CostTests(ReadingCase):
    """What a history costs, and shows meanwhile."""

    def test_space(self) -> None:
        """The free space is not read for each segment."""
        self.log.write(20)
        checks = []
        self.patch(temporary_files, "require_memory", lambda *_: checks.append(1))
        result(self.reader().read(self.revision - 18))
        self.assertEqual(len(checks), 2)  # for the database, and its first rows

    def test_until(self) -> None:
        """An object that goes on after the last wanted revision is read once."""
        self.log.write(5)
        self.saving.pass_seconds(180)
        reader, taken = self.reader(), []
        take = HistoryReader._take
        self.patch(
            HistoryReader,
            "_take",
            lambda *given: taken.append(given[-1].header) or take(*given),
        )
        result(reader.read(1, self.revision - 2))
        self.assertTrue(taken)
        self.assertEqual(len(taken), len(set(taken)))

    def test_progress(self) -> None:
        """The bar moves within a merged object, and a snapshot's keys have one too."""
        self.log.write(5)
        self.saving.pass_seconds(180)
        bars = {}

        def progress(label, total):
            shares = bars.setdefault(label, [])
            return nullcontext(lambda done: shares.append(done / total))

        result(self.reader(progress).read(1))
        shares = sorted(set(bars["reading the change log"]))
        objects = [name for name in self.store.content if name.endswith(".log")]
        self.assertGreater(len(shares), len(objects))
        self.assertEqual(shares[-1], 1)
        self.assertEqual(bars["reading the backup's keys"][-1], 1)

    def test_generations(self) -> None:
        """Each further generation adds the same number of looks at a generation."""
        looks = []
        listed = History.snapshots.fget
        counted = property(lambda history: looks.append(1) or listed(history))
        self.patch(History, "snapshots", counted)
        before = self.saving.wall_clock() - timedelta(hours=1)
        self.log.write(1)
        costs = []
        for _ in range(5):
            self.next_generation()
            looks.clear()
            reader = self.reader()
            result(reader.read(before))
            result(reader.backups.ask(lambda histories: histories.require_one(10**6)))
            costs.append(len(looks))
        self.assertEqual(reader.earlier, [1, 2, 3, 4, 5])
        self.assertEqual(costs[4] - costs[3], costs[2] - costs[1])


class IncidentTests(ShopCase):
    """The objects of Kubernetes."""

    def test_whole_incident(self) -> None:
        """One that has begun by the end is shown whole, and a later one not at all."""
        self.delete(100, WEB, PRICES)
        self.delete(400, SECRET)
        first, _ = self.found()
        self.assertEqual(self.found(until=first["revision"]), [first])
        self.assertEqual(self.found(until=first["revision"] - 1), [])
