"""Twisted's endpoints for a member, with TLS as etcd's own clients use it."""

from __future__ import annotations

from cryptography.hazmat.primitives.serialization import load_pem_private_key
from OpenSSL.crypto import X509, X509StoreFlags
from OpenSSL.SSL import (
    TLS1_2_VERSION,
    TLS_CLIENT_METHOD,
    Context,
)
from OpenSSL.SSL import Error as SSLError

from twisted.internet.interfaces import (
    IOpenSSLClientConnectionCreator,
    IStreamClientEndpoint,
)

from e2d.etcd.client.tls import ClientTLS
from e2d.interfaces import IDaemonReactor
from e2d.model import Address
from e2d.pki.certificates import certificates_in
from e2d.support.connections import TLSEndpoint, error_text, host_endpoint
from e2d.support.files import open_regular
from e2d.support.machine.verification import GoVerification

_CIPHERS = b"HIGH:!aNULL:@SECLEVEL=1"
"""
OpenSSL's cipher list for connections to etcd.

Like Go and gRPC, security level 1 accepts RSA keys of 1,024 bits.
"""

_MAX_FILE_BYTES = 1024 * 1024


def tls_options(
    host: str, tls: ClientTLS, protocols: list[bytes] | None = None
) -> IOpenSSLClientConnectionCreator:
    """
    Read the credentials, and make the TLS options for a host. Blocks.

    :param protocols: the protocols to offer by ALPN.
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
    for authority in certificates_in(_read(tls.ca)):
        authorities.add_cert(X509.from_cryptography(authority))
    cert, key = tls.client_certificate()
    if cert is not None and key is not None:
        leaf, *chain = certificates_in(_read(cert))
        try:
            context.use_certificate(leaf)
            for intermediate in chain:
                context.add_extra_chain_cert(intermediate)
            # To test the primes of this node's own key would cost 50 ms a scrape.
            private = load_pem_private_key(
                _read(key), None, unsafe_skip_rsa_key_validation=True
            )
            context.use_privatekey(private)  # type: ignore[arg-type]
            context.check_privatekey()
        except TypeError as error:  # encrypted, or of a type that TLS does not use
            raise ValueError(f"{key}: {error}") from error
        except SSLError as error:
            raise ValueError(f"{cert} and {key}: {error_text(error)}") from error
    return GoVerification(context, tls.expected_name(host))


def endpoint_of(
    reactor: IDaemonReactor,
    address: Address,
    options: IOpenSSLClientConnectionCreator | None,
) -> IStreamClientEndpoint:
    """
    Make a Twisted client endpoint for an etcd member's address.

    :param options: from `tls_options`; None for plain text.
    """
    endpoint = host_endpoint(reactor, address.host, address.port)
    return endpoint if options is None else TLSEndpoint(options, endpoint)


def _read(path: str) -> bytes:
    with open(path, "rb", opener=open_regular) as file:
        return file.read(_MAX_FILE_BYTES)
