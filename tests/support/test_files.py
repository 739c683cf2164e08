"""Tests of `e2d.support.files`; what it writes is tested with what is made of it."""

from __future__ import annotations

import fcntl
import os
import signal
import stat
from concurrent.futures import ThreadPoolExecutor
from contextlib import chdir
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from e2d.support.files import (
    NoRoom,
    NotRegularFile,
    open_regular,
    read_file,
    require_room_beside,
)
from tests.harness.machines.disks import mount_disk
from tests.harness.watching import until


class ReadFileTests(SynchronousTestCase):
    """`read_file` reads regular files, and leaves nothing open."""

    def test_directory(self) -> None:
        """A directory is refused, and is no longer open after that."""
        directory = Path(self.mktemp())
        directory.mkdir()
        before = os.listdir("/proc/self/fd")
        error = self.assertRaises(ValueError, read_file, str(directory), 10)
        self.assertEqual("it is not a regular file", str(error))
        self.assertEqual(before, os.listdir("/proc/self/fd"))


class OpenRegularTests(SynchronousTestCase):
    """`open_regular`."""

    def test_refused(self) -> None:
        """Pipes, sockets and devices are refused at once, and nothing stays open."""
        pipe, socket = self.mktemp(), self.mktemp()
        os.mkfifo(pipe)
        os.mknod(socket, stat.S_IFSOCK | 0o600)
        before = os.listdir("/proc/self/fd")
        for path in (pipe, socket, "/dev/zero"):
            for flags in (os.O_RDONLY, os.O_WRONLY):
                error = self.assertRaises(NotRegularFile, open_regular, path, flags)
                self.assertEqual(error.filename, path)
        self.assertEqual(before, os.listdir("/proc/self/fd"))

    def test_link(self) -> None:
        """A symbolic link to a file is followed."""
        link = Path(self.mktemp())
        link.symlink_to(__file__)
        with open(link, "rb", opener=open_regular) as file:
            self.assertEqual(file.read(), Path(__file__).read_bytes())

    def test_lease(self) -> None:
        """A file opens once a file server, such as Samba, has given up its lease."""
        path = Path(self.mktemp())
        path.write_bytes(b"backup")
        with ThreadPoolExecutor() as pool, path.open("rb") as held:
            fcntl.fcntl(held, fcntl.F_SETSIG, signal.SIGURG)  # ignored by default
            fcntl.fcntl(held, fcntl.F_SETLEASE, fcntl.F_WRLCK)
            reading = pool.submit(read_file, str(path), 10)
            until(
                "the lease is recalled",
                lambda: fcntl.fcntl(held, fcntl.F_GETLEASE) != fcntl.F_WRLCK,
            )
        self.assertEqual(reading.result(), b"backup")


class RoomTests(SynchronousTestCase):
    """`require_room_beside`."""

    def test_each_disk_of_etcd(self) -> None:
        """Room is also left on a disk that has only the database, or only the WAL."""
        data = Path(self.mktemp()).absolute()
        (data / "member").mkdir(parents=True)
        disk = mount_disk(self, data.parent / "disk", 1)
        require_room_beside(str(data), str(disk), 1)
        (data / "member/snap").symlink_to(disk)
        self.assertRaises(NoRoom, require_room_beside, str(data), str(disk), 1)
        (data / "member/snap").rename(data / "member/wal")
        self.assertRaises(NoRoom, require_room_beside, str(data), str(disk), 1)

    def test_other_user(self) -> None:
        """A user who cannot see where etcd's data is leaves room on any disk."""
        root = Path(self.mktemp()).absolute()
        root.mkdir(mode=0o755)
        (root / "data").mkdir(mode=0o700)
        mount_disk(self, root / "disk", 1)
        self.enterContext(chdir(root))
        os.seteuid(65534)
        self.addCleanup(os.seteuid, 0)
        error = self.assertRaises(NoRoom, require_room_beside, "data", "disk", 1)
        self.assertIn("data/member", error.strerror)
