"""``certs.clientAuth: password`` on real nodes, beside a client with only the CA."""

import json
import ssl
import threading
from contextlib import closing, contextmanager
from http.client import HTTPException, HTTPSConnection
from signal import SIGHUP
from typing import Annotated

from attrs import define

from e2d import e2db
from e2d.etcd.process.command_line import quarantine_host
from tests.harness.etcd.lines import on_each_line
from tests.harness.nodes.clusters import FORMING
from tests.harness.snapshots.restores import (
    age_heartbeats,
    await_code,
    command,
    lose,
    save,
    start,
)
from tests.harness.watching import until
from tests.options import long
from tests.system.security.declared_auth import AS_ROOT, DeclaredAuthCase

ANYBODY = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
ANYBODY.check_hostname = False
ANYBODY.verify_mode = ssl.CERT_NONE

NO_LOGIN = "user name is empty"


def read_as_anybody(node, host="127.0.0.1") -> str | None:
    """Why a read with neither a password nor a certificate fails; None if it works."""
    body = json.dumps({"key": "YQ==", "serializable": True})
    try:
        with closing(
            HTTPSConnection(host, node.client, timeout=2, context=ANYBODY)
        ) as etcd:
            etcd.request("POST", "/v3/kv/range", body)
            answer = etcd.getresponse()
            return None if answer.status == 200 else answer.read().decode()
    except (OSError, HTTPException) as error:
        return repr(error)


@contextmanager
def nobody_gets_in(*nodes):
    """Keep reading as anybody, also where a quarantined etcd hides."""
    entered = []
    over = threading.Event()

    def read(node):
        hosts = ("127.0.0.1", quarantine_host(str(node.data)))
        while not over.wait(0.02):
            entered.extend(h for h in hosts if read_as_anybody(node, h) is None)

    threads = [threading.Thread(target=read, args=(node,)) for node in nodes]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        over.set()
        for thread in threads:
            thread.join()
    assert not entered, f"a read without a password worked at {entered[0]}"


def await_passwords(*nodes) -> None:
    """Wait until each node's etcd asks only for a login."""
    for node in nodes:
        until(
            f"{node.name} asks for no certificate",
            lambda node=node: (
                NO_LOGIN in (read_as_anybody(node) or "") and node.ready()
            ),
            FORMING,
        )


@define
class Item:
    """A row."""

    id: Annotated[int, e2db.PrimaryKey()]


class PasswordCase(DeclaredAuthCase):
    """Makes nodes with TLS."""

    def nodes(self, count, line=None):
        """A cluster, and its nodes, which were not started and have no users."""
        self.files = self.tls()
        self.ca = self.files.directory / "ca.crt"
        if count > 1:
            cluster = self.backed_up(line, self.files)
            return cluster, cluster.prepare(count)
        cluster = self.backed_up(
            line, self.files, requiredClusterSize=1, discovery=None
        )
        return cluster, [cluster.add("n1")]

    def ask_for(self, what, *nodes) -> None:
        """Set the key, and let the test's etcdctl show that."""
        self.declare(*nodes)
        for node in nodes:
            node.configure(certs={**node.keys["certs"], "clientAuth": what})
            files = (
                (f"--cacert={self.ca}",) if what == "password" else self.files.options()
            )
            node.options = (*files, AS_ROOT)


class SingleTests(PasswordCase):
    """A cluster of one."""

    def test_new(self) -> None:
        """The CA's file and a password are enough, also for e2db."""
        cluster, (node,) = self.nodes(1)
        self.ask_for("password", node)
        with nobody_gets_in(node):
            node.start()
            await_passwords(node)
        login = {"ca_cert": self.ca, "user": "root", "password": "secret"}
        with e2db.connect(node.endpoint, **login) as db:
            db.table(Item).insert(Item(7))
            self.assertEqual(db.table(Item).get(7), Item(7))
        self.assertTrue(node.etcdctl("--user=root:wrong", "get", "a").code)
        etcdctl = (*node.program, "etcdctl", "-c", str(node.config))
        self.assertIn("anybody could", node.run(*etcdctl, "auth", "disable").err)
        save(cluster, node)
        command(node, "snapshot", "verify", "--drill")
        cluster.check_logs()

    @long
    def test_disabled(self) -> None:
        """If root disables authentication, etcd closes until it is on again."""
        _, (node,) = self.nodes(1)
        self.ask_for("password", node)
        node.start()
        await_passwords(node)
        command(node, "pause")
        node.ctl("auth", "disable")
        until("it is said", lambda: "authentication was disabled" in node.log())
        await_passwords(node)

    @long
    def test_adopted(self) -> None:
        """A new e2d knows how its etcd was started."""
        _, (node,) = self.nodes(1)
        self.ask_for("password", node)
        node.start()
        await_passwords(node)
        pid = node.etcd_pid()
        node.kill()
        node.start()
        await_code(node, None)
        self.assertEqual(node.etcds(), [pid])
        self.assertNotIn("differ", node.e2d("status").out)


@long
@on_each_line
class LineTests(PasswordCase):
    """With each version of etcd."""

    def test_backup_without_users(self, etcd) -> None:
        """A cluster gets the keys, and then restores a backup from before."""
        cluster, (node,) = self.nodes(1, etcd)
        node.serve()
        save(cluster, node)
        old = str(node.root / "old.db")
        node.ctl("snapshot", "save", old)
        self.ask_for("password", node)
        with nobody_gets_in(node):
            node.send(SIGHUP)
            await_passwords(node)
            command(node, "snapshot", "restore", old, "--yes")
            await_passwords(node)
            self.assert_restored(cluster, node)
        # Whether a client without a login can compact is what the status says.
        done = node.etcdctl("--user=", "compaction", "999999999999")
        is_warned = "CVE-2026-33413" in node.e2d("status", "-v").out
        self.assertEqual(is_warned, NO_LOGIN not in done.err, done.err)


@long
class ClusterTests(PasswordCase):
    """Three nodes."""

    def test_total_loss(self) -> None:
        """No founder, restorer or joiner lets anybody in."""
        cluster, nodes = self.nodes(3)
        self.ask_for("password", *nodes)
        with nobody_gets_in(*nodes):
            start(*nodes)
            await_passwords(*nodes)
            save(cluster, nodes[0])
            lose(*nodes)
            age_heartbeats(self.store)
            start(*nodes)
            await_passwords(*nodes)
            self.assert_restored(cluster, *nodes)
        for node in nodes:
            self.assertNotIn("certs.clientAuth says", node.log())

    def test_switch(self) -> None:
        """A reload is enough, in both directions."""
        cluster, nodes = self.nodes(3)
        self.declare(*nodes)
        start(*nodes)
        for node in nodes:
            until("it is open", node.ready, FORMING)
        with nobody_gets_in(*nodes):
            self.ask_for("password", *nodes)
            for node in nodes:
                node.send(SIGHUP)
            await_passwords(*nodes)
            nodes[0].ctl("put", "a", "b")
            self.ask_for("certificate", *nodes)
            for node in nodes:
                node.send(SIGHUP)
            for node in nodes:
                until(
                    "it demands a certificate",
                    lambda node=node: "CERTIFICATE" in read_as_anybody(node),
                    FORMING,
                )
                await_code(node, None)
        self.assertEqual(nodes[1].ctl("get", "a").split(), ["a", "b"])
        cluster.check_logs()
