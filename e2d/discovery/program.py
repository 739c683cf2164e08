"""
The provider ``exec``: a program prints an address, or an object of JSON, in each line.

As with a file, no line is no answer: a shell's pipeline succeeds even if its first
command fails. To say that there is nobody else, print this node alone.
"""

from __future__ import annotations

import json
import os
import shutil
import signal
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress

from attrs import define, field, frozen

from twisted.internet.defer import Deferred
from twisted.internet.error import ProcessExitedAlready, ProcessTerminated
from twisted.internet.protocol import ProcessProtocol
from twisted.python.failure import Failure
from zope.interface import implementer

from e2d.config.document import encoding_of
from e2d.config.endpoints import read_peer
from e2d.config.problems import quoted
from e2d.discovery.context import ProviderContext
from e2d.discovery.documents import read_instance
from e2d.interfaces import DiscoveryFailed, IDiscovery
from e2d.model import Instance

MAX_OUTPUT_BYTES = 1024 * 1024
"""A kilobyte for each of the most machines that are read."""

_ERROR_BYTES = 400


@define(eq=False)
class _Run(ProcessProtocol):
    """:ivar ended: fires with how the program has ended; empty if it succeeded."""

    ended: Deferred[str] = field(factory=Deferred)
    output: bytearray = field(factory=bytearray)
    errors: bytes = b""
    _received: int = 0
    _group: int | None = None

    def connectionMade(self) -> None:
        """It gets no input."""
        assert self.transport is not None
        self._group = self.transport.pid
        self.transport.closeStdin()

    def childDataReceived(self, childFD: int, data: bytes) -> None:
        """Keep the output, and the end of the errors."""
        self._received += len(data)
        if self._received > MAX_OUTPUT_BYTES:
            self.kill()
        elif childFD == 1:
            self.output += data
        else:
            self.errors = (self.errors + data)[-_ERROR_BYTES:]

    def processEnded(self, reason: Failure) -> None:
        """Say how."""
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


@implementer(IDiscovery)
@frozen
class PeersProgram:
    """Runs ``discovery.command`` for each lookup."""

    _context: ProviderContext

    @property
    def label(self) -> str:
        """See `IDiscovery.label`. Arguments may be secret, and in the same word."""
        name, space, _ = self._context.settings.command[0].partition(" ")
        return f"the program {name}{' ...' if space else ''}"

    async def discover(self, watched: Collection[str] = ()) -> Sequence[Instance]:
        """See `IDiscovery.discover`."""
        context, run = self._context, _Run()
        command = await context.run_in_pool(self._command)
        environment = {
            **context.environment,
            "WATCHED_INSTANCES": " ".join(sorted(watched)),
        }
        environment.pop("NOTIFY_SOCKET", None)
        with context.call(context.settings.command[0]) as call:
            try:
                context.reactor.spawnProcess(run, command[0], command, env=environment)
                failure = await run.ended
            except OSError as error:
                failure = str(error)
            finally:
                run.kill()
            call.outcome = failure or "exit code 0"
        if failure:
            said = run.errors.decode(errors="replace").strip()
            raise DiscoveryFailed(f"{failure}: {said}" if said else failure)
        found = await context.run_in_pool(
            lambda: list(_parse(bytes(run.output), context.port))
        )
        if not found:
            raise DiscoveryFailed(
                "the program printed nothing; it must print at least this node's"
                " address"
            )
        return found

    def _command(self) -> list[str]:
        """With setsid(1), the program leads a group that can be killed as a whole."""
        name, *arguments = self._context.settings.command
        path = shutil.which(name, path=self._context.environment.get("PATH"))
        if path is None:
            raise DiscoveryFailed(
                "the program does not exist or is not executable; correct"
                " discovery.command, which is a list of the program and its arguments"
            )
        return [*filter(None, [shutil.which("setsid")]), path, *arguments]


def _parse(output: bytes, port: int) -> Iterator[Instance]:
    lines = output.decode(encoding_of(output), "replace").split("\n")
    for number, line in enumerate(map(str.strip, lines), start=1):
        try:
            if line.startswith("{"):
                yield read_instance(json.loads(line), port)
            elif written := line.partition("#")[0].strip():
                yield Instance(read_peer(written, port))
        except (json.JSONDecodeError, RecursionError):
            raise DiscoveryFailed(
                f"output line {number} is not JSON; print each object on one line"
            ) from None
        except ValueError as error:
            raise DiscoveryFailed(
                f"output line {number}: {quoted(line)} {error}"
            ) from None
