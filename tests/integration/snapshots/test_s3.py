"""The S3 store on a real service that checks signatures."""

from __future__ import annotations

import os
from typing import Any

from attrs import evolve

from e2d.interfaces import ORIGINAL, ISnapshotStore, StoredObject, StoreError
from e2d.snapshots.reading import outline
from e2d.snapshots.stores import listing
from simulation.contracts.driving import driven
from tests.archive.snapshot_names import FOLDER
from tests.harness.stores.radosgw import radosgw_missing, shared_radosgw
from tests.harness.stores.s3_cases import S3TestCase
from tests.harness.stores.s3_server import CREDENTIALS, ROLE
from tests.snapshots.crowded import old_backup
from tests.snapshots.stores.contract import StoreContract


class S3StoreTests(S3TestCase, StoreContract):
    """`S3Store`."""

    def setUp(self) -> None:
        """One that an original may have written to."""
        super().setUp()
        self.store = self.open("/etcd.gz")

    @driven
    async def test_age(self) -> None:
        """An object's age comes from the server's clock."""
        await self.assert_ages()

    @driven
    async def test_places(self) -> None:
        """Snapshots are below the URL, or beside an object that it may name."""
        client: Any = self.server.client()
        client.put_object(Bucket=self.bucket, Key="d/etcd.gz", Body=b"abc")
        for path, prefix, original in [
            ("", "etcd.snapshot.e2d/", None),
            ("/", "", None),
            ("/d/", "d/", None),
            ("/d/etcd.gz", "d/etcd.gz.e2d/", StoredObject(ORIGINAL, 3)),
        ]:
            store = self.open(path)
            self.assertEqual(await store.original(), original)
            await store.write("a/b/c", b"x")
            client.delete_object(Bucket=self.bucket, Key=f"{prefix}a/b/c")
            self.assertNotIn("a/b/c", [each.name for each in await store.objects()])

    @driven
    async def test_paths(self) -> None:
        """What is written below an untidy path is listed, also below the tidy one."""
        for number, (path, meant) in enumerate(
            [
                ("/p//e/", "/p/e/"),
                ("//q/", "/q/"),
                ("/r/./x/../e/.", "/r/e/"),
                ("/s//etcd.gz", "/s/etcd.gz"),
                ("/t/a%20b+c%2F/", "/t/a%20b+c%2F/"),
            ]
        ):
            await self.open(path).write(f"a/{number}", b"x")
            for each in (path, meant):
                found = await self.open(each).objects()
                self.assertEqual(found, (StoredObject(f"a/{number}", 1),), each)

    @driven
    async def test_search(self) -> None:
        """The search that skips finds the claims and each cluster's newest backup."""
        self.patch(listing, "PAGE", 6)
        self.patch(outline, "PAGE", 6)
        self.patch(outline, "_SHORT_PAGE", 6)
        folders = [evolve(FOLDER, generation=each) for each in (1, 2)]
        for folder in folders:
            await self.store.write(f"{FOLDER.lineage}/{folder.generation:06}.json", b"")
            for name in (old_backup(folder, each, 12) for each in range(12)):
                await self.store.write(name.snapshot, b"x")
                await self.store.write(name.manifest, b"x")
        found = await outline.catalogue_in(self.store)
        self.assertEqual(found.claimed, {1, 2})
        self.assertLess(len(found.snapshots), 24)
        for folder in folders:
            self.assertEqual(found.newest_in(folder), old_backup(folder, 11, 12))

    @driven
    async def test_folder(self) -> None:
        """One that was made in a console holds nothing."""
        client: Any = self.server.client()
        client.put_object(Bucket=self.bucket, Key="d/", Body=b"")
        self.assertEqual(await self.open("/d/").objects(), ())
        self.assertEqual(await self.open("/").objects(), ())

    @driven
    async def test_credentials(self) -> None:
        """Wrong ones, and none, are told in a line that says what to do."""
        for environment, words in [
            ({"AWS_SECRET_ACCESS_KEY": "x"}, "check the credentials"),
            ({"AWS_ACCESS_KEY_ID": "x"}, "check the credentials"),
            ({"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": ""}, "set AWS_"),
            ({"AWS_PROFILE": "none"}, "profile (none) could not be found"),
        ]:
            self.patch(os, "environ", {**os.environ, **CREDENTIALS, **environment})
            await self.refused(self.open("/"), words)

    @driven
    async def test_no_bucket(self) -> None:
        """It is said that there is none, and not taken for an empty one."""
        self.bucket = "nowhere"
        await self.refused(self.open("/"), "create the bucket")

    @driven
    async def test_role(self) -> None:
        """A role that is configured is assumed; who may not is told which."""
        self.patch(
            os, "environ", {**os.environ, "AWS_ENDPOINT_URL_STS": self.server.endpoint}
        )
        store = self.open("/", role=ROLE)
        await store.write("a/b", b"x")
        self.assertEqual(await store.objects(), (StoredObject("a/b", 1),))
        client: Any = store._get_client()
        self.assertTrue(client._request_signer._credentials.token)
        await self.refused(self.open("/", role=f"{ROLE}s"), "snapshot.s3.role")

    @driven
    async def test_kept(self) -> None:
        """A bucket that keeps all it has says the same of each object."""
        await self.store.write("a/b", b"x")
        await self.store.write("a/c", b"x")
        self.server.keep_everything(self.bucket)
        said = set()
        for name in ["a/b", "a/c"]:
            try:
                await self.store.remove(name)
            except StoreError as error:
                said.add(str(error))
        (line,) = said
        self.assertIn("s3:DeleteObject", line)
        self.assertNotIn("lifecycle", line)  # a rule would also remove needed backups
        self.assertEqual(len(await self.store.objects()), 2)

    async def refused(self, store: ISnapshotStore, words: str) -> None:
        """With a message of one line that has these words."""
        try:
            await store.objects()
        except StoreError as error:
            self.assertIn(words, str(error))
            self.assertNotIn("\n", str(error))
            self.assertNotIn(CREDENTIALS["AWS_SECRET_ACCESS_KEY"], str(error))
        else:
            raise AssertionError("it was not refused")


class RadosGatewayTests(S3TestCase, StoreContract):
    """`S3Store` on Ceph."""

    test_paths = S3StoreTests.test_paths
    test_search = S3StoreTests.test_search
    test_folder = S3StoreTests.test_folder

    missing = staticmethod(radosgw_missing)
    shared = staticmethod(shared_radosgw)

    def setUp(self) -> None:
        """An empty one."""
        super().setUp()
        self.store = self.open("/etcd.gz")
