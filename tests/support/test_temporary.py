"""
Tests of `e2d.support.temporary`.

Kills are in ``tests.system.security.test_other_users``.
"""

import os
from pathlib import Path

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from e2d.support.temporary import new_file, temporary_directory


class Case(SynchronousTestCase):
    """An empty directory, and the umask 0."""

    def setUp(self) -> None:
        """Make them."""
        self.root = Path(self.mktemp(), "[a]")
        self.root.mkdir(parents=True)
        self.path = self.root / "new"
        self.addCleanup(os.umask, os.umask(0))


class NewFileTests(Case):
    """`new_file`."""

    def test_complete(self) -> None:
        """The file appears at the end, for its owner alone."""
        with new_file(str(self.path)) as file:
            file.write(b"data")
            self.assertFalse(self.path.exists())
        self.assertEqual(os.listdir(self.root), ["new"])
        self.assertEqual(self.path.read_bytes(), b"data")
        self.assertEqual(self.path.stat().st_mode & 0o777, 0o600)

    def test_interrupted(self) -> None:
        """Nothing stays after a failure."""
        with self.assertRaises(ValueError), new_file(str(self.path)):
            raise ValueError
        self.assertEqual(os.listdir(self.root), [])

    def test_taken(self) -> None:
        """A file that has got the name meanwhile stays."""
        with self.assertRaises(OSError), new_file(str(self.path)):
            self.path.write_text("theirs")
        self.assertEqual(os.listdir(self.root), ["new"])
        self.assertEqual(self.path.read_text(), "theirs")


class NamedFileTests(NewFileTests):
    """The same where each file needs a name."""

    def setUp(self) -> None:
        """A kernel without ``O_TMPFILE`` sees only this part of the flag."""
        super().setUp()
        self.patch(os, "O_TMPFILE", os.O_DIRECTORY)


class SweepTests(Case):
    """What `temporary_directory` deletes."""

    def left(self) -> Path:
        """A directory as a power cut leaves it."""
        with temporary_directory(str(self.root)) as path:
            self.assertEqual(os.stat(path).st_mode & 0o777, 0o700)
        Path(path, "data").mkdir(parents=True)
        return Path(path)

    def survives(self, path: Path) -> bool:
        """Whether it is there after the next use."""
        with temporary_directory(str(self.root)):
            return path.exists()

    def test_abandoned(self) -> None:
        """It is deleted."""
        self.assertFalse(self.survives(self.left()))

    def test_in_use(self) -> None:
        """That of a running command stays."""
        with temporary_directory(str(self.root)) as path:
            Path(path, "data").touch()
            self.assertTrue(self.survives(Path(path, "data")))

    def test_not_yet_locked(self) -> None:
        """That of a starting command stays."""
        left = self.left()
        (left / "data").rmdir()
        self.assertTrue(self.survives(left))

    def test_renamed_and_linked(self) -> None:
        """Neither a similar name nor a link leads to a user's files."""
        left = self.left()
        kept = left.rename(f"{left}.kept")
        left.symlink_to(kept.name)
        self.assertTrue(self.survives(kept / "data"))

    def test_other_host(self) -> None:
        """It may be in use there."""
        other = self.root / f"e2d-temporary-00000000-{'0' * 16}"
        self.assertTrue(self.survives(self.left().rename(other)))

    def test_other_user(self) -> None:
        """Root leaves it alone."""
        if os.geteuid() != 0:
            raise SkipTest("only root can give files away")
        os.chown(left := self.left(), 65534, 65534)
        self.assertTrue(self.survives(left))
