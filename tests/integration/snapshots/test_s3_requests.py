"""Small objects cost S3 few round trips."""

from itertools import repeat

from e2d.snapshots.stores.objects import read_document
from e2d.snapshots.stores.remembering import RememberingStore
from e2d.snapshots.stores.s3 import batches
from e2d.snapshots.stores.s3.client import S3Timeouts
from simulation.contracts.driving import driven
from tests.harness.stores.s3_cases import ProxiedTestCase, S3TestCase, refusal
from tests.harness.stores.s3_proxy import (
    FaultyProxy,
    answer,
    forward,
    lose_answer,
    refuse,
)
from tests.snapshots.saved import at_once


class RoundTripTests(S3TestCase):
    """A store behind a proxy."""

    @driven
    async def test_small_object(self) -> None:
        """It is sent at once, and downloaded only if it has changed."""
        proxy = FaultyProxy.to(self.server.endpoint)
        self.addCleanup(proxy.stop)
        expected = []

        def note(asked):
            expected.append(asked.headers["Expect"])
            forward(asked)

        proxy.otherwise = note
        plain = self.open("/", endpoint=proxy.endpoint)
        store = RememberingStore(plain.url, at_once, lambda: plain)
        await store.write("large", bytes(100_000))
        await store.write("small", b"old")
        self.assertEqual(expected, ["100-continue", None])
        await store.objects_after("", 10)
        self.assertEqual(await read_document(store, "small"), b"old")
        self.assertNotIn("read", proxy.seen)
        await plain.write("small", b"new")
        await store.objects_after("", 10)
        self.assertEqual(await read_document(store, "small"), b"new")


class BatchTests(ProxiedTestCase):
    """`S3Store.remove_at_once`."""

    @driven
    async def test_batches(self) -> None:
        """The named objects go, by few requests that have only the old checksum."""
        self.patch(batches, "MAX_BATCH", 2)
        names, headers = ["a", "b/<&> +%20", "c", "d"], []
        for name in [*names, "kept"]:
            await self.store.write(name, b"x")

        def note(asked):
            headers.append(str(asked.headers).lower())
            forward(asked)

        self.proxy.faults = {"batch": repeat(note)}
        self.assertEqual(await self.store.remove_at_once(names), set(names))
        self.assertEqual([left.name for left in await self.store.objects()], ["kept"])
        self.assertEqual((len(headers), self.logged), (2, []))
        self.assertIn("content-md5", headers[0])
        self.assertNotIn("checksum", headers[0])

    @driven
    async def test_unconfirmed(self) -> None:
        """Only an object that the server names as deleted counts."""
        store = self.open(
            "/", S3Timeouts(attempts=1, outage=0), endpoint=self.proxy.endpoint
        )
        partly = (
            b"<DeleteResult><Deleted><Key>b</Key></Deleted>"
            b"<Error><Key>a</Key><Code>InternalError</Code></Error></DeleteResult>"
        )
        for fault, gone in [
            (answer(200, partly), {"b"}),
            (answer(200, b"Log in"), set()),
            (refuse(501, "NotImplemented"), set()),
            (lose_answer, set()),
        ]:
            self.proxy.faults = {"batch": repeat(fault)}
            self.assertEqual(await store.remove_at_once(["0", "a", "b"]), {"0", *gone})

    @driven
    async def test_denied(self) -> None:
        """A policy against single deletions also holds for batches."""
        await self.store.write("a", b"x")
        self.server.keep_everything(self.bucket)
        said = await refusal(self.store.remove_at_once(["0", "a"]))
        self.assertIn("s3:DeleteObject", said)
        self.assertEqual(len(await self.store.objects()), 1)

    @driven
    async def test_versioned(self) -> None:
        """The old version stays, and the lifecycle rule is advised."""
        self.server.keep_versions(self.bucket)
        await self.store.write("a", b"x")
        await self.store.remove_at_once(["0", "a"])
        page = await (await self.store.versions()).page("a", ("", None), 9)
        self.assertEqual([found.size_bytes for found in page.versions], [None, 1])
        self.assertIn("lifecycle", self.logged[0])
