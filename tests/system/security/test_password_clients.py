"""``certs.clientAuth: password`` on real nodes, beside a client with only the CA."""

import json
import shutil
import ssl
import threading
from contextlib import closing, contextmanager
from http.client import HTTPException, HTTPSConnection
from pathlib import Path
from signal import SIGHUP
from typing import Annotated

from attrs import define

from e2d import e2db
from e2d.etcd.process.command_line import quarantine_host
from e2d.etcd.process.versions import parse_version, password_refusal
from tests.harness.clients.load import Gateway
from tests.harness.etcd.lines import on_each_line
from tests.harness.faults.scene import first_lines
from tests.harness.nodes.clusters import FORMING
from tests.harness.nodes.daemon import Outcome
from tests.harness.snapshots.restores import (
    age_heartbeats,
    await_code,
    command,
    lose,
    save,
    start,
)
from tests.harness.watching import until
from tests.options import long, scaled
from tests.system.security.declared_auth import AS_ROOT, DeclaredAuthCase

ANYBODY = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
ANYBODY.check_hostname = False
ANYBODY.verify_mode = ssl.CERT_NONE

NO_LOGIN = "user name is empty"


READ = {"key": "YQ==", "serializable": True}
NESTED = {"success": [{"request_txn": {"success": [{"request_range": READ}]}}]}
CALLS = {
    "kv/put": {"key": "YQ=="},
    "kv/deleterange": {"key": "YQ=="},
    "kv/txn": NESTED,
    "kv/compaction": {"revision": 2},
    "watch": {"create_request": {"key": "YQ==", "start_revision": 1}},
    "lease/grant": {"TTL": 5},
    "lease/leases": {},
    "lease/timetolive": {"ID": 1, "keys": True},
    "lease/revoke": {"ID": 1},
    "cluster/member/list": {},
    "cluster/member/remove": {"ID": 1},
    "maintenance/alarm": {"action": "ACTIVATE", "alarm": "NOSPACE"},
    "maintenance/defragment": {},
    "maintenance/hash": {},
    "maintenance/snapshot": {},
    "auth/user/list": {},
    "auth/disable": {},
}


def as_anybody(node, call, body, host="127.0.0.1") -> tuple[int, str]:
    """The status and first line of a call with neither a password nor a certificate."""
    etcd = HTTPSConnection(host, node.client, timeout=scaled(2), context=ANYBODY)
    try:
        with closing(etcd):
            etcd.request("POST", f"/v3/{call}", json.dumps(body))
            answer = etcd.getresponse()
            return answer.status, answer.readline().decode()
    except (OSError, HTTPException) as error:
        return 0, repr(error)


def read_as_anybody(node, host="127.0.0.1") -> str | None:
    """Why such a read fails; None if it works."""
    status, text = as_anybody(node, "kv/range", READ, host)
    return None if status == 200 else text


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


def await_passwords(*nodes, ready=True) -> None:
    """Wait until each node's etcd asks only for a login."""
    for node in nodes:
        until(
            f"{node.name} asks for no certificate",
            lambda node=node: (
                NO_LOGIN in (read_as_anybody(node) or "")
                and (node.ready() or not ready)
            ),
            FORMING,
        )


def await_certificates(*nodes) -> None:
    """Wait until each node's etcd demands a certificate."""
    for node in nodes:
        until(
            f"{node.name} demands a certificate",
            lambda node=node: "CERTIFICATE" in (read_as_anybody(node) or ""),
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


class ApplicationTests(PasswordCase):
    """A host with the CA's file, and the password of a user without a role."""

    def test_commands(self) -> None:
        """It finds the members. An error says which credential is missing or wrong."""
        _, (node,) = self.nodes(1)
        self.ask_for("password", node)
        node.start()
        await_passwords(node)
        node.ctl("user", "add", "shop:sesame")
        home = Path(self.mktemp()).absolute()
        home.mkdir()
        ca = shutil.copy(self.ca, home)
        (password := home / "password").write_text("sesame\n")
        (listed := home / "nodes").write_text("127.0.0.1\n")
        client = {
            "apiVersion": "e2d.crit.sh/v1beta1",
            "kind": "Configuration",
            "dataDir": str(home / "data"),
            "clientAddr": f"127.0.0.1:{node.client}",
            "gossipAddr": "127.0.0.1:7980",
            "discovery": {"type": "file", "file": str(listed)},
            "caCert": ca,
            "etcd": {"auth": {"user": "shop", "passwordFile": str(password)}},
        }

        def run(name, **keys):
            (path := home / "client.yaml").write_text(json.dumps(client | keys))
            return node.run(*node.program, name, "-c", str(path), seconds=FORMING)

        url = f"https://127.0.0.1:{node.client}"
        found = Outcome(code=0, out=f"{url}\n", err="")
        self.assertEqual(run("endpoints"), found)
        self.assertEqual(run("endpoints", certs={"clientAuth": "password"}), found)
        self.assertIn("1 machine", run("discover").out)
        self.assertIn("etcd.auth", run("endpoints", etcd={}).err)
        password.write_text("wrong\n")
        self.assertIn("etcd.auth", run("endpoints").err)
        password.write_text("sesame\n")
        self.ask_for("certificate", node)
        node.send(SIGHUP)
        await_certificates(node)
        self.assertIn("client certificate", run("endpoints").err)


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
    def test_disabled_before_the_restart(self) -> None:
        """So it does if the configuration no longer has either key."""
        _, (node,) = self.nodes(1)
        self.ask_for("password", node)
        node.start()
        await_passwords(node)
        command(node, "pause")
        self.ask_for("certificate", node)
        self.declare(node, enable=False)
        node.send(SIGHUP)
        until("it is reloaded", lambda: "Reloaded" in node.log())
        node.ctl("auth", "disable")
        await_certificates(node)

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
        self.assertNotRegex(node.e2d("status", "--full").out, "differ|JSON clients")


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
            if password_refusal(
                parse_version(node.run(etcd.binary("etcd"), "--version").out.encode())
            ):
                self.assert_keeps_certificates(node)
                return
            await_passwords(node)
            command(node, "snapshot", "restore", old, "--yes")
            await_passwords(node)
            self.assert_restored(cluster, node)
        for call, body in CALLS.items():
            self.assertIn(NO_LOGIN, as_anybody(node, call, body)[1], call)
        command(node, "pause")  # or e2d would disarm the alarm
        login = {"name": "root", "password": "secret"}
        token = json.loads(as_anybody(node, "auth/authenticate", login)[1])["token"]
        with closing(Gateway(node.client, tls=ANYBODY)) as gateway:
            gateway.headers["Authorization"] = token
            gateway.call("/v3/maintenance/alarm", **CALLS["maintenance/alarm"])
        for call in ("kv/deleterange", "auth/disable"):
            self.assertIn(NO_LOGIN, as_anybody(node, call, CALLS[call])[1], call)

    def assert_keeps_certificates(self, node) -> None:
        """An old release does, also after a restart, and the commands say why."""
        until("it is said", lambda: "despite certs.clientAuth" in first_lines(node))
        self.assertIn("despite certs.clientAuth", node.e2d("config", "check").err)
        command(node, "restart", "--yes")
        await_code(node, None)
        await_certificates(node)
        self.assertNotIn("certs.clientAuth says", node.log())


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
        """A reload is enough, in both directions, also for a spare."""
        cluster, nodes = self.nodes(4)
        self.declare(*nodes)
        for node in nodes:
            node.configure(membership={**node.keys.get("membership", {}), "spares": 1})
        start(*nodes)
        await_certificates(*nodes)
        until("three vote", lambda: sum(node.ready() for node in nodes) == 3, FORMING)
        voters = [node for node in nodes if node.ready()]
        with nobody_gets_in(*nodes):
            self.ask_for("password", *nodes)
            for node in nodes:
                node.send(SIGHUP)
            await_passwords(*nodes, ready=False)
            voters[0].ctl("put", "a", "b")
            self.ask_for("certificate", *nodes)
            for node in nodes:
                node.send(SIGHUP)
            await_certificates(*nodes)
        self.assertEqual(voters[1].ctl("get", "a").split(), ["a", "b"])
        cluster.check_logs()
