"""Makes CAs and leaf certificates, as values."""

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
"""A certificate is valid a tenth of its lifetime before now, for clocks that lag."""

_SERIAL_MARK = int.from_bytes(b"e2d")
_SERIAL_RANDOM_BITS = 128
"""A serial number is the mark, and then so many bits: together 19 of its 20 bytes."""

_EXTENSIONS_OF_0_1 = (
    (x509.BasicConstraints, True),
    (x509.KeyUsage, True),
    (x509.SubjectKeyIdentifier, False),
    (x509.ExtendedKeyUsage, False),
    (x509.AuthorityKeyIdentifier, False),
    (x509.SubjectAlternativeName, False),
)
"""Extensions of e2d 0.1's member certificates, in order, and which are critical."""

_DNS_NAME = re.compile(r"(\*\.)?([a-z0-9_-]{1,63}\.)*(?![0-9]+$)[a-z0-9_-]{1,63}")
_MAX_DNS_LENGTH = 253  # RFC 1035, 2.3.4


class LeafKind(Enum):
    """The certificates of a node; the value is the stem of their files' names."""

    SERVER = "server"
    PEER = "peer"
    CLIENT = "client"

    @property
    def usages(self) -> tuple[x509.ObjectIdentifier, ...]:
        """Its extended key usages, which are those of the original e2d."""
        return {
            LeafKind.SERVER: (SERVER_AUTH,),
            LeafKind.PEER: (SERVER_AUTH, CLIENT_AUTH),
            LeafKind.CLIENT: (CLIENT_AUTH,),
        }[self]

    @property
    def subject(self) -> x509.Name:
        """Its usual subject, which is that of the original e2d."""
        return common_name(f"etcd-{self.value}")


@frozen
class Authority:
    """
    A CA that can sign.

    :param above: the CAs above it, as far as they are known.
    """

    certificate: x509.Certificate
    key: PrivateKey
    above: Chain = ()

    @property
    def intermediates(self) -> Chain:
        """What follows a leaf in its file, for clients that know only the root."""
        cas = (self.certificate, *self.above)
        return tuple(each for each in cas if each.issuer != each.subject)

    def may_certify(self, name: x509.GeneralName) -> bool:
        """Whether it may: one name that it may not makes a whole leaf invalid."""
        return may_certify(self.certificate, name)

    def root_accepts(self, name: x509.GeneralName) -> bool:
        """Whether the CAs above allow a name, for clients that know only the root."""
        return all(may_certify(each, name) for each in self.above)


@frozen(kw_only=True)
class LeafRequest:
    """
    What a leaf certificate says.

    :param subject: its common name is a user of etcd, where authentication is on.
    """

    subject: x509.Name
    usages: tuple[x509.ObjectIdentifier, ...]
    names: tuple[x509.GeneralName, ...]
    lifetime: timedelta


def common_name(text: str) -> x509.Name:
    """:raises ValueError: the text has not 1 to 64 bytes."""
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])


def alt_name(host: str) -> x509.GeneralName:
    """:raises ValueError: the host is neither an IP address nor a DNS name."""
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
    """A certificate as a file."""
    return certificate.public_bytes(Encoding.PEM)


def fingerprint(certificate: x509.Certificate) -> str:
    """The SHA-256 of a certificate, in hex."""
    return certificate.fingerprint(hashes.SHA256()).hex()


def is_own(certificate: x509.Certificate) -> bool:
    """Whether it has e2d's mark. Those of e2d 0.1 have none."""
    return certificate.serial_number >> _SERIAL_RANDOM_BITS == _SERIAL_MARK


def looks_own(certificate: x509.Certificate) -> bool:
    """Whether it has e2d's mark, or is laid out as by e2d 0.1, which named loopback."""
    extensions = tuple((type(e.value), e.critical) for e in certificate.extensions)
    return is_own(certificate) or (
        extensions == _EXTENSIONS_OF_0_1
        and alt_name("127.0.0.1") in alt_names_of(certificate)
    )


def make_authority(key: PrivateKey, lifetime: timedelta, now: datetime) -> Authority:
    """Make a CA with a name of its own, so that messages can tell two apart."""
    key_id = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    name = common_name(f"e2d CA {key_id.digest[:4].hex()}")
    builder = _begin(name, key, now, now + lifetime, ca=True).issuer_name(name)
    return Authority(_sign(builder, key), key)


def extend_authority(
    authority: Authority, lifetime: timedelta, now: datetime
) -> x509.Certificate:
    """The certificate of a root CA with another end. What it has signed stays valid."""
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
    for each in old.extensions:
        builder = builder.add_extension(each.value, each.critical)
    if not old.extensions:  # X.509 version 1
        builder = builder.add_extension(
            x509.BasicConstraints(ca=True, path_length=None), critical=True
        )
    return _sign(builder, authority.key)


def issue(
    request: LeafRequest, key: PrivateKey, authority: Authority, now: datetime
) -> x509.Certificate:
    """Issue the certificate of a key. It ends with the CA at the latest."""
    ca = authority.certificate
    end = min(now + request.lifetime, ca.not_valid_after_utc)
    builder = (
        _begin(request.subject, key, now, end, ca=False)
        .issuer_name(ca.subject)
        .add_extension(x509.ExtendedKeyUsage(request.usages), critical=False)
        .add_extension(_key_id(authority), critical=False)
    )
    if request.names:
        names = x509.SubjectAlternativeName(request.names)
        builder = builder.add_extension(names, critical=not request.subject)
    return _sign(builder, authority.key)


def _key_id(authority: Authority) -> x509.AuthorityKeyIdentifier:
    """The id that the CA gives its key: tools compute it in different ways."""
    for each in authority.certificate.extensions:
        if isinstance(each.value, x509.SubjectKeyIdentifier):
            return x509.AuthorityKeyIdentifier(each.value.digest, None, None)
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
