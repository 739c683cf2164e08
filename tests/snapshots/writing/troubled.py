"""A store in which some objects fail, and backups to fill it."""

from __future__ import annotations

from e2d.interfaces import ObjectPage, RemovalDenied, StoreError
from tests.snapshots.stores.listings import ShortPages


class Troubled(ShortPages):
    """Some objects cannot be removed, read or listed."""

    size = 1000
    locked = unreadable = unlisted = frozenset()

    async def remove(self, name):
        """See `ISnapshotStore.remove`."""
        if name in self.locked:
            raise RemovalDenied("locked")
        await super().remove(name)

    async def read(self, name, consume):
        """See `ISnapshotStore.read`."""
        if name in self.unreadable:
            raise StoreError("unreadable")
        return await super().read(name, consume)

    async def objects_after(self, name, limit):
        """See `ISnapshotStore.objects_after`."""
        page = await super().objects_after(name, limit)
        listed = (each for each in page.objects if each.name not in self.unlisted)
        return ObjectPage(tuple(listed), page.more)


def objects_of(names):
    """The objects of backups."""
    return {each: b"" for name in names for each in (name.snapshot, name.manifest)}
