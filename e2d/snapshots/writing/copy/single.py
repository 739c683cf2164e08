"""
Copies one snapshot to a store in which no cluster keeps its backups.

No heartbeat or claim is copied, since they name later backups that the target would
then seem to have lost. So nodes never restore from the target unasked, which is right:
it cannot tell whether the cluster still runs.
"""

from __future__ import annotations

from contextlib import suppress

from e2d.archive.errors import ArchiveError
from e2d.archive.names import SnapshotName
from e2d.interfaces import ObjectMissing, StoreError
from e2d.snapshots.reading.outline import catalogue_in
from e2d.snapshots.stores.objects import exists, read_document
from e2d.snapshots.writing.copy.snapshots import copy_snapshot
from e2d.snapshots.writing.copy.transfers import (
    Transfers,
    read_manifest,
    snapshot_check,
)

IN_USE = (
    "{} is a cluster's store or a copy of one, where pruning may remove the snapshot:"
    " copy to another location"
)


async def copy_alone(transfers: Transfers, name: SnapshotName) -> bool:
    """
    Copy a snapshot with its manifest and mark, or repair an earlier copy of it.

    :return: False if the target had it already, and intact. Its mark is still updated.
    :raises ArchiveError: the source's snapshot is damaged.
    :raises StoreError: a store failed, or the target is not fit for it.
    """
    target = transfers.target
    if (await catalogue_in(target)).with_heartbeat:
        raise StoreError(IN_USE.format(target.url))
    await exists(transfers.source, name.mark)  # refuses one that is unreadable
    held = await _intact_manifest(transfers, name)
    if held and held != await read_document(transfers.source, name.manifest):
        # To overwrite it could destroy it, and to leave it would hide the old key.
        raise StoreError(
            f"{target.url} has snapshot {name.version} already, but with other keys, as"
            " before a rekey: copy to another location"
        )
    has_parts = await exists(target, name.snapshot) or await exists(
        target, name.manifest
    )
    try:
        await copy_snapshot(transfers, name, replace=has_parts and not held)
    finally:
        await transfers.close()
    return not held


async def _intact_manifest(transfers: Transfers, name: SnapshotName) -> bytes | None:
    """The target's manifest of a snapshot; None unless the two are there, and match."""
    with suppress(ArchiveError, ObjectMissing):
        content, manifest = await read_manifest(transfers.target, name)
        await transfers.verify(name.snapshot, snapshot_check(manifest))
        return content
    return None
