"""
Finds processes in ``/proc``: our etcd, and any process that uses our data or ports.

Everything here blocks and belongs in a thread pool: to read the command line of a
process whose disk hangs can hang, too. Every read has a size limit, and a process may
end between any two reads.

Note [Paths of other processes]: a process in a container has another root and other
mounts. The kernel follows ``/proc/PID/root`` to the root of that process, but resolves
absolute symbolic links below it from our own root. So `stat_in_root` follows the links
itself, one by one.
"""

from __future__ import annotations

import fcntl
import os
import re
import signal
from collections.abc import Iterator
from contextlib import suppress

from attrs import define, field, frozen

from e2d.etcd.process.command_line import LAUNCH_VARIABLE
from e2d.support.files import database_in, open_regular

LONGEST_PATH_BYTES = 4096
"""Linux' ``PATH_MAX``."""

LINK_LIMIT = 40
"""The maximum number of symbolic links that are followed in one path, as in Linux."""

_READ_LIMIT_BYTES = 256 * 1024
"""
The most bytes read of a process's command line or environment; etcd's are smaller.
"""

_LOCKS_LIMIT_BYTES = 4 * 1024 * 1024
# 1: FLOCK  ADVISORY  WRITE 708 fe:00:1234 0 EOF; a waiting process has "->" after "1:".
_LOCK = re.compile(rb"\d+: \w+ +\w+ +\w+ +(\d+) [0-9a-f]+:[0-9a-f]+:(\d+) ")
# 0: 0100007F:094B 00000000:0000 0A 00000000:00000000 00:00000000 00000000 0 0 4711 ...
_LISTENING = re.compile(
    rb" *\d+: [0-9A-F]+:([0-9A-F]{4}) [0-9A-F:]+ 0A \S+ \S+ \S+ +\d+ +\d+ (\d+)"
)


@frozen(kw_only=True)
class RunningProcess:
    """
    A process, as shown to operators.

    :param pid: 0 if the process is in a container and not visible from here.
    :param name: the name of its program.
    """

    pid: int
    name: str

    def __str__(self) -> str:
        """The process as text for operators, such as ``etcd (pid 123)``."""
        if self.pid == 0:
            return "a process that is not visible from here (in a container?)"
        return f"{self.name} (pid {self.pid})"


@define(eq=False, repr=False)
class Processes:
    """
    The processes of this machine.

    :param proc: where procfs is mounted.
    """

    _proc: str = "/proc"
    _oom_score: int | None = field(default=None, init=False)

    def boot_id(self) -> str:
        """The id of this boot of the machine. After another boot, old pids are void."""
        content = self._read("sys/kernel/random/boot_id", 64)
        return (content or b"").decode("ascii", "replace").strip()

    def start_time(self, pid: int) -> int | None:
        """
        When a process started, in clock ticks since the boot.

        The boot id, the pid and this time together identify one process for ever.

        :return: None if the process has ended, or is a zombie.
        """
        return self._stat_field(pid, 19)

    def is_stopped(self, pid: int) -> bool:
        """Whether a signal or a debugger has stopped a process."""
        content = self._read(f"{pid}/stat", 4096) or b""
        return content.rpartition(b")")[2].split()[:1] in ([b"T"], [b"t"])

    def etcd_group_of(self, pid: int) -> int:
        """
        The process group of ``pid``, if e2d created it when it started etcd.

        :return: ``pid`` itself if the process is not in such a group, or has ended.
        """
        group = self._stat_field(pid, 2)
        session = self._stat_field(pid, 3)
        # The group must be the first one of its session. It must not be e2d's own, in
        # which a process still is that was just forked.
        if not group or group != session or group == os.getpgrp():
            return pid
        # If the leader of the group still runs, e2d must have started it.
        environment = self._read(f"{group}/environ", _READ_LIMIT_BYTES)
        marked = not environment or self._environment_variable(group, LAUNCH_VARIABLE)
        return group if marked else pid

    def group_exists(self, group: int) -> bool:
        """Whether a process group has any process except zombies."""
        try:
            return any(self._stat_field(pid, 2) == group for pid in self._pids())
        except OSError:
            return False

    def signal_group(self, group: int, number: signal.Signals) -> bool:
        """
        Send each process of a group a signal.

        The kernel does not reuse the id of a group while it has a process.

        :return: False if the group has no process.
        :raises OSError: we may not signal any of them.
        """
        if not self.group_exists(group):
            return False
        try:
            os.killpg(group, number)
        except ProcessLookupError:
            return False
        return True

    def command_line(self, pid: int) -> tuple[str, ...]:
        """The arguments of a process, its program first; () if they can't be read."""
        content = self._read(f"{pid}/cmdline", _READ_LIMIT_BYTES) or b""
        return tuple(
            os.fsdecode(argument) for argument in content.rstrip(b"\0").split(b"\0")
        )

    def uses_data_dir(self, pid: int, data_dir: str) -> bool:
        """
        Whether a process was started with this ``--data-dir``, by flag or variable.

        In a container the same path can be another directory. So this compares the
        directories, not the paths.
        """
        named = _data_dir_of(self.command_line(pid))
        if named is None:
            named = self._environment_variable(pid, "ETCD_DATA_DIR")
        if not named:
            return False
        try:
            root = self._root_of(pid)
            cwd = "/" if os.path.isabs(named) else self._cwd_of(pid)
            return os.path.samestat(stat_in_root(root, cwd, named), os.stat(data_dir))
        except OSError:
            return False

    def started_on_data_dir(self, variable: str, data_dir: str) -> dict[int, str]:
        """
        The processes of our user that use this data and have a variable set.

        :return: the value of the variable, by pid.
        """
        found = {}
        for pid in self._pids():
            value = self._environment_variable(pid, variable)
            if not value or not self._is_of_our_user(pid):
                continue
            if self.uses_data_dir(pid, data_dir) and self.start_time(pid):
                found[pid] = value
        return found

    def user_of_data_dir(self, data_dir: str) -> RunningProcess | None:
        """
        The process that uses a data directory, by its lock or its arguments.

        :return: None if there is none.
        """
        database = database_in(data_dir)
        if is_database_open(data_dir):
            return self._lock_holder(database) or RunningProcess(pid=0, name="")
        for pid in self._pids():
            if self.uses_data_dir(pid, data_dir) and self.start_time(pid):
                return self.describe(pid)
        return None

    def listener_on(self, port: int) -> RunningProcess | None:
        """The process that listens on a TCP port, None if it is not known."""
        sockets = set(self._listening_sockets(port))
        if not sockets:
            return None
        for pid in self._pids():
            if sockets & set(self._open_files(pid)):
                return self.describe(pid)
        return None

    def prefer_for_oom_kill(self, etcd_pid: int | None, score_increase: int) -> None:
        """
        Make the kernel kill e2d before etcd when memory runs out.

        :param etcd_pid: gets the score that e2d had at first; None to change only
            e2d's own.
        :param score_increase: is added to e2d's own score, at the first call only.
        :raises OSError: we may not change a score, or there is none.
        """
        if self._oom_score is None:
            content = self._read("self/oom_score_adj", 16) or b""
            self._oom_score = int(content.strip() or b"0")
            self._write(
                "self/oom_score_adj", min(1000, self._oom_score + score_increase)
            )
        if etcd_pid is not None:
            self._write(f"{etcd_pid}/oom_score_adj", self._oom_score)

    def describe(self, pid: int) -> RunningProcess:
        """Look up the program name of the process with this pid."""
        content = self._read(f"{pid}/comm", 64) or b"a process"
        return RunningProcess(pid=pid, name=content.decode("utf-8", "replace").strip())

    def _stat_field(self, pid: int, position: int) -> int | None:
        """
        A number in ``/proc/PID/stat``; None if the process has ended.

        :param position: the field, counted from the process's state as 0.
        """
        content = self._read(f"{pid}/stat", 4096)
        if content is None:
            return None
        # The second field is the program's name in parentheses, with any characters.
        fields = content.rpartition(b")")[2].split()
        # The state is the first thread's. Other threads may outlast it, and keep the
        # files and ports open. Position 17 is num_threads in proc_pid_stat(5).
        has_ended = fields[:1] in ([b"Z"], [b"X"]) and fields[17:18] in ([b"0"], [b"1"])
        number = fields[position : position + 1]
        if has_ended or not number or not number[0].isdigit():
            return None
        return int(number[0])

    def _read(self, path: str, limit: int) -> bytes | None:
        try:
            with open(os.path.join(self._proc, path), "rb") as file:
                return file.read(limit)
        except OSError:
            return None

    def _write(self, path: str, value: int) -> None:
        with open(os.path.join(self._proc, path), "w", encoding="ascii") as file:
            file.write(str(value))

    def _pids(self) -> Iterator[int]:
        own = os.getpid()
        for name in os.listdir(self._proc):
            if name.isdigit() and int(name) != own:
                yield int(name)

    def _environment_variable(self, pid: int, name: str) -> str | None:
        content = self._read(f"{pid}/environ", _READ_LIMIT_BYTES) or b""
        wanted = os.fsencode(name) + b"="
        for entry in content.split(b"\0"):
            if entry.startswith(wanted):
                return os.fsdecode(entry[len(wanted) :])
        return None

    def _is_of_our_user(self, pid: int) -> bool:
        try:
            return os.stat(f"{self._proc}/{pid}").st_uid == os.geteuid()
        except OSError:
            return False

    def _root_of(self, pid: int) -> str:
        """
        A path to the root directory of a process; raises OSError if we may not access
        it.
        """
        root = f"{self._proc}/{pid}/root"
        try:
            os.stat(root)
        except PermissionError:
            # The process is another user's, but we may read its mounts. Each mount has
            # its own id, so a process with the same mounts as ours has our root.
            mounts = self._read(f"{pid}/mountinfo", _READ_LIMIT_BYTES)
            if not mounts or mounts != self._read("self/mountinfo", _READ_LIMIT_BYTES):
                raise
            return "/"
        return root

    def _cwd_of(self, pid: int) -> str:
        """
        The working directory of a process, relative to that process's root directory.
        """
        # Both links are relative to the same root.
        root = os.readlink(f"{self._proc}/{pid}/root")
        return os.path.relpath(os.readlink(f"{self._proc}/{pid}/cwd"), root)

    def _open_files(self, pid: int) -> Iterator[str]:
        directory = f"{self._proc}/{pid}/fd"
        try:
            for name in os.listdir(directory):
                yield os.readlink(os.path.join(directory, name))
        except OSError:
            return

    def _has_open(self, pid: int, wanted: os.stat_result) -> bool:
        directory = f"{self._proc}/{pid}/fd"
        try:
            names = os.listdir(directory)
        except OSError:
            return False
        for name in names:
            with suppress(OSError):  # closed meanwhile
                if os.path.samestat(os.stat(os.path.join(directory, name)), wanted):
                    return True
        return False

    def _lock_holder(self, path: str) -> RunningProcess | None:
        try:
            wanted = os.stat(path)
        except OSError:
            return None
        content = self._read("locks", _LOCKS_LIMIT_BYTES) or b""
        for line in content.splitlines():
            match = _LOCK.match(line)
            if match is None or int(match[2]) != wanted.st_ino:
                continue
            # Another file system may have the same inode number, and the device in
            # this line is not always the one that stat() returns.
            if self._has_open(int(match[1]), wanted):
                return self.describe(int(match[1]))
        return None

    def _listening_sockets(self, port: int) -> Iterator[str]:
        for table in ("net/tcp", "net/tcp6"):
            content = self._read(table, _LOCKS_LIMIT_BYTES) or b""
            for line in content.splitlines()[1:]:
                match = _LISTENING.match(line)
                if match is not None and int(match[1], 16) == port:
                    yield f"socket:[{int(match[2])}]"


def _data_dir_of(command_line: tuple[str, ...]) -> str | None:
    """The value of ``--data-dir``, in any form that Go's flags may have."""
    data_dir = None
    for position, argument in enumerate(command_line):
        flag, equals, value = argument.partition("=")
        if flag not in {"--data-dir", "-data-dir"}:
            continue
        if equals:
            data_dir = value
        elif position + 1 < len(command_line):
            data_dir = command_line[position + 1]
    return data_dir


def is_database_open(data_dir: str) -> bool | None:
    """Whether a process holds the lock of etcd's database; None if not known."""
    path = database_in(data_dir)
    try:
        descriptor = open_regular(path, os.O_RDONLY | os.O_NOFOLLOW)
    except OSError:
        return None
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    except OSError:
        return None
    finally:
        os.close(descriptor)
    return False


def stat_in_root(root: str, directory: str, path: str) -> os.stat_result:
    """
    Stat a path as another process sees it. Blocks.

    See Note [Paths of other processes].

    :param root: a path to the root of the process.
    :param directory: the working directory of the process, from that root.
    :param path: the path that the process uses.
    :raises OSError: there is no such file, or we may not stat it.
    """
    resolved: list[str] = []
    remaining = _parts(os.path.join(directory, path))
    links = 0
    while remaining:
        part = remaining.pop()
        if part == "..":
            resolved = resolved[:-1]
            continue
        link = _link_target(os.path.join(root, *resolved, part))
        if link is None:
            resolved.append(part)
            continue
        links += 1
        if links > LINK_LIMIT:
            raise OSError(f"{path[:64]!a}: too many symbolic links")
        if os.path.isabs(link):
            resolved = []
        remaining.extend(_parts(link))
    return os.stat(os.path.join(root, *resolved))


def _parts(path: str) -> list[str]:
    """The names in a path, the last first."""
    if len(os.fsencode(path)) > LONGEST_PATH_BYTES:
        raise OSError(f"{path[:64]!a}...: too long for a path")
    return [part for part in reversed(path.split("/")) if part not in {"", "."}]


def _link_target(path: str) -> str | None:
    """The target of a symbolic link, None for anything else."""
    try:
        return os.readlink(path)
    except OSError:
        return None
