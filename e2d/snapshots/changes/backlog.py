"""Keeps a watch that catches up from taking the memory that etcd needs."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from twisted.python.components import proxyForInterface

from e2d.cluster.etcd_keys import SNAPSHOT, read_keys
from e2d.cluster.maintenance.defrag import in_use
from e2d.cluster.wording import mebibytes
from e2d.interfaces import EtcdRefused, IChangeSource, IEtcdClient
from e2d.model.changes import TakeChanges
from e2d.snapshots.changes.recording import SEGMENT_BYTES

_REQUEST_BYTES = 3 * 512 * 1024
"""The default of etcd's ``--max-request-bytes``."""

_COPIES = 3
"""Etcd holds a backlog as events and as a message, and Go frees memory late."""


class BacklogLimit(proxyForInterface(IChangeSource)):  # type: ignore[misc]
    """
    Etcd does not tell the size of a backlog, so this goes by the database's growth.

    :param client: also provides `IChangeSource`.
    :param free_bytes: measures the machine's memory; None if it cannot.
    """

    def __init__(
        self, client: IEtcdClient, free_bytes: Callable[[], Awaitable[int | None]]
    ) -> None:
        super().__init__(client)
        self._client, self._free_bytes = client, free_bytes
        self._last = self._size_at_last = self._size_at_first = 0

    async def changes(self, first: int, last: int, take: TakeChanges) -> int:
        """:raises EtcdRefused: with ``RESOURCE_EXHAUSTED`` if they may not fit."""
        status = await self._client.status()
        size = in_use(status)
        if first > self._last:  # another node has read the revisions before
            self._size_at_first = await self._size_at_snapshot() or size
        elif first == self._last:
            self._size_at_first = self._size_at_last
        self._last, self._size_at_last = last, size
        most = (status.revision - first) * _REQUEST_BYTES  # etcd reads up to its end
        backlog = min(size - self._size_at_first, most)
        free = None if backlog < SEGMENT_BYTES else await self._free_bytes()
        if free is not None and free < _COPIES * backlog:
            raise EtcdRefused(
                "RESOURCE_EXHAUSTED",
                f"etcd might need {mebibytes(_COPIES * backlog)} of memory to send the"
                f" missing changes, and only {mebibytes(free)} are free",
            )
        return int(await self.original.changes(first, last, take))

    async def _size_at_snapshot(self) -> int:
        found = await self._client.get(SNAPSHOT)
        last = read_keys([(SNAPSHOT, found.value)] if found else []).snapshot
        return 0 if last is None else last.in_use_bytes
