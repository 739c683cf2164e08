"""Records that an operator keeps a serving cluster, and gives up its rivals."""

from __future__ import annotations

from e2d.cluster.etcd_keys import (
    LINEAGE,
    MOVED,
    RIVALS,
    ClusterKeys,
    encode_lineage,
    encode_moved,
    encode_rivals,
)
from e2d.interfaces import Compare, IEtcdClient, Put


async def begin_kept_generation(
    client: IEtcdClient, keys: ClusterKeys, generation: int
) -> bool:
    """
    Let a cluster's backups continue as a generation without rivals.

    Its first heartbeat and snapshot then show the choice in the store: see Note
    [Successors and forks] in `e2d.archive.cluster_choice`.

    :param keys: e2d's keys in etcd, as the operator's command saw them.
    :return: False if the cluster has changed its generation since.
    :raises EtcdError: etcd refused, or did not answer.
    """
    assert keys.lineage is not None
    unchanged = Compare.holds(LINEAGE, encode_lineage(keys.lineage, keys.generation))
    puts = [
        Put(LINEAGE, encode_lineage(keys.lineage, generation)),
        Put(RIVALS, encode_rivals(generation, ())),
        # No data changes, so nothing is to report a restore.
        Put(MOVED, encode_moved(generation, keys.moved_from or keys.generation)),
    ]
    return (await client.transact([unchanged], puts, [])).succeeded
