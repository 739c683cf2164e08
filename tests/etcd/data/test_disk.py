"""Tests of `e2d.etcd.data.disk`."""

from __future__ import annotations

import errno
import os

from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.data.disk import disk_errors
from e2d.interfaces import DataDirectoryError


def disk_error(error: OSError, path: str, action: str) -> DataDirectoryError:
    """The error of a block that raises this one."""
    try:
        with disk_errors(path, action):
            raise error
    except DataDirectoryError as raised:
        return raised


def message(number: int) -> str:
    """The message for an error."""
    error = OSError(number, os.strerror(number), "/d/e2d/node.json")
    return disk_error(error, "/d", "write the record").message


class ExplainTests(SynchronousTestCase):
    """`disk_errors` says in one line what happened and what to do."""

    def test_disk_full(self) -> None:
        """A full disk."""
        self.assertEqual(
            message(errno.ENOSPC),
            "/d/e2d/node.json: could not write the record: No space left on device; "
            "free some space for /d/e2d/node.json, or enlarge its disk or disk quota",
        )

    def test_read_only(self) -> None:
        """A disk that went read-only."""
        self.assertIn("read-write again", message(errno.EROFS))

    def test_permission(self) -> None:
        """A directory of another user."""
        self.assertIn("chown", message(errno.EACCES))

    def test_failed_disk(self) -> None:
        """A broken disk."""
        self.assertIn("replace the disk", message(errno.EIO))

    def test_another(self) -> None:
        """An error without special advice has a message, too, also without a path."""
        error = disk_error(OSError(errno.EBADF, "Bad file descriptor"), "/d", "sync")
        self.assertEqual(error.message, "/d: could not sync: Bad file descriptor")
