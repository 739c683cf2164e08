"""
Clients for the other members of the cluster: the implementation of `IEtcdPeers`.

Note [Client URLs of other members]: the member list has the client URLs with which each
member was started, and some of them can't be used from here. A member may advertise
``0.0.0.0``, or loopback, which would lead us to our own etcd. `usable_address` ignores
the first and prefers any other URL to the second.
"""

from __future__ import annotations

import re
from collections import OrderedDict
from collections.abc import Mapping, Sequence
from ipaddress import AddressValueError, IPv4Address, IPv6Address
from itertools import islice

from attrs import define, field, frozen

from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import Logger
from twisted.python.failure import Failure
from twisted.python.threadpool import ThreadPool
from zope.interface import implementer

from e2d.etcd.client.connection import Redirect, Timeouts, no_redirect
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.etcd.client.metrics import ReceivedBytes, read_metrics
from e2d.etcd.client.session import ClusterSessions, Login
from e2d.etcd.client.tls import ClientTLS
from e2d.interfaces import EtcdUnavailable, IDaemonReactor, IEtcdPeers
from e2d.model import Address, MemberID

MAX_CLIENTS = 32
"""
The maximum number of etcd clients that are kept open. It exceeds the number of a
cluster's members, including former ones.
"""

IDLE_SECONDS = 300.0
"""
Seconds after which an unused etcd client is closed: its member may have been removed.
"""

_MAX_URLS = 16
"""
The maximum number of a member's URLs that are examined. A member usually has one for
each network.
"""

_URL = re.compile(
    r"(https?)://(?:\[([0-9A-Fa-f:.]{2,45})\]|([A-Za-z0-9_.-]{1,253})):([0-9]{1,5})/?",
    re.ASCII,
)
_MAX_PORT = 65535


@frozen
class OwnEtcd:
    """
    How to reach this node's own etcd, whose metrics are read if it is the leader.

    Behind NAT, this node can't reach it at the advertised address.

    :param advertised: the address that other nodes use.
    :param address: the address that this node uses.
    :param tls: for ``address``; None for plain text.
    :param redirect: returns the address to use instead during a quarantine.
    """

    advertised: Address
    address: Address
    tls: ClientTLS | None = None
    redirect: Redirect = no_redirect


@implementer(IEtcdPeers)
@define(eq=False, repr=False)
class EtcdPeers:
    """
    Makes clients of other members, and keeps them for the next time.

    A URL is used only if its scheme is the one that this node uses with other members.
    So a password never goes over plain text in a cluster with certificates.

    :param pool: runs already; stop it after `close`. See `EtcdClient`.
    :param tls: None for plain text.
    :param login: for the clients. Metrics need none.
    :param timeouts: for the clients.
    :param sessions: the sessions with the members of the cluster; the clients add
        theirs.
    :param own: this node's own etcd, None to reach it like the others.
    :param any_scheme: take the address of any URL, as during a switch to TLS, when a
        port serves both. ``tls`` alone decides how it is called.
    """

    _reactor: IDaemonReactor
    _pool: ThreadPool
    _tls: ClientTLS | None = field(default=None, kw_only=True)
    _login: Login | None = field(default=None, kw_only=True)
    _timeouts: Timeouts = field(factory=Timeouts, kw_only=True)
    _sessions: ClusterSessions = field(factory=ClusterSessions, kw_only=True)
    _own: OwnEtcd | None = field(default=None, kw_only=True)
    _any_scheme: bool = field(default=False, kw_only=True)
    _clients: OrderedDict[Address, EtcdClient] = field(factory=OrderedDict, init=False)
    _last_used: dict[Address, float] = field(factory=dict, init=False)
    _closing: set[Deferred[None]] = field(factory=set, init=False)
    _metric_reads: set[Deferred[Mapping[MemberID, int]]] = field(
        factory=set, init=False
    )
    _closed: bool = field(default=False, init=False)
    _log: Logger = field(factory=Logger, init=False)

    def client(self, client_urls: Sequence[str]) -> EtcdClient | None:
        """
        The client of the member with these URLs; None if no URL is usable, or after
        `close`.
        """
        address = self._usable_address(client_urls)
        if address is None or self._closed:
            return None
        if address not in self._clients:
            self._clients[address] = self._connect(address)
        self._clients.move_to_end(address)
        now = self._last_used[address] = self._reactor.seconds()
        while self._must_close_oldest(now):
            unused, client = self._clients.popitem(last=False)
            del self._last_used[unused]
            self._start_closing(client)
        return self._clients[address]

    async def received_bytes(
        self, client_urls: Sequence[str]
    ) -> Mapping[MemberID, int]:
        """
        Read from a member's metrics how many bytes it has received from each peer.
        """
        address = self._usable_address(client_urls)
        if address is None:
            reason = "the member has no client URL that this node can use"
            raise EtcdUnavailable("an unknown address", reason)
        if self._closed:
            raise EtcdUnavailable(str(address), "closed")
        reading = Deferred.fromCoroutine(self._read_received_bytes(address))
        self._metric_reads.add(reading)
        try:
            return await reading
        except CancelledError:
            if not self._closed:
                raise
            raise EtcdUnavailable(str(address), "closed") from None
        finally:
            self._metric_reads.discard(reading)

    def log_in_as(self, login: Login | None) -> None:
        """Use another etcd login from the next call on; with None, do not log in."""
        self._login = login
        for client in self._clients.values():
            client.log_in_as(login)

    async def close(self) -> None:
        """Close the clients of all members. Pending calls raise `EtcdUnavailable`."""
        self._closed = True
        for reading in tuple(self._metric_reads):
            reading.cancel()
        while self._clients:
            _, client = self._clients.popitem()
            self._start_closing(client)
        while self._closing:
            await next(iter(self._closing))

    # -- clients ----------------------------------------------------------------

    def _usable_address(self, client_urls: Sequence[str]) -> Address | None:
        secure = self._tls is not None
        address = usable_address(client_urls, secure=secure)
        if address is None and self._any_scheme:
            return usable_address(client_urls, secure=not secure)
        return address

    def _connect(self, address: Address) -> EtcdClient:
        own = self._own
        return EtcdClient(
            self._reactor,
            self._pool,
            address,
            tls=self._tls,
            login=self._login,
            timeouts=self._timeouts,
            sessions=self._sessions,
            redirect=own.redirect if own and address == own.advertised else no_redirect,
        )

    def _must_close_oldest(self, now: float) -> bool:
        """
        Whether to close the least recently used etcd client, because it is idle or too
        many are open.
        """
        idle = now - self._last_used[next(iter(self._clients))]
        return len(self._clients) > MAX_CLIENTS or idle >= IDLE_SECONDS

    def _start_closing(self, client: EtcdClient) -> None:
        closing = Deferred.fromCoroutine(self._close_client(client))
        self._closing.add(closing)
        closing.addBoth(self._on_closed, closing)  # type: ignore[unused-awaitable]

    async def _close_client(self, client: EtcdClient) -> None:
        try:
            await client.close()
        except EtcdUnavailable as error:
            self._log.warn(
                "Could not close a connection to etcd: {reason}", reason=str(error)
            )

    def _on_closed(self, result: object, closing: Deferred[None]) -> None:
        self._closing.discard(closing)
        if isinstance(result, Failure):
            self._log.failure("Could not close a connection to etcd", failure=result)

    # -- metrics ----------------------------------------------------------------

    async def _read_received_bytes(self, address: Address) -> Mapping[MemberID, int]:
        own = self._own
        tls = self._tls
        if own is not None and address == own.advertised:
            address = own.redirect() or own.address
            tls = own.tls
        received = ReceivedBytes()
        await read_metrics(self._reactor, self._pool, address, tls, received)
        return received.counts


def usable_address(client_urls: Sequence[str], *, secure: bool) -> Address | None:
    """
    Choose the address at which to reach a member.

    See Note [Client URLs of other members].

    :param client_urls: from the member list; they can have any content.
    :param secure: this node uses TLS with etcd, so every member does.
    :return: the first usable address, loopback last; None if there is none.
    """
    scheme = "https" if secure else "http"
    parsed = [_address(url, scheme) for url in islice(client_urls, _MAX_URLS)]
    usable = [address for address in parsed if address is not None]
    return min(usable, key=_is_loopback, default=None)


def _address(url: str, scheme: str) -> Address | None:
    parts = _URL.fullmatch(url)
    if parts is None or parts[1] != scheme:
        return None
    port = int(parts[4])
    host = _ipv6(parts[2]) if parts[2] is not None else _ipv4_or_name(parts[3])
    if host is None or not 0 < port <= _MAX_PORT:
        return None
    return Address(host, port)


def _ipv6(text: str) -> str | None:
    try:
        address = IPv6Address(text)
    except AddressValueError:
        return None
    if address.ipv4_mapped is not None:
        return _unicast_address(address.ipv4_mapped)
    return _unicast_address(address)


def _ipv4_or_name(text: str) -> str | None:
    labels = text.removesuffix(".").split(".")
    if not all(0 < len(label) < 64 for label in labels):  # noqa: PLR2004 - DNS's own
        return None
    if not labels[-1].isdigit():
        return text
    try:  # resolvers read "1" and "127.1" as addresses, too
        return _unicast_address(IPv4Address(text))
    except AddressValueError:
        return None


def _unicast_address(address: IPv4Address | IPv6Address) -> str | None:
    """An IP address as text; None if it is unspecified or multicast."""
    if address.is_unspecified or address.is_multicast:
        return None
    return str(address)


def _is_loopback(address: Address) -> bool:
    host = address.host
    return host == "::1" or host.startswith("127.") or host.lower() == "localhost"
