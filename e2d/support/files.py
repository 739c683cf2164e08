"""Durable writes of small files, checks of free space, and clear disk errors."""

from __future__ import annotations

import errno
import json
import os
import shutil
import stat
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import BinaryIO, Protocol

from e2d.advice.failure import Cause, cause_of
from e2d.advice.problem import Problem
from e2d.model.limits import INODES_REMEDY, NO_INODES
from e2d.support.machine.mounts import is_in_memory
from e2d.support.machine.usage import lack_of_memory

_NOT_A_DIRECTORY = (
    "a file is where a directory should be: move it, or configure another dataDir"
)

_REMEDIES = {
    errno.EACCES: "run e2d as the owner of this path, or chown it to e2d's user",
    errno.EPERM: "check that e2d's user owns this path, and that it is not immutable"
    " (lsattr -d shows it, chattr -i clears it)",
    errno.ENOTDIR: _NOT_A_DIRECTORY,
    errno.EEXIST: _NOT_A_DIRECTORY,
    errno.ELOOP: "a symbolic link is not allowed here: remove it",
    errno.ENAMETOOLONG: "the path is too long: configure another dataDir",
    errno.ENOLCK: "the file system cannot lock files: put dataDir on a local disk",
}


_FEW_INODES = 8
"""Fewer free inodes count as none: the failed program may have deleted its files."""

_MIB = 1024 * 1024

ETCD_RESERVE_BYTES = 256 * _MIB
"""
Bytes that e2d leaves free on a disk, since etcd exits when a write fails.

Etcd allocates two WAL files of 64 MB (``SegmentSizeBytes`` in its ``wal.go``), and its
database grows by 16 MiB at a time (bbolt's ``DefaultAllocSize``). The rest is for the
writes that arrive before e2d measures again.
"""

_LEAST_RESERVE_BYTES = 96 * _MIB
"""
Bytes left free for etcd even on a small disk: enough for the next WAL file, and for the
database to grow twice.
"""


class NoRoom(OSError):
    """A write was refused, because it would use disk or memory reserved for etcd."""

    def for_temporary_file(self) -> str:
        """This lack of disk space in one line, with the advice to change ``TMPDIR``."""
        advice = "set TMPDIR to a directory on a disk with more room"
        return f"{self.filename}: {self.strerror}: {advice}"


class NotRegularFile(OSError):
    """A path leads to a pipe, a socket or a device, where e2d needs a file."""

    def __init__(self, path: str) -> None:
        super().__init__(errno.ENXIO, "it is not a regular file", path)


class RunInPool(Protocol):
    """Runs a blocking function in a thread, and returns its result or error."""

    def __call__[T](self, function: Callable[[], T], /) -> Awaitable[T]:
        """Run the function in a thread, and return its result."""
        ...


def explain_error(error: OSError, path: str, action: str) -> Problem:
    """
    An error of the operating system, with what to do about it.

    :param path: the file or directory, if the error itself does not name it.
    :param action: what was tried, as in "could not *write*".
    """
    filename = error.filename if isinstance(error.filename, str) else path
    reason = error.strerror or type(error).__name__
    remedy = _REMEDIES.get(error.errno or 0)
    if remedy is None and (cause := cause_of(error)) and cause is not Cause.NOT_FOUND:
        remedy = cause.remedy(filename)
    if error.errno in (errno.ENOENT, errno.EEXIST) and _is_dangling(filename):
        remedy = "this symbolic link leads to nothing: mount its disk, or remove it"
    if isinstance(error, NotRegularFile):
        remedy = "a pipe, a socket or a device is not allowed here: move it away"
    if lacks_inodes_for(error, filename):
        remedy = f"{NO_INODES}: {INODES_REMEDY}"
    return Problem(f"{filename}: could not {action}: {reason}", remedy)


def lacks_inodes(path: str) -> bool:
    """Whether the file system of a path, which need not exist, is out of inodes."""
    for place in (path, os.path.dirname(path)):
        with suppress(OSError, AttributeError):  # Windows has no statvfs
            disk = os.statvfs(place)
            # XFS and ZFS make inodes from free blocks, and run out of both at once.
            has_bytes = disk.f_bavail * disk.f_frsize >= _MIB
            return has_bytes and disk.f_favail < _FEW_INODES <= disk.f_files
    return False


def lacks_inodes_for(error: OSError, path: str) -> bool:
    """Whether an error that says "no space left" is about inodes rather than bytes."""
    is_kernels = error.errno == errno.ENOSPC and not isinstance(error, NoRoom)
    return is_kernels and lacks_inodes(path)


def _is_dangling(path: str) -> bool:
    return os.path.islink(path) and not os.path.exists(path)


def reserve_bytes(directory: str | int) -> int:
    """
    The number of bytes that e2d must leave free for etcd on a directory's disk. Blocks.

    This is a quarter of the disk's size, within a fixed minimum and maximum.
    """
    quarter = shutil.disk_usage(directory).total // 4
    return max(_LEAST_RESERVE_BYTES, min(ETCD_RESERVE_BYTES, quarter))


def spare_bytes(directory: str | int) -> int:
    """
    The free bytes on a directory's disk minus those reserved for etcd, which may be
    negative. Blocks.
    """
    return shutil.disk_usage(directory).free - reserve_bytes(directory)


def require_room(directory: str, size_bytes: int, remark: str = "") -> None:
    """
    Check that a directory has space for ``size_bytes`` beyond etcd's reserve.

    :raises NoRoom: there is less space, or too little memory for a tmpfs.
    """
    if (spare := spare_bytes(directory)) < size_bytes:
        reserve = reserve_bytes(directory)
        raise NoRoom(
            errno.ENOSPC,
            f"only {(spare + reserve) // _MIB} MiB are free, but e2d needs"
            f" {size_bytes // _MIB + 1} MiB and leaves {reserve // _MIB} MiB to etcd"
            f"{remark}",
            directory,
        )
    require_memory_for_files(directory, size_bytes)


def require_memory_for_files(directory: str, size_bytes: int) -> None:
    """Raise `NoRoom` if a directory is in memory, and these bytes would take etcd's."""
    if is_in_memory(directory) and (lack := lack_of_memory(size_bytes)):
        raise NoRoom(errno.ENOSPC, f"a tmpfs counts as memory, and {lack}", directory)


def reader_of(file: BinaryIO | int) -> Callable[[int, int], bytes]:
    """A function ``read(offset, size)`` that leaves the file's position alone."""

    def read(offset: int, size: int) -> bytes:
        # Asked each time: a thread may still read after the file was closed.
        return os.pread(file if isinstance(file, int) else file.fileno(), size, offset)

    return read


def database_in(data_directory: str) -> str:
    """The path of etcd's database."""
    return os.path.join(data_directory, "member", "snap", "db")


def etcd_directories(data_directory: str) -> tuple[str, ...]:
    """The directories that etcd needs room in. Each may be on a disk of its own."""
    member = os.path.join(data_directory, "member")
    return data_directory, os.path.join(member, "snap"), os.path.join(member, "wal")


def require_room_beside(data_directory: str, directory: str, size_bytes: int) -> None:
    """
    Check the free space in ``directory`` with `require_room`, but only if etcd's data
    may be on the same file system, or the directory is in memory.
    """
    require_memory_for_files(directory, size_bytes)
    for path in etcd_directories(data_directory):
        with suppress(FileNotFoundError, NotADirectoryError, PermissionError):
            device = os.stat(directory).st_dev
            try:
                if device == os.stat(path).st_dev:
                    require_room(directory, size_bytes)
                    return
            except PermissionError:
                doubt = f" (this user cannot check which disk has {path})"
                require_room(directory, size_bytes, doubt)


def sync_directory(path: str) -> None:
    """Write the entries of a directory to disk (fsync)."""
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def make_directory(path: str) -> None:
    """
    Make sure that a directory exists, durably. A new one gets mode 0700.

    :raises FileExistsError: something else has its name.
    :raises FileNotFoundError: its parent doesn't exist.
    """
    try:
        os.mkdir(path, 0o700)
    except FileExistsError:
        if not os.path.isdir(path):
            raise
        return
    sync_directory(os.path.dirname(path))


def owned_by_daemon(data_directory: str) -> str:
    """
    A directory whose owner is the daemon's user: the data directory, or its ``e2d/`` if
    it is a volume that belongs to root.
    """
    own = os.path.join(data_directory, "e2d")
    with suppress(OSError):
        if os.stat(data_directory).st_uid == 0 and os.path.isdir(own):
            return own
    return data_directory


def chown_to_data_owner(path: str, data_directory: str | None) -> None:
    """If running as root, chown a new file to the user as whom the daemon runs."""
    if data_directory is not None:
        chown_like(path, owned_by_daemon(data_directory))


def chown_like(path: str, directory: str) -> None:
    """
    If running as root, chown a new file to the owner of a directory.

    Nothing happens without that directory, or on a file system that refuses.
    """
    if os.geteuid() != 0:
        return
    with suppress(OSError):
        owner = os.stat(directory)
        if owner.st_uid != 0:
            os.lchown(path, owner.st_uid, owner.st_gid)


def open_regular(path: str, flags: int) -> int:
    """
    An ``opener`` for ``open`` that never waits for a pipe. A new file gets mode 0600.

    It is for all files but those on the command line, where pipes are allowed.

    :raises NotRegularFile: it is a pipe, a socket or a device other than ``/dev/null``.
        ``open`` itself refuses a directory.
    """
    try:
        descriptor = os.open(path, flags | os.O_NONBLOCK, 0o600)
    except BlockingIOError:
        # A file server, such as Samba or NFS, has a lease on this file. The kernel ends
        # that within /proc/sys/fs/lease-break-time: "Leases" in fcntl(2).
        descriptor = os.open(path, flags, 0o600)
    except OSError as error:
        if error.errno == errno.ENXIO:  # a socket, or a pipe that nobody reads: open(2)
            raise NotRegularFile(path) from None
        raise
    if _is_special(os.fstat(descriptor)):
        os.close(descriptor)
        raise NotRegularFile(path)
    os.set_blocking(descriptor, True)
    return descriptor


def refuse_pipes(*paths: str | os.PathLike[str] | None) -> None:
    """
    Check files that a library will open. Other errors are left to that library.

    :raises NotRegularFile: as for `open_regular`.
    """
    for path in (os.fspath(given) for given in paths if given):
        if os.path.exists(path) and _is_special(os.stat(path)):
            raise NotRegularFile(path)


def _is_special(found: os.stat_result) -> bool:
    """Whether a file may block, or never end. ``/dev/null`` stands for an empty one."""
    if stat.S_IFMT(found.st_mode) in (stat.S_IFREG, stat.S_IFDIR):
        return False
    return not os.path.samestat(found, os.stat(os.devnull))


def _open_without_link(path: str, flags: int) -> int:
    return open_regular(path, flags | os.O_NOFOLLOW)


def read_file(path: str, limit: int) -> bytes | None:
    """
    Read a small file; None if there is none.

    Only regular files are read, and no symbolic links: a pipe could block for ever.

    :param limit: the most bytes that it may have.
    :raises ValueError: it is longer, or no regular file.
    """
    try:
        with open(path, "rb", opener=_open_without_link) as file:
            content = file.read(limit + 1)
    except FileNotFoundError:
        return None
    except (NotRegularFile, IsADirectoryError):
        raise ValueError("it is not a regular file") from None
    if len(content) > limit:
        raise ValueError(f"it is longer than {limit} bytes")
    return content


def read_json(path: str, limit: int) -> object:
    """
    Read a small JSON document; None if there is no file.

    :param limit: see `read_file`, which may raise ``ValueError`` as well.
    :raises ValueError: it is not JSON.
    :raises RecursionError: it is nested too deeply.
    """
    content = read_file(path, limit)
    return None if content is None else json.loads(content)


def set_aside(path: str) -> str:
    """
    Rename an unusable file to ``PATH.aside``, replacing an older file of that name.

    :return: what became of it, for the message that reports the file.
    """
    aside = f"{path}.aside"
    try:
        os.rename(path, aside)
        sync_directory(os.path.dirname(path))
    except OSError as error:
        return str(explain_error(error, path, "set it aside"))
    return f"the file is kept as {aside}"


def write_file(path: str, content: bytes) -> None:
    """
    Replace a small file atomically and durably, with mode 0600.

    Only one writer at a time: the temporary file beside it always has the same name.
    So a crash leaves at most one, which the next write replaces.
    """
    directory, name = os.path.split(path)
    temporary = os.path.join(directory, f".{name}.tmp")
    with open(temporary, "wb", opener=_open_without_link) as file:
        file.write(content)
        file.flush()
        os.fsync(file.fileno())
    os.rename(temporary, path)
    sync_directory(directory)


def create_private_file(path: str) -> BinaryIO:
    """Create a file with mode 0600. Closing it stops any thread that writes to it."""
    flags = os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC
    return open(os.open(path, flags, 0o600), "r+b")


def remove_file(path: str) -> None:
    """Remove a file durably, if it exists."""
    try:
        os.unlink(path)
    except FileNotFoundError:
        return
    sync_directory(os.path.dirname(path))
