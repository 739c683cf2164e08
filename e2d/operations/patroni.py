"""
Deletes Patroni's leader keys from a restored cluster, before clients are let in.

A server that finds its name in that key promotes itself without asking the others, even
if another has become the primary since the backup. Without the key, a running primary
takes it again, and replicas first compare themselves with all servers. See
``process_healthy_cluster`` and ``process_unhealthy_cluster`` in Patroni's ``ha.py``.
"""

from __future__ import annotations

from twisted.logger import Logger

from e2d.cluster.etcd_keys import LEADER_SUFFIX
from e2d.interfaces import EtcdRefused, IEtcdClient
from e2d.model import LeaseID

MAX_LEASES = 5000
"""The most leases that are searched. Each takes a request, while the loop waits."""

_INITIALIZE_SUFFIX = b"/initialize"
"""Patroni keeps this key beside the leader's: see ``AbstractDCS`` in its source."""

_NOT_SEARCHED = (
    "Could not search all restored leases for Patroni's leader keys: {reason}. If you"
    " use Patroni, check with `patronictl list` that the right server is the primary"
)


async def delete_leader_keys(client: IEtcdClient, log: Logger) -> None:
    """
    Find the keys by their leases, because Patroni's prefix is a setting. Idempotent.

    :raises EtcdUnavailable: etcd did not answer. A refusal is only logged, since it
        would hold up the restore for ever.
    """
    try:
        leases = await client.leases()
    except EtcdRefused as error:
        log.warn(_NOT_SEARCHED, reason=error.message)
        return
    refusal = None
    for lease in leases[:MAX_LEASES]:
        try:
            await _delete_from(lease, client, log)
        except EtcdRefused as error:
            refusal = error.message
    if refusal is not None:
        log.warn(_NOT_SEARCHED, reason=refusal)
    if len(leases) > MAX_LEASES:
        log.warn(_NOT_SEARCHED, reason=f"there are more than {MAX_LEASES:,}")


async def _delete_from(lease: LeaseID, client: IEtcdClient, log: Logger) -> None:
    for key in await client.lease_keys(lease):
        if await _is_leader_key(client, key):
            await client.delete(key, None)
            log.info(
                "Deleted Patroni's leader key {key!r} from the restored data",
                key=key.decode(errors="replace"),
            )


async def _is_leader_key(client: IEtcdClient, key: bytes) -> bool:
    scope = key.removesuffix(LEADER_SUFFIX)
    return scope != key and await client.get(scope + _INITIALIZE_SUFFIX) is not None
