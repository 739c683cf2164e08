"""The S3 store when the service refuses, hangs, or answers incompletely."""

from __future__ import annotations

import os
import time
from datetime import UTC, datetime
from itertools import repeat
from math import inf
from typing import Any

from e2d.archive.catalogue import catalogue_of
from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.interfaces import ISnapshotStore, StoreError
from e2d.snapshots.stores.adapters import AdaptedStore
from e2d.snapshots.stores.objects import completing
from e2d.snapshots.stores.s3.client import S3Timeouts
from simulation.contracts.driving import driven
from tests.harness.stores.s3_cases import ProxiedTestCase, S3TestCase, refusal
from tests.harness.stores.s3_proxy import (
    FaultyProxy,
    answer,
    cut,
    date_ahead,
    forward,
    hang,
    lose_answer,
    outage,
    redirect,
    refuse,
    spoil,
)
from tests.options import long
from tests.snapshots.stores.contract import whole

FOLDER = ClusterFolder(lineage="11ea9e0000000000", generation=1, cluster_id=1)
HEARTBEAT = f"{FOLDER}/head.json"
PARTS = [b"x" * 6_000_000, b"y" * 6_000_000]
SAVED = b"".join(PARTS)

BUSY = refuse(503, "SlowDown", "Please reduce your request rate.")
FAILING = refuse(500, "InternalError")
DENIED = refuse(403, "AccessDenied", "Access Denied.")
PORTAL = answer(200, b"<html><body>Log in</body></html>", Content_Type="text/html")


class FaultTests(S3TestCase):
    """A save that a fault meets, and what is found afterwards."""

    def setUp(self) -> None:
        """A store behind the proxy, and the same one without."""
        super().setUp()
        self.proxy = FaultyProxy.to(self.server.endpoint)
        self.addCleanup(self.proxy.stop)
        self.faulty = self.through(S3Timeouts(attempts=2, outage=0))
        self.sound = self.open("/")
        self.saves = 0

    def through(self, timeouts: S3Timeouts) -> ISnapshotStore:
        """The store behind the proxy."""
        return self.open("/", timeouts, endpoint=self.proxy.endpoint)

    async def save(self, store: ISnapshotStore) -> None:
        """As `SnapshotTaker` does it."""
        self.saves += 1
        now = datetime(2026, 1, 1, tzinfo=UTC)
        name = SnapshotName(
            folder=FOLDER, revision=self.saves, taken_at=now, version="0" * 8
        )
        upload = await store.upload(name.snapshot, len(SAVED))
        try:
            for each in PARTS:
                await upload.write(each)
            await upload.complete()
        except StoreError:
            await upload.abort()
            raise
        await store.write(name.manifest, b"{}")

    def keep_half(self, path: str) -> None:
        """Of the object that was just written."""
        client: Any = self.server.client()
        key = path.removeprefix(f"/{self.bucket}/")
        half = SAVED[: len(SAVED) // 2]
        client.put_object(Bucket=self.bucket, Key=key, Body=half)

    async def saved(self) -> list[int]:
        """The revisions of those that count; the newest is whole."""
        objects = await self.sound.objects()
        found = catalogue_of((each.name, each.size_bytes) for each in objects)
        for each in found.snapshots[-1:]:
            self.assertEqual(await self.sound.read(each.name.snapshot, whole), SAVED)
        return [each.name.revision for each in found.snapshots]

    async def refused(self, doing: Any) -> str:  # noqa: ANN401 - a coroutine of any kind
        """What is said: a line that names the store."""
        try:
            await doing
        except StoreError as error:
            said = str(error)
        else:
            raise AssertionError("it was not refused")
        self.assertNotIn("\n", said)
        self.assertLess(len(said), 500)
        self.assertIn(f"s3://{self.bucket}/: ", said)
        return said

    @driven
    async def test_create(self) -> None:
        """Creating outlasts a conflict, and a server without conditional writes."""
        for status, code, created in [
            (409, "ConditionalRequestConflict", True),
            (501, "NotImplemented", True),
            (412, "PreconditionFailed", False),
        ]:
            self.proxy.faults = {"write": iter([refuse(status, code)])}
            self.assertEqual(await self.faulty.create(code, b"x"), created)
        self.assertEqual(len(await self.sound.objects()), 2)
        self.proxy.faults = {"write": repeat(refuse(409, "Conflict"))}
        await self.refused(self.faulty.create("never", b"x"))

    @driven
    async def test_for_ever(self) -> None:
        """A save that can't be is told in a line, and nothing of it counts."""
        for kind, fault, words in [
            ("begin", DENIED, "s3:PutObject"),
            ("part", BUSY, "temporary"),
            ("part", lose_answer, "onnection"),
            ("complete", BUSY, "temporary"),
            ("complete", spoil(self.keep_half), "kept 6000000 of the 12000000 bytes"),
            ("size", DENIED, "s3:GetObject"),
            ("write", refuse(404, "NoSuchBucket"), "create the bucket"),
            ("write", redirect("eu-central-1"), "snapshot.s3.region"),
            ("write", refuse(507, "QuotaExceeded"), "snapshot.retention"),
        ]:
            with self.subTest(kind=kind, words=words):
                self.proxy.faults = {kind: repeat(fault)}
                self.assertIn(words, await self.refused(self.save(self.faulty)))
                self.assertEqual(await self.saved(), [])
        self.proxy.faults = {}
        await self.save(self.faulty)
        self.assertEqual(await self.saved(), [self.saves])

    @driven
    async def test_once(self) -> None:
        """A fault that passes is not noticed."""
        for kind, fault in [
            ("begin", BUSY),
            ("part", lose_answer),
            ("complete", lose_answer),
            ("complete", cut),
            ("write", BUSY),
            ("write", cut),
            ("size", BUSY),
        ]:
            with self.subTest(kind=kind, fault=fault):
                self.proxy.faults = {kind: iter([fault])}
                await self.save(self.faulty)
                self.assertEqual((await self.saved())[-1], self.saves)

    @driven
    async def test_done_and_not_told(self) -> None:
        """An upload counts as done where the whole object is there."""
        self.proxy.faults = {"complete": repeat(lose_answer)}
        await self.save(self.faulty)
        self.assertEqual(await self.saved(), [1])

    async def replace(self) -> None:
        """Replace an object by one of the same size."""
        await self.sound.write("only", b"old")
        async with completing(await self.faulty.upload("only", 3)) as upload:
            await upload.write(b"new")

    @driven
    async def test_replaced_unchecked(self) -> None:
        """The abort leaves the only copy."""
        self.proxy.faults = {"size": repeat(DENIED)}
        await self.refused(self.replace())
        self.assertEqual(await self.sound.read("only", whole), b"new")

    @driven
    async def test_complete_stays(self) -> None:
        """Another node may already rely on a new object, so a late abort leaves it."""
        upload = await self.faulty.upload("merged", 3)
        await upload.write(b"new")
        await upload.complete()
        await upload.abort()
        self.assertEqual(await self.sound.read("merged", whole), b"new")

    @driven
    async def test_replaced_or_not(self) -> None:
        """The size does not tell, so it is a failure, and the object stays."""
        for fault, content in ((BUSY, b"old"), (lose_answer, b"new")):
            self.proxy.faults = {"complete": repeat(fault)}
            await self.refused(self.replace())
            self.assertEqual(await self.sound.read("only", whole), content)

    @driven
    async def test_hanging(self) -> None:
        """A store that says nothing is given up."""
        await self.save(self.sound)
        hasty = self.through(S3Timeouts(connect=1, answer=1, attempts=1, outage=0))
        for kind in ["begin", "part", "complete", "write"]:
            with self.subTest(kind=kind):
                self.proxy.faults = {kind: repeat(hang)}
                self.assertIn("timed out", await self.refused(self.save(hasty)))
                self.assertEqual(await self.saved(), [1])

    @driven
    async def test_listing(self) -> None:
        """A listing that is not whole is none: an empty store has another meaning."""
        await self.save(self.sound)
        for fault, words in [
            (PORTAL, "not an S3 service"),
            (cut, ""),
            (refuse(404, "NoSuchBucket"), "create the bucket"),
            (DENIED, "s3:ListBucket"),
        ]:
            with self.subTest(words=words):
                self.proxy.faults = {"list": repeat(fault)}
                self.assertIn(words, await self.refused(self.faulty.objects()))

    @driven
    async def test_reading(self) -> None:
        """What breaks off is not taken for the end; the rest is asked for."""
        await self.save(self.sound)
        (snapshot,) = [
            each.name for each in await self.sound.objects() if each.size_bytes > 2
        ]
        self.proxy.faults = {"read": iter([cut, cut])}
        self.assertEqual(await self.faulty.read(snapshot, whole), SAVED)
        for fault, words in [
            (cut, "total bytes expected"),
            (lose_answer, "check the network"),
            (DENIED, "s3:GetObject"),
        ]:
            with self.subTest(words=words):
                self.proxy.faults = {"read": repeat(fault)}
                reading = self.faulty.read(snapshot, whole)
                self.assertIn(words, await self.refused(reading))


class OutageTests(ProxiedTestCase):
    """With the default timeouts, a short outage is not noticed."""

    async def upload(self) -> None:
        """Upload an object in parts, and read it back."""
        async with completing(await self.store.upload("a", 3)) as upload:
            await upload.write(b"new")
        self.assertEqual(await self.store.read("a", whole), b"new")

    @driven
    async def test_part(self) -> None:
        """An upload outlasts a second of HTTP 500."""
        self.proxy.faults = {"part": repeat(outage(1, FAILING))}
        await self.upload()
        self.assertGreater(self.proxy.seen.count("part"), 1)

    @long
    @driven
    async def test_each_request(self) -> None:
        """Every request outlasts three seconds of errors or broken connections."""
        for kind, fault in [
            ("begin", refuse(503, "ServiceUnavailable")),
            ("part", lose_answer),
            ("complete", BUSY),
            ("size", FAILING),
            ("read", answer(502, b"Bad Gateway")),
            ("list", FAILING),
        ]:
            self.proxy.faults = {kind: repeat(outage(3, fault))}
            await self.upload()
            self.assertEqual(len(await self.store.objects()), 1)

    @long
    @driven
    async def test_role(self) -> None:
        """So does the request that assumes a role, until it gets another answer."""
        sts = {"AWS_ENDPOINT_URL_STS": self.proxy.endpoint}
        self.patch(os, "environ", {**os.environ, **sts})
        self.proxy.faults = {"role": iter([FAILING] * 4 + [DENIED])}
        store = self.open("/", role="arn:aws:iam::123456789012:role/e2d")
        await refusal(store.objects())
        self.assertEqual(self.proxy.seen, ["role"] * 5)

    @long
    @driven
    async def test_lasting(self) -> None:
        """An outage that lasts is reported with the server's error."""
        self.always(FAILING)
        self.assertIn("InternalError", await refusal(self.store.objects()))

    @driven
    async def test_rival_meanwhile(self) -> None:
        """A repeated conditional write does not replace what was created meanwhile."""

        def rival_wins(asked: Any) -> None:  # noqa: ANN401 - the proxy's request
            self.server.client().put_object(Bucket=self.bucket, Key="etcd/a", Body=b"2")
            FAILING(asked)

        self.proxy.faults = {"write": iter([FAILING, FAILING, rival_wins])}
        # However long the rival takes, there is a fourth attempt.
        patient = S3Timeouts(outage=inf)
        store = self.open("/etcd/", patient, endpoint=self.proxy.endpoint)
        self.assertFalse(await store.create("a", b"1"))
        self.assertEqual(self.proxy.seen.count("write"), 4)
        self.assertEqual(await store.read("a", whole), b"2")


class AgeTests(ProxiedTestCase):
    """An object's age is measured against a new object beside it."""

    async def age(self) -> float | None:
        """The age of the heartbeat."""
        return await AdaptedStore(self.store).age(HEARTBEAT)

    async def names(self) -> list[str]:
        """All that the store lists."""
        return [each.name for each in await self.store.objects()]

    @driven
    async def test_date_ahead(self) -> None:
        """A proxy's clock does not make an object older, and no object is left."""
        self.proxy.otherwise = date_ahead
        began = time.perf_counter()
        await self.store.write(HEARTBEAT, b"{}")
        self.assertLessEqual(await self.age(), time.perf_counter() - began)
        self.assertEqual(await self.names(), [HEARTBEAT])

    @driven
    async def test_empty(self) -> None:
        """Nothing is written to a store that lacks the object."""
        await refusal(self.age())
        self.assertNotIn("write", self.proxy.seen)

    @driven
    async def test_read_only(self) -> None:
        """A store that refuses writes gives no age."""
        await self.store.write(HEARTBEAT, b"{}")
        self.proxy.faults["write"] = repeat(DENIED)
        self.assertIn("AccessDenied", await refusal(self.age()))

    @driven
    async def test_append_only(self) -> None:
        """A store that refuses removals keeps one object, which is known as e2d's."""
        await self.store.write(HEARTBEAT, b"{}")
        self.proxy.faults["remove"] = repeat(DENIED)
        self.assertNotIn(None, [await self.age(), await self.age()])
        self.assertEqual(names := await self.names(), [f"{FOLDER}/clock", HEARTBEAT])
        self.assertEqual(catalogue_of((name, 0) for name in names).unknown, ())

    @driven
    async def test_removed_by_other(self) -> None:
        """The new object is written again if another node has just removed it."""
        await self.store.write(HEARTBEAT, b"{}")
        self.proxy.faults["size"] = iter([forward, refuse(404, "NoSuchKey")])
        self.assertIsNotNone(await self.age())
