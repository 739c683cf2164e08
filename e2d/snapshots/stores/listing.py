"""Lists a store, or one cluster's snapshots, page by page."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Sequence

from attrs import evolve

from e2d.archive.catalogue import Catalogue, StoredSnapshot, catalogue_of
from e2d.archive.names import (
    MANIFEST_SUFFIX,
    MARK_SUFFIX,
    ClusterFolder,
    SnapshotName,
)
from e2d.interfaces import ISnapshotStore, ObjectPage, StoredObject
from e2d.snapshots.stores.adapters import AdaptedStore

PAGE = 1000
"""The most objects that S3 lists at once (``MaxKeys`` of ListObjectsV2)."""

MAX_CHECKED = 900
"""How many snapshots a regular check lists. An append-only store may have millions."""

_FEW_OBJECTS = 10
"""The page size, in objects, for finding one snapshot and its manifest."""


async def all_objects(store: ISnapshotStore) -> tuple[StoredObject, ...]:
    """List all objects of a store, by requesting one page after another."""
    page = await store.objects_after("", PAGE)
    found = list(page.objects)
    while page.more:
        page = await store.objects_after(found[-1].name, PAGE)
        found += page.objects
    return tuple(found)


async def all_catalogues(store: ISnapshotStore) -> AsyncIterator[Catalogue]:
    """
    Yield all backups in a store, in order, one page of the listing at a time.

    :raises StoreError: the store did not answer.
    """
    after: str | None = ""
    while after is not None:
        objects, after = _without_split(await store.objects_after(after, PAGE))
        yield catalogue_of(sizes_of(objects).items())


async def backups_after(
    store: ISnapshotStore, folder: ClusterFolder, after: str, limit: int = PAGE
) -> tuple[Catalogue, str | None]:
    """
    List one page of a cluster's backups.

    :param after: a name in the folder; "" for its beginning.
    :return: the backups, and where the next page begins; None after the last page.
    :raises StoreError: the store did not answer.
    """
    objects, following = await page_in(store, folder, after, limit)
    return catalogue_of(sizes_of(objects).items()), following


async def snapshots_in(
    store: ISnapshotStore, folder: ClusterFolder
) -> list[SnapshotName]:
    """
    All complete snapshots of a cluster, the oldest first.

    :raises StoreError: the store did not answer.
    """
    names: list[SnapshotName] = []
    after: str | None = ""
    while after is not None:
        page, after = await backups_after(store, folder, after)
        names += [stored.name for stored in page.snapshots]
    return names


async def first_snapshots(
    store: ISnapshotStore, folder: ClusterFolder
) -> tuple[Catalogue, bool]:
    """
    List a cluster's oldest snapshots, about `MAX_CHECKED` at most.

    :return: the complete snapshots and the marks, and whether these are all.
    :raises StoreError: the store did not answer.
    """
    found = catalogue_of(())
    after: str | None = ""
    while after is not None and len(found.snapshots) < MAX_CHECKED:
        page, after = await backups_after(store, folder, after)
        snapshots, marks = found.snapshots + page.snapshots, found.marks + page.marks
        found = evolve(found, snapshots=snapshots, marks=marks)
    return found, after is None


async def listed_as(
    store: ISnapshotStore, folder: ClusterFolder, name: str
) -> StoredSnapshot | None:
    """
    Look up a snapshot by listing the store; None unless its manifest is listed too.

    :raises StoreError: the store did not answer.
    """
    page, _ = await backups_after(store, folder, name, _FEW_OBJECTS)
    return next((stored for stored in page.snapshots if str(stored.name) == name), None)


async def page_in(
    store: ISnapshotStore, folder: ClusterFolder, after: str, limit: int
) -> tuple[Sequence[StoredObject], str | None]:
    """
    List one page of the snapshots and manifests in a cluster's folder.

    :return: the objects, and the name after which to go on; None at the end.
    """
    page = await AdaptedStore(store).objects_below(
        f"{folder}/0", after or f"{folder}/", limit
    )
    end = f"{folder}/1"  # a revision has fewer than 20 digits
    inside = tuple(stored for stored in page.objects if stored.name < end)
    return _without_split(ObjectPage(inside, page.more and inside == page.objects))


def _without_split(page: ObjectPage) -> tuple[Sequence[StoredObject], str | None]:
    """
    Trim a page of a listing so that no snapshot is separated from its other objects.

    :return: the objects, and the name after which to go on; None at the end.
    """
    if not page.more:
        return page.objects, None
    objects = page.objects
    for suffix in (MANIFEST_SUFFIX, MARK_SUFFIX):
        if len(objects) > 1 and objects[-1].name.endswith(suffix):
            objects = objects[:-1]
    return objects, objects[-1].name


def sizes_of(objects: Iterable[StoredObject]) -> dict[str, int]:
    """The size in bytes of each listed object, by name."""
    return {stored.name: stored.size_bytes for stored in objects}
