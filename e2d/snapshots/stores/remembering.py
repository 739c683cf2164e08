"""Spares the download of a small object that a listing shows to be unchanged."""

from __future__ import annotations

from collections.abc import Callable
from hashlib import md5
from io import BytesIO
from typing import TypeVar

from attrs import define, field

from e2d.archive.names import MANIFEST_SUFFIX, SnapshotName
from e2d.interfaces import BlockingReader, ObjectPage
from e2d.snapshots.stores.objects import read_document
from e2d.snapshots.stores.wrappers import LazyStore

_T = TypeVar("_T")

MAX_OBJECTS = 150
"""A segment is merged within two minutes."""

MAX_OBJECT_BYTES = 32 * 1024

MAX_USES = 10
"""Then the store is asked again: a listed object may have become unreadable."""


@define(eq=False, repr=False)
class _Content:
    data: bytes
    md5: str
    is_listed: bool = False
    uses: int = 0


@define(eq=False, repr=False)
class RememberingStore(LazyStore):
    """
    Remembers the objects that it writes, and the manifests that it reads.

    Each listing that shows an object's MD5 allows one read from memory. So it is unfit
    to check whether a backup can be read.
    """

    _known: dict[str, _Content] = field(factory=dict, init=False)

    async def objects_after(self, name: str, limit: int) -> ObjectPage:
        """See `ISnapshotStore.objects_after`."""
        return self._compare(await super().objects_after(name, limit))

    async def objects_below(self, prefix: str, name: str, limit: int) -> ObjectPage:
        """See `LazyStore.objects_below`."""
        return self._compare(await super().objects_below(prefix, name, limit))

    async def read(self, name: str, consume: Callable[[BlockingReader], _T]) -> _T:
        """See `ISnapshotStore.read`."""
        known = self._known.get(name)
        if known and known.is_listed and known.uses < MAX_USES:
            known.is_listed = False
            known.uses += 1
            data = known.data
        elif SnapshotName.parse(name.removesuffix(MANIFEST_SUFFIX)):
            data = await read_document(await self._get_store(), name)
            self._remember(name, data)
        else:
            return await super().read(name, consume)
        return await self._run_in_pool(lambda: consume(BytesIO(data)))

    async def write(self, name: str, content: bytes) -> None:
        """See `ISnapshotStore.write`."""
        await super().write(name, content)
        self._remember(name, content)

    def _remember(self, name: str, data: bytes) -> None:
        self._known.pop(name, None)
        if len(data) <= MAX_OBJECT_BYTES:
            digest = md5(data, usedforsecurity=False).hexdigest()
            self._known[name] = _Content(data, digest)
        if len(self._known) > MAX_OBJECTS:
            del self._known[next(iter(self._known))]

    def _compare(self, page: ObjectPage) -> ObjectPage:
        for listed in page.objects:
            if known := self._known.get(listed.name):
                known.is_listed = listed.etag == known.md5
        return page
