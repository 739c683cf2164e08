"""Changes etcd's write-ahead log as a crash may."""

from __future__ import annotations

import os

from e2d.etcd.data.wal import ENTRY_RECORD, log_files, protobuf_fields
from e2d.etcd.data.wal_tail import records_backwards


def cut_log_after(wal, index):
    """Drop the entries after an index from the newest file of ``member/wal``."""
    offset = next(
        offset
        for record, offset in records_backwards(wal)
        if record.kind == ENTRY_RECORD
        and dict(protobuf_fields(record.data))[3] == index + 1
    )
    os.truncate(log_files(wal)[-1], offset)
