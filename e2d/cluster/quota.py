"""Whether a database fits into etcd's quota, and how long a disk may need for it."""

from __future__ import annotations

DEFAULT_QUOTA_BYTES = 2 * 1024**3
"""``DefaultQuotaBytes`` in etcd's ``server/storage/quota.go``."""

_MEBIBYTE = 1024 * 1024


def disk_seconds(database_bytes: int) -> int:
    """To read and write it at 10 MB/s: 2,500 random pages of 4 kB a second."""
    return database_bytes // 5_000_000


def _reserve(quota_bytes: int) -> int:
    """Room for the writes by which the other members join."""
    return max(64 * 1024, quota_bytes // 200)


def is_full(database_bytes: int, quota_bytes: int) -> bool:
    """Whether a restored member has no room left to add members."""
    return database_bytes + _reserve(quota_bytes) > quota_bytes


def why_too_large(database_bytes: int, quota_bytes: int) -> str | None:
    """
    Why data of a trial start would take no writes here; None if it would.

    This is stricter than `is_full`, so that the real start agrees with the trial.
    """
    if not is_full(database_bytes + _reserve(quota_bytes), quota_bytes):
        return None
    return (
        f"the database is {database_bytes / _MEBIBYTE:.1f} MiB and etcd's quota is"
        f" {quota_bytes / _MEBIBYTE:.1f} MiB, so etcd would accept no writes: raise"
        " etcd.quotaBackendBytes on every node, or choose a smaller snapshot"
    )
