"""
Finds the last entry of etcd's write-ahead log.

Note [End of the log]: the last record of an entry is the end of Raft's log, because an
entry with a lower index than the one before it replaces all entries from there on. A
snapshot that the leader sent stands for the entries up to its index.

If the very last record is cut off, or its checksum is wrong, it was being written when
the machine stopped. It was never acknowledged, and etcd drops it at the next start, so
it is ignored here. Any other damage makes the result unknown: a log that looks shorter
than it is could lead to the loss of good data.

Only the checksums of the last records are verified. Each of them continues the one
before it. Note [Cost of reading a log] of `e2d.etcd.data.wal` explains why.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from math import inf

from e2d.etcd.data.wal import (
    ENTRY_RECORD,
    SNAPSHOT_RECORD,
    Record,
    RecordTooLarge,
    WalError,
    first_torn_record,
    integer_field,
    log_files,
    opened,
    protobuf_fields,
    read_blocks,
    read_record_at,
)
from e2d.model import LogPosition

TAIL_RECORDS = 4096
"""
How many records at the end of a WAL file are searched for the last Raft entry.

The last entry is among them, because there are at most two other records for each
entry.
"""

TAIL_FILES = 3
"""How many of the newest WAL files are searched, since a new one has no entry yet."""


def read_tail(path: str) -> LogPosition | None:
    """
    Find the last entry of etcd's write-ahead log. Blocks, usually for some tenths of a
    second.

    Etcd must not run.

    :param path: the path of ``member/wal``.
    :return: the position of the last entry, or of the snapshot that stands for it; None
        if it is not known.
    """
    try:
        return _read(path)
    except (OSError, WalError):
        return None


def read_term(path: str, index: int) -> int:
    """
    Find the term of one of the last entries of a WAL; 0 if it is not found. Blocks.

    :param path: the path of ``member/wal``.
    """
    with suppress(OSError, WalError):
        for record, _ in records_backwards(path):
            if record.kind == ENTRY_RECORD:
                values = dict(protobuf_fields(record.data))
                if integer_field(values, 3) == index:
                    return integer_field(values, 2)
    return 0


def read_torn_tail(path: str) -> LogPosition | None:
    """
    Find the last entry before a torn record, from which on etcd would drop all. Blocks.

    See Note [Torn records] of `e2d.etcd.data.wal`. Etcd must not run.

    :param path: the path of ``member/wal``.
    :return: None if there is no such record, or the entry is not known.
    """
    try:
        files = log_files(path)
        torn = first_torn_record(files[-1]) if files else None
        if torn is None:
            return None
        return _read(path, torn) or LogPosition(term=0, index=0)
    except (OSError, WalError):
        return None


def _read(path: str, end: float = inf) -> LogPosition | None:
    """Find the term and index at which a WAL ends; see Note [End of the log]."""
    snapshot = None
    for record, _ in records_backwards(path, end):
        values = dict(protobuf_fields(record.data))
        if record.kind == ENTRY_RECORD:
            entry = LogPosition(
                term=integer_field(values, 2), index=integer_field(values, 3)
            )
            return _furthest(entry, snapshot)
        if record.kind == SNAPSHOT_RECORD and snapshot is None:
            snapshot = LogPosition(
                term=integer_field(values, 2), index=integer_field(values, 1)
            )
    return _furthest(snapshot)


def records_backwards(path: str, end: float = inf) -> Iterator[tuple[Record, int]]:
    """
    Yield a WAL's last valid records, newest first, with their file offsets. Blocks.

    :param path: the path of ``member/wal``.
    :param end: the offset in the newest file from which on records are left out.
    :raises WalError: the next one is damaged, or beyond `TAIL_RECORDS`.
    """
    newest_files = log_files(path)[-TAIL_FILES:]
    for position, file in enumerate(reversed(newest_files)):
        with opened(file) as descriptor:
            offsets = _last_record_offsets(descriptor, inf if position else end)
            yield from _verified_backwards(descriptor, offsets, newest=position == 0)
        if len(offsets) >= TAIL_RECORDS:
            raise WalError(
                "the last entry of the WAL is too far from its end to be found"
            )


def _furthest(*ends: LogPosition | None) -> LogPosition | None:
    """
    The Raft log position with the highest index, ignoring None and index 0, which means
    no entry.
    """
    valid = [end for end in ends if end is not None and end.index]
    return max(valid, key=lambda end: end.index, default=None)


def _verified_backwards(
    descriptor: int, offsets: Sequence[int], *, newest: bool
) -> Iterator[tuple[Record, int]]:
    """
    Read the last records of a WAL file, from the end, and verify their checksums.

    :param newest: this is the newest file, whose last record may be damaged.
    """
    later: Record | None = None
    for position in range(len(offsets) - 1, -1, -1):
        try:
            record = read_record_at(descriptor, offsets[position])
        except RecordTooLarge:
            raise
        except WalError:
            if not newest or position < len(offsets) - 1:
                raise
            continue
        if later is not None:
            if later.follows(record):
                yield later, offsets[position + 1]
            elif not newest or position < len(offsets) - 2:
                raise WalError("a checksum at the end of the WAL is wrong")
        later = record
    # The first of these records is not returned: nothing verifies it. If it is the
    # first of the whole file, it is only the checksum so far.


def _last_record_offsets(descriptor: int, end: float) -> Sequence[int]:
    """The offsets of the last `TAIL_RECORDS` records of a WAL file before ``end``."""
    offsets: list[int] = []
    for block in read_blocks(descriptor):
        offsets += block.last_record_offsets(TAIL_RECORDS, end)
        del offsets[:-TAIL_RECORDS]
    return offsets
