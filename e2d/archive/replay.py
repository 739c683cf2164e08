"""
Applies segments of the change log to the database of a snapshot.

etcd keeps each change as a row of the bucket ``key``, ordered by revision. So the rows
of later revisions only have to be appended. The keys and values are those of etcd's
``server/storage/mvcc/revision.go`` and ``server/lease/leasepb``.

Note [A put that its own revision deletes]
------------------------------------------
etcd accepts a transaction that puts a key and then deletes an open range that holds it.
A compaction at that revision removes the put. So the revision has one `fingerprint`
before the compaction and another after it, and a snapshot or the next segment may have
either. Only a segment with the whole revision proves that the two belong together.
"""

from __future__ import annotations

import hashlib
import heapq
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import groupby
from operator import itemgetter

from attrs import define, field
from zstandard import ZstdDecompressor

from e2d.archive.bbolt.reader import BboltError
from e2d.archive.bbolt.writer import BboltWriter, Row, Tree
from e2d.archive.errors import ArchiveError
from e2d.archive.rows import (
    REVISION_KEY,
    compacted_revision,
    key_in,
    lease_row,
    split_row,
)
from e2d.archive.segments import (
    Header,
    Records,
    RequireMemory,
    Segment,
    fingerprint,
    new_decompressor,
)
from e2d.model.changes import Change, between, has_hole

GONE_LEASE_SECONDS = 61
"""
The TTL given to a restored lease that had already ended when e2d asked for its TTL.

Without a lease, its keys would never expire. It is longer than any lease for which a
restore waits, since its holder has already given up.
"""


_OTHER_REVISIONS = "a segment does not have the revisions that its header states"


class OtherHistory(ArchiveError):
    """A change log segment is from another history than the data it should continue."""

    def __init__(self, revision: int) -> None:
        super().__init__(
            "the next segment belongs to another history of the cluster, with"
            f" different data at revision {revision}"
        )


@define(eq=False)
class _Fingerprints:
    """
    The hashes of one revision's last put, before and after etcd is compacted at that
    revision.

    They can differ, since compaction drops a put whose key the same revision deletes.
    See Note [A put that its own revision deletes].

    :ivar whole: the hash before the compaction.
    """

    _revision: int
    whole: bytes | None = field(default=None, init=False)
    _kept: dict[bytes, bytes | None] = field(factory=dict, init=False)

    def add(self, changes: Sequence[Change]) -> None:
        """Update the hashes from more changes. Those of other revisions are ignored."""
        own = (change for change in changes if change.revision == self._revision)
        for change in own:
            if change.is_delete and not self._kept:
                continue
            key = hashlib.sha256(_parse(key_in, change.row)).digest()  # it may be huge
            self._kept.pop(key, None)  # so the last put is the last entry
            if not change.is_delete:
                self.whole = self._kept[key] = fingerprint([change], self._revision)

    @property
    def compacted(self) -> bytes | None:
        """
        The hash of this revision's last put among those that survive a compaction at
        this revision, if any.
        """
        return next(reversed(self._kept.values()), None)


@define(eq=False)
class Replay:
    """
    Applies change log segments to a snapshot's database. Segments may overlap.

    :param file: the database; None to only check the segments.
    :param target: the revision at which to stop.
    :ivar revision: the revision that the database has reached.
    """

    _file: BboltWriter | None
    revision: int
    target: int
    _fingerprint: bytes | None = field(default=None, init=False)
    _other_fingerprint: bytes | None = field(default=None, init=False)
    _is_compacted: bool = field(default=False, init=False)
    _leases: dict[int, int] = field(factory=dict, init=False)
    _last_row: tuple[int, int] = field(default=(0, 0), init=False)
    _is_torn: bool = field(default=False, init=False)
    _keys: Tree | None = field(default=None, init=False)
    _zstd: ZstdDecompressor = field(factory=new_decompressor, init=False)

    def __attrs_post_init__(self) -> None:
        if self._file is None:
            return
        self._keys = self._file.append_to(b"key")
        key, row = self._file.old.last_pair(b"key") or (b"", b"")
        if len(key) == REVISION_KEY.size:  # not a delete
            revision, _, _ = REVISION_KEY.unpack(key)
            last = Change(revision, is_delete=False, row=row)
            self._fingerprint = fingerprint([last], self.revision)
            self._is_compacted = compacted_revision(self._file.old) == self.revision

    @property
    def may_lack_put(self) -> bool:
        """
        Whether the snapshot's database may lack the last put of its newest revision.

        That is so if etcd compacted it at that very revision, and no later changes have
        been applied to it yet.
        """
        return self._is_compacted and not self._is_torn

    def find_lost_put(self, parts: Iterable[Records]) -> None:
        """
        Recover from the change log the hash of a put that a compaction has removed from
        the snapshot's database. The hash is needed to check that later changes continue
        this snapshot.

        Call this if `may_lack_put` is true.

        :param parts: the records of a segment that includes the database's revision.
        """
        fingerprints = _Fingerprints(self.revision)
        for part in parts:
            fingerprints.add(part.changes)
        if fingerprints.compacted == self._fingerprint:
            self._other_fingerprint = fingerprints.whole

    def needs(self, header: Header) -> bool:
        """
        Whether a change log segment has revisions that are still to be replayed onto
        the snapshot.
        """
        return self.revision < min(self.target, header.end.revision)

    def apply(
        self,
        segment: Segment,
        data_key: bytes | None,
        require_memory: RequireMemory = bool,
    ) -> None:
        """
        Apply a segment's new revisions to the database. Check `needs` first.

        After any error the database cannot be used, unless `may_lack_put` is true.

        :param data_key: the key that decrypts the segment, if it is encrypted.
        :raises ArchiveError: the segment is damaged, or does not continue the
            database's history.
        """
        start = segment.header.start.revision
        end = segment.header.end.revision
        if self._is_torn:
            raise ArchiveError("a log file was deleted while e2d read it: try again")
        if start > self.revision:
            raise ArchiveError(f"the next segment begins only after revision {start}")
        last = min(self.target, end)
        known = _Fingerprints(self.revision)
        newest = _Fingerprints(last)
        ttls: dict[int, int] = {}
        opened = segment.open(data_key, self._zstd, require_memory)
        parts = _without_hole(opened, start, end)
        for part in parts:
            if start < self.revision:
                known.add(part.changes)
            elif not self._is_followed_by(part):
                deque(parts, maxlen=0)  # damage shows only at the end of the payload
                raise OtherHistory(self.revision)
            self._is_torn = self._is_torn or bool(part.changes)
            newest.add(between(part.changes, last - 1, last))
            ttls.update(part.leases)
            self._append(part.changes, last, ttls)
        overlap = known.compacted if self._is_compacted else known.whole
        if start < self.revision and self._fingerprint not in (None, overlap):
            raise OtherHistory(self.revision)
        self.revision = last
        self._fingerprint = newest.whole
        self._other_fingerprint = newest.compacted
        self._is_torn = self._is_compacted = False

    def _is_followed_by(self, part: Records) -> bool:
        allowed = None, self._fingerprint, self._other_fingerprint
        return self._fingerprint is None or part.follows in allowed

    def _append(
        self, changes: Sequence[Change], last: int, ttls: dict[int, int]
    ) -> None:
        """
        Append to etcd's database the new changes up to revision ``last``, and note the
        leases they use.

        :param ttls: the TTLs of the leases that no put has used yet. A lease is removed
            from it at its first use.
        """
        if self._keys is None:
            return
        new = between(changes, self.revision, last)
        self._keys.add(self._rows(new))
        for _revision, is_delete, row in new:
            if not ttls:
                break
            if is_delete:
                continue
            _key, _value, lease = _parse(split_row, row)
            if lease in ttls:
                ttl = ttls.pop(lease)
                self._leases[lease] = ttl if ttl > 0 else self._leases.get(lease, 0)

    def _rows(self, changes: Sequence[Change]) -> Iterator[Row]:
        before, position = self._last_row
        for revision, is_delete, row in changes:
            position = position + 1 if revision == before else 0
            before = revision
            key = REVISION_KEY.pack(revision, b"_", position)
            yield (key + b"t" if is_delete else key), row
        self._last_row = before, position

    def finish(self) -> int:
        """
        Finish replaying the change log: write the leases, commit, and return the
        database's size in bytes.
        """
        assert self._file is not None
        if self._leases:
            leases = self._leases.items()
            known = sorted(lease_row(lease, ttl) for lease, ttl in leases if ttl)
            ended = sorted(
                lease_row(lease, GONE_LEASE_SECONDS) for lease, ttl in leases if not ttl
            )
            # The first row of an ID counts. It may have been granted again since.
            old = self._file.old.pairs(b"lease")
            merged = heapq.merge(known, old, ended, key=itemgetter(0))
            rows = (next(same) for _, same in groupby(merged, itemgetter(0)))
            self._file.replace(b"lease").add(rows)
        return self._file.commit()


def _parse[T](parser: Callable[[bytes], T], row: bytes) -> T:
    """
    Parse a ``KeyValue`` from the change log, and blame any damage on the change log.

    A `BboltError` would blame the snapshot.
    """
    try:
        return parser(row)
    except BboltError:
        raise ArchiveError("a segment has a damaged row") from None


def _without_hole(parts: Iterable[Records], after: int, last: int) -> Iterator[Records]:
    """
    Yield a change log segment's records, checking that no revision is missing.

    :raises ArchiveError: they do not have each revision after ``after`` up to ``last``,
        in order.
    """
    reached = after
    for part in parts:
        if part.changes:
            if part.changes[0].revision <= after or has_hole(part.changes, reached):
                raise ArchiveError(_OTHER_REVISIONS)
            reached = part.changes[-1].revision
        yield part
    if reached != last:
        raise ArchiveError(_OTHER_REVISIONS)
