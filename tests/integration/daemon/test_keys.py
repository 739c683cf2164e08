"""``e2d keys top`` on a real etcd."""

from __future__ import annotations

import json
import shlex
from datetime import UTC, datetime

from simulation.certificates import TestAuthority
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_newest_line
from tests.harness.nodes.daemon import Daemon, DaemonTestCase

ODD = "/registry/\x1b[2J \u202e/"


@on_newest_line
class FullTests(DaemonTestCase):
    """Current keys fill a database that has TLS and users."""

    def full(self, etcd: EtcdLine) -> Daemon:
        """A node whose etcd has raised the alarm."""
        node = self.daemon(etcd)
        authority = TestAuthority.make(node.root, datetime.now(UTC))  # noqa: TID251 - etcd looks at the real date
        node.configure(caCert=str(authority.ca), caKey=str(authority.write_key()))
        login = {"user": "root", "password": "secret"}
        node.configure(etcd={**node.keys["etcd"], "auth": login})
        node.serve()
        root = authority.issue("root")
        tls = (f"--cacert={authority.ca}", f"--cert={root.cert}", f"--key={root.key}")
        for words in ("user add root:secret", "user grant-role root root"):
            self.assertEqual(node.etcdctl(*tls, *words.split()).code, 0)
        self.assertEqual(node.etcdctl(*tls, "auth", "enable").code, 0)
        self.assertEqual(node.etcdctl(*tls, "put", f"{ODD}key", "value").code, 0)
        for number in range(6):
            key = f"/registry/{('events', 'events', 'pods')[number % 3]}/{number}"
            self.assertEqual(node.etcdctl(*tls, "put", key, "x" * 120_000).code, 0)
        # Well below the size of the keys, so that no repair can succeed.
        node.stop()
        node.configure(etcd={**node.keys["etcd"], "quotaBackendBytes": "512KiB"})
        node.serve()
        self.assertIn("space exceeded", node.etcdctl(*tls, "put", "a", "b").err)
        node.wait_status("the alarm", lambda status: status["writable"] is False)
        return node

    def test_largest_prefixes(self, etcd: EtcdLine) -> None:
        """They are named, but not to everybody, and can be given as ``--prefix``."""
        node = self.full(etcd)
        done = node.e2d("keys", "top")
        inside = f"e2d keys top --prefix /registry/events/ -c {node.config}"
        self.assertEqual((done.code, done.err.splitlines()[1:]), (0, [f"  {inside}"]))
        self.assertRegex(
            done.out, r"PREFIX\n.* /registry/events/\n.* /registry/pods/\n"
        )
        (odd,) = (line for line in done.out.splitlines() if "[2J" in line)
        self.assertTrue(odd.isascii() and odd.isprintable())
        done = node.e2d("keys", "top", "--json", "--prefix", shlex.split(odd)[-1])
        total = json.loads(done.out)["total"]
        self.assertEqual(
            (total["keys"], total["size_bytes"]), (1, len(ODD.encode()) + 8)
        )

        node.wait_status("the keys are counted", lambda s: "names the" in str(s))
        self.assertIn("/registry/events/", node.e2d("status", "--full").out)
        for text in (node.get("/status")[1], node.get("/metrics")[1], node.log()):
            self.assertNotIn("/registry/", text)

        node.stop()
        done = node.e2d("keys", "top")
        self.assertEqual(done.code, 1)
        self.assertIn("e2d status", done.err)
