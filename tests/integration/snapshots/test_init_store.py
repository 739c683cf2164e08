"""``e2d init`` tries real stores."""

import os
import re
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from twisted.trial.unittest import SkipTest

from e2d.archive.names import PERMIT
from tests.archive.snapshot_names import FOLDER
from tests.harness.cases import SynchronousTestCase
from tests.harness.stores.azurite import container_token, shared_azurite
from tests.harness.stores.s3_server import CREDENTIALS, s3_missing, shared_s3
from tests.options import long
from tests.packaging.tree import ROOT
from tests.snapshots.crowded import old_backup


class StoreTests(SynchronousTestCase):
    """A store that would fail later is refused now."""

    def setUp(self):
        """Work in an empty directory."""
        self.root = Path(self.enterContext(TemporaryDirectory()))
        self.variables = {"PYTHONPATH": str(ROOT), "HOME": str(self.root)}

    def init(self, store, code):
        """Run it, and return its output. It writes only if it succeeds."""
        done = subprocess.run(
            [sys.executable, "-m", "e2d", "init", "--store", store],
            cwd=self.root,
            env=self.variables,
            capture_output=True,
            text=True,
            check=False,
        )
        self.assertEqual(done.returncode, code, done)
        self.assertEqual((self.root / "keep").exists(), code == 0)
        return done.stdout + done.stderr

    def s3(self):
        """A server, and a new bucket there."""
        if missing := s3_missing():
            raise SkipTest(missing)
        server = shared_s3()
        self.variables |= {**CREDENTIALS, "AWS_ENDPOINT_URL": server.endpoint}
        return server, server.bucket()

    def list_as_service(self, said, **secrets):
        """Open the store with nothing but node/ and the printed variables."""
        lines = re.findall(r"(?m)^ +(\w+)=(\S+)$", said)
        variables = {"PYTHONPATH": str(ROOT), "HOME": str(self.root / "none")}
        variables["AWS_EC2_METADATA_DISABLED"] = "true"
        for name, value in lines:
            self.assertIn(f"{name}={value}", (self.root / "keep/README").read_text())
            path = value.replace("/etc/e2d", "node")
            variables[name] = secrets[name] if value == "SECRET" else path
        done = subprocess.run(
            [sys.executable, "-m", "e2d", "snapshot", "list", "-c", "node/e2d.yaml"],
            cwd=self.root,
            env=variables,
            capture_output=True,
            check=False,
        )
        self.assertEqual(done.returncode, 0, done)

    def test_directory(self):
        """It must exist and be empty, and gets only the permit, even twice."""
        store = self.root / "store"
        self.assertIn("no such directory", self.init("store", 1))
        self.assertIn("is not a URL", self.init("my store", 2))
        store.mkdir()
        (store / "old").touch()
        self.assertIn("is not empty", self.init("store", 1))
        (store / "old").unlink()
        (store / "#recycle").mkdir(0o700)
        self.assertRegex(self.init("store", 1), "#recycle/.*empty folder")
        (store / "#recycle").rmdir()
        self.assertIn("deleting work", self.init("store", 0))
        self.assertIn(f"file://{store}/", (self.root / "node/e2d.yaml").read_text())
        self.root = Path(self.enterContext(TemporaryDirectory()))
        self.assertIn("--new-cluster", self.init(store, 0))
        self.assertEqual(os.listdir(store), [PERMIT])

    def test_not_mounted(self):
        """No permit is left below a mount point."""
        (store := self.root / "store").mkdir()
        (self.root / "fstab").write_text(f"server:/backups {store} nfs defaults 0 0\n")
        self.variables["LIBMOUNT_FSTAB"] = "fstab"
        self.assertIn("not mounted", self.init("store", 1))
        self.assertEqual(os.listdir(store), [])

    def test_s3(self):
        """A profile's endpoint is written, its key is not, and the permit remains."""
        server, bucket = self.s3()
        self.variables["AWS_SECRET_ACCESS_KEY"] = "wrong"
        self.assertIn("Nothing was written", self.init(f"s3://{bucket}/a", 1))
        self.variables |= CREDENTIALS | {"AWS_CONFIG_FILE": "aws", "AWS_PROFILE": "own"}
        self.assertRegex(self.init(f"s3://{bucket}/a", 1), r"\AError.*\(own\).*\n\Z")
        (self.root / "aws").write_text(
            f"[profile own]\nendpoint_url={self.variables.pop('AWS_ENDPOINT_URL')}\n"
            f"aws_access_key_id={self.variables.pop('AWS_ACCESS_KEY_ID')}\n"
            f"aws_secret_access_key={self.variables.pop('AWS_SECRET_ACCESS_KEY')}\n"
        )
        said = self.init(f"s3://{bucket}/a", 0)
        self.assertRegex(said, r"(?s)deleting work.*profile\sown")
        text = (self.root / "node/e2d.yaml").read_text()
        self.assertIn(f"endpoint: {server.endpoint}", text)
        self.assertNotIn(CREDENTIALS["AWS_SECRET_ACCESS_KEY"], text + said)
        self.list_as_service(said, **CREDENTIALS)
        client = server.client()
        [left] = client.list_objects_v2(Bucket=bucket)["Contents"]
        self.assertEqual(left["Key"], f"a/{PERMIT}")
        self.assertNotIn("Uploads", client.list_multipart_uploads(Bucket=bucket))

    @long
    def test_no_deleting(self):
        """A bucket that keeps everything is accepted, and gets only the permit."""
        server, bucket = self.s3()
        server.keep_everything(bucket)
        self.assertRegex(self.init(f"s3://{bucket}/", 0), "E2D-W61.*not tested")
        [left] = server.client().list_objects_v2(Bucket=bucket)["Contents"]
        self.assertEqual(left["Key"], PERMIT)

    @long
    def test_locked(self):
        """The old version of the test object is not taken for a deleted backup."""
        bucket = self.s3()[0].locked_bucket()
        self.assertIn("deleting work", self.init(f"s3://{bucket}/", 0))
        self.root = Path(self.enterContext(TemporaryDirectory()))
        self.init(f"s3://{bucket}/", 0)

    @long
    def test_emptied(self):
        """A bucket with deleted backups is not new."""
        server, bucket = self.s3()
        server.keep_versions(bucket)
        server.client().put_object(Bucket=bucket, Key=old_backup(FOLDER, 0, 1).snapshot)
        server.delete_all(bucket)
        self.assertIn("has deleted backups", self.init(f"s3://{bucket}/", 1))

    @long
    def test_azure(self):
        """A token that cannot read is refused, and the printed variables suffice."""
        server = shared_azurite()
        container = server.container()
        self.variables |= server.variables() | {"AZURE_STORAGE_KEY": ""}
        self.variables["AZURE_STORAGE_SAS_TOKEN"] = container_token("wdl", container)
        self.assertIn("could not read", self.init(f"az://{container}/", 1))
        self.variables["AZURE_STORAGE_SAS_TOKEN"] = container_token("rwdl", container)
        said = self.init(f"az://{container}/", 0)
        self.assertNotIn("sig=", said)
        self.assertIn(f"AZURE_STORAGE_ENDPOINT={server.endpoint}", said)
        self.list_as_service(said, **self.variables)
