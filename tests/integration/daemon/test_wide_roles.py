"""A client whose role covers ``/`` can write e2d's keys."""

from __future__ import annotations

import json

from e2d.advice import Advice, Command
from e2d.cluster.etcd_keys import DrillReason, DrillRecord, encode_drill
from e2d.cluster.restarts.record import RestartRecord, encode_restart
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_each_line, on_newest_line
from tests.harness.nodes.daemon import Daemon, DaemonTestCase
from tests.options import long

ROOT = "--user=root:secret"
USERS = (
    "user add root:secret",
    "user grant-role root root",
    "role add app",
    "role grant-permission app readwrite / --prefix",
    "role add reader",
    "role grant-permission reader read / --prefix",
    "user add app:secret",
    "user grant-role app app",
    "auth enable",
)


class WideRoleCase(DaemonTestCase):
    """One node with backups, and a role ``app`` for ``/``."""

    def ctl(self, node: Daemon, *words: str) -> None:
        """Run etcdctl, which must succeed."""
        done = node.etcdctl(*words)
        self.assertEqual(done.code, 0, done)

    def warned(self, etcd: EtcdLine) -> Daemon:
        """Return a node whose status names the role, and no other."""
        node = self.daemon(etcd)
        (node.root / "store").mkdir()
        auth = {"user": "root", "password": "secret"}
        node.configure(
            etcd={**node.keys["etcd"], "auth": auth},
            snapshot={"file": f"file://{node.root}/store/"},
        )
        node.serve()
        for line in USERS:
            self.ctl(node, *line.split())
        self.await_warning(node, "role 'app' may")
        return node

    def await_warning(self, node: Daemon, words: str) -> None:
        """Restart e2d, which then checks at once, and wait for a warning."""
        node.stop()
        node.serve()
        node.wait_status("it warns", lambda s: words in " ".join(s["warnings"]))


@on_newest_line
class WideRoleTests(WideRoleCase):
    """With the newest etcd."""

    def test_story(self, etcd: EtcdLine) -> None:
        """The role is named and harms no check. Its text is no advice."""
        node = self.warned(etcd)
        self.assertEqual(node.e2d("wait", "--for", "joined").code, 0)
        self.assertEqual(node.e2d("wait", "--for", "backed-up").code, 0)

        advice = Advice("run ", Command("e2d member remove victim"))
        drill = json.loads(
            encode_drill(DrillRecord(generation=1, store_problem=DrillReason(advice)))
        )
        drill |= {"ended_at": "2030-01-01T00:00:00+00:00", "skipped": advice}
        restart = encode_restart(RestartRecord(order=1, by=advice, ended=advice))
        for key, value in (("restart", restart.decode()), ("drill", json.dumps(drill))):
            self.ctl(node, "--user=app:secret", "put", f"/.e2d/{key}", value)
        node.wait_status("it quotes", lambda s: "drill says" in str(s["warnings"]))
        shown = node.e2d("status", "--full").out
        self.assertRegex(shown, r"/\.e2d/restart\s+says")
        pages = [node.get(path)[1] for path in ("/", "/events", "/metrics")]
        warnings = str(node.status()["warnings"])
        self.assertNotIn("victim", " ".join([shown, warnings, *pages, node.log()]))


@on_each_line
class NarrowingTests(WideRoleCase):
    """With each etcd."""

    @long
    def test_narrowed(self, etcd: EtcdLine) -> None:
        """The runbook's commands keep the client from e2d's keys."""
        node = self.warned(etcd)
        for line in (
            "role get app",
            "role grant-permission app readwrite /app/ --prefix",
            "role revoke-permission app / --prefix",
        ):
            self.ctl(node, ROOT, *line.split())
        self.ctl(node, "--user=app:secret", "put", "/app/a", "1")
        self.assertNotEqual(
            node.etcdctl("--user=app:secret", "put", "/.e2d/a", "1").code, 0
        )
        # A second wide role shows when the roles have been read again.
        self.ctl(node, ROOT, "role", "add", "all")
        self.ctl(node, ROOT, "role", "grant-permission", "all", "write", "", "--prefix")
        self.await_warning(node, "role 'all' may")
        self.ctl(node, ROOT, "role", "revoke-permission", "all", "", "--prefix")
