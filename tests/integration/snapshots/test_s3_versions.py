"""The old versions in real buckets."""

from __future__ import annotations

from datetime import datetime, timedelta
from itertools import repeat
from typing import Any

from attrs import evolve

from twisted.internet.defer import DeferredQueue, succeed
from twisted.internet.task import Clock

from e2d.archive.change_log import LogName
from e2d.archive.manifest import heartbeat_path
from e2d.interfaces.snapshot_store import Period
from e2d.model import StoreAnswer
from e2d.snapshots.reading import lost
from e2d.snapshots.reading.before_start import StoreSurvey
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.reading.lost import look_elsewhere
from e2d.snapshots.reading.outline import outline_of
from e2d.snapshots.reading.polling import StoreCheck
from e2d.snapshots.stores import as_of, versions
from e2d.snapshots.stores.as_of import store_as_of_time
from e2d.snapshots.stores.objects import read_document
from e2d.snapshots.stores.s3 import versions as s3_versions
from simulation.contracts.driving import driven
from tests.archive.snapshot_names import FOLDER
from tests.harness.stores.radosgw import radosgw_missing, shared_radosgw
from tests.harness.stores.s3_cases import ProxiedTestCase, refusal
from tests.harness.stores.s3_proxy import answer, refuse
from tests.snapshots.crowded import old_backup
from tests.snapshots.saved import NOON, Saving

BACKUP = old_backup(FOLDER, 3, 4)
HEAD = heartbeat_path(FOLDER)
NAMES = [BACKUP.manifest, BACKUP.snapshot, HEAD]
DENIED = refuse(403, "AccessDenied")
EVER = Period(NOON.replace(year=2000), None)


class VersionTests(ProxiedTestCase):
    """SeaweedFS, with pages of three versions."""

    def setUp(self) -> None:
        """A backup was written before versioning was turned on."""
        super().setUp()
        self.patch(as_of, "PAGE", 3)
        self.patch(versions, "SKIMMED", 3)
        self.client: Any = self.server.client()
        for name in NAMES:
            self.put(name)

    def put(self, name: str, content: bytes = b"x") -> None:
        """Write an object, past the proxy."""
        self.client.put_object(Bucket=self.bucket, Key=f"etcd/{name}", Body=content)

    def delete(self) -> datetime:
        """Write more heartbeats, and delete all; the time of the last write."""
        self.server.keep_versions(self.bucket)
        for beat in b"12345":
            self.put(HEAD, bytes([beat]))
        self.server.delete_all(self.bucket)
        written = self.client.list_object_versions(Bucket=self.bucket)["Versions"]
        return max(version["LastModified"] for version in written)

    @driven
    async def test_one_second(self) -> None:
        """The last write of a second counts, and a deletion in it does not."""
        moment = self.delete()
        past = await store_as_of_time(self.store, Period(moment, moment))
        self.assertEqual([found.name for found in await past.objects()], NAMES)
        self.assertEqual(await read_document(past, HEAD), b"5")
        self.assertEqual(await read_document(past, BACKUP.snapshot), b"x")
        self.assertIn("cannot change", await refusal(past.remove(HEAD)))
        for other in (moment - timedelta(hours=1), moment + timedelta(hours=1)):
            opening = store_as_of_time(self.store, Period(other, other))
            self.assertIn("no snapshot of that time", await refusal(opening))

    @driven
    async def test_expired(self) -> None:
        """A snapshot that has outlived the versions of a time does not stand for it."""
        moment = self.delete()
        found = self.client.list_object_versions(
            Bucket=self.bucket, Prefix=f"etcd/{HEAD}"
        )
        for old in found["Versions"]:
            self.client.delete_object(
                Bucket=self.bucket, Key=old["Key"], VersionId=old["VersionId"]
            )
        opening = store_as_of_time(self.store, Period(moment, moment))
        self.assertIn("head.json of that time", await refusal(opening))

    @driven
    async def test_not_versioned(self) -> None:
        """The present does not pass for the past."""
        self.assertIn(
            "with versioning", await refusal(store_as_of_time(self.store, EVER))
        )
        self.assertEqual((await look_elsewhere(self.store, None, Clock())).places, ())

    @driven
    async def test_may_not_read(self) -> None:
        """The right to list is enough to find deleted backups."""
        self.delete()
        self.proxy.faults = {"read": repeat(DENIED)}
        found = await look_elsewhere(self.store, None, Clock())
        self.assertEqual(found.folders, (FOLDER,))
        past = await store_as_of_time(self.store, EVER)
        self.assertIn("s3:GetObjectVersion", await refusal(read_document(past, HEAD)))

    @driven
    async def test_cannot_list(self) -> None:
        """A missing right or call is named, and is no failure."""
        for fault, words in [
            (DENIED, "s3:ListBucketVersions"),
            (refuse(501, "NotImplemented"), "server cannot"),
        ]:
            self.proxy.faults = {"versions": repeat(fault)}
            found = await look_elsewhere(self.store, None, Clock())
            self.assertEqual((found.places, found.failure), ((), None))
            self.assertIn(words, found.unchecked)
            self.assertIn(words, await refusal(store_as_of_time(self.store, EVER)))
            self.assertEqual(list((await outline_of(self.store)).sizes), NAMES)

    @driven
    async def test_failure(self) -> None:
        """Any other error does not count as an empty past."""
        self.proxy.faults = {"versions": repeat(refuse(400, "ExpiredToken"))}
        found = await look_elsewhere(self.store, None, Clock())
        self.assertIn("ExpiredToken", found.failure)

    @driven
    async def test_marker_in_header(self) -> None:
        """Amazon reveals a deletion to a role that may not list versions."""
        deleted = answer(404, b"", x_amz_delete_marker="true")
        self.proxy.faults = {"versions": repeat(DENIED), "size": repeat(deleted)}
        (way,) = (await look_elsewhere(self.store, None, Clock())).ways
        self.assertIn("s3:ListBucketVersions", way)

    @driven
    async def test_overwritten(self) -> None:
        """The way back names a time, since a period would include the damage."""
        self.server.keep_versions(self.bucket)
        self.put(HEAD)
        found, _ = await StoreSurvey(self.store, SnapshotKeys()).run()
        self.assertTrue(lost.lacks_backups(found))
        (way,) = (await look_elsewhere(self.store, None, Clock(), found)).ways
        self.assertIn("--store-as-of TIME --to", way)

    @driven
    async def test_generation_deleted(self) -> None:
        """The one before it is only offered, unless that has gone on since."""
        self.server.delete_all(self.bucket)
        self.server.keep_versions(self.bucket)
        saving = Saving()
        saving.founded()
        for service in (saving.heartbeats, saving.service):
            service.startService()
            self.addCleanup(service.stopService)
        saving.pass_seconds(1)
        for name, content in saving.store.content.items():
            self.put(name, content)
        (older,) = saving.names()
        later = old_backup(evolve(older.folder, generation=2), 3, 4)
        self.put(later.snapshot)
        changes: DeferredQueue[None] = DeferredQueue()
        check = StoreCheck(
            clock=Clock(),
            store=self.store,
            keys=lambda: succeed(SnapshotKeys()),
            on_change=lambda: changes.put(None),
        )

        async def look() -> StoreAnswer | None:
            check.current_answer(0)
            await changes.get()
            return check.current_answer()

        self.put(heartbeat_path(later.folder))
        await look()
        self.server.delete_all(self.bucket, later.snapshot)
        await self.store.remove(heartbeat_path(later.folder))
        self.proxy.faults = {"versions": repeat(refuse(400, "ExpiredToken"))}
        self.assertIsNone((await look()).newest)
        self.proxy.faults = {}
        found = await look()
        self.assertIsNone(found.newest)
        self.assertIn("generation 2", found.doubt)
        self.assertIn("--store-as-of", found.elsewhere.ways[0])
        self.assertEqual(found.choices[0].arguments, ("--generation", "1"))
        doubt, _ = await lost.deleted_after(self.store, older, NOON.replace(year=2200))
        self.assertIsNone(doubt)
        self.proxy.faults = {"versions": repeat(refuse(401, "Unauthorized"))}
        self.assertIsNone((await look()).newest)
        await check._update_answer()
        self.assertIsNotNone((await look()).newest)

    @driven
    async def test_search_among_markers(self) -> None:
        """It finds all but the log before each newest snapshot."""
        self.patch(s3_versions, "SKIMMED", 6)
        self.patch(s3_versions, "_MANY_DELETIONS", 1)
        self.server.keep_versions(self.bucket)
        later = evolve(FOLDER, generation=2)
        log = [
            str(LogName(folder=FOLDER, first=n, last=n, ended_at=NOON))
            for n in (2, 3, 4, 11)
        ]
        alone = LogName(folder=later, first=20, last=20, ended_at=NOON)
        others = [str(alone), f"{FOLDER.lineage}/000002.json", "founding-000001.json"]
        for name in (*log, *others, "founding-000002.json"):
            self.put(name)
        for name in (*log[:2], "founding-000002.json"):
            await self.store.remove(name)
        outline = await outline_of(self.store)
        self.assertEqual(set(outline.sizes), {*NAMES, log[-1], *others})
        self.assertEqual((await outline_of(self.store)).sizes, outline.sizes)
        # The folder that it remembers must not pass for the whole store.
        self.proxy.faults = {"versions": repeat(DENIED)}
        await refusal(outline_of(self.store))
        self.assertTrue((await outline_of(self.store)).is_whole)

    @driven
    async def test_where_markers_are(self) -> None:
        """A small folder's markers cost no more requests. A later folder's count."""
        self.patch(s3_versions, "SKIMMED", 6)
        self.patch(s3_versions, "_MANY_DELETIONS", 1)
        self.patch(s3_versions, "_PLAIN_SEARCHES", 1)
        self.server.keep_versions(self.bucket)
        for _ in range(6):
            self.put(HEAD)
        for generation, count in ((2, 3), (1, 1)):
            folder = evolve(FOLDER, generation=generation)
            for number in range(count):
                self.put(f"{folder}/changes/{number}")
                await self.store.remove(f"{folder}/changes/{number}")
            await outline_of(self.store)
            self.assertEqual((await outline_of(self.store)).is_whole, count == 1)
            found = self.client.list_object_versions(
                Bucket=self.bucket, Prefix=f"etcd/{folder}/changes/"
            )
            for old in found["Versions"] + found["DeleteMarkers"]:
                self.client.delete_object(
                    Bucket=self.bucket, Key=old["Key"], VersionId=old["VersionId"]
                )


class CephVersionTests(VersionTests):
    """Ceph's gateway."""

    missing = staticmethod(radosgw_missing)
    shared = staticmethod(shared_radosgw)
