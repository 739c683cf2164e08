"""
The discovery provider ``file``, which reads one gossip address from each line.

Note [An empty file is no answer]
    A file without addresses counts as a failure, and not as "there are no other nodes",
    which would let a node bootstrap a cluster of its own. A file is empty for a moment
    while it is written, and stays so if its writer fails. To say that there are no
    other nodes, list this node alone.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Sequence

from attrs import frozen

from zope.interface import implementer

from e2d.advice.failure import Failure
from e2d.config.endpoints import GOSSIP_PORT, read_peer
from e2d.config.problems import quoted
from e2d.discovery.context import ProviderContext
from e2d.formats.text_files import text_of
from e2d.interfaces import DiscoveryFailed, IDiscovery
from e2d.model import Address, Instance
from e2d.support.files import RunInPool, read_file

MAX_FILE_BYTES = 64 * 1024
"""The maximum size of the peers file: a thousand lines with names and comments."""

MAX_ADDRESSES = 1024
"""The maximum number of addresses in the peers file: more than any cluster needs."""


@implementer(IDiscovery)
@frozen
class PeersFile:
    """
    Discovers nodes from a file of gossip addresses, in which ``#`` begins a comment.

    :param path: the file, or a symbolic link to it. It is read at each lookup.
    :param run_in_pool: runs blocking calls in a thread.
    """

    _path: str
    _run_in_pool: RunInPool

    @property
    def label(self) -> str:
        """The name of this discovery source in messages, with the file's path."""
        return f"the file {self._path}"

    async def discover(self, watched: Collection[str] = ()) -> Sequence[Instance]:  # noqa: ARG002 - no ids
        """
        Read the addresses of the nodes from the peers file.

        :raises DiscoveryFailed: the file can't be read, has a line that is no address,
            or has no addresses; see Note [An empty file is no answer].
        """
        addresses = await self._run_in_pool(lambda: _read_peers(self._path))
        return [Instance(address) for address in addresses]


def peers_file(context: ProviderContext) -> PeersFile:
    """Create the discovery provider that reads addresses from ``discovery.file``."""
    return PeersFile(context.settings.file or "", context.run_in_pool)


def _read_peers(path: str) -> tuple[Address, ...]:
    try:
        content = read_file(os.path.realpath(path), MAX_FILE_BYTES)
    except OSError as error:
        failure = Failure.of(error, "read", path, "discovery.file")
        remedy = failure.remedy or "correct discovery.file"
        raise DiscoveryFailed(str(failure), remedy=remedy) from error
    except ValueError as error:
        raise DiscoveryFailed(
            f"{path}: {error}", remedy="correct discovery.file"
        ) from error
    if content is None:
        raise DiscoveryFailed(
            f"{path}: there is no such file",
            remedy="create it, or correct discovery.file",
        )
    return _parse_peers(path, content)


def _parse_peers(path: str, content: bytes) -> tuple[Address, ...]:
    addresses: dict[Address, None] = {}
    lines = text_of(content).split("\n")
    for number, line in enumerate(lines, start=1):
        written = line.partition("#")[0].strip()
        if written:
            addresses[_parse_line(f"{path}:{number}", written)] = None
    if not addresses:
        raise DiscoveryFailed(
            f"{path}: the file has no address and may have been truncated",
            remedy="list at least this node's address, one address per line",
        )
    if len(addresses) > MAX_ADDRESSES:
        raise DiscoveryFailed(
            f"{path}: the file has {len(addresses)} addresses, but the limit is"
            f" {MAX_ADDRESSES}",
            remedy="list only some of the nodes",
        )
    return tuple(addresses)


def _parse_line(where: str, written: str) -> Address:
    try:
        return read_peer(written, GOSSIP_PORT)
    except ValueError as error:
        raise DiscoveryFailed(
            f"{where}: {quoted(written)} {error}",
            remedy=f"write one address per line, such as 10.0.0.2:{GOSSIP_PORT}",
        ) from None
