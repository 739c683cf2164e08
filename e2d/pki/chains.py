"""
Builds chains from a certificate to its CA, and applies the limits of each CA. Pure.

The rules are those of ``Certificate.Verify`` in Go, by which etcd and most of its
clients decide: https://github.com/golang/go/blob/master/src/crypto/x509/verify.go
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from hashlib import sha256
from ipaddress import IPv4Network, IPv6Network

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.hashes import MD5, SHA1
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from cryptography.x509.oid import ExtendedKeyUsageOID

from e2d.model.trust import TrustedCAs
from e2d.pki.keys import PrivateKey

type Chain = tuple[x509.Certificate, ...]
"""A certificate chain, in which each certificate is followed by its issuer."""

MAX_SIGNATURE_CHECKS = 100
"""The most signatures to check in building chains: Go's ``maxChainSignatureChecks``."""

_POLICY_MAPPINGS = x509.ObjectIdentifier("2.5.29.33")
"""
The OID of the policy mappings extension. ``cryptography`` does not know it, but Go 1.24
does (``processExtensions``).
"""


def _extension[E: x509.ExtensionType](
    certificate: x509.Certificate, kind: type[E]
) -> E | None:
    try:
        return certificate.extensions.get_extension_for_class(kind).value
    except x509.ExtensionNotFound:
        return None


def is_signed_by(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    """Whether a CA has directly signed a certificate."""
    try:
        if digest := _weak_digest(certificate):
            _verify_weak(certificate, issuer, digest)
        else:
            certificate.verify_directly_issued_by(issuer)
    except (ValueError, TypeError, InvalidSignature):
        return False
    except UnsupportedAlgorithm:
        return True  # Go may know the algorithm
    return may_sign(issuer)


def _weak_digest(certificate: x509.Certificate) -> SHA1 | MD5 | None:
    with suppress(UnsupportedAlgorithm):
        digest = certificate.signature_hash_algorithm
        return digest if isinstance(digest, SHA1 | MD5) else None
    return None


def _verify_weak(
    certificate: x509.Certificate, issuer: x509.Certificate, digest: SHA1 | MD5
) -> None:
    """
    Verify a certificate's SHA-1 or MD5 signature.

    ``cryptography`` refuses these hashes, which would look as if another CA had signed.
    """
    key = issuer.public_key()
    signed = certificate.tbs_certificate_bytes
    if isinstance(key, rsa.RSAPublicKey):
        key.verify(certificate.signature, signed, padding.PKCS1v15(), digest)
    elif isinstance(key, ec.EllipticCurvePublicKey):
        key.verify(certificate.signature, signed, ec.ECDSA(digest))
    else:
        raise InvalidSignature


def may_sign(issuer: x509.Certificate) -> bool:
    """Whether a certificate is that of a CA."""
    if issuer.version is not x509.Version.v3:
        return True
    constraints = _extension(issuer, x509.BasicConstraints)
    return constraints is not None and constraints.ca


def find_chains(sent: Chain, roots: Sequence[x509.Certificate]) -> Iterator[Chain]:
    """
    The chains from a leaf to one of the roots, the shortest first.

    There may be several: files also hold expired CAs, and one CA may be signed by
    several others.

    :param sent: the certificates in the leaf's file, the leaf first.
    """
    known = tuple(dict.fromkeys((*roots, *sent)))
    chains = deque([sent[:1]])
    checks = MAX_SIGNATURE_CHECKS
    while chains:
        chain = chains.popleft()
        if chain[-1] in roots:
            yield chain
            continue
        named = [
            ca for ca in known if ca.subject == chain[-1].issuer and ca not in chain
        ]
        chains.extend(
            (*chain, ca) for ca in named[:checks] if is_signed_by(chain[-1], ca)
        )
        checks = max(0, checks - len(named))


def issuers_of(ca: x509.Certificate, known: Sequence[x509.Certificate]) -> Chain:
    """The known CAs above a CA, up to the root."""
    newest = sorted(known, key=lambda other: other.not_valid_after_utc, reverse=True)
    chain = [ca]
    while chain[-1].issuer != chain[-1].subject:
        others = (other for other in newest if other not in chain)
        issuer = next(
            (other for other in others if is_signed_by(chain[-1], other)), None
        )
        if issuer is None:
            break
        chain.append(issuer)
    return tuple(chain[1:])


def allows_use(certificate: x509.Certificate, usage: x509.ObjectIdentifier) -> bool:
    """
    Whether a certificate allows an extended key usage. Every certificate of a chain has
    to.
    """
    granted = _extension(certificate, x509.ExtendedKeyUsage)
    wanted = {usage, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE}
    return granted is None or not wanted.isdisjoint(granted)


def alt_names_of(certificate: x509.Certificate) -> tuple[x509.GeneralName, ...]:
    """A certificate's subject alternative names, of all kinds."""
    return tuple(_extension(certificate, x509.SubjectAlternativeName) or ())


def may_certify(ca: x509.Certificate, name: x509.GeneralName) -> bool:
    """Whether the name constraints of a CA allow a DNS name or an address below it."""
    constraints = _extension(ca, x509.NameConstraints)
    if constraints is None or not isinstance(name, x509.DNSName | x509.IPAddress):
        return True
    permitted = _matches(name, constraints.permitted_subtrees or ())
    excluded = _matches(name, constraints.excluded_subtrees or ())
    return (any(permitted) or not permitted) and not any(excluded)


def _matches(
    name: x509.GeneralName, subtrees: Iterable[x509.GeneralName]
) -> list[bool]:
    """Test a name against each name constraint of its own type, DNS or IP."""
    trees = [subtree.value for subtree in subtrees if type(subtree) is type(name)]
    return [
        name.value in tree
        if isinstance(tree, IPv4Network | IPv6Network)
        else _in_domain(name.value.lower(), tree.lower())
        for tree in trees
    ]


def _in_domain(name: str, domain: str) -> bool:
    """Whether a DNS name is in a domain. A leading dot excludes the domain itself."""
    return not domain or name == domain or name.endswith(f".{domain.removeprefix('.')}")


def fault_of(certificate: x509.Certificate, *, trusted: bool = False) -> str | None:
    """
    Why Go refuses a certificate for any purpose, as a clause; None if it does not.

    :param trusted: whether it is in the CA file, so that its signature is not checked.
    """
    if not trusted and (digest := _weak_digest(certificate)):
        return f"is signed with {digest.name.upper()}, a hash that etcd refuses"
    for extension in certificate.extensions:
        is_unknown = isinstance(extension.value, x509.UnrecognizedExtension)
        if extension.critical and is_unknown and extension.oid != _POLICY_MAPPINGS:
            return f"has the unknown critical extension {extension.oid.dotted_string}"
    return None


def chain_faults(chain: Chain) -> Iterator[tuple[x509.Certificate, str]]:
    """
    Yield each certificate for which Go refuses a chain, with the reason.

    Dates and extended key usages are not checked here.
    """
    for certificate in chain:
        if fault := fault_of(certificate, trusted=certificate is chain[-1]):
            yield certificate, fault
    for below, ca in enumerate(chain[1:]):
        usage = _extension(ca, x509.KeyUsage)
        if usage is not None and not usage.key_cert_sign:
            yield ca, "lacks the key usage keyCertSign"
        basic = _extension(ca, x509.BasicConstraints)
        if basic and basic.path_length is not None and below > basic.path_length:
            yield ca, f"allows only {basic.path_length} CAs below itself"
        refused = [name for name in alt_names_of(chain[0]) if not may_certify(ca, name)]
        if refused:
            yield ca, f"may not certify {refused[0].value}"


def ca_id(ca: x509.Certificate | PrivateKey) -> str:
    """
    A CA's ID: the start of the SHA-256 of its public key. Backups use the same ID.
    """
    try:
        public = ca.public_key().public_bytes(
            Encoding.DER, PublicFormat.SubjectPublicKeyInfo
        )
    except (ValueError, UnsupportedAlgorithm):
        assert isinstance(ca, x509.Certificate)
        public = ca.public_bytes(Encoding.DER)
    return sha256(public).hexdigest()[:16]


def trusted_in(bundle: Sequence[x509.Certificate]) -> TrustedCAs:
    """
    Map the ID of each CA in a bundle to its expiry time. Of several certificates for
    one key, the last to expire counts.
    """
    ends: dict[str, int] = {}
    for ca in bundle:
        name = ca_id(ca)
        ends[name] = max(ends.get(name, 0), int(ca.not_valid_after_utc.timestamp()))
    return ends


def issuer_of(
    chain: Sequence[x509.Certificate], bundle: Sequence[x509.Certificate]
) -> str | None:
    """
    The ID of the bundle's CA that has signed a chain nearest to its leaf; None if no CA
    of the bundle has signed it.
    """
    signers = (
        ca for certificate in chain for ca in bundle if is_signed_by(certificate, ca)
    )
    return next(map(ca_id, signers), None)
