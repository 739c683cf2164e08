"""
Encrypts a table's values with AES-256-GCM, and uses HMAC-SHA-256 for the etcd keys by
which they are found.

The AES and HMAC keys are derived with HKDF-SHA-256 from the application's key and the
table's random salt, called its generation. So equal values in two tables can't be
recognized, and the limit of 2**32 random nonces (NIST SP 800-38D, 8.3) holds for each
table anew after each key rotation.
"""

from __future__ import annotations

import hmac
import os
from base64 import b64decode, b64encode
from collections.abc import Sequence
from contextlib import suppress

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from e2d.e2db.errors import UsageError

_KEY_BYTES = 32
_NONCE_BYTES = 12
_HASH_BYTES = 16
_FROM_URL_SAFE = bytes.maketrans(b"-_", b"+/")
"""With ``altchars``, Python 3.15 warns of the standard alphabet."""


def generate_key() -> str:
    """Make a new key for encrypted fields and tables: 32 random bytes in base64."""
    return b64encode(os.urandom(_KEY_BYTES)).decode()


def parse_keys(given: Sequence[str | bytes]) -> list[bytes]:
    """Read encryption keys of 32 bytes, raw or in base64. Passwords are refused."""
    if not isinstance(given, list | tuple):
        raise UsageError("keys must be a list: write keys=[key]")
    return [_parse_key(key, place) for place, key in enumerate(given)]


def _parse_key(given: str | bytes, place: int) -> bytes:
    if isinstance(given, bytes) and len(given) == _KEY_BYTES:
        return given
    with suppress(ValueError, AttributeError):
        text = given.strip().encode() if isinstance(given, str) else given.strip()
        key = b64decode(text.translate(_FROM_URL_SAFE), validate=True)
        if len(key) == _KEY_BYTES:
            return key
    raise UsageError(
        f"keys[{place}] is not {_KEY_BYTES} bytes, raw or in base64: make one with "
        "e2db.generate_key()"
    )


class Cipher:
    """
    Encrypts and hashes the values of a table, with keys that are derived anew for each
    migration of the table.

    :ivar key_check: a fingerprint that identifies the application's encryption key, and
        reveals nothing else about it.
    """

    def __init__(self, key: bytes, generation: str) -> None:
        def derive(purpose: bytes) -> bytes:
            return HKDF(SHA256(), _KEY_BYTES, generation.encode(), purpose).derive(key)

        self._aes = AESGCM(derive(b"e2db values"))
        self._hash_key = derive(b"e2db indexes")
        self.key_check = derive(b"e2db check")[:_HASH_BYTES].hex()

    def encrypt(self, plain: bytes, place: bytes) -> bytes:
        """
        Encrypt a value, and return the nonce, the ciphertext and the tag.

        :param place: associated data, which must be the same for decryption.
        """
        nonce = os.urandom(_NONCE_BYTES)
        return nonce + self._aes.encrypt(nonce, plain, place)

    def decrypt(self, encrypted: bytes, place: bytes) -> bytes:
        """
        Decrypt a value that `encrypt` encrypted with the same associated data,
        ``place``.

        :raises ValueError: the value was changed or moved.
        """
        try:
            return self._aes.decrypt(
                encrypted[:_NONCE_BYTES], encrypted[_NONCE_BYTES:], place
            )
        except InvalidTag:
            raise ValueError("the ciphertext was changed or moved") from None

    def hash(self, field: str, value: bytes) -> bytes:
        """The keyed hash that stands for an encrypted field's value in an etcd key."""
        digest = hmac.digest(self._hash_key, field.encode() + b"\0" + value, "sha256")
        return digest[:_HASH_BYTES].hex().encode()
