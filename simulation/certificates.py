"""Throw-away certificates for tests that need TLS."""

from __future__ import annotations

import ssl
from collections.abc import Sequence
from datetime import datetime, timedelta
from ipaddress import ip_address
from pathlib import Path

from attrs import evolve, frozen
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

__all__ = ["BOTH_USES", "LOOPBACK", "TestAuthority", "TestLeaf", "trusting"]

LOOPBACK = ("localhost", "127.0.0.1", "127.0.0.2", "127.0.0.3", "127.0.0.4", "::1")

BOTH_USES = (ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH)

TestKey = ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey

_LIFETIME = timedelta(days=2)


@frozen
class TestLeaf:
    """Paths of a certificate and its key in PEM format."""

    cert: Path
    key: Path


@frozen
class TestAuthority:
    """
    A CA whose files are in a directory.

    :param directory: where everything is written, including ``ca.crt``.
    :param now: an aware datetime, around which everything is valid.
    """

    directory: Path
    now: datetime
    _key: ec.EllipticCurvePrivateKey
    _name: x509.Name

    @classmethod
    def make(
        cls, directory: Path, now: datetime, name: str = "test authority"
    ) -> TestAuthority:
        """Make the CA's key and certificate."""
        key = ec.generate_private_key(ec.SECP256R1())
        made = cls(directory, now, key, _name_of(name))
        made.sign(made, directory)
        return made

    def sign(
        self,
        other: TestAuthority,
        directory: Path,
        until: datetime | None = None,
        *,
        path_length: int | None = None,
        more: Sequence[x509.ExtensionType] = (),
    ) -> TestAuthority:
        """
        Certify another CA with this one, and write it to a directory that exists.

        :param more: further extensions.
        """
        since, until = self.now - _LIFETIME, until or self.now + _LIFETIME
        key = other._key.public_key()
        builder = _unsigned(other._name, self._name, key, since, until).add_extension(
            x509.BasicConstraints(ca=True, path_length=path_length), True
        )
        for each in more:
            builder = builder.add_extension(each, False)
        certificate = builder.sign(self._key, hashes.SHA256())
        _write_certificate(directory / "ca.crt", certificate)
        return evolve(other, directory=directory)

    @property
    def ca(self) -> Path:
        """The CA's certificate in PEM format."""
        return self.directory / "ca.crt"

    def write_key(self) -> Path:
        """Write the CA's key beside its certificate."""
        path = self.directory / "ca.key"
        _write_key(path, self._key)
        return path

    def issue(
        self,
        common_name: str,
        *,
        names: Sequence[str] = LOOPBACK,
        usages: Sequence[x509.ObjectIdentifier] = BOTH_USES,
        since: datetime | None = None,
        until: datetime | None = None,
        key: TestKey | None = None,
        more: Sequence[x509.ExtensionType] = (),
    ) -> TestLeaf:
        """
        Issue a leaf for server and client, valid for loopback addresses by default.

        :param common_name: also the name of its files, which are replaced.
        :param names: DNS names and addresses; may be empty. The prefix ``DNS:`` makes a
            DNS name of an address.
        :param usages: extended key usages; empty allows every use.
        :param more: further extensions.
        """
        key = key or ec.generate_private_key(ec.SECP256R1())
        builder = _unsigned(
            _name_of(common_name),
            self._name,
            key.public_key(),
            since or self.now - _LIFETIME,
            until or self.now + _LIFETIME,
        )
        if names:
            alternatives = x509.SubjectAlternativeName(map(_alternative, names))
            builder = builder.add_extension(alternatives, False)
        if usages:
            builder = builder.add_extension(x509.ExtendedKeyUsage(usages), False)
        for each in more:
            builder = builder.add_extension(each, False)
        leaf = TestLeaf(
            self.directory / f"{common_name}.crt", self.directory / f"{common_name}.key"
        )
        _write_certificate(leaf.cert, builder.sign(self._key, hashes.SHA256()))
        _write_key(leaf.key, key)
        return leaf


def trusting(ca: Path | str) -> ssl.SSLContext:
    """
    A client's context for servers with certificates of a `TestAuthority`.

    Like many of users' own, these lack the key identifiers that Python 3.13 asks for.
    """
    context = ssl.create_default_context(cafile=ca)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def _alternative(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ip_address(name))
    except ValueError:
        return x509.DNSName(name.removeprefix("DNS:"))


def _name_of(common_name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])


def _unsigned(
    subject: x509.Name,
    issuer: x509.Name,
    key: ec.EllipticCurvePublicKey | ed25519.Ed25519PublicKey,
    since: datetime,
    until: datetime,
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(since)
        .not_valid_after(until)
    )


def _write_certificate(path: Path, certificate: x509.Certificate) -> None:
    path.write_bytes(certificate.public_bytes(serialization.Encoding.PEM))


def _write_key(path: Path, key: TestKey) -> None:
    path.touch(mode=0o600)
    pem = key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )
    path.write_bytes(pem)
