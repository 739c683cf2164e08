"""
The keys for which backups are encrypted ("sealed").

Each backup has a random data key. It is stored with the backup, wrapped once for each
recipient, so that any of them can open the backup.

Note [Kinds of keys]
--------------------
- A **private key**, RSA or of an elliptic curve, such as the CA's. The public key or a
  certificate is enough to seal, but does not open. So a node can seal without the CA's
  key, or for an escrow key that lies in a safe.
- A **secret** of 32 bytes in a file.
- A **passphrase**, stretched by scrypt.

Each wrapped key names the key that opens it, so that messages can say which one is
missing. AES key wrap (RFC 3394) detects a wrong key by itself.

A key that opens backups can also sign, and what is enough to seal is enough to verify.
So nodes that only know an escrow's public key can check what its holder has signed.
"""

from __future__ import annotations

import hashlib
import hmac
import re
from base64 import b64decode, b64encode
from binascii import Error as Base64Error
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from typing import Protocol

from attrs import field, frozen
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.asymmetric.padding import MGF1, OAEP, PSS
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.hazmat.primitives.kdf.scrypt import Scrypt
from cryptography.hazmat.primitives.keywrap import (
    InvalidUnwrap,
    aes_key_unwrap,
    aes_key_wrap,
)
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    PublicFormat,
    load_pem_private_key,
    load_pem_public_key,
)

from e2d.archive.errors import KeyMissing, bad_snapshot
from e2d.archive.sealing import KEY_BYTES, WrappedKey
from e2d.formats.text_files import bytes_of, text_of

_OAEP = OAEP(mgf=MGF1(SHA256()), algorithm=SHA256(), label=None)
_PSS = PSS(mgf=MGF1(SHA256()), salt_length=SHA256.digest_size)
_MIN_RSA_BITS = 2048

# These cost 32 MiB, and are recommended by
# https://cheatsheetseries.owasp.org/cheatsheets/Password_Storage_Cheat_Sheet.html
_SCRYPT_N = 1 << 15
_SCRYPT_R = 8
_SCRYPT_P = 3

# The highest cost that a backup may demand: 128 MiB for some seconds.
_MAX_SCRYPT_N = 1 << 17
_MAX_SCRYPT_R = 8
_MAX_SCRYPT_P = 8

_MAX_PASSPHRASES = 4
"""
The maximum number of passphrases that one backup may list, since each costs an scrypt.

e2d encrypts for two at most.
"""

_PASSPHRASE = "a passphrase"  # noqa: S105 - what messages call any passphrase
_ID_BYTES = 8
_PEM = re.compile(rb"-----BEGIN ([A-Z0-9 ]+)-----")
_HEX = re.compile(rb"[0-9A-Fa-f]{64}")


class BadKey(Exception):
    """
    A file holds no key with which backups can be encrypted.

    The message is one line and reveals nothing of the file.
    """


class Key(Protocol):
    """
    A key that encrypts the data keys of backups and, unless public, decrypts them.
    """

    @property
    def name(self) -> str:
        """The name of this key in messages."""
        ...

    def wrap(self, key: bytes) -> WrappedKey:
        """Encrypt a backup's data key so that this key's holder can decrypt it."""
        ...

    def unwrap(self, wrapped: WrappedKey) -> bytes | None:
        """
        Use this key to decrypt the data key with which a backup is encrypted.

        :return: the data key; None if it was encrypted for another key, or if this key
            is public and cannot decrypt.
        :raises InvalidUnwrap: decryption with this key failed.
        :raises ValueError: ``wrapped`` is malformed.
        """
        ...

    def sign(self, message: bytes) -> bytes | None:
        """Sign a message; None if this is a public key."""
        ...

    def has_signed(self, message: bytes, signature: bytes) -> bool:
        """Whether this key, or its private key, made the signature of a message."""
        ...


@frozen
class PublicKey:
    """
    An RSA or elliptic curve public key, which encrypts backups but cannot decrypt.
    """

    _key: rsa.RSAPublicKey | ec.EllipticCurvePublicKey

    @property
    def name(self) -> str:
        """The key's name, from the start of the SHA-256 of its SubjectPublicKeyInfo."""
        info = self._key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
        return f"key {hashlib.sha256(info).digest()[:_ID_BYTES].hex()}"

    def wrap(self, key: bytes) -> WrappedKey:
        """Encrypt a backup's data key by RSA-OAEP, or by ECDH with an ephemeral key."""
        if isinstance(self._key, rsa.RSAPublicKey):
            wrapped = self._key.encrypt(key, _OAEP)
            return {"kind": "rsa", "for": self.name, "key": _to_base64(wrapped)}
        ephemeral = ec.generate_private_key(self._key.curve)
        shared = ephemeral.exchange(ec.ECDH(), self._key)
        point = _encode_point(ephemeral.public_key())
        return {
            "kind": "ec",
            "for": self.name,
            "with": _to_base64(point),
            "key": _to_base64(aes_key_wrap(_agreed_key(shared, point, self._key), key)),
        }

    def unwrap(self, wrapped: WrappedKey) -> bytes | None:  # noqa: ARG002 - as `Key`
        """Return None, since a public key cannot decrypt."""
        return None

    def sign(self, message: bytes) -> bytes | None:  # noqa: ARG002 - as `Key`
        """Return None, since a public key cannot sign."""
        return None

    def has_signed(self, message: bytes, signature: bytes) -> bool:
        """Whether the matching private key made the signature of a message."""
        try:
            if isinstance(self._key, rsa.RSAPublicKey):
                self._key.verify(signature, message, _PSS, SHA256())
            else:
                self._key.verify(signature, message, ec.ECDSA(SHA256()))
        except InvalidSignature:
            return False
        return True


@frozen
class PrivateKey:
    """An RSA or elliptic curve key pair, which encrypts and decrypts backups."""

    _key: rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey
    _public: PublicKey = field(init=False)

    @_public.default
    def _make_public(self) -> PublicKey:
        return PublicKey(self._key.public_key())

    @property
    def name(self) -> str:
        """The key's name in messages, which is the same as its public key's."""
        return self._public.name

    def wrap(self, key: bytes) -> WrappedKey:
        """Encrypt a backup's data key with the public half of this key."""
        return self._public.wrap(key)

    def unwrap(self, wrapped: WrappedKey) -> bytes | None:
        """Decrypt a backup's data key; None if it was encrypted for another key."""
        if wrapped.get("for") != self.name:
            return None
        if isinstance(self._key, rsa.RSAPrivateKey):
            return self._key.decrypt(_from_base64(wrapped, "key"), _OAEP)
        point = _from_base64(wrapped, "with")
        other = ec.EllipticCurvePublicKey.from_encoded_point(self._key.curve, point)
        shared = self._key.exchange(ec.ECDH(), other)
        agreed = _agreed_key(shared, point, self._key.public_key())
        return aes_key_unwrap(agreed, _from_base64(wrapped, "key"))

    def sign(self, message: bytes) -> bytes:
        """Sign a message by RSA-PSS or ECDSA, with SHA-256."""
        if isinstance(self._key, rsa.RSAPrivateKey):
            return self._key.sign(message, _PSS, SHA256())
        return self._key.sign(message, ec.ECDSA(SHA256()))

    def has_signed(self, message: bytes, signature: bytes) -> bool:
        """Whether this key made the signature of a message."""
        return self._public.has_signed(message, signature)


@frozen
class Secret:
    """A symmetric key of 32 random bytes, which encrypts and decrypts backups."""

    _secret: bytes = field(repr=False)

    @property
    def name(self) -> str:
        """The secret's name in messages, derived from it by a one-way function."""
        return f"secret {self._derived(b' name')[:_ID_BYTES].hex()}"

    def wrap(self, key: bytes) -> WrappedKey:
        """Encrypt a backup's data key with a key that is derived from the secret."""
        wrapped = aes_key_wrap(self._wrapping_key, key)
        return {"kind": "secret", "for": self.name, "key": _to_base64(wrapped)}

    def unwrap(self, wrapped: WrappedKey) -> bytes | None:
        """Decrypt a backup's data key; None if it was not encrypted for this secret."""
        if wrapped.get("for") != self.name:
            return None
        return aes_key_unwrap(self._wrapping_key, _from_base64(wrapped, "key"))

    def sign(self, message: bytes) -> bytes:
        """Sign by HMAC-SHA256, with a key that is derived from the secret."""
        return hmac.digest(self._derived(b" signature"), message, "sha256")

    def has_signed(self, message: bytes, signature: bytes) -> bool:
        """Whether this secret made the signature of a message."""
        return hmac.compare_digest(self.sign(message), signature)

    @property
    def signing_key(self) -> bytes:
        """The key that signs backup manifests, derived from this secret."""
        return self._derived(b" manifest")

    @property
    def _wrapping_key(self) -> bytes:
        return self._derived(b"")

    def _derived(self, use: bytes) -> bytes:
        return _derive(self._secret, b"e2d snapshot key" + use)


@frozen
class Passphrase:
    """
    A passphrase that encrypts and decrypts backups.

    :param salt: 16 random bytes, the scrypt salt for encrypting backups' data keys.
    :param misread: whether this is the wrong text that e2d 1.1 read from a passphrase
        file.
    :param weakened: whether e2d 1.1 read that same text from different files too.
    """

    _words: str = field(repr=False)
    _salt: bytes = field(eq=False)
    misread: bool = field(default=False, kw_only=True)
    weakened: bool = field(default=False, kw_only=True)

    @property
    def length(self) -> int:
        """The number of the passphrase's characters."""
        return len(self._words)

    @property
    def name(self) -> str:
        """
        The passphrase's label in messages. All passphrases share it, so it reveals
        nothing.
        """
        return _PASSPHRASE

    def wrap(self, key: bytes) -> WrappedKey:
        """
        Encrypt a backup's data key with the passphrase, and record scrypt's salt and
        cost.
        """
        stretched = _scrypt(self._words, self._salt, _SCRYPT_N, _SCRYPT_R, _SCRYPT_P)
        return {
            "kind": "scrypt",
            "for": self.name,
            "salt": _to_base64(self._salt),
            "n": _SCRYPT_N,
            "r": _SCRYPT_R,
            "p": _SCRYPT_P,
            "key": _to_base64(aes_key_wrap(stretched, key)),
        }

    def unwrap(self, wrapped: WrappedKey) -> bytes | None:
        """
        Decrypt a backup's data key with this passphrase; see `Key.unwrap`.

        :return: None if it was not encrypted for a passphrase, or scrypt's cost exceeds
            the limits.
        """
        stretched = self._stretched(wrapped)
        if stretched is None:
            return None
        return aes_key_unwrap(stretched, _from_base64(wrapped, "key"))

    def opens(self, wrapped: Sequence[WrappedKey]) -> bool:
        """
        Whether this passphrase decrypts one of the encrypted copies of a backup's data
        key.
        """
        return self.signing_key(wrapped) is not None

    def signing_key(self, wrapped: Sequence[WrappedKey]) -> bytes | None:
        """
        Derive a backup's signing key from this passphrase; None unless the passphrase
        decrypts that backup.

        It comes from the same scrypt result that encrypts the backup's data key. So the
        signature makes guessing the passphrase no cheaper, and a reader runs scrypt
        only once.

        :param wrapped: the encrypted copies of the backup's data key.
        """
        entries = [entry for entry in wrapped if entry.get("kind") == "scrypt"]
        for entry in entries[:_MAX_PASSPHRASES]:
            with suppress(InvalidUnwrap, ValueError):
                if self.unwrap(entry) and (stretched := self._stretched(entry)):
                    return _derive(stretched, b"e2d snapshot passphrase signature")
        return None

    def _stretched(self, wrapped: WrappedKey) -> bytes | None:
        if wrapped.get("kind") != "scrypt":
            return None
        n = wrapped.get("n")
        r = wrapped.get("r")
        p = wrapped.get("p")
        if not (isinstance(n, int) and isinstance(r, int) and isinstance(p, int)):
            return None
        if n > _MAX_SCRYPT_N or r > _MAX_SCRYPT_R or p > _MAX_SCRYPT_P:
            return None
        return _scrypt(self._words, _from_base64(wrapped, "salt"), n, r, p)

    def sign(self, message: bytes) -> bytes:
        """
        Sign a message by running scrypt on the passphrase, with the message as salt.
        """
        return _scrypt(self._words, message, _SCRYPT_N, _SCRYPT_R, _SCRYPT_P)

    def has_signed(self, message: bytes, signature: bytes) -> bool:
        """Whether this passphrase made the signature of a message."""
        return hmac.compare_digest(self.sign(message), signature)


def unwrap_key(
    wrapped: Sequence[WrappedKey],
    keys: Sequence[Key],
    files: Mapping[str, str] | None = None,
) -> bytes:
    """
    Decrypt a backup's data key with the first of the given keys that fits.

    :param wrapped: the data key, wrapped for each recipient.
    :param files: the configured file of each public key, by the key's name.
    :raises KeyMissing: none of our keys opens it; the message names those that would.
    :raises ArchiveError: it is damaged.
    """
    if sum(entry.get("kind") == "scrypt" for entry in wrapped) > _MAX_PASSPHRASES:
        raise bad_snapshot("is damaged: it lists too many passphrases")
    for entry in wrapped:
        for key in keys:
            try:
                data_key = key.unwrap(entry)
            except (InvalidUnwrap, ValueError):
                continue  # another passphrase, or damaged
            if data_key is not None and len(data_key) == KEY_BYTES:
                return data_key
    names = (str(entry.get("for"))[:40] for entry in wrapped)
    described = {name: _describe_key(name, files or {}) for name in names}
    ours = dict.fromkeys(key.name for key in keys if not isinstance(key, PublicKey))
    only = f", but e2d has only {', '.join(ours)}" if ours else ""
    if _PASSPHRASE in described and _PASSPHRASE in ours:
        described[_PASSPHRASE] = "a different passphrase"
        only = ""
    wanted = " or ".join(described.values()) + only
    raise KeyMissing(f"decrypting the backup needs {wanted}", to_open=True)


def _describe_key(name: str, files: Mapping[str, str]) -> str:
    if name in files:
        return f"{name} (the private key of {files[name]})"
    return ascii(name)[1:-1]  # escaped, without the quotes


@lru_cache(maxsize=32)  # the files are read for each segment, and RSA is slow to load
def parse_key(content: bytes) -> PrivateKey | PublicKey | Secret:
    """
    Parse the content of a key file.

    :param content: a private key, public key or certificate in PEM, or a secret of 32
        bytes in hexadecimal or base64.
    :raises BadKey: it is none of these.
    """
    blocks = _PEM.findall(content)
    if not blocks:
        return Secret(_parse_secret(text_of(content).encode().strip()))
    try:
        return _checked_key(_load_pem(content, blocks))
    except (ValueError, UnsupportedAlgorithm):
        raise BadKey(
            "the file has no key in a supported format: use a PEM key or certificate"
        ) from None
    except TypeError:
        raise BadKey(
            "the key is encrypted with a passphrase: use an unencrypted key"
        ) from None


def _checked_key(key: object) -> PrivateKey | PublicKey:
    match key:
        case rsa.RSAPrivateKey() | rsa.RSAPublicKey() if key.key_size < _MIN_RSA_BITS:
            raise BadKey(
                f"the RSA key has fewer than {_MIN_RSA_BITS} bits: use a longer key"
            )
        case rsa.RSAPrivateKey() | ec.EllipticCurvePrivateKey():
            return PrivateKey(key)
        case rsa.RSAPublicKey() | ec.EllipticCurvePublicKey():
            return PublicKey(key)
        case _:
            raise BadKey("this kind of key cannot encrypt snapshots: use RSA or ECDSA")


def _load_pem(content: bytes, blocks: Sequence[bytes]) -> object:
    if any(label.endswith(b"PRIVATE KEY") for label in blocks):
        return load_pem_private_key(content, password=None)
    if b"CERTIFICATE" not in blocks:
        return load_pem_public_key(content)
    from cryptography import x509  # noqa: PLC0415 - 2 MB, and few keys need it

    return x509.load_pem_x509_certificate(content).public_key()


def _parse_secret(text: bytes) -> bytes:
    if _HEX.fullmatch(text) is not None:
        return bytes.fromhex(text.decode("ascii"))
    try:
        secret = b64decode(text, validate=True)
    except Base64Error:
        secret = b""
    if len(secret) != KEY_BYTES:
        raise BadKey(
            "the file holds neither a PEM key or certificate, nor 32 bytes in"
            " hexadecimal or base64 (create these with `openssl rand -hex 32`); for a"
            " passphrase use `snapshot.passphraseFile`"
        )
    return secret


def _agreed_key(shared: bytes, point: bytes, to: ec.EllipticCurvePublicKey) -> bytes:
    return _derive(shared, b"e2d snapshot key" + point + _encode_point(to))


def _encode_point(key: ec.EllipticCurvePublicKey) -> bytes:
    return key.public_bytes(Encoding.X962, PublicFormat.UncompressedPoint)


def _derive(secret: bytes, use: bytes) -> bytes:
    return HKDF(algorithm=SHA256(), length=KEY_BYTES, salt=None, info=use).derive(
        secret
    )


@lru_cache(maxsize=64)  # hundreds of segments share a salt, and signatures recur
def _scrypt(words: str, salt: bytes, n: int, r: int, p: int) -> bytes:
    return Scrypt(salt=salt, length=KEY_BYTES, n=n, r=r, p=p).derive(bytes_of(words))


def _to_base64(content: bytes) -> str:
    return b64encode(content).decode("ascii")


def _from_base64(wrapped: WrappedKey, field_name: str) -> bytes:
    """
    Decode a base64 field of a wrapped key.

    :raises ValueError: the field is missing, or not in base64.
    """
    value = wrapped.get(field_name)
    return b64decode(value if isinstance(value, str) else "?", validate=True)
