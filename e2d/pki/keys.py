"""Makes, reads and writes private keys. Their randomness is OpenSSL's own."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

PrivateKey = rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey

KEY_TYPES: Mapping[str, Callable[[], PrivateKey]] = {
    "p256": lambda: ec.generate_private_key(ec.SECP256R1()),
    "p384": lambda: ec.generate_private_key(ec.SECP384R1()),
    "rsa2048": lambda: rsa.generate_private_key(65537, 2048),
    "rsa3072": lambda: rsa.generate_private_key(65537, 3072),
    "rsa4096": lambda: rsa.generate_private_key(65537, 4096),
}
"""
The function that generates each type of private key. These are the types that Go and
every build of gRPC accept.
"""

DEFAULT_KEY_TYPE = "p256"


def load_key(content: bytes) -> PrivateKey:
    """
    Load the first private key of a file in PEM.

    :raises ValueError: with a clause that follows the file's name in a message.
    """
    try:
        # The file is the operator's own, and proving RSA's primes takes up to a second.
        key = serialization.load_pem_private_key(
            content, password=None, unsafe_skip_rsa_key_validation=True
        )
    except TypeError:
        raise ValueError(
            "is encrypted with a passphrase, which e2d and etcd cannot prompt for"
        ) from None
    except (ValueError, UnsupportedAlgorithm):
        raise ValueError("contains no valid PEM private key") from None
    if isinstance(key, PrivateKey):
        return key
    raise ValueError(
        "contains a key of an unsupported type (not RSA, ECDSA or Ed25519)"
    )


def key_pem(key: PrivateKey) -> bytes:
    """
    Encode a CA's private key, or an escrow key, as PEM.

    RSA is in PKCS #1, the only form in which Go e2d reads a CA's key.
    """
    formats = serialization.PrivateFormat
    is_ed25519 = isinstance(key, ed25519.Ed25519PrivateKey)
    return key.private_bytes(
        serialization.Encoding.PEM,
        formats.PKCS8 if is_ed25519 else formats.TraditionalOpenSSL,
        serialization.NoEncryption(),
    )


def leaf_key_pem(key: PrivateKey) -> bytes:
    """
    Encode the private key of a client, server or peer certificate as PEM.

    It is in PKCS #8, the only form that Java's Netty reads without a further library.
    Go and OpenSSL read every form.
    """
    return key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )


def belongs_to(key: PrivateKey, certificate: x509.Certificate) -> bool:
    """Whether a private key matches a certificate's public key."""
    try:
        return certificate.public_key() == key.public_key()
    except (ValueError, UnsupportedAlgorithm):
        return False


def key_type_of(certificate: x509.Certificate) -> str:
    """The type of a certificate's key, written as in `KEY_TYPES`, or ``other``."""
    try:
        key = certificate.public_key()
    except (ValueError, UnsupportedAlgorithm):
        return "other"
    if isinstance(key, rsa.RSAPublicKey):
        return f"rsa{key.key_size}"
    return f"p{key.key_size}" if isinstance(key, ec.EllipticCurvePublicKey) else "other"
