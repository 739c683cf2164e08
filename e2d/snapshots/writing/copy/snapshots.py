"""Copies single snapshots to another store, and the marks that have changed."""

from __future__ import annotations

from collections.abc import Container, Iterable
from contextlib import suppress

from e2d.archive.errors import ArchiveError
from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.interfaces import ObjectMissing, ObjectUnreadable
from e2d.snapshots.reading.marks import STAND_IN, Mark, read_mark
from e2d.snapshots.stores.listing import MAX_CHECKED, first_snapshots, listed_as
from e2d.snapshots.stores.objects import read_document
from e2d.snapshots.writing.copy.transfers import (
    Transfers,
    read_manifest,
    snapshot_check,
)
from e2d.support.services import for_each


async def copy_snapshot(
    transfers: Transfers, name: SnapshotName, *, replace: bool
) -> int:
    """
    Copy a snapshot, its mark if it has one, and last its manifest. Return its size.

    :param replace: whether the target may have damaged or incomplete parts of it.
    :raises ArchiveError: the source's snapshot is damaged.
    :raises StoreError: a store failed, or the source lacks the snapshot.
    """
    content, manifest = await read_manifest(transfers.source, name)
    size = manifest.stored_bytes
    check = snapshot_check(manifest)
    is_there = False
    if replace:
        with suppress(ArchiveError, ObjectMissing):
            await transfers.verify(name.snapshot, check)
            is_there = True
    if not is_there:
        await transfers.copy(name.snapshot, size, check, replace=replace)
    await _copy_mark(transfers, name)
    await transfers.write(name.manifest, content, replace=replace)
    return size


async def update_marks(
    transfers: Transfers,
    folders: Iterable[ClusterFolder],
    known: Container[ClusterFolder],
) -> list[SnapshotName]:
    """
    Give the target's snapshots the marks that they have in the source by now.

    :param known: the folders that the target has.
    :return: the kept snapshots that the target lacks.
    :raises StoreError: a store failed.
    """
    marked: list[SnapshotName] = []
    listed: list[SnapshotName] = []
    lacking = []
    for folder in folders:
        first, is_all = await first_snapshots(transfers.source, folder)
        if not is_all and folder in known:
            transfers.warn(
                f"generation {folder.generation} has more than {MAX_CHECKED} snapshots;"
                " if you change how long one of the later ones is kept, its copy is not"
                " updated"
            )
        snapshots = first.snapshots
        listed += [stored.name for stored in snapshots]
        marked += [stored.name for stored in snapshots if stored.is_marked]

    async def update(name: SnapshotName) -> None:
        if await listed_as(transfers.target, name.folder, str(name)):
            await _copy_mark(transfers, name)
        elif (mark := await read_mark(transfers.source, name)) and (
            mark.damage or mark.is_in_force(listed)
        ):
            lacking.append(name)

    await for_each(marked, update, transfers.at_once)
    return lacking


async def _copy_mark(transfers: Transfers, name: SnapshotName) -> None:
    try:
        content = await read_document(transfers.source, name.mark)
        mark = Mark.decode(name, content)
        may_replace = content != STAND_IN  # the target may have its original
    except ObjectMissing:
        return
    except ObjectUnreadable as error:
        content, mark = STAND_IN, Mark(snapshot=name, damage=str(error))
        may_replace = True
    if mark.damage:
        transfers.warn(
            f"snapshot {name.version} is kept in {transfers.target.url}, since the"
            f" record of how long to keep it cannot be read: {mark.damage}"
        )
    held = await read_mark(transfers.target, name)
    if held is None or (may_replace and _replaces(mark, held)):
        await transfers.write(name.mark, content, replace=held is not None)


def _replaces(mark: Mark, held: Mark) -> bool:
    """Whether the source's mark is the later one, or keeps more by being unreadable."""
    if mark.damage:
        return held.until is None and not held.damage
    return bool(held.damage) or mark.serial > held.serial
