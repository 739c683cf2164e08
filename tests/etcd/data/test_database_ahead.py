"""The examination of a member whose database has applied entries that its log lacks."""

from __future__ import annotations

import json
import os
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.data.database import APPLIED_INDEX
from e2d.etcd.data.examination import DirectoryExaminer
from e2d.support.editing import edit_database
from tests.etcd import original
from tests.etcd.on_disk import write_database
from tests.etcd.written_logs import ADD, LEARNER, WrittenLog, change


def alone() -> WrittenLog:
    """The log of the sole voter 1, which ends at entry 3 and has committed 2."""
    log = WrittenLog(member_id=1).change(1, 1, change(ADD, 1))
    return log.entry(1, 2).state(1, 2).entry(1, 3)


class DatabaseAheadTests(SynchronousTestCase):
    """See Note [Database ahead] of `e2d.etcd.data.examination`."""

    def setUp(self) -> None:
        """Given a data directory."""
        self.path = Path(self.mktemp()).absolute()
        self.examiner = DirectoryExaminer(path=str(self.path), state_directory=None)

    def damage(self, log: WrittenLog, applied: int, voters=(1,), learners=()):
        """The damage that is found beside a database with this index and members."""
        self.wal = log.write(self.path / "member/wal")
        write_database(self.path, original.database())
        with edit_database(str(self.path / "member/snap/db")) as writer:
            writer.replace(b"members").add(
                (b"%x" % one, json.dumps({"isLearner": one in learners}).encode())
                for one in (*voters, *learners)
            )
            writer.replace(b"meta").add([(APPLIED_INDEX, applied.to_bytes(8))])
        return self.examiner.examine(0.0).damage

    def test_ahead(self) -> None:
        """The line has both indexes."""
        self.assertRegex(self.damage(alone(), 4), "damaged.*entry 3.*entry 4")

    def test_commit_index(self) -> None:
        """Etcd does not sync it, so a crash leaves it behind the database."""
        self.assertIsNone(self.damage(alone(), 3))

    def test_snapshot(self) -> None:
        """A restore, or a leader's snapshot, raises the index without entries."""
        self.assertIsNone(self.damage(alone().snapshot(1, 900).state(1, 900), 900))

    def test_zeroed_block(self) -> None:
        """It is damage if the database has those entries, and else a torn write."""
        log = alone().entry(1, 4, b"v" * 2000).entry(1, 5).entry(1, 6)
        log.files[0][512:1024] = bytes(512)
        self.assertIn("entry 3", self.damage(log, 4))
        self.assertIsNone(self.damage(log, 3))

    def test_entries_after_the_block(self) -> None:
        """A recovery does not claim the entries that only the damaged log has."""
        log = alone().entry(1, 4, b"v" * 2000).entry(1, 5).entry(1, 6).entry(1, 7)
        log.files[0][512:1024] = bytes(512)
        self.assertIn("lacks the later ones up to 7", self.damage(log, 5))
        self.assertEqual(self.examiner.examine(0.0).newest_entry.index, 5)

    def test_other_voter(self) -> None:
        """The cluster has grown since the log's end, so a leader has the entries."""
        self.assertIsNone(self.damage(alone(), 9, voters=(1, 2)))

    def test_learner(self) -> None:
        """It counts as a voter unless the log agrees: 3.5 stores no promotion."""
        self.assertIsNone(self.damage(alone(), 9, learners=(2,)))
        log = alone().change(1, 4, change(LEARNER, 2)).state(1, 4)
        self.assertIsNotNone(self.damage(log, 9, learners=(2,)))

    def test_last_write(self) -> None:
        """A start that only touches the log does not move its time; an entry does."""
        self.damage(alone(), 3)
        first = self.examiner.examine(0.0).written_at
        os.utime(self.wal, (0, first.timestamp() + 3600))
        self.assertEqual(self.examiner.examine(0.0).written_at, first)
        alone().entry(1, 4).write(self.wal.parent)
        os.utime(self.wal, (0, first.timestamp() + 3600))
        self.assertGreater(self.examiner.examine(0.0).written_at, first)
