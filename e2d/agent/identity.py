"""
Checks that an etcd is the cluster whose backups are in the snapshot store.

Note [A lease as a mark]

A cluster ID proves nothing: etcd derives it from its flags, so a wiped cluster has the
same, and a restored one may not. The lineage key is in each backup and in no new
cluster. But a client may delete it, with all other keys, and compact the history.

So the agent also grants a lease whose ID it derives from the lineage. That has no keys.
It outlasts any delete, and is lost with the data.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from hashlib import sha256

from attrs import define, evolve, field

from twisted.logger import Logger

from e2d.advice import Command
from e2d.cluster.etcd_keys import LINEAGE, ClusterKeys, encode_lineage, read_keys
from e2d.cluster.leases import MARK_SECONDS
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.interfaces import Compare, EtcdRefused, Page, Put
from e2d.model import LeaseID, StoredCluster
from e2d.snapshots.reading.cluster_state import read_own_keys


def mark_of(lineage: str) -> LeaseID:
    """
    Derive from a lineage the ID of the lease that marks its etcd.

    Like etcd's own lease IDs, it is positive and has 63 bits.
    """
    return LeaseID(int.from_bytes(sha256(lineage.encode()).digest()[:8]) >> 1)


async def own_lineage(client: EtcdClient, known: Collection[str]) -> str | None:
    """
    Find out which of the known lineages an etcd has.

    The result is None for any other cluster. Nothing is written.

    :raises EtcdError: etcd failed.
    """
    item = await client.get(LINEAGE)
    in_etcd = None if item is None else read_keys([(item.key, item.value)]).lineage
    if in_etcd in known:
        return in_etcd
    # A lineage with its mark was not copied here by a client: it has other agents.
    for lineage in filter(None, (in_etcd, *known)):
        if await client.granted_ttl(mark_of(lineage)) > 0:
            return None if lineage == in_etcd else lineage
    return None


@define(eq=False, repr=False)
class Identity:
    """
    Recognizes the backed-up cluster, and maintains the key and lease that identify it.

    :param nonce: returns random bytes, given their number.
    :ivar known: empty until a cluster is recognized. Then it maps its lineage to its
        generation.
    """

    _client: EtcdClient
    _nonce: Callable[[int], bytes]
    _log: Logger = field(factory=Logger)
    known: dict[str, int] = field(factory=dict, init=False)

    async def recognize(
        self, page: Page, stored: Sequence[StoredCluster]
    ) -> ClusterKeys | None:
        """
        Check that etcd is the cluster whose backups are in the store.

        :param page: e2d's own keys in etcd, read after the store was read.
        :param stored: the clusters in the store, the latest generation last.
        :return: those keys, with the lineage corrected if a client has changed it; None
            if etcd is another cluster.
        :raises EtcdError: etcd failed, or has no lineage yet and is too full to store
            one.
        """
        keys = read_keys((item.key, item.value) for item in page.items)
        # A store that was mounted late may have got another cluster's heartbeat.
        saved = {cluster.lineage for cluster in stored if cluster.has_snapshot}
        known = {
            cluster.lineage: cluster.generation
            for cluster in stored
            if cluster.lineage in saved or not saved
        }
        if not known or known.keys() & self.known.keys():
            known = self.known
        if not known and keys.lineage is None:
            await self._write(page, self._nonce(8).hex(), 1)
            return await self.recognize(await read_own_keys(self._client), stored)
        if known and keys.lineage not in known:
            if (lineage := await own_lineage(self._client, known)) is None:
                return None
            keys = evolve(keys, lineage=lineage, generation=known[lineage])
            with suppress(EtcdRefused):  # if etcd is full, the change log goes on
                await self._write(page, lineage, keys.generation)
                self._log.warn(
                    "A client has deleted or overwritten /.e2d/lineage, so it was put"
                    " back. If other keys were deleted too, see {history}",
                    history=Command("e2d keys history --prefix", ""),
                )
        assert keys.lineage is not None
        self.known = {keys.lineage: keys.generation}
        await self._mark(keys.lineage)
        return keys

    async def _write(self, page: Page, lineage: str, generation: int) -> None:
        """Write the lineage key, unless it has changed since ``page`` was read."""
        read_at = next(
            (item.mod_revision for item in page.items if item.key == LINEAGE), 0
        )
        same = Compare.written_at(LINEAGE, read_at)
        put = Put(LINEAGE, encode_lineage(lineage, generation))
        await self._client.transact([same], [put], [])

    async def _mark(self, lineage: str) -> None:
        client = self._client
        mark = mark_of(lineage)
        # The mark is also missing if etcd was wiped since the keys were read.
        if await client.granted_ttl(mark) <= 0 and await own_lineage(client, [lineage]):
            with suppress(EtcdRefused):  # etcd is full, or another agent was faster
                await client.grant_lease(MARK_SECONDS, mark)
