"""An agent is current only if its backups would bring its own etcd back."""

import json
import os
from http.client import HTTPConnection
from pathlib import Path

from twisted.trial.unittest import SkipTest

from e2d.cli.backups.swapping import EtcdSetup
from e2d.cli.backups.to_directory import may_use_v2
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import line_at_hand
from tests.harness.machines.isolated import IsolatedTestCase
from tests.harness.machines.tunnels import Tunnel
from tests.harness.nodes.agents import SECONDS, keys_of
from tests.harness.watching import until
from tests.options import long
from tests.system.agent.cases import BOTH, StatusCase

OWN, SECOND_NETWORK, OTHER = "127.0.1.1", "127.0.2.1", "127.0.3.1"
NAME = "shop_etcd"
AGENT = {
    "apiVersion": "e2d.crit.sh/v1beta1",
    "kind": "BackupAgent",
    "dataDir": "/srv/agent",
    "snapshot": {"file": "file:///mnt/", "encryption": False},
}


class NameTests(IsolatedTestCase):
    """Two single etcds with the same IDs, and a name with an underscore."""

    def setUp(self) -> None:
        """Start both."""
        super().setUp()
        self.machine = self.boot()
        self.machine.path("/etc/host.conf").write_text("multi on\n")
        ca = self.machine.authority("/etc/pki")
        ca.issue("etcd", names=[NAME, OWN, OTHER])

    def start(self, *hosts, tls=False) -> None:
        """Start both etcds, and the agent with a name for these hosts."""
        scheme, self.etcdctl = ("https" if tls else "http"), "etcdctl"
        keys = {**AGENT, "clientAddr": f"{NAME}:2379"}
        files = "--cert-file /etc/pki/etcd.crt --key-file /etc/pki/etcd.key"
        if tls:
            keys["caCert"] = "/etc/pki/ca.crt"
            self.etcdctl += " --cacert /etc/pki/ca.crt"
        for own in ((OWN, SECOND_NETWORK), (OTHER,)):
            urls = ",".join(f"{scheme}://{host}:2379" for host in own)
            self.machine.start(
                f"etcd --data-dir {own[0]} --listen-peer-urls http://{own[0]}:2380"
                f" --listen-client-urls {urls} --unsafe-no-fsync {files * tls}"
                f" --advertise-client-urls {scheme}://{NAME}:2379"
            )
        self.resolve_to(*hosts)
        self.machine.path("/srv/e2d.yaml").write_text(json.dumps(keys))
        self.machine.start("e2d run -c e2d.yaml", "")

    def resolve_to(self, *hosts) -> None:
        """Change the name's addresses."""
        lines = ["127.0.0.1 localhost", *(f"{host} {NAME}" for host in hosts), ""]
        self.machine.path("/etc/hosts").write_text("\n".join(lines))

    def await_status(self, what, condition):
        """Wait for a status, and return it."""

        def found():
            status = self.machine.status()
            return status if status and condition(status) else None

        return until(what, found, SECONDS, 0.2)

    def assert_logs(self) -> None:
        """A write to the agent's own etcd is stored, and the backups are current."""

        def stored(status):
            return status["ready"] and status["snapshots"]["changes"]["revision"]

        self.await_status("the first backup is stored", stored)
        put = self.machine.sh(f"{self.etcdctl} --endpoints {OWN}:2379 put a 1 -w json")
        revision = json.loads(put)["header"]["revision"]
        self.await_status("it is stored", lambda now: (stored(now) or 0) >= revision)

    def assert_halts(self) -> None:
        """The agent names the addresses, and promises nothing."""
        status = self.await_status("it halts", lambda s: s["plan"]["code"] == "E2D-H28")
        self.assertRegex(status["plan"]["reason"], f"{OWN}, .*{OTHER}")
        self.assertFalse(status["ready"])
        self.assertIsNone(status["snapshots"]["loss_seconds"])

    def test_shared_from_the_start(self) -> None:
        """Neither etcd is backed up, until the name leads to one on two networks."""
        self.start(OWN, OTHER)
        self.assert_halts()
        self.assertEqual(list(self.store.rglob("*.snap")), [])
        self.resolve_to(OWN, SECOND_NETWORK)
        self.assert_logs()

    @long
    def test_shared_later(self) -> None:
        """With TLS, the agent halts for as long as another etcd has the name too."""
        self.start(OWN, SECOND_NETWORK, tls=True)
        self.assert_logs()
        self.resolve_to(OTHER, OWN)
        self.assert_halts()
        self.resolve_to(OWN)
        self.assert_logs()
        found = self.machine.sh(f"{self.etcdctl} --endpoints {OTHER}:2379 get / z")
        self.assertEqual(found, "")

    @long
    def test_name_moves(self) -> None:
        """The agent follows its name to a new member, once the old one is gone."""
        new, ctl = "127.0.4.1", f"etcdctl --endpoints {OWN}:2379 member"
        self.start(OWN)
        self.assert_logs()
        old = self.machine.sh(f"{ctl} list").split(",")[0]
        self.machine.sh(f"{ctl} update {old} --peer-urls http://{OWN}:2380")
        self.machine.sh(f"{ctl} add new --peer-urls http://{new}:2380")
        self.machine.start(
            f"etcd --name new --listen-peer-urls http://{new}:2380 --unsafe-no-fsync"
            f" --initial-advertise-peer-urls http://{new}:2380"
            f" --initial-cluster default=http://{OWN}:2380,new=http://{new}:2380"
            f" --listen-client-urls http://{new}:2379 --initial-cluster-state existing"
            f" --advertise-client-urls http://{new}:2379"
        )
        self.assert_logs()
        self.resolve_to(new)
        self.await_status("it halts", lambda s: s["plan"]["code"] == "E2D-H28")
        self.machine.sh(f"etcdctl --endpoints {new}:2379 member remove {old}")
        self.await_status("the backups are current", lambda s: s["ready"])


class BalancerTests(StatusCase):
    """One IP address that leads to another etcd later."""

    def test_watch_reaches_another(self) -> None:
        """The changes of an etcd that only a new connection reaches are not logged."""
        (other,) = self.plain()
        for _ in range(30):
            self.put("other", "x")
        (member,) = self.plain()
        tunnel = Tunnel(member.client)
        self.addCleanup(tunnel.close)
        (agent,) = self.guarded(member, clientAddr=str(tunnel.address))
        tunnel.lead_to(other.client)
        tunnel.cut(keep=1)  # the first is that of gRPC
        self.put("third", "3")
        agent.await_code("E2D-H28")
        self.says(agent, "several etcds", current=False)
        agent.kill()
        self.assertEqual(self.fetched(agent), BOTH)

    @long
    def test_undo_reaches_another(self) -> None:
        """An undo writes nothing if another etcd has the address after its prompt."""
        (other,) = self.plain()
        for _ in range(30):
            self.put("other", "x")
        (member,) = self.plain()
        tunnel = Tunnel(member.client)
        self.addCleanup(tunnel.close)
        (agent,) = self.guarded(member, clientAddr=str(tunnel.address))
        deleted = self.ctl("del", "second")["header"]["revision"]
        agent.stop()
        ends = keyboard, terminal = os.openpty()
        for each in ends:
            self.addCleanup(os.close, each)
        words = ["keys", "restore", "--prefix=second", f"--revision={deleted - 1}"]
        with open(terminal, "rb", closefd=False) as stdin:
            program = [*agent.program, *words]
            undo = agent.start(program=program, stdin=stdin)
        until("it asks", lambda: "Go on?" in agent.log(), SECONDS)
        tunnel.lead_to(other.client)
        tunnel.cut()
        os.write(keyboard, b"y\n")
        self.assertEqual(undo.wait(SECONDS), 1)
        self.assertIn("another cluster", agent.log())
        self.assertNotIn("second", keys_of(other))


class V2Tests(StatusCase):
    """etcd 3.5 with ``--enable-v2``."""

    def v2(self, member, method, path, body=None) -> None:
        """Make a request of the v2 API, which must succeed."""
        connection = HTTPConnection(str(member.client), timeout=SECONDS)
        self.addCleanup(connection.close)
        kind = "json" if path.startswith("auth") else "x-www-form-urlencoded"
        headers = {"Content-Type": f"application/{kind}"}
        connection.request(method, f"/v2/{path}", body, headers)
        self.assertIn(connection.getresponse().status, (200, 201))

    def test_keys(self) -> None:
        """The v3 keys are backed up, but nothing is promised until v2 is empty."""
        (member,) = self.plain(line_at_hand("3.5"), enable_v2="true")
        self.v2(member, "PUT", "keys/service/db/leader", "value=")
        (agent,) = self.guarded(member)
        text = self.says(agent, "keys in its v2 API", current=False)
        self.assertNotIn("would cost", text)
        waited = agent.e2d("wait", "--for", "backed-up", "--timeout", "1s")
        self.assertIn("v2 API", waited.err)
        self.assertEqual(agent.log().count("E2D-W38: etcd has keys in its v2 API"), 1)

        self.v2(member, "DELETE", "keys/service/db/leader")  # its directories stay
        agent.kill()
        agent.start()
        self.assertIn("would cost", self.says(agent, "", current=True))

    @long
    def test_restore(self) -> None:
        """The steps follow a warning. The old data alone would cause it too."""
        (member,) = self.plain(line_at_hand("3.4"), enable_v2="true")
        self.v2(member, "PUT", "keys/service/db/leader", "value=a")
        (agent,) = self.guarded(member)
        restore = ("snapshot", "restore", "--to-dir")
        warned = r"(?s)may have keys in its v2 API.*\bmv "
        self.assertRegex(agent.e2d(*restore, "one").out, warned)
        member.kill()
        old = str(member.directory / member.name)
        self.assertTrue(may_use_v2(EtcdSetup(flags={"data-dir": old})))
        self.assertFalse(may_use_v2(EtcdSetup(flags={"data-dir": f"{agent.root}/one"})))

    @long
    def test_closed(self) -> None:
        """Keys that only a user of the v2 API may list are not taken for none."""
        (member,) = self.plain(line_at_hand("3.4"), enable_v2="true")
        self.v2(member, "PUT", "auth/users/root", '{"user": "root", "password": "x"}')
        self.v2(member, "PUT", "auth/roles/guest", '{"role": "guest"}')
        self.v2(member, "PUT", "auth/enable")
        (agent,) = self.guarded(member)
        self.says(agent, "refuses to list", current=False)


@long
class VersionTests(IsolatedTestCase):
    """etcd 3.3, if ``UNSUPPORTED_ETCD`` names the directory that has it."""

    def test_too_old(self) -> None:
        """``init`` refuses it, and an agent that was set up by hand is at risk."""
        if not (directory := os.environ.get("UNSUPPORTED_ETCD")):
            raise SkipTest("no etcd 3.3: name its directory in UNSUPPORTED_ETCD")
        machine = self.boot(EtcdLine("3.3", Path(directory)))
        machine.start("etcd", "ready to serve")
        done = machine.run("e2d init --agent --store /mnt")
        self.assertEqual(done.returncode, 1)
        self.assertIn("cannot restore backups of etcd 3.3", done.stdout)

        keys = {**AGENT, "clientAddr": "127.0.0.1:2379"}
        machine.path("/srv/e2d.yaml").write_text(json.dumps(keys))
        machine.start("e2d run -c e2d.yaml", "")

        def has_snapshot():
            status = machine.status()
            return status if status and status["snapshots"]["newest"] else None

        status = until("a snapshot is stored", has_snapshot, SECONDS, 0.2)
        self.assertIn("cannot restore backups of etcd 3.3", status["agent"]["risk"])
        self.assertFalse(status["ready"])
