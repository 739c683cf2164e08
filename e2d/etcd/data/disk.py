"""Errors of the disk that a data directory is on."""

from __future__ import annotations

import os

from e2d.interfaces import DataDirectoryError
from e2d.support.files import explain_error

_MINIMUM_FREE_BYTES = 64 * 1024
"""More than the last log lines of an etcd that crashes, with the traces of Go."""


def disk_error(error: OSError, path: str, action: str) -> DataDirectoryError:
    """
    Turn an error of the operating system into one line that also says what to do.

    :param path: the file or directory, used if the error has none.
    :param action: a verb for what failed, as in "could not *write*".
    """
    return DataDirectoryError(explain_error(error, path, action))


def free_bytes(path: str) -> int | None:
    """The room that e2d and etcd may use on a disk; None if that is not known."""
    try:
        disk = os.statvfs(path)
    except OSError:
        return None
    return disk.f_bavail * disk.f_frsize


def is_disk_full(path: str) -> bool:
    """Whether the disk has no room for a crash log; False if that is not known."""
    free = free_bytes(path)
    return free is not None and free < _MINIMUM_FREE_BYTES
