"""
The discovery provider ``exec``: a program prints one address or JSON object per line.

As with a file, empty output counts as a failure: a shell's pipeline succeeds even if
its first command fails. To say that there is nobody else, print this node alone.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Sequence

from attrs import frozen

from zope.interface import implementer

from e2d.config.endpoints import read_peer
from e2d.config.problems import quoted
from e2d.discovery.context import ProviderContext
from e2d.discovery.documents import read_instance
from e2d.formats.text_files import text_of
from e2d.interfaces import DiscoveryFailed, IDiscovery
from e2d.model import Instance
from e2d.support.programs import find_program, run_program, why_not_found


@implementer(IDiscovery)
@frozen
class PeersProgram:
    """Discovers nodes by running ``discovery.command`` for each lookup."""

    _context: ProviderContext

    @property
    def label(self) -> str:
        """
        The name of this discovery source in messages: "the program" and the program's
        name.

        Arguments may be secret, so they are left out, as is anything after a space in
        the name.
        """
        name, space, _ = self._context.settings.command[0].partition(" ")
        return f"the program {name}{' ...' if space else ''}"

    async def discover(self, watched: Collection[str] = ()) -> Sequence[Instance]:
        """Run the discovery program and parse its output; see `IDiscovery.discover`."""
        context = self._context
        command = await context.run_in_pool(
            lambda: find_program(context.settings.command, context.environment)
        )
        if command is None:
            name = context.settings.command[0]
            raise DiscoveryFailed(
                await context.run_in_pool(
                    lambda: why_not_found(name, context.environment)
                ),
                remedy="correct discovery.command, which is a list of the program and"
                " its arguments",
            )
        environment = {
            **context.environment,
            "WATCHED_INSTANCES": " ".join(sorted(watched)),
        }
        with context.call(context.settings.command[0].partition(" ")[0]) as call:
            result = await run_program(context.reactor, command, environment)
            call.outcome = result.failure or "exit code 0"
        if result.failure:
            raise DiscoveryFailed(
                result.failure,
                remedy="run discovery.command by hand as e2d's user, and fix its error",
                output=result.errors,
            )
        instances = await context.run_in_pool(
            lambda: list(_parse(result.output, context.port))
        )
        if not instances:
            raise DiscoveryFailed(
                "the program printed nothing",
                remedy="it must print at least this node's address",
            )
        return instances


def _parse(output: bytes, port: int) -> Iterator[Instance]:
    lines = text_of(output).split("\n")
    for number, line in enumerate(map(str.strip, lines), start=1):
        try:
            if line.startswith("{"):
                yield read_instance(json.loads(line), port)
            elif written := line.partition("#")[0].strip():
                yield Instance(read_peer(written, port))
        except (json.JSONDecodeError, RecursionError):
            raise DiscoveryFailed(
                f"output line {number} is not JSON",
                remedy="print each object on one line",
            ) from None
        except ValueError as error:
            raise DiscoveryFailed(
                f"output line {number} {error}", output=quoted(line)
            ) from None
