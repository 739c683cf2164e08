"""Tests of `e2d.etcd.process.child`."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path
from unittest.mock import patch

from twisted.internet.error import ProcessTerminated
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.process.child import (
    AdoptedChild,
    SpawnedChild,
    adopt,
    setsid_command,
    spawn,
)
from e2d.etcd.process.diagnosis import Exit
from e2d.etcd.process.procfs import Processes
from simulation.network.reactor import MemoryDaemonReactor
from tests.etcd.process.pidfds import provide_pidfd_open
from tests.harness.watching import until

_MAIN_THREAD_ENDS = """
import ctypes, os, threading
os.read(0, 1)
threading.Thread(target=lambda: os._exit(len(os.read(0, 1)))).start()
ctypes.CDLL(None).pthread_exit(None)
"""


class SpawnedChildTests(SynchronousTestCase):
    """`SpawnedChild`: a child process of this e2d."""

    def setUp(self) -> None:
        """Given a process that runs."""
        self.reactor = MemoryDaemonReactor()
        self.exits: list[Exit] = []
        proc = self.mktemp()
        os.mkdir(proc)
        self.child = spawn(
            self.reactor,
            Processes(proc),
            ("/bin/etcd", "--name=x"),
            {"A": "b"},
            1,
            self.exits.append,
        )
        (self.process,) = self.reactor.processes

    def test_runs(self) -> None:
        """The process has the given arguments and environment."""
        self.assertEqual(self.child.pid, self.process.pid)
        self.assertEqual(self.process.command, ("/bin/etcd", "--name=x"))
        self.assertEqual(self.process.environment, {"A": "b"})

    def test_ends(self) -> None:
        """The end is reported once, with the exit code."""
        self.process.end(code=3)
        self.assertEqual(self.exits, [Exit(code=3)])

    def test_dies_at_once(self) -> None:
        """An end before `spawn` returns is reported afterwards."""
        child = SpawnedChild(self.reactor, Processes(self.mktemp()), self.exits.append)
        child.makeConnection(self.process)
        child.processEnded(Failure(ProcessTerminated(signal=11)))
        self.assertEqual(self.exits, [])
        child.start_reporting()
        self.reactor.advance(0)
        self.assertEqual(self.exits, [Exit(signal=11)])

    def test_killed(self) -> None:
        """An end by a signal is reported with the signal."""
        self.process.end(signal=9)
        self.assertEqual(self.exits, [Exit(signal=9)])

    def test_ends_well(self) -> None:
        """A clean end has exit code 0."""
        self.process.end()
        self.assertEqual(self.exits, [Exit(code=0)])

    def test_signal_too_late(self) -> None:
        """A signal after the end does nothing."""
        self.child.send_signal(signal.SIGTERM)
        self.process.end(signal=15)
        self.child.send_signal(signal.SIGKILL)
        self.assertEqual(self.process.signals, [signal.SIGTERM])

    def test_abandoned(self) -> None:
        """The end of a child that is not watched any more is not reported."""
        self.child.stop_watching()
        self.process.end(code=1)
        self.assertEqual(self.exits, [])

    def test_session(self) -> None:
        """The prefix that makes a session exists, and comes before the command."""
        self.assertTrue(os.path.isabs(setsid_command()[0]))


class OneGroup(Processes):
    """A fake of `Processes` with one process group, which records signals."""

    def __init__(self, proc: str, group: int) -> None:
        super().__init__(proc)
        self.group = group
        self.left = True
        self.signals: list[int] = []

    def etcd_group_of(self, pid: int) -> int:  # noqa: ARG002 - every process's
        """The group."""
        return self.group

    def group_exists(self, group: int) -> bool:
        """Whether the group has a process."""
        return self.left and group == self.group

    def signal_group(self, group: int, number: signal.Signals) -> bool:
        """Record a signal."""
        if self.group_exists(group):
            self.signals.append(number)
        return self.group_exists(group)


class SpawnedWrapperTests(SynchronousTestCase):
    """A child that runs etcd as its own child."""

    def setUp(self) -> None:
        """Given the process and its group."""
        self.reactor = MemoryDaemonReactor()
        self.exits: list[Exit] = []
        self.processes = OneGroup(self.mktemp(), 4001)
        self.child = spawn(
            self.reactor, self.processes, ("wrapper",), {}, 1, self.exits.append
        )
        (self.process,) = self.reactor.processes

    def test_signal(self) -> None:
        """A signal reaches each process of the group once."""
        self.child.send_signal(signal.SIGTERM)
        self.assertEqual(self.processes.signals, [signal.SIGTERM])
        self.assertEqual(self.process.signals, [])

    def test_told_and_outlived(self) -> None:
        """The end is reported when the whole group has ended, after one signal."""
        self.child.send_signal(signal.SIGTERM)
        self.process.end(signal=15)
        self.reactor.pump([0.2] * 10)
        self.assertEqual(self.exits, [])
        self.processes.left = False
        self.reactor.advance(0.2)
        self.assertEqual(self.exits, [Exit(signal=15)])
        self.assertEqual(self.processes.signals, [signal.SIGTERM])
        self.assertEqual(self.reactor.getDelayedCalls(), [])

    def test_killed_and_outlived(self) -> None:
        """If the first process was killed, the others get SIGTERM."""
        self.process.end(signal=9)
        self.assertEqual(self.processes.signals, [signal.SIGTERM])
        self.processes.left = False
        self.reactor.advance(0.2)
        self.assertEqual(self.exits, [Exit(signal=9)])

    def test_deaf(self) -> None:
        """Processes that do not end within 10 s are killed."""
        self.process.end(code=1)
        self.reactor.pump([0.2] * 49)
        self.assertEqual(self.processes.signals, [signal.SIGTERM])
        self.reactor.advance(0.2)
        self.assertEqual(self.processes.signals, [signal.SIGTERM, signal.SIGKILL])

    def test_killed_after_its_end(self) -> None:
        """A signal after the end of the first process reaches the others."""
        self.process.end(signal=9)
        self.child.send_signal(signal.SIGKILL)
        self.assertEqual(self.processes.signals, [signal.SIGTERM, signal.SIGKILL])

    def test_abandoned(self) -> None:
        """Processes that are not watched any more run on."""
        self.process.end(signal=9)
        self.child.stop_watching()
        self.assertEqual(self.reactor.getDelayedCalls(), [])


class AdoptedChildTests(SynchronousTestCase):
    """`AdoptedChild`: a process that an earlier e2d started."""

    def setUp(self) -> None:
        """Given a procfs in which our parent process started at tick 777."""
        self.reactor = MemoryDaemonReactor()
        self.proc = self.mktemp()
        self.pid = os.getppid()
        self.exits: list[Exit] = []
        os.makedirs(os.path.join(self.proc, str(self.pid)))
        self.stat = os.path.join(self.proc, str(self.pid), "stat")
        self._started(777)
        self.processes = Processes(self.proc)

    def _started(self, ticks: int) -> None:
        with open(self.stat, "w") as file:
            file.write(f"{self.pid} (etcd) S {' '.join(['0'] * 18)} {ticks} 0\n")

    def _adopt(self, start_time: int = 777) -> AdoptedChild | None:
        return adopt(
            self.reactor, self.processes, self.pid, start_time, self.exits.append
        )

    def test_watched(self) -> None:
        """The end is reported once, and nothing is watched afterwards."""
        provide_pidfd_open(self)
        child = self._adopt()
        self.assertEqual(self.reactor.getReaders(), [child])
        self.assertGreaterEqual(child.fileno(), 0)
        child.doRead()
        self.assertEqual(self.exits, [Exit()])
        self.assertEqual(self.reactor.getReaders(), [])

    def test_other_process(self) -> None:
        """A process with another start time is not adopted."""
        provide_pidfd_open(self)
        before = os.listdir("/proc/self/fd")
        self.assertIsNone(self._adopt(776))
        self.assertEqual(os.listdir("/proc/self/fd"), before)
        self.assertEqual(self.reactor.getReaders(), [])

    def test_gone(self) -> None:
        """A process that has ended is not adopted."""
        self.pid = 2**22 + 1
        self.assertIsNone(self._adopt())

    def test_reactor_ends(self) -> None:
        """If the reactor stops first, no end is reported, and etcd runs on."""
        child = self._adopt()
        child.connectionLost(Failure(ConnectionError()))
        self.assertEqual(self.exits, [])
        child.stop_watching()

    def _without_descriptor(self) -> AdoptedChild:
        child = AdoptedChild(
            self.reactor, self.processes, self.pid, 777, None, self.exits.append
        )
        child.watch()
        return child

    def test_old_kernel(self) -> None:
        """Without pidfd the process is polled twice a second."""
        self._without_descriptor()
        self.reactor.pump([0.5] * 5)
        self.assertEqual(self.exits, [])
        os.unlink(self.stat)
        self.reactor.advance(0.5)
        self.assertEqual(self.exits, [Exit()])
        self.assertEqual(self.reactor.getDelayedCalls(), [])

    def test_python_without_pidfd(self) -> None:
        """The bundled Python has no ``os.pidfd_open``, so the process is polled."""
        with patch.object(os, "pidfd_open", create=True, side_effect=AttributeError):
            self._adopt()
        self.assertEqual((self.reactor.getReaders(), self.exits), ([], []))
        os.unlink(self.stat)
        self.reactor.advance(0.5)
        self.assertEqual(self.exits, [Exit()])

    def test_threads_end_later(self) -> None:
        """A real process has ended, and is reaped, only when its last thread has."""
        with subprocess.Popen(  # noqa: S603 - this Python
            [sys.executable, "-c", _MAIN_THREAD_ENDS], stdin=subprocess.PIPE, bufsize=0
        ) as process:
            pid, processes = process.pid, Processes()
            started, stat = processes.start_time(pid), Path(f"/proc/{pid}/stat")
            AdoptedChild(
                self.reactor, processes, pid, started, None, self.exits.append
            ).watch()
            process.stdin.write(b"x")
            until("the main thread has ended", lambda: ") Z " in stat.read_text())
            self.reactor.advance(0.5)
            early = list(self.exits)
            process.stdin.close()
            os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
            self.reactor.advance(0.5)
            self.assertFalse(stat.exists(), "a zombie is left")
            self.assertEqual((early, self.exits), ([], [Exit(code=0)]))

    def test_wrapper(self) -> None:
        """Signals and the end concern the whole group of a wrapper."""
        self.processes = OneGroup(self.proc, 4001)
        child = self._adopt()
        child.send_signal(signal.SIGTERM)
        child.doRead()
        self.assertEqual(self.exits, [])
        self.assertEqual(self.reactor.getReaders(), [])
        child.send_signal(signal.SIGKILL)
        self.processes.left = False
        self.reactor.advance(0.2)
        self.assertEqual(self.exits, [Exit()])
        self.assertEqual(self.processes.signals, [signal.SIGTERM, signal.SIGKILL])

    def test_group_of_another_process(self) -> None:
        """A new group with the same id gets no signal."""
        self.processes = OneGroup(self.proc, self.pid)
        child = self._adopt()
        self._started(888)
        child.send_signal(signal.SIGTERM)
        self.assertEqual(self.processes.signals, [])
        child.stop_watching()

    def test_pid_reused(self) -> None:
        """Another process with the same pid gets no signal."""
        received: list[int] = []
        before = signal.signal(signal.SIGUSR1, lambda *args: received.append(args[0]))
        self.addCleanup(signal.signal, signal.SIGUSR1, before)
        os.rename(os.path.dirname(self.stat), os.path.join(self.proc, f"{os.getpid()}"))
        self.pid = os.getpid()
        self.stat = os.path.join(self.proc, str(self.pid), "stat")
        child = self._without_descriptor()
        child.send_signal(signal.SIGUSR1)
        self._started(888)
        child.send_signal(signal.SIGUSR1)
        self.reactor.advance(0.5)
        self.assertEqual(received, [signal.SIGUSR1])
        self.assertEqual(self.exits, [Exit()])
