"""
Records in etcd that many keys were deleted, for the status and the events of all nodes.

The change log only feeds a `KeyTally`. All requests to etcd are made apart from it, so
they never hold it up.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import datetime

from attrs import define, field

from twisted.logger import Logger

from e2d.archive.names import ClusterFolder
from e2d.cluster.etcd_keys import (
    DELETES,
    LINEAGE,
    PREFIX,
    RANGE_END,
    SHOWN_FOR,
    MassDelete,
    encode_mass_delete,
    read_keys,
)
from e2d.interfaces import Compare, EtcdError, IEtcdClient, Page, Put
from e2d.model import Revision
from e2d.model.changes import Change
from e2d.snapshots.reading.cluster_state import read_own_keys
from e2d.snapshots.writing.changes.tally import KeyTally, combined
from e2d.support.services import InterruptibleService

WRITE_SECONDS = 5.0
"""The least time between two writes of the record, while a delete goes on."""

RETRY_SECONDS = 30.0
"""Seconds to wait after etcd has failed. A count that timed out was costly."""

_IDLE_SECONDS = 3600.0


@define(eq=False, repr=False, kw_only=True)
class DeleteWatch(InterruptibleService):
    """
    Notices a mass delete in the changes that this node records, and writes `DELETES`.

    It writes what it has noticed even if another node has taken the log over: deleting
    all keys makes the agents elect their writer again.

    :param node: returns this node's name.
    :param on_written: called after each write of the record.
    """

    _client: IEtcdClient
    _node: Callable[[], str]
    _on_written: Callable[[], None]
    _log: Logger = field(factory=Logger)
    _tally: KeyTally | None = field(default=None, init=False)
    _next: tuple[ClusterFolder, int] | None = field(default=None, init=False)
    _due: KeyTally | None = field(default=None, init=False)
    _due_until: float = field(default=0.0, init=False)
    _is_idle: bool = field(default=True, init=False)

    def begin_segment(self, folder: ClusterFolder, after: int) -> None:
        """Begin a segment. The tally starts again unless it follows a complete one."""
        if self._next != (folder, after):
            self._tally = KeyTally(folder)
        self._next = None

    def add(self, changes: Sequence[Change]) -> None:
        """Add the next changes of the segment."""
        assert self._tally is not None
        self._tally.add(changes, self._clock.seconds())

    def end_segment(self, at: datetime) -> None:
        """End the segment, all of whose changes were made by this time."""
        tally, now = self._tally, self._clock.seconds()
        assert tally is not None
        if tally.end_segment(now, at):
            self._due, self._due_until = tally, now + SHOWN_FOR.total_seconds()
            if self._is_idle:
                self._repeater.wake()
        self._next = (tally.folder, tally.end[0])

    async def _turn(self) -> float:
        tally, self._due = self._due, None
        if tally is None or self._clock.seconds() >= self._due_until:
            self._is_idle = True
            return _IDLE_SECONDS
        self._is_idle = False
        try:
            if await self._record(tally):
                return WRITE_SECONDS
            wait = WRITE_SECONDS
        except EtcdError as error:
            self._log.debug("Cannot record a mass delete: {why}", why=str(error))
            wait = RETRY_SECONDS
        self._due = self._due or tally
        return wait

    async def _record(self, tally: KeyTally) -> bool:
        """Write the tally's notice, if it has one. Return False to be called again."""
        page = await read_own_keys(self._client)
        keys = read_keys((item.key, item.value) for item in page.items)
        folder = tally.folder
        if (keys.lineage, keys.generation) != (folder.lineage, folder.generation):
            return False  # the lineage may have been deleted too, and is put back
        if tally.offset is None:
            revision, balance = tally.end
            tally.offset = await self._count(Revision(revision)) - balance
        if (notice := tally.notice(self._node())) is None:
            return True
        return await self._write(combined(keys.mass_delete, notice), page)

    async def _count(self, revision: Revision) -> int:
        """Have etcd count the keys that are not e2d's own."""
        every = await self._client.page(b"\0", b"\0", 1, revision)
        own = await self._client.page(PREFIX, RANGE_END, 1, revision)
        return every.count - own.count

    async def _write(self, record: MassDelete, read: Page) -> bool:
        """Write the record, unless it or the lineage has changed since ``read``."""
        written = {item.key: item.mod_revision for item in read.items}
        same = [
            Compare.written_at(key, written.get(key, 0)) for key in (LINEAGE, DELETES)
        ]
        put = Put(DELETES, encode_mass_delete(record))
        result = await self._client.transact(same, [put], [])
        self._on_written()
        return result.succeeded
