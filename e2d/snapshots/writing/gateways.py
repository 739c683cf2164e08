"""
Finds out which values of ``snapshot.s3.endpoint`` lead to the cluster's store.

Note [One store, several endpoints]
-----------------------------------
Two endpoints with one URL lead to one store if a heartbeat that is written through the
one is read through the other. A copy of the bucket has such a heartbeat too, and gets
another when the copy is repeated. So a node must find a new one at each of several
reads in a row.

The node records that in etcd. So the writer learns of it, which reads only its own
heartbeats, and so does a node that starts while the other endpoint is down.

A node withdraws its endpoint if the heartbeat stands still there while another node is
writing it. A failed read proves nothing. Nor does a heartbeat that stands still while
it is this node's turn: the store may be refusing everybody's writes.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from attrs import define, field

from twisted.internet.defer import Deferred, succeed
from twisted.logger import Logger

from e2d.archive.manifest import ClusterHeartbeat, Route
from e2d.archive.names import ClusterFolder
from e2d.cluster.backups.inventory import Inventory
from e2d.cluster.etcd_keys import GATEWAYS, encode_gateways
from e2d.cluster.recovery.watching import HEARTBEAT_SECONDS
from e2d.interfaces import EtcdError, IEtcdClient, ISnapshotStore, StoreError
from e2d.snapshots.reading.backup_store import BackupStore
from e2d.snapshots.writing.heartbeats import POLL_SECONDS
from e2d.support.services import InterruptibleService

STILL_SECONDS = 60.0
"""Seconds without a heartbeat that no change of the writer explains."""

_MOVES = 2
"""How many reads in a row must find a new heartbeat from the same endpoint."""

_INTERVALS_PER_READ = 1.5


@define(eq=False, repr=False, kw_only=True)
class GatewayCheck(InterruptibleService):
    """
    Keeps this node's entry in `GATEWAYS` true. With one endpoint, it reads nothing.

    :param route: this node's way to ``store``.
    :param folder: returns the cluster's folder; None if it is not known.
    :param inventory: returns the cluster's inventory; None before its first snapshot.
    :param gateways: returns the present content of `GATEWAYS`.
    :param written_through: returns the `StoredCluster` field of that name. The
        inventory may still name the endpoint of an earlier writer.
    :param is_writer: returns whether it is this node's turn to write the heartbeat.
    """

    retry_seconds = HEARTBEAT_SECONDS
    _client: IEtcdClient
    _store: ISnapshotStore
    _route: Route
    _folder: Callable[[], ClusterFolder | None]
    _inventory: Callable[[], Inventory | None]
    _gateways: Callable[[], tuple[str, ...]]
    _written_through: Callable[[], str | None]
    _is_writer: Callable[[], bool]
    _log: Logger = field(factory=Logger)
    _last: ClusterHeartbeat | None = field(default=None, init=False)
    _moves: int = field(default=0, init=False)
    _still_seconds: float = field(default=0.0, init=False)

    def stopService(self) -> Deferred[None]:
        """Stop. A read in progress is cancelled, not awaited: the store may hang."""
        super().stopService()  # type: ignore[unused-awaitable]
        return succeed(None)

    async def _turn(self) -> float:
        folder = self._folder()
        if folder is None or self._is_only_endpoint() or self._is_writer():
            self._begin_again()
            return self._repeater.rest(POLL_SECONDS)
        try:
            heartbeat = await BackupStore(self._store).heartbeat(folder)
        except StoreError:  # other warnings are about this store
            self._begin_again()
            return HEARTBEAT_SECONDS
        interval = (heartbeat and heartbeat.interval) or HEARTBEAT_SECONDS
        pause = _INTERVALS_PER_READ * min(max(interval, 1.0), HEARTBEAT_SECONDS)
        with suppress(EtcdError):  # it is tried again after the next read
            await self._judge(heartbeat)
        self._still_seconds += pause
        return pause

    def _is_only_endpoint(self) -> bool:
        own, inventory = self._route.store_id, self._inventory()
        used = {inventory.store if inventory else own, self._written_through() or own}
        return used == {own} and own not in self._gateways()

    def _begin_again(self) -> None:
        self._last, self._moves, self._still_seconds = None, 0, 0.0

    async def _judge(self, heartbeat: ClusterHeartbeat | None) -> None:
        last, self._last = self._last, heartbeat
        if heartbeat is None or last is None or heartbeat.beat == last.beat:
            self._moves = 0
            if self._still_seconds >= STILL_SECONDS:
                await self._withdraw()
            return
        self._still_seconds = 0.0
        self._moves = self._moves + 1 if heartbeat.route == last.route else 0
        route = heartbeat.route
        if self._moves >= _MOVES and route and route.url_id == self._route.url_id:
            await self._join(route.store_id)

    async def _join(self, writer: str) -> None:
        pair, known = {self._route.store_id, writer}, self._gateways()
        if len(pair) == 1 or pair.issubset(known):
            return
        # A list with neither endpoint is about a former store.
        others = () if pair.isdisjoint(known) else known
        stores = [*(store for store in others if store not in pair), *sorted(pair)]
        await self._client.put(GATEWAYS, encode_gateways(stores), None)
        self._log.info(
            "This node's S3 endpoint leads to the same store as the writer's"
        )

    async def _withdraw(self) -> None:
        own, known = self._route.store_id, self._gateways()
        if own in known:
            others = [store for store in known if store != own]
            await self._client.put(GATEWAYS, encode_gateways(others), None)
            self._log.warn(
                "The cluster's heartbeat no longer arrives at this node's S3 endpoint,"
                " which now counts as another store: check snapshot.s3.endpoint"
            )
