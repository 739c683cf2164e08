"""Keeps a watch that catches up from taking the memory that etcd needs."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from datetime import timedelta

from attrs import define, field

from e2d.archive.segments import Mark, Position
from e2d.cluster.maintenance.defrag import in_use
from e2d.interfaces import IEtcdClient
from e2d.snapshots.changes.recording import SEGMENT_BYTES

_REQUEST_BYTES = 3 * 512 * 1024
"""The default of etcd's ``--max-request-bytes``."""

_HANDOVER = timedelta(minutes=1)
"""A new writer takes a backlog of this age for small."""

_COPIES = 3
"""Etcd holds a backlog as events and as a message, and Go frees memory late."""


@define(eq=False)
class BacklogMemory:
    """
    Etcd does not tell the size of a backlog, so this goes by the database's growth.

    :param free_bytes: measures the machine's memory; None if it cannot.
    """

    _client: IEtcdClient
    _free_bytes: Callable[[], Awaitable[int | None]]
    _sizes: dict[int, int] = field(factory=dict, init=False)

    async def fits(self, start: Position, mark: Mark) -> bool:
        """Whether etcd can hold the changes from a position up to a mark."""
        size = in_use(await self._client.status())
        is_recent = mark.ended_at - start.mark.ended_at < _HANDOVER
        before = self._sizes.get(start.mark.revision, size if is_recent else 0)
        self._sizes = {start.mark.revision: before, mark.revision: size}
        backlog = min(size - before, (mark.revision - start.revision) * _REQUEST_BYTES)
        free = None if backlog < SEGMENT_BYTES else await self._free_bytes()
        return free is None or _COPIES * backlog < free
