"""A fake of a member's keys and history."""

from __future__ import annotations

from collections.abc import Sequence

from attrs import evolve

from twisted.internet.task import deferLater

from e2d.interfaces import EtcdError
from e2d.model import EtcdStatus, Revision
from e2d.model.changes import Change, Changes, TakeChanges
from e2d.rpc.messages import message_class
from tests.cluster.builders import cluster
from tests.etcd.key_index import Index


class Written(Index):
    """
    Has had these puts, each a key and its value's size, from revision 2 on.

    :ivar watched: the first revision of each watch.
    :ivar seconds: how long a watch takes to answer.
    :ivar error: what each watch after the first ``good_watches`` raises.
    """

    compacted = 0
    seconds = 0.0
    error: EtcdError | None = None
    good_watches = 0

    def __init__(self, puts: Sequence[tuple[bytes, int]]) -> None:
        sizes = dict(puts)
        super().__init__(sizes, lambda key: bytes(sizes[key]))
        self._puts = puts
        self.watched: list[int] = []

    async def status(self) -> EtcdStatus:
        """See `IEtcdClient.status`."""
        status = cluster().status
        assert status is not None
        size = sum(len(key) + size for key, size in self._puts)
        return evolve(
            status,
            revision=Revision(len(self._puts) + 1),
            db_size_bytes=size,
            db_size_in_use_bytes=size,
        )

    async def has_history(self, revision: int) -> bool:
        """See `IChangeSource.has_history`."""
        return revision >= self.compacted

    async def changes(self, first: int, last: int, take: TakeChanges) -> int:
        """See `IChangeSource.changes`."""
        self.watched.append(first)
        if self.error and len(self.watched) > self.good_watches:
            raise self.error
        if self.seconds:
            await deferLater(self.clock, self.seconds)
        for revision in range(first, last + 1):
            key, size = self._puts[revision - 2]
            row = message_class("WatchResponse")().events.add().kv
            row.key, row.value = key, bytes(size)
            change = Change(revision, False, row.SerializeToString())
            await take(Changes([change], []))
        return last
