"""Makes CAs and leaf certificates in memory."""

from __future__ import annotations

import re
from datetime import datetime, timedelta
from enum import Enum
from ipaddress import ip_address

from attrs import frozen
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from e2d.pki.chains import Chain, alt_names_of, may_certify
from e2d.pki.keys import PrivateKey

SERVER_AUTH = ExtendedKeyUsageOID.SERVER_AUTH
CLIENT_AUTH = ExtendedKeyUsageOID.CLIENT_AUTH

MAX_BACKDATING = timedelta(hours=1)
"""
The most by which a new certificate is backdated, for clocks that lag. Up to this limit
it is backdated by a tenth of its lifetime.
"""

_SERIAL_MARK = int.from_bytes(b"e2d")
_SERIAL_RANDOM_BITS = 128
"""
The random bits that follow the mark ``e2d`` in a certificate's serial number. Together
they fill 19 of its 20 bytes.
"""

_EXTENSIONS_OF_0_1 = (
    (x509.BasicConstraints, True),
    (x509.KeyUsage, True),
    (x509.SubjectKeyIdentifier, False),
    (x509.ExtendedKeyUsage, False),
    (x509.AuthorityKeyIdentifier, False),
    (x509.SubjectAlternativeName, False),
)
"""Extensions of e2d 0.1's member certificates, in order, and which are critical."""

_COMMENT = x509.ObjectIdentifier("2.16.840.1.113730.1.13")
"""OpenSSL's ``nsComment``: an IA5String that is displayed, and has no effect on TLS."""

_DETECTED = b"e2d: detected addresses at the end of the names: "
_IA5_STRING = 0x16

_DNS_NAME = re.compile(r"(\*\.)?([a-z0-9_-]{1,63}\.)*(?![0-9]+$)[a-z0-9_-]{1,63}")
_MAX_DNS_LENGTH = 253  # RFC 1035, 2.3.4


class LeafKind(Enum):
    """The certificates of a node; the value is the stem of their files' names."""

    SERVER = "server"
    PEER = "peer"
    CLIENT = "client"

    @property
    def usages(self) -> tuple[x509.ObjectIdentifier, ...]:
        """
        The extended key usages of a server, peer or client certificate, as in Go e2d.
        """
        return {
            LeafKind.SERVER: (SERVER_AUTH,),
            LeafKind.PEER: (SERVER_AUTH, CLIENT_AUTH),
            LeafKind.CLIENT: (CLIENT_AUTH,),
        }[self]

    @property
    def subject(self) -> x509.Name:
        """The default subject of a server, peer or client certificate, as in Go e2d."""
        return common_name(f"etcd-{self.value}")


@frozen
class Authority:
    """
    A CA's certificate and private key, with which certificates are issued.

    :param above: the CAs above it, as far as they are known.
    """

    certificate: x509.Certificate
    key: PrivateKey
    above: Chain = ()

    @property
    def intermediates(self) -> Chain:
        """
        The intermediate CAs that follow a leaf in its file, for clients that know only
        the root.
        """
        cas = (self.certificate, *self.above)
        return tuple(ca for ca in cas if ca.issuer != ca.subject)

    def may_certify(self, name: x509.GeneralName) -> bool:
        """
        Whether this CA may certify the name. One forbidden name invalidates the
        certificate.
        """
        return may_certify(self.certificate, name)

    def root_accepts(self, name: x509.GeneralName) -> bool:
        """
        Whether all CAs above this one allow a name, as clients that trust only the root
        require.
        """
        return all(may_certify(ca, name) for ca in self.above)


@frozen(kw_only=True)
class LeafRequest:
    """
    The contents of a leaf certificate that is to be issued.

    :param subject: its common name is a user of etcd, where authentication is on.
    :param detected: further names, which a later certificate may leave out.
    """

    subject: x509.Name
    usages: tuple[x509.ObjectIdentifier, ...]
    names: tuple[x509.GeneralName, ...]
    detected: tuple[x509.GeneralName, ...] = ()
    lifetime: timedelta


def common_name(text: str) -> x509.Name:
    """
    Make an X.509 name that has only a common name.

    :raises ValueError: the text does not have 1 to 64 bytes.
    """
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])


def alt_name(host: str) -> x509.GeneralName:
    """
    Make the subject alternative name for a host.

    :raises ValueError: the host is neither an IP address nor a DNS name.
    """
    try:
        return x509.IPAddress(ip_address(host.strip("[]").partition("%")[0]))
    except ValueError:
        name = host.lower().removesuffix(".")
    if len(name) > _MAX_DNS_LENGTH or not _DNS_NAME.fullmatch(name):
        raise ValueError(
            f"{host[:80]!a} is neither an IP address nor a DNS name: write it in ASCII,"
            " without scheme and port"
        )
    return x509.DNSName(name)


def certificate_pem(certificate: x509.Certificate) -> bytes:
    """Encode a certificate as PEM."""
    return certificate.public_bytes(Encoding.PEM)


def fingerprint(certificate: x509.Certificate) -> str:
    """The SHA-256 of a certificate, in hex."""
    return certificate.fingerprint(hashes.SHA256()).hex()


def is_own(certificate: x509.Certificate) -> bool:
    """
    Whether a certificate's serial number marks it as issued by e2d. Certificates of e2d
    0.1 have no mark.
    """
    return certificate.serial_number >> _SERIAL_RANDOM_BITS == _SERIAL_MARK


def looks_own(certificate: x509.Certificate) -> bool:
    """
    Whether a certificate seems to be issued by e2d.

    Either its serial number has e2d's mark, or it has the extensions and the loopback
    address that e2d 0.1 wrote.
    """
    extensions = tuple(
        (type(extension.value), extension.critical)
        for extension in certificate.extensions
    )
    return is_own(certificate) or (
        extensions == _EXTENSIONS_OF_0_1
        and alt_name("127.0.0.1") in alt_names_of(certificate)
    )


def detected_in(certificate: x509.Certificate) -> tuple[x509.GeneralName, ...]:
    """The names that a certificate got from `LeafRequest.detected`."""
    for extension in certificate.extensions:
        if extension.oid == _COMMENT and is_own(certificate):
            text = extension.value.public_bytes()[2:]
            if count := re.fullmatch(_DETECTED + rb"([1-9]\d{0,3})", text):
                return tuple(alt_names_of(certificate))[-int(count[1]) :]
    return ()


def make_authority(key: PrivateKey, lifetime: timedelta, now: datetime) -> Authority:
    """Make a self-signed CA. Its name is unique, so messages can tell two CAs apart."""
    key_id = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    name = common_name(f"e2d CA {key_id.digest[:4].hex()}")
    builder = _begin(name, key, now, now + lifetime, ca=True).issuer_name(name)
    return Authority(_sign(builder, key), key)


def extend_authority(
    authority: Authority, lifetime: timedelta, now: datetime
) -> x509.Certificate:
    """
    Reissue a root CA's certificate with a new expiry. The certificates that it has
    signed stay valid.
    """
    old = authority.certificate
    builder = (
        x509.CertificateBuilder()
        .subject_name(old.subject)
        .issuer_name(old.subject)
        .public_key(authority.key.public_key())
        # Leaves may name their CA by its serial number. RFC 5280 forbids 0.
        .serial_number(max(old.serial_number, 1))
        .not_valid_before(min(old.not_valid_before_utc, now))
        .not_valid_after(now + lifetime)
    )
    for extension in old.extensions:
        builder = builder.add_extension(extension.value, extension.critical)
    if not old.extensions:  # X.509 version 1
        builder = builder.add_extension(
            x509.BasicConstraints(ca=True, path_length=None), critical=True
        )
    return _sign(builder, authority.key)


def issue(
    request: LeafRequest, key: PrivateKey, authority: Authority, now: datetime
) -> x509.Certificate:
    """Issue a leaf certificate for a key. It expires no later than the CA."""
    ca = authority.certificate
    end = min(now + request.lifetime, ca.not_valid_after_utc)
    builder = (
        _begin(request.subject, key, now, end, ca=False)
        .issuer_name(ca.subject)
        .add_extension(x509.ExtendedKeyUsage(request.usages), critical=False)
        .add_extension(_key_id(authority), critical=False)
    )
    if request.names or request.detected:
        names = x509.SubjectAlternativeName((*request.names, *request.detected))
        builder = builder.add_extension(names, critical=not request.subject)
    if request.detected:
        text = b"%s%d" % (_DETECTED, len(request.detected))
        encoded = bytes([_IA5_STRING, len(text)]) + text
        comment = x509.UnrecognizedExtension(_COMMENT, encoded)
        builder = builder.add_extension(comment, critical=False)
    return _sign(builder, authority.key)


def _key_id(authority: Authority) -> x509.AuthorityKeyIdentifier:
    """
    The authority key identifier for the certificates that a CA issues.

    It is copied from the CA if possible, since tools compute it in different ways.
    """
    for extension in authority.certificate.extensions:
        if isinstance(extension.value, x509.SubjectKeyIdentifier):
            return x509.AuthorityKeyIdentifier(extension.value.digest, None, None)
    return x509.AuthorityKeyIdentifier.from_issuer_public_key(
        authority.key.public_key()
    )


def _begin(
    subject: x509.Name, key: PrivateKey, now: datetime, end: datetime, *, ca: bool
) -> x509.CertificateBuilder:
    public = key.public_key()
    usage = x509.KeyUsage(
        digital_signature=True,
        key_encipherment=isinstance(key, RSAPrivateKey),  # RFC 8813: not for ECDSA
        key_cert_sign=ca,
        crl_sign=ca,
        content_commitment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )
    random_part = x509.random_serial_number() % (1 << _SERIAL_RANDOM_BITS)
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .public_key(public)
        .serial_number(_SERIAL_MARK << _SERIAL_RANDOM_BITS | random_part)
        .not_valid_before(now - min(MAX_BACKDATING, (end - now) / 10))
        .not_valid_after(end)
        .add_extension(x509.BasicConstraints(ca=ca, path_length=None), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(
            x509.SubjectKeyIdentifier.from_public_key(public), critical=False
        )
    )


def _sign(builder: x509.CertificateBuilder, key: PrivateKey) -> x509.Certificate:
    has_own_hash = isinstance(key, Ed25519PrivateKey)
    return builder.sign(key, None if has_own_hash else hashes.SHA256())
