"""
The first transaction on a restored cluster, which marks it as restored.

It also runs on a copy of the restored data, when that data is tested.
"""

from __future__ import annotations

from datetime import datetime

from e2d.cluster.etcd_keys import (
    CHANGE,
    JOINING,
    LINEAGE,
    PUT_BACK,
    RESTORED,
    SIZE,
    VOLATILE,
    VOLATILE_END,
    VOLATILE_MARKER,
    SizeInForce,
    encode_lineage,
    encode_put_back,
    encode_restored,
    encode_size,
)
from e2d.interfaces import (
    Compare,
    Delete,
    IEtcdClient,
    Put,
)
from e2d.model import ClusterID, RestoreProposal


def lineage_puts(cluster_id: ClusterID, lineage: str, generation: int) -> list[Put]:
    """
    The etcd writes that record a cluster's lineage and generation.

    The first write stores both. The second marks that they were written by a node of
    the cluster with ``cluster_id``.
    """
    mark = encode_put_back(cluster_id, lineage)
    return [Put(LINEAGE, encode_lineage(lineage, generation)), Put(PUT_BACK, mark)]


async def mark_restored(
    client: IEtcdClient, proposal: RestoreProposal, now_at: datetime
) -> None:
    """
    Record in etcd that the cluster was restored, unless this restore is recorded
    already.

    This deletes the volatile keys, and stores the generation.

    :param proposal: the restore that the nodes have agreed on.
    :param now_at: the time to record for the restore, in UTC.
    :raises EtcdError: etcd refused, or did not answer.
    """
    restored = encode_restored(proposal)
    size = SizeInForce(size=proposal.size, configured=proposal.size)
    await client.transact(
        [Compare.holds(RESTORED, restored)],
        [],
        [
            # etcd refuses to delete and to write one key in one transaction.
            Delete(VOLATILE, VOLATILE_MARKER),
            Delete(VOLATILE_MARKER + b"\0", VOLATILE_END),
            Put(VOLATILE_MARKER, f"{now_at:%Y-%m-%dT%H:%M:%SZ}".encode()),
            *lineage_puts(proposal.cluster_id, proposal.lineage, proposal.generation),
            Put(SIZE, encode_size(size)),
            Put(RESTORED, restored),
            Delete(CHANGE),
            Delete(JOINING),
        ],
    )
