"""Keeps the leases of a database from expiring while a scratch etcd runs. Blocks."""

from __future__ import annotations

import fcntl
from collections.abc import Sequence

from e2d.archive.bbolt.reader import BboltError
from e2d.archive.bbolt.writer import Row, open_for_writing
from e2d.archive.rows import encode_varint
from e2d.interfaces import JobFailed

_YEAR = encode_varint(365 * 24 * 3600)
_PROLONGED = b"\x10" + _YEAR + b"\x18" + _YEAR
"""
Protobuf fields that extend a lease to a year when they are appended to its row.

They are ``TTL`` and ``RemainingTTL`` of etcd's ``leasepb``. A field's last value
counts.
"""


def prolong_leases(database: str) -> list[Row]:
    """Extend each lease in a database file to a year, and return the original rows."""
    try:
        with open(database, "r+b") as file:
            leases = list(open_for_writing(file).old.pairs(b"lease"))
        put_leases(database, [(key, value + _PROLONGED) for key, value in leases])
    except BboltError as error:
        raise JobFailed(f"the snapshot is damaged: {error}; use another one") from None
    return leases


def put_leases(database: str, leases: Sequence[Row]) -> None:
    """Replace all leases in an etcd database file."""
    with open(database, "r+b") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)  # bbolt's own lock
        except BlockingIOError:
            raise JobFailed(
                f"the temporary etcd still runs on {database}: stop it, and let the"
                " script in etcd.binary start etcd with exec"
            ) from None
        writer = open_for_writing(file)
        writer.replace(b"lease").add(leases)
        file.truncate(writer.commit())
