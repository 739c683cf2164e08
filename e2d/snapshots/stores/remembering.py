"""Caches small written objects, to avoid downloading those that are unchanged."""

from __future__ import annotations

from collections.abc import Callable
from hashlib import md5
from io import BytesIO

from attrs import define, field

from e2d.interfaces import BlockingReader, ISnapshotStore, ObjectPage
from e2d.snapshots.stores.wrappers import LazyStore
from e2d.support.files import RunInPool

MAX_OBJECTS = 150
"""
The maximum number of written objects that are cached.

By default, a busy cluster stores a segment each second, and reads it back within two
minutes to merge it with others.
"""

MAX_OBJECT_BYTES = 32 * 1024


@define(eq=False, repr=False)
class _Content:
    data: bytes
    md5: str
    is_listed: bool = False


@define(eq=False, repr=False)
class RememberingStore(LazyStore):
    """
    A snapshot store that caches the small objects it writes, since they are read again
    when the change log's objects are copied, or merged into larger ones.

    Once a listing shows that a cached object's MD5 is unchanged, its next read is
    served from memory. So this class is unfit to check whether a backup can be read.

    :param is_last_reader: whether an object is dropped from the cache once it is read.
    """

    _known: dict[str, _Content] = field(factory=dict)
    _is_last_reader: bool = True

    def shared_with(
        self, store: ISnapshotStore, run_in_pool: RunInPool
    ) -> RememberingStore:
        """Let another client of the same store read the cache before a merge."""
        return RememberingStore(
            self.url, run_in_pool, lambda: store, self._known, is_last_reader=False
        )

    async def objects_after(self, name: str, limit: int) -> ObjectPage:
        """List one page of objects, and note which cached objects are unchanged."""
        return self._compare(await super().objects_after(name, limit))

    async def objects_below(self, prefix: str, name: str, limit: int) -> ObjectPage:
        """List one page below a prefix, and note which cached objects are unchanged."""
        return self._compare(await super().objects_below(prefix, name, limit))

    async def read[T](self, name: str, consume: Callable[[BlockingReader], T]) -> T:
        """Read an object, from the cache if a listing has shown it to be unchanged."""
        known = self._known.get(name)
        if self._is_last_reader:
            self._known.pop(name, None)
        if known is None or not known.is_listed:
            return await super().read(name, consume)
        return await self._run_in_pool(lambda: consume(BytesIO(known.data)))

    async def write(self, name: str, content: bytes) -> None:
        """Write an object to the store, and cache it if it is small."""
        await super().write(name, content)
        self._known.pop(name, None)
        if len(content) <= MAX_OBJECT_BYTES:
            digest = md5(content, usedforsecurity=False).hexdigest()
            self._known[name] = _Content(content, digest)
        if len(self._known) > MAX_OBJECTS:
            del self._known[next(iter(self._known))]

    def _compare(self, page: ObjectPage) -> ObjectPage:
        for listed in page.objects:
            if known := self._known.get(listed.name):
                known.is_listed = listed.etag == known.md5
                if not known.is_listed:  # for good: an older listing may still arrive
                    del self._known[listed.name]
        return page
