"""Tests of `e2d.snapshots.restoring.from_store`."""

from types import SimpleNamespace

from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.snapshots.restoring.from_store import StoredBackups
from e2d.support.thread_calls import ThreadCalls
from tests.snapshots.saved import at_once
from tests.snapshots.writing.changes.cases import LogCase
from tests.snapshots.writing.changes.logged import result


class ProgressTests(LogCase):
    """What a restore reports while it fetches."""

    def test_replay(self) -> None:
        """The change log is a stage of its own, which advances with the revisions."""
        self.log.write(3)
        backups = StoredBackups(
            threads=ThreadCalls(at_once),
            work=SimpleNamespace(require_space_to_fetch=lambda _done, _total: None),
            store=self.store,
            keys=SnapshotKeys,
        )
        backup, _ = result(
            SnapshotFetcher(self.store, self.log.keys).choose_point(None)
        )
        reports = []
        result(backups.fetch(backup.source, self.mktemp(), reports.append))
        self.assertEqual(
            [report.stage for report in reports[-4:]],
            [f"replaying the change log, {share}% done" for share in (0, 50, 70, 100)],
        )
