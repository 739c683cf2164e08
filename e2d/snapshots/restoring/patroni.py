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
    protect a running primary, but one that has stepped down would never return. So the
    operator is told.

The other keys stay, too: see docs/guide/production/patroni-restore.rst. The leader
rewrites ``sync``, ``failsafe``, ``status``, ``optime/leader`` and ``history``. Until
there is one, a server that the first two omit may be barred from the election, and
replicas measure their lag and timeline against old values. Each server rewrites its own
key in ``members/``. Each group of Citus has all these keys below a prefix of its own.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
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


def prepare_election(
    keys: KeyEditor, cluster: ClusterID, now_at: datetime
) -> dict[bytes, bytes]:
    """
    Find the keys by their leases, because Patroni's prefix is a setting. Blocks.

    What the operator has to hear goes into the key `PATRONI`, for all nodes to report.

    :return: the deleted keys, with their values.
    """
    found = (_LEASED.fullmatch(key) for key, _lease in keys.leased())
    deleted: dict[bytes, bytes] = {}
    notes = set[str]()
    for prefix in sorted({match[1] for match in found if match}):
        harmful, more = _examine(prefix, keys)
        deleted |= harmful
        notes |= more
    for key in deleted:
        keys.delete(key)
    if notes:
        keys.put(PATRONI, encode_patroni(cluster, dict.fromkeys(notes, now_at)))
    return deleted


def _examine(prefix: bytes, keys: KeyEditor) -> tuple[dict[bytes, bytes], set[str]]:
    """The keys to delete of one cluster of Patroni, and the names of its notes."""
    initialize = keys.get(prefix + INITIALIZE_SUFFIX)
    if initialize is None or not _SYSTEM_ID.fullmatch(initialize.value):
        return {}, set()
    deleted = {}
    notes = set()
    if (leader := keys.get(prefix + LEADER_SUFFIX)) and leader.lease:
        deleted[prefix + LEADER_SUFFIX] = leader.value
    failover = keys.get(prefix + FAILOVER_SUFFIX)
    if failover and failover.value != b"{}":  # which is how Patroni clears it
        deleted[prefix + FAILOVER_SUFFIX] = failover.value
        notes.add("switchover")
    sync = keys.get(prefix + SYNC_SUFFIX)
    if sync and fields_in(sync.value).document.get("leader"):
        notes.add("sync")
    return deleted, notes


def log_deleted(log: Logger, deleted: Mapping[bytes, bytes]) -> None:
    """Name the keys that `prepare_election` has deleted."""
    for key, value in deleted.items():
        log.info(
            "Deleted Patroni's {name} key {key!r} from the restored data: {value!r}",
            name=key.rpartition(b"/")[2].decode(),
            key=key.decode(errors="replace"),
            value=value[:200].decode(errors="replace"),
        )
