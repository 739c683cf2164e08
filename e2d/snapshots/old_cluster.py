"""
Tells whether the cluster of a snapshot still serves, before another is made of it.

While a cluster has quorum, it writes a heartbeat to the store at each snapshot
interval. A heartbeat that changes while we watch shows that the cluster serves. No
clocks are compared.
"""

from __future__ import annotations

from collections.abc import Container, Mapping

from attrs import frozen

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from e2d.archive.manifest import HEARTBEAT_NAME, ClusterHeartbeat, decode_heartbeat
from e2d.archive.names import ClusterFolder
from e2d.interfaces import ISnapshotStore, ObjectMissing, StoreError
from e2d.snapshots.fetching import read_document

__all__ = ["OldCluster", "watch_seconds"]

WATCHED_INTERVALS = 3
"""One heartbeat may fail, and one may be late."""

MAX_WATCH_SECONDS = 300.0
"""Nobody waits longer for a cluster that is lost, however rare snapshots are."""


def watch_seconds(snapshot_interval: float) -> float:
    """How long the heartbeats have to stand still."""
    return min(WATCHED_INTERVALS * snapshot_interval, MAX_WATCH_SECONDS)


@frozen
class OldCluster:
    """
    A cluster with snapshots, and the clusters that descend from the same one.

    :param heartbeats: as they were when we began to watch.
    :param since: when that was.
    """

    _store: ISnapshotStore
    _clock: IReactorTime
    _lineage: str
    _heartbeats: Mapping[ClusterFolder, bytes]
    _since: float

    @classmethod
    async def watch(
        cls, store: ISnapshotStore, clock: IReactorTime, lineage: str
    ) -> OldCluster:
        """
        Begin to watch.

        :raises StoreError: the heartbeats could not be read.
        """
        since = clock.seconds()
        return cls(store, clock, lineage, await _read(store, lineage), since)

    def last_heartbeat(self) -> ClusterHeartbeat | None:
        """
        Decode the heartbeat of the newest cluster; None if there is none.

        :raises ArchiveError: it can't be understood.
        """
        if not self._heartbeats:
            return None
        newest = max(self._heartbeats)
        return decode_heartbeat(self._heartbeats[newest], newest, ())

    def may_serve(self, unused: Container[str]) -> bool:
        """
        Whether a majority of the voters may still be there.

        :param unused: peer URLs at which no etcd runs.
        :raises ArchiveError: see `last_heartbeat`.
        """
        heartbeat = self.last_heartbeat()
        if heartbeat is None:
            return False
        voters = heartbeat.members
        left = [
            each for each in voters if not any(url in unused for url in each.peer_urls)
        ]
        return len(left) > len(voters) // 2

    async def confirm_lost(self, seconds: float) -> None:
        """
        Make sure that no heartbeat changes until so long after we began to watch.

        :raises StoreError: one did, or they could not be read.
        """
        left = self._since + seconds - self._clock.seconds()
        if left > 0:
            await deferLater(self._clock, left)
        if await _read(self._store, self._lineage) != self._heartbeats:
            raise StoreError(
                "the cluster of this snapshot still has quorum, as its heartbeat in the"
                " store shows; nothing was restored. Stop its members first"
            )


async def _read(store: ISnapshotStore, lineage: str) -> dict[ClusterFolder, bytes]:
    found = {}
    for each in await store.objects():
        place, _, name = each.name.rpartition("/")
        folder = ClusterFolder.parse(place) if name == HEARTBEAT_NAME else None
        if folder is None or folder.lineage != lineage:
            continue
        try:
            found[folder] = await read_document(store, each.name)
        except ObjectMissing:
            continue
    return found
