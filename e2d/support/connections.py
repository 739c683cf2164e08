"""
Client connections with what Twisted's lack: a limit on the bytes received, host names
with an underscore, and texts for their errors.
"""

from __future__ import annotations

import re
from contextlib import suppress
from typing import cast

from attrs import define, field, frozen

from twisted.internet.address import IPv4Address, IPv6Address
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.endpoints import HostnameEndpoint
from twisted.internet.error import (
    ConnectError,
    ConnectingCancelledError,
    ConnectionClosed,
    DNSLookupError,
)
from twisted.internet.interfaces import (
    IAddress,
    IHostResolution,
    IOpenSSLClientConnectionCreator,
    IProtocol,
    IProtocolFactory,
    IResolutionReceiver,
    IStreamClientEndpoint,
    ITCPTransport,
)
from twisted.protocols.policies import ProtocolWrapper, WrappingFactory
from twisted.web import client
from twisted.web.http import PotentialDataLoss
from zope.interface import implementer

from e2d.interfaces import IDaemonReactor

REQUEST_ERRORS = (
    ConnectError,
    ConnectingCancelledError,
    ConnectionClosed,
    DNSLookupError,
    PotentialDataLoss,
    client.RequestGenerationFailed,
    client.RequestNotSent,  # type: ignore[attr-defined]  # not in its __all__
    client.RequestTransmissionFailed,
    client.ResponseFailed,
    ValueError,
)
"""
The errors with which an HTTP request can fail. ValueError is raised for an invalid host
name.
"""


def is_outside_idna(host: str) -> bool:
    """
    Whether Twisted may refuse a name that resolvers accept, such as ``shop_etcd``.

    IDNA allows no underscore, and restricts hyphens: RFC 5891, section 4.2.
    """
    return host.isascii() and bool(re.search(r"_|--|-\.|\.-", host))


def host_endpoint(
    reactor: IDaemonReactor, host: str, port: int, seconds: float = 30.0
) -> IStreamClientEndpoint:
    """
    Make a TCP endpoint for an IP address or any host name.

    :param seconds: the time limit for each of the host's addresses.
    """
    kind = _ResolvingEndpoint if is_outside_idna(host) else HostnameEndpoint
    return kind(reactor, host, port, seconds)


@implementer(IStreamClientEndpoint)
@frozen(eq=False, repr=False)
class _ResolvingEndpoint:
    """Resolves a name that ``HostnameEndpoint`` refuses, and tries each address."""

    _reactor: IDaemonReactor
    _host: str
    _port: int
    _seconds: float

    def connect(self, protocolFactory: IProtocolFactory) -> Deferred[IProtocol]:
        """Connect to the first address that accepts, or fail as the last one does."""
        return Deferred.fromCoroutine(self._connect(protocolFactory))

    async def _connect(self, factory: IProtocolFactory) -> IProtocol:
        self._host.encode("idna")  # the resolver never answers for an empty label
        lookup = _Lookup()
        self._reactor.nameResolver.resolveHostName(lookup, self._host)
        await lookup.done
        if not lookup.hosts:
            raise DNSLookupError(f"no results for hostname lookup: {self._host}")
        *first, last = (
            HostnameEndpoint(self._reactor, host, self._port, self._seconds)
            for host in lookup.hosts
        )
        for endpoint in first:
            with suppress(ConnectError):
                return await endpoint.connect(factory)
        return await last.connect(factory)


@implementer(IResolutionReceiver)
@define(eq=False, repr=False)
class _Lookup:
    """Collects the IP addresses of a name."""

    hosts: list[str] = field(factory=list)
    done: Deferred[None] = field(factory=Deferred)

    def resolutionBegan(self, resolutionInProgress: IHostResolution) -> None:
        """Do nothing, as a lookup cannot be cancelled."""

    def addressResolved(self, address: IAddress) -> None:
        """Collect an address."""
        if isinstance(address, IPv4Address | IPv6Address):
            self.hosts.append(address.host)

    def resolutionComplete(self) -> None:
        """Fire ``done``."""
        self.done.callback(None)


class LimitedConnection(ProtocolWrapper):
    """A connection that is aborted after ``limit`` bytes."""

    received = 0
    limit = 0

    @property
    def is_over_limit(self) -> bool:
        """Whether this connection has received more than ``limit`` bytes."""
        return self.received > self.limit

    def dataReceived(self, data: bytes) -> None:
        """
        Pass received data to the wrapped protocol, or abort the connection once its
        byte limit is exceeded.
        """
        self.received += len(data)
        if self.is_over_limit:
            self.abort()
        else:
            super().dataReceived(data)

    def abort(self) -> None:
        """Close the connection without waiting for the other side. Idempotent."""
        # Twisted's TLS raises AttributeError if the connection has ended.
        if self.transport is not None and self.wrappedProtocol is not None:
            cast("ITCPTransport", self.transport).abortConnection()


class _Factory(WrappingFactory):
    protocol = LimitedConnection

    def doStart(self) -> None:
        """Do nothing, so that nothing is logged for each connection."""

    def doStop(self) -> None:
        """Do nothing, so that nothing is logged when a connection ends."""


async def connect_limited(
    endpoint: IStreamClientEndpoint, factory: IProtocolFactory, limit: int
) -> LimitedConnection:
    """
    Open a connection that is aborted once it has received more than ``limit`` bytes.

    The factory's own protocol is ``wrappedProtocol`` of the result.
    """
    connection = cast("LimitedConnection", await endpoint.connect(_Factory(factory)))
    connection.limit = limit
    return connection


@implementer(IStreamClientEndpoint)
@frozen(eq=False, repr=False)
class TLSEndpoint:
    """
    Adds TLS to a client endpoint.

    Twisted's ``wrapClientTLS`` refuses that in a daemon that started without OpenSSL.
    """

    _options: IOpenSSLClientConnectionCreator
    _endpoint: IStreamClientEndpoint

    def connect(self, protocolFactory: IProtocolFactory) -> Deferred[IProtocol]:
        """Connect, and begin the handshake. Fires with the factory's own protocol."""
        from twisted.protocols.tls import TLSMemoryBIOFactory  # noqa: PLC0415 - OpenSSL

        factory = TLSMemoryBIOFactory(
            self._options, isClient=True, wrappedFactory=protocolFactory
        )
        return self._endpoint.connect(factory).addCallback(
            lambda secured: cast("ProtocolWrapper", secured).wrappedProtocol
        )


def is_cancellation(error: BaseException) -> bool:
    """Whether a request failed because it was cancelled."""
    return isinstance(_cause(error), CancelledError | ConnectingCancelledError)


def _cause(error: BaseException) -> BaseException:
    """The original error inside the errors of Twisted's HTTP client."""
    while reasons := getattr(error, "reasons", None):
        error = reasons[0].value
    return error


def tls_problem(error: BaseException) -> str | None:
    """Describe an HTTP request's error if it is one of TLS, without naming the host."""
    error = _cause(error)
    if type(error).__name__ == "VerificationError":
        return "TLS: the server's certificate was issued for another host"
    if type(error).__module__ == "OpenSSL.SSL":
        parts = error.args[0] if error.args else ()
        return "TLS: " + ("; ".join(str(part[-1]) for part in parts) or "refused")
    return None


def error_text(error: BaseException) -> str:
    """Describe the error of an HTTP request in one line."""
    error = _cause(error)
    text = " ".join(str(error).split())
    return tls_problem(error) or text[:200] or type(error).__name__
