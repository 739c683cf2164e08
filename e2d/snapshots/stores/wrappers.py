"""Wrappers that open a store when it is first used, and that slow uploads down."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence

from attrs import define, field

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.python.components import proxyForInterface
from zope.interface import implementer

from e2d.advice.problem import Problem
from e2d.archive.names import ClusterFolder
from e2d.interfaces import (
    BlockingReader,
    ISnapshotStore,
    IUpload,
    ObjectPage,
    StoredObject,
    StoreError,
)
from e2d.interfaces.snapshot_store import IOldVersions
from e2d.snapshots.stores.adapters import AdaptedStore
from e2d.support.files import RunInPool


@implementer(ISnapshotStore)
@define(eq=False, repr=False)
class LazyStore:
    """
    Opens a store in a thread when it is first used, and passes all calls on to it.

    So a slow library or a network file system that hangs does not delay etcd's start.

    :param open_store: may block.
    """

    url: str
    _run_in_pool: RunInPool
    _open_store: Callable[[], ISnapshotStore]
    _store: AdaptedStore | None = field(default=None, init=False)

    async def _open(self) -> AdaptedStore:
        if self._store is None:
            try:
                self._store = AdaptedStore(await self._run_in_pool(self._open_store))
            except ImportError as error:
                problem = (
                    f"{self.url}: cannot load the Python library for this snapshot"
                    f" store: {error}"
                )
                raise StoreError(Problem(problem, "install it")) from error
        return self._store

    async def objects(self) -> tuple[StoredObject, ...]:
        """List all objects of the store, opening it first if necessary."""
        return await (await self._open()).store.objects()

    async def objects_after(self, name: str, limit: int) -> ObjectPage:
        """List a page of objects after ``name``."""
        return await (await self._open()).objects_after(name, limit)

    async def original(self) -> StoredObject | None:
        """Return the snapshot that Go e2d wrote to the store, if any."""
        return await (await self._open()).store.original()

    async def read[T](self, name: str, consume: Callable[[BlockingReader], T]) -> T:
        """Read an object, by calling ``consume`` with a reader in a thread."""
        return await (await self._open()).store.read(name, consume)

    async def write(self, name: str, content: bytes) -> None:
        """Write a small object, replacing any of the same name."""
        await (await self._open()).store.write(name, content)

    async def create(self, name: str, content: bytes) -> bool:
        """Write an object unless it exists, and return whether it was written."""
        return await (await self._open()).create(name, content)

    async def upload(self, name: str, expected_bytes: int) -> IUpload:
        """Begin to upload a large object to the store in pieces."""
        return await (await self._open()).store.upload(name, expected_bytes)

    async def remove(self, name: str) -> None:
        """Delete an object from the store."""
        await (await self._open()).store.remove(name)

    async def remove_at_once(self, names: Sequence[str]) -> set[str]:
        """Delete objects in batches if the store can, and return the deleted names."""
        return await (await self._open()).remove_at_once(names)

    async def age(self, name: str) -> float | None:
        """Return an object's age in seconds by the store's clock, if it has one."""
        return await (await self._open()).age(name)

    async def versions(self) -> IOldVersions | None:
        """Return an interface to the store's old object versions, if it keeps any."""
        return await (await self._open()).versions()

    async def objects_below(self, prefix: str, name: str, limit: int) -> ObjectPage:
        """List a page of objects after ``name``, only below ``prefix`` if supported."""
        return await (await self._open()).objects_below(prefix, name, limit)

    async def landmarks(self) -> AsyncIterator[ClusterFolder | StoredObject]:
        """Yield folders and claims, if the store can do so cheaply."""
        async for landmark in (await self._open()).landmarks():
            yield landmark

    def reconnect(self) -> None:
        """Have the store read its credentials again, if it is open and has any."""
        if self._store is not None:
            self._store.reconnect()


_MIN_DELAY_SECONDS = 0.05
"""The shortest pause of a rate-limited upload, in seconds. Shorter ones accumulate."""


@define(eq=False, repr=False)
class RateLimitedUpload(proxyForInterface(IUpload, "_upload")):  # type: ignore[misc]
    """
    Limits the average rate of an upload, to leave some of the network to others.

    :param rate: bytes per second.
    """

    _upload: IUpload
    _clock: IReactorTime
    _rate: int
    _started_at: float = field(init=False)
    _sent_bytes: int = field(default=0, init=False)

    def __attrs_post_init__(self) -> None:
        self._started_at = self._clock.seconds()

    async def write(self, piece: bytes) -> None:
        """Append bytes to an upload, and pause if it has exceeded its rate limit."""
        await self._upload.write(piece)
        self._sent_bytes += len(piece)
        due = self._started_at + self._sent_bytes / self._rate
        delay = due - self._clock.seconds()
        if delay >= _MIN_DELAY_SECONDS:
            await deferLater(self._clock, delay)
