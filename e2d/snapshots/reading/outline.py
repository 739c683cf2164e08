"""
Finds each cluster's newest backups without listing all of a huge store.

Note [Skipping]
---------------
A store that forbids removals grows for years, but decisions only need its claims, its
folders, and the end of each folder. So a listing that does not fit into one page skips
the rest of the folder in which the page ends. The end of that folder is then listed
from the backup that its heartbeat names. The heartbeat only says where to begin: if
that leads to no backup, or is far from the end, the end is found by bisection. So the
cost depends on the number of clusters, and not on the number of their objects.

Note [Delete markers]
---------------------
A versioned bucket gains a delete marker for each merged part of the log. A listing does
not show them, but the server has to scan them, even with a delimiter. A page of old
versions has a bounded cost. So a store with many markers finds its claims and folders
that way, and yields them from its optional ``landmarks()``. Of each folder, only the
snapshots and the log after the newest one are then listed.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from math import isqrt

from attrs import define, field

from twisted.internet.defer import Deferred, succeed

from e2d.archive.catalogue import Catalogue, catalogue_of
from e2d.archive.change_log import log_prefix
from e2d.archive.names import (
    SNAPSHOT_SUFFIX,
    ClusterFolder,
    skippable_prefix,
)
from e2d.interfaces import ISnapshotStore, ObjectUnreadable, StoredObject
from e2d.snapshots.reading.backup_store import BackupStore
from e2d.snapshots.stores.adapters import AdaptedStore
from e2d.snapshots.stores.listing import PAGE, page_in, sizes_of

_SHORT_PAGE = 100
"""The page size, in objects, for listing only the end of a folder."""

_SEEN_BEFORE_SKIPPING = 20
"""The fewest objects to list of a folder. They show when its cluster began."""

_REVISION_LIMIT = 2**63
"""An exclusive upper bound for etcd's revisions."""


@define(eq=False, repr=False)
class Outline:
    """
    A partial listing of a store: claims, folders, and each folder's first objects.

    :ivar sizes: the size in bytes of each listed object, by name.
    :ivar is_whole: whether these are all objects of the store.
    :ivar cut: the folders whose last objects are not listed yet.
    :ivar log_after: for some folders, a revision after which the whole change log is
        listed.
    """

    _store: ISnapshotStore
    sizes: dict[str, int] = field(factory=dict)
    is_whole: bool = True
    cut: set[ClusterFolder] = field(factory=set)
    log_after: dict[ClusterFolder, int] = field(factory=dict)

    async def add_folder(self, folder: ClusterFolder) -> None:
        """
        Add to a store's listing a cluster's snapshots (only the first and last ones, if
        there are many), and one page of the change log after the newest snapshot.
        """
        objects, following = await page_in(self._store, folder, "", PAGE)
        if following is not None:
            self.cut.add(folder)
            objects = [*objects, *await _end_of(self._store, folder)]
        newest = catalogue_of(sizes_of(objects).items()).newest_in(folder)
        revision = 0 if newest is None else newest.revision
        start = f"{log_prefix(folder)}{revision:020d}"
        rest = await AdaptedStore(self._store).objects_below(f"{folder}/", start, PAGE)
        self.sizes |= sizes_of([*objects, *rest.objects])
        if not rest.more:
            self.log_after[folder] = revision

    async def catalogue(self) -> Catalogue:
        """
        The first and the last backups of each cluster; all, if the store is small.

        :raises StoreError: the store did not answer.
        """
        for folder in sorted(self.cut):
            self.sizes |= sizes_of(await _end_of(self._store, folder))
        return catalogue_of(self.sizes.items())


async def outline_of(store: ISnapshotStore) -> Outline:
    """
    List a store's claims and folders. See Note [Skipping].

    :raises StoreError: the store did not answer.
    """
    outline = await _outline_by_landmarks(store)
    if any(name.endswith(SNAPSHOT_SUFFIX) for name in outline.sizes):
        return outline
    outline = Outline(store)
    after = ""
    while True:
        page = await store.objects_after(after, PAGE)
        is_full = len(outline.sizes) >= PAGE and not outline.is_whole
        outline.sizes |= sizes_of(
            filter(_is_ours, page.objects) if is_full else page.objects
        )
        if not page.more:
            return outline
        outline.is_whole = False
        after = page.objects[-1].name
        prefix = skippable_prefix(after)
        last = page.objects[-_SEEN_BEFORE_SKIPPING:]
        if prefix is not None and last[0].name.startswith(prefix):
            after = max(after, f"{prefix}~")
            if folder := ClusterFolder.parse(prefix.removesuffix("/")):
                outline.cut.add(folder)


async def _outline_by_landmarks(store: ISnapshotStore) -> Outline:
    """List each folder while the next is searched for. See Note [Delete markers]."""
    outline = Outline(store, is_whole=False)
    listing = succeed(None)
    try:
        async for landmark in AdaptedStore(store).landmarks():
            if isinstance(landmark, StoredObject):
                outline.sizes[landmark.name] = landmark.size_bytes
            else:
                await listing
                listing = Deferred.fromCoroutine(outline.add_folder(landmark))
        await listing
    finally:
        listing.addErrback(lambda _failure: None).cancel()
    return outline


async def catalogue_in(store: ISnapshotStore) -> Catalogue:
    """
    Search a store for its newest backups, as a restore does. Older ones may be missing.

    :raises StoreError: the store did not answer.
    """
    return await (await outline_of(store)).catalogue()


async def _end_of(
    store: ISnapshotStore, folder: ClusterFolder
) -> Sequence[StoredObject]:
    """List the end of a cluster's folder, which includes its newest snapshot."""
    named = None
    with suppress(ObjectUnreadable):
        named = await BackupStore(store).named_by_heartbeat(folder)
    if named is not None:
        objects, following = await page_in(store, folder, named, _SHORT_PAGE)
        if following is None and _has_backup(objects):
            return objects
    low = 0
    high = _REVISION_LIMIT
    while high - low > 1:
        # Revisions are mostly small, so this finds their magnitude first.
        middle = max(low + 1, isqrt(max(low, 1) * high))
        start = f"{folder}/{middle:020d}"
        objects, following = await page_in(store, folder, start, _SHORT_PAGE)
        if not _has_backup(objects):
            high = middle
        elif following is None:
            return objects
        else:
            low = middle
    found: Sequence[StoredObject] = ()
    following = f"{folder}/{low:020d}"
    while following is not None:
        objects, following = await page_in(store, folder, following, PAGE)
        found = objects if _has_backup(objects) else found
    return found


def _has_backup(objects: Iterable[StoredObject]) -> bool:
    return bool(catalogue_of(sizes_of(objects).items()).snapshots)


def _is_ours(stored: StoredObject) -> bool:
    prefix = skippable_prefix(stored.name)
    return prefix is None or ClusterFolder.parse(prefix.removesuffix("/")) is not None
