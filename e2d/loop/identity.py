"""
Checks the cluster identity that is stored in etcd against the one on this node's disk.

See "Identity is on the disks" in docs/internals/safety.rst.
"""

from __future__ import annotations

from attrs import evolve

from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.cluster.etcd_keys import PREFIX, ClusterKeys, continues, encode_put_back
from e2d.cluster.restarts.record import read_restart
from e2d.model import ClusterID, RestoreProposal


def first_identity(
    keys: ClusterKeys, cluster_id: ClusterID, lineage: str | None
) -> ClusterFolder | None:
    """
    Infer the cluster's identity for a node that has none recorded on its disk.

    :param lineage: the lineage with which this member was bootstrapped or joined.
    :return: None if etcd's lineage key is to be trusted.
    """
    last = keys.snapshot and SnapshotName.parse(keys.snapshot.name)
    if last and last.folder.cluster_id == cluster_id:
        return last.folder
    if lineage is None or keys.lineage in {None, lineage}:
        return None
    return ClusterFolder(lineage=lineage, generation=1, cluster_id=cluster_id)


def believed_keys(
    keys: ClusterKeys, own: ClusterFolder | RestoreProposal
) -> ClusterKeys:
    """
    Return e2d's keys from etcd, corrected by ``own``, the cluster identity on this
    node's disk.

    The disk's identity replaces etcd's, unless etcd has the same lineage with the same
    or a plausible later generation, or a different lineage from another node's disk.
    """
    in_etcd = (keys.lineage, keys.generation)
    from_a_disk = keys.put_back == encode_put_back(own.cluster_id, keys.lineage)
    if continues((own.lineage, own.generation), in_etcd):
        # Without the mark, a single disk with another lineage would convert all.
        is_marked = from_a_disk or PREFIX in keys.unusable
        return keys if is_marked else evolve(keys, overruled=in_etcd)
    if from_a_disk and keys.lineage not in {None, own.lineage}:
        return keys  # the disks disagree, and another one came first
    return evolve(
        keys,
        lineage=own.lineage,
        generation=own.generation,
        overruled=in_etcd,
        restart=read_restart(keys.restart.stored, own.generation),
    )
