"""Reads the small objects of a store."""

from __future__ import annotations

from e2d.archive.manifest import MAX_MANIFEST_BYTES
from e2d.interfaces import BlockingReader, ISnapshotStore


async def read_document(store: ISnapshotStore, name: str) -> bytes:
    """
    Read a manifest or a heartbeat, or the beginning of an object that is too long.

    :raises ObjectMissing: there is none.
    :raises StoreError: it could not be read.
    """
    return await store.read(
        name, lambda reader: _read_up_to(reader, MAX_MANIFEST_BYTES + 1)
    )


def _read_up_to(reader: BlockingReader, limit: int) -> bytes:
    content = b""
    while len(content) < limit and (piece := reader.read(limit - len(content))):
        content += piece
    return content
