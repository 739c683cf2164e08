"""
One etcd process: started by this e2d (`spawn`), or found running (`adopt`).

Note [Wrappers]: ``etcd.binary`` may name a script that runs etcd as its child instead
of replacing itself with etcd. Then e2d started and watches the script, and a signal to
the script alone leaves etcd running. The script leads a session, so it and everything
that it started are one process group, whose id is the script's pid. Signals go to the
whole group, and etcd has ended only when no process of the group is left.

Note [Adopted processes]: an etcd that an earlier e2d started is a child of init now. We
can't wait for its end. But a descriptor of the process (``pidfd``) becomes readable
when it ends, and a signal sent through it can't reach another process that got the same
pid.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import Protocol

from attrs import define, field

from twisted.internet.error import ProcessDone, ProcessExitedAlready, ProcessTerminated
from twisted.internet.interfaces import (
    IDelayedCall,
    IReactorTime,
    IReadDescriptor,
)
from twisted.internet.process import reapProcessHandlers
from twisted.internet.protocol import ProcessProtocol
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from e2d.etcd.process.diagnosis import Exit
from e2d.etcd.process.procfs import Processes
from e2d.interfaces import IDaemonReactor
from e2d.support.deadlines import cancel_timer

_GROUP_POLL_SECONDS = 0.2
"""Seconds between two checks for processes left in etcd's process group."""

_POLLS_BEFORE_KILL = 50
"""
How many polls (10 s) pass before processes that etcd left behind get SIGKILL.

Counting polls leaves out any time in which e2d itself was stopped.
"""

_POLL_SECONDS = 0.5
"""Seconds between two checks that an adopted etcd runs, if there is no ``pidfd``."""

type OnExit = Callable[[Exit], None]
"""A callback that is called once, with the exit status, when etcd has ended."""


class Child(Protocol):
    """
    An etcd process that is watched until it ends.

    Signals and the end of the process concern its whole group: see Note [Wrappers].
    """

    @property
    def pid(self) -> int:
        """The ID of the watched etcd process."""
        ...

    def send_signal(self, number: signal.Signals) -> None:
        """Send the process a signal; do nothing if it has ended."""
        ...

    def stop_watching(self) -> None:
        """Stop watching for etcd's exit, and leave it running. Idempotent."""
        ...


def spawn(
    reactor: IDaemonReactor,
    processes: Processes,
    command: Sequence[str],
    environment: Mapping[str, str],
    output: int,
    on_exit: OnExit,
) -> SpawnedChild:
    """
    Start a process that inherits no descriptor of e2d's except its output.

    :param command: the program's path, then its arguments; see `setsid_command`.
    :param output: the descriptor that becomes its standard output and error; it stays
        open in e2d.
    :raises OSError: no process could be made.
    """
    child = SpawnedChild(reactor, processes, on_exit)
    null = os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC)
    try:
        # Descriptors that are not named here are not inherited: e2d's locks, for one.
        reactor.spawnProcess(
            child,
            command[0],
            list(command),
            env=dict(environment),
            childFDs={0: null, 1: output, 2: output},
        )
    finally:
        os.close(null)
    child.start_reporting()
    return child


def setsid_command() -> tuple[str, ...]:
    """
    The prefix that makes a command the leader of its own session.

    Signals that are sent to e2d's terminal or process group then don't reach etcd.
    setsid(1) replaces itself with the command, so its pid becomes etcd's. If the
    machine has no setsid(1), a line of Python does the same.
    """
    setsid = shutil.which("setsid")
    if setsid is not None:
        return (setsid,)
    become = "import os, sys; os.setsid(); os.execvp(sys.argv[1], sys.argv[1:])"
    return (sys.executable, "-I", "-S", "-c", become)


def adopt(
    reactor: IDaemonReactor,
    processes: Processes,
    pid: int,
    start_time: int,
    on_exit: OnExit,
) -> AdoptedChild | None:
    """
    Watch a process that runs already.

    :param start_time: in clock ticks since the boot.
    :return: None if there is no such process any more.
    """
    try:
        descriptor: int | None = os.pidfd_open(pid)
    except ProcessLookupError:
        return None
    except (OSError, AttributeError):
        # Before Linux 5.3, in a sandbox, or with a Python that was built for such a
        # kernel, as the bundled one is.
        descriptor = None
    # The descriptor belongs to the process that has the pid now: check that it is ours.
    if processes.start_time(pid) != start_time:
        if descriptor is not None:
            os.close(descriptor)
        return None
    child = AdoptedChild(reactor, processes, pid, start_time, descriptor, on_exit)
    child.watch()
    return child


@define(eq=False, repr=False)
class SpawnedChild(ProcessProtocol):
    """
    A child process of this e2d. Made by `spawn`.

    :param on_exit: called once, when the process was reaped and nothing that it started
        is left.
    """

    _reactor: IDaemonReactor
    _processes: Processes
    _on_exit: OnExit
    pid: int = field(init=False)
    _group: ProcessGroup = field(init=False)
    _is_reporting: bool = field(default=False, init=False)
    _exit: Exit | None = field(default=None, init=False)

    def start_reporting(self) -> None:
        """
        Report etcd's exit to ``on_exit`` from now on, even an exit that has already
        happened.

        A process that dies at once may be reaped before `spawn` returns, when its
        caller does not know yet that there is a process.
        """
        self._is_reporting = True
        if self._exit is not None:
            self._reactor.callLater(0, self._group.terminate, self._exit)

    def connectionMade(self) -> None:
        """Remember the pid of the etcd process that was just spawned."""
        assert self.transport is not None
        self.pid = self.transport.pid
        self._group = ProcessGroup(
            self._reactor, self._processes, self.pid, self._on_exit
        )

    def processEnded(self, reason: Failure) -> None:
        """Handle the exit of the spawned etcd process, which has been reaped."""
        self._exit = _exit_of(reason)
        if self._is_reporting:
            self._group.terminate(self._exit)

    def send_signal(self, number: signal.Signals) -> None:
        """
        Send a signal to etcd's process group, or else to the process itself.

        The pid can't be another process's before it is reaped.
        """
        # For a moment after its start the process does not lead a group yet.
        if self._group.send_signal(number):
            return
        with contextlib.suppress(ProcessExitedAlready):
            assert self.transport is not None
            self.transport.signalProcess(int(number))

    def stop_watching(self) -> None:
        """Stop watching for the spawned etcd's exit, and leave it running."""
        self._group.stop_watching()


def _exit_of(reason: Failure) -> Exit:
    if reason.check(ProcessDone):
        return Exit(code=0)
    ended = reason.value
    assert isinstance(ended, ProcessTerminated), reason
    return Exit(code=ended.exitCode, signal=ended.signal)


@define(eq=False, repr=False)
@implementer(IReadDescriptor)
class AdoptedChild:
    """
    A process that an earlier e2d started. Made by `adopt`.

    See Note [Adopted processes].

    :param start_time: in clock ticks since the boot; identifies the process together
        with the pid.
    :param descriptor: the ``pidfd``; None if the kernel has none: then the process is
        polled twice a second.
    """

    _reactor: IDaemonReactor
    _processes: Processes
    pid: int
    start_time: int
    _descriptor: int | None
    _on_exit: OnExit
    _group: ProcessGroup = field(init=False)
    _poll_timer: IDelayedCall | None = field(default=None, init=False)

    def __attrs_post_init__(self) -> None:
        group = self._processes.etcd_group_of(self.pid)
        self._group = ProcessGroup(self._reactor, self._processes, group, self._on_exit)

    def fileno(self) -> int:
        """The process's ``pidfd``, for the reactor to watch; -1 if there is none."""
        return -1 if self._descriptor is None else self._descriptor

    def logPrefix(self) -> str:
        """The label of an adopted etcd process in the reactor's log messages."""
        return "adopted etcd"

    def doRead(self) -> None:
        """Handle the exit of the adopted etcd, which makes its ``pidfd`` readable."""
        self._end_group()

    def connectionLost(self, reason: Failure) -> None:  # noqa: ARG002 - Twisted's
        """Stop watching the adopted etcd, because the reactor ends; etcd runs on."""
        self.stop_watching()

    def send_signal(self, number: signal.Signals) -> None:
        """Send a signal to this process and its group, and to no other process."""
        # The pid may be another process's by now, so its start time is compared.
        if self._processes.start_time(self.pid) not in {None, self.start_time}:
            return
        if self._group.send_signal(number):
            return
        with contextlib.suppress(ProcessLookupError):
            if self._descriptor is not None:
                signal.pidfd_send_signal(self._descriptor, number)
            elif self._processes.start_time(self.pid) is not None:
                os.kill(self.pid, number)

    def stop_watching(self) -> None:
        """Stop watching for the adopted etcd's exit, and leave it running."""
        self._group.stop_watching()
        self._release()

    def _release(self) -> None:
        cancel_timer(self._poll_timer)
        self._poll_timer = None
        if self._descriptor is not None:
            self._reactor.removeReader(self)
            os.close(self._descriptor)
            self._descriptor = None

    def watch(self) -> None:
        """Start watching for the end of the adopted etcd process."""
        if self._descriptor is not None:
            self._reactor.addReader(self)
        else:
            clock: IReactorTime = self._reactor
            self._poll_timer = clock.callLater(_POLL_SECONDS, self._poll_process)

    def _poll_process(self) -> None:
        if self._processes.start_time(self.pid) == self.start_time:
            self.watch()
        else:
            self._end_group()

    def _end_group(self) -> None:
        self._release()
        ended = Exit()
        # After `e2d reexec` the process is still our child, and unknown to Twisted.
        if self.pid not in reapProcessHandlers:
            with contextlib.suppress(ChildProcessError):
                reaped, status = os.waitpid(self.pid, os.WNOHANG)
                if reaped:
                    code = os.waitstatus_to_exitcode(status)
                    ended = Exit(signal=-code) if code < 0 else Exit(code=code)
        self._group.terminate(ended)


@define(eq=False, repr=False)
class ProcessGroup:
    """
    The process group of a started etcd, with any wrapper; see Note [Wrappers].

    :param group: the id of the group.
    :param on_exit: called once, when `terminate` finds no process left.
    """

    _clock: IReactorTime
    _processes: Processes
    _group: int
    _on_exit: OnExit | None
    _is_signalled: bool = field(default=False, init=False)
    _polls: int = field(default=0, init=False)
    _timer: IDelayedCall | None = field(default=None, init=False)
    _log: Logger = field(factory=Logger, init=False)

    def send_signal(self, number: signal.Signals) -> bool:
        """
        Send a signal to each process of etcd's process group.

        :return: False if the group does not exist, or does not exist yet.
        :raises OSError: we may not signal them.
        """
        reached = self._processes.signal_group(self._group, number)
        self._is_signalled = self._is_signalled or reached
        return reached

    def terminate(self, ended: Exit) -> None:
        """
        End the processes left in etcd's process group after its main process has ended.

        They get SIGTERM, unless the group got a signal before, and later SIGKILL.

        :param ended: how the main process has ended.
        """
        if self._on_exit is None:
            return
        if not self._processes.group_exists(self._group):
            on_exit = self._on_exit
            self._on_exit = None
            on_exit(ended)
            return
        try:
            self._signal_remaining()
        except OSError as error:
            self._log.warn(
                "Cannot stop the processes that etcd left behind: {reason}",
                reason=str(error),
            )
        self._timer = self._clock.callLater(_GROUP_POLL_SECONDS, self.terminate, ended)

    def _signal_remaining(self) -> None:
        self._polls += 1
        if self._polls > _POLLS_BEFORE_KILL:
            self.send_signal(signal.SIGKILL)
        elif not self._is_signalled:
            self._log.warn(
                "The program started as etcd has exited and left processes running"
                " (process group {group}); e2d is stopping them",
                group=self._group,
            )
            self.send_signal(signal.SIGTERM)

    def stop_watching(self) -> None:
        """Stop waiting for the end of etcd's process group. Idempotent."""
        self._on_exit = None
        cancel_timer(self._timer)
        self._timer = None
