"""Runs a program that the configuration names, without a shell and with limits."""

from __future__ import annotations

import os
import shutil
import signal
from collections.abc import Mapping, Sequence
from contextlib import suppress

from attrs import define, field, frozen

from twisted.internet.defer import Deferred
from twisted.internet.error import ProcessExitedAlready, ProcessTerminated
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.internet.protocol import ProcessProtocol
from twisted.python.failure import Failure

from e2d.interfaces import IDaemonReactor
from e2d.support.processes import FLUSH_SECONDS

MAX_OUTPUT_BYTES = 1024 * 1024
"""For discovery, a kilobyte for each of the most machines that are read."""

_ERROR_BYTES = 400

_BACKGROUND_SECONDS = 30.0
"""For how long the children of a hook can still print without getting SIGPIPE."""


@frozen
class Outcome:
    """
    How a program has ended.

    :param failure: such as ``exit code 1``; empty if it succeeded.
    :param errors: the end of its standard error.
    """

    failure: str
    output: bytes = b""
    errors: str = ""


@define(eq=False, repr=False)
class ClosesPipes(ProcessProtocol):
    """Gets ``processEnded`` also if a child of the process keeps its pipes open."""

    _clock: IReactorTime
    _closing: IDelayedCall | None = field(default=None, init=False)

    def processExited(self, reason: Failure) -> None:
        """Close the pipes soon."""
        self._closing = self._clock.callLater(FLUSH_SECONDS, self._flushed, reason)

    def processEnded(self, reason: Failure) -> None:  # noqa: ARG002 - Twisted's
        """The pipes are closed."""
        if self._closing is not None and self._closing.active():
            self._closing.cancel()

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
    :param whole_output: whether to wait for children that may still add to it.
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
        """Send its input."""
        assert self.transport is not None
        self._group = self.transport.pid
        self.transport.write(self._input)
        self.transport.closeStdin()

    def childDataReceived(self, childFD: int, data: bytes) -> None:
        """Keep the output, and both ends of the errors."""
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
        """Say how."""
        super().processEnded(reason)
        self._group, error = None, reason.value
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
        """End it and what it has started, unless it has ended."""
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
    The words for `run_program`; None if there is no such program. It may block.

    With setsid(1), the program leads a group that can be killed as a whole.
    """
    name, *arguments = command
    path = shutil.which(name, path=environment.get("PATH"))
    if path is None:
        return None
    return [*filter(None, [shutil.which("setsid")]), path, *arguments]


async def run_program(
    reactor: IDaemonReactor,
    command: Sequence[str],
    environment: Mapping[str, str],
    standard_input: bytes = b"",
    *,
    keep_output: bool = True,
) -> Outcome:
    """
    Run it until it exits. To cancel this kills it, and all that it has started.

    :param keep_output: whether to wait for all of it, since half a list of machines
        would be wrong. If not, the output is dropped, and may have any length.
    """
    run = ProgramRun(reactor, standard_input, keep_output, whole_output=keep_output)
    variables = {k: v for k, v in environment.items() if k != "NOTIFY_SOCKET"}
    try:
        reactor.spawnProcess(run, command[0], command, env=variables)
        failure = await run.ended
    except OSError as error:
        failure = str(error)
    finally:
        run.kill()
    errors = run.errors.decode(errors="replace").strip()
    return Outcome(failure, bytes(run.output), errors)
