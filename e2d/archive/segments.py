r"""
The segments of the change log: each holds some whole revisions of one cluster.

Note [The format of a segment]
------------------------------
::

    "e2d changes 1\n"
    length of the header   4 bytes, big endian
    header                 JSON, signed like a manifest; see `Header`
    payload                records, compressed by zstd, and encrypted if there are keys

A record is its kind (1 byte), a number (8), the length of its content (4), and that
content. A put or a delete has its revision, and etcd's ``KeyValue`` as the database
stores it. A lease has its id, and its TTL in 8 bytes. A fingerprint has the
revision that the segment follows, and the hash.

An encrypted payload is a random nonce of 12 bytes, and what AES-256-GCM makes of it.

An object in the store is one segment or several, one behind the other. So segments are
merged without a key that opens them.

Note [The chain]
----------------
A segment names the revision that it follows, with two hashes of that revision's last
put. They do not depend on who wrote the segment before, or where that one began. So two
nodes may write overlapping segments, and any of them continues the chain. Deletes do
not count, since a compaction may have removed them from etcd, or from a snapshot.

The `fingerprint` covers the whole put, and is a record of the payload. A restore checks
it. In the header it would let anybody try out guesses of an encrypted value. But a node
that continues the log may have no key. So the header has `public_hash`, which covers
only the revisions, the version and the size.

Note [Terms]
------------
A leader that was cut off has entries that were never committed, so its data may have a
higher revision than a backup with later writes. Only Raft's terms tell, and the next
heartbeat may never come. So each segment and manifest names the term in which it was
read. None of its writes is of a later term, and it has all writes of earlier ones. A
log that is still catching up does not, so a segment also names the revision that does.
"""

from __future__ import annotations

import hashlib
import struct
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from functools import partial
from io import BytesIO
from typing import IO

import zstandard
from attrs import evolve, field, frozen
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from e2d.archive.errors import ArchiveError
from e2d.archive.manifest import MAX_MANIFEST_BYTES, encode_with_signer
from e2d.archive.names import ClusterFolder
from e2d.archive.passphrase_signatures import with_passphrase_signature
from e2d.archive.recipients import Passphrase
from e2d.archive.rows import numbers_in
from e2d.archive.sealing import TAG_BYTES, ByteReader, WrappedKey
from e2d.formats import fields as check
from e2d.formats.fields import Fields, InvalidDocument, Mismatch
from e2d.model.changes import Change

MAGIC = b"e2d changes 1\n"

TIME_TOLERANCE = timedelta(seconds=5)
"""
The tolerance within which the recorded time of a revision counts as exact.

While the change log is being written, it records a `Mark` every second.
"""

MAX_SEGMENT_BYTES = 1 << 36
"""
The maximum size of a segment, which is as much as AES-GCM can encrypt.

It is so high because a revision is never split, and may delete all keys.
"""

MAX_RECORD_BYTES = 256 * 1024 * 1024
"""
The maximum size of one key with its value in the change log.

etcd accepts 1.5 MiB by default, and advises against more than 10.
"""

HELD_BYTES = 8 * 1024 * 1024
"""The size of the largest segment payload held in memory. Larger ones are streamed."""

PIECE_BYTES = 256 * 1024

NONCE_BYTES = 12

_LENGTH = struct.Struct(">I")
_RECORD = struct.Struct(">BqI")
_TTL = struct.Struct(">q")
_PUT, _DELETE, _LEASE, _FINGERPRINT = range(4)

_ZSTD_LEVEL = 1
_MAX_WINDOW_BYTES = 8 * 1024 * 1024
"""The largest zstd window accepted. No release has written one over 512 KiB."""

type RequireMemory = Callable[[int], object]
"""Is given the size of a large row before that is unpacked, and may refuse it."""


@frozen
class Mark:
    """
    A timestamped revision: the result of a linearizable read, with its start and end.

    All that was acknowledged before it began is in that revision, and nothing that was
    sent after it ended.

    :param raft_term: the Raft term during the read; 0 if it is not known. It is stored
        as `Header.term`, and not with the mark.
    """

    began_at: datetime
    ended_at: datetime
    revision: int
    raft_term: int = field(default=0, eq=False)


@frozen(order=True)
class SeenTerm:
    """
    A Raft term in which a backup was read from etcd. See Note [Terms].

    :param number: 0 if the backup does not say.
    :param revision: a revision that has all that was committed before that term; 0 if
        the backup itself has.
    """

    number: int = 0
    revision: int = 0


@frozen(kw_only=True)
class Position:
    """
    A position in the change log, at which one segment ends and the next begins.

    :param hash: the `public_hash` of the revision's last put; None if the position
        comes from a snapshot.
    :param mark: the last revision, up to this one, whose time was recorded.
    """

    revision: int
    hash: str | None
    mark: Mark


@frozen(kw_only=True)
class Header:
    """
    A segment's header, which is not encrypted.

    :param start: where the change log ended before; the segment has the revisions after
        it.
    :param end: where the change log ends with this segment.
    :param records_bytes: the size of the segment's records before they were compressed.
    :param keys: the data key, wrapped for each recipient; empty without encryption.
    """

    folder: ClusterFolder
    start: Position
    end: Position
    records_bytes: int
    keys: tuple[WrappedKey, ...] = ()
    term: SeenTerm = SeenTerm()


@frozen
class Records:
    """
    A batch of puts, deletes and leases from one segment.

    :param leases: TTLs in seconds, by lease ID. A lease comes before the puts that use
        it.
    :param follows: the `fingerprint` of the revision that precedes the batch.
    """

    changes: Sequence[Change]
    leases: Mapping[int, int]
    follows: bytes | None


@frozen
class Payload:
    """
    The body of a segment as it is stored: compressed, and perhaps encrypted.

    :param pieces: the body's bytes. A body larger than `HELD_BYTES` is streamed: it can
        be read only once, and before the next segment is read. If it is damaged,
        `ArchiveError` is raised only at its end.
    """

    size_bytes: int
    sha256: str
    pieces: Iterable[bytes] = field(repr=False)


@frozen
class Segment:
    """
    A stored segment: a header, and all changes in a range of revisions.

    :param head: the raw bytes before the payload; empty unless the segment was read
        from the store.
    :param document: likewise, the parsed JSON of the header.
    """

    header: Header
    payload: Payload
    head: bytes = field(default=b"", repr=False, eq=False)
    document: Mapping[str, object] = field(factory=dict, repr=False, eq=False)

    def encode(
        self, signing_key: bytes | None, passphrase: Passphrase | None = None
    ) -> Iterator[bytes]:
        """
        Yield the bytes to store: the header with any signatures, then the payload.

        See Note [The format of a segment].
        """
        header = self.header
        document = {
            "folder": str(header.folder),
            "start": _position_to_json(header.start),
            "end": _position_to_json(header.end),
            "records_bytes": header.records_bytes,
            "payload_bytes": self.payload.size_bytes,
            "payload_sha256": self.payload.sha256,
            "keys": [dict(key) for key in header.keys],
        }
        if header.term.number:
            document["raft_term"] = header.term.number
            document["term_revision"] = header.term.revision
        signed = with_passphrase_signature(document, header.keys, passphrase)
        written = encode_with_signer(signed, signing_key, indent=None)
        yield MAGIC + _LENGTH.pack(len(written)) + written
        yield from self.payload.pieces

    def with_keys(self, keys: Sequence[WrappedKey]) -> Segment:
        """A copy of this segment, with its data key wrapped for other recipients."""
        return Segment(evolve(self.header, keys=tuple(keys)), self.payload)

    def open(
        self,
        data_key: bytes | None,
        zstd: zstandard.ZstdDecompressor | None = None,
        require_memory: RequireMemory = bool,
    ) -> Iterator[Records]:
        """
        Decrypt and decode this change log segment's records, in batches.

        No batch can be trusted until the last has been read without an error.

        :param zstd: keeps its buffers, for segments that are read one after the other.
        :raises ArchiveError: the segment is damaged.
        """
        pieces = iter(self.payload.pieces)
        if data_key is not None:
            pieces = _decrypted(ByteReader(pieces), self.payload.size_bytes, data_key)
        try:
            packed = ByteReader(pieces)
            unpacked = (zstd or new_decompressor()).stream_reader(packed)  # type: ignore[arg-type]
            size = self.header.records_bytes
            yield from _decode_parts(unpacked.read, size, require_memory)
            if packed.read(1):  # also lets the checks at the end run
                raise ArchiveError("a segment has extra bytes after its last record")
        except (InvalidTag, ValueError, zstandard.ZstdError, struct.error):
            raise ArchiveError("the records of a segment cannot be decoded") from None


@frozen
class DataKey:
    """A symmetric key for many segments, with a wrapped copy for each recipient."""

    key: bytes = field(repr=False)
    wrapped: tuple[WrappedKey, ...]


class SegmentWriter:
    """
    Compresses changes into one change log segment, encrypted if a key is given.

    :param file: an empty file, which holds the payload until the segment is encoded.
    :ivar records_bytes: the uncompressed size of all records that were added.
    """

    def __init__(self, file: IO[bytes], key: DataKey | None, nonce: bytes) -> None:
        self._file = file
        self._key = key
        self._digest = hashlib.sha256()
        self._packer = zstandard.ZstdCompressor(_ZSTD_LEVEL).compressobj()
        self.records_bytes = 0
        self._cipher = None
        if key is not None:
            self._cipher = Cipher(algorithms.AES(key.key), modes.GCM(nonce)).encryptor()
            self._write(nonce)

    def add(self, part: Records, after: int) -> None:
        """
        Append a batch of changes and leases to the change log segment being written.

        :param after: the revision that the segment follows.
        """
        records = bytearray()  # a join would hold them twice
        for lease, ttl in part.leases.items():
            records += _RECORD.pack(_LEASE, lease, _TTL.size)
            records += _TTL.pack(ttl)
        if part.follows is not None:
            records += _RECORD.pack(_FINGERPRINT, after, len(part.follows))
            records += part.follows
        for revision, is_delete, row in part.changes:
            records += _RECORD.pack(_DELETE if is_delete else _PUT, revision, len(row))
            records += row
        self.records_bytes += len(records)
        self._seal(self._packer.compress(records))

    def finish(
        self,
        folder: ClusterFolder,
        start: Position,
        end: Position,
        read: Mark | None = None,
    ) -> Segment:
        """
        Finish compressing, and return the segment. It can be encoded only once.

        :param read: the mark up to which the changes are being read, for its term.
        """
        self._seal(self._packer.flush())
        if self._cipher is not None:
            self._write(self._cipher.finalize() + self._cipher.tag)
        header = Header(
            folder=folder,
            start=start,
            end=end,
            records_bytes=self.records_bytes,
            keys=() if self._key is None else self._key.wrapped,
            term=SeenTerm(read.raft_term, read.revision) if read else SeenTerm(),
        )
        size = self._file.tell()
        self._file.seek(0)
        pieces = iter(partial(self._file.read, PIECE_BYTES), b"")
        return Segment(header, Payload(size, self._digest.hexdigest(), pieces))

    def _seal(self, packed: bytes) -> None:
        self._write(packed if self._cipher is None else self._cipher.update(packed))

    def _write(self, data: bytes) -> None:
        self._digest.update(data)
        self._file.write(data)


def new_decompressor() -> zstandard.ZstdDecompressor:
    """Create a decompressor for segments, whose memory is bounded."""
    return zstandard.ZstdDecompressor(max_window_size=_MAX_WINDOW_BYTES)


def fingerprint(changes: Sequence[Change], revision: int) -> bytes | None:
    """
    The SHA-256 of a revision's last put; None if the changes have no such put.

    A restore uses it to check that each segment continues the data before it. See
    Note [The chain].
    """
    row = _last_put(changes, revision)
    return None if row is None else hashlib.sha256(row).digest()


def public_hash(changes: Sequence[Change], revision: int) -> str:
    """
    Hash the last put of a revision without revealing its key or value. Only the put's
    revision numbers, version and size are hashed.

    See Note [The chain].
    """
    row = _last_put(changes, revision) or b""
    known = numbers_in(row) + _LENGTH.pack(len(row))
    return hashlib.sha256(known).hexdigest()


def _last_put(changes: Sequence[Change], revision: int) -> bytes | None:
    for change in reversed(changes):
        if change.revision == revision and not change.is_delete:
            return change.row
    return None


def read_segments(
    source: Iterator[bytes], trust: Callable[[Header, Mapping[str, object]], None]
) -> Iterator[Segment]:
    """
    Yield an object's segments, each checked against its header's size and checksum.

    See `Payload` for how large segments are read.

    :param trust: checks the signature in a header's JSON; raises `ArchiveError`.
    :raises ArchiveError: the object is damaged; the segments before were whole.
    """
    reader = ByteReader(source)
    while magic := reader.read(len(MAGIC)):
        if magic != MAGIC:
            raise ArchiveError(
                "it is damaged, or was written by a later version of e2d"
            )
        length = int.from_bytes(reader.read(_LENGTH.size), "big")
        written = reader.read(min(length, MAX_MANIFEST_BYTES + 1))
        try:
            fields = Fields(check.parse_json(written, MAX_MANIFEST_BYTES))
            header = _header(fields)
            size = fields.required("payload_bytes", _size)
            sha256 = fields.required("payload_sha256", _sha256)
        except InvalidDocument as error:
            raise ArchiveError(f"a header is damaged ({error})") from None
        trust(header, fields.document)
        pieces = _checked(reader, size, sha256)
        payload = Payload(size, sha256, list(pieces) if size <= HELD_BYTES else pieces)
        head = magic + _LENGTH.pack(length) + written
        yield Segment(header, payload, head, fields.document)
        for _piece in pieces:  # what the caller has not read
            pass


def _pieces(reader: ByteReader, size: int) -> Iterator[bytes]:
    while size > 0:
        if not (piece := reader.read_some(size)):
            raise ArchiveError("it is truncated: its SHA-256 does not match")
        size -= len(piece)
        yield piece


def _checked(reader: ByteReader, size: int, sha256: str) -> Iterator[bytes]:
    digest = hashlib.sha256()
    for piece in _pieces(reader, size):
        digest.update(piece)
        yield piece
    if digest.hexdigest() != sha256:
        raise ArchiveError("it is damaged: its SHA-256 does not match")


def _decrypted(reader: ByteReader, size: int, key: bytes) -> Iterator[bytes]:
    nonce = reader.read(NONCE_BYTES)
    if size <= PIECE_BYTES:  # setting up a stream would take longer than this
        yield AESGCM(key).decrypt(nonce, reader.read(size), None)
        return
    cipher = Cipher(algorithms.AES(key), modes.GCM(nonce)).decryptor()
    yield from map(cipher.update, _pieces(reader, size - NONCE_BYTES - TAG_BYTES))
    # One byte more than is left, so that the reader's own check runs.
    cipher.finalize_with_tag(reader.read(TAG_BYTES + 1))


def _decode_parts(
    read: Callable[[int], bytes], size: int, require_memory: RequireMemory
) -> Iterator[Records]:
    rest = b""
    # zstd allocates all that is asked for. One byte more shows a wrong size.
    while size >= 0 and (piece := read(min(size + 1, max(PIECE_BYTES, len(rest))))):
        size -= len(piece)
        part, rest = _decode_records(rest + piece)
        yield part
        if len(rest) > HELD_BYTES:
            kind, revision, row_bytes = _RECORD.unpack_from(rest)
            size -= _RECORD.size + row_bytes - len(rest)
            if size < 0 or kind > _DELETE:
                raise ValueError(kind)
            require_memory(row_bytes)
            row = _read_row(read, rest[_RECORD.size :], row_bytes)
            rest = b""
            yield Records([Change(revision, kind == _DELETE, row)], {}, None)
    if size or rest:
        raise ArchiveError("the records of a segment do not have the stated size")


def _read_row(read: Callable[[int], bytes], start: bytes, size: int) -> bytes:
    """Read the rest of a large row. A join of its pieces would hold it twice."""
    row = BytesIO()
    row.write(start)
    while missing := size - row.tell():
        if not row.write(read(min(missing, PIECE_BYTES))):
            raise ValueError(size)
    return row.getvalue()


def _decode_records(records: bytes) -> tuple[Records, bytes]:
    """
    Decode the complete change log records in a buffer; return them and the leftover
    bytes.
    """
    changes = []
    leases = {}
    follows = None
    at = 0
    end = len(records)
    while (start := at + _RECORD.size) <= end:
        kind, number, size = _RECORD.unpack_from(records, at)
        if size > MAX_RECORD_BYTES or kind > _FINGERPRINT:
            raise ValueError(kind)
        if start + size > end:
            break
        at = start + size
        content = records[start:at]
        if kind == _LEASE:
            leases[number] = _TTL.unpack(content)[0]
        elif kind == _FINGERPRINT:
            follows = content
        else:
            changes.append(Change(number, kind == _DELETE, content))
    return Records(changes, leases, follows), records[at:]


_revision = check.number((1 << 63) - 1)
_size = check.number(MAX_SEGMENT_BYTES)
_sha256 = check.matching("[0-9a-f]{64}", "64 hex digits")
_wrapped_key = check.typed(dict, "a JSON object")


def _header(fields: Fields) -> Header:
    folder = ClusterFolder.parse(fields.required("folder", check.string))
    if folder is None:
        raise Mismatch("of a cluster's folder")
    return Header(
        folder=folder,
        start=fields.required("start", _position),
        end=fields.required("end", _position),
        records_bytes=fields.required("records_bytes", _size),
        keys=fields.required("keys", check.list_of(_wrapped_key)),
        term=SeenTerm(
            fields.if_valid("raft_term", _revision) or 0,  # its database may be damaged
            fields.get("term_revision", _revision, 0),
        ),
    )


def _position_to_json(position: Position) -> dict[str, object]:
    mark = position.mark
    return {
        "revision": position.revision,
        "hash": position.hash,
        "read": mark.revision,
        "began_at": mark.began_at.astimezone(UTC).isoformat(),
        "ended_at": mark.ended_at.astimezone(UTC).isoformat(),
    }


def _position(value: object) -> Position:
    fields = Fields(value)
    return Position(
        revision=fields.required("revision", _revision),
        hash=fields.optional("hash", _sha256),
        mark=Mark(
            fields.required("began_at", check.utc_time),
            fields.required("ended_at", check.utc_time),
            fields.required("read", _revision),
        ),
    )
