"""``e2d init --take-over`` beside one real etcd: what it keeps, and what it refuses."""

from datetime import timedelta

import yaml

from tests.harness.etcd.lines import line_at_hand
from tests.harness.machines.isolated import IsolatedTestCase
from tests.harness.nodes.agents import SECONDS
from tests.harness.watching import until
from tests.options import long

INIT = "e2d init --take-over --store /mnt"
CLIENTS = (
    "--listen-client-urls https://127.0.0.1:2379"
    " --advertise-client-urls https://127.0.0.1:2379"
    " --cert-file a/member.crt --key-file a/member.key"
)
PEERS = (
    "--listen-peer-urls https://127.0.0.1:2380"
    " --initial-advertise-peer-urls https://127.0.0.1:2380"
    " --initial-cluster default=https://127.0.0.1:2380"
    " --peer-cert-file a/member.crt --peer-key-file a/member.key"
)
CLIENT_CA = "--trusted-ca-file a/ca.crt"
PEER_CA = "--peer-trusted-ca-file a/ca.crt"
ROOT = "ETCDCTL_CACERT=a/ca.crt ETCDCTL_USER=root:sesame"

FILE = """
data-dir: data
max-wals: 0
pre-vote: false
initial-election-tick-advance: false
cipher-suites: [TLS_AES_128_GCM_SHA256, TLS_AES_256_GCM_SHA384]
log-outputs: [stderr]
proxy: 'off'
misspelled: secret
peer-transport-security: {allowed-cn: [member]}
"""


@long
class TakeOverTests(IsolatedTestCase):
    """Each machine has two CAs, ``a`` and ``b``."""

    def start(self, flags, line=None, variables="GOGC=50"):
        """A machine with an etcd."""
        machine = self.boot(line)
        for name in "ab":
            ca = machine.authority(f"/srv/{name}")
            ca.sign(ca, ca.directory, ca.now + timedelta(days=365))
            ca.issue("member", until=ca.now + timedelta(days=365))
        machine.path("/srv/etcd.yaml").write_text(FILE)
        machine.sh("touch -d yesterday etcd.yaml")
        self.pid = machine.start(f"{variables} exec etcd {flags}")
        return machine

    def assert_refused(self, machine, words, variables="") -> None:
        """It says why, and writes nothing."""
        done = machine.run(f"{variables} {INIT}")
        self.assertEqual(done.returncode, 1, done.stdout)
        self.assertIn(words, done.stdout)
        self.assertEqual(machine.sh("ls -A /mnt; ls -d node keep 2>&- || true"), "")
        machine.close()

    def run_without_service(self, machine, data, variables="") -> None:
        """The key that etcd had is there under ``e2d run``."""
        machine.sh(
            f"{variables} etcdctl put kept yes; kill {self.pid}; mkdir node-data"
        )
        machine.sh(f"flock {data}/member/snap/db mv {data}/member node-data/")
        machine.start("e2d run -c node/e2d.yaml", "")
        get = f"{variables} etcdctl get kept"
        until(get, lambda: "yes" in machine.run(get).stdout, SECONDS, 1)

    def test_file(self) -> None:
        """Lists, sections and values that are off come along. Unknown keys do not."""
        machine = self.start("--config-file etcd.yaml")
        printed = machine.sh(INIT)
        self.assertIn("misspelled is left out", printed)
        self.assertIn("--log-outputs is left out", printed)
        self.assertNotIn("secret", printed.replace("secret keys", ""))
        keys = yaml.safe_load(machine.sh("cat node/e2d.yaml"))
        self.assertEqual(
            keys["etcd"]["extraArgs"],
            [
                "--max-wals=0",
                "--initial-election-tick-advance=false",
                "--cipher-suites=TLS_AES_128_GCM_SHA256,TLS_AES_256_GCM_SHA384",
                "--peer-cert-allowed-cn=member",
            ],
        )
        self.assertEqual(keys["etcd"]["env"], {"GOGC": "50"})
        self.assertTrue(keys["DisablePreVote"])
        self.run_without_service(machine, "data")

    def test_no_new_gateway(self) -> None:
        """With a file, etcd 3.4 has no JSON gateway, and gets none."""
        machine = self.boot(line_at_hand("3.4"))
        machine.sh("echo 'data-dir: data' >etcd.yaml; touch -d yesterday etcd.yaml")
        machine.start("etcd --config-file etcd.yaml", "serving insecure client")
        answer = machine.sh(
            r"exec 3<>/dev/tcp/127.0.0.1/2379; printf 'POST /v3/maintenance/status"
            r" HTTP/1.0\r\n\r\n' >&3; head -1 <&3"
        )
        self.assertIn("404", answer)
        machine.sh(f"{INIT}; grep -e --enable-grpc-gateway=false node/e2d.yaml")

    def test_password_clients(self) -> None:
        """Clients without a certificate go on, but only if they need a password."""
        flags = f"{CLIENTS} {PEERS} {PEER_CA}"
        self.assert_refused(self.start(flags), "or a password", ROOT)
        machine = self.start(flags)
        machine.sh(f"{ROOT} etcdctl user add root:sesame; {ROOT} etcdctl auth enable")
        self.assertNotIn("sesame", machine.sh(f"{ROOT} {INIT}; cat node/e2d.yaml"))
        self.run_without_service(machine, "default.etcd", ROOT)

    def test_v2(self) -> None:
        """What would halt the daemon is refused, even if the v2 API is off."""
        machine = self.start("--enable-v2", line_at_hand("3.5"))
        self.assertIn("--enable-v2 is left out", machine.sh(f"{INIT} --out-dir empty"))
        machine.sh(f"ETCDCTL_API=2 etcdctl set forgotten b; kill {self.pid}")
        machine.start("flock default.etcd/member/snap/db true; exec etcd")
        self.assert_refused(machine, "v2 API (such as /forgotten)")

    def test_variable_with_digit(self) -> None:
        """It is a setting like any other."""
        machine = self.boot(line_at_hand("3.5"))
        machine.start("ETCD_V2_DEPRECATION=write-only exec etcd")
        self.assertIn("--v2-deprecation=write-only", machine.sh(f"{INIT}; cat node/e*"))

    def test_system_cas(self) -> None:
        """A password does not replace a certificate of the system's CAs."""
        machine = self.start(
            f"{CLIENTS} --client-cert-auth {PEERS} {PEER_CA}",
            variables="SSL_CERT_FILE=a/ca.crt",
        )
        root = f"{ROOT} ETCDCTL_CERT=a/member.crt ETCDCTL_KEY=a/member.key"
        machine.sh(f"{root} etcdctl user add root:sesame; {root} etcdctl auth enable")
        self.assert_refused(machine, "--trusted-ca-file", root)

    def test_restriction_without_flag(self) -> None:
        """Only etcd's file can restrict the common names of clients."""
        machine = self.boot()
        machine.sh(
            "echo '{data-dir: data, client-transport-security: {allowed-cn: [app]}}'"
            " >etcd.yaml; touch -d yesterday etcd.yaml"
        )
        machine.start("etcd --config-file etcd.yaml")
        self.assert_refused(machine, "client-transport-security.allowed-cn")

    def test_layouts(self) -> None:
        """Those that the manual lists."""
        for flags, words in (
            (f"{CLIENTS} {CLIENT_CA}", "http and https"),
            (f"{CLIENTS} {CLIENT_CA} {PEERS}", "--peer-trusted-ca-file"),
            (f"{CLIENTS} {CLIENT_CA} {PEERS} --peer-trusted-ca-file b/ca.crt", "two"),
            ("--wal-dir wal", "--wal-dir"),
            ("--quota-backend-bytes -1", "quotaBackendBytes"),
        ):
            self.assert_refused(self.start(flags), words)

    def test_kubeadm(self) -> None:
        """Its pod is recognized by its CA, even if etcd has a relative path."""
        machine = self.start(f"{CLIENTS} {CLIENT_CA} {PEERS} {PEER_CA}")
        machine.sh("install -D a/ca.crt /etc/kubernetes/pki/etcd/ca.crt")
        machine.sh("install -D /dev/null /etc/kubernetes/manifests/etcd.yaml")
        self.assert_refused(machine, "from-kubeadm", "cd /etc;")

    def test_own_disk(self) -> None:
        """Data is not moved off its disk."""
        machine = self.boot()
        machine.sh("mkdir disk; mount -t tmpfs -o mode=700 none disk")
        machine.start("etcd --data-dir disk/etcd")
        printed = machine.sh(INIT)
        self.assertIn("dataDir: /srv/disk/etcd\n", machine.sh("cat node/e2d.yaml"))
        self.assertIn("chmod g+x /srv/disk\n", printed)
        self.assertNotIn(" mv ", printed)

    def test_agents_files(self) -> None:
        """Its README has a copy, and etcd's password does not replace a passphrase."""
        machine = self.start("")
        machine.sh(
            "e2d init --agent --store /mnt; echo 'ask Ann' >>keep/README; cd keep/node;"
            " mv pki/backup.key pki/password;"
            " sed -i 's|keyFiles:.*|passphraseFile: pki/password|' e2d.yaml"
        )
        machine.sh("etcdctl user add root:sesame; etcdctl auth enable")
        machine.sh("ETCDCTL_USER=root:sesame e2d init --take-over")
        keys = yaml.safe_load(machine.sh("cat keep/node/e2d.yaml"))
        passphrase = keys["snapshot"]["passphraseFile"]
        machine.sh(f"cmp keep/agent/pki/password keep/node/{passphrase}")
        machine.sh("grep -r 'ask Ann' keep")

    def test_permit(self) -> None:
        """A store that permits an empty cluster is not taken."""
        machine = self.start("")
        machine.sh("e2d init --store /mnt --out-dir new")
        self.assertIn("new-cluster.json", machine.run(INIT).stdout)
        self.assertFalse(machine.path("/srv/node").exists())
