"""The snapshot stores of simulated clusters: they take time, fail and lie."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from enum import Enum, auto
from random import Random

from attrs import define, field

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from zope.interface import implementer

from e2d.archive.catalogue import catalogue_of
from e2d.archive.names import SnapshotName
from e2d.interfaces import (
    BlockingReader,
    ISnapshotStore,
    IUpload,
    ObjectPage,
    StoredObject,
    StoreError,
)
from simulation.snapshot_store import MemorySnapshotStore

__all__ = ["SimulatedStore", "StoreAccess", "StoreFault"]


_SECONDS = 0.05
"""The longest that the answer to a listing takes, or a write on its way there."""

HANG_SECONDS = 40.0


class StoreFault(Enum):
    """What is wrong with a store. Its objects stay as they were written."""

    OLDER_LISTING = auto()
    """Listings are as at some earlier time."""
    EMPTY_LISTING = auto()
    MISSING_NEWEST = auto()
    """Listings lack the newest backup."""
    HALF_LISTING = auto()
    """Listings end too early, and look complete."""
    HALF_OBJECT = auto()
    """So do objects that are read."""
    LOST_ANSWERS = auto()
    """Every other write is done, and reported as failed."""
    OUTAGE = auto()
    HANG = auto()
    """Calls fail after `HANG_SECONDS`."""


@define(eq=False)
class SimulatedStore:
    """
    One store, which any number of machines use.

    :param now: its clock; None if it gives no times.
    :ivar truth: what it really holds.
    :ivar fault: None while it works.
    :ivar cut_off: the machines that do not reach it.
    :ivar drops_writes: whether it acknowledges `StoreAccess.write`, and keeps nothing.
    :ivar delays: by machine, the seconds for which a call that begins now stalls.
    :ivar page_size: the most objects that it lists at once.
    :ivar watches: get the machine, name and content of each `StoreAccess.write`.
    """

    random: Random
    now: Callable[[], float] | None = None
    written_at: dict[str, float] = field(factory=dict, init=False)
    truth: MemorySnapshotStore = field(factory=MemorySnapshotStore, init=False)
    fault: StoreFault | None = field(default=None, init=False)
    cut_off: set[str] = field(factory=set, init=False)
    delays: dict[str, float] = field(factory=dict, init=False)
    drops_writes: bool = field(default=False, init=False)
    page_size: int = field(default=1000, init=False)
    watches: list[Callable[[str, str, bytes], None]] = field(factory=list, init=False)
    _earlier: tuple[str, ...] = field(default=(), init=False)

    def set_fault(self, fault: StoreFault | None) -> None:
        """Begin a fault, or end it."""
        names = tuple(self.truth.content)  # in the order of their creation
        self.fault, self._earlier = fault, names[: self.random.randint(0, len(names))]

    def list_only(self, names: Iterable[str]) -> None:
        """Begin `StoreFault.OLDER_LISTING` with a certain listing."""
        self.fault, self._earlier = StoreFault.OLDER_LISTING, tuple(names)

    def backups(self) -> list[SnapshotName]:
        """The complete backups that it really holds, oldest first."""
        sizes = ((name, len(each)) for name, each in self.truth.content.items())
        return [each.name for each in catalogue_of(sizes).snapshots]

    def listing(self) -> list[str]:
        """The names that it lists."""
        names = sorted(self.truth.content)
        match self.fault:
            case StoreFault.OLDER_LISTING:
                return [each for each in names if each in self._earlier]
            case StoreFault.EMPTY_LISTING:
                return []
            case StoreFault.MISSING_NEWEST:
                newest = tuple(map(str, self.backups()[-1:]))
                return [each for each in names if not each.startswith(newest)]
            case StoreFault.HALF_LISTING:
                return names[: len(self._earlier)]
            case _:
                return names


@implementer(ISnapshotStore)
@define(eq=False)
class StoreAccess:
    """
    A store as one daemon uses it.

    :param clock: of that daemon: nothing is answered while it does not run.
    :param machine: the name of its machine.
    :param slow_removals: whether a fault can come between two removals.
    """

    _clock: IReactorTime
    _store: SimulatedStore
    _machine: str
    _slow_removals: bool = False
    url: str = "memory://"

    async def objects(self) -> tuple[StoredObject, ...]:
        """See `ISnapshotStore.objects`."""
        content = (await self._reach()).content
        listed = tuple(StoredObject(n, len(content[n])) for n in self._store.listing())
        await self._travel()
        return listed

    async def objects_after(self, name: str, limit: int) -> ObjectPage:
        """See `ISnapshotStore.objects_after`."""
        found = [each for each in await self.objects() if each.name > name]
        limit = min(limit, self._store.page_size)
        return ObjectPage(tuple(found[:limit]), more=len(found) > limit)

    async def original(self) -> StoredObject | None:
        """There is none."""
        return await (await self._reach()).original()

    async def read[T](self, name: str, consume: Callable[[BlockingReader], T]) -> T:
        """See `ISnapshotStore.read`."""
        store = await self._reach()
        if self._store.fault is StoreFault.HALF_OBJECT and name in store.content:
            whole = store.content[name]
            store = MemorySnapshotStore(content={name: whole[: len(whole) // 2]})
        return await store.read(name, consume)

    async def write(self, name: str, content: bytes) -> None:
        """See `ISnapshotStore.write`."""
        await self._travel()
        truth = await self._reach()
        if not self._store.drops_writes:
            await truth.write(name, content)
            for watch in self._store.watches:
                watch(self._machine, name, content)
            if self._store.now is not None:
                self._store.written_at[name] = self._store.now()
        await self._answer_write()

    async def create(self, name: str, content: bytes) -> bool:
        """See `ISnapshotStore.create`."""
        await self._travel()
        created = await (await self._reach()).create(name, content)
        await self._answer_write()
        return created

    async def age(self, name: str) -> float | None:
        """See `e2d.snapshots.stores.adapters.AdaptedStore.age`."""
        await self._reach()
        store = self._store
        if store.now is None or name not in store.written_at:
            return None
        return store.now() - store.written_at[name]

    async def upload(self, name: str, expected_bytes: int) -> IUpload:
        """See `ISnapshotStore.upload`."""
        return await (await self._reach()).upload(name, expected_bytes)

    async def remove(self, name: str) -> None:
        """See `ISnapshotStore.remove`."""
        await (await self._reach()).remove(name)
        if self._slow_removals:
            await self._travel()

    async def _reach(self) -> MemorySnapshotStore:
        store = self._store
        if delay := store.delays.get(self._machine):
            await deferLater(self._clock, delay)
        if store.fault is StoreFault.HANG:
            await deferLater(self._clock, HANG_SECONDS)
            raise StoreError(f"{self.url}: timed out")
        if store.fault is StoreFault.OUTAGE or self._machine in store.cut_off:
            raise StoreError(f"{self.url}: connection refused")
        return store.truth

    async def _travel(self) -> None:
        await deferLater(self._clock, self._store.random.uniform(0.001, _SECONDS))

    async def _answer_write(self) -> None:
        await self._travel()
        store = self._store
        if store.fault is StoreFault.LOST_ANSWERS and store.random.getrandbits(1):
            raise StoreError(f"{self.url}: connection reset")
