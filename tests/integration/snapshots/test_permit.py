"""The permit for an empty cluster, from ``e2d init`` to the first backup."""

from __future__ import annotations

import json
import shutil

import yaml

from e2d.archive.names import PERMIT
from tests.archive.snapshot_names import FOLDER
from tests.harness.etcd.lines import newest
from tests.harness.nodes.daemon import E2D, DaemonTestCase
from tests.harness.nodes.releases import PREVIOUS, old_source
from tests.harness.stores.s3_server import CREDENTIALS, s3_missing, shared_s3
from tests.harness.watching import until
from tests.options import long
from tests.snapshots.crowded import old_backup

NEW_CLUSTER = ("recover", "--new-cluster", "--yes")


class PermitCase(DaemonTestCase):
    """One node, whose file comes from ``e2d init``."""

    def setUp(self) -> None:
        """The store is an empty directory."""
        self.node = self.daemon(newest())
        self.store = self.node.root / "store"
        self.store.mkdir()

    def e2d(self, *words: str, code: int = 0) -> str:
        """Run a command with the node's file, and return its output."""
        node = self.node
        done = node.run(*E2D, *words, "-c", str(node.config))
        self.assertEqual(done.code, code, done)
        return done.out + done.err

    def etcdctl(self, *words: str) -> str:
        """Run ``e2d etcdctl``, which has a certificate, and return its output."""
        done = self.node.run(*E2D, "etcdctl", "-c", str(self.node.config), *words)
        self.assertEqual(done.code, 0, done)
        return done.out

    def init(self, store: object) -> None:
        """Run ``e2d init``, and give the node that file with its own ports."""
        node = self.node
        done = node.run(*E2D, "init", f"--store={store}", f"--out-dir={node.root}")
        self.assertEqual(done.code, 0, done)
        node.config = node.root / "node/e2d.yaml"
        node.configure(**yaml.safe_load(node.config.read_text()))

    def serve_and_back_up(self) -> None:
        """Start the node, and back up a key."""
        self.node.start()
        self.node.wait_status("it serves", lambda status: status["ready"])
        self.etcdctl("put", "kept", "yes")
        self.e2d("snapshot", "save")

    def rebuild(self) -> None:
        """Stop the node, and leave nothing on its disk but the configuration."""
        self.node.stop()
        shutil.rmtree(self.node.data)
        for breadcrumb in self.node.root.glob("state/*"):
            breadcrumb.unlink()

    def told(self, code: str) -> str:
        """The node's remedy, once it has that code."""
        status = self.node.wait_status(code, lambda now: now["plan"]["code"] == code)
        return status["plan"]["remedy"]


class DirectoryTests(PermitCase):
    """The store is a directory."""

    def test_mount_missing(self) -> None:
        """A rebuilt machine waits for its store, and then restores the backups."""
        self.init(self.store)
        self.serve_and_back_up()
        until("the permit is gone", lambda: not (self.store / PERMIT).exists())
        self.assertIn("belongs to a cluster", self.e2d(*NEW_CLUSTER, code=1))
        self.rebuild()
        self.assertRegex(self.e2d(*NEW_CLUSTER, code=1), r"holds \d+ snapshot")
        mounted = self.store.rename(self.node.root / "mounted")
        self.store.mkdir()
        self.node.start()
        self.assertRegex(self.told("E2D-H09"), "mounted.*e2d recover --new-cluster")
        mounted.replace(self.store)
        self.node.wait_status("it serves", lambda status: status["ready"])
        self.assertEqual(self.etcdctl("get", "kept"), "kept\nyes\n")

    @long
    def test_store_named_later(self) -> None:
        """The advised command permits the cluster, and asks first."""
        self.init("none")
        store = {"file": f"file://{self.store}/", "encryption": True}
        self.node.configure(snapshot=store, recovery={"requireSnapshot": True})
        self.assertIn("--yes", self.e2d("recover", "--new-cluster", code=2))
        self.assertIn("EMPTY", self.e2d("recover", "--new-cluster", "--dry-run"))
        self.assertEqual(list(self.store.iterdir()), [])
        self.node.start()
        command = self.told("E2D-H09").split("`")[-2].split()
        done = self.node.run(*E2D, *command[1:], "--yes", "--json")
        self.assertIs(json.loads(done.out)["permitted"], True)
        self.node.wait_status("it serves", lambda status: status["ready"])

    @long
    def test_refusals(self) -> None:
        """No permit is written where there are backups, or may be."""
        self.init(self.store)
        (self.store / PERMIT).unlink()
        self.assertIn("combined", self.e2d(*NEW_CLUSTER, "--keep=db1", code=2))
        (self.store / "founding-000001.json").write_text('{"format": 1, "id": "a"}')
        self.assertIn("delete founding-000001.json", self.e2d(*NEW_CLUSTER, code=1))
        shutil.rmtree(self.store)
        self.assertIn("no such directory", self.e2d(*NEW_CLUSTER, code=1))
        self.store.mkdir()
        copy = {"file": f"file://{self.node.root}/copy/"}
        self.node.configure(snapshot={**self.node.keys["snapshot"], "copy": copy})
        self.assertIn("snapshot.copy.file", self.e2d(*NEW_CLUSTER, code=1))
        fstab = self.node.root / "fstab"
        fstab.write_text(f"server:/backups {self.store} nfs defaults 0 0\n")
        self.node.variables = {"LIBMOUNT_FSTAB": str(fstab)}
        self.assertIn("not mounted", self.e2d(*NEW_CLUSTER, code=1))
        self.assertEqual(list(self.store.iterdir()), [])

    @long
    def test_beside_backups(self) -> None:
        """There it counts for nothing, no copy carries it, and 1.6 passes over it."""
        self.init(self.store)
        permit = (self.store / PERMIT).read_bytes()
        self.serve_and_back_up()
        self.rebuild()
        (self.store / PERMIT).write_bytes(permit)
        (copy := self.node.root / "copy").mkdir()
        self.e2d("snapshot", "copy", "--to", f"file://{copy}/")
        self.assertEqual(list(copy.glob(PERMIT)), [])
        for words in (["list"], ["verify"], ["prune", "--yes"]):
            self.assertNotIn(PERMIT, self.e2d("snapshot", *words))
        self.node.variables = {"PYTHONPATH": str(old_source(PREVIOUS))}
        self.node.start()
        self.node.wait_status("it serves", lambda status: status["ready"])
        self.assertEqual(self.etcdctl("get", "kept"), "kept\nyes\n")


@long
class BucketTests(PermitCase):
    """The store is a bucket."""

    skip = s3_missing()

    def setUp(self) -> None:
        """Make an empty one."""
        super().setUp()
        self.server = shared_s3()
        self.bucket = self.server.bucket()
        self.node.variables = {**CREDENTIALS, "AWS_ENDPOINT_URL": self.server.endpoint}

    def sizes(self) -> dict[str, int]:
        """The size of each object."""
        listed = self.server.client().list_objects_v2(Bucket=self.bucket)
        return {each["Key"]: each["Size"] for each in listed.get("Contents", ())}

    def test_no_deleting(self) -> None:
        """A permit that has outlasted the backups permits nothing."""
        self.server.keep_everything(self.bucket)
        self.init(f"s3://{self.bucket}/")
        self.serve_and_back_up()
        until("the permit is empty", lambda: self.sizes()[PERMIT] == 0)
        self.rebuild()
        client = self.server.client()
        client.delete_bucket_policy(Bucket=self.bucket)
        for name in self.sizes().keys() - {PERMIT}:
            client.delete_object(Bucket=self.bucket, Key=name)
        self.node.start()
        self.told("E2D-H09")
        self.e2d(*NEW_CLUSTER)
        self.node.wait_status("it serves", lambda status: status["ready"])

    def test_versions(self) -> None:
        """A deleted permit is no deleted backup, and a permit outweighs none."""
        self.server.keep_versions(self.bucket)
        self.init(f"s3://{self.bucket}/")
        client = self.server.client()
        client.delete_object(Bucket=self.bucket, Key=PERMIT)
        self.e2d(*NEW_CLUSTER)
        snapshot = old_backup(FOLDER, 0, 1).snapshot
        client.put_object(Bucket=self.bucket, Key=snapshot)
        client.delete_object(Bucket=self.bucket, Key=snapshot)
        self.assertIn("old versions", self.e2d(*NEW_CLUSTER, code=1))
        self.node.start()
        self.told("E2D-H29")
