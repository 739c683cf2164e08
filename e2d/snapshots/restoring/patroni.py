"""
Deletes Patroni's keys ``leader`` and ``failover`` from a restored database.

Note [Patroni's keys]
---------------------
The names of functions are those in ``ha.py`` of Patroni 4.1.6.

``leader``
    A server that finds its name there promotes itself without asking the others
    (``process_healthy_cluster``). Without the key, a running primary takes it again,
    and replicas first ask whether a primary runs (``is_healthiest_node``).
``failover``
    Without a leader, its candidate promotes itself at once and asks nobody, whatever
    the scheduled time (``manual_failover_process_no_leader``).
``sync``
    Replicas ask only the servers that it names, so they may overlook a newer primary.
    It stays, or any replica could win if the primary is gone. To pause Patroni would
    protect a running primary, but one that has stepped down would never return. So no
    restore is automatic: an operator has to stop the replicas first.

The other keys stay, too: see docs/guide/production/patroni-restore.rst. The leader
rewrites ``sync``, ``failsafe``, ``status``, ``optime/leader`` and ``history``. Until
there is one, a server that the first two omit may be barred from the election, and
replicas measure their lag and timeline against old values. Each server rewrites its own
key in ``members/``. Each group of Citus has all these keys below a prefix of its own.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from datetime import datetime

from twisted.logger import Logger

from e2d.cluster.etcd_keys import (
    FAILOVER_SUFFIX,
    INITIALIZE_SUFFIX,
    LEADER_SUFFIX,
    PATRONI,
    SYNC_SUFFIX,
    encode_patroni,
    fields_in,
)
from e2d.model import ClusterID
from e2d.snapshots.restoring.key_editor import KeyEditor

ENDINGS = (INITIALIZE_SUFFIX, FAILOVER_SUFFIX, SYNC_SUFFIX, PATRONI)
"""The ends of the keys without a lease that the search must find."""

_LEASED = re.compile(rb"(.*)/(?:leader|members/[^/]+)")
"""Patroni's keys with a lease, after their prefix. A backup may have no leader."""

_SYSTEM_ID = re.compile(rb"[0-9]{10,20}")
"""
The value of ``initialize``: see ``sysid_valid``. Other applications may have keys of
the same names, and must keep them.
"""


def is_synchronous(keys: KeyEditor) -> bool:
    """Whether any cluster of Patroni uses ``synchronous_mode``. Blocks."""
    syncs = (keys.get(prefix + SYNC_SUFFIX) for prefix in _prefixes(keys))
    return any(fields_in(sync.value).document.get("leader") for sync in syncs if sync)


def prepare_election(
    keys: KeyEditor, cluster: ClusterID, now_at: datetime
) -> dict[bytes, bytes]:
    """
    Delete the keys that could make a second primary. Blocks.

    A cancelled switchover is noted in the key `PATRONI`, for all nodes to report.

    :return: the deleted keys, with their values.
    """
    deleted: dict[bytes, bytes] = {}
    for prefix in _prefixes(keys):
        if (leader := keys.get(prefix + LEADER_SUFFIX)) and leader.lease:
            deleted[prefix + LEADER_SUFFIX] = leader.value
        failover = keys.get(prefix + FAILOVER_SUFFIX)
        if failover and failover.value != b"{}":  # which is how Patroni clears it
            deleted[prefix + FAILOVER_SUFFIX] = failover.value
    for key in deleted:
        keys.delete(key)
    if any(key.endswith(FAILOVER_SUFFIX) for key in deleted):
        keys.put(PATRONI, encode_patroni(cluster, now_at))
    return deleted


def _prefixes(keys: KeyEditor) -> Iterator[bytes]:
    """Find the clusters of Patroni by their leases, because a prefix is a setting."""
    found = (_LEASED.fullmatch(key) for key, _lease in keys.leased())
    for prefix in sorted({match[1] for match in found if match}):
        initialize = keys.get(prefix + INITIALIZE_SUFFIX)
        if initialize and _SYSTEM_ID.fullmatch(initialize.value):
            yield prefix


def log_deleted(log: Logger, deleted: Mapping[bytes, bytes]) -> None:
    """Name the keys that `prepare_election` has deleted."""
    for key, value in deleted.items():
        log.info(
            "Deleted Patroni's {name} key {key!r} from the restored data: {value!r}",
            name=key.rpartition(b"/")[2].decode(),
            key=key.decode(errors="replace"),
            value=value[:200].decode(errors="replace"),
        )
