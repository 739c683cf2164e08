"""Tests of `e2d.snapshots.restoring.work_directory`."""

from __future__ import annotations

import os
from pathlib import Path

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from e2d.interfaces import JobFailed
from e2d.snapshots.restoring.work_directory import WorkDirectory


class WorkDirectoryTests(SynchronousTestCase):
    """`WorkDirectory`."""

    def setUp(self) -> None:
        """A data directory that does not exist yet."""
        self.root = Path(self.mktemp()).absolute()
        self.root.mkdir()
        self.work = WorkDirectory(str(self.root / "data"))

    def test_two_at_once(self) -> None:
        """Others are kept out until the outermost block ends."""
        other = WorkDirectory(self.work.data_directory)
        with self.work.locked():
            with self.work.locked():
                pass
            with self.assertRaisesRegex(JobFailed, "another restore"), other.locked():
                pass
        with other.locked():
            pass
        self.assertEqual(os.listdir(self.root / "data/e2d"), [])

    def test_no_space(self) -> None:
        """A disk that is too small is told with both sizes."""
        with self.assertRaisesRegex(JobFailed, "MiB are free"), self.work.locked():
            self.work.require_space(1 << 60)

    def test_owner(self) -> None:
        """What root restores belongs to the owner of the directory around it."""
        if os.geteuid() != 0:
            raise SkipTest("needs root")
        os.chown(self.root, 4711, 4711)
        with self.work.locked():
            member = Path(self.work.path, "restored/member")
            member.mkdir(parents=True)
            (member / "db").touch()
            self.work.keep(str(member.parent))
        self.assertEqual({each.stat().st_uid for each in self.root.rglob("*")}, {4711})
