"""
Requests the metrics of a member, on a connection of its own.

Importing this module loads an HTTP client, so it is done late, and in a thread.

Note [Agent, not treq]
----------------------
``treq`` accepts compressed answers, in which a few bytes can become any length, and it
follows redirects. Twisted's own ``Agent`` does neither. But ``Agent`` does not limit
the headers, so all bytes that the connection receives are counted.

Note [Abort the connection]
---------------------------
To close a TLS connection is to wait for the other side to close it, too, and a frozen
etcd never does. So the connection is always aborted at the end.
"""

from __future__ import annotations

from collections.abc import Callable
from http import HTTPStatus

from attrs import define, field, frozen
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from cryptography.x509.oid import NameOID
from OpenSSL.crypto import X509, X509StoreFlags
from OpenSSL.SSL import (
    TLS1_2_VERSION,
    TLS_CLIENT_METHOD,
    VERIFY_FAIL_IF_NO_PEER_CERT,
    VERIFY_PEER,
    Connection,
    Context,
)
from OpenSSL.SSL import Error as SSLError

from twisted.internet.abstract import isIPAddress, isIPv6Address
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.endpoints import HostnameEndpoint, wrapClientTLS
from twisted.internet.interfaces import (
    IOpenSSLClientConnectionCreator,
    IProtocol,
    IProtocolFactory,
    IStreamClientEndpoint,
)
from twisted.internet.protocol import Protocol, connectionDone
from twisted.protocols.tls import TLSMemoryBIOProtocol
from twisted.python.failure import Failure
from twisted.web.client import (
    URI,
    Agent,
    HTTPConnectionPool,
    ResponseDone,
)
from twisted.web.iweb import IAgentEndpointFactory
from zope.interface import implementer

from e2d.etcd.client.errors import UnreadableMetrics
from e2d.etcd.client.tls import ClientTLS
from e2d.interfaces import IDaemonReactor
from e2d.model import Address
from e2d.pki.certificates import EXTENSION_ERRORS, certificates_in, names_host, names_of
from e2d.support.connections import (
    REQUEST_ERRORS,
    LimitedConnection,
    connect_limited,
    error_text,
    is_cancellation,
)

LIMIT_BYTES = 4 * 1024 * 1024
"""The most bytes that are received. Etcd's metrics usually have 160 KiB."""

_CIPHERS = b"HIGH:!aNULL:@SECLEVEL=1"
"""Like Go and gRPC, that level accepts RSA keys of 1,024 bits."""

_MAX_FILE_BYTES = 1024 * 1024


def tls_options(
    host: str, tls: ClientTLS, protocols: list[bytes] | None = None
) -> IOpenSSLClientConnectionCreator:
    """
    Read the credentials, and make the TLS options for a host. Blocks.

    :param protocols: those to offer by ALPN.
    :raises OSError: a file can't be read.
    :raises ValueError: a file does not have valid credentials.
    """
    context = Context(TLS_CLIENT_METHOD)
    context.set_min_proto_version(TLS1_2_VERSION)
    context.set_cipher_list(_CIPHERS)
    if protocols:
        context.set_alpn_protos(protocols)
    authorities = context.get_cert_store()
    assert authorities is not None
    authorities.set_flags(X509StoreFlags.PARTIAL_CHAIN)
    for each in certificates_in(_read(tls.ca)):
        authorities.add_cert(X509.from_cryptography(each))
    cert, key = tls.client_certificate()
    if cert is not None and key is not None:
        leaf, *chain = certificates_in(_read(cert))
        try:
            context.use_certificate(leaf)
            for each in chain:
                context.add_extra_chain_cert(each)
            context.use_privatekey(load_pem_private_key(_read(key), None))  # type: ignore[arg-type]
            context.check_privatekey()
        except TypeError as error:  # encrypted, or of a type that TLS does not use
            raise ValueError(f"{key}: {error}") from error
        except SSLError as error:
            raise ValueError(f"{cert} and {key}: {error_text(error)}") from error
    return _GoVerification(context, tls.expected_name(host))


def endpoint_of(
    reactor: IDaemonReactor,
    address: Address,
    options: IOpenSSLClientConnectionCreator | None,
) -> IStreamClientEndpoint:
    """:param options: from `tls_options`; None for plain text."""
    endpoint = HostnameEndpoint(reactor, address.host, address.port)
    return endpoint if options is None else wrapClientTLS(options, endpoint)


@implementer(IOpenSSLClientConnectionCreator)
@frozen
class _GoVerification:
    """
    Verifies a server's certificate as Go does, and so as etcd's other clients do.

    Go also trusts an intermediate CA without its root. And Go accepts names like
    ``*.internal`` and ``etcd_1``, which Twisted does not.

    :param name: the name that the certificate must have.
    """

    _context: Context
    _name: str

    def clientConnectionForTLS(self, tlsProtocol: TLSMemoryBIOProtocol) -> Connection:
        """Make a connection whose handshake has not started."""
        connection = Connection(self._context)
        connection.set_app_data(tlsProtocol)
        if not (isIPAddress(self._name) or isIPv6Address(self._name)):
            connection.set_tlsext_host_name(self._name.encode())
        mode = VERIFY_PEER | VERIFY_FAIL_IF_NO_PEER_CERT
        connection.set_verify(mode, self._accepts)
        return connection

    def _accepts(
        self, _: Connection, certificate: X509, _error: int, depth: int, trusted: int
    ) -> bool:
        """Check one certificate of the chain; the server's own has depth 0."""
        if depth > 0 or not trusted:
            return bool(trusted)
        try:
            names = names_of(certificate.to_cryptography())
        except EXTENSION_ERRORS:
            return False
        if not names:  # gRPC then accepts the common name, so such a member is in use
            subject = certificate.to_cryptography().subject
            common = subject.get_attributes_for_oid(NameOID.COMMON_NAME)
            names = tuple(str(each.value) for each in common)
        return names_host(names, self._name)


def _read(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read(_MAX_FILE_BYTES)


@implementer(IAgentEndpointFactory, IStreamClientEndpoint)
@define(eq=False, repr=False)
class Scrape:
    """
    One request for metrics.

    :param options: from `tls_options`; None for plain text.
    """

    _reactor: IDaemonReactor
    _address: Address
    _options: IOpenSSLClientConnectionCreator | None
    _connection: LimitedConnection | None = field(default=None, init=False)

    async def run(self, on_data: Callable[[bytes], None]) -> None:
        """
        Make the request. The connection is closed when this returns.

        :param on_data: called with each piece of the answer; may raise
            `UnreadableMetrics` to end the request.
        :raises UnreadableMetrics: the answer is not complete, or is not one of etcd.
        """
        try:
            await self._exchange(on_data)
        except (*REQUEST_ERRORS, UnreadableMetrics) as error:
            if is_cancellation(error):
                raise CancelledError from error
            connection = self._connection
            overrun = connection is not None and connection.is_over_limit
            reason = (
                f"the reply to /metrics has more than {LIMIT_BYTES} bytes"
                if overrun
                else error_text(error)
            )
            raise UnreadableMetrics(reason) from error
        finally:
            if self._connection is not None:
                self._connection.abort()

    async def _exchange(self, on_data: Callable[[bytes], None]) -> None:
        pool = HTTPConnectionPool(self._reactor, persistent=False)
        agent = Agent.usingEndpointFactory(self._reactor, self, pool)
        scheme = "http" if self._options is None else "https"
        url = f"{scheme}://{self._address}/metrics".encode("ascii")
        response = await agent.request(b"GET", url)
        if response.code != HTTPStatus.OK:
            raise UnreadableMetrics(f"/metrics returned HTTP status {response.code}")
        body = _Body(on_data)
        response.deliverBody(body)
        await body.done

    # -- called by Agent --------------------------------------------------------

    def endpointForURI(self, _uri: URI) -> IStreamClientEndpoint:
        """Return this object, which connects to the only address."""
        return self

    def connect(self, protocolFactory: IProtocolFactory) -> Deferred[IProtocol]:
        """Connect, and remember the connection, so that `run` can abort it."""
        return Deferred.fromCoroutine(self._connect(protocolFactory))

    async def _connect(self, factory: IProtocolFactory) -> IProtocol:
        endpoint = endpoint_of(self._reactor, self._address, self._options)
        self._connection = await connect_limited(endpoint, factory, LIMIT_BYTES)
        return self._connection.wrappedProtocol


class _Body(Protocol):
    """Passes the body of the response on; ``done`` fires at its end."""

    def __init__(self, on_data: Callable[[bytes], None]) -> None:
        self._on_data = on_data
        self.done: Deferred[None] = Deferred()

    def dataReceived(self, data: bytes) -> None:
        """Pass the data on, until ``on_data`` raises an error."""
        if self.done.called:
            return
        try:
            self._on_data(data)
        except UnreadableMetrics:
            self.done.errback(Failure())

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """Handle the end of the body, or of the connection before it."""
        if self.done.called:
            return
        if reason.check(ResponseDone) is not None:
            self.done.callback(None)
        else:
            self.done.errback(reason)
