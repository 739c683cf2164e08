"""Reads a versioned bucket as it was at an earlier time."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import aclosing
from typing import NoReturn

from attrs import define, field

from zope.interface import implementer

from e2d.archive.manifest import heartbeat_path
from e2d.archive.names import ClusterFolder
from e2d.interfaces.snapshot_store import (
    BlockingReader,
    IOldVersions,
    ISnapshotStore,
    ObjectMissing,
    ObjectPage,
    ObjectVersion,
    Period,
    StoredObject,
    StoreError,
)
from e2d.model.recovery import ORIGINAL
from e2d.snapshots.stores.adapters import AdaptedStore
from e2d.snapshots.stores.listing import PAGE, all_objects, backups_after
from e2d.snapshots.stores.versions import folders_in, skim

_MAX_REMEMBERED = 20_000
"""
The maximum number of a bucket's object versions that are remembered from listings, so
that they can be read without another listing.

They take about 10 MB.
"""

_NOT_THEN = (
    "of that time: it was written later, was deleted earlier, or its version has"
    " expired; give --store-as-of another time, or a period such as '1d ago..now'"
)


async def store_as_of_time(
    store: ISnapshotStore, period: Period | None
) -> ISnapshotStore:
    """
    Return a read-only view of a versioned S3 backup store as it was during a past
    period. If ``period`` is None, return the store itself.

    :raises StoreError: the store has no backups of that time, or cannot list them.
    """
    if period is None:
        return store
    versions = await AdaptedStore(store).versions()
    if versions is None or not (folders := await folders_in(versions)):
        raise StoreError(
            f"{store.url} has no old versions of backups: --store-as-of needs an S3"
            " bucket with versioning, whose versions have not expired"
        )
    if way := versions.manual_way_back:
        raise StoreError(f"--store-as-of cannot read {store.url}; " + way)
    past = StoreAsOf(store.url, versions, period)
    saved = []
    for folder in folders:
        first_page, _ = await backups_after(past, folder, "")
        if first_page.snapshots:
            saved.append(folder)
    if not saved:
        raise StoreError(f"{store.url} has no snapshot {_NOT_THEN}")
    # Older snapshots outlive the versions of a time, and would pass for the newest.
    if period.end and not await past.version_of(heartbeat_path(saved[-1])):
        raise StoreError(f"{store.url} has no {heartbeat_path(saved[-1])} {_NOT_THEN}")
    return past


@implementer(ISnapshotStore)
@define(eq=False, repr=False)
class StoreAsOf:
    """
    A read-only view of a versioned store during a past period.

    The view has each object that existed during the period, as it was last written by
    the period's end.
    """

    url: str
    _versions: IOldVersions
    _period: Period
    _listed: OrderedDict[str, ObjectVersion] = field(factory=OrderedDict, init=False)

    async def objects(self) -> tuple[StoredObject, ...]:
        """
        List all objects that a versioned store had in the past period being viewed.
        """
        return await all_objects(self)

    async def objects_after(self, name: str, limit: int) -> ObjectPage:
        """
        List one page of a store as it was in the past: the objects whose names sort
        after ``name``.
        """
        return await self.objects_below("", name, limit)

    async def objects_below(self, prefix: str, name: str, limit: int) -> ObjectPage:
        """
        List one page of a store as it was in the past: the objects that have a prefix
        and sort after ``name``.
        """
        found: list[StoredObject] = []
        async with aclosing(self.existing(prefix, name)) as versions:
            async for version in versions:
                found.append(StoredObject(version.name, version.size_bytes or 0))
                if len(found) == limit:
                    break
        return ObjectPage(tuple(found), more=len(found) == limit)

    async def original(self) -> StoredObject | None:
        """Return Go e2d's snapshot, if the store had one in the viewed period."""
        version = await self.version_of(ORIGINAL)
        return StoredObject(ORIGINAL, version.size_bytes or 0) if version else None

    async def read[T](self, name: str, consume: Callable[[BlockingReader], T]) -> T:
        """Read an object's past version, by calling ``consume`` in a thread."""
        version = await self.version_of(name)
        if version is None:
            raise ObjectMissing(f"{self.url} has no version of {name} of that time")
        return await self._versions.read(name, consume, version.version_id)

    async def landmarks(self) -> AsyncIterator[ClusterFolder | StoredObject]:
        """
        Yield the store's folders and claims, without listing the folders' contents.

        See Note [Delete markers] in `e2d.snapshots.reading.outline`.
        """
        async for landmark in skim(self._versions):
            if isinstance(landmark, ClusterFolder):
                yield landmark
            elif version := await self.version_of(landmark.name):
                yield StoredObject(version.name, version.size_bytes or 0)

    async def is_replaced(self, name: str) -> bool:
        """Whether an object's past version has since been overwritten or deleted."""
        version = await self.version_of(name)
        return version is not None and not version.is_latest

    async def _refuse(self, name: str, *_: object) -> NoReturn:
        raise StoreError(f"{self.url}: cannot change {name} with --store-as-of")

    write = create = upload = remove = _refuse

    async def version_of(self, name: str) -> ObjectVersion | None:
        """
        The version that an object had in the past period for which the store is viewed;
        None if it had none.
        """
        if name not in self._listed:
            async with aclosing(self.existing(name, "")) as versions:
                await anext(versions, None)
        return self._listed.get(name)

    async def existing(self, prefix: str, after: str) -> AsyncGenerator[ObjectVersion]:
        """
        Yield the bucket's objects that existed during the past period being viewed,
        each in its last version of that period. Only names that begin with ``prefix``
        and sort after ``after`` are included.

        Only one page of the listing is in memory at a time.
        """
        position: tuple[str, str | None] | None = (
            after if after >= prefix else "",
            None,
        )
        decided = after
        while position is not None:
            page = await self._versions.page(prefix, position, PAGE)
            position = page.following
            for version in page.versions:
                if version.name <= decided or not self._counts(version):
                    continue
                decided = version.name
                # Web consoles make an empty object for each folder.
                if version.size_bytes is not None and not decided.endswith("/"):
                    self._listed[decided] = version
                    if len(self._listed) > _MAX_REMEMBERED:
                        self._listed.popitem(last=False)
                    yield version
            if position is not None and position[0] == decided:
                position = (decided, None)  # a heartbeat has 8,640 versions a day

    def _counts(self, version: ObjectVersion) -> bool:
        """
        Whether to take an S3 object version into account when reading the bucket as it
        was during a past period.

        A write counts if it was made by the period's end, and a delete marker if it was
        made before the period's start. Times may be whole seconds, so a deletion within
        the second in which the period starts is ignored.
        """
        if version.size_bytes is None:
            return version.made_at < self._period.start.replace(microsecond=0)
        return self._period.end is None or version.made_at <= self._period.end
