"""
Applies segments of the change log to the database of a snapshot.

etcd keeps each change as a row of the bucket ``key``, ordered by revision. So the rows
of later revisions only have to be appended. The keys and values are those of etcd's
``server/storage/mvcc/revision.go`` and ``server/lease/leasepb``.
"""

from __future__ import annotations

import heapq
import struct
from collections.abc import Iterator, Sequence
from itertools import groupby
from operator import itemgetter

from attrs import define, field

from e2d.archive.bbolt_writer import BboltWriter, Row, Tree
from e2d.archive.errors import ArchiveError
from e2d.archive.rows import split_row
from e2d.archive.segments import Header, Segment, fingerprint
from e2d.model.changes import Change

GONE_LEASE_SECONDS = 60
"""The TTL of a lease that had ended when e2d asked. Without one, keys never expire."""

REVISION_KEY = struct.Struct(">QcQ")
"""The key of a row: its revision, ``_``, and its position in that revision."""

_LEASE_ID = struct.Struct(">q")


@define(eq=False)
class Replay:
    """
    Brings a database from its revision to a later one. Segments may overlap.

    :param file: None to only check the segments.
    :param target: the revision at which to stop.
    :ivar revision: how far the database is.
    """

    _file: BboltWriter | None
    revision: int
    target: int
    _fingerprint: bytes | None = field(default=None, init=False)
    _leases: dict[int, int] = field(factory=dict, init=False)
    _keys: Tree | None = field(default=None, init=False)

    def __attrs_post_init__(self) -> None:
        if self._file is None:
            return
        self._keys = self._file.append_to(b"key")
        key, row = self._file.old.last_pair(b"key") or (b"", b"")
        if len(key) == REVISION_KEY.size:  # not a delete
            last = Change(REVISION_KEY.unpack(key)[0], False, row)
            self._fingerprint = fingerprint([last], self.revision)

    def needs(self, header: Header) -> bool:
        """Whether a segment has revisions that are still to be applied."""
        return self.revision < min(self.target, header.end.revision)

    def apply(self, segment: Segment, data_key: bytes | None) -> None:
        """
        Apply what is new in a segment that it `needs`.

        :raises ArchiveError: it is damaged, or does not follow. Nothing was applied.
        """
        start, end = segment.header.start, segment.header.end
        if start.revision > self.revision:
            raise ArchiveError(f"it begins only after revision {start.revision}")
        records = segment.open(data_key)
        changes = records.changes
        revisions = [revision for revision, _ in groupby(changes, itemgetter(0))]
        if not _counts_up(revisions, start.revision + 1, end.revision):
            raise ArchiveError("it does not have the revisions that its header states")
        follows = start.revision == self.revision
        known = records.follows if follows else fingerprint(changes, self.revision)
        is_sure = known or not follows  # an overlapping one has all of that revision
        if is_sure and self._fingerprint and known != self._fingerprint:
            raise ArchiveError(
                f"it continues another history, whose revision {self.revision} differs"
            )
        last = min(self.target, end.revision)
        if self._keys is not None:
            leases = records.leases
            if leases and not (follows and last == end.revision):
                rows = (e.row for e in changes if self.revision < e.revision <= last)
                named = {split_row(each)[2] for each in rows}
                leases = {each: leases[each] for each in named & leases.keys()}
            self._keys.add(_rows(changes, self.revision, last))
            for lease, ttl in leases.items():
                self._leases[lease] = ttl if ttl > 0 else self._leases.get(lease, 0)
        self.revision, self._fingerprint = last, fingerprint(changes, last)

    def finish(self) -> int:
        """Write the leases, and return the size of the database in bytes."""
        assert self._file is not None
        if self._leases:
            known = sorted(_lease_row(*e) for e in self._leases.items() if e[1])
            ended = sorted(_lease_row(*e) for e in self._leases.items() if not e[1])
            # The first row of an ID counts. It may have been granted again since.
            old = self._file.old.pairs(b"lease")
            merged = heapq.merge(known, old, ended, key=itemgetter(0))
            rows = (next(same) for _, same in groupby(merged, itemgetter(0)))
            self._file.replace(b"lease").add(rows)
        return self._file.commit()


def _counts_up(revisions: Sequence[int], first: int, last: int) -> bool:
    whole = len(revisions) == last - first + 1
    return whole and all(each == first + n for n, each in enumerate(revisions))


def _rows(changes: Sequence[Change], after: int, last: int) -> Iterator[Row]:
    for revision, same in groupby(changes, itemgetter(0)):
        if after < revision <= last:
            for position, (_, is_delete, row) in enumerate(same):
                key = REVISION_KEY.pack(revision, b"_", position)
                yield (key + b"t" if is_delete else key), row


def _lease_row(lease: int, ttl: int) -> Row:
    seconds = ttl if ttl > 0 else GONE_LEASE_SECONDS
    return _LEASE_ID.pack(lease), b"\x08%b\x10%b" % (_varint(lease), _varint(seconds))


def _varint(number: int) -> bytes:
    """https://protobuf.dev/programming-guides/encoding/#varints"""
    rest, encoded = number % (1 << 64), bytearray()
    while rest >> 7:
        encoded.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes([*encoded, rest])
