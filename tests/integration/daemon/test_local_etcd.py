"""``e2d init --agent`` finds real etcds, however they were started."""

import json
import shlex
import sys

import yaml
from cryptography.x509.oid import ExtendedKeyUsageOID

from tests.harness.etcd.lines import on_each_line
from tests.harness.machines.isolated import HOST, IsolatedTestCase
from tests.harness.nodes.agents import grpc_has_openssl
from tests.options import long

FIND = """
import click, json
from e2d.cli.init.local_etcd import agent_settings
from e2d.cli.terminal import run_with_reactor
click.command()(lambda: print(json.dumps(run_with_reactor(agent_settings))))()
"""
SETUP = """
import click
from e2d.cli.backups.swapping import SetupFinder
click.command()(lambda: print(SetupFinder().find(2379, None, ()).flags["data-dir"]))()
"""
PLAIN = "http://127.0.0.1:2379"
SECURE = "https://127.0.0.1:2379"
TLS = "-trusted-ca-file pki/ca.crt -cert-file=pki/server.crt --key-file pki/server.key"


def etcd(urls=PLAIN, flags="", peer=2380):
    """A command line."""
    return (
        f"etcd --logger=zap --unsafe-no-fsync --listen-client-urls {urls}"
        f" --advertise-client-urls={urls} --data-dir data{peer}"
        f" --listen-peer-urls http://127.0.0.1:{peer} {flags}"
    )


def secure(address="127.0.0.1:2379", name="server", pki="/srv/pki"):
    """The expected keys."""
    pair = {"cert": f"{pki}/{name}.crt", "key": f"{pki}/{name}.key"}
    return {"clientAddr": address, "caCert": f"{pki}/ca.crt", "certs": {"client": pair}}


def given(name="server", pki="pki"):
    """Etcdctl's variables for TLS."""
    pair = f"ETCDCTL_CERT={pki}/{name}.crt ETCDCTL_KEY={pki}/{name}.key"
    return f"ETCDCTL_CACERT={pki}/ca.crt {pair}"


class Case(IsolatedTestCase):
    """Has a `machine`, with a `ca` and a server's certificate in ``/srv/pki``."""

    def setUp(self) -> None:
        """With the newest etcd."""
        super().setUp()
        self.use(None)

    def use(self, line) -> None:
        """Go on with a new machine."""
        self.machine = self.boot(line)
        self.ca = self.machine.authority("/srv/pki")
        self.ca.issue("server")

    def find(self, before, code, words):
        """Search, with variables or a wrapper before the command."""
        done = self.machine.run(f"{before} {sys.executable} -c {shlex.quote(FIND)}")
        self.assertEqual(done.returncode, code, done.stdout)
        self.assertNotIn("Traceback", done.stdout)
        for word in words:
            self.assertIn(word, done.stdout)
        return done.stdout

    def found(self, before="", *words):
        """The keys that worked."""
        return json.loads(self.find(before, 0, words))[0]

    def refused(self, before, *words):
        """The refusal."""
        return self.find(before, 1, words)


class EditedFileTests(Case):
    """Etcd runs with what its file said at its start."""

    def test_edited(self) -> None:
        """No quota, address or directory of a later file is taken for etcd's."""
        settings = {
            "Data-Dir": "/srv/data",
            "Wal-Dir": "/srv/log",
            "listen-client-http-urls": "http://127.0.0.1:4001",  # so it has no metrics
            "Quota-Backend-Bytes": 1 << 30,
            "trusted-ca-file": "ignored outside its section",
        }
        file = self.machine.path("/etc/etcd.yml")
        file.write_text(yaml.safe_dump(settings))
        self.machine.start("etcd --config-file /etc/etcd.yml")
        setup = f"{sys.executable} -c {shlex.quote(SETUP)}"
        self.assertEqual(self.found()["etcd"], {"quotaBackendBytes": 1 << 30})
        self.assertEqual(self.machine.sh(setup), "/srv/data\n")

        self.machine.sh("mkdir new")
        for key, used in (("Data-Dir", "/srv/data/member"), ("Wal-Dir", "/srv/log")):
            file.write_text(yaml.safe_dump(settings | {key: "/srv/new"}))
            self.assertIn(f"uses {used}", self.machine.run(setup).stdout)
        self.assertNotIn("etcd", self.found("", "quota is not known"))
        file.write_text("listen-client-urls: http://127.0.0.1:5001")
        self.refused("", "has changed since it started")


@long
@on_each_line
class LineTests(Case):
    """Etcd's own rules."""

    def test_file(self, line) -> None:
        """A file replaces flags and variables, and its paths start where etcd runs."""
        self.use(line)
        files = {"cert-file": "pki/server.crt", "key-file": "pki/server.key"}
        settings = {
            "logger": "zap",
            "listen-client-urls": "https://0.0.0.0:4001",
            "advertise-client-urls": "https://db1:4001",
            "client-transport-security": {"trusted-ca-file": "pki/ca.crt", **files},
        }
        self.machine.path("/etc/etcd.yml").write_text(yaml.safe_dump(settings))
        self.machine.start(f"ETCD_CONFIG_FILE=/etc/etcd.yml {etcd()}")
        self.assertEqual(self.found("cd /;", line.version), secure("127.0.0.1:4001"))

    def test_users(self, line) -> None:
        """Only the role root will do, by password or by certificate."""
        self.use(line)
        self.ca.issue("root")
        self.machine.start(etcd(SECURE, f"{TLS} --client-cert-auth --bcrypt-cost 4"))
        self.found("ETCDCTL_USER=root:early", "not checked")
        for words in (
            "user add root --new-user-password s:cret",
            "user add server:other",
            "role add all",
            "role grant-permission all readwrite --prefix /",
            "user grant-role server all",
            "auth enable",
        ):
            self.machine.sh(f"{given()} etcdctl {words}")
        self.refused("", "role root", "ETCDCTL_USER")
        self.assertNotIn("wrong", self.refused("ETCDCTL_USER=root:wrong", "password"))
        auth = {"user": "root", "password": "s:cret"}
        self.assertEqual(self.found("ETCDCTL_USER=root:s:cret")["etcd"], {"auth": auth})
        self.assertEqual(self.found(given("root")), secure(name="root"))


@long
class AddressTests(Case):
    """Where it connects to, and with which files."""

    def test_defaults(self) -> None:
        """Etcd needs no flag, and its program may have been upgraded since."""
        self.machine.start("cp $(command -v etcd) .; ./etcd --logger zap")
        self.assertEqual(self.found("rm etcd;"), {"clientAddr": "127.0.0.1:2379"})

    def test_variables(self) -> None:
        """Debian's etcd has its own user and variables. A Unix socket is passed by."""
        self.machine.start(
            "chown 900 .; ETCD_LISTEN_CLIENT_URLS=unix://s:0,http://[::1]:4001"
            f" ETCD_ADVERTISE_CLIENT_URLS={PLAIN} setpriv --reuid 900 etcd --logger zap"
        )
        self.assertEqual(self.found("", "user etcd"), {"clientAddr": "[::1]:4001"})
        self.refused("setpriv --bounding-set -sys_ptrace", "as root", "user etcd")

    def test_no_loopback(self) -> None:
        """A name in the certificate is used, but not that of another machine."""
        self.ca.issue("server", names=["10.77.0.2", "db1"])
        flag = "--advertise-client-urls https://10.77.0.2:2379,https://db1:2379"
        self.machine.start(etcd("https://0.0.0.0:2379", f"{TLS} {flag}"))
        self.assertEqual(self.found(), secure("db1:2379"))
        self.refused(f"ETCDCTL_ENDPOINTS={SECURE}", "ETCDCTL_ENDPOINTS")

    def test_no_client_usage(self) -> None:
        """The server's certificate may be unfit for a client."""
        self.ca.issue("server", usages=[ExtendedKeyUsageOID.SERVER_AUTH])
        self.machine.start(etcd(SECURE, TLS))
        self.refused("", "ETCDCTL_CERT", "server.crt")
        self.ca.issue("client")
        self.assertEqual(self.found(), secure(name="client"))

    def test_auto_tls(self) -> None:
        """A certificate without a CA is refused."""
        self.machine.start(etcd(SECURE, "--auto-tls"))
        self.refused("", "auto-tls", "--cert-file")
        own = "ETCDCTL_CACERT=data2380/fixtures/client/cert.pem"
        if grpc_has_openssl():
            self.assertIn("fixtures/client", self.found(own)["caCert"])
        else:
            self.assertNotIn("quorum", self.refused(own, "P-521", "--cert-file"))

    def test_container_files(self) -> None:
        """A path in a container is not taken for the same path outside."""
        self.machine.authority("/srv/volume").issue("server")
        inside = f"mount --bind volume pki; exec {etcd(SECURE, TLS)}"
        self.machine.start(f"unshare --mount sh -c '{inside}'")
        self.refused("", "container", "ETCDCTL_CACERT")
        self.assertEqual(self.found(given(pki="volume")), secure(pki="/srv/volume"))

    def test_container_network(self) -> None:
        """Nor is its loopback taken for the machine's."""
        self.machine.start(f"unshare --net sh -c 'ip link set lo up; exec {etcd()}'")
        self.refused("", "container's network")

    def test_k3s(self) -> None:
        """An etcd stands in for k3s, with its name, its files and its two ports."""
        server = "/var/lib/rancher/k3s/server"
        pki, data = f"{server}/tls/etcd", f"{server}/db/etcd"
        ca = self.machine.authority(pki)
        ca.issue("client")
        ca.issue("server-client")
        self.machine.sh(f"mkdir -p {data}; mv {pki}/ca.crt {pki}/server-ca.crt")
        settings = {
            "data-dir": data,
            "listen-client-urls": f"https://{HOST}:2379,{SECURE}",
            "listen-client-http-urls": "https://127.0.0.1:2382",
            "advertise-client-urls": SECURE,
            "quota-backend-bytes": 8 << 30,
            "client-transport-security": {
                "cert-file": f"{pki}/server-client.crt",
                "key-file": f"{pki}/server-client.key",
                "trusted-ca-file": f"{pki}/server-ca.crt",
            },
        }
        self.machine.path(f"{data}/config").write_text(yaml.safe_dump(settings))
        self.machine.sh("cp $(command -v etcd) k3s")
        self.machine.start(f"./k3s --config-file {data}/config")
        keys = secure(name="client", pki=pki) | {"caCert": f"{pki}/server-ca.crt"}
        self.assertEqual(self.found(), keys | {"etcd": {"quotaBackendBytes": 8 << 30}})
        hidden = "unshare --pid --fork --mount-proc"
        self.assertEqual(self.found(hidden, "no process", "quota is not known"), keys)


@long
class ChoiceTests(Case):
    """Which etcd it takes."""

    def test_none(self) -> None:
        """It says how to name one, and what is wrong with that."""
        self.refused("", "no running etcd", "ETCDCTL_ENDPOINTS")
        self.refused("ETCDCTL_USER=root", "ETCDCTL_PASSWORD")
        for url in ("unix://s:0", "http://a:planted@db1:1", "0.0.0.0:1", ",", PLAIN):
            refusal = self.refused(f"ETCDCTL_ENDPOINTS={url}", "ETCDCTL_ENDPOINTS")
            self.assertNotIn("planted", refusal)

    def test_k3s_without_etcd(self) -> None:
        """It has etcd's certificates even with another datastore."""
        server = "/var/lib/rancher/k3s/server"
        self.machine.sh(f"mkdir -p {server}/tls/etcd {server}/db")
        self.machine.sh(f"cd {server}; touch token tls/etcd/server-ca.crt")
        self.refused("", "has no etcd")
        self.machine.sh(f"touch {server}/db/state.db")
        self.assertNotIn("quorum", self.refused("", "SQLite", "cluster-init"))

    def test_several(self) -> None:
        """It lists them, and finds the files of the one that the operator chooses."""
        self.machine.start(etcd(f"http://{HOST}:2379", peer=2381))
        self.machine.start(etcd(SECURE, TLS))
        self.refused("", "2 etcds", HOST, SECURE, "ETCDCTL_ENDPOINTS")
        chosen = "ETCDCTL_ENDPOINTS=10.77.0.2:2379,127.0.0.1:2379"
        self.assertEqual(self.found(chosen), secure())

    def test_proxies(self) -> None:
        """They are no members."""
        self.machine.start(etcd())
        for kind, port in (("grpc-proxy", 4001), ("gateway", 4002)):
            flags = f"--endpoints 127.0.0.1:2379 --listen-addr 127.0.0.1:{port}"
            if kind == "grpc-proxy":
                flags += " --resolver-prefix p --resolver-ttl 60"
            self.machine.start(f"etcd {kind} start {flags}", "client requests")
        self.assertEqual(self.found(), {"clientAddr": "127.0.0.1:2379"})
        self.refused("ETCDCTL_ENDPOINTS=127.0.0.1:4001", "is a proxy")

    def test_other_user(self) -> None:
        """The operator has to name it, and its flags never choose the files."""
        self.machine.start(f"chown -R 1000 .; setpriv --reuid 1000 {etcd(SECURE, TLS)}")
        self.refused(given(), "user alice", "not trusted")
        self.refused(f"ETCDCTL_ENDPOINTS={SECURE}", "user alice", "CA is not known")
        self.found(f"ETCDCTL_ENDPOINTS={SECURE} {given()}", "user alice")

    def test_run_by_e2d(self) -> None:
        """That needs no agent."""
        self.machine.start("e2d run", "")
        self.machine.sh("until etcdctl get a; do sleep 0.2; done")
        self.refused("", "needs no agent")
        self.refused(f"ETCDCTL_ENDPOINTS={PLAIN}", "needs no agent")

    def test_hanging(self) -> None:
        """The search ends."""
        pid = self.machine.start(f"exec {etcd(SECURE, TLS)}")
        self.refused(f"kill -STOP {pid};", f"pid {pid}", "did not answer")
