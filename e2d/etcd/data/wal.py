"""
Reads etcd's write-ahead log, ``member/wal``: its files, their heads and single records.

A file is a sequence of records. Each is a 64-bit little-endian length, a protobuf
message {type, CRC-32C, data}, and padding. If the top bit of the length is set, its top
byte has the number of bytes of padding. A length of zero ends the file. The checksum
continues from record to record over their data. The first record of a file has the
checksum so far, the next one the ids of the member and the cluster.

Note [Cost of reading a log]: a file has 64 MB and up to a million records. Etcd checks
all of them in Go, which would take Python ten seconds. So `read_blocks` reads only the
lengths of the records, and its callers parse the few records that they need.

Note [Torn records]: etcd refuses to start on most damage. But it takes a record of the
newest file for an interrupted write if it reaches beyond the file's end, if a field
reaches beyond the record's end, or if it is invalid and its part of some sector is all
zeros (``decodeRecord`` in ``server/storage/wal/decoder.go``). It then drops that record
and all later ones, as it does after a length of zero. So only the records with zeros or
with an unusual head need their checksum verified.
"""

from __future__ import annotations

import os
import re
import sys
from array import array
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import cache, lru_cache
from itertools import islice

from attrs import define, field, frozen

from e2d.archive.bbolt.reader import BboltError
from e2d.archive.rows import encode_varint, read_fields
from e2d.model import ClusterID, MemberID
from e2d.support.files import open_regular

HEAD_BYTES = 64 * 1024
"""How many bytes of a WAL file are read for its header: far more than it needs."""

BLOCK_BYTES = 1 << 20
"""How many bytes of a WAL file `read_blocks` searches for records at once."""

MARGIN_BYTES = 256
"""Extra bytes read after a block of the WAL, to recognise its last record's type."""

MAXIMUM_RECORD_BYTES = 64 << 20
"""
The largest WAL record that is parsed: as large as a whole WAL file.

Its checksum takes some seconds. Etcd accepts requests of up to 1.5 MiB, unless
``--max-request-bytes`` is raised, and warns of more than 10 MiB.
"""

_METADATA_RECORD = 1
ENTRY_RECORD = 2
"""The type of a WAL record that holds a Raft entry."""

STATE_RECORD = 3
"""The type of a WAL record that holds Raft's term, vote and commit index."""

CHECKSUM_RECORD = 4
"""The type of the first record of a WAL file, which holds the checksum so far."""

SNAPSHOT_RECORD = 5
"""The type of a WAL record that marks a Raft snapshot."""

_FILE = re.compile(r"([0-9a-f]{16})-[0-9a-f]{16}\.wal")
_RECORD_LENGTH = 8
_RECORD_LENGTH_MASK = (1 << 56) - 1

_WORD_BYTES = 4

_ZERO_SECTOR = bytes(512)
_ZERO_WORD = bytes(_RECORD_LENGTH)
"""The least that the end of a record can have of a sector."""

_RECORD_HEAD = re.compile(
    rb"\x08[\x01-\x05]\x10[\x80-\xff]*[\x00-\x7f]\x1a([\x80-\xff]*[\x00-\x7f])"
)
"""A record's type and checksum, and the size of its data."""

_encoded_size = lru_cache(maxsize=4096)(encode_varint)

_MAXIMUM_NAMES = 10_000


class WalError(Exception):
    """A write-ahead log is damaged, or is not etcd's; the message is one line."""


class RecordTooLarge(WalError):
    """A WAL record may be intact, but is larger than `MAXIMUM_RECORD_BYTES`."""


def is_log_file(name: str) -> bool:
    """Whether a name is that of a WAL file of etcd. Such names sort from old to new."""
    return _FILE.fullmatch(name) is not None


def newest_log_file(names: Iterable[str]) -> str | None:
    """
    The newest log file among the names in ``member/wal``, None if there is none.

    :raises WalError: there are ``.wal`` files, but none with a name of etcd's.
    """
    logs = [name for name in names if name.endswith(".wal")]
    if not logs:
        return None
    ours = [name for name in logs if is_log_file(name)]
    if not ours:
        raise WalError(f"{min(logs)} is not a valid name for a WAL file")
    return max(ours)


def log_files(path: str) -> list[str]:
    """
    The paths of the files of etcd's write-ahead log, the oldest first. Blocks.

    :param path: the path of ``member/wal``.
    """
    names = filter(is_log_file, names_in(path))
    return [os.path.join(path, name) for name in sorted(names)]


def last_modified(path: str) -> datetime | None:
    """
    When a file of the write-ahead log was last modified; None if unknown. Blocks.

    :param path: the path of ``member/wal``.
    """
    try:
        return datetime.fromtimestamp(max(map(os.path.getmtime, log_files(path))), UTC)
    except (OSError, ValueError, OverflowError):
        return None


def names_in(directory: str) -> set[str]:
    """The names in one of etcd's directories, up to a limit. Blocks."""
    with os.scandir(directory) as entries:
        return {entry.name for entry in islice(entries, _MAXIMUM_NAMES)}


@contextmanager
def opened(path: str) -> Iterator[int]:
    """Open one of etcd's files for reading; the ``with`` block gets its descriptor."""
    descriptor = open_regular(path, os.O_RDONLY)
    try:
        yield descriptor
    except OSError as error:
        error.filename = error.filename or path  # the error of a read names no file
        raise
    finally:
        os.close(descriptor)


@frozen(kw_only=True)
class WalHead:
    """
    The header of a WAL file, with the IDs of the member and its cluster.

    :param unwritten: only zeros follow the head: no entry, no vote, no term.
    """

    member_id: MemberID
    cluster_id: ClusterID
    unwritten: bool


def read_head(block: bytes) -> WalHead:
    """
    Parse the header of a WAL file.

    :param block: the first `HEAD_BYTES` of the file, or all of a shorter one.
    :raises WalError: it has no valid head.
    """
    member_id = cluster_id = 0
    position = checksum = 0
    for record, end in _records(block):
        if member_id and not _is_initial_snapshot(record):
            break
        if record.kind == CHECKSUM_RECORD:
            checksum = record.checksum
        elif position == 0:
            raise WalError("the WAL does not start with a checksum")
        else:
            checksum = crc32c(checksum, record.data)
        if record.checksum != checksum:
            raise WalError(f"the WAL has a checksum mismatch at byte {position}")
        if record.kind == _METADATA_RECORD:
            ids = dict(protobuf_fields(record.data))
            member_id = integer_field(ids, 1)
            cluster_id = integer_field(ids, 2)
        position = end
    if not member_id or not cluster_id:
        raise WalError("the WAL header has no member id or no cluster id")
    return WalHead(
        member_id=MemberID(member_id),
        cluster_id=ClusterID(cluster_id),
        unwritten=not any(block[position:]),
    )


def read_newest_head(path: str) -> WalHead:
    """
    Read the header of the newest WAL file. Blocks.

    :param path: the path of ``member/wal``.
    :raises WalError: there is no file, or it has no valid head.
    """
    files = log_files(path)
    if not files:
        raise WalError("the WAL directory has no log file")
    with opened(files[-1]) as descriptor:
        return read_head(os.pread(descriptor, HEAD_BYTES, 0))


def _is_initial_snapshot(record: Record) -> bool:
    """Whether a record is the snapshot marker with term 0 that begins a new WAL."""
    if record.kind != SNAPSHOT_RECORD:
        return False
    return integer_field(dict(protobuf_fields(record.data)), 2) == 0


def _records(block: bytes) -> Iterator[tuple[Record, int]]:
    """Yield each complete WAL record in a block, with the offset of its end."""
    at = 0
    while at + _RECORD_LENGTH <= len(block):
        length = int.from_bytes(block[at : at + _RECORD_LENGTH], "little")
        if length == 0:
            return
        size, padding = _size_and_padding(length)
        start = at + _RECORD_LENGTH
        at = at + _RECORD_LENGTH + size + padding
        if at > len(block):
            return
        yield parse_record(block[start : start + size]), at


def _size_and_padding(length: int) -> tuple[int, int]:
    return length & _RECORD_LENGTH_MASK, length >> 56 & 0x7 if length >> 63 else 0


def first_torn_record(path: str) -> int | None:
    """
    The offset at which etcd would cut off the newest WAL file at its start. Blocks.

    See Note [Torn records].

    :return: None if etcd would keep all records up to the first length of zero.
    """
    with open(path, "rb", buffering=BLOCK_BYTES, opener=open_regular) as file:
        file_bytes = os.fstat(file.fileno()).st_size
        offset = 0
        before = b""
        while length := int.from_bytes(file.read(_RECORD_LENGTH), "little"):
            size, padding = _size_and_padding(length)
            end = offset + _RECORD_LENGTH + size + padding
            if end > file_bytes:
                return offset
            padded = file.read(size + padding)
            message = padded[:size]
            if _may_be_torn(padded, size) and not _is_intact(message, before):
                return offset
            offset, before = end, message
    return None


def _may_be_torn(padded: bytes, size: int) -> bool:
    head = _RECORD_HEAD.match(padded)
    if head is None or head[1] != _encoded_size(size - head.end()):
        return True
    return padded.endswith(_ZERO_WORD) or _ZERO_SECTOR in padded


def _is_intact(message: bytes, before: bytes) -> bool:
    try:
        record = parse_record(message)
        is_first = not before and record.kind == CHECKSUM_RECORD
        return is_first or (record.kind > 0 and record.follows(parse_record(before)))
    except WalError:
        return False


@frozen
class Block:
    """
    A part of a WAL file, with the positions of its records.

    :param start: the offset of the block in the file.
    :param content: the bytes of the block, and up to `MARGIN_BYTES` after it.
    :param record_words: the offsets in the block at which records start, in words of
        four bytes. Padding makes each a multiple of eight bytes.
    """

    start: int
    content: bytes
    record_words: Sequence[int]

    def last_record_offsets(self, last: int, end: float) -> list[int]:
        """The file offsets of this block's final ``last`` records before ``end``."""
        count = bisect_left(self.record_words, (end - self.start) / _WORD_BYTES)
        words = self.record_words[max(0, count - last) : count]
        return [self.start + word * _WORD_BYTES for word in words]


def read_blocks(descriptor: int) -> Iterator[Block]:
    """Read a WAL file block by block; see Note [Cost of reading a log]."""
    start = 0
    while True:
        content = os.pread(descriptor, BLOCK_BYTES + MARGIN_BYTES, start)
        words, end = _record_starts(content)
        yield Block(start, content, words)
        if end is None or len(content) < BLOCK_BYTES:
            return
        start += end


def _record_starts(content: bytes) -> tuple[Sequence[int], int | None]:
    """
    Find the WAL records that start in the first `BLOCK_BYTES` bytes of ``content``.

    :return: their offsets in words of four bytes, and the offset in bytes of the next
        record after the block, None if there is none.
    """
    whole = min(len(content), BLOCK_BYTES) // _RECORD_LENGTH * _RECORD_LENGTH
    words = array("I", content[:whole])
    if sys.byteorder == "big":
        words.byteswap()
    starts: list[int] = []
    keep = starts.append
    at = 0
    limit = len(words)
    while at < limit:
        # The lower half of a length is enough: no record has four gigabytes.
        size = words[at]
        if not size:
            return starts, None
        keep(at)
        # The size is padded to 8 bytes and counted in words; the length takes two more.
        at += ((size + 7) >> 3 << 1) + 2
    return starts, at * _WORD_BYTES


@frozen
class Record:
    """
    One record of etcd's write-ahead log.

    :param checksum: over the data of all records up to this one.
    """

    kind: int
    checksum: int
    data: bytes

    def follows(self, before: Record) -> bool:
        """Whether this record's checksum continues that of another."""
        if self.kind == CHECKSUM_RECORD:
            return self.checksum == before.checksum
        return self.checksum == crc32c(before.checksum, self.data)


def read_record_at(descriptor: int, offset: int) -> Record:
    """
    Read the record at an offset of a WAL file.

    :raises WalError: there is none, or it is cut off, or larger than
        `MAXIMUM_RECORD_BYTES`.
    """
    head = os.pread(descriptor, _RECORD_LENGTH, offset)
    size = int.from_bytes(head, "little") & _RECORD_LENGTH_MASK
    if size > MAXIMUM_RECORD_BYTES:
        if offset + size > os.fstat(descriptor).st_size:
            raise WalError("the last WAL record is cut off")
        raise RecordTooLarge("a WAL record is too large to read")
    message = os.pread(descriptor, size, offset + _RECORD_LENGTH)
    if len(message) < size:
        raise WalError("the last WAL record is cut off")
    return parse_record(message)


def parse_record(message: bytes) -> Record:
    """
    Parse a WAL record, given without its length prefix and padding.

    :raises WalError: the bytes are not a record.
    """
    values = dict(protobuf_fields(message))
    return Record(
        integer_field(values, 1), integer_field(values, 2), bytes_value(values.get(3))
    )


def protobuf_fields(message: bytes) -> Iterator[tuple[int, int | bytes]]:
    """
    The fields of a protobuf message in order: each field's number and its value.

    :raises WalError: it is not a protobuf message.
    """
    try:
        yield from read_fields(message)
    except BboltError:
        raise WalError("a WAL record is cut off or malformed") from None


def integer_field(values: dict[int, int | bytes], tag: int) -> int:
    """
    The integer in a protobuf field; 0 if the field is left out.

    :raises WalError: the field is not a number.
    """
    value = values.get(tag, 0)
    if not isinstance(value, int):
        raise WalError(f"field {tag} of a WAL record is not a number")
    return value


def bytes_value(value: int | bytes | None) -> bytes:
    """
    The bytes in a protobuf field; empty if the field is left out.

    :raises WalError: the field is a number.
    """
    if isinstance(value, int):
        raise WalError("a WAL record has a number where its data should be")
    return value or b""


def _crc32c_table() -> tuple[int, ...]:
    table = []
    for byte in range(256):
        remainder = byte
        for _ in range(8):
            low = remainder & 1
            remainder = remainder >> 1 ^ (0x82F63B78 if low else 0)
        table.append(remainder)
    return tuple(table)


_CRC32C_TABLE = _crc32c_table()


def crc32c(checksum: int, data: bytes) -> int:
    """Continue a CRC-32C over more data."""
    first, *others = data.split(_ZERO_SECTOR)
    remainder = _divide(checksum ^ 0xFFFFFFFF, first)
    for part in others:
        # A CRC is linear, so each byte of the remainder can pass the zeros by itself.
        a, b, c, d = (_after_zeros(remainder & 0xFF << bit) for bit in (0, 8, 16, 24))
        remainder = _divide(a ^ b ^ c ^ d, part)
    return remainder ^ 0xFFFFFFFF


def _divide(remainder: int, data: bytes) -> int:
    for byte in data:
        remainder = _CRC32C_TABLE[(remainder ^ byte) & 0xFF] ^ remainder >> 8
    return remainder


@cache
def _after_zeros(remainder: int) -> int:
    """Values of zeros would otherwise delay each start: see Note [Torn records]."""
    return _divide(remainder, _ZERO_SECTOR)


@define(eq=False, repr=False)
class CachedLogReader[T]:
    """
    Caches what a function reads from etcd's write-ahead log, until that log changes.

    :param read: gets the path of ``member/wal``.
    """

    _read: Callable[[str], T]
    _cached: tuple[object, T] | None = field(default=None, init=False)

    def __call__(self, path: str) -> T | None:
        """Read the WAL, or reuse the result if it is unchanged; None without a WAL."""
        try:
            version = _log_version(path)
        except OSError:
            return None
        if self._cached is None or self._cached[0] != version:
            self._cached = version, self._read(path)
        return self._cached[1]


def _log_version(path: str) -> object:
    """A value that changes whenever the write-ahead log does."""
    files = log_files(path)
    newest = [os.stat(file) for file in files[-1:]]
    return (
        path,
        files,
        [
            (stat.st_dev, stat.st_ino, stat.st_size, stat.st_mtime_ns, stat.st_ctime_ns)
            for stat in newest
        ],
    )
