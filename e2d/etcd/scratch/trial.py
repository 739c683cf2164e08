"""
The trial start: rehearses the last steps of a restore on a scratch etcd.

See "A trial start comes first" in docs/internals/safety.rst.
"""

from __future__ import annotations

from datetime import UTC, datetime

from e2d.cluster.etcd_keys import MAX_GENERATION, MAX_SIZE
from e2d.cluster.quota import why_too_large
from e2d.interfaces import EtcdDenied, EtcdRefused, IEtcdClient, JobFailed
from e2d.model import ClusterID, RestoreProposal, Revision, SnapshotSource
from e2d.support.operations.compacting import compact_up_to
from e2d.support.operations.first_write import mark_restored

_LARGEST_PROPOSAL = RestoreProposal(
    proposal_id="0" * 32,
    lineage="0" * 32,
    generation=MAX_GENERATION,
    cluster_id=ClusterID(0),
    size=MAX_SIZE,
    nodes=(),
    replaces=(),
    source=SnapshotSource("0" * 128),
    first_revision=0,
    as_of=datetime.max.replace(tzinfo=UTC),
    was_encrypted=False,
)
"""A dummy proposal for a trial start. No real proposal has longer values."""

_FUTURE_REVISION = Revision(1 << 62)

_QUOTA_MARGIN_BYTES = 64 * 1024 * 1024
"""
If a trial start's database is within this many bytes of the quota, the trial also
compacts it.

The first write and the first compaction make bbolt copy pages, which could push such a
database over the quota. A compaction also commits, so the resulting size is then known.
"""


async def try_out(client: IEtcdClient, quota_bytes: int) -> str | None:
    """
    Rehearse the last steps of a restore on a temporary etcd.

    :return: a message if the data is too large for the quota.
    """
    await _require_root(client)
    try:
        await mark_restored(client, _LARGEST_PROPOSAL, datetime.fromtimestamp(0, UTC))
    except EtcdDenied:
        raise
    except EtcdRefused as error:
        raise JobFailed(
            f"etcd refuses the transaction that completes a restore ({error.message}):"
            " raise max-txn-ops or max-request-bytes in etcd.extraArgs"
        ) from None
    status = await client.status()
    if quota_bytes - _QUOTA_MARGIN_BYTES < status.db_size_bytes < quota_bytes:
        await compact_up_to(client, status.revision)
        status = await client.status()
    return why_too_large(status.db_size_bytes, quota_bytes)


async def _require_root(client: IEtcdClient) -> None:
    """
    Raise `EtcdDenied` unless the client has the role root, which adding members needs.

    It asks for a hash, which also needs that role, of a future revision: no key is
    read.
    """
    try:
        await client.hash_kv(_FUTURE_REVISION)
    except EtcdDenied:
        raise
    except EtcdRefused:
        return
