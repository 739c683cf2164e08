"""Tests of what `e2d.etcd.defrag` concludes from the files beside the database."""

from __future__ import annotations

import os
from pathlib import Path
from types import SimpleNamespace

from twisted.internet.defer import execute
from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.defrag import Defragmenter
from e2d.model.maintenance import Space


class CopyTests(SynchronousTestCase):
    """etcd writes a copy of its database."""

    def setUp(self) -> None:
        """Make an empty data directory."""
        self.snap = Path(data_dir := self.mktemp(), "member", "snap")
        self.snap.mkdir(parents=True)
        self.defragmenter = Defragmenter(
            data_dir=data_dir,
            server=SimpleNamespace(running_quota_bytes=int),
            client=SimpleNamespace(snapshot_open=False),
            tools=self.fail,
            run_in_pool=execute,
            in_window=bool,
        )

    def grown(self, name: str, more_bytes: int) -> Space:
        """Append to a file, and look."""
        with (self.snap / name).open("ab") as file:
            file.write(os.urandom(more_bytes))
        return self.successResultOf(self.defragmenter.space())

    def test_snapshot(self) -> None:
        """It counts only while it grows, and is no leftover to delete."""
        self.assertEqual(self.grown("tmp1", 2**21).leftover_bytes, 0)
        self.assertTrue(self.grown("tmp1", 2**21).copies_database)
        self.assertFalse(self.grown("tmp1", 0).copies_database)

    def test_stalled_transfer(self) -> None:
        """The first bytes of another attempt are no progress."""
        self.assertFalse(self.grown("tmp2", 1400).copies_database)

    def test_defragmentation(self) -> None:
        """Its copy counts, and the database itself does not."""
        self.assertTrue(self.grown("db.tmp.1", 2**21).copies_database)
        self.assertFalse(self.grown("db", 2**21).copies_database)
