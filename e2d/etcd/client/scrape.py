"""
Requests the metrics of a member, or another path, on a connection of its own.

Importing this module loads an HTTP client, so it is done late, and in a thread.

Note [Agent, not treq]
----------------------
``treq`` accepts compressed answers, in which a few bytes can become any length, and it
follows redirects. So this uses Twisted's ``Agent``. That does not limit the headers, so
all bytes that the connection receives are counted.

Note [Abort the connection]
---------------------------
To close a TLS connection is to wait for the other side to close it, too, and a frozen
etcd never does. So the connection is always aborted at the end.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from http import HTTPStatus

from attrs import define, field

from twisted.internet.abstract import isIPAddress, isIPv6Address
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.endpoints import TCP4ClientEndpoint
from twisted.internet.interfaces import (
    IProtocol,
    IProtocolFactory,
    IStreamClientEndpoint,
)
from twisted.internet.protocol import Protocol, connectionDone
from twisted.python.failure import Failure
from twisted.web.client import URI, Agent, ResponseDone
from twisted.web.http_headers import Headers
from twisted.web.iweb import IAgentEndpointFactory
from zope.interface import implementer

from e2d.etcd.client.errors import UnreadableMetrics
from e2d.etcd.client.tls import ClientTLS
from e2d.interfaces import IDaemonReactor
from e2d.model import Address
from e2d.support.connections import (
    REQUEST_ERRORS,
    LimitedConnection,
    connect_limited,
    error_text,
    host_endpoint,
    is_cancellation,
)

LIMIT_BYTES = 4 * 1024 * 1024
"""The maximum size of a reply to ``/metrics``. Etcd usually sends 160 KiB."""

_METRICS = "/metrics"


def endpoint_for(
    reactor: IDaemonReactor, address: Address, tls: ClientTLS | None
) -> IStreamClientEndpoint:
    """
    Make the Twisted endpoint from which a member's metrics are read.

    Blocks, and raises, as `e2d.etcd.client.endpoints.tls_options` does.
    """
    if tls is not None:
        # Imported late: a node without TLS does not load OpenSSL.
        from e2d.etcd.client.endpoints import endpoint_of, tls_options  # noqa: PLC0415

        return endpoint_of(reactor, address, tls_options(address.host, tls))
    if isIPAddress(address.host) or isIPv6Address(address.host):
        # This one takes both kinds of address, and needs no thread of the resolver.
        return TCP4ClientEndpoint(reactor, address.host, address.port)
    return host_endpoint(reactor, address.host, address.port)


@implementer(IAgentEndpointFactory, IStreamClientEndpoint)
@define(eq=False, repr=False)
class Scrape:
    """HTTP requests to an etcd member, one at a time."""

    _reactor: IDaemonReactor
    _endpoint: IStreamClientEndpoint
    _address: Address
    _connection: LimitedConnection | None = field(default=None, init=False)
    _status: int | None = field(default=None, init=False)

    @property
    def has_connected(self) -> bool:
        """Whether the server has accepted a connection, even if TLS then failed."""
        return self._connection is not None

    @property
    def status(self) -> int | None:
        """The HTTP status of the last reply; None before the first."""
        return self._status

    @property
    def was_rejected(self) -> bool:
        """Whether the server dropped the failed request, or has no ``/metrics``."""
        if self._status is None:
            return self.has_connected
        return HTTPStatus.OK < self._status < HTTPStatus.TOO_MANY_REQUESTS

    async def run(
        self, on_data: Callable[[bytes], None], has_all: Callable[[], bool]
    ) -> None:
        """
        Request etcd's metrics. The connection is closed when this returns.

        :param on_data: called with each piece of the answer; may raise
            `UnreadableMetrics` to end the request.
        :param has_all: whether the rest of the answer is not needed.
        :raises UnreadableMetrics: the answer is not complete, or is not one of etcd.
        """
        await self._request(_METRICS, {}, _Body(on_data, has_all))

    async def get(
        self, path: str, headers: Mapping[str, str], until: bytes | None = None
    ) -> bytes:
        """
        Request another path, and return the body of the reply, whatever its status.

        :param until: the rest of the body is not needed once these bytes have arrived.
        :raises UnreadableMetrics: the answer is not complete.
        """
        content = bytearray()
        body = _Body(content.extend, lambda: until is not None and until in content)
        await self._request(path, headers, body)
        return bytes(content)

    async def _request(
        self, path: str, headers: Mapping[str, str], body: _Body
    ) -> None:
        try:
            await self._exchange(path, headers, body)
        except (*REQUEST_ERRORS, UnreadableMetrics) as error:
            if is_cancellation(error):
                raise CancelledError from error
            connection = self._connection
            overrun = connection is not None and connection.is_over_limit
            reason = (
                f"the reply to {path} has more than {LIMIT_BYTES} bytes"
                if overrun
                else error_text(error)
            )
            raise UnreadableMetrics(reason) from error
        finally:
            if self._connection is not None:
                self._connection.abort()

    def endpointForURI(self, uri: URI) -> IStreamClientEndpoint:  # noqa: ARG002 - as Twisted
        """
        Return this object as the endpoint for Twisted's ``Agent``, whatever host the
        URI names.
        """
        return self

    def connect(self, protocolFactory: IProtocolFactory) -> Deferred[IProtocol]:
        """Connect with a limit on received bytes; keep the connection to abort it."""
        return Deferred.fromCoroutine(self._connect(protocolFactory))

    async def _connect(self, factory: IProtocolFactory) -> IProtocol:
        self._connection = await connect_limited(self._endpoint, factory, LIMIT_BYTES)
        return self._connection.wrappedProtocol

    async def _exchange(self, path: str, given: Mapping[str, str], body: _Body) -> None:
        agent = Agent.usingEndpointFactory(self._reactor, self)
        headers = Headers({"Host": [str(self._address)]})
        for name, value in given.items():
            headers.addRawHeader(name, value)
        response = await agent.request(b"GET", f"http://etcd{path}".encode(), headers)
        self._status = response.code
        if path == _METRICS and response.code != HTTPStatus.OK:
            raise UnreadableMetrics(f"/metrics returned HTTP status {response.code}")
        response.deliverBody(body)
        await body.done


class _Body(Protocol):
    """Passes an HTTP response's body to a callback; ``done`` fires at its end."""

    def __init__(
        self, on_data: Callable[[bytes], None], has_all: Callable[[], bool]
    ) -> None:
        self._on_data = on_data
        self._has_all = has_all
        self.done: Deferred[None] = Deferred()

    def dataReceived(self, data: bytes) -> None:
        """
        Pass a piece of the HTTP response's body to ``on_data``, until that raises an
        error.
        """
        if self.done.called:
            return
        try:
            self._on_data(data)
        except UnreadableMetrics:
            self.done.errback(Failure())
        else:
            if self._has_all():
                self.done.callback(None)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """
        Handle the end of the HTTP response's body, or a connection lost before that.
        """
        if self.done.called:
            return
        if reason.check(ResponseDone) is not None:
            self.done.callback(None)
        else:
            self.done.errback(reason)
