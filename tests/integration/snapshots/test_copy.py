"""Copies of a real cluster's backups, by the daemon, an agent and the command."""

import json
import os
import shutil
import signal
import subprocess
from itertools import repeat

from tests.harness.agents import AgentTestCase
from tests.harness.daemon import DaemonTestCase
from tests.harness.lines import on_newest_line
from tests.harness.load import Gateway
from tests.harness.s3_proxy import FaultyProxy, hang
from tests.harness.s3_server import CREDENTIALS, s3_missing, shared_s3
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
        """The daemon copies, and the command adds the rest without keys."""
        node = self.node(etcd)
        secret = node.root / "secret"
        secret.write_text("ab" * 32)
        copy = {"file": f"file://{node.root}/copy/", "interval": "1s"}
        self.configure(node, copy=copy, encryption=True, keyFiles=str(secret))
        (node.root / "copy").mkdir()
        node.serve()
        node.wait_status("it is copied", is_copied)
        self.assertIn("\ne2d_backup_copy_lag_seconds ", node.get("/metrics")[1])
        self.assertRegex(node.e2d("status").out, r"copy/\s+is\s.*\sbehind")
        revision = Gateway(node.client).put("colour", "blue")
        self.assertEqual(node.stop(), 0)
        secret.unlink()
        self.assertGreaterEqual(self.copy(node)["revision"], revision)
        self.assertNotIn("Traceback", node.log())


@long
@on_newest_line
class BucketTests(Case):
    """The copy is a bucket, for which only a profile has the credentials."""

    skip = s3_missing()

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
            self.assertNotIn(b"Traceback", process.communicate(timeout=PATIENCE)[1])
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
