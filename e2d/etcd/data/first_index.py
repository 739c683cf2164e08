"""
Lets restored data begin at a Raft index that no earlier cluster has reached.

Note [Old tokens]: a simple token ends with the Raft index of its login, and etcd waits
until it has applied that index before it looks the token up (``isValidSimpleToken`` in
``server/auth/simple_token.go``). etcd's restore tool counts from 1 again, so a request
with an old token would hang. Above that index it is refused at once, because tokens are
only kept in memory, and the client logs in again.

A lost cluster cannot be asked for its index, and its backups may be lost too. So the
index is the time in microseconds, which grows faster than any Raft log. It stays below
2^53, and thus exact in JSON and in metrics, until the year 2255.
"""

from __future__ import annotations

import os
from datetime import datetime

from e2d.archive.rows import encode_fields
from e2d.etcd.data.database import APPLIED_INDEX
from e2d.etcd.data.wal import (
    SNAPSHOT_RECORD,
    STATE_RECORD,
    WalError,
    bytes_value,
    crc32c,
    integer_field,
    protobuf_fields,
)
from e2d.etcd.data.wal_commit import append_records
from e2d.etcd.data.wal_tail import records_backwards
from e2d.support.editing import edit_database

_UNSEEN_ENTRIES = 10**11
"""How far a cluster may be beyond its last known index: a month of 38,000 a second."""

_MIN_MARGIN = 10**7
"""
The margin while the clock is plausible: four minutes of 38,000 entries a second.

The clock makes up for it in ten seconds, so repeated restores do not run away from it.
"""

_MAX_KNOWN_INDEX = 1 << 62
"""A higher index is damage, and a heartbeat could not hold the ones after it."""


def choose_first_index(now_at: datetime, *known: int) -> int:
    """
    Choose the Raft index at which a restored cluster begins; see Note [Old tokens].

    :param known: indexes that earlier clusters have reached. They matter only if this
        clock is behind the one of an earlier restore, or barely ahead.
    """
    by_clock = int(now_at.timestamp() * 1_000_000)
    highest = max((index for index in known if index < _MAX_KNOWN_INDEX), default=0)
    if by_clock > max(highest - _UNSEEN_ENTRIES, _UNSEEN_ENTRIES):
        return max(by_clock, highest + _MIN_MARGIN)
    return highest + _UNSEEN_ENTRIES


def set_first_index(member: str, index: int) -> None:
    """
    Move the Raft snapshot of restored data to a higher index. Blocks; does not sync.

    The result is like the data of a follower that has received a snapshot.

    :param member: a ``member/`` from etcd's restore tool, on which etcd has never run.
    :raises WalError: its WAL or its Raft snapshot is not as that tool writes it.
    :raises BboltError: its database is damaged.
    """
    wal = os.path.join(member, "wal")
    last = [record for record, _ in records_backwards(wal)][:2]
    if [record.kind for record in last] != [SNAPSHOT_RECORD, STATE_RECORD]:
        raise WalError("the restored WAL does not end with a Raft snapshot")
    # The marker is {index, term, members}, and the state {term, vote, commit}.
    marker, state = (dict(protobuf_fields(record.data)) for record in last)
    append_records(
        wal,
        [
            (SNAPSHOT_RECORD, encode_fields(marker | {1: index})),
            (STATE_RECORD, encode_fields(state | {3: index})),
        ],
    )
    prefix = os.path.join(member, "snap", f"{integer_field(marker, 2):016x}")
    snapshot = f"{prefix}-{integer_field(marker, 1):016x}.snap"
    if os.path.exists(snapshot):  # After 3.7, etcdutl only writes the marker.
        _set_in_snapshot(snapshot, index)
        os.rename(snapshot, f"{prefix}-{index:016x}.snap")
    _set_in_database(os.path.join(member, "snap", "db"), index)


def _set_in_snapshot(path: str, index: int) -> None:
    """See Note [Format of a snapshot] in `e2d.etcd.data.membership`."""
    with open(path, "r+b") as file:
        outer = dict(protobuf_fields(file.read()))
        snapshot = dict(protobuf_fields(bytes_value(outer.get(2))))
        metadata = dict(protobuf_fields(bytes_value(snapshot.get(2))))
        data = encode_fields(snapshot | {2: encode_fields(metadata | {2: index})})
        file.seek(0)
        file.write(encode_fields({1: crc32c(0, data), 2: data}))
        file.truncate()


def _set_in_database(path: str, index: int) -> None:
    with edit_database(path) as writer:
        meta = dict(writer.old.pairs(b"meta"))
        meta[APPLIED_INDEX] = index.to_bytes(8, "big")
        writer.replace(b"meta").add(sorted(meta.items()))
