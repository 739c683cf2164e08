"""The package e2d-agent, on machines that have an etcd of their own."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path

from simulation.certificates import TestAuthority
from tests.debian.hosts import APT, DebianTestCase, Host, package
from tests.debian.manual import commands
from tests.docs.pages import blocks
from tests.options import long

CONFIG = "/etc/e2d/e2d.yaml"
PKI = "/etc/kubernetes/pki/etcd"
INSTALL, *START = commands("The backup agent")
THEIRS = "systemctl show -p InvocationID -p UnitFileState -p ActiveState etcd"
INVOCATION = "systemctl show -P InvocationID e2d-agent"
COPY = """
apiVersion: e2d.crit.sh/v1beta1
snapshot: {file: "file:///srv/b/", encryption: false, copy: {file: "file:///srv/copy/"}}
"""
PUT = "put a b -w fields | grep Revision"
UNIT = f"""\
[Service]
Type=notify
ExecStart=/opt/theirs/usr/bin/etcd --data-dir=/var/lib/etcd --client-cert-auth \
--listen-client-urls=https://127.0.0.1:2379 --trusted-ca-file={PKI}/ca.crt \
--advertise-client-urls=https://127.0.0.1:2379 \
--cert-file={PKI}/server.crt --key-file={PKI}/server.key
"""


def install(host: Host, options: str = "") -> str:
    """Install the package as the manual says."""
    return host.sh(f"cd $(dirname {package()}); {INSTALL} {options}")


def start(host: Host) -> None:
    """Add a store to the example, and start the agent."""
    host.sh(f"""
        install -d -o e2d /srv/b
        echo 'snapshot: {{file: "file:///srv/b/", encryption: false,' >>{CONFIG}
        echo '  drill: {{delay: 1s}}}}' >>{CONFIG}
    """)
    host.sh("\n".join(START))


def await_change(host: Host, etcdctl: str = "etcdctl") -> None:
    """Write, and wait until the store has that revision."""
    revision = host.sh(f"{etcdctl} {PUT}").split()[-1]
    host.wait(f"e2d snapshot verify --revision {revision}")


@long
class AgentTests(DebianTestCase):
    """From the installation to the purge, nothing happens to that etcd."""

    def issue(self, host: Host) -> None:
        """Replace the CA and the certificates with files that only root can read."""
        (directory := Path(self.mktemp())).mkdir()
        authority = TestAuthority.make(directory, datetime.now(UTC))  # noqa: TID251 - for a real etcd
        host.sh(f"rm -rf {PKI}; install -d -m 0700 {PKI}")
        host.write(f"{PKI}/ca.crt", authority.ca.read_text())
        for name in ("server", "healthcheck-client"):
            leaf = authority.issue(name)
            host.write(f"{PKI}/{name}.crt", leaf.cert.read_text())
            host.write(f"{PKI}/{name}.key", leaf.key.read_text())
        host.sh(f"chmod 0600 {PKI}/*")

    def test_beside_a_unit_with_roots_keys(self) -> None:
        """It reads them, also new ones, and an upgrade restarts only the agent."""
        host = self.host()
        etcdctl = (
            f"/opt/theirs/usr/bin/etcdctl --cacert={PKI}/ca.crt"
            f" --cert={PKI}/server.crt --key={PKI}/server.key"
        )
        self.issue(host)
        host.write("/etc/systemd/system/etcd.service", UNIT)
        host.sh(
            "for e in /var/cache/apt/archives/etcd-*; do dpkg -x $e /opt/theirs; done"
        )
        before = host.sh(f"systemctl start etcd; {THEIRS}")
        self.assertNotIn("Inst etcd", install(host, "--simulate --install-recommends"))
        self.assertIn(START[-1], install(host))
        self.assertEqual(host.sh(INVOCATION), "")
        self.assertEqual(
            host.sh("systemd-analyze verify --man=no e2d-agent.service"), ""
        )
        host.sh(f"sed -i '/^#caCert/,/^$/s/^#//' {CONFIG}")
        start(host)
        host.wait("e2d status --full | grep 'no drill runs'")
        self.assertEqual(host.sh("ps -o user=,oomadj= -C e2d").split(), ["e2d", "900"])

        host.sh(f"echo 'etcd: {{binary: /opt/theirs/usr/bin/etcd}}' >>{CONFIG}")
        old = host.sh(INVOCATION)
        install(host, "--reinstall")
        self.assertNotEqual(new := host.sh(INVOCATION), old)
        host.wait_drilled()
        self.assertEqual(host.sh(THEIRS), before)

        self.issue(host)
        before = host.sh(f"systemctl restart etcd; {THEIRS}")
        await_change(host, etcdctl)
        self.assertEqual(host.sh(INVOCATION), new)
        host.sh(f"{APT} autopurge e2d-agent; ls /var/lib/etcd/member; ! pgrep -x e2d")
        self.assertEqual(host.sh(THEIRS), before)

    def test_beside_debians_etcd(self) -> None:
        """It works without the capability, and refuses a file that would run etcd."""
        host = self.host()
        host.install("etcd-server etcd-client")
        before = host.sh(THEIRS)
        install(host)
        host.sh(f"mkdir {(edits := '/etc/systemd/system/e2d-agent.service.d')}")
        host.write(f"{edits}/override.conf", *blocks("packages", "ini"))
        start(host)
        host.wait_drilled()
        host.sh("e2d snapshot save; systemctl reload e2d-agent")
        await_change(host)
        host.write("/etc/e2d/copy.yaml", COPY)
        host.sh("install -d -o e2d /srv/copy")
        host.sh(blocks("copies", "sh")[0])
        host.sh("ls /srv/copy/*/*/head.json; systemctl is-active e2d-copy.timer")
        self.assertEqual(host.sh("find /srv/b /var/lib/e2d ! -user e2d"), "")

        host.sh("systemctl stop e2d-agent")
        install(host, "--reinstall")
        self.assertEqual(
            host.attempt("systemctl is-active e2d-agent").out, "inactive\n"
        )
        host.sh(f"sed -i s/BackupAgent/Configuration/ {CONFIG}")
        host.attempt("systemctl start e2d-agent")
        host.wait("journalctl -t e2d | grep 'needs .kind: BackupAgent'")

        host.install(f"-o Dpkg::Options::=--force-confold {package()}")
        host.sh(f"{APT} purge e2d-agent; grep /srv/b {CONFIG}; e2d --version")
        self.assertEqual(host.sh(THEIRS), before)

    def test_stops_before_etcd(self) -> None:
        """When both stop together, as at a shutdown, the last write is backed up."""
        host = self.host()
        host.install("etcd-server etcd-client")
        host.sh("systemctl cat etcd | grep -v ^Alias >/etc/systemd/system/k3s.service")
        install(host)
        start(host)
        host.wait_drilled()
        show = "systemctl show --value -p"
        for unit in ("etcd", "k3s"):
            host.sh(f"systemctl enable --now {unit} e2d-agent")
            await_change(host)
            # As shutdown.target does. `systemctl stop` queues one unit after the other.
            both = f"'{unit}.service e2d-agent.service'"
            stop = f"systemd-run -q --wait -p Conflicts={both} -p After={both} true"
            revision = host.sh(f"etcdctl {PUT}; {stop}").split()[-1]
            self.assertLess(
                int(host.sh(f"{show} InactiveEnterTimestampMonotonic e2d-agent")),
                int(host.sh(f"{show} ActiveExitTimestampMonotonic {unit}")),
            )
            host.sh(f"e2d snapshot verify --revision {revision}")
