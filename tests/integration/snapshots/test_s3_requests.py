"""Small objects cost S3 few round trips."""

from e2d.snapshots.stores.objects import read_document
from e2d.snapshots.stores.remembering import RememberingStore
from simulation.contracts.driving import driven
from tests.harness.s3_proxy import FaultyProxy, forward
from tests.integration.snapshots.test_s3 import S3TestCase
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
