"""Reads a versioned store as it was."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import aclosing
from typing import NoReturn, TypeVar

from attrs import define, field

from zope.interface import implementer

from e2d.archive.manifest import heartbeat_path
from e2d.archive.names import ClusterFolder
from e2d.interfaces.snapshot_store import (
    ORIGINAL,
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
from e2d.snapshots.stores.listing import PAGE, all_objects, backups_after
from e2d.snapshots.stores.versions import folders_in, skim, versions_of

_T = TypeVar("_T")

_MAX_REMEMBERED = 20_000
"""So many listed objects can be read without another listing; about 10 MB."""

_NOT_THEN = (
    "of that time: it was written later, was deleted earlier, or its version has"
    " expired; give --store-as-of another time, or a period such as '1d ago..now'"
)


async def store_as_of_time(
    store: ISnapshotStore, period: Period | None
) -> ISnapshotStore:
    """
    The store as it was, which can only be read; without a period, the store itself.

    :raises StoreError: it has nothing of that time, or does not tell.
    """
    if period is None:
        return store
    versions = await versions_of(store)
    if versions is None or not (folders := await folders_in(versions)):
        raise StoreError(
            f"{store.url} has no old versions of backups: --store-as-of needs an S3"
            " bucket with versioning, whose versions have not expired"
        )
    past = StoreAsOf(store.url, versions, period)
    saved = [f for f in folders if (await backups_after(past, f, ""))[0].snapshots]
    if not saved:
        raise StoreError(f"{store.url} has no snapshot {_NOT_THEN}")
    # Older snapshots outlive the versions of a time, and would pass for the newest.
    if period.end and not await past.version_of(heartbeat_path(saved[-1])):
        raise StoreError(f"{store.url} has no {heartbeat_path(saved[-1])} {_NOT_THEN}")
    return past


@implementer(ISnapshotStore)
@define(eq=False, repr=False)
class StoreAsOf:
    """Each object that existed during a period, as it was last written by its end."""

    url: str
    _versions: IOldVersions
    _period: Period
    _listed: OrderedDict[str, ObjectVersion] = field(factory=OrderedDict, init=False)

    async def objects(self) -> tuple[StoredObject, ...]:
        """See `ISnapshotStore.objects`."""
        return await all_objects(self)

    async def objects_after(self, name: str, limit: int) -> ObjectPage:
        """See `ISnapshotStore.objects_after`."""
        return await self.objects_below("", name, limit)

    async def objects_below(self, prefix: str, name: str, limit: int) -> ObjectPage:
        """See `e2d.snapshots.stores.listing.objects_below`."""
        found: list[StoredObject] = []
        async with aclosing(self.existing(prefix, name)) as versions:
            async for version in versions:
                found.append(StoredObject(version.name, version.size_bytes or 0))
                if len(found) == limit:
                    break
        return ObjectPage(tuple(found), more=len(found) == limit)

    async def original(self) -> StoredObject | None:
        """See `ISnapshotStore.original`."""
        version = await self.version_of(ORIGINAL)
        return StoredObject(ORIGINAL, version.size_bytes or 0) if version else None

    async def read(self, name: str, consume: Callable[[BlockingReader], _T]) -> _T:
        """See `ISnapshotStore.read`."""
        version = await self.version_of(name)
        if version is None:
            raise ObjectMissing(f"{self.url} has no version of {name} of that time")
        return await self._versions.read(name, consume, version.version_id)

    async def landmarks(self) -> AsyncIterator[ClusterFolder | StoredObject]:
        """See Note [Delete markers] in `e2d.snapshots.stores.listing`."""
        async for found in skim(self._versions):
            if isinstance(found, ClusterFolder):
                yield found
            elif version := await self.version_of(found.name):
                yield StoredObject(version.name, version.size_bytes or 0)

    async def is_replaced(self, name: str) -> bool:
        """Whether an object has been overwritten or deleted since."""
        version = await self.version_of(name)
        return version is not None and not version.is_latest

    async def _refuse(self, name: str, *_: object) -> NoReturn:
        raise StoreError(f"{self.url}: cannot change {name} with --store-as-of")

    write = create = upload = remove = _refuse

    async def version_of(self, name: str) -> ObjectVersion | None:
        """The version of an object that counts, if any."""
        if name not in self._listed:
            async with aclosing(self.existing(name, "")) as versions:
                await anext(versions, None)
        return self._listed.get(name)

    async def existing(
        self, prefix: str, after: str
    ) -> AsyncGenerator[ObjectVersion, None]:
        """The version of each object, with one page of the listing in memory."""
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
        """Times may be whole seconds, so a deletion in that very second is ignored."""
        if version.size_bytes is None:
            return version.made_at < self._period.start.replace(microsecond=0)
        return self._period.end is None or version.made_at <= self._period.end
