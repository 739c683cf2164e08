"""Tests of `e2d.etcd.data.lock`."""

from __future__ import annotations

import os
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.data.lock import DataDirectoryLock
from e2d.interfaces import DataDirectoryError


class DataDirectoryLockTests(SynchronousTestCase):
    """`DataDirectoryLock` allows one e2d."""

    def setUp(self) -> None:
        """Given a path without a directory."""
        self.path = Path(self.mktemp()).absolute() / "deep" / "data"
        self.lock = DataDirectoryLock(str(self.path))
        self.addCleanup(self.lock.release)

    def refusal(self) -> str:
        """The error if the lock can't be acquired: one line."""
        lock = DataDirectoryLock(str(self.path))
        message = str(self.assertRaises(DataDirectoryError, lock.acquire))
        self.assertEqual(message.count("\n"), 0)
        self.assertIn(str(self.path), message)
        return message

    def test_makes_the_directory(self) -> None:
        """The directory and its ``e2d/`` are created, only for this user."""
        self.lock.acquire()
        self.assertEqual(self.path.stat().st_mode & 0o777, 0o700)
        self.assertEqual((self.path / "e2d").stat().st_mode & 0o777, 0o700)

    def test_parents(self) -> None:
        """Under any umask, no other user can replace the directory."""
        self.addCleanup(os.umask, os.umask(0))
        self.lock.acquire()
        for parent in self.path.parents[:2]:
            self.assertEqual(parent.stat().st_mode & 0o777, 0o755)

    def test_mends_the_mode(self) -> None:
        """The mode of a directory that others may enter is changed."""
        self.path.mkdir(parents=True, mode=0o755)
        self.lock.acquire()
        self.assertEqual(self.path.stat().st_mode & 0o777, 0o700)

    def test_second(self) -> None:
        """A second e2d gets an error with the pid of the first."""
        self.lock.acquire()
        self.assertIn(f"another e2d (pid {os.getpid()})", self.refusal())

    def test_released(self) -> None:
        """Another e2d can acquire the lock after its release."""
        self.lock.acquire()
        self.lock.release()
        self.lock.release()
        other = DataDirectoryLock(str(self.path))
        other.acquire()
        other.release()

    def test_not_inherited(self) -> None:
        """A child process does not keep the lock."""
        self.lock.acquire()
        targets = {
            descriptor: os.readlink(f"/proc/self/fd/{descriptor}")
            for descriptor in map(int, os.listdir("/proc/self/fd"))
            if os.path.exists(f"/proc/self/fd/{descriptor}")
        }
        held = [d for d, name in targets.items() if name == f"{self.path}/e2d/lock"]
        self.assertEqual([os.get_inheritable(d) for d in held], [False])

    def test_a_file_in_the_way(self) -> None:
        """If a file is at the path, the error says what to do."""
        self.path.parent.mkdir(parents=True)
        self.path.write_text("")
        self.assertIn("another dataDir", self.refusal())

    def test_a_link_in_the_way(self) -> None:
        """A symbolic link at the place of the lock is not followed."""
        (self.path / "e2d").mkdir(parents=True)
        (self.path / "e2d/lock").symlink_to("/tmp/elsewhere")  # noqa: S108 - never made
        self.assertIn("not allowed", self.refusal())
