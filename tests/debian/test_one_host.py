"""The package and its service on one machine."""

from __future__ import annotations

import json
import re

from tests.debian.hosts import APT, DebianTestCase, Host, package
from tests.debian.manual import commands, follow
from tests.docs.pages import blocks
from tests.harness.stories import step
from tests.options import long

CONFIG = "/etc/e2d/e2d.yaml"
MODE = "stat -c %U:%G:%a"
GET = "etcdctl get kept --print-value-only"


def start_alone(host: Host) -> None:
    """Choose a cluster of one in the example, and start it."""
    host.sh(f"sed -i s/CHOOSE/1/ {CONFIG}")
    follow(host, "Starting without e2d init")
    host.wait_serving()


class LifeTests(DebianTestCase):
    """From the installation to the purge."""

    def test_life(self) -> None:
        """Each step is a method below, since a host takes long to make."""
        host = self.host()
        self.install_beside_etcd(host)
        self.example_is_not_started(host)
        self.waits_for_the_ports(host)
        self.unit_is_sound(host)
        self.etcd_outlives_e2d(host)
        self.upgrade_leaves_etcd(host)
        self.other_user_keeps_access(host)
        self.purge_keeps_data(host)

    @step
    def install_beside_etcd(self, host: Host) -> None:
        """Debian's etcd runs on, and apt says what to do."""
        said = host.install(package())
        self.assertIn(commands("Debian's own Python and etcd")[1], said)
        self.assertIn("e2d init --help", said)
        self.assertEqual(host.unit("UnitFileState"), "disabled")
        self.assertEqual(host.unit("ActiveState"), "inactive")
        self.assertEqual(host.sh(f"{MODE} {CONFIG}"), "root:e2d:640")
        host.sh("etcdctl put theirs yes")

    @step
    def example_is_not_started(self, host: Host) -> None:
        """Neither by the service nor by hand."""
        self.assertEqual(host.attempt("systemctl start e2d").code, 1)
        host.wait("journalctl -t e2d | grep 'not configured yet'")
        done = host.attempt(f"twistd3 -n --pidfile= e2d -c {CONFIG}")
        self.assertEqual(done.code, 2)
        self.assertIn("requiredClusterSize", done.out)
        self.assertEqual(host.sh("ls -A /var/lib/e2d"), "")

    @step
    def waits_for_the_ports(self, host: Host) -> None:
        """Started beside Debian's etcd, it leaves that alone, and serves after it."""
        host.sh(f"sed -i s/CHOOSE/1/ {CONFIG}")
        host.sh(f"chown root: {CONFIG}; chmod 600 {CONFIG}")  # as a copy is
        follow(host, "Starting without e2d init")
        host.wait("systemctl show e2d | grep 'StatusText=NOT serving.*:23[78]'")
        self.assertEqual(host.sh("etcdctl get '' --prefix --keys-only"), "theirs")
        self.reloads_while_it_waits(host)
        host.sh(commands("Debian's own Python and etcd")[1])
        host.wait_serving()
        host.sh("etcdctl put kept yes")

    def reloads_while_it_waits(self, host: Host) -> None:
        """A changed file is read although systemd holds the reload back."""
        host.sh(f"echo 'compactionInterval: 7m' >>{CONFIG}")
        host.sh("systemctl reload --no-block e2d")
        host.wait("journalctl -t e2d | grep 'Reloaded compactionInterval'")
        host.sh(*blocks("systemd", "sh"))
        host.wait("journalctl -t e2d | grep 'Reloaded: nothing has changed'")
        self.assertEqual(host.unit("ActiveState"), "activating")

    @step
    def unit_is_sound(self, host: Host) -> None:
        """It is understood, confined, and says what ``e2d status`` says."""
        self.assertEqual(host.sh("systemd-analyze verify --man=no e2d.service"), "")
        self.assertIn("/var/lib/e2d", host.unit("RequiresMountsFor").split())
        verdict = host.sh("systemd-analyze security e2d")
        self.assertLess(float(re.findall(r"e2d.service: ([\d.]+)", verdict)[0]), 3)
        self.assertEqual(host.sh("ps -o user= -C e2d,etcd"), "e2d\ne2d")
        host.wait(
            'e2d status | xargs -d"\n" | grep -F "$(systemctl show -P StatusText e2d)"'
        )
        host.sh("systemctl reload e2d; ls /var/lib/e2d-host/breadcrumb-*")

    @step
    def etcd_outlives_e2d(self, host: Host) -> None:
        """The next e2d adopts it."""
        etcds = host.etcds()
        host.sh(f"kill -KILL {host.unit('MainPID')}")
        host.wait("systemctl show e2d | grep NRestarts=1")
        host.wait_serving()
        self.assertEqual(host.etcds(), etcds)

    @step
    def upgrade_leaves_etcd(self, host: Host) -> None:
        """Neither the service nor etcd is restarted. Open files are closed."""
        files = f"{CONFIG} /etc/e2d.conf"
        host.sh(f"touch {files}; chown root: {files}; chmod 644 {files}")
        before = (host.unit("InvocationID"), host.etcds())
        self.assertIn("has taken over", host.install(f"--reinstall {package()}"))
        host.wait_serving()
        self.assertEqual((host.unit("InvocationID"), host.etcds()), before)
        self.assertEqual(host.sh(f"{MODE} {files}"), "root:e2d:640\nroot:root:640")
        host.sh("rm /etc/e2d.conf")

    @step
    def other_user_keeps_access(self, host: Host) -> None:
        """A file stays open if its data directory shows that another user needs it."""
        file = "/etc/e2d/copy.yaml"
        host.write(file, 'dataDir: "/srv/other" # not the usual one\n')
        host.sh(f"install -d -o nobody /srv/other; chmod 644 {file}")
        protect = f"/usr/libexec/e2d/setup protect >/dev/null; {MODE} {file}"
        self.assertEqual(host.sh(protect), "root:root:644")
        self.assertEqual(host.sh(f"chown e2d /srv/other; {protect}"), "root:e2d:640")
        host.sh(f"rm {file}")

    @step
    def purge_keeps_data(self, host: Host) -> None:
        """Unless it is asked to drop it; Debian's etcd keeps its own even then."""
        host.sh(f"{APT} remove e2d")
        self.assertEqual(host.etcds(), [])
        self.assertIn("is kept", host.sh(f"{APT} purge e2d"))
        host.sh("test ! -e /etc/e2d")
        host.install(package())
        start_alone(host)
        self.assertEqual(host.sh(GET), "yes")
        host.write("/var/lib/e2d/backup", "not e2d's")
        follow(host, "Remove")
        host.sh("rm /var/lib/e2d/backup; rmdir /var/lib/e2d")
        self.assertEqual(
            host.sh("find /var/lib /etc /usr -name '*e2d' -o -name 'e2d*'"), ""
        )
        self.assertIn("yes", host.sh("systemctl start etcd; etcdctl get theirs"))


@long
class ServiceTests(DebianTestCase):
    """What else may happen to the service."""

    def test_watchdog_and_stop_of_a_hung_e2d(self) -> None:
        """The watchdog leaves etcd running, a stop does not."""
        host = self.installed()
        host.sh("""
            mkdir /etc/systemd/system/e2d.service.d; cd $_
            printf '[Service]\nWatchdogSec=10\nTimeoutStopSec=10\n' >short.conf
        """)
        start_alone(host)
        etcds = host.etcds()
        host.sh(f"kill -STOP {host.unit('MainPID')}")
        host.wait("systemctl show e2d | grep NRestarts=1")
        host.wait_serving()
        self.assertIn("Watchdog timeout", host.journal())
        self.assertEqual(host.etcds(), etcds)
        # PTRACE_ATTACH stops it for good; SIGSTOP only until systemd sends SIGCONT.
        host.sh(f"""python3 -c 'import ctypes, os
assert ctypes.CDLL(None).ptrace(16, {host.unit("MainPID")}, 0, 0) == 0
os.system("systemctl stop e2d")'""")
        self.assertEqual(host.etcds(), [])
        self.assertIn("without stopping etcd", host.journal())

    def test_bad_configuration_after_a_crash(self) -> None:
        """Etcd serves on, until the package is removed."""
        host = self.installed()
        start_alone(host)
        host.sh(f"echo 'no: key' >>{CONFIG}")
        self.assertIn("has errors", host.install(f"--reinstall {package()}"))
        host.sh(f"kill -KILL {host.unit('MainPID')}")
        host.wait("systemctl show e2d | grep ExecMainStatus=2; systemctl is-failed e2d")
        host.sh(f"etcdctl put kept yes; {APT} remove e2d")
        host.wait("! pgrep -x etcd")

    def test_reload_before_the_first_quorum(self) -> None:
        """The manual's command returns, has the peers read, and does not reach etcd."""
        host = self.installed()
        (reload,) = blocks("systemd", "sh")
        peers = "/etc/e2d/peers"
        host.write(peers, "10.77.0.98\n")
        host.sh(f"""
            sed -i s/CHOOSE/1/ {CONFIG}
            echo 'discovery: {{type: file, file: {peers}, interval: 1h}}' >>{CONFIG}
            echo 'insecure: true' >>{CONFIG}
            systemctl start --no-block e2d
            systemd-run --no-block -u client -p After=e2d.service sleep infinity
        """)
        host.wait("e2d status --full | grep 10.77.0.98")
        host.sh(f"echo 10.77.0.99 >{peers}")
        # systemd makes a reload a part of the start, which goes on waiting.
        host.sh("systemctl reload --no-block e2d")
        self.assertRegex(host.sh("systemctl list-jobs"), r"e2d.service +start ")
        host.sh(reload)
        host.wait("e2d status --full | grep 10.77.0.99")
        self.assertEqual(host.unit("ActiveState"), "activating")
        self.assertRegex(host.sh("systemctl list-jobs"), r"client.service +start +wait")

        host.sh(f"echo 10.77.0.1 >{peers}; {reload}")
        host.wait("systemctl is-active client")
        before = (host.unit("MainPID"), host.etcds())
        host.sh(f"echo 'compactionInterval: 7m' >>{CONFIG}; {reload}")
        host.wait("journalctl -t e2d | grep 'Reloaded compactionInterval'")
        host.sh("etcdctl put kept yes")
        self.assertEqual((host.unit("MainPID"), host.etcds()), before)

    def test_volume_not_mounted(self) -> None:
        """No empty cluster is created on the disk below it."""
        host = self.installed()
        host.sh("mount -t tmpfs volume /var/lib/e2d")
        start_alone(host)
        host.wait("ls /var/lib/e2d-host/breadcrumb-*")
        host.sh(
            "systemctl stop e2d; umount /var/lib/e2d; systemctl start --no-block e2d"
        )
        host.wait("e2d status --full | grep mounted")
        self.assertEqual(host.etcds(), [])

    def test_restore(self) -> None:
        """The confined service takes a backup, and restores it for root."""
        host = self.installed()
        host.sh(f"""
            install -d -o e2d /srv/backups
            echo 'snapshot: {{file: "file:///srv/backups/",' >>{CONFIG}
            echo '  encryption: false}}' >>{CONFIG}
            echo 'network: lo' >>{CONFIG}
        """)
        start_alone(host)
        host.sh("etcdctl put kept yes")
        version = json.loads(host.sh("e2d snapshot save --json 2>/dev/null"))["version"]
        host.sh("etcdctl del kept")
        self.assertEqual(host.sh("find /srv/backups /var/lib/e2d ! -user e2d"), "")
        host.sh(f"e2d snapshot restore {version} --yes -c {CONFIG}")
        host.wait(f"{GET} | grep yes")

    def test_twistd(self) -> None:
        """``twistd3 e2d -c`` serves, without a complaint about its plugin cache."""
        host = self.installed()
        host.sh(f"""
            sed -i s/CHOOSE/1/ {CONFIG}; cd /var/lib/e2d
            runuser -u e2d -- twistd3 e2d -c {CONFIG}
        """)
        host.wait(f"e2d status -c {CONFIG}; etcdctl put kept yes")
        self.assertNotIn("cache", host.sh("cat /var/lib/e2d/twistd.log"))

    def test_files_of_the_original(self) -> None:
        """Its file and its variables are used, on data that was root's."""
        host = self.host()
        host.write("/etc/e2d.yaml", "dataDir: /var/lib/etcd\n")
        host.sh("systemctl mask etcd")
        self.assertIn("uses /etc/e2d.yaml", host.install(package()))
        host.sh("systemd-run -u as-root -p Type=notify e2d run -c /etc/e2d.yaml")
        host.sh("etcdctl put kept yes; systemctl stop as-root")
        follow(host, "In place of Go e2d")
        host.wait(f"{GET} | grep yes")
        host.sh("mv /etc/e2d.yaml /etc/other.yaml")
        for line in (
            "E2D_CONFIG_ARGS=--config=/etc/other.yaml",
            "E2D_DATA_DIR=var/lib/etcd",
        ):
            host.write("/etc/e2d.conf", f"{line}\n")
            self.assertEqual(host.sh(f"systemctl restart e2d; {GET}"), "yes")
        done = host.attempt(f"sed -i s/CHOOSE/1/ {CONFIG}; systemctl restart e2d")
        host.wait("journalctl -t e2d | grep 'two configurations'")
        self.assertEqual((done.code, host.sh("ls -A /var/lib/e2d")), (1, ""))
