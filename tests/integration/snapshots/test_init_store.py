"""``e2d init`` tries real stores."""

import os
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from twisted.trial.unittest import SkipTest

from tests.archive.test_retention import FOLDER
from tests.harness.cases import SynchronousTestCase
from tests.harness.s3_server import CREDENTIALS, s3_missing, shared_s3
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
        """Run it, and return its errors. It writes only if it succeeds."""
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
        self.assertEqual("not tested" in done.stdout, code == 0)
        return done.stderr

    def test_directory(self):
        """It must exist and be empty, and it stays empty."""
        store = self.root / "store"
        self.assertIn("no such directory", self.init("store", 1))
        self.assertIn("is not a URL", self.init("my store", 2))
        store.mkdir()
        (store / "old").touch()
        self.assertIn("is not empty", self.init("store", 1))
        (store / "old").unlink()
        self.init("store", 0)
        self.assertEqual(os.listdir(store), [])
        self.assertIn(f"file://{store}/", (self.root / "node/e2d.yaml").read_text())

    def test_s3(self):
        """The endpoint goes into the file, the key does not, and no upload remains."""
        if missing := s3_missing():
            raise SkipTest(missing)
        server = shared_s3()
        bucket = server.bucket()
        self.variables |= {**CREDENTIALS, "AWS_ENDPOINT_URL": server.endpoint}
        self.variables["AWS_EC2_METADATA_DISABLED"] = "true"
        self.variables["AWS_SECRET_ACCESS_KEY"] = "wrong"
        self.assertIn("Nothing was written", self.init(f"s3://{bucket}/a", 1))
        self.variables |= CREDENTIALS
        self.init(f"s3://{bucket}/a", 0)
        text = (self.root / "node/e2d.yaml").read_text()
        self.assertIn(f"endpoint: {server.endpoint}", text)
        self.assertNotIn(CREDENTIALS["AWS_SECRET_ACCESS_KEY"], text)
        client = server.client()
        self.assertNotIn("Contents", client.list_objects_v2(Bucket=bucket))
        self.assertNotIn("Uploads", client.list_multipart_uploads(Bucket=bucket))

    @long
    def test_emptied(self):
        """A bucket with deleted backups is not new."""
        if missing := s3_missing():
            raise SkipTest(missing)
        server = shared_s3()
        bucket = server.bucket()
        server.keep_versions(bucket)
        server.client().put_object(Bucket=bucket, Key=old_backup(FOLDER, 0, 1).snapshot)
        server.delete_all(bucket)
        self.variables |= {**CREDENTIALS, "AWS_ENDPOINT_URL": server.endpoint}
        self.assertIn("has deleted backups", self.init(f"s3://{bucket}/", 1))
