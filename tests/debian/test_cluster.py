"""Three machines with the package."""

from __future__ import annotations

import json

from e2d import __version__
from tests.debian.hosts import APT, SHARED, DebianTestCase, Host, package_of
from tests.debian.manual import (
    configuration,
    follow,
    released_configuration,
)
from tests.harness.nodes.releases import (
    PREVIOUS,
    PREVIOUS_VERSION,
)
from tests.harness.watching import until
from tests.options import long, scaled

LOWER_VERSION = """
sed -i '1s/(.*)/(0.0.1)/' debian/changelog
sed -i 's/^__version__ = .*/__version__ = "0.0.1"/' e2d/__init__.py
"""


@long
class ClusterTests(DebianTestCase):
    """From the installation to the purge, as the manual has it."""

    def test_life(self) -> None:
        """Each step is a method below."""
        before = package_of("HEAD~", LOWER_VERSION)
        self.hosts = first, *others = [self.host(number) for number in (15, 16, 17)]
        for host in self.hosts:
            follow(host, "Debian's own Python and etcd", before)
            host.write("/etc/e2d/e2d.yaml", configuration())
        self.boots_without_peers(first)
        for host in others:
            follow(host, "Starting without e2d init")
        self.wait_whole()
        first.sh("etcdctl put kept yes")
        self.upgrade_and_kill_under_load("0.0.1")
        self.reboot_the_leader()
        for host in self.hosts:
            host.sh(f"{APT} remove e2d; {APT} purge e2d; test -d /var/lib/e2d/member")
            self.assertEqual(host.etcds(), [])

    def test_from_last_release(self) -> None:
        """Its package is upgraded with no question asked, and the leader reboots."""
        self.upgrade()
        self.assert_complete()
        self.reboot_the_leader()

    def assert_complete(self) -> None:
        """This e2d works without the old version's libraries."""
        host = self.hosts[0]
        host.sh(f"{APT} autopurge; systemctl restart e2d")
        self.wait_whole()
        host.sh("e2d snapshot save; e2d snapshot verify --drill")

    def upgrade(self) -> None:
        """The configuration and the data stay; old and new backups can be restored."""
        released, store = package_of(PREVIOUS), f"{SHARED}/backups-upgraded"
        snapshot = f'snapshot: {{file: "file://{store}/", encryption: false}}'
        settings = f"{released_configuration()}\n{snapshot}"
        self.hosts = first, *_ = [self.host(number) for number in (15, 16, 17)]
        for host in self.hosts:
            follow(host, "Debian's own Python and etcd", released)
            host.sh(f"install -d -o e2d {store}")
            host.write("/etc/e2d/e2d.yaml", settings)
            follow(host, "Starting without e2d init")
        self.wait_whole()
        first.sh("etcdctl put kept yes")
        saved = first.sh("e2d snapshot save -c /etc/e2d/e2d.yaml --json 2>/dev/null")
        old = json.loads(saved)["version"]
        self.upgrade_and_kill_under_load(PREVIOUS_VERSION)
        for host in self.hosts:
            self.assertEqual(host.sh("cat /etc/e2d/e2d.yaml"), settings.strip())
            self.assertIn("yes", host.sh("etcdctl get kept"))
            self.assert_no_traceback(host)
        first.sh(f"e2d snapshot verify --drill {old}")
        header = json.loads(first.sh("etcdctl put new yes -w json"))["header"]
        first.wait(f"e2d snapshot verify --drill --revision {header['revision']}")

    def wait_whole(self) -> None:
        """Wait until all three serve."""
        for host in self.hosts:
            host.wait_serving()
            host.wait("e2d status --json | grep '\"safe_to_stop\": true'")

    def boots_without_peers(self, host: Host) -> None:
        """The service waits for them, and the boot does not."""
        follow(host, "Starting without e2d init")
        host.reboot()
        host.wait("systemctl show e2d | grep 'StatusText=NOT serving.*10.77.0.17'")
        self.assertEqual(host.unit("ActiveState"), "activating")
        self.assertEqual(host.unit("TimeoutStartUSec"), "infinity")

    def upgrade_and_kill_under_load(self, old_version: str) -> None:
        """No etcd ends, and no write fails."""
        etcds = [host.etcds() for host in self.hosts]
        for host in self.hosts:
            put = f"etcdctl --command-timeout={scaled(60):g}s put a b"
            writes = f"while {put}; do sleep 0.1; done"
            host.sh(f"systemd-run -u writer sh -c '{writes}'")
            self.assertEqual(host.status()["node"]["e2d_version"], old_version)
            said = follow(host, "Upgrading Debian's package")
            self.assertIn(f"Unpacking e2d ({__version__}) over ({old_version})", said)
            self.assertEqual(host.status()["node"]["e2d_version"], __version__)
            host.sh(f"kill -KILL {host.unit('MainPID')}")
            host.wait("systemctl show e2d | grep NRestarts=1")
            self.wait_whole()
            host.sh("systemctl is-active writer; systemctl stop writer")
        self.assertEqual([host.etcds() for host in self.hosts], etcds)

    def reboot_the_leader(self) -> None:
        """It is stopped in order, and comes back as the same member."""
        names = {each.status()["node"]["name"]: each for each in self.hosts}

        def only_leader() -> Host | None:
            leaders = [
                host
                for name, host in names.items()
                if f" {name} is the leader" in host.unit("StatusText")
            ]
            return leaders[0] if len(leaders) == 1 else None

        leader = until("systemd shows one leader", only_leader)
        members = leader.sh("etcdctl member list")
        leader.reboot()
        self.wait_whole()
        self.assertIn("Stopped\n", leader.sh("journalctl -o cat -b -1 -t e2d; echo ."))
        self.assertEqual(leader.sh("etcdctl member list"), members)
        self.assertIn("yes", leader.sh("etcdctl get kept"))
