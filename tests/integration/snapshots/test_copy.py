"""Copies of a real cluster's backups, by the daemon, an agent and the command."""

import json
import os
import shutil
import signal
import subprocess
import time
from functools import partial
from itertools import repeat

from tests.harness.clients.load import Gateway
from tests.harness.etcd.lines import on_newest_line
from tests.harness.nodes.agents import AgentTestCase
from tests.harness.nodes.daemon import DaemonTestCase
from tests.harness.stores.azurite import shared_azurite
from tests.harness.stores.s3_proxy import FaultyProxy, forward, hang
from tests.harness.stores.s3_server import CREDENTIALS, s3_missing, shared_s3
from tests.harness.watching import PATIENCE, until
from tests.options import long


def is_copied(status):
    """Whether the copy has a lag, and no problem."""
    copy = status["snapshots"]["copy"]
    return copy["lag_seconds"] is not None and not copy["problem"]


def warns(status):
    """Whether the status warns of the copy."""
    return "E2D-W62" in str(status["warnings"])


class Case(DaemonTestCase):
    """A node whose store is a directory."""

    def node(self, etcd):
        """A node that was not started yet."""
        node = self.daemon(etcd)
        (node.root / "store").mkdir()
        node.configure(api={**node.keys["api"], "socket": f"{node.root}/e2d.sock"})
        return node

    def configure(self, node, **keys):
        """Set the keys below ``snapshot``."""
        node.configure(snapshot={"file": f"file://{node.root}/store/", **keys})

    def copy(self, node, *options):
        """Run the command, and return its JSON."""
        done = node.e2d("snapshot", "copy", "--json", *options)
        self.assertEqual(done.code, 0, done.err)
        return json.loads(done.out)


@on_newest_line
class DirectoryTests(Case):
    """The copy is a directory, too."""

    def test_daemon_and_command(self, etcd) -> None:
        """The daemon copies, also at its stop, and the command needs no keys."""
        node = self.node(etcd)
        secret = node.root / "secret"
        secret.write_text("ab" * 32)
        copy = {"file": f"file://{node.root}/copy/", "interval": "1s"}
        self.configure(node, copy=copy, encryption=True, keyFiles=str(secret))
        (node.root / "copy").mkdir()
        node.serve()
        node.wait_status("it is copied", is_copied)
        self.assertIn("\ne2d_backup_copy_lag_seconds ", node.get("/metrics")[1])
        self.assertRegex(node.e2d("status", "--full").out, r"copy/\s+is\s.*\sbehind")
        revision = Gateway(node.client).put("colour", "blue")
        self.assertEqual(node.stop(), 0)
        secret.unlink()
        self.assertEqual(self.copy(node)["objects"], 0)
        (node.root / "usb").mkdir()
        copied = self.copy(node, "--to", f"file://{node.root}/usb/")
        self.assertGreaterEqual(copied["revision"], revision)
        self.assertEqual(copied["warnings"], [])
        self.assertRegex(node.log(), "(?s)has this member's writes.*The copy has")
        self.assertNotIn("Traceback", node.log())


@long
@on_newest_line
class CommandTests(Case):
    """The cluster does not know of the copy, as with the timer."""

    def stopped(self, etcd):
        """A node that has backed up a key."""
        node = self.node(etcd)
        self.configure(node)
        node.serve()
        Gateway(node.client).put("colour", "blue")
        self.assertEqual(node.e2d("wait", "--for", "backed-up").code, 0)
        node.stop()
        (node.root / "copy").mkdir()
        return node

    def edit_heartbeat(self, node, **fields):
        """Change the one in the store."""
        (path,) = node.root.glob("store/*/*/head.json")
        path.write_text(json.dumps(json.loads(path.read_text()) | fields))

    def test_source_stands_still(self, etcd) -> None:
        """The timer's run fails, and one by hand does not."""
        node = self.stopped(etcd)
        url = f"file://{node.root}/copy/"
        self.configure(node, copy={"file": url})
        self.edit_heartbeat(node, written_at="2020-01-01T00:00:00+00:00")
        self.copy(node)
        self.assertEqual(node.e2d("snapshot", "copy").code, 1)
        done = node.e2d("snapshot", "copy", "--to", url)
        self.assertEqual(done.code, 0)
        self.assertNotIn("can be restored", done.out)
        done = node.e2d("snapshot", "copy", f"--from=file://{node.root}/store/")
        self.assertIn("reads all", done.err)

    def test_store_stays_incomplete(self, etcd) -> None:
        """The way back fails if the nodes would go on waiting."""
        node = self.stopped(etcd)
        url = f"file://{node.root}/copy/"
        self.copy(node, "--to", url)
        self.edit_heartbeat(node, revision=999, logged=999)
        back = f"--from={url}", f"--to=file://{node.root}/store/"
        done = node.e2d("snapshot", "copy", *back)
        self.assertEqual(done.code, 1)
        self.assertIn(f"e2d snapshot restore -c {node.config}", done.err)

    def test_empty_cluster_began(self, etcd) -> None:
        """The steps of E2D-W62 bring the old cluster back."""
        node = self.stopped(etcd)
        url = f"file://{node.root}/copy/"
        self.copy(node, "--to", url)
        node.keeps_breadcrumb = False
        shutil.rmtree(node.root / "store")
        shutil.rmtree(node.data)
        for name in ("store", "new"):
            (node.root / name).mkdir()
        node.serve()
        self.assertEqual(node.e2d("wait", "--for", "backed-up").code, 0)
        self.assertIn("E2D-W62", node.e2d("snapshot", "copy", "--to", url).err)
        node.stop()
        self.configure(node, file=f"file://{node.root}/new/")
        self.copy(node, f"--from={url}", f"--to=file://{node.root}/new/")
        node.data.rename(node.root / "empty")
        node.serve()
        self.assertEqual(Gateway(node.client).get("colour"), "blue")

    def test_hints(self, etcd) -> None:
        """Mistakes with a versioned bucket are named."""
        if why := s3_missing():
            self.skipTest(why)
        server = shared_s3()
        bucket = server.bucket()
        server.keep_versions(bucket)
        url = f"s3://{bucket}/etcd/"
        node = self.stopped(etcd)
        node.variables = CREDENTIALS
        self.configure(node, file=url, s3=server.keys())
        copy = partial(node.e2d, "snapshot", "copy", "--to")
        source = f"--from=file://{node.root}/store/"
        self.assertEqual(copy(url, source).err, "")
        wrong = copy("s3://no-such-bucket/etcd").err
        self.assertIn("etcd.e2d/", wrong)
        self.assertIn("correct the name in the URL", wrong)
        server.delete_all(bucket)
        self.assertIn("--store-as-of", copy(url, source).err)
        for found in server.client().list_objects_v2(Bucket=bucket)["Contents"]:
            server.client().put_object(Bucket=bucket, Key=found["Key"], Body=b"pay")
        self.assertIn("without ..now", copy(url, "--store-as-of=1d ago..now").err)

    def test_azure(self, etcd) -> None:
        """The daemon streams a snapshot to Azurite and prunes there; it comes back."""
        server = shared_azurite()
        node = self.stopped(etcd)
        node.variables = server.variables()
        url = f"az://{server.container()}/etcd/"
        self.copy(node, "--to", url)
        retention = {"last": 1, "hourly": 0, "daily": 0}
        copy = {"file": url, "interval": "1s", "retention": retention}
        self.configure(node, compression=False, limitRate=50_000_000, copy=copy)
        node.serve()
        for number in range(12):
            Gateway(node.client).put(f"large/{number}", os.urandom(500_000).hex())
            if number % 4 == 3:
                self.assertEqual(node.e2d("snapshot", "save").code, 0)
        saved_at = time.perf_counter()

        def has_all(status):
            lag = status["snapshots"]["copy"]["lag_seconds"]
            return is_copied(status) and lag + 1 < time.perf_counter() - saved_at

        node.wait_status("the last snapshot is copied", has_all)
        node.stop()
        copied = self.copy(node)["revision"]
        self.configure(node, file=f"file://{node.root}/copy/")
        self.copy(node, f"--from={url}", f"--to=file://{node.root}/copy/")
        self.assertIn(f"revision {copied}", node.e2d("snapshot", "verify").out)
        kept = len(list(node.root.glob("copy/*/*/*.snap")))
        self.assertLess(kept, len(list(node.root.glob("store/*/*/*.snap"))))


@long
@on_newest_line
class BucketTests(Case):
    """The copy is a bucket, for which only a profile has the credentials."""

    skip = s3_missing()

    def test_no_ranges(self, etcd) -> None:
        """The daemon does not hold ranges of a large snapshot beside its upload."""
        server = shared_s3()
        proxy = FaultyProxy.to(server.endpoint)
        self.addCleanup(proxy.stop)
        ranges = []

        def note(asked):
            ranges.append(asked.headers["Range"])
            forward(asked)

        proxy.faults = {"read": repeat(note)}
        node = self.node(etcd)
        node.variables = CREDENTIALS
        self.configure(
            node,
            file=f"s3://{server.bucket()}/",
            s3=server.keys() | {"endpoint": proxy.endpoint},
            copy={"file": f"file://{node.root}/store/"},
            drill={"enabled": False},
            continuous={"enabled": False},
        )
        node.serve()
        for number in range(20):
            Gateway(node.client).put(f"large/{number}", os.urandom(500_000).hex())
        self.assertEqual(node.e2d("snapshot", "save").code, 0)

        def has_large():
            node.send(signal.SIGHUP)
            copied = node.root.glob("store/*/*/*.snap")
            return any(path.stat().st_size > 10**7 for path in copied)

        until("it is copied", has_large, PATIENCE, 1.0)
        self.assertEqual(set(ranges), {None})

    def test_bad_days(self, etcd) -> None:
        """No credentials, a hang and Ctrl-C do no harm, and the backups come back."""
        server = shared_s3()
        proxy = FaultyProxy.to(server.endpoint)
        self.addCleanup(proxy.stop)
        bucket = server.bucket()
        node = self.node(etcd)
        self.configure(node)
        node.serve()  # no cluster is created while the copy cannot be asked
        node.stop()
        profiles = node.root / "credentials"
        node.variables = {
            **CREDENTIALS,
            "AWS_SECRET_ACCESS_KEY": "of the source",
            "AWS_SHARED_CREDENTIALS_FILE": str(profiles),
        }
        s3 = {**server.keys(), "endpoint": proxy.endpoint, "profile": "copy"}
        self.configure(
            node, compression=False, copy={"file": f"s3://{bucket}/", "s3": s3}
        )
        node.serve()
        node.wait_status("the profile is missed", warns)
        self.assertIn("as that user", node.e2d("snapshot", "copy").err)
        keys = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
        profiles.write_text(
            "[copy]\n" + "".join(f"{k} = {CREDENTIALS[k]}\n" for k in keys)
        )
        node.send(signal.SIGHUP)
        node.wait_status("it is copied", is_copied)

        for number in range(20):
            Gateway(node.client).put(f"large/{number}", os.urandom(500_000).hex())
        self.assertEqual(node.e2d("snapshot", "save").code, 0)
        proxy.faults = {"list": repeat(hang)}
        proxy.seen.clear()
        node.send(signal.SIGHUP)
        until("the copy hangs", lambda: "list" in proxy.seen)
        revision = Gateway(node.client).put("colour", "blue")
        self.assertEqual(node.e2d("wait", "--for", "backed-up").code, 0)
        self.assertEqual(node.stop(), 0)
        self.assertNotIn("Traceback", node.log())
        self.assertIn("The copy may lack", node.log())

        self.interrupt(node, proxy)
        uploads = server.client().list_multipart_uploads(Bucket=bucket)
        self.assertEqual(uploads.get("Uploads", []), [])
        copied = self.copy(node)["revision"]
        self.assertGreaterEqual(copied, revision)
        self.come_back(node, bucket, copied)

    def come_back(self, node, bucket, copied):
        """Lose the store and the disk, and restore from the copy."""
        (node.root / "store").rename(node.root / "lost")
        (node.root / "store").mkdir()
        self.copy(node, f"--from=s3://{bucket}/", f"--to=file://{node.root}/store/")
        self.assertIn(f"whole, revision {copied}", node.e2d("snapshot", "verify").out)

        shutil.rmtree(node.data)
        node.keeps_breadcrumb = False
        done = node.e2d("snapshot", "restore", "--yes", "--now")
        self.assertEqual(done.code, 0, done.err)
        node.serve()
        node.wait_status("the next generation is copied", is_copied)
        self.assertEqual(self.copy(node)["generation"], 2)

    def interrupt(self, node, proxy):
        """Press Ctrl-C during an upload."""
        proxy.faults = {"complete": repeat(hang)}
        command = [*node.program, "snapshot", "copy", "-c", str(node.config)]
        with subprocess.Popen(
            command, env=node.environment(), stderr=subprocess.PIPE
        ) as process:
            until("an upload hangs", lambda: "complete" in proxy.seen)
            process.send_signal(signal.SIGINT)
            said = process.communicate(timeout=PATIENCE)[1]
        self.assertNotIn(b"Traceback", said)
        self.assertIn(b"again", said)
        proxy.faults = {}


@long
class AgentTests(AgentTestCase):
    """Two agents beside one etcd."""

    def test_lag_on_both(self) -> None:
        """The one that stands by knows the lag as well."""
        (member,) = self.plain()
        place = self.store.with_name("copy")
        place.mkdir()
        copy = {"file": f"file://{place}/", "interval": "1s"}
        for agent in self.guarded(member, member, snapshot={"copy": copy}):
            agent.wait_status("it is copied", is_copied)

    def test_stop(self) -> None:
        """The copy gets the last write."""
        (member,) = self.plain()
        place = self.store.with_name("copy")
        place.mkdir()
        copy = {"file": f"file://{place}/", "interval": "1h"}
        (agent,) = self.guarded(member, snapshot={"copy": copy})
        self.put("last", "x")
        self.assertEqual(agent.stop(), 0)
        shutil.rmtree(self.store)
        shutil.copytree(place, self.store)
        self.assertEqual(self.fetched(agent)["last"], "x")
