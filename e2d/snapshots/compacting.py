"""Compacts a scratch etcd; see Note [Replayed history] in `e2d.snapshots.restoring`."""

from __future__ import annotations

from e2d.interfaces import EtcdRefused, IEtcdClient
from e2d.model import Revision
from e2d.rpc.errors import is_compacted


async def compact_up_to(client: IEtcdClient, revision: Revision) -> None:
    """Compact the history, unless that has been done."""
    try:
        if revision:
            await client.compact(revision)
    except EtcdRefused as error:
        if not is_compacted(error.message):
            raise


async def shrink(client: IEtcdClient) -> None:
    """Drop all history, and give its room back."""
    await compact_up_to(client, (await client.status()).revision)
    await client.defragment()
