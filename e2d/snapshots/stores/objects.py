"""Reads the small objects of a store, and writes large ones in pieces."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from e2d.archive.errors import ArchiveError
from e2d.archive.manifest import MAX_MANIFEST_BYTES, decode_manifest
from e2d.archive.names import SnapshotName
from e2d.interfaces import BlockingReader, ISnapshotStore, IUpload, StoreError
from e2d.model import Revision


async def read_document(store: ISnapshotStore, name: str) -> bytes:
    """
    Read a manifest or a heartbeat, or the beginning of an object that is too long.

    :raises ObjectMissing: there is none.
    :raises StoreError: it could not be read.
    """
    return await store.read(
        name, lambda reader: _read_up_to(reader, MAX_MANIFEST_BYTES + 1)
    )


async def revision_of(
    store: ISnapshotStore, name: SnapshotName, ignored: type[StoreError] = StoreError
) -> Revision:
    """
    What a snapshot's manifest says, unchecked; its name, if that is not valid.

    :param ignored: the failures to read it that count as that, too.
    """
    try:
        return decode_manifest(await read_document(store, name.manifest), ()).revision
    except (ignored, ArchiveError):
        return name.revision


def _read_up_to(reader: BlockingReader, limit: int) -> bytes:
    content = b""
    while len(content) < limit and (piece := reader.read(limit - len(content))):
        content += piece
    return content


@asynccontextmanager
async def completing(upload: IUpload) -> AsyncIterator[IUpload]:
    """Complete an upload after a block has written to it, or abort it on an error."""
    try:
        yield upload
        await upload.complete()
    except BaseException:
        await upload.abort()
        raise
