"""Whether a database fits into etcd's quota, and how long a disk may need for it."""

from __future__ import annotations

DEFAULT_QUOTA_BYTES = 2 * 1024**3
"""
etcd's default database quota: ``DefaultQuotaBytes`` in ``server/storage/quota.go``.
"""

_MEBIBYTE = 1024 * 1024


def disk_seconds(database_bytes: int) -> int:
    """
    The seconds that a slow disk needs to read and then write a database.

    The estimate assumes 10 MB/s: 2,500 random pages of 4 kB a second.
    """
    return database_bytes // 5_000_000


def _reserve(quota_bytes: int) -> int:
    """
    The bytes of etcd's quota to keep free after a restore, for the writes that add the
    other members.
    """
    return max(64 * 1024, quota_bytes // 200)


def is_full(database_bytes: int, quota_bytes: int) -> bool:
    """
    Whether a restored database is too close to its quota for the writes that add the
    other members.
    """
    return database_bytes + _reserve(quota_bytes) > quota_bytes


def why_too_large(database_bytes: int, quota_bytes: int) -> str | None:
    """
    Explain that a restored database would be too large to accept writes; None if it
    fits etcd's quota.

    The size is measured in the trial start. This check is stricter than `is_full`, so
    that a database that passes also fits at the real start.
    """
    if not is_full(database_bytes + _reserve(quota_bytes), quota_bytes):
        return None
    return (
        f"the database is {database_bytes / _MEBIBYTE:.1f} MiB and etcd's quota is"
        f" {quota_bytes / _MEBIBYTE:.1f} MiB, so etcd would accept no writes: raise"
        " etcd.quotaBackendBytes on every node, or choose a smaller snapshot"
    )
