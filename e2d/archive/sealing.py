r"""
Encrypts and authenticates snapshots, which is called sealing here.

Somebody who can access the store can then neither read a snapshot nor change it.

Note [The sealed format]
------------------------
::

    "e2d sealed 1\n"
    length of the header   4 bytes, big endian
    header                 JSON: {"keys": [...]}, the data key for each recipient
    chunks                 `CHUNK_BYTES` each, the last one at most, each with the 16
                           bytes that AES-GCM adds

Each object has a random data key, with which AES-256-GCM encrypts the chunks. The nonce
of a chunk is its number and a byte that is 1 for the last chunk only. The SHA-256 of
all that precedes the chunks is the associated data of each. So changed, moved, missing
and foreign chunks, a changed header and a missing end are all noticed before a byte of
the chunk is used.

This is the STREAM construction (Hoang, Reyhanitabar, Rogaway, Vizár: "Online
Authenticated-Encryption and its Nonce-Reuse Misuse-Resistance", 2015).

Note [The original's sealed format]
-----------------------------------
The original e2d wrote this, and `unseal_original` reads it::

    "ENCRYPTED:"
    size          of the content, a signed variable-length integer as Go writes it
    IV            16 bytes
    ciphertext    AES-256 in counter mode
    MAC           32 bytes, HMAC with SHA-512/256 over the content, by the same key

Only the content is authenticated, and only at its end. So a reader must not use any of
it before everything was read.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import count

from attrs import define, field
from cryptography.exceptions import InvalidSignature, InvalidTag
from cryptography.hazmat.primitives.ciphers import Cipher
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.ciphers.algorithms import AES256
from cryptography.hazmat.primitives.ciphers.modes import CTR
from cryptography.hazmat.primitives.hashes import SHA512_256
from cryptography.hazmat.primitives.hmac import HMAC

from e2d.archive.database import HEAD_BYTES, is_database
from e2d.archive.errors import ArchiveError, bad_snapshot


@define(eq=False)
class ByteReader:
    """
    Reads any number of bytes from an iterator of pieces.

    :param source: the pieces, none of them empty.
    """

    _source: Iterator[bytes]
    _buffer: bytes = field(default=b"", init=False)
    _taken: int = field(default=0, init=False)

    def peek(self, size: int) -> bytes:
        """
        Return the next ``size`` bytes without consuming them; fewer only at the end.
        """
        self._buffer = self.read(size) + self._buffer[self._taken :]
        self._taken = 0
        return self._buffer[:size]

    def read(self, size: int) -> bytes:
        """Read exactly ``size`` bytes; fewer only at the end of the stream."""
        pieces = []
        while size > 0 and (piece := self.read_some(size)):
            pieces.append(piece)
            size -= len(piece)
        return pieces[0] if len(pieces) == 1 else b"".join(pieces)

    def read_some(self, size: int) -> bytes:
        """
        Read up to ``size`` bytes from one piece of the input stream; none only at the
        stream's end.
        """
        self._buffer = self._buffer or next(self._source, b"")
        piece = self._buffer[self._taken : self._taken + size]
        self._taken += size
        if self._taken >= len(self._buffer):
            self._buffer = b""
            self._taken = 0
        return piece


MAGIC = b"e2d sealed 1\n"

KEY_BYTES = 32
CHUNK_BYTES = 256 * 1024
TAG_BYTES = 16
_LENGTH_BYTES = 4
_COUNTER_BYTES = 11

_MAX_HEADER_BYTES = 64 * 1024
"""The maximum size of an encryption header; ample for dozens of recipients."""

type WrappedKey = Mapping[str, object]
"""A backup's data key, encrypted for one recipient; see `e2d.archive.recipients`."""


@define(eq=False)
class Sealer:
    """
    Encrypts a snapshot as a stream of chunks; see Note [The sealed format].

    :param key: the data key: 32 random bytes that never sealed anything else.
    :param wrapped: the data key, wrapped for each recipient.
    """

    _key: bytes = field(repr=False)
    _wrapped: Sequence[WrappedKey]
    _buffer: bytearray = field(factory=bytearray, init=False)
    _chunk_count: int = field(default=0, init=False)
    _header_digest: bytes = field(default=b"", init=False)
    _cipher: AESGCM = field(init=False)

    def __attrs_post_init__(self) -> None:
        self._cipher = AESGCM(self._key)

    def update(self, data: bytes) -> bytes:
        """Buffer more data, and encrypt each chunk that is known not to be the last."""
        sealed = [] if self._header_digest else [self._write_header()]
        self._buffer += data
        at = 0
        while len(self._buffer) - at > CHUNK_BYTES:
            chunk = bytes(self._buffer[at : at + CHUNK_BYTES])
            sealed.append(self._seal(chunk, last=False))
            at += CHUNK_BYTES
        del self._buffer[:at]
        return b"".join(sealed)

    def finish(self) -> bytes:
        """Encrypt and return the last chunk of the snapshot."""
        begin = b"" if self._header_digest else self._write_header()
        return begin + self._seal(bytes(self._buffer), last=True)

    def _write_header(self) -> bytes:
        header = json.dumps({"keys": [dict(key) for key in self._wrapped]}).encode()
        assert len(header) <= _MAX_HEADER_BYTES
        before = MAGIC + len(header).to_bytes(_LENGTH_BYTES, "big") + header
        self._header_digest = hashlib.sha256(before).digest()
        return before

    def _seal(self, chunk: bytes, *, last: bool) -> bytes:
        nonce = _nonce(self._chunk_count, last=last)
        self._chunk_count += 1
        return self._cipher.encrypt(nonce, chunk, self._header_digest)


def unseal(
    source: ByteReader, unwrap: Callable[[Sequence[WrappedKey]], bytes]
) -> Iterator[bytes]:
    """
    Decrypt a snapshot that `Sealer` encrypted, chunk by chunk.

    :param unwrap: returns the data key, given its wrapped forms; raises `ArchiveError`
        if we have no key that opens it.
    :raises ArchiveError: it is damaged, or can't be opened.
    """
    wrapped, header_digest = read_header(source)
    cipher = AESGCM(unwrap(wrapped))
    sealed = source.read(CHUNK_BYTES + TAG_BYTES)
    for number in count():
        # The last chunk is the one that nothing follows. Its nonce has to agree.
        following = source.read(CHUNK_BYTES + TAG_BYTES)
        nonce = _nonce(number, last=not following)
        try:
            chunk = cipher.decrypt(nonce, sealed, header_digest)
        except InvalidTag:
            what = "damaged" if following else "truncated, or damaged at its end"
            raise bad_snapshot(
                f"is {what}: chunk {number + 1} cannot be decrypted"
            ) from None
        if chunk:
            yield chunk
        if not following:
            return
        sealed = following


def read_header(source: ByteReader) -> tuple[Sequence[WrappedKey], bytes]:
    """
    Read an encrypted snapshot's header, and return its wrapped keys and its SHA-256.

    :raises ArchiveError: it is damaged.
    """
    magic = source.read(len(MAGIC))
    length = source.read(_LENGTH_BYTES)
    if int.from_bytes(length, "big") > _MAX_HEADER_BYTES:
        raise bad_snapshot("is damaged: its encryption header is too long")
    header = source.read(int.from_bytes(length, "big"))
    return _wrapped_keys(header), hashlib.sha256(magic + length + header).digest()


def _nonce(number: int, *, last: bool) -> bytes:
    return number.to_bytes(_COUNTER_BYTES, "big") + bytes([last])


def _wrapped_keys(header: bytes) -> Sequence[WrappedKey]:
    try:
        keys = json.loads(header)["keys"]
    except (ValueError, RecursionError, KeyError, TypeError):
        keys = None
    if not isinstance(keys, list) or not all(isinstance(key, dict) for key in keys):
        raise bad_snapshot("is damaged: its encryption header is invalid")
    return keys


ORIGINAL_MAGIC = b"ENCRYPTED:"

_IV_BYTES = 16
_MAC_BYTES = 32
_MAX_VARINT_BYTES = 10
_PIECE_BYTES = 256 * 1024


def unseal_original(source: ByteReader, keys: Sequence[bytes]) -> Iterator[bytes]:
    """
    Decrypt a snapshot that Go e2d encrypted; see Note [The original's sealed format].

    :param keys: candidates, derived from CA keys as the original e2d does.
    :raises ArchiveError: none of the keys fits, or it is damaged. The damage may show
        only at the end.
    """
    source.read(len(ORIGINAL_MAGIC))
    left = _read_varint(source)
    iv = source.read(_IV_BYTES)
    if len(iv) < _IV_BYTES:
        raise bad_snapshot("is truncated")
    key = _find_key(keys, iv, source.peek(HEAD_BYTES))
    cipher = Cipher(AES256(key), CTR(iv)).decryptor()
    code = HMAC(key, SHA512_256())
    while left > 0:
        piece = cipher.update(source.read_some(min(left, _PIECE_BYTES)))
        if not piece:
            raise bad_snapshot("is truncated")
        code.update(piece)
        left -= len(piece)
        yield piece
    try:
        code.verify(source.read(_MAC_BYTES))
    except InvalidSignature:
        raise bad_snapshot(
            "is damaged: its authentication code does not match"
        ) from None


def _find_key(keys: Sequence[bytes], iv: bytes, head: bytes) -> bytes:
    """Find the key that decrypts the first bytes to the start of a bbolt database."""
    for key in keys:
        if is_database(Cipher(AES256(key), CTR(iv)).decryptor().update(head)):
            return key
    tried = "the available key does not match" if keys else "that key was not found"
    raise ArchiveError(
        f"Go e2d encrypted this snapshot with its CA key, but {tried}: give the key"
        " with --key, in PKCS #1 format (convert it with `openssl rsa -traditional`)",
        lacks_key=True,
    )


def _read_varint(source: ByteReader) -> int:
    """
    Read a size that Go has encoded as a signed varint.

    https://pkg.go.dev/encoding/binary#PutVarint
    """
    number = 0
    for index in range(_MAX_VARINT_BYTES):
        byte = source.read(1)
        if not byte:
            break
        number |= (byte[0] & 0x7F) << (7 * index)
        if not byte[0] & 0x80 and number % 2 == 0:
            return number >> 1
    raise bad_snapshot("is truncated, or damaged at its beginning")
