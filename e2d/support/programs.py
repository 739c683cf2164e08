"""Runs a program that the configuration names, without a shell and with limits."""

from __future__ import annotations

import os
import shutil
import signal
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import override

from attrs import define, field, frozen

from twisted.internet.defer import Deferred
from twisted.internet.error import ProcessExitedAlready, ProcessTerminated
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.internet.protocol import ProcessProtocol
from twisted.python.failure import Failure

from e2d.advice.failure import Cause
from e2d.interfaces import IDaemonReactor
from e2d.support.deadlines import cancel_timer
from e2d.support.machine.executables import execution_failure
from e2d.support.processes import FLUSH_SECONDS

MAX_OUTPUT_BYTES = 1024 * 1024
"""
The maximum number of bytes of output accepted from a program. A discovery program that
lists as many machines as e2d allows can use a kilobyte for each.
"""

_ERROR_BYTES = 400

_BACKGROUND_SECONDS = 30.0
"""Seconds after a hook's exit in which its children can print without SIGPIPE."""


@frozen
class Outcome:
    """
    The result of running a program.

    :param failure: such as ``exit code 1``; empty if it succeeded.
    :param errors: the end of its standard error.
    """

    failure: str
    output: bytes = b""
    errors: str = ""


@define(eq=False, repr=False)
class ClosesPipes(ProcessProtocol):
    """
    A process protocol that closes the pipes after the process has exited, so that
    ``processEnded`` is called even if a grandchild keeps them open.
    """

    _clock: IReactorTime
    _closing: IDelayedCall | None = field(default=None, init=False)

    def processExited(self, reason: Failure) -> None:
        """Close the pipes of the process after a short wait for its last output."""
        self._closing = self._clock.callLater(FLUSH_SECONDS, self._flushed, reason)

    @override
    def processEnded(self, reason: Failure) -> None:
        """
        Cancel the timer that would close the process's pipes, which are closed already.
        """
        cancel_timer(self._closing)

    def _flushed(self, reason: Failure) -> None:  # noqa: ARG002 - for subclasses
        self._close()

    def _close(self) -> None:
        for number, pipe in self.transport.pipes.items():  # type: ignore[union-attr]
            with suppress(OSError):  # a busy reactor may not have emptied it yet
                self.childDataReceived(number, os.read(pipe.fd, MAX_OUTPUT_BYTES))
            pipe.loseConnection()


@define(eq=False, repr=False)
class ProgramRun(ClosesPipes):
    """
    A process protocol that feeds a program its input and collects its output.

    :param whole_output: whether to wait for children that may still add to the output.
    :ivar ended: fires with how the program has ended; empty if it succeeded.
    """

    _input: bytes
    _keep_output: bool
    _whole_output: bool = False
    ended: Deferred[str] = field(factory=Deferred)
    output: bytearray = field(factory=bytearray)
    first_errors: bytes = b""
    errors: bytes = b""
    _received: int = 0
    _group: int | None = None

    def connectionMade(self) -> None:
        """Write the input to the program, and close its standard input."""
        assert self.transport is not None
        self._group = self.transport.pid
        self.transport.write(self._input)
        self.transport.closeStdin()

    def childDataReceived(self, childFD: int, data: bytes) -> None:
        """Collect standard output, and the start and the end of standard error."""
        if self._keep_output:
            self._received += len(data)
        if self._received > MAX_OUTPUT_BYTES:
            self.kill()
        elif childFD != 1:
            self.first_errors = (self.first_errors + data)[:_ERROR_BYTES]
            self.errors = (self.errors + data)[-_ERROR_BYTES:]
        elif self._keep_output:
            self.output += data

    def _flushed(self, reason: Failure) -> None:
        if self._whole_output and 1 in self.transport.pipes:  # type: ignore[union-attr]
            self.processExited(reason)
        elif self._keep_output:
            self._close()
        else:
            self.processEnded(reason)
            self.ended = Deferred()  # for the second call, which nobody waits for
            self._closing = self._clock.callLater(_BACKGROUND_SECONDS, self._close)

    def processEnded(self, reason: Failure) -> None:
        """Fire ``ended`` with why the program failed, or with an empty string."""
        super().processEnded(reason)
        self._group = None
        error = reason.value
        if self._received > MAX_OUTPUT_BYTES:
            self.ended.callback(f"more than {MAX_OUTPUT_BYTES >> 20} MiB of output")
        elif isinstance(error, ProcessTerminated):
            self.ended.callback(
                f"signal {error.signal}"
                if error.signal
                else f"exit code {error.exitCode}"
            )
        else:
            self.ended.callback("")

    def kill(self) -> None:
        """Kill the program and its process group, unless it has ended."""
        if self._group is None or self.transport is None:
            return
        with suppress(OSError):
            os.killpg(self._group, signal.SIGKILL)
        with suppress(OSError, ProcessExitedAlready):
            self.transport.signalProcess("KILL")
        self.transport.loseConnection()


def find_program(
    command: Sequence[str], environment: Mapping[str, str]
) -> list[str] | None:
    """
    Look a command's program up on PATH, and return the arguments for `run_program`;
    None if there is no such program. May block.

    With setsid(1), the program leads a group that can be killed as a whole.
    """
    name, *arguments = command
    path = shutil.which(name, path=environment.get("PATH"))
    if path is None:
        return None
    return [*filter(None, [shutil.which("setsid")]), path, *arguments]


def why_not_found(name: str, environment: Mapping[str, str]) -> str:
    """Why `find_program` finds no program of this name, without the name. May block."""
    path = shutil.which(name, os.F_OK, environment.get("PATH"))
    if path is None and os.sep not in name:
        return "the program does not exist in e2d's PATH"
    try:
        os.stat(path or name)
    except (FileNotFoundError, ValueError):
        return "the program does not exist"
    except OSError as error:
        return f"the program cannot be run: {error.strerror}"
    failure = execution_failure(path or name)
    if failure and failure.cause is Cause.NOEXEC_MOUNT:
        return f"the program cannot be run: {failure.reason}"
    return "the program is not executable"


async def run_program(
    reactor: IDaemonReactor,
    command: Sequence[str],
    environment: Mapping[str, str],
    standard_input: bytes = b"",
    *,
    keep_output: bool = True,
) -> Outcome:
    """
    Run a program until it exits. Cancellation kills the program and its children.

    :param keep_output: whether to wait for the whole output, since half a list of
        machines would be wrong. If not, the output is dropped, and may have any length.
    """
    run = ProgramRun(reactor, standard_input, keep_output, whole_output=keep_output)
    variables = {
        name: value for name, value in environment.items() if name != "NOTIFY_SOCKET"
    }
    try:
        reactor.spawnProcess(run, command[0], command, env=variables)
        failure = await run.ended
    except OSError as error:
        failure = str(error)
    finally:
        run.kill()
    errors = run.errors.decode(errors="replace").strip()
    return Outcome(failure, bytes(run.output), errors)
