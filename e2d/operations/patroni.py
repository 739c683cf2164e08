"""
Deletes Patroni's keys ``leader`` and ``failover`` from a restored cluster, before
clients are let in.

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
    read_patroni,
)
from e2d.interfaces import Delete, EtcdRefused, IEtcdClient, Put
from e2d.model import ClusterID

MAX_LEASES = 5000
"""The most leases that are searched. Each takes a request, while the loop waits."""

_LEASED = re.compile(rb"(.*)/(?:leader|members/[^/]+)")
"""Patroni's keys with a lease, after their prefix. A backup may have no leader."""

_SYSTEM_ID = re.compile(rb"[0-9]{10,20}")
"""
The value of ``initialize``: see ``sysid_valid``. Other applications may have keys of
the same names, and must keep them.
"""

_NOT_SEARCHED = (
    "Could not search all restored leases for Patroni's keys: {reason}. If you use"
    " Patroni, check with `patronictl list` that the right server is the primary"
)


async def prepare_election(
    client: IEtcdClient, log: Logger, cluster: ClusterID, now_at: datetime
) -> None:
    """
    Find the keys by their leases, because Patroni's prefix is a setting. Idempotent.

    What the operator has to hear goes into the key `PATRONI`, for all nodes to report.

    :raises EtcdUnavailable: etcd did not answer. A refusal is only logged, since it
        would hold up the restore for ever.
    """
    try:
        leases = await client.leases()
    except EtcdRefused as error:
        log.warn(_NOT_SEARCHED, reason=error.message)
        return
    refusal = None
    # The restored leases are running out, so all are read before the slower writes.
    prefixes = set[bytes]()
    for lease in leases[:MAX_LEASES]:
        try:
            found = map(_LEASED.fullmatch, await client.lease_keys(lease))
            prefixes.update(match[1] for match in found if match)
        except EtcdRefused as error:
            refusal = error.message
    for prefix in sorted(prefixes):
        try:
            await _prepare(prefix, client, log, cluster, now_at)
        except EtcdRefused as error:
            refusal = error.message
    if refusal is not None:
        log.warn(_NOT_SEARCHED, reason=refusal)
    if len(leases) > MAX_LEASES:
        log.warn(_NOT_SEARCHED, reason=f"there are more than {MAX_LEASES:,}")


async def _prepare(
    prefix: bytes,
    client: IEtcdClient,
    log: Logger,
    cluster: ClusterID,
    now_at: datetime,
) -> None:
    initialize = await client.get(prefix + INITIALIZE_SUFFIX)
    if initialize is None or not _SYSTEM_ID.fullmatch(initialize.value):
        return
    deleted = []
    notes = {}
    if (leader := await client.get(prefix + LEADER_SUFFIX)) and leader.lease:
        deleted.append(leader)
    failover = await client.get(prefix + FAILOVER_SUFFIX)
    if failover and failover.value != b"{}":  # which is how Patroni clears it
        deleted.append(failover)
        notes["switchover"] = now_at
    sync = await client.get(prefix + SYNC_SUFFIX)
    if sync and fields_in(sync.value).document.get("leader"):
        notes["sync"] = now_at
    writes: list[Put | Delete] = [Delete(row.key) for row in deleted]
    if notes:
        earlier = await client.get(PATRONI)  # from another prefix or attempt
        notes |= read_patroni(earlier.value if earlier else None, cluster)
        writes.append(Put(PATRONI, encode_patroni(cluster, notes)))
    if writes:
        await client.transact([], writes, [])
    for row in deleted:
        log.info(
            "Deleted Patroni's {name} key {key!r} from the restored data: {value!r}",
            name=row.key.removeprefix(prefix + b"/").decode(),
            key=row.key.decode(errors="replace"),
            value=row.value[:200].decode(errors="replace"),
        )
