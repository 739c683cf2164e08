"""Large objects of S3 are read by several ranges at once."""

from __future__ import annotations

import threading
from itertools import chain, repeat
from random import Random

from e2d.interfaces import StoreError
from e2d.snapshots.stores.objects import exists, pieces_of
from e2d.snapshots.stores.s3.client import S3Timeouts
from simulation.contracts.driving import driven
from tests.harness.stores.s3_cases import S3TestCase
from tests.harness.stores.s3_proxy import (
    FaultyProxy,
    answer,
    cut,
    forward,
    lose_answer,
    spoil,
)
from tests.harness.watching import until
from tests.options import scaled

CONTENT = Random(0).randbytes(9_000_000)
RANGES = 5


def ignore_range(asked):
    """The server sends the whole object."""
    asked.sign_without("range")
    forward(asked)


class RangeTests(S3TestCase):
    """One object behind a proxy."""

    def setUp(self) -> None:
        """Store it."""
        super().setUp()
        self.proxy = FaultyProxy.to(self.server.endpoint)
        self.addCleanup(self.proxy.stop)
        timeouts = S3Timeouts(attempts=1, outage=0)
        self.store = self.open("/", timeouts, endpoint=self.proxy.endpoint)
        self.key = {"Bucket": self.bucket, "Key": "large"}
        self.s3 = self.server.client()
        self.s3.put_object(**self.key, Body=CONTENT)

    async def assert_whole(self, first, later) -> None:
        """With a fault for the first request, and some for the next ones."""
        until(
            "no range is read",
            lambda: all(thread.name != "range" for thread in threading.enumerate()),
        )
        self.proxy.seen.clear()
        self.proxy.faults = {"read": chain([first], later)}
        found = await self.store.read("large", lambda body: b"".join(pieces_of(body)))
        self.assertTrue(found == CONTENT)

    @driven
    async def test_at_once(self) -> None:
        """All ranges are asked for before any is answered, also after a failure."""
        all_asked = threading.Barrier(RANGES, timeout=scaled(30))
        with self.assertRaises(StoreError):
            await self.assert_whole(forward, repeat(lose_answer))
        await self.assert_whole(forward, [spoil(lambda _: all_asked.wait())] * RANGES)
        self.assertTrue(await exists(self.store, "large"))
        self.assertEqual(len(self.proxy.seen), 1 + RANGES + 1)

    @driven
    async def test_faults(self) -> None:
        """Broken answers are resumed, also with a server that ignores ``Range``."""
        await self.assert_whole(forward, [cut] * 3)
        await self.assert_whole(forward, [forward, forward, ignore_range])
        await self.assert_whole(cut, repeat(ignore_range))

    @driven
    async def test_failed_range(self) -> None:
        """The rest is then read by one connection."""
        await self.assert_whole(forward, [lose_answer])
        await self.assert_whole(forward, [answer(503, b"")])

    @driven
    async def test_changed(self) -> None:
        """An object that is replaced or removed meanwhile is read as it was."""
        zeros = bytes(len(CONTENT))
        await self.assert_whole(
            spoil(lambda _: self.s3.put_object(**self.key, Body=zeros)), []
        )
        self.s3.put_object(**self.key, Body=CONTENT)
        await self.assert_whole(spoil(lambda _: self.s3.delete_object(**self.key)), [])
