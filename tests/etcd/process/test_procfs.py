"""Tests of `e2d.etcd.process.procfs`, on a fake ``/proc``."""

from __future__ import annotations

import fcntl
import os
import signal

from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.process.procfs import Processes, RunningProcess


class ProcessesTests(SynchronousTestCase):
    """`Processes`."""

    def setUp(self) -> None:
        """Given a procfs without processes."""
        self.proc = self.mktemp()
        os.mkdir(self.proc)
        self.processes = Processes(self.proc)

    def _write(self, path: str, content: bytes) -> None:
        path = os.path.join(self.proc, path)
        os.makedirs(os.path.dirname(path), exist_ok=True)
        with open(path, "wb") as file:
            file.write(content)

    def _process(
        self, pid: int, *command: str, started: int = 7, state: str = "S", **env: str
    ) -> None:
        fields = " ".join(["0"] * 18)
        stat = f"{pid} (et) c d) {state} {fields} {started} 0 0\n"
        self._write(f"{pid}/stat", stat.encode())
        self._write(f"{pid}/comm", b"etcd\n")
        self._write(f"{pid}/cmdline", "".join(f"{each}\0" for each in command).encode())
        variables = "".join(f"{name}={value}\0" for name, value in env.items())
        self._write(f"{pid}/environ", variables.encode())
        os.symlink("/", os.path.join(self.proc, str(pid), "root"))

    def _data(self) -> str:
        data = os.path.abspath(self.mktemp())
        os.makedirs(data)
        return data

    def test_start_time(self) -> None:
        """
        The start time is found although the program's name has parentheses and spaces.
        """
        self._process(12, "etcd", started=4711)
        self.assertEqual(self.processes.start_time(12), 4711)

    def test_gone(self) -> None:
        """A process that has ended, or is a zombie, has no start time."""
        self._process(12, "etcd", state="Z")
        self.assertIsNone(self.processes.start_time(12))
        self.assertIsNone(self.processes.start_time(13))

    def _grouped(self, pid: int, group: int, session: int, state: str = "S") -> None:
        fields = f"{state} 1 {group} {session} {' '.join(['0'] * 15)} 7 0 0"
        self._write(f"{pid}/stat", f"{pid} (sh) {fields}\n".encode())

    def test_group(self) -> None:
        """The group of etcd is found by each of its processes."""
        self._grouped(12, 12, 12)
        self._grouped(13, 12, 12)
        self._grouped(14, 14, 11)
        self.assertEqual(self.processes.etcd_group_of(13), 12)
        self.assertEqual(self.processes.etcd_group_of(14), 14)
        self.assertTrue(self.processes.group_exists(12))
        self._grouped(12, 12, 12, state="Z")
        self._grouped(13, 12, 12, state="Z")
        self.assertFalse(self.processes.group_exists(12))

    def test_group_of_somebody_else(self) -> None:
        """A group whose leader e2d did not start is not etcd's."""
        self._grouped(12, 12, 12)
        self._grouped(13, 12, 12)
        self._write("12/environ", b"PATH=/bin\0")
        self.assertEqual(self.processes.etcd_group_of(13), 13)
        self._write("12/environ", b"PATH=/bin\0E2D_LAUNCH=ab\0")
        self.assertEqual(self.processes.etcd_group_of(13), 12)

    def test_no_group_of_etcd(self) -> None:
        """
        Processes that are gone, of the kernel or of e2d's group are in no such group.
        """
        self._grouped(12, 0, 0)
        self._grouped(13, os.getpgrp(), os.getpgrp())
        groups = [self.processes.etcd_group_of(pid) for pid in (12, 13, 99)]
        self.assertEqual(groups, [12, 13, 99])

    def test_signal_to_nobody(self) -> None:
        """A group without a process gets no signal."""
        self.assertFalse(self.processes.signal_group(12, signal.SIGKILL))

    def test_garbage(self) -> None:
        """Invalid files in procfs are ignored."""
        self._write("12/stat", b"\xff\xff")
        self.assertIsNone(self.processes.start_time(12))
        self.assertEqual(self.processes.command_line(13), ("",))

    def test_data_dir_in_every_form(self) -> None:
        """The data directory is found in each form of the flag, and in the variable."""
        data = self._data()
        self._process(1, "etcd", f"--data-dir={data}")
        self._process(2, "etcd", "-data-dir", data)
        self._process(3, "etcd", ETCD_DATA_DIR=data)
        self._process(4, "etcd", "--data-dir", os.path.basename(data))
        os.symlink(os.path.dirname(data), os.path.join(self.proc, "4", "cwd"))
        self._process(5, "etcd", "--data-dir=/elsewhere")
        self._process(6, "etcd")
        self._process(7, "etcd", "--data-dir")
        uses = [pid for pid in range(1, 8) if self.processes.uses_data_dir(pid, data)]
        self.assertEqual(uses, [1, 2, 3, 4])

    def _contained(self, pid: int, named: str, root: str) -> None:
        """Add a process in a container, whose working directory is ``/srv`` there."""
        self._process(pid, "etcd", f"--data-dir={named}")
        own = os.path.join(self.proc, str(pid))
        os.unlink(os.path.join(own, "root"))
        os.symlink(root, os.path.join(own, "root"))
        os.symlink(os.path.join(root, "srv"), os.path.join(own, "cwd"))

    def test_same_path_in_a_container(self) -> None:
        """The same path in a container is another directory."""
        data, root = self._data(), self._data()
        os.makedirs(root + data)
        self._contained(12, data, root)
        self.assertFalse(self.processes.uses_data_dir(12, data))
        self.assertTrue(self.processes.uses_data_dir(12, root + data))

    def test_other_path_in_a_container(self) -> None:
        """Links are resolved inside the container, and never lead out of it."""
        root = self._data()
        data = os.path.join(root, "volumes", "etcd")
        for path in ("volumes/etcd", "srv", "var"):
            os.makedirs(os.path.join(root, path))
        os.symlink("/volumes", os.path.join(root, "var", "lib"))
        os.symlink("again", os.path.join(root, "again"))
        self._contained(1, "/var/lib/etcd", root)
        self._contained(2, "../../../volumes/etcd/.", root)
        self._contained(3, "/again", root)
        self._contained(4, "/" + "x/" * 4096, root)
        self._contained(5, "/missing", root)
        uses = [pid for pid in range(1, 6) if self.processes.uses_data_dir(pid, data)]
        self.assertEqual(uses, [1, 2])

    def test_launched_on_our_data(self) -> None:
        """
        A process is found by a variable in its environment and its data directory.
        """
        data = self._data()
        self._process(11, "etcd", f"--data-dir={data}")
        self._process(12, "etcd", f"--data-dir={data}", E2D_LAUNCH="feed")
        self._process(13, "etcd", "--data-dir=/elsewhere", E2D_LAUNCH="cafe")
        self._process(14, "etcd", f"--data-dir={data}", state="Z", E2D_LAUNCH="dead")
        launched = self.processes.started_on_data_dir("E2D_LAUNCH", data)
        self.assertEqual(launched, {12: "feed"})

    def test_boot(self) -> None:
        """The boot has an id."""
        self._write("sys/kernel/random/boot_id", b"1f6e\n")
        self.assertEqual(self.processes.boot_id(), "1f6e")

    def test_user_of_data_dir_by_its_arguments(self) -> None:
        """The user of the data is found by its arguments."""
        data = self._data()
        self.assertIsNone(self.processes.user_of_data_dir(data))
        self._process(12, "etcd", "--data-dir", data)
        user = self.processes.user_of_data_dir(data)
        self.assertEqual(str(user), "etcd (pid 12)")

    def _locked_database(self) -> str:
        data = os.path.abspath(self.mktemp())
        os.makedirs(os.path.join(data, "member", "snap"))
        database = os.path.join(data, "member", "snap", "db")
        descriptor = os.open(database, os.O_CREAT | os.O_RDWR)
        self.addCleanup(os.close, descriptor)
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        return data

    def test_user_of_data_dir_by_its_lock(self) -> None:
        """The user of the data is found by the lock of the database."""
        data = self._locked_database()
        database = os.path.join(data, "member", "snap", "db")
        inode = os.stat(database).st_ino
        self._process(12, "bbolt")
        os.makedirs(os.path.join(self.proc, "12", "fd"))
        os.symlink(database, os.path.join(self.proc, "12", "fd", "5"))
        locks = (
            "1: POSIX  ADVISORY  WRITE 99 fe:00:1 0 EOF\n"
            f"2: FLOCK  ADVISORY  WRITE 12 fe:00:{inode} 0 EOF\n"
            f"2: -> FLOCK  ADVISORY  WRITE 13 fe:00:{inode} 0 EOF\n"
        )
        self._write("locks", locks.encode())
        user = self.processes.user_of_data_dir(data)
        self.assertEqual(user, RunningProcess(pid=12, name="etcd"))

    def test_user_of_data_dir_out_of_sight(self) -> None:
        """If the owner of the lock is not visible, the data is still in use."""
        data = self._locked_database()
        user = self.processes.user_of_data_dir(data)
        self.assertEqual(user.pid, 0)
        self.assertIn("not visible from here", str(user))

    def test_listener(self) -> None:
        """
        The process that listens on a port is found, not one that connects from it.
        """
        head = b"  sl  local_address rem_address   st ...\n"
        row = (
            b"   0: 0100007F:094B 00000000:0000 %s 00000000:00000000 00:00000000 "
            b"00000000     0        0 4711 1 0000000000000000 100 0 0 10 0\n"
        )
        self._process(12, "etcd")
        os.makedirs(os.path.join(self.proc, "12", "fd"))
        os.symlink("socket:[4711]", os.path.join(self.proc, "12", "fd", "3"))
        self._write("net/tcp", head + row % b"01")
        self.assertIsNone(self.processes.listener_on(2379))
        self._write("net/tcp", head + row % b"0A")
        self.assertEqual(str(self.processes.listener_on(2379)), "etcd (pid 12)")
        self.assertIsNone(self.processes.listener_on(2380))

    def test_memory(self) -> None:
        """Etcd gets the first OOM score of e2d, whose own score is increased once."""
        self._write("self/oom_score_adj", b"-500\n")
        self._process(12, "etcd")
        self._write("12/oom_score_adj", b"-400")
        self.processes.prefer_for_oom_kill(12, 100)
        self.processes.prefer_for_oom_kill(12, 100)
        scores = []
        for name in ("self", "12"):
            with open(os.path.join(self.proc, name, "oom_score_adj")) as file:
                scores.append(file.read())
        self.assertEqual(scores, ["-400", "-500"])
