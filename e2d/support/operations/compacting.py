"""Compacts etcd's history, which somebody else may have done already."""

from __future__ import annotations

from e2d.interfaces import EtcdRefused, IEtcdClient
from e2d.model import Revision
from e2d.rpc.errors import is_compacted


async def compact_up_to(client: IEtcdClient, revision: Revision) -> bool:
    """
    Compact etcd's history up to a revision. Return False if that was done already.
    """
    try:
        if revision:
            await client.compact(revision)
    except EtcdRefused as error:
        if not is_compacted(error.message):
            raise
        return False
    return bool(revision)


async def shrink(client: IEtcdClient) -> None:
    """Compact away all history of a temporary etcd, and defragment it."""
    await compact_up_to(client, (await client.status()).revision)
    await client.defragment()
