"""Real resources run out."""

from __future__ import annotations

import contextlib
import os
import socket
from itertools import count
from pathlib import Path

from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_newest_line
from tests.harness.nodes.daemon import Daemon, DaemonTestCase
from tests.harness.packaging.bundle import unavailable
from tests.harness.watching import until
from tests.options import long, scaled


def await_warning(node: Daemon, words: str) -> dict:
    """Wait for a warning, and return the rows of the table by name."""
    status = node.wait_status(
        words, lambda it: words in str(it["warnings"]), scaled(60)
    )
    return {row["name"]: row for row in status["limits"]}


@on_newest_line
class LimitTests(DaemonTestCase):
    """One node, with limits of its own."""

    def test_inodes(self, etcd: EtcdLine) -> None:
        """The status warns of inodes in time, and names them when etcd cannot start."""
        node = self.daemon(etcd)
        if node.run("unshare", "--mount", "true").code:
            raise unavailable("this user cannot make a mount namespace")
        disk = node.root / "disk"
        disk.mkdir()
        node.configure(dataDir=f"{disk}/data")
        node.data = disk / "data"
        script = (
            f"mount -t tmpfs -o size=2g,nr_inodes=500 none {disk};"
            f' touch $(seq -f {disk}/old%g 400); exec "$@"'
        )
        node.start(wrapper=("unshare", "--mount", "sh", "-ec", script, "sh"))
        node.wait_ready()
        rows = await_warning(node, "E2D-W75: running out of inodes")
        self.assertEqual(rows["disk_inodes"]["limit"], 500)
        self.assertLessEqual(
            {"disk_bytes", "memory_bytes", "e2d_descriptors"}, set(rows)
        )
        self.assertIn('ratio{resource="disk_inodes"} 0.8', node.get("/metrics")[1])
        node.program = (
            "nsenter",
            f"--target={node.running.pid}",
            "--mount",
            *node.program,
        )
        self.assertRegex(node.e2d("status").out, "(?s)^serving: healthy.*E2D-W75")

        inside = Path(f"/proc/{node.running.pid}/root{disk}")
        for spare in inside.glob("data/member/wal/*.tmp"):  # etcd would reuse it
            spare.rename(inside / spare.name)
        with contextlib.suppress(OSError):
            for number in count():
                (inside / str(number)).touch()
        node.kill_etcd()
        status = node.wait_status("the cause", lambda it: "no inodes left" in str(it))
        self.assertNotIn("disk is full", str(status))

    def test_pipelined_requests(self, etcd: EtcdLine) -> None:
        """e2d restarts etcd amid a pipeline, whose answers are all current."""
        node = self.serving(etcd)
        starts = "\ne2d_etcd_child_starts_total"
        request = b"GET /metrics HTTP/1.1\r\n\r\n"
        with socket.create_connection(("127.0.0.1", node.api), scaled(60)) as greedy:
            greedy.sendall(request * 1999 + request.replace(b"1.1", b"1.0"))
            self.assertEqual(node.get("/readyz")[0], 200)
            node.kill_etcd()
            until("a restart", lambda: f"{starts} 2.0" in node.get("/metrics")[1])
            with greedy.makefile("rb") as stream:
                answers = stream.read().decode().split(" 200 OK\r\n")[1:]
        self.assertEqual(len(answers), 2000)
        self.assertIn(f"{starts} 1.0", answers[0])
        self.assertIn(f"{starts} 2.0", answers[-1])

    @long
    def test_pipes_in_data_directory(self, etcd: EtcdLine) -> None:
        """A pipe in place of etcd's database or log is named, and e2d can stop."""
        node = self.serving(etcd)
        node.stop()
        for name in ("e2d/etcd.log", "member/snap/db"):
            path = node.data / name
            path.unlink()
            os.mkfifo(path)
            node.start()
            until("it is named", lambda name=name: name in node.log())
            self.assertEqual(node.stop(), 0)
            path.unlink()

    @long
    def test_leaked_connections(self, etcd: EtcdLine) -> None:
        """The status warns while etcd still accepts clients."""
        node = self.daemon(etcd)
        node.start(wrapper=("prlimit", "--nofile=600"))
        node.wait_ready()
        with contextlib.ExitStack() as leaked:
            for _ in range(370):
                leaked.enter_context(
                    socket.create_connection(("127.0.0.1", node.client))
                )
            rows = await_warning(node, "running out of etcd's file descriptors")
            self.assertEqual(node.etcdctl("put", "a", "1").code, 0)
        self.assertEqual(rows["etcd_descriptors"]["limit"], 450)
        self.assertIn("quota_bytes", rows)
        node.wait_status(
            "its end", lambda it: "descriptors" not in str(it["warnings"]), scaled(60)
        )
