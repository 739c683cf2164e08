"""Plain members move under e2d by the steps that ``e2d init --take-over`` prints."""

import json
import re
import shutil
from datetime import timedelta

from tests.harness.etcd.lines import line_at_hand
from tests.harness.machines.isolated import IsolatedTestCase
from tests.harness.machines.network import Network
from tests.harness.manual.pages import steps_in
from tests.harness.nodes.agents import SECONDS
from tests.harness.nodes.warnings import own_warnings
from tests.harness.watching import until
from tests.options import long

HOSTS = ("10.77.0.15", "10.77.0.16", "10.77.0.17")
PKI = "/etc/etcd/pki"
ENDPOINTS = ",".join(f"https://{host}:2379" for host in HOSTS)
ETCDCTL = (
    f"etcdctl --endpoints {ENDPOINTS} --cacert {PKI}/ca.crt"
    f" --cert {PKI}/app.crt --key {PKI}/app.key"
)
LOGIN = "ETCDCTL_USER=root ETCDCTL_PASSWORD=sesame"
TAKE_OVER = "e2d init --take-over"

AS_BEFORE = "E2D-W56|JSON clients that have not logged in|has known bugs"
"""Warnings about the certificates and the etcd that the cluster has brought along."""

WRITER = f"""
for ((n = 0; ; n++)); do
    if {ETCDCTL} put /app/$n $n; then echo /app/$n >>acknowledged; fi
    sleep 0.2
done
"""

SYSTEMD = """
systemctl() {
    case $* in
        "enable --now "*)
            e2d run -c /etc/e2d/e2d.yaml >>/srv/e2d.log 2>&1 &
            echo $! >/run/e2d.pid ;;
        "disable --now e2d-agent")
            [ -e /run/e2d.pid ] || return 0
            kill $(</run/e2d.pid)
            while [ -e /proc/$(</run/e2d.pid)/exe ]; do sleep 0.1; done ;;
        *) false ;;
    esac
}
runuser() { setpriv --reuid e2d --regid e2d --clear-groups "${@:4}"; }
"""
"""Stands in for the package's services. ``tests/debian`` has the real ones."""


def type_in(machine, commands) -> None:
    """Type commands, each of which has to succeed."""
    for command in commands:
        machine.sh(SYSTEMD + command)


class TakeOverTests(IsolatedTestCase):
    """Three members with TLS and users, while an application writes."""

    timeout = 1200

    def start_cluster(self, line=None) -> None:
        """Start the members, and the writer."""
        self.network = Network()
        self.addCleanup(self.network.close)
        self.machines = [self.boot(line, self.network.machine(n)) for n in (15, 16, 17)]
        self.first = first = self.machines[0]
        ca = first.authority(PKI)
        next_year = ca.now + timedelta(days=365)
        ca.sign(ca, ca.directory, next_year)
        for name in ("member", "app"):
            ca.issue(name, names=[*HOSTS, "127.0.0.1"], until=next_year)
        for machine in self.machines[1:]:
            shutil.copytree(first.path(PKI), machine.path(PKI))
        members = ",".join(f"{host}=https://{host}:2380" for host in HOSTS)
        for host, machine in zip(HOSTS, self.machines, strict=True):
            machine.sh(f"chmod -R go= {PKI}; mkdir /etc/e2d /var/lib/e2d")
            tls = "".join(
                f" --{side}trusted-ca-file ca.crt --{side}client-cert-auth"
                f" --{side}cert-file member.crt --{side}key-file member.key"
                for side in ("", "peer-")
            )
            machine.start(
                f"cd {PKI}; ETCD_MAX_TXN_OPS=300 exec etcd --name {host} {tls}"
                f" --data-dir /var/lib/etcd --initial-cluster {members}"
                f" --listen-client-urls https://{host}:2379,https://127.0.0.1:2379"
                f" --advertise-client-urls https://{host}:2379"
                f" --listen-peer-urls https://0.0.0.0:2380"
                f" --initial-advertise-peer-urls https://{host}:2380"
                " --auto-compaction-retention 2 --bcrypt-cost 4",
                "",
            )
        until(
            "etcd serves", lambda: not first.run(f"{ETCDCTL} get x").returncode, SECONDS
        )
        for words in (
            *("user add root:sesame", "user add app --no-password", "role add app"),
            "role grant-permission app --prefix readwrite /app/",
            *("user grant-role app app", "auth enable"),
        ):
            first.sh(f"{ETCDCTL} {words}")
        self.members = first.sh(f"{LOGIN} {ETCDCTL} member list")
        self.writer = first.start(f"touch acknowledged; {WRITER}", "OK")

    def hand_over(self, printed) -> None:
        """Follow the first machine's steps, and those that they lead to."""
        first, *others = self.machines
        *_, own, (further,), last = steps_in(printed)
        type_in(first, own)
        forgotten = others[1].run(f"{LOGIN} {TAKE_OVER} --store other").stdout
        self.assertIn("a new gossip key would not fit", forgotten)
        node = re.search(r"Wrote (\S+)", printed)[1]
        for machine in others:
            self.await_write()
            shutil.copytree(first.path(f"/srv/{node}"), machine.path("/srv/first"))
            own, same = steps_in(machine.sh(further))
            self.assertEqual(same, last)
            type_in(machine, own)
        until(
            "all are well",
            lambda: first.run("e2d status --full").stdout.count(" well") >= 3,
            SECONDS,
            1,
        )
        self.assertEqual(first.status()["pause"]["by"], "recovery.observe")
        for machine in self.machines:
            type_in(machine, last)
        self.await_write()

    def acknowledged(self):
        """The keys that the writer has written."""
        return set(self.first.path("/srv/acknowledged").read_text().split())

    def await_write(self) -> None:
        """Wait until the application has written again."""
        before = self.acknowledged()
        until("the application writes", lambda: self.acknowledged() > before, SECONDS)

    def keys(self, machine):
        """The application's keys."""
        return set(machine.sh(f"{ETCDCTL} get --prefix /app/ --keys-only").split())

    def assert_taken_over(self) -> None:
        """The members, the users, the settings and all writes are as before."""
        first = self.first
        first.sh(f"kill {self.writer}; e2d wait --for backed-up")
        self.assertEqual(self.acknowledged() - self.keys(first), set())
        self.assertEqual(first.sh(f"{LOGIN} {ETCDCTL} member list"), self.members)
        self.assertIn("permission denied", first.run(f"{ETCDCTL} put x y").stdout)
        self.assertFalse((self.store / "new-cluster.json").exists())
        for machine in self.machines:
            command = machine.sh("pgrep -ax etcd")
            self.assertIn("--max-txn-ops=300", command)
            self.assertIn("--auto-compaction-retention=7200s", command)
            status = machine.status()
            self.assertIsNone(status["pause"])
            self.assertEqual(status["settings"]["differences"], [])
            warnings = [w for w in own_warnings(status) if not re.search(AS_BEFORE, w)]
            self.assertEqual(warnings, [])

    def test_after_agent(self) -> None:
        """The store and the key go on, and the agent's backups can be restored."""
        self.start_cluster()
        first, second, _ = self.machines
        first.sh(f"{LOGIN} e2d init --agent --store /mnt --name orders; touch keep/own")
        shutil.copytree(first.path("/srv/node"), second.path("/srv/agent"))
        for machine, node in ((first, "node"), (second, "agent")):
            start = "systemctl enable --now e2d-agent"
            type_in(machine, [f"cp -r {node}/. /etc/e2d", start])
        until("it backs up", lambda: (first.status() or {}).get("ready"), SECONDS, 1)
        put = json.loads(first.sh(f"{ETCDCTL} put /app/old agent -w json"))
        revision = put["header"]["revision"]
        fetch = f"e2d snapshot fetch --output old.db --revision {revision}"
        until("it is stored", lambda: not first.run(fetch).returncode, SECONDS, 1)

        printed = first.sh(TAKE_OVER)
        for machine in self.machines:
            type_in(machine, steps_in(printed)[1])
        self.hand_over(printed)
        self.assert_taken_over()

        self.assertIn("e2d runs this cluster", first.sh("cat keep/README keep/own"))
        first.sh("cmp keep/agent/pki/backup.key keep/node/pki/backup.key")
        first.sh("cd keep; e2d snapshot verify -c node/e2d.yaml --drill")
        first.sh(f"{ETCDCTL} put /app/old daemon")
        third = self.machines[2]  # it never had an agent
        restore = f"e2d snapshot restore --revision {revision} --yes"
        third.sh(f"{restore} -c /etc/e2d/e2d.yaml")
        third.sh("e2d wait --for serving")
        self.assertEqual(third.sh(f"{ETCDCTL} get /app/old"), "/app/old\nagent\n")

    @long
    def test_without_agent(self) -> None:
        """The new backups outlive all machines, with the steps of the README."""
        self.start_cluster(line_at_hand("3.5"))
        self.hand_over(self.first.sh(f"{LOGIN} {TAKE_OVER} --store /mnt"))
        self.assert_taken_over()

        written = self.acknowledged()
        readme = self.first.sh("cat keep/README").partition("If all machines")[2]
        for machine in self.machines:
            machine.sh("kill -KILL $(</run/e2d.pid) $(pgrep -x etcd)")
        for machine in self.machines:
            machine.sh("rm -r /var/lib/e2d/* /etc/e2d/*")
            steps = re.findall(r"(?m)^ {5}(.*)", readme)
            type_in(machine, [f"cd keep; {step}" for step in steps])
        self.first.sh("e2d wait --for serving")
        self.assertEqual(written - self.keys(self.first), set())
