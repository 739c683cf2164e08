"""Supplies the methods that a store or a plugin may leave out."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence

from e2d.archive.names import ClusterFolder
from e2d.interfaces import (
    ISnapshotStore,
    IUpload,
    ObjectPage,
    StoredObject,
)
from e2d.interfaces.snapshot_store import IOldVersions
from e2d.snapshots.stores.objects import exists


def _prefer_own(adapter: object, adapted: object) -> None:
    """Replace each of an adapter's methods that the adapted object has itself."""
    for name in vars(type(adapter)):
        if not name.startswith("_") and (own := getattr(adapted, name, None)):
            setattr(adapter, name, own)


class AdaptedStore:
    """A store's optional methods: its own, or else these substitutes."""

    def __init__(self, store: ISnapshotStore) -> None:
        self.store = store
        _prefer_own(self, store)

    async def objects_after(self, name: str, _limit: int) -> ObjectPage:
        """List all objects after ``name``, since each page costs a whole listing."""
        found = (stored for stored in await self.store.objects() if stored.name > name)
        return ObjectPage(tuple(sorted(found, key=lambda stored: stored.name)))

    async def objects_below(self, _prefix: str, name: str, limit: int) -> ObjectPage:
        """List a page after ``name``. Names without the prefix may be left out."""
        return await self.objects_after(name, limit)

    async def create(self, name: str, content: bytes) -> bool:
        """Write an object unless it can be read, and return whether it was written."""
        if await exists(self.store, name):
            return False
        await self.store.write(name, content)
        return True

    async def remove_at_once(self, _names: Sequence[str]) -> set[str]:
        """
        Try to delete one or more objects in any order, and return the deleted names.

        The caller removes the others one by one, and so learns what is wrong.

        :raises StoreError: as ``remove`` does.
        """
        return set()

    async def age(self, _name: str) -> float | None:
        """
        A lower bound on the seconds since an object was written, by the store's clock.

        Only times that the store gave to objects may be compared: neither this
        machine's clock nor a response's ``Date`` will do.

        :return: None if the store gives no time.
        :raises StoreError: the store failed, or has no such object.
        """
        return None

    async def versions(self) -> IOldVersions | None:
        """The old versions of objects, if any are kept. May raise `NoOldVersions`."""
        return None

    async def landmarks(self) -> AsyncIterator[ClusterFolder | StoredObject]:
        """See Note [Delete markers] in `e2d.snapshots.reading.outline`."""
        for landmark in list[StoredObject]():
            yield landmark

    def reconnect(self) -> None:
        """Read the credentials again, if there are any."""


class AdaptedUpload:
    """An upload's optional methods: its own, or else these substitutes."""

    def __init__(self, upload: IUpload) -> None:
        self._upload = upload
        _prefer_own(self, upload)

    async def probe(self) -> None:
        """Send enough for the store to check the right to write."""
        await self._upload.write(b"\n")

    def widen(self) -> None:
        """Send more parts at once, if the upload has parts."""


async def try_upload(store: ISnapshotStore, name: str) -> None:
    """
    Test write access to a store, by beginning an upload and aborting it.

    That leaves no object, and needs no permission to delete.

    :raises StoreError: the store does not accept it.
    """
    upload = await store.upload(name, 1)
    try:
        await AdaptedUpload(upload).probe()
    finally:
        await upload.abort()
