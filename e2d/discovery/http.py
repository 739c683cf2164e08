"""
HTTP and HTTPS for the providers of clouds, with limits on time and size.

Connections last for one lookup, and are then aborted: to close one in order is to wait
for a server that may hang. Redirects are not followed, since requests carry
credentials.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any
from urllib.parse import urlsplit

from attrs import define, field, frozen
from OpenSSL.crypto import X509

import treq
from treq.client import HTTPClient
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.defer import TimeoutError as TimedOut
from twisted.internet.endpoints import HostnameEndpoint, wrapClientTLS
from twisted.internet.interfaces import (
    IOpenSSLClientConnectionCreator,
    IProtocol,
    IProtocolFactory,
    IStreamClientEndpoint,
)
from twisted.internet.ssl import (
    Certificate,
    optionsForClientTLS,
    trustRootFromCertificates,
)
from twisted.web.client import URI, Agent, HTTPConnectionPool
from twisted.web.iweb import IAgentEndpointFactory
from zope.interface import implementer

from e2d import __version__
from e2d.connections import (
    REQUEST_ERRORS,
    LimitedConnection,
    connect_limited,
    error_text,
    is_cancellation,
)
from e2d.discovery.context import ProviderContext
from e2d.interfaces import DiscoveryFailed
from e2d.pki.certificates import certificates_in

REQUEST_SECONDS = 10.0

MAX_BODY_BYTES = 16 * 1024 * 1024
"""EC2 describes an instance in about 8 kB, and a thousand in one page."""

_MAX_CONNECTION_BYTES = 2 * MAX_BODY_BYTES
_MAX_CA_BYTES = 4 * 1024 * 1024


def base_url(url: str, name: str) -> str:
    """
    A configured URL without its last slash. Messages show it, so it has no secrets.

    :param name: where it was configured.
    :raises DiscoveryFailed: it is malformed, or has a user or a query.
    """
    try:
        parts = urlsplit(url)
        is_usable = parts.hostname and parts.port != 0 and not set("@?#") & set(url)
    except ValueError:
        is_usable = False
    if not is_usable or not re.fullmatch(r"https?://[!-~]+", url):
        raise DiscoveryFailed(
            f"{name} can't be used; write it as https://HOST[:PORT], without a user,"
            " a password or a query"
        )
    return url.rstrip("/")


@frozen
class Reply:
    """:param headers: by their names in lower case."""

    status: int
    headers: Mapping[str, str]
    body: bytes = field(repr=False)


@define(eq=False)
class Web:
    """
    A provider's access to servers.

    :param ca_file: the CAs to trust; None for ``SSL_CERT_FILE``, or else the system's.
    """

    context: ProviderContext
    _ca_file: str | None = None
    _options: dict[str, IOpenSSLClientConnectionCreator] = field(
        factory=dict, init=False
    )

    @contextmanager
    def session(self) -> Iterator[Session]:
        """Make the requests of one lookup, which share their connections."""
        session = Session(self)
        try:
            yield session
        finally:
            session.close()

    async def tls_options(self, host: str) -> IOpenSSLClientConnectionCreator:
        """:raises DiscoveryFailed: the file of CAs can't be used."""
        if host not in self._options:
            self._options[host] = await self.context.run_in_pool(
                lambda: self._read_options(host)
            )
        return self._options[host]

    def _read_options(self, host: str) -> IOpenSSLClientConnectionCreator:
        path = self._ca_file or self.context.environment.get("SSL_CERT_FILE")
        if not path:
            return optionsForClientTLS(host)
        try:
            with open(path, "rb") as file:
                found = certificates_in(file.read(_MAX_CA_BYTES))
        except (OSError, ValueError):
            raise DiscoveryFailed(
                f"{path}: could not read any CA certificates; check the file and its"
                " permissions"
            ) from None
        roots = [Certificate(X509.from_cryptography(each)) for each in found]
        return optionsForClientTLS(host, trustRoot=trustRootFromCertificates(roots))


@implementer(IStreamClientEndpoint)
@frozen
class _Endpoint:
    """:param connections: gets each that is made."""

    _web: Web
    _uri: URI
    _connections: list[LimitedConnection]

    def connect(self, protocolFactory: IProtocolFactory) -> Deferred[IProtocol]:
        """Connect, with TLS if the URL says so."""
        return Deferred.fromCoroutine(self._connect(protocolFactory))

    async def _connect(self, factory: IProtocolFactory) -> IProtocol:
        host = self._uri.host.decode("ascii").strip("[]")
        endpoint: IStreamClientEndpoint = HostnameEndpoint(
            self._web.context.reactor, host, self._uri.port
        )
        if self._uri.scheme == b"https":
            endpoint = wrapClientTLS(await self._web.tls_options(host), endpoint)
        connection = await connect_limited(endpoint, factory, _MAX_CONNECTION_BYTES)
        self._connections.append(connection)
        return connection.wrappedProtocol


@implementer(IAgentEndpointFactory)
class Session:
    """The requests of one lookup; see `Web.session`."""

    def __init__(self, web: Web) -> None:
        self._web = web
        self._connections: list[LimitedConnection] = []
        self._pool = HTTPConnectionPool(web.context.reactor)
        self._client = HTTPClient(
            Agent.usingEndpointFactory(web.context.reactor, self, self._pool)
        )

    def endpointForURI(self, uri: URI) -> IStreamClientEndpoint:
        """Called by ``Agent``."""
        return _Endpoint(self._web, uri, self._connections)

    def close(self) -> None:
        """End all connections."""
        for each in self._connections:
            each.abort()
        self._pool.cachedConnectionTimeout = 0  # for one whose answer is just ending
        self._pool.closeCachedConnections()

    async def request(
        self,
        method: str,
        url: str,
        headers: Mapping[str, str],
        body: bytes | None = None,
        *,
        what: str = "",
        seconds: float = REQUEST_SECONDS,
    ) -> Reply:
        """
        Make a request; any status is an answer.

        :param what: its name in messages, if not the method and the URL.
        :raises DiscoveryFailed: there is no complete answer.
        """
        context = self._web.context
        with context.call(what or f"{method} {url}") as call:
            exchange = Deferred.fromCoroutine(
                self._exchange(method, url, headers, body)
            )
            try:
                reply = await exchange.addTimeout(seconds, context.reactor)
            except TimedOut:
                raise DiscoveryFailed(
                    f"{call.what}: no answer in {seconds:g} s"
                ) from None
            except DiscoveryFailed as failed:
                raise DiscoveryFailed(f"{call.what}: {failed.reason}") from None
            call.outcome = f"HTTP {reply.status}"
            return reply

    async def _exchange(
        self, method: str, url: str, headers: Mapping[str, str], body: bytes | None
    ) -> Reply:
        content = bytearray()

        def collect(data: bytes) -> None:
            if len(content) + len(data) > MAX_BODY_BYTES:
                raise DiscoveryFailed(
                    f"the answer is larger than {MAX_BODY_BYTES >> 20} MiB"
                )
            content.extend(data)

        sent: Any = {"User-Agent": f"e2d/{__version__}", **headers}
        try:
            if urlsplit(url).scheme not in {"http", "https"}:
                raise DiscoveryFailed("the URL must begin with https:// or http://")
            response = await self._client.request(
                method,
                url,
                headers=sent,
                data=body,
                allow_redirects=False,
                unbuffered=True,
                reactor=self._web.context.reactor,  # type: ignore[arg-type]
            )
            await treq.collect(response, collect)
        except REQUEST_ERRORS as error:
            if is_cancellation(error):
                raise CancelledError from None
            raise DiscoveryFailed(error_text(error)) from None
        received = {
            name.decode("latin-1").lower(): values[-1].decode("latin-1")
            for name, values in response.headers.getAllRawHeaders()
            if values
        }
        return Reply(response.code, received, bytes(content))
