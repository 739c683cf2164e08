"""A store of snapshots in memory, which a test can have fail or wait."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from io import BytesIO

from attrs import define, field

from twisted.internet.defer import Deferred
from zope.interface import implementer

from e2d.interfaces import (
    BlockingReader,
    ISnapshotStore,
    IUpload,
    ObjectMissing,
    ObjectPage,
    ObjectUnreadable,
    StoredObject,
    StoreError,
)

__all__ = ["MemorySnapshotStore"]


@implementer(ISnapshotStore)
@define(eq=False)
class MemorySnapshotStore:
    """
    Objects by name.

    :ivar refusal: raised by every call, unless it is None.
    :ivar refused: errors of single calls by their names, such as ``remove``.
    :ivar archived: the names of objects that are listed, but cannot be read.
    :ivar held: every call waits for it, unless it is None.
    :ivar delays: return what single calls wait for, by their names.
    :ivar calls: the names of all calls, in order.
    :ivar age: the optional method of that name; None if the store lacks it.
    """

    url: str = "memory://"
    content: dict[str, bytes] = field(factory=dict)
    refusal: StoreError | None = None
    refused: dict[str, StoreError] = field(factory=dict)
    archived: set[str] = field(factory=set, kw_only=True)
    held: Deferred[None] | None = None
    delays: dict[str, Callable[[], Deferred[None]]] = field(factory=dict)
    calls: list[str] = field(factory=list)
    age: Callable[[str], Awaitable[float | None]] | None = None

    async def objects(self) -> tuple[StoredObject, ...]:
        """See `ISnapshotStore.objects`."""
        await self.answering("objects")
        return tuple(StoredObject(*each) for each in self._sizes())

    async def objects_after(self, name: str, limit: int) -> ObjectPage:
        """See `ISnapshotStore.objects_after`. It counts as a call of ``objects``."""
        await self.answering("objects")
        found = [StoredObject(*each) for each in self._sizes() if each[0] > name]
        return ObjectPage(tuple(found[:limit]), more=len(found) > limit)

    async def original(self) -> StoredObject | None:
        """There is none."""
        await self.answering("original")
        return None

    async def read[T](self, name: str, consume: Callable[[BlockingReader], T]) -> T:
        """See `ISnapshotStore.read`."""
        await self.answering("read")
        if name in self.archived:
            raise ObjectUnreadable(f"{name} is archived")
        if name not in self.content:
            raise ObjectMissing(f"{name}: there is no such object")
        return consume(BytesIO(self.content[name]))

    async def write(self, name: str, content: bytes) -> None:
        """See `ISnapshotStore.write`."""
        await self.answering("write")
        self.content[name] = content

    async def create(self, name: str, content: bytes) -> bool:
        """See `ISnapshotStore.create`."""
        await self.answering("create")
        if name in self.content:
            return False
        self.content[name] = content
        return True

    async def upload(self, name: str, expected_bytes: int) -> IUpload:
        """See `ISnapshotStore.upload`."""
        await self.answering("upload")
        return _Upload(self, name)

    async def remove(self, name: str) -> None:
        """See `ISnapshotStore.remove`."""
        await self.answering("remove")
        self.content.pop(name, None)

    async def answering(self, call: str) -> None:
        """Wait and fail as the test says. Each call begins with it."""
        self.calls.append(call)
        if self.held is not None:
            await self.held
        if call in self.delays:
            await self.delays[call]()
        refusal = self.refused.get(call, self.refusal)
        if refusal is not None:
            raise refusal

    def _sizes(self) -> list[tuple[str, int]]:
        return [(name, len(content)) for name, content in sorted(self.content.items())]


@implementer(IUpload)
@define(eq=False)
class _Upload:
    _store: MemorySnapshotStore
    _name: str
    _pieces: list[bytes] = field(factory=list)

    async def write(self, piece: bytes) -> None:
        """See `IUpload.write`."""
        await self._store.answering("append")
        self._pieces.append(piece)

    async def complete(self) -> None:
        """See `IUpload.complete`."""
        await self._store.answering("complete")
        self._store.content[self._name] = b"".join(self._pieces)

    async def abort(self) -> None:
        """See `IUpload.abort`."""
        with suppress(StoreError):
            await self._store.answering("abort")
