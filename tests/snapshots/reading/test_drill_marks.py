"""Tests of `e2d.snapshots.reading.drill_marks`."""

from datetime import UTC, datetime
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.catalogue import catalogue_of
from e2d.archive.names import ClusterFolder
from e2d.snapshots.reading.drill_marks import read_marks, with_mark
from simulation.snapshot_store import MemorySnapshotStore
from tests.snapshots.writing.changes.logged import result

FOLDER = ClusterFolder(lineage="ab" * 8, generation=1, cluster_id=1)
PATH = f"{FOLDER}/verified.json"
AT = datetime(2026, 1, 1, tzinfo=UTC)


def read(content):
    """The marks of a store with this list."""
    store = MemorySnapshotStore()
    result(store.write(PATH, content))
    return result(read_marks(store, FOLDER))


class MarkTests(SynchronousTestCase):
    """The stored list."""

    def test_released(self) -> None:
        """Its form stays the same, and it is no foreign file."""
        file = Path(__file__).parents[2] / "fixtures/released/verified-1.json"
        self.assertEqual(read(file.read_bytes()), {"0badf00d": AT})
        self.assertEqual(with_mark({}, "0badf00d", AT), file.read_bytes())
        self.assertEqual(catalogue_of([(PATH, 1)]).unknown, ())

    def test_damaged(self) -> None:
        """It counts as empty, so the next drill replaces it."""
        contents = (b"", b"[]", b'{"a": 1}', b" " * 100_000)
        self.assertEqual(list(map(read, contents)), [{}] * 4)

    def test_full(self) -> None:
        """The latest marks stay, even with a clock that is behind."""
        old = {f"{n:08x}": AT.replace(microsecond=1) for n in range(2000)}
        marks = read(with_mark(old, "00000000", AT))
        self.assertEqual((len(marks), marks["00000000"]), (1000, AT))
