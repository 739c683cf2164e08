"""Compares the configured stage of the switch to TLS with the member list on disk."""

from __future__ import annotations

import os
from math import inf

from e2d.cluster.trust.tls_migration import stage_refusal
from e2d.etcd.data.member_files import read_wal_head
from e2d.etcd.data.membership import read_membership
from e2d.etcd.data.wal import WalError
from e2d.model.tls_stage import TLSStage


def skipped_stage(data_dir: str, wanted: TLSStage) -> str | None:
    """
    The `stage_refusal` of the member in a directory. Blocks; etcd may be running.

    :return: None also if there is no log, or if it can't be read.
    """
    wal = os.path.join(data_dir, "member", "wal")
    try:
        head = read_wal_head(wal)
    except (OSError, WalError):
        return None
    if head is None:
        return None
    # No turn of the loop waits for this, and etcd reads as much at its start.
    members = read_membership(wal, limit_bytes=inf)
    return stage_refusal(wanted, head.member_id, members or ())
