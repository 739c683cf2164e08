"""
Finds the error behind a symptom that etcd only logs, or that no call of e2d meets.

Etcd does not tell why it cannot reach a member. So e2d connects to that member's ports
itself. It does so only during a symptom, because etcd logs each such connection.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Awaitable, Callable, Sequence

from attrs import define, evolve, field

from twisted.internet.defer import CancelledError, Deferred, FirstError, gatherResults
from twisted.internet.error import (
    ConnectError,
    ConnectingCancelledError,
    DNSLookupError,
)
from twisted.internet.interfaces import ITransport
from twisted.internet.protocol import Factory, Protocol

from e2d.advice.failure import Cause, Failure
from e2d.cluster.diagnosis.causes import Target, targets
from e2d.cluster.observation import Failures
from e2d.cluster.situation import Situation
from e2d.config.endpoints import is_ip
from e2d.etcd.client.peers import usable_address
from e2d.interfaces import (
    EtcdError,
    EtcdUnavailable,
    IDaemonReactor,
    IEtcdClient,
    IEtcdPeers,
    ILoop,
)
from e2d.model import Address, MemberID, Serving, Starting
from e2d.support.services import InterruptibleService

CHECK_SECONDS = 5.0
"""The seconds between two checks."""

CONNECT_SECONDS = 4.0
"""The limit for a connection. Linux gives up on a neighbour after three seconds."""

_OWN_ADDRESS = "`advertise`, peerAddr or gossipAddr"


class _HangUp(Protocol):
    def makeConnection(self, transport: ITransport) -> None:
        transport.loseConnection()


async def connect(reactor: IDaemonReactor, address: Address) -> None:
    """Open a TCP connection, and close it."""
    from e2d.support.connections import host_endpoint  # noqa: PLC0415 - slow

    factory = Factory.forProtocol(_HangUp)
    factory.noisy = False
    endpoint = host_endpoint(reactor, address.host, address.port, CONNECT_SECONDS)
    await endpoint.connect(factory)


def bind(host: str) -> None:
    """Raise ``OSError`` if a socket cannot be bound to this IP address."""
    with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as probe:
        probe.bind((host, 0))


@define(eq=False, repr=False, kw_only=True)
class Reachability(InterruptibleService):
    """
    Checks this node's addresses, its etcd's process, and the ports of troubled members.

    :param hosts: the hosts that this node advertises to other nodes.
    :param is_stopped: whether a signal has stopped the process with this ID.
    :ivar failures: the result of the last check.
    """

    _loop: ILoop
    _client: IEtcdClient
    _peers: IEtcdPeers
    _hosts: Sequence[str]
    _connect: Callable[[Address], Awaitable[None]]
    _is_stopped: Callable[[int], Awaitable[bool]]
    _bind: Callable[[str], None] = bind
    _had: set[str] = field(factory=set, init=False)
    failures: Failures = field(factory=Failures, init=False)

    async def _turn(self) -> float:
        address = self._lost_address()  # at once, to learn which ones the host has
        if (situation := self._loop.last_situation()) is None:
            return CHECK_SECONDS
        found = Failures(
            address=address,
            stopped=await self._stopped(situation),
            members=await self._check_all(targets(situation)),
        )
        if found != self.failures:
            self.failures = found
            self._loop.wake()
        return CHECK_SECONDS

    def _lost_address(self) -> Failure | None:
        """An address that the host had. One that it never had may be that of a NAT."""
        for host in self._hosts:
            try:
                if is_ip(host):
                    self._bind(host)
                    self._had.add(host)
            except OSError as error:
                if error.errno == errno.EADDRNOTAVAIL and host in self._had:
                    failure = Failure.of(
                        error, "use this node's address", host, _OWN_ADDRESS
                    )
                    return failure.following(
                        self.failures.address, self._clock.seconds()
                    )
        return None

    async def _stopped(self, situation: Situation) -> int | None:
        child = situation.observation.child
        if situation.observation.status or not isinstance(child, Starting | Serving):
            return None
        return child.pid if await self._is_stopped(child.pid) else None

    async def _check_all(
        self, checked: Sequence[Target]
    ) -> dict[MemberID, Failure | None]:
        checks = {
            one.member_id: Deferred.fromCoroutine(self._check(one)) for one in checked
        }
        try:
            results = await gatherResults(list(checks.values()), consumeErrors=True)
        except FirstError as error:
            error.subFailure.raiseException()  # such as the cancellation at a stop
        return dict(zip(checks, results, strict=True))

    async def _check(self, target: Target) -> Failure | None:
        failure = None
        for url in (*target.peer_urls, *target.client_urls):
            failure = failure or await self._try_to_connect(target.name, url)
        if failure is None and target.is_silent:
            failure = await self._try_to_query(target)
        last = self.failures.members.get(target.member_id)
        return failure and failure.following(last, self._clock.seconds())

    async def _try_to_connect(self, name: str, url: str) -> Failure | None:
        if (address := usable_address([url], secure=url.startswith("https:"))) is None:
            return None
        try:
            # The resolver has its own limit. One of ours would leave its thread behind.
            await self._connect(address)
        except ConnectingCancelledError as error:
            raise CancelledError from error
        except (ConnectError, DNSLookupError, OSError, ValueError) as error:
            setting = f"`advertise`, peerAddr or clientAddr of {name}"
            return Failure.of_connection(
                error, "connect to", f"{name} at {address}", setting
            )
        return None

    async def _try_to_query(self, target: Target) -> Failure | None:
        client = (
            self._client if target.is_local else self._peers.client(target.client_urls)
        )
        try:
            if client is not None:
                await client.status()
        except EtcdUnavailable as error:
            where = f"{target.name} at {error.endpoint}"
            failure = Failure.of(error.reason, "query", where, "caCert")
            # Its ports are open, so the remedies for the network do not apply.
            is_tls = failure.cause in {Cause.EXPIRED, Cause.NOT_TRUSTED}
            return failure if is_tls else evolve(failure, cause=None)
        except EtcdError:
            pass  # a refusal is an answer
        return None
