"""The lock of a data directory, which allows one e2d at a time."""

from __future__ import annotations

import fcntl
import os
import stat
from contextlib import suppress
from pathlib import Path

from e2d.etcd.data.disk import disk_errors
from e2d.interfaces import DataDirectoryError
from e2d.support.files import make_directory, open_regular

_PRIVATE_MODE = 0o700
_PID_BYTES = 20


class DataDirectoryLock:
    """
    A lock on ``e2d/lock``. The kernel releases it when the process ends.

    All methods block. Call `acquire` before the reactor runs, and `release` after it.

    :param path: the data directory, absolute.
    """

    def __init__(self, path: str) -> None:
        self._path = path
        self._descriptor: int | None = None

    def acquire(self) -> None:
        """
        Make the directory and its ``e2d/`` if they don't exist (0700), and lock them.

        :raises DataDirectoryError: another e2d has the lock, or the directory can't be
            used.
        """
        assert self._descriptor is None
        e2d_directory = os.path.join(self._path, "e2d")
        with disk_errors(self._path, "use the data directory"):
            for parent in reversed(Path(self._path).parents):
                parent.mkdir(0o755, exist_ok=True)  # makedirs sets only the last mode
            make_directory(self._path)
            _check_not_foreign(self._path)
            _protect(self._path)
            make_directory(e2d_directory)
            make_private(e2d_directory)
            self._descriptor = _lock(os.path.join(e2d_directory, "lock"))

    def release(self) -> None:
        """Release the data directory's lock. Idempotent."""
        if self._descriptor is not None:
            os.close(self._descriptor)
            self._descriptor = None

    def lock_current_directory(self) -> None:
        """
        Lock the directory that is at the path now, if it is not the locked one. Blocks.

        A volume that was mounted there since, or unmounted, puts another directory at
        the path.

        :raises DataDirectoryError: another e2d has that lock, or the directory can't be
            used; the old lock stays.
        """
        before = self._descriptor
        assert before is not None
        if self._is_current(before):
            return
        self._descriptor = None
        try:
            self.acquire()
        except DataDirectoryError:
            self._descriptor = before
            raise
        os.close(before)

    def _is_current(self, descriptor: int) -> bool:
        try:
            at_path = os.stat(os.path.join(self._path, "e2d", "lock"))
        except OSError:
            return False
        return os.path.samestat(os.fstat(descriptor), at_path)


def _check_not_foreign(directory: str) -> None:
    """
    Refuse a directory that another program uses.

    :raises DataDirectoryError: it has files, but none of etcd's or e2d's.
    """
    if stat.S_IMODE(os.stat(directory).st_mode) == _PRIVATE_MODE:
        return
    ignored = (".", "e2d-temporary-")
    names = {name for name in os.listdir(directory) if not name.startswith(ignored)}
    others = sorted(names - {"lost+found"})
    if others == ["data"] and os.path.isdir(os.path.join(directory, "data", "e2d")):
        return  # see Note [One level off] of `e2d.etcd.data.examination`
    if others and not names & {"member", "e2d"}:
        raise DataDirectoryError(
            f"{directory}: the data directory holds {others[0]} but no etcd data, so"
            " it may belong to another program; set dataDir to an empty or new"
            " directory"
        )


def _protect(data_directory: str) -> None:
    """
    Make the data directory private, or else etcd's directory in it.

    Only an owner can change a mode, and a pod's volume belongs to root.
    """
    try:
        make_private(data_directory)
    except PermissionError:
        if os.stat(data_directory).st_uid == os.geteuid():
            raise
        with suppress(FileNotFoundError):
            make_private(os.path.join(data_directory, "member"))


def make_private(directory: str) -> None:
    """
    Allow only our user to enter a directory (0700).

    Another user's directory may stay open to its group. The kubelet leaves it so for a
    pod whose UID has changed: see ``SetVolumeOwnership`` in Kubernetes' ``pkg/volume``.
    """
    status = os.stat(directory)
    try:
        # etcd warns about a directory that others may enter.
        if stat.S_IMODE(status.st_mode) != _PRIVATE_MODE:
            os.chmod(directory, _PRIVATE_MODE)
    except PermissionError:
        if status.st_uid == os.geteuid() or status.st_mode & stat.S_IRWXO:
            raise


def _lock(path: str) -> int:
    """Lock a file without waiting, write our pid into it, and return its descriptor."""
    flags = os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW
    descriptor = open_regular(path, flags)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        os.ftruncate(descriptor, 0)
        os.pwrite(descriptor, b"%d\n" % os.getpid(), 0)
    except BlockingIOError:
        holder = os.pread(descriptor, _PID_BYTES, 0).strip().decode("ascii", "replace")
        os.close(descriptor)
        raise DataDirectoryError(
            f"{path}: another e2d (pid {holder or 'unknown'}) uses this data"
            " directory; stop it, or set dataDir to another directory"
        ) from None
    except OSError:
        os.close(descriptor)
        raise
    return descriptor
