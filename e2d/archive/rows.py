"""
The rows of keys and leases in etcd's database, and protobuf's encoding, which they use.

See `e2d.archive.replay`.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Iterable, Iterator, Mapping
from itertools import islice

from attrs import frozen

from e2d.archive.bbolt.reader import BboltError, Database
from e2d.model.changes import Change

REVISION_KEY = struct.Struct(">QcQ")
"""
The key of a change in etcd's database: the revision, ``_``, and the change's position
in that revision.
"""

LEASE_ID = struct.Struct(">q")
"""The key of a lease in the bucket ``lease``."""

# The protobuf tags of ``ID`` and ``TTL`` in etcd's ``server/lease/leasepb``.
_ID = b"\x08"
_TTL = b"\x10"

_NUMBERS = re.compile(rb"(?:[\x10\x18\x20][\x80-\xff]*[\x00-\x7f])*")
"""The fields 2 to 4 of a ``KeyValue``, which lie between its key and its value."""

# The protobuf tags of the fields of a KeyValue, in etcd's ``api/mvccpb/kv.proto``.
_KEY = b"\x0a"
_CREATED = b"\x10"
_MODIFIED = b"\x18"
_VERSION = b"\x20"
_VALUE = b"\x2a"
_LEASE = b"\x30"

_FIRST_VERSION = _VERSION + b"\x01"

_WIRE_VARINT = 0
_WIRE_BYTES = 2
_FIXED_BYTES = {1: 8, 5: 4}
"""The sizes of protobuf's fixed-width values, by wire type."""

_MAX_VARINT_BYTES = 10
_VARINT_GOES_ON = bytes(range(0x80, 0x100))

_REVISION_BYTES = 8
_TOMBSTONE_BYTES = 18
_MAX_META_KEYS = 100

COMPACTIONS = (b"scheduledCompactRev", b"finishedCompactRev")
"""The keys in the bucket ``meta`` that have the revision of the last compaction."""

type KeyedRow = tuple[bytes, bytes, bytes]
"""A change in the history: etcd's key, its `REVISION_KEY`, and the ``KeyValue``."""


@frozen
class Selection:
    """A set of etcd keys: one key, or a prefix without some excluded prefixes."""

    key: bytes
    is_prefix: bool
    excluded: tuple[bytes, ...] = ()

    def has(self, key: bytes) -> bool:
        """Whether a key belongs to this selection."""
        if not self.is_prefix:
            return key == self.key
        return key.startswith(self.key) and not key.startswith(self.excluded)


def key_in(row: bytes) -> bytes:
    """The key of an encoded ``KeyValue``."""
    if len(row) > 1 and row[1] < 0x80:  # noqa: PLR2004 - most sizes have one byte
        return row[2 : 2 + row[1]]
    size, at = read_varint(row, 1)
    return row[at : at + size]


def with_keys(rows: Iterable[tuple[bytes, bytes]]) -> list[KeyedRow]:
    """Rows of the bucket ``key``, without the empty one of `e2d.archive.bump`."""
    return [(key_in(row), revision, row) for revision, row in rows if row]


def numbers_in(row: bytes) -> bytes:
    """The bytes of a protobuf ``KeyValue`` that encode its revisions and version."""
    size, at = read_varint(row, 1) if row else (0, 0)
    return _numbers(row, at + size)


def is_first_version(row: bytes) -> bool:
    """Whether an encoded ``KeyValue`` has the version 1, so that its key is new."""
    return numbers_in(row).endswith(_FIRST_VERSION)


def _numbers(row: bytes, at: int) -> bytes:
    found = _NUMBERS.match(row, at) if at < len(row) else None
    return b"" if found is None else found[0]


def split_row(row: bytes) -> tuple[bytes, bytes, int]:
    """
    The key, the value and the lease of an encoded ``KeyValue``.

    :raises BboltError: it is damaged.
    """
    size, at = read_varint(row, 1)
    key = row[at : at + size]
    value = b""
    lease = 0
    at += size + len(_numbers(row, at + size))
    if row[at : at + 1] == _VALUE:
        size, at = read_varint(row, at + 1)
        value = row[at : at + size]
        at = at + size
    if row[at : at + 1] == _LEASE:
        lease, at = read_varint(row, at + 1)
    if at != len(row) or lease >> 64:
        raise BboltError("a row of the history is damaged")
    return key, value, lease - (1 << 64) if lease >> 63 else lease  # it is signed


def check_row(revision_key: bytes, row: bytes) -> None:
    """
    Check that a row of the bucket ``key`` is well formed, and belongs to its revision.

    :raises BboltError: it is damaged.
    """
    revision, separator, position = REVISION_KEY.unpack(
        revision_key[: REVISION_KEY.size].ljust(REVISION_KEY.size)
    )
    suffix = revision_key[REVISION_KEY.size :]
    is_valid = separator == b"_" and not (revision | position) >> 63
    if row and suffix == b"t":
        is_valid &= row == tombstone_row(key_in(row))
    elif row:  # `e2d.archive.bump` writes an empty row
        split_row(row)
        is_valid &= len(revision_key) == REVISION_KEY.size and row.startswith(_KEY)
        is_valid &= _MODIFIED + encode_varint(revision) in numbers_in(row)
    if not is_valid:
        raise BboltError("a row of the history is damaged")


def lease_in(row: bytes) -> int:
    """The lease of an encoded ``KeyValue``, or 0. Most rows need not be split."""
    before_last_number = row[-_MAX_VARINT_BYTES - 1 : -1].rstrip(_VARINT_GOES_ON)
    return split_row(row)[2] if before_last_number.endswith(_LEASE) else 0


def next_row(
    old: bytes | None, revision: int, key: bytes, value: bytes, lease: int
) -> bytes:
    """
    Encode the ``KeyValue`` that etcd would store for a put.

    :param old: the key's newest row; None if the key does not exist.
    :raises BboltError: that row is damaged.
    """
    earlier = {}
    numbers = numbers_in(old or b"")
    at = 0
    while at < len(numbers):
        tag = numbers[at : at + 1]
        earlier[tag], at = read_varint(numbers, at + 1)
    fields = [
        tombstone_row(key),
        _CREATED + encode_varint(earlier.get(_CREATED, revision)),
        _MODIFIED + encode_varint(revision),
        _VERSION + encode_varint(earlier.get(_VERSION, 0) + 1),
        _VALUE + encode_varint(len(value)) + value if value else b"",
        _LEASE + encode_varint(lease) if lease else b"",
    ]
    return b"".join(fields)


def tombstone_row(key: bytes) -> bytes:
    """Encode the ``KeyValue`` of a deletion, which has only the key."""
    return _KEY + encode_varint(len(key)) + key


def lease_row(lease: int, ttl: int) -> tuple[bytes, bytes]:
    """Encode a lease that was granted for so many seconds."""
    return LEASE_ID.pack(lease), _ID + encode_varint(lease) + _TTL + encode_varint(ttl)


def ttl_in(stored: bytes) -> int:
    """
    The seconds for which a stored lease was granted.

    :raises BboltError: the row is damaged.
    """
    _lease, at = read_varint(stored, len(_ID))
    return read_varint(stored, at + len(_TTL))[0]


def encode_varint(number: int) -> bytes:
    """
    Encode a 64-bit integer as a protobuf varint.

    https://protobuf.dev/programming-guides/encoding/#varints
    """
    rest = number % (1 << 64)
    encoded = bytearray()
    while rest >> 7:
        encoded.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes([*encoded, rest])


def read_varint(data: bytes, at: int) -> tuple[int, int]:
    """Decode the protobuf varint at an offset; return it and the offset after it."""
    number = shift = 0
    for byte in data[at : at + _MAX_VARINT_BYTES]:
        at += 1
        if byte < 0x80:  # noqa: PLR2004 - the last byte
            return number + (byte << shift), at
        number += (byte - 0x80) << shift
        shift += 7
    raise BboltError("a row of the history is damaged")


def encode_fields(fields: Mapping[int, int | bytes]) -> bytes:
    """Encode a protobuf message from its fields, by number."""
    return b"".join(
        encode_varint(number << 3 | _WIRE_VARINT) + encode_varint(value)
        if isinstance(value, int)
        else encode_varint(number << 3 | _WIRE_BYTES)
        + encode_varint(len(value))
        + value
        for number, value in fields.items()
    )


def read_fields(message: bytes) -> Iterator[tuple[int, int | bytes]]:
    """
    Yield the number and value of each field of a protobuf message, in order.

    https://protobuf.dev/programming-guides/encoding/#structure

    :raises BboltError: it is not a protobuf message.
    """
    at = 0
    while at < len(message):
        tag, at = read_varint(message, at)
        number, wire_type = divmod(tag, 8)
        if wire_type == _WIRE_VARINT:
            value, at = read_varint(message, at)
            yield number, value % (1 << 64)
            continue
        size = _FIXED_BYTES.get(wire_type)
        if wire_type == _WIRE_BYTES:
            size, at = read_varint(message, at)
        if size is None or at + size > len(message):
            raise BboltError("a protobuf message is damaged")
        yield number, message[at : at + size]
        at += size


def is_tombstone(revision_key: bytes) -> bool:
    """Whether the row with this key in the bucket ``key`` is a deletion."""
    return len(revision_key) == _TOMBSTONE_BYTES


def changes_in(database: Database, containing: bytes) -> Iterator[Change]:
    """
    Yield the changes in etcd's database that contain these bytes, oldest first.

    :raises BboltError: the database is damaged.
    """
    for key, row in database.pairs(b"key", containing):
        if row:  # `e2d.archive.bump` writes an empty row
            revision = int.from_bytes(key[:_REVISION_BYTES], "big", signed=True)
            yield Change(revision, is_tombstone(key), row)


def compacted_revision(database: Database) -> int:
    """The oldest revision whose state is in a database; it has all changes after it."""
    meta = dict(islice(database.pairs(b"meta"), _MAX_META_KEYS))
    values = (meta.get(key, b"") for key in COMPACTIONS)
    return max(int.from_bytes(value[:_REVISION_BYTES], "big") for value in values)
