"""The contract that all stores of snapshots keep."""

from __future__ import annotations

import time

from twisted.internet.defer import Deferred, gatherResults
from zope.interface.verify import verifyObject

from e2d.interfaces import (
    ORIGINAL,
    BlockingReader,
    ISnapshotStore,
    IUpload,
    ObjectMissing,
    StoredObject,
)
from e2d.snapshots.stores.adapters import AdaptedStore
from simulation.contracts.driving import DrivenTests, driven

__all__ = ["StoreContract"]


def whole(reader: BlockingReader) -> bytes:
    """Read everything in small pieces."""
    pieces = []
    while piece := reader.read(100_000):
        assert len(piece) <= 100_000
        pieces.append(piece)
    return b"".join([*pieces, reader.read(1)])


class StoreContract(DrivenTests):
    """
    Mix into a test case.

    :cvar store: empty when a test begins, with a place for an object of the original's.
    """

    store: ISnapshotStore

    async def put(self, name: str, *pieces: bytes) -> None:
        """Upload an object in pieces."""
        upload = await self.store.upload(name, sum(map(len, pieces)))
        self.assertTrue(verifyObject(IUpload, upload))
        for piece in pieces:
            await upload.write(piece)
        await upload.complete()

    @driven
    async def test_empty(self) -> None:
        """An empty store lists nothing, and has no snapshot of the original e2d."""
        self.assertTrue(verifyObject(ISnapshotStore, self.store))
        self.assertEqual(await self.store.objects(), ())
        self.assertEqual(await self.store.original(), None)

    @driven
    async def test_and_back(self) -> None:
        """Objects are listed and read as they were written or uploaded."""
        large = [b"x" * 6_000_000, b"y" * 6_000_000, b"z"]
        await self.put("a/b/large", *large)
        await self.put("a/b/empty")
        await self.store.write("a/b/small", b"first")
        await self.store.write("a/b/small", b"second")
        found = sorted(await self.store.objects(), key=lambda each: each.name)
        sizes = [("a/b/empty", 0), ("a/b/large", 12_000_001), ("a/b/small", 6)]
        self.assertEqual(found, [StoredObject(*each) for each in sizes])
        self.assertEqual(await self.store.read("a/b/large", whole), b"".join(large))
        self.assertEqual(await self.store.read("a/b/small", whole), b"second")

    @driven
    async def test_pages(self) -> None:
        """Pages go through all folders in the order of names, from any name on."""
        names = ["0-a/c", "0.json", "a/b/c", "a/b/d", "a/c", "a0", "b/a", "c"]
        for name in names:
            await self.store.write(name, b"x")
        for after in ["", "a/", "a/b/", "a/b/c", "a/b/cc", "a/~", "b~", "c"]:
            page = await self.store.objects_after(after, 4)
            rest = [each for each in names if each > after]
            self.assertEqual([each.name for each in page.objects], rest[:4], after)
            if len(rest) != 4:  # a full page need not know that it is the last
                self.assertEqual(page.more, len(rest) > 4, after)

    @driven
    async def test_created_once(self) -> None:
        """Creating an object never replaces one, at the top or in a folder."""
        for name in ["founding-000001.json", "a/claim.json"]:
            self.assertEqual(await self.store.create(name, b"first"), True)
            self.assertEqual(await self.store.create(name, b"second"), False)
            self.assertEqual(await self.store.read(name, whole), b"first")
            self.assertIn(StoredObject(name, 5), await self.store.objects())

    @driven
    async def test_created_at_once(self) -> None:
        """Of several who create an object at once, one succeeds."""
        calls = [self.store.create("claim", bytes([each])) for each in range(4)]
        won = await gatherResults([Deferred.fromCoroutine(each) for each in calls])
        self.assertEqual(won.count(True), 1)
        content = await self.store.read("claim", whole)
        self.assertEqual(content, bytes([won.index(True)]))

    @driven
    async def test_not_finished(self) -> None:
        """An upload is invisible until it is complete, and gone after an abort."""
        upload = await self.store.upload("a/b/c", 10)
        await upload.write(b"x" * 9_000_000)
        self.assertEqual(await self.store.objects(), ())
        await upload.abort()
        await upload.abort()
        self.assertEqual(await self.store.objects(), ())

    @driven
    async def test_missing(self) -> None:
        """Reading a missing object raises `ObjectMissing`."""
        for name in ["a/b/none", ORIGINAL]:
            try:
                await self.store.read(name, whole)
            except ObjectMissing as error:
                self.assertIn("none" if name != ORIGINAL else "", str(error))
            else:
                raise AssertionError(f"there is {name}")

    @driven
    async def test_removed(self) -> None:
        """A removed object is gone, and removing it again is no error."""
        await self.store.write("a/b/c", b"x")
        await self.store.write("a/b/d", b"x")
        for _ in range(2):
            await self.store.remove("a/b/c")
        self.assertEqual(await self.store.objects(), (StoredObject("a/b/d", 1),))

    async def assert_ages(self) -> None:
        """The store's clock shows that an object ages, and never too much."""
        store, began = AdaptedStore(self.store), time.perf_counter()
        await self.store.write("a/b/c", b"x")
        while (age := await store.age("a/b/c")) is not None and age < 0:
            pass  # it has only whole seconds
        assert age is not None
        assert age <= time.perf_counter() - began, age
        self.assertEqual(await self.store.objects(), (StoredObject("a/b/c", 1),))

    @driven
    async def test_reader_that_fails(self) -> None:
        """Errors of the reading function are passed on, and the store still works."""
        await self.store.write("a/b/c", b"x")

        def fail(reader: BlockingReader) -> None:
            reader.read(1)
            raise KeyError("x")

        try:
            await self.store.read("a/b/c", fail)
        except KeyError:
            self.assertEqual(await self.store.read("a/b/c", whole), b"x")
        else:
            raise AssertionError("it did not come back")
