"""
The calls of a simulated daemon to etcd: they take time, and may take effect too late.

See Note [The clock of a process] in `simulation.cluster.daemon`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from random import Random
from typing import Any, NoReturn, Protocol

from attrs import define, field

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock, deferLater

from e2d.interfaces import (
    EtcdError,
    EtcdUnavailable,
    IEtcdClient,
)
from e2d.model import MemberID
from simulation.etcd.peers import WorldPeers
from simulation.etcd.world import EtcdWorld

DEADLINE_SECONDS = 2.0
LATEST_SECONDS = 5.0
"""A late request takes effect up to this long after its caller timed out."""

_MAY_BE_LATE = frozenset(
    {
        "add_learner",
        "add_voter",
        "compact",
        "delete",
        "disarm",
        "grant_lease",
        "promote",
        "put",
        "raise_alarm",
        "remove",
        "revoke_lease",
        "transact",
        "update_peer_urls",
    }
)
"""All calls that change something."""


class Network[Daemon](Protocol):
    """Delays the calls of daemons, and shows them to the invariants."""

    world: EtcdWorld
    random: Random
    latency: float

    def is_late(self) -> bool:
        """Draw whether a request takes effect late."""

    def sends(self, daemon: Daemon, call: str, arguments: Sequence[object]) -> None:
        """Note that a daemon sends a request to etcd."""

    def sent(self, daemon: Daemon, call: str) -> None:
        """Note that a request has ended, whether its answer arrives or not."""


class Caller(Protocol):
    """The process of a daemon, as its own parts see it."""

    clock: Clock
    dead: bool
    paused_at: float | None

    @property
    def simulation(self) -> Network[Any]:
        """Where it runs."""

    def wall_clock(self) -> datetime:
        """Its time of day."""

    def client(self, client: IEtcdClient) -> IEtcdClient:
        """A client that works only while this daemon runs."""

    async def running(self) -> None:
        """Return when this daemon runs: never, if it is dead."""


class DaemonClient:
    """A client whose calls pass through `_through`."""

    def __init__(self, daemon: Caller, client: IEtcdClient) -> None:
        self._daemon = daemon
        self._client = client

    def __getattr__(self, name: str) -> Callable[..., Awaitable[Any]]:
        """Wrap each method of the client."""
        method = getattr(self._client, name)

        async def call(*arguments: object, **named: object) -> Any:
            return await _through(
                self._daemon, name, lambda: method(*arguments, **named), *arguments
            )

        setattr(self, name, call)
        return call


@define(eq=False)
class DaemonPeers:
    """The other members, whose clients pass through `_through` too."""

    _daemon: Caller
    _peers: WorldPeers
    _clients: dict[IEtcdClient, IEtcdClient] = field(factory=dict, init=False)

    def client(self, client_urls: Sequence[str]) -> IEtcdClient | None:
        """See `IEtcdPeers.client`."""
        client = self._peers.client(client_urls)
        if client is None:
            return None
        if client not in self._clients:
            self._clients[client] = self._daemon.client(client)
        return self._clients[client]

    async def received_bytes(
        self, client_urls: Sequence[str]
    ) -> Mapping[MemberID, int]:
        """See `IEtcdPeers.received_bytes`."""
        return await _through(
            self._daemon, "received", lambda: self._peers.received_bytes(client_urls)
        )


async def _through[T](
    daemon: Caller,
    name: str,
    call: Callable[[], Awaitable[T]],
    *arguments: object,
) -> T:
    """
    Make a call to etcd. Its answer arrives only while the daemon runs.

    :param name: of the method.
    :param arguments: of the call.
    """
    if daemon.dead:
        raise EtcdUnavailable("nobody", "its e2d is gone")
    simulation = daemon.simulation
    simulation.sends(daemon, name, arguments)
    if name in _MAY_BE_LATE and simulation.is_late():
        simulation.sent(daemon, name)
        await _land_late(daemon, call)
    if simulation.latency:
        await _travel(daemon)
    answer: T | EtcdError
    try:
        answer = await call()
    except EtcdError as error:
        answer = error
    finally:
        simulation.sent(daemon, name)
    if simulation.latency:
        await _travel(daemon)
    if daemon.dead or daemon.paused_at is not None:
        await daemon.running()
    if isinstance(answer, EtcdError):
        raise answer
    return answer


async def _land_late(daemon: Caller, call: Callable[[], Awaitable[object]]) -> NoReturn:
    """The caller times out, and the request takes effect afterwards."""
    clock = daemon.simulation.world.clock
    late = daemon.simulation.random.uniform(0.0, LATEST_SECONDS)

    async def land() -> None:
        with suppress(EtcdError):
            await call()

    clock.callLater(DEADLINE_SECONDS + late, lambda: Deferred.fromCoroutine(land()))
    await deferLater(clock, DEADLINE_SECONDS)
    await daemon.running()
    raise EtcdUnavailable("etcd", "deadline exceeded")


async def _travel(daemon: Caller) -> None:
    simulation = daemon.simulation
    seconds = simulation.random.uniform(0.0, simulation.latency)
    await deferLater(simulation.world.clock, seconds)
