"""Checks the lineage key; see "Identity is on the disks" in docs/safety.rst."""

from __future__ import annotations

from attrs import evolve

from e2d.archive.names import ClusterFolder
from e2d.cluster.etcd_keys import ClusterKeys, continues, encode_put_back
from e2d.cluster.restarts.record import read_restart
from e2d.model import RestoreProposal


def believed_keys(
    keys: ClusterKeys, own: ClusterFolder | RestoreProposal
) -> ClusterKeys:
    """The keys, with the disk's identity in place of one that does not continue it."""
    found = (keys.lineage, keys.generation)
    if continues((own.lineage, own.generation), found):
        return keys
    from_a_disk = keys.put_back == encode_put_back(own.cluster_id, keys.lineage)
    if from_a_disk and keys.lineage not in {None, own.lineage}:
        return keys  # the disks disagree, and another one came first
    return evolve(
        keys,
        lineage=own.lineage,
        generation=own.generation,
        overruled=found,
        restart=read_restart(keys.restart.stored, own.generation),
    )
