"""``etcd.auth.enable`` on real nodes, beside a client that never logs in."""

from __future__ import annotations

import json
from contextlib import closing
from signal import SIGHUP

from tests.harness.clients.load import Gateway
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_each_line
from tests.harness.etcd.tokens import log_in
from tests.harness.nodes.clusters import FORMING
from tests.harness.snapshots.restores import (
    await_code,
    command,
    save,
)
from tests.harness.watching import until
from tests.options import long
from tests.system.security.declared_auth import DeclaredAuthCase, never_answered


class NewNodeTests(DeclaredAuthCase):
    """A cluster of one."""

    def test_new(self) -> None:
        """Every backup has the users, and commands and drills can log in."""
        cluster, node = self.single()
        with never_answered(node):
            node.serve()
        save(cluster, node)
        stored = [json.loads(path.read_text()) for path in self.store.rglob("*.json")]
        enabled = {each["auth"]["enabled"] for each in stored if "stored_bytes" in each}
        self.assertEqual(enabled, {True})
        command(node, "snapshot", "verify", "--drill")
        command(node, "keys", "top")
        cluster.check_logs()

    @long
    def test_no_password(self) -> None:
        """Etcd stays closed, also after a crash, until the file has a password."""
        _, node = self.single()
        self.password.unlink()
        with never_answered(node):
            node.start()
            await_code(node, "E2D-W11", "No such file")
            node.crash()
            self.password.write_text("\n")
            node.start()
            await_code(node, "E2D-W11", "is empty")
            self.assertFalse(node.ready())
            self.assertNotIn("restore", node.e2d("status").out.splitlines()[0])
            self.password.write_text("secret")
            until("it is open", node.ready, FORMING)
        node.ctl("put", "a", "b")

    @long
    def test_password_lost(self) -> None:
        """With authentication on, the status names a file that has gone."""
        _, node = self.single()
        node.serve()
        node.crash()
        self.password.unlink()
        node.start()
        await_code(node, "E2D-W11", f"cannot read {self.password}")
        self.assertFalse(node.ready())
        self.password.write_text("secret")
        await_code(node, None)

    @long
    def test_password_changed(self) -> None:
        """The file never resets root's password, and e2d needs the new one in it."""
        _, node = self.single()
        node.serve()
        node.ctl("auth", "disable")
        until("it is on again", lambda: node.etcdctl("--user=", "get", "a").code)
        with closing(Gateway(node.client)) as gateway:
            gateway.headers["Authorization"] = log_in(node.client)
            gateway.call("/v3/auth/user/changepw", name="root", password="another")
        await_code(node, "E2D-W11", "authentication failed")
        node.crash()
        node.start()
        await_code(node, "E2D-W11", "authentication failed")
        node.ctl("--user=root:another", "put", "a", "b")
        self.password.write_text("another")
        await_code(node, None)

    @long
    def test_reload(self) -> None:
        """A running etcd gets authentication without a restart."""
        _, node = self.alone()
        pid = node.etcd_pid()
        self.declare(node)
        node.send(SIGHUP)
        until("it is on", lambda: node.etcdctl("--user=", "get", "a").code)
        etcdctl = (*node.program, "etcdctl", "-c", str(node.config))
        self.assertEqual(node.run(*etcdctl, "user", "list").out, "root\n")
        self.assertIn("etcd.auth.user: in effect now", node.log())
        self.assertEqual(node.etcds(), [pid])


@long
@on_each_line
class LineTests(DeclaredAuthCase):
    """With each version of etcd."""

    def test_existing(self, etcd: EtcdLine) -> None:
        """A cluster gets the keys, and then restores a backup that has no users."""
        cluster, node = self.alone(line=etcd)
        old = str(node.root / "old.db")
        node.ctl("snapshot", "save", old)
        node.ctl("user", "add", "keeper:kept")
        node.ctl("user", "grant-role", "keeper", "root")
        node.crash()
        self.declare(node, user="keeper", password="kept")
        with never_answered(node):
            node.serve()
            self.assertEqual(node.ctl("user", "list").split(), ["keeper", "root"])
            done = command(node, "snapshot", "restore", old, "--yes")
            self.assertNotIn("OFF", done.out + done.err)
            self.assert_restored(cluster, node)
        self.assertEqual(node.ctl("role", "list").split(), [])

    def test_another_password(self, etcd: EtcdLine) -> None:
        """Authentication stays off until the file has the existing root's password."""
        _, node = self.alone(line=etcd)
        node.ctl("user", "add", "root:älter")
        self.declare(node)
        node.send(SIGHUP)
        await_code(node, "E2D-W11", f"not the one in {self.password}")
        node.ctl("--user=", "put", "a", "b")
        self.password.write_text("älter")
        until("it is on", lambda: node.etcdctl("--user=", "get", "a").code)
        await_code(node, None)
        node.ctl("--user=root:älter", "get", "a")

    def test_three(self, etcd: EtcdLine) -> None:
        """No founder, restorer or joiner answers."""
        self.three(etcd, None)


@long
class TlsTests(DeclaredAuthCase):
    """With client certificates."""

    def test_three(self) -> None:
        """A certificate alone is not enough at any time."""
        self.three(None, self.tls())
