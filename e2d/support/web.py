"""
An HTTP and HTTPS client for the servers that the configuration names, with a limit on
sizes.

Connections last for one session, and are then aborted, because a clean close would wait
for a server that may hang. Redirects are not followed, since requests carry
credentials.
"""

from __future__ import annotations

import os
import zlib
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from hashlib import sha224
from typing import Any
from urllib.parse import urlsplit

from attrs import define, field, frozen
from OpenSSL.crypto import X509
from OpenSSL.crypto import Error as BadCertificate

import treq
from treq.client import HTTPClient
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import (
    IOpenSSLClientConnectionCreator,
    IProtocol,
    IProtocolFactory,
    IStreamClientEndpoint,
)
from twisted.internet.ssl import (
    Certificate,
    CertificateOptions,
    optionsForClientTLS,
    platformTrust,
    trustRootFromCertificates,
)
from twisted.web.client import URI, Agent, GzipDecoder, HTTPConnectionPool
from twisted.web.iweb import IAgentEndpointFactory, IResponse
from zope.interface import implementer

from e2d import __version__
from e2d.interfaces import IDaemonReactor
from e2d.pki.certificates import certificates_in
from e2d.support.connections import (
    REQUEST_ERRORS,
    LimitedConnection,
    TLSEndpoint,
    connect_limited,
    error_text,
    host_endpoint,
    is_cancellation,
    is_outside_idna,
)
from e2d.support.files import RunInPool, open_regular
from e2d.support.machine.host_cas import host_cas
from e2d.support.machine.verification import GoVerification

MAX_BODY_BYTES = 16 * 1024 * 1024
"""
The maximum size of the body of an HTTP response, in bytes. EC2 describes an instance in
about 8 kB, and a thousand instances in one page.
"""

_MAX_CONNECTION_BYTES = 2 * MAX_BODY_BYTES
_MAX_CA_BYTES = 4 * 1024 * 1024
_GZIP_FORMAT = 16 + zlib.MAX_WBITS


class RequestFailed(Exception):
    """
    An HTTP request got no complete response. The message says why, and may name the
    host.
    """


@frozen
class Reply:
    """
    An HTTP response.

    :param headers: by their names in lower case.
    """

    status: int
    headers: Mapping[str, str]
    body: bytes = field(repr=False)


@define(eq=False, repr=False)
class Servers:
    """
    Opens HTTP sessions, and caches the TLS settings for each host.

    :param ca_file: the CAs to trust; None for the system's.
    """

    reactor: IDaemonReactor
    _run_in_pool: RunInPool
    _ca_file: str | None = None
    _options: dict[str, IOpenSSLClientConnectionCreator] = field(
        factory=dict, init=False
    )

    @contextmanager
    def session(self) -> Iterator[Connections]:
        """Open an HTTP session, whose requests share their connections."""
        session = Connections(self)
        try:
            yield session
        finally:
            session.close()

    async def tls_options(self, host: str) -> IOpenSSLClientConnectionCreator:
        """
        The TLS settings for connections to a host.

        :raises RequestFailed: the file of CAs can't be used.
        """
        if host not in self._options:
            self._options[host] = await self._run_in_pool(
                lambda: self._read_options(host)
            )
        return self._options[host]

    def _read_options(self, host: str) -> IOpenSSLClientConnectionCreator:
        path = self._ca_file
        if not path:
            return _trusting_host_cas(host)
        try:
            with open(path, "rb", opener=open_regular) as file:
                cas = certificates_in(file.read(_MAX_CA_BYTES))
        except (OSError, ValueError):
            raise RequestFailed(
                f"{path}: could not read any CA certificates; check the file and its"
                " permissions"
            ) from None
        roots = [Certificate(X509.from_cryptography(ca)) for ca in cas]
        return _trusting(host, roots)


def _trusting_host_cas(host: str) -> IOpenSSLClientConnectionCreator:
    """
    TLS settings for connecting to ``host`` that trust this machine's CAs.

    OpenSSL itself reads ``SSL_CERT_DIR``, and CAs that have trust settings.
    """
    roots = []
    if "SSL_CERT_DIR" not in os.environ:
        for pem in host_cas({}):
            with suppress(BadCertificate):
                roots.append(Certificate.loadPEM(pem.encode()))
    return _trusting(host, roots)


def _trusting(host: str, roots: list[Certificate]) -> IOpenSSLClientConnectionCreator:
    """TLS settings for connecting to ``host`` that trust these CAs, or OpenSSL's."""
    trusted = trustRootFromCertificates(roots) if roots else platformTrust()
    if is_outside_idna(host):
        return GoVerification(CertificateOptions(trustRoot=trusted).getContext(), host)
    return optionsForClientTLS(host, trustRoot=trusted)


@implementer(IStreamClientEndpoint)
@frozen
class _Endpoint:
    """
    A client endpoint for a URL, whose connections accept a limited number of bytes.

    :param connections: each new connection is appended to this list.
    """

    _servers: Servers
    _host: str
    _uri: URI
    _connections: list[LimitedConnection]

    def connect(self, protocolFactory: IProtocolFactory) -> Deferred[IProtocol]:
        """Connect to the HTTP server, with TLS if its URL asks for that."""
        return Deferred.fromCoroutine(self._connect(protocolFactory))

    async def _connect(self, factory: IProtocolFactory) -> IProtocol:
        host = self._host
        endpoint = host_endpoint(self._servers.reactor, host, self._uri.port)
        if self._uri.scheme == b"https":
            endpoint = TLSEndpoint(await self._servers.tls_options(host), endpoint)
        connection = await connect_limited(endpoint, factory, _MAX_CONNECTION_BYTES)
        self._connections.append(connection)
        return connection.wrappedProtocol


@implementer(IAgentEndpointFactory)
class Connections:
    """An HTTP session, whose requests share connections; see `Servers.session`."""

    def __init__(self, servers: Servers) -> None:
        self._servers = servers
        self._connections: list[LimitedConnection] = []
        self._real_hosts: dict[str, str] = {}
        self._pool = HTTPConnectionPool(servers.reactor)
        self._client = HTTPClient(
            Agent.usingEndpointFactory(servers.reactor, self, self._pool)
        )

    def endpointForURI(self, uri: URI) -> IStreamClientEndpoint:
        """The endpoint through which Twisted's ``Agent`` connects to a URI."""
        host = uri.host.decode("ascii").strip("[]")
        host = self._real_hosts.get(host, host)
        return _Endpoint(self._servers, host, uri, self._connections)

    def _for_treq(self, url: str) -> tuple[str, dict[str, str]]:
        """
        A URL that treq accepts, and the headers that it needs.

        A host such as ``shop_chat`` gets an alias, which `endpointForURI` takes back.
        """
        parts = urlsplit(url)
        if not (parts.hostname and is_outside_idna(parts.hostname)):
            return url, {}
        alias = f"{sha224(parts.hostname.encode()).hexdigest()}.invalid"
        self._real_hosts[alias] = parts.hostname
        netloc = f"{alias}:{parts.port}" if parts.port else alias
        host = parts.netloc.rpartition("@")[2]
        return parts._replace(netloc=netloc).geturl(), {"Host": host}

    def close(self) -> None:
        """End all connections of this HTTP session."""
        for connection in self._connections:
            connection.abort()
        self._pool.cachedConnectionTimeout = 0  # for one whose answer is just ending
        self._pool.closeCachedConnections()

    async def request(
        self, method: str, url: str, headers: Mapping[str, str], body: bytes | None
    ) -> Reply:
        """
        Make an HTTP request and return the response, whatever its status. The caller
        must set a timeout.

        :raises RequestFailed: there is no complete answer.
        """
        content = bytearray()

        def collect(data: bytes) -> None:
            _check_size(len(content) + len(data))
            content.extend(data)

        request_headers: Any = {"User-Agent": f"e2d/{__version__}", **headers}
        try:
            if urlsplit(url).scheme not in {"http", "https"}:
                raise RequestFailed("the URL must begin with https:// or http://")
            url, host = self._for_treq(url)
            response = await self._client.request(
                method,
                url,
                headers=request_headers | host,
                data=body,
                allow_redirects=False,
                unbuffered=True,
                reactor=self._servers.reactor,  # type: ignore[arg-type]
            )
            raw, is_compressed = _undecoded(response.original)
            await treq.collect(raw, collect)
        except REQUEST_ERRORS as error:
            if is_cancellation(error):
                raise CancelledError from None
            raise RequestFailed(error_text(error)) from error
        received = {
            name.decode("latin-1").lower(): values[-1].decode("latin-1")
            for name, values in response.headers.getAllRawHeaders()
            if values
        }
        answer = _decompress(content) if is_compressed else bytes(content)
        return Reply(response.code, received, answer)


def _check_size(size: int) -> None:
    if size > MAX_BODY_BYTES:
        raise RequestFailed(f"the answer is larger than {MAX_BODY_BYTES >> 20} MiB")


def _undecoded(response: IResponse) -> tuple[IResponse, bool]:
    """
    A response without Twisted's decoder of gzip, and whether it had one.

    After bad data, that decoder never ends the body on Python 3.14.
    """
    if not isinstance(response, GzipDecoder):
        return response, False
    if isinstance(response.original, GzipDecoder):
        raise RequestFailed("the answer is compressed twice")
    return response.original, True


def _decompress(content: bytearray) -> bytes:
    decompressor = zlib.decompressobj(_GZIP_FORMAT)
    with suppress(zlib.error):
        plain = decompressor.decompress(content, MAX_BODY_BYTES + 1)
        _check_size(len(plain))
        if decompressor.eof or not content:
            return plain
    raise RequestFailed("the answer is not valid gzip")
