"""How a node of `simulation.etcd.world` reaches the etcds of other nodes."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from attrs import define, field

from twisted.internet import defer
from twisted.internet.defer import CancelledError, Deferred
from zope.interface import implementer

from e2d.etcd.client.metrics import METRICS_TIMEOUT_SECONDS
from e2d.etcd.client.peers import usable_address
from e2d.interfaces import EtcdUnavailable, IEtcdClient, IEtcdPeers
from e2d.model import Address, MemberID
from simulation.etcd.client import FakeEtcdClient
from simulation.etcd.process import Machine, World

__all__ = ["WorldPeers"]


@implementer(IEtcdPeers)
@define(eq=False)
class WorldPeers:
    """`IEtcdPeers` for the node on one machine."""

    _world: World
    _origin: Machine
    _clients: dict[str, FakeEtcdClient] = field(factory=dict, init=False)
    _addresses: dict[tuple[str, ...], Address | None] = field(factory=dict, init=False)
    _readings: set[Deferred[Mapping[MemberID, int]]] = field(factory=set, init=False)
    _closed: bool = field(default=False, init=False)

    def client(self, client_urls: Sequence[str]) -> IEtcdClient | None:
        """`IEtcdPeers.client`."""
        return self._client(client_urls)

    async def received_bytes(
        self, client_urls: Sequence[str]
    ) -> Mapping[MemberID, int]:
        """`IEtcdPeers.received_bytes`."""
        client = self._client(client_urls)
        if client is None:
            raise EtcdUnavailable("nowhere", "none of its client URLs can be used")
        reading = Deferred.fromCoroutine(self._read(client))
        reading.addTimeout(METRICS_TIMEOUT_SECONDS, self._world.clock)  # type: ignore[unused-awaitable]
        self._readings.add(reading)
        try:
            return await reading
        except defer.TimeoutError:
            raise EtcdUnavailable(client.endpoint, "deadline exceeded") from None
        except CancelledError:
            if not self._closed:
                raise
            raise EtcdUnavailable(client.endpoint, "closed") from None
        finally:
            self._readings.discard(reading)

    async def close(self) -> None:
        """`IEtcdPeers.close`."""
        self._closed = True
        for reading in tuple(self._readings):
            reading.cancel()
        for client in self._clients.values():
            await client.close()
        self._clients.clear()

    async def _read(self, client: FakeEtcdClient) -> Mapping[MemberID, int]:
        process = await client.reach()
        assert process.consensus is not None
        assert process.node is not None
        if not (process.serving and process.answers):
            await Deferred()  # such a process never answers
        return process.consensus.received(process.node)

    def _client(self, client_urls: Sequence[str]) -> FakeEtcdClient | None:
        urls = tuple(client_urls)
        if urls not in self._addresses:
            self._addresses[urls] = usable_address(urls, secure=False)
        address = self._addresses[urls]
        if address is None or self._closed:
            return None
        url = f"http://{address}"
        if url not in self._clients:
            self._clients[url] = FakeEtcdClient(
                world=self._world, origin=self._origin, url=url
            )
        return self._clients[url]
