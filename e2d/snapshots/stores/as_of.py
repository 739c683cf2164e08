"""Reads a versioned store as it was."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from typing import NoReturn, TypeVar

from attrs import define, field

from zope.interface import implementer

from e2d.interfaces.snapshot_store import (
    ORIGINAL,
    BlockingReader,
    IOldVersions,
    ISnapshotStore,
    NoOldVersions,
    ObjectMissing,
    ObjectPage,
    ObjectVersion,
    Period,
    StoredObject,
    StoreError,
)
from e2d.snapshots.stores.listing import PAGE, all_objects
from e2d.snapshots.stores.wrappers import versions_of

_T = TypeVar("_T")

_MAX_REMEMBERED = 20_000
"""So many listed objects can be read without another listing; about 10 MB."""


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
    first, _ = await versions.page("", ("", None), PAGE)
    # Objects that were written without versioning have the version "null".
    if {v.version_id for v in first} <= {"null"} and not await versions.are_kept():
        raise NoOldVersions(
            f"{store.url} shows no sign of versioning, so its past is not known; leave"
            " out --store-as-of"
        )
    return StoreAsOf(store.url, versions, period)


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
        found: list[StoredObject] = []
        async with aclosing(self._existing("", name)) as versions:
            async for version in versions:
                found.append(StoredObject(version.name, version.size_bytes or 0))
                if len(found) == limit:
                    break
        return ObjectPage(tuple(found), more=len(found) == limit)

    async def original(self) -> StoredObject | None:
        """See `ISnapshotStore.original`."""
        version = await self._version(ORIGINAL)
        return version and StoredObject(ORIGINAL, version.size_bytes or 0)

    async def read(self, name: str, consume: Callable[[BlockingReader], _T]) -> _T:
        """See `ISnapshotStore.read`."""
        version = await self._version(name)
        if version is None:
            raise ObjectMissing(f"{self.url} has no version of {name} of that time")
        return await self._versions.read(name, consume, version.version_id)

    async def is_replaced(self, name: str) -> bool:
        """Whether an object has been overwritten or deleted since."""
        version = await self._version(name)
        return version is not None and not version.is_latest

    async def _refuse(self, name: str, *_: object) -> NoReturn:
        raise StoreError(f"{self.url}: cannot change {name} with --store-as-of")

    write = create = upload = remove = _refuse

    async def _version(self, name: str) -> ObjectVersion | None:
        if name not in self._listed:
            async with aclosing(self._existing(name, "")) as versions:
                await anext(versions, None)
        return self._listed.get(name)

    async def _existing(
        self, prefix: str, after: str
    ) -> AsyncGenerator[ObjectVersion, None]:
        """The version of each object, with one page of the listing in memory."""
        position: tuple[str, str | None] | None = (after, None)
        decided = after
        while position is not None:
            page, position = await self._versions.page(prefix, position, PAGE)
            for version in page:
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
