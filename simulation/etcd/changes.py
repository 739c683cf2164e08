"""The changes of fake etcds, as the change log reads and replays them."""

from __future__ import annotations

import json

from attrs import define

from zope.interface import implementer

from e2d.archive.replay import Replay
from e2d.archive.segments import RequireMemory, Segment
from e2d.interfaces import IChangeSource, KeyValue
from e2d.model import LeaseID, Revision
from e2d.model.changes import Change, Changes, TakeChanges
from simulation.etcd.client import FakeEtcdClient
from simulation.etcd.store import Store, item_of, row_of

__all__ = ["FakeChangeSource", "StoreReplay"]

_MOST_REVISIONS = 20
"""Of one answer, so that a backlog takes several segments."""


def encode_row(item: KeyValue) -> bytes:
    """A change's row, in the fake's own form."""
    return json.dumps(row_of(item)).encode()


@implementer(IChangeSource)
@define(eq=False)
class FakeChangeSource(FakeEtcdClient):
    """Its rows are in the fake's own form."""

    async def revision(self) -> int:
        """See `IChangeSource.revision`."""
        await self._with_quorum()
        return self._node.replica.store.revision

    async def term(self) -> int:
        """See `IChangeSource.term`."""
        return (await self.status()).raft_term

    async def changes(self, first: int, last: int, take: TakeChanges) -> int:
        """See `IChangeSource.changes`."""
        await self._as_voter()
        events = self._node.replica.store.events(b"\0", b"\0", Revision(first))
        last = min(last, first + _MOST_REVISIONS)
        items = [each.item for each in events if each.item.mod_revision <= last]
        changes = [
            Change(each.mod_revision, not each.version, encode_row(each))
            for each in items
        ]
        if changes:
            await take(Changes(changes, [each.lease or 0 for each in items]))
        return last

    async def has_history(self, revision: int) -> bool:
        """See `IChangeSource.has_history`."""
        await self._as_voter()
        return revision >= self._node.replica.store.compacted

    async def granted_ttl(self, lease: LeaseID) -> int:
        """See `IChangeSource.granted_ttl`."""
        await self._with_quorum()
        return self._node.replica.store.leases.get(lease, 0)


class StoreReplay(Replay):
    """The real checks of segments, after which their changes go to a fake's keys."""

    def __init__(self, store: Store, target: int) -> None:
        super().__init__(None, store.revision, target)
        self._store = store

    def apply(
        self,
        segment: Segment,
        data_key: bytes | None,
        require_memory: RequireMemory = bool,
    ) -> None:
        """See `Replay.apply`."""
        before = self.revision
        super().apply(segment, data_key, require_memory)
        for records in segment.open(data_key):
            for each in records.changes:
                if before < each.revision <= self.revision:
                    self._store.append(item_of(json.loads(each.row)))
            for lease, ttl in records.leases.items():
                self._store.leases.setdefault(LeaseID(lease), ttl)
