"""
Packs snapshots for a store, and opens what is stored.

`SnapshotPacker` checks, compresses and seals a snapshot piece by piece. Without
compression and sealing, the stored object is the file that ``etcdctl snapshot save``
writes. With compression alone, ``zstd`` or ``gzip`` turns it into that file. So such
backups can be opened without e2d.

`OpenedSnapshot` goes the other way. It finds out from the content how a snapshot was
packed, whatever is configured now. It removes one layer after the other, a piece at a
time, so no input makes it use much memory.
"""

from __future__ import annotations

import hashlib
import zlib
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from types import SimpleNamespace
from typing import BinaryIO, Protocol, cast

import zstandard
from attrs import define, field, frozen

from e2d.archive.database import (
    CHECKSUM_BYTES,
    HEAD_BYTES,
    AuthState,
    RevisionFinder,
    Sha256,
    SnapshotChecksum,
    is_database,
)
from e2d.archive.errors import ArchiveError, bad_snapshot
from e2d.archive.recipients import Key, unwrap_key
from e2d.archive.sealing import (
    MAGIC,
    ORIGINAL_MAGIC,
    ByteReader,
    WrappedKey,
    unseal,
    unseal_original,
)
from e2d.model import Revision

_ZSTD_LEVEL = 1
"""
The zstd compression level for snapshots.

It takes half the time of the default, level 3, for at most a tenth more bytes.
Snapshots are taken often, on machines where etcd needs the processor.
"""

_GZIP_LEVEL = 6
_GZIP_WINDOW_BITS = zlib.MAX_WBITS | 16


class PackingStage(Protocol):
    """A streaming transformation of a snapshot: compression or encryption."""

    def update(self, data: bytes, /) -> bytes:
        """
        Process the next piece of the snapshot, and return the output that is ready.
        """
        ...

    def finish(self) -> bytes:
        """
        End the compression or encryption of a snapshot, and return the remaining
        output.
        """
        ...


@frozen
class _Compressor:
    """
    A streaming compressor for snapshots: ``update`` compresses the next chunk, and
    ``finish`` returns the remaining output.
    """

    update: Callable[[bytes], bytes]
    finish: Callable[[], bytes] = lambda: b""


def zstd() -> PackingStage:
    """
    Create a stage that compresses each piece of a snapshot into its own zstd frame.

    That takes a quarter less time than one stream, which zstd has to copy into a window
    first.
    """
    frames = zstandard.ZstdCompressor(_ZSTD_LEVEL)
    return _Compressor(lambda data: frames.compress(data) if data else b"")


def gzip() -> PackingStage:
    """Create a stage that compresses all pieces of a snapshot into one gzip stream."""
    stream = zlib.compressobj(_GZIP_LEVEL, zlib.DEFLATED, _GZIP_WINDOW_BITS)
    return _Compressor(stream.compress, stream.flush)


@define(eq=False)
class SnapshotPacker:
    """
    Checks the snapshot that etcd sends, and applies any compression and encryption.

    :param stages: applied in this order.
    :param minimum_revision: etcd's revision before the snapshot; an older database is
        refused.
    :ivar snapshot_bytes: how many bytes etcd has sent.
    :ivar stored_bytes: how many bytes were returned for the store.
    :ivar revision: the revision of the newest write, once the snapshot is finished.
    :ivar auth: likewise, the state of users and roles.
    """

    _stages: tuple[PackingStage, ...]
    _minimum_revision: Revision
    revision: Revision = field(default=Revision(0), init=False)
    auth: AuthState | None = field(default=None, init=False)
    _finder: RevisionFinder = field(factory=RevisionFinder, init=False)
    snapshot_bytes: int = field(default=0, init=False)
    stored_bytes: int = field(default=0, init=False)
    _checksum: SnapshotChecksum = field(factory=SnapshotChecksum, init=False)
    _stored_hash: hashlib._Hash = field(factory=hashlib.sha256, init=False)

    def update(self, data: bytes) -> bytes:
        """Hash the next piece, and return it compressed and encrypted as needed."""
        self.snapshot_bytes += len(data)
        self._checksum.update(data)
        self._finder.update(data)
        for stage in self._stages:
            data = stage.update(data)
        return self._count_stored(data)

    def finish(self) -> bytes:
        """
        Verify the complete snapshot, and return the last bytes to store.

        :raises ArchiveError: the checksum does not match, or the database is older than
            it should be.
        """
        if not self._checksum.matches:
            raise ArchiveError(
                "the snapshot that etcd sent does not match its own checksum: if this"
                " happens again, check the member's log"
            )
        revision = self._finder.finish()
        if revision is None or revision < self._minimum_revision:
            raise ArchiveError(
                f"etcd sent a database of revision {revision}, but had already reported"
                f" revision {self._minimum_revision}: if this happens again, check the"
                " member's log"
            )
        self.revision = revision
        self.auth = self._finder.auth()
        data = b""
        for stage in self._stages:
            data = stage.update(data) + stage.finish()
        return self._count_stored(data)

    @property
    def stored_sha256(self) -> str:
        """The SHA-256 of the stored object, once the snapshot is finished."""
        if self._stages:
            return self._stored_hash.hexdigest()
        return self._checksum.full_hash().hexdigest()  # it is stored as it came

    def _count_stored(self, data: bytes) -> bytes:
        self.stored_bytes += len(data)
        if self._stages:
            self._stored_hash.update(data)
        return data


_MAX_LAYERS = 4
"""
The maximum number of nested formats in a snapshot file, including the database.

It allows for an encrypted and compressed snapshot that an operator compressed again.
"""

_PIECE_BYTES = 1024 * 1024
_MAX_WINDOW_BYTES = 128 * 1024 * 1024
"""The largest zstd window accepted: enough for ``--ultra`` and a default ``--long``."""

_SECTOR_BYTES = 512
"""
The size of an etcd database, without its checksum, is a multiple of this many bytes.
"""


@frozen(kw_only=True)
class OpeningKeys:
    """
    The keys that decrypt backups.

    :param keys: the keys for backups of this e2d.
    :param original: the keys for backups of Go e2d, which derived them from CA keys.
    :param public_files: the configured file of each public key, by the key's name.
    """

    keys: tuple[Key, ...] = ()
    original: tuple[bytes, ...] = ()
    public_files: tuple[tuple[str, str], ...] = ()

    def unwrap(self, wrapped: Sequence[WrappedKey]) -> bytes:
        """
        Decrypt a backup's data key with the first key that fits; see `unwrap_key`.
        """
        return unwrap_key(wrapped, self.keys, dict(self.public_files))


def check_stored(
    source: Iterator[bytes], size: int, sha256: str, digest: Sha256 | None = None
) -> Iterator[bytes]:
    """
    Pass on a stored object, and compare it with its manifest at the end.

    :param size: the object's size in bytes.
    :param sha256: the object's SHA-256 in hexadecimal.
    :param digest: a new hash with which to compute it.
    :raises ArchiveError: the object was changed or cut off.
    """
    read_bytes = 0
    digest = digest or hashlib.sha256()
    for piece in source:
        read_bytes += len(piece)
        if read_bytes > size:
            break
        digest.update(piece)
        yield piece
    if read_bytes < size:
        raise bad_snapshot(f"is truncated: it has {read_bytes} of {size} bytes")
    if read_bytes > size or digest.copy().hexdigest() != sha256:
        raise bad_snapshot("is damaged: its SHA-256 does not match the manifest")


def require_checksum(checksum: SnapshotChecksum) -> None:
    """Raise `ArchiveError` unless a whole snapshot has matched etcd's checksum."""
    if not checksum.matches:
        raise bad_snapshot("is damaged: etcd's checksum does not match")


@define(eq=False)
class OpenedSnapshot:
    """
    The snapshot in a stored object, as ``etcdctl snapshot save`` writes it.

    :param source: the bytes of the stored object.
    :param wrapped: the data key as the manifest has it. It may have been wrapped for
        other recipients since the object was stored.
    :param digest: a new hash with which to compute etcd's checksum; None if the caller
        uses `require_checksum` instead.
    :ivar revision: the revision of the newest write, once everything was read.
    :ivar auth: likewise, the state of users and roles.
    :ivar has_checksum: likewise, whether etcd's checksum or a layer's was checked.
    """

    _source: Iterator[bytes]
    _keys: OpeningKeys
    _wrapped: Sequence[WrappedKey] = ()
    _digest: Sha256 | None = field(factory=hashlib.sha256)
    revision: Revision = field(default=Revision(0), init=False)
    auth: AuthState | None = field(default=None, init=False)
    has_checksum: bool = field(default=False, init=False)

    def __iter__(self) -> Iterator[bytes]:
        """
        Yield the decrypted and decompressed snapshot, piece by piece.

        :raises ArchiveError: the object is not a snapshot, or is damaged or truncated.
        """
        finder = RevisionFinder()
        checksum = None if self._digest is None else SnapshotChecksum(self._digest)
        size = 0
        for piece in self._unpack():
            finder.update(piece)
            if checksum is not None:
                checksum.update(piece)
            size += len(piece)
            yield piece
        for _rest in self._source:
            pass  # `check_stored` needs all of it for its checksum
        self.revision = finder.finish() or Revision(0)
        self.auth = finder.auth()
        if not self.revision:
            raise bad_snapshot("is truncated or damaged: it is not a complete database")
        if checksum is not None:
            yield from self._finish(checksum, size)

    def _finish(self, checksum: SnapshotChecksum, size: int) -> Iterator[bytes]:
        if 0 < size % _SECTOR_BYTES < CHECKSUM_BYTES:
            raise bad_snapshot("is truncated: etcd's checksum is incomplete")
        if size % _SECTOR_BYTES == CHECKSUM_BYTES:
            require_checksum(checksum)
            self.has_checksum = True
            return
        # The original e2d stored copies of the database file, without a checksum.
        yield checksum.full_hash().digest()

    def _unpack(self) -> Iterator[bytes]:
        source = self._source
        for depth in range(_MAX_LAYERS):
            pieces = ByteReader(source)
            head = pieces.peek(HEAD_BYTES)
            if depth == 0 and self._wrapped and not head.startswith(MAGIC):
                raise bad_snapshot(
                    "is damaged: it is not encrypted as its manifest says"
                )
            if is_database(head):
                return iter(partial(pieces.read_some, _PIECE_BYTES), b"")
            layer = self._layer(head)
            if layer is None:
                _refuse_other_archive(pieces.peek(_SECTOR_BYTES))
                break
            source = layer(pieces)
            self.has_checksum |= layer is not _decompress_zstd  # optional there
        raise ArchiveError(
            "the file is not an etcd snapshot: check that you named the right file"
        )

    def _layer(self, head: bytes) -> Callable[[ByteReader], Iterator[bytes]] | None:
        layers: dict[bytes, Callable[[ByteReader], Iterator[bytes]]] = {
            b"\x1f\x8b": _decompress_gzip,
            b"\x28\xb5\x2f\xfd": _decompress_zstd,
            MAGIC: lambda pieces: unseal(pieces, self._unwrap),
            ORIGINAL_MAGIC: lambda pieces: unseal_original(pieces, self._keys.original),
        }
        for magic, layer in layers.items():
            if head.startswith(magic):
                return layer
        return None

    def _unwrap(self, wrapped: Sequence[WrappedKey]) -> bytes:
        return self._keys.unwrap(self._wrapped or wrapped)


_OTHER_ARCHIVES = (
    (0, b"PK\x03\x04", "a zip file", "unzip"),  # APPNOTE.TXT, 4.3.7
    (0, b"\xfd7zXZ\x00", "an xz file", "unxz"),  # The .xz File Format, 2.1.1.1
    (0, b"BZh", "a bzip2 file", "bunzip2"),
    (257, b"ustar", "a tar file", "tar -xf"),  # POSIX, pax: ustar Interchange Format
)
"""Unsupported archive formats: offset, magic number, name, and unpacking command."""


def _refuse_other_archive(head: bytes) -> None:
    for offset, magic, kind, program in _OTHER_ARCHIVES:
        if head.startswith(magic, offset):
            raise ArchiveError(
                f"this is {kind}: unpack it with {program}, then name the snapshot"
                " that was in it"
            )


def _decompress_gzip(source: ByteReader) -> Iterator[bytes]:
    """
    Decompress a gzip stream, piece by piece.

    Bytes after its end are ignored, since Go e2d left parts of older files there.
    """
    gunzip = zlib.decompressobj(_GZIP_WINDOW_BITS)
    while not gunzip.eof:
        compressed = gunzip.unconsumed_tail or source.read_some(_PIECE_BYTES)
        try:
            piece = gunzip.decompress(compressed, _PIECE_BYTES)
        except zlib.error:
            raise bad_snapshot("is damaged: gzip cannot decompress it") from None
        if piece:
            yield piece
        elif not compressed:
            raise bad_snapshot("is truncated: its gzip data is incomplete")


def _decompress_zstd(source: ByteReader) -> Iterator[bytes]:
    decompressor = zstandard.ZstdDecompressor(max_window_size=_MAX_WINDOW_BYTES)
    # zstd calls nothing of it but `read` with a size.
    file = cast("BinaryIO", SimpleNamespace(read=source.read_some))
    reader = decompressor.stream_reader(file, _PIECE_BYTES, read_across_frames=True)
    try:
        while piece := reader.read(_PIECE_BYTES):
            yield piece
    except zstandard.ZstdError:
        raise bad_snapshot("is damaged: zstd cannot decompress it") from None
