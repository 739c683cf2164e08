"""One client fills the database by rewriting a key."""

import json

from tests.harness.etcd.lines import newest
from tests.harness.nodes.agents import SECONDS, AgentTestCase
from tests.harness.watching import until

QUOTA_BYTES = 256 * 1024 * 1024


class RewriteTests(AgentTestCase):
    """A node, and an agent whose etcd has TLS and users."""

    def put_large(self, daemon, key) -> None:
        """Write 400 kB, which is too much for an argument."""
        words = [daemon.etcd.binary("etcdctl"), *self.options[daemon], "put", key]
        done = daemon.run("sh", "-c", 'yes | head -c 400000 | "$@"', "sh", *words)
        self.assertEqual(done.code, 0, done)

    def setUp(self) -> None:
        """Both have 3.6 MB below ``/catalog/``."""
        node = self.daemon(newest())
        node.configure(etcd={**node.keys["etcd"], "quotaBackendBytes": QUOTA_BYTES})
        node.serve()
        (member,) = self.plain(secure=True, quota_backend_bytes=str(QUOTA_BYTES))
        self.ctl("user", "add", "root:secret")
        self.ctl("user", "grant-role", "root", "root")
        self.ctl("auth", "enable")
        login = {"user": "root", "password": "secret"}
        (agent,) = self.guarded(member, etcd={"auth": login})
        self.backup_agent = agent
        tls = self.etcds.security
        self.options = {
            node: [f"--endpoints={node.endpoint}"],
            agent: [
                f"--endpoints=https://{member.client}",
                f"--cacert={tls.authority.ca}",
                f"--cert={tls.root.cert}",
                f"--key={tls.root.key}",
            ],
        }
        for daemon in self.options:
            for number in range(9):
                self.put_large(daemon, f"/catalog/{number}")

    def rewrite(self) -> None:
        """Write the report to both."""
        for daemon in self.options:
            self.put_large(daemon, "/scanner/report")

    def test_rewrites(self) -> None:
        """``e2d keys top`` and the warning name the prefix, but the HTTP port not."""
        for _ in range(100):
            self.rewrite()
        for daemon in self.options:
            done = daemon.e2d("keys", "top")
            self.assertEqual(done.code, 0)
            self.assertNotRegex(done.err, "note|warning")
            self.assertRegex(done.out, r"PREFIX\n.* 40 MB +100  /scanner/\n.*/catalog/")
            self.assertRegex(done.out, r"KEYS\n +40 MB +100  /scanner/report\n")
            found = json.loads(daemon.e2d("keys", "top", "--json").out)
            self.assertFalse(found["history"]["sampled"])
            self.assertApproximates(found["file"]["current_bytes"], 4e6, 1e5)
            self.assertApproximates(found["file"]["history_bytes"], 40e6, 4e6)

        def is_named(daemon):
            self.rewrite()
            return "E2D-W47" in str(daemon.status()) and (
                "/scanner/" in daemon.e2d("status", "--full").out
            )

        for daemon in self.options:
            until("it is named", lambda d=daemon: is_named(d), SECONDS, 0.5)
            for text in (daemon.get("/status")[1], daemon.get("/metrics")[1]):
                self.assertNotIn("/scanner/", text)
            self.assertNotIn("/scanner/", daemon.log())

        for _ in range(80):
            self.rewrite()
        for daemon in self.options:
            out = daemon.e2d("keys", "top").out
            self.assertRegex(out, r"(?s)PREFIX\n[^\n]*/scanner/\n.*only a sample")

        self.check_limited_user(self.backup_agent)

    def check_limited_user(self, agent) -> None:
        """A user who may read only one prefix still gets its sizes."""
        self.ctl("user", "add", "shop:secret")
        self.ctl("role", "add", "shop")
        self.ctl("role", "grant-permission", "shop", "--prefix", "read", "/catalog/")
        self.ctl("user", "grant-role", "shop", "shop")
        agent.configure(etcd={"auth": {"user": "shop", "password": "secret"}})
        done = agent.e2d("keys", "top", "--prefix", "/catalog/")
        self.assertEqual(done.code, 0, done)
        self.assertRegex(done.out, r"3.6 MB +9 .*\(total\)")
        self.assertIn("not counted", done.err)
