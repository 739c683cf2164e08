"""
Commits the whole write-ahead log of a copy of a member's data.

``--force-new-cluster`` drops the entries above the commit index. A follower learns that
index late, so they may be acknowledged writes.

Note [A voter in any case]: ``--force-new-cluster`` only removes the other members. Etcd
panics if that leaves no voter, and stops if the log removes the member itself. So a
pending removal of the member becomes an empty entry, and two entries are appended that
add and promote it. Etcd skips those that do not apply (``ValidateConfigurationChange``
in ``server/etcdserver/api/membership/cluster.go``).
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from contextlib import suppress

from attrs import frozen

from e2d.archive.rows import encode_fields
from e2d.etcd.data.wal import (
    ENTRY_RECORD,
    STATE_RECORD,
    WalError,
    bytes_value,
    crc32c,
    integer_field,
    log_files,
    protobuf_fields,
    read_newest_head,
)
from e2d.etcd.data.wal_tail import read_tail, records_backwards
from e2d.model import LogPosition, MemberID

# EntryType and ConfChangeType of etcd-io/raft's raftpb/raft.proto.
_NORMAL = 0
_CONF_CHANGE = 1
_ADD_NODE = 0
_REMOVE_NODE = 1

_ALIGNMENT = 8


@frozen
class _Entry:
    """An entry of the Raft log."""

    kind: int
    term: int
    index: int
    data: bytes = b""

    def encode(self) -> bytes:
        """Encode this Raft entry as the data of a WAL record."""
        return _message(self.kind, self.term, self.index, self.data)

    def removes(self, member_id: MemberID) -> bool:
        """Whether this Raft entry removes the given member from the cluster."""
        if self.kind != _CONF_CHANGE:
            return False
        change = dict(protobuf_fields(self.data))
        return (change.get(2), change.get(3)) == (_REMOVE_NODE, member_id)


def commit_whole_log(path: str) -> None:
    """
    Append a Raft ``HardState`` that commits all entries of a WAL. Blocks; does not
    sync.

    :param path: the path of a copy of ``member/wal``, which must never meet its peers.
    :raises WalError: the end of the log is damaged.
    """
    last = read_tail(path)
    member_id = read_newest_head(path).member_id
    if last is None:
        raise WalError("the end of the WAL cannot be read")
    entries = [*_without_removal(path, member_id), *_make_voter(member_id, last)]
    records = [(ENTRY_RECORD, entry.encode()) for entry in entries]
    # HardState is {term, vote, commit}. Terms after the last entry's, and the vote,
    # matter only to peers.
    state = _message(last.term, 0, entries[-1].index)
    append_records(path, [*records, (STATE_RECORD, state)])


def _make_voter(member_id: MemberID, last: LogPosition) -> Iterator[_Entry]:
    """
    Yield two Raft entries, following ``last``, that add and promote a member.

    See Note [A voter in any case].
    """
    for index, promote in enumerate((False, True), last.index + 1):
        member = {
            "id": member_id,
            "peerURLs": ["http://127.0.0.1:0"],
            "isPromote": promote,
        }
        change = _message(0, _ADD_NODE, member_id, json.dumps(member).encode())
        yield _Entry(_CONF_CHANGE, last.term, index, change)


def _without_removal(path: str, member_id: MemberID) -> list[_Entry]:
    """
    The Raft entries to append to a WAL to undo an uncommitted removal of a member.

    They repeat the log from the removal on, with an empty entry in its place.
    """
    pending = _pending_entries(path)
    first = next(
        (at for at, entry in enumerate(pending) if entry.removes(member_id)), None
    )
    if first is None:
        return []
    return [
        _Entry(_NORMAL, entry.term, entry.index) if entry.removes(member_id) else entry
        for entry in pending[first:]
    ]


def _pending_entries(path: str) -> list[_Entry]:
    """
    The uncommitted Raft entries among the last records of a WAL, the oldest first.
    """
    entries: list[_Entry] = []
    commit = 0
    with suppress(WalError):  # Etcd checks what comes before the last records.
        for record, _ in records_backwards(path):
            values = dict(protobuf_fields(record.data))
            if record.kind == STATE_RECORD:
                commit = max(commit, integer_field(values, 3))
            elif record.kind == ENTRY_RECORD:
                kind, term, index = (integer_field(values, tag) for tag in (1, 2, 3))
                if index <= commit:
                    break
                if not entries or index < entries[-1].index:  # else it was overwritten
                    entries.append(
                        _Entry(kind, term, index, bytes_value(values.get(4)))
                    )
    return entries[::-1]


def append_records(path: str, records: Iterable[tuple[int, bytes]]) -> None:
    """
    Append records to a WAL after its last valid one, overwriting a torn record and free
    space.
    """
    last, offset = next(records_backwards(path))
    checksum = last.checksum
    with open(log_files(path)[-1], "r+b") as file:
        file.seek(offset)
        # The last byte of the length describes the padding.
        size = int.from_bytes(file.read(_ALIGNMENT)[:-1], "little")
        file.seek(file.tell() + size + -size % _ALIGNMENT)
        for kind, data in records:
            checksum = crc32c(checksum, data)
            file.write(_frame(_message(kind, checksum, data)))
        file.truncate()


def _frame(record: bytes) -> bytes:
    """Add the length prefix and padding to a WAL record; see `e2d.etcd.data.wal`."""
    padding = -len(record) % _ALIGNMENT
    length = len(record) | ((0x80 | padding) << 56 if padding else 0)
    return length.to_bytes(_ALIGNMENT, "little") + record + bytes(padding)


def _message(*values: int | bytes) -> bytes:
    """Encode a protobuf message whose fields are numbered from 1."""
    return encode_fields(dict(enumerate(values, 1)))
