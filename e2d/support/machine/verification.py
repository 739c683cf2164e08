"""Verifies the name in a server's certificate."""

from __future__ import annotations

from attrs import frozen
from cryptography.x509.oid import NameOID
from OpenSSL.crypto import X509
from OpenSSL.SSL import VERIFY_FAIL_IF_NO_PEER_CERT, VERIFY_PEER, Connection, Context

from twisted.internet.abstract import isIPAddress, isIPv6Address
from twisted.internet.interfaces import IOpenSSLClientConnectionCreator
from twisted.protocols.tls import TLSMemoryBIOProtocol
from zope.interface import implementer

from e2d.pki.certificates import EXTENSION_ERRORS, names_host, names_of


@implementer(IOpenSSLClientConnectionCreator)
@frozen
class GoVerification:
    """
    Verifies a server's certificate as Go does, and so as etcd's other clients do.

    Go also trusts an intermediate CA without its root. And Go accepts names like
    ``*.internal`` and ``etcd_1``, which Twisted does not.

    :param name: the name that the certificate must have.
    """

    _context: Context
    _name: str

    def clientConnectionForTLS(self, tlsProtocol: TLSMemoryBIOProtocol) -> Connection:
        """Make an OpenSSL client connection that will verify the certificate."""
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
        """
        OpenSSL's verification callback: whether to accept one certificate of a server's
        chain. The server's own certificate, at depth 0, must also name the expected
        host.
        """
        if depth > 0 or not trusted:
            return bool(trusted)
        try:
            names = names_of(certificate.to_cryptography())
        except EXTENSION_ERRORS:
            return False
        if not names:  # gRPC then accepts the common name, so such a member is in use
            subject = certificate.to_cryptography().subject
            common = subject.get_attributes_for_oid(NameOID.COMMON_NAME)
            names = tuple(str(attribute.value) for attribute in common)
        return names_host(names, self._name)
