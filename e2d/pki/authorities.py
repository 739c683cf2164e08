"""Tells CAs apart by their keys."""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import sha256

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from e2d.model.trust import TrustedCAs
from e2d.pki.chains import is_signed_by
from e2d.pki.keys import PrivateKey


def ca_id(ca: x509.Certificate | PrivateKey) -> str:
    """The beginning of the SHA-256 of its public key, as backups name that too."""
    try:
        public = ca.public_key().public_bytes(
            Encoding.DER, PublicFormat.SubjectPublicKeyInfo
        )
    except (ValueError, UnsupportedAlgorithm):
        assert isinstance(ca, x509.Certificate)
        public = ca.public_bytes(Encoding.DER)
    return sha256(public).hexdigest()[:16]


def trusted_in(bundle: Sequence[x509.Certificate]) -> TrustedCAs:
    """The CAs of a file. Of the certificates for one key, the last to end counts."""
    ends: dict[str, int] = {}
    for each in bundle:
        name = ca_id(each)
        ends[name] = max(ends.get(name, 0), int(each.not_valid_after_utc.timestamp()))
    return ends


def issuer_of(
    chain: Sequence[x509.Certificate], bundle: Sequence[x509.Certificate]
) -> str | None:
    """The CA of a bundle that is nearest to the leaf of a chain, if any has signed."""
    signers = (ca for each in chain for ca in bundle if is_signed_by(each, ca))
    return next(map(ca_id, signers), None)
