"""Three machines with the package."""

from __future__ import annotations

from twisted.trial.unittest import SkipTest

from e2d import __version__
from tests.debian.hosts import APT, SHARED, DebianTestCase, Host, builder
from tests.debian.manual import configuration, follow
from tests.harness.clusters import long
from tests.harness.environments import run, workshop
from tests.packaging.tree import ROOT


def package_before() -> str:
    """The package of the commit before this one, with a lower version."""
    archive = workshop() / "before.tar"
    if run("git", "archive", "-o", archive, "HEAD~", cwd=ROOT).code != 0:
        raise SkipTest("there is no earlier commit")
    return (
        builder()
        .sh(f"""
        mkdir {SHARED}/before; cd $_; tar xf ../before.tar
        sed -i '1s/(.*)/(0.0.1)/' debian/changelog
        sed -i 's/^__version__ = .*/__version__ = "0.0.1"/' e2d/__init__.py
        make -s deb
    """)
        .split()[-1]
    )


@long
class ClusterTests(DebianTestCase):
    """From the installation to the purge, as the manual has it."""

    def test_life(self) -> None:
        """Each step is a method below."""
        before = package_before()
        self.hosts = first, *others = [self.host(number) for number in (15, 16, 17)]
        for host in self.hosts:
            follow(host, "Install", before)
            host.write("/etc/e2d/e2d.yaml", configuration())
        self.boots_without_peers(first)
        for host in others:
            follow(host, "Start")
        self.wait_whole()
        first.sh("etcdctl put kept yes")
        self.upgrade_and_kill_under_load()
        self.reboot_the_leader()
        for host in self.hosts:
            host.sh(f"{APT} remove e2d; {APT} purge e2d; test -d /var/lib/e2d/member")
            self.assertEqual(host.etcds(), [])

    def wait_whole(self) -> None:
        """Wait until all three serve."""
        for host in self.hosts:
            host.wait_serving()
            host.wait("e2d status --json | grep '\"safe_to_stop\": true'")

    def boots_without_peers(self, host: Host) -> None:
        """The service waits for them, and the boot does not."""
        follow(host, "Start")
        host.reboot()
        host.wait("systemctl show e2d | grep 'StatusText=NOT serving.*10.77.0.17'")
        self.assertEqual(host.unit("ActiveState"), "activating")
        self.assertEqual(host.unit("TimeoutStartUSec"), "infinity")

    def upgrade_and_kill_under_load(self) -> None:
        """No etcd ends, and no write fails."""
        etcds = [host.etcds() for host in self.hosts]
        for host in self.hosts:
            writes = "while etcdctl --command-timeout=60s put a b; do sleep 0.1; done"
            host.sh(f"systemd-run -u writer sh -c '{writes}'")
            self.assertEqual(host.status()["node"]["e2d_version"], "0.0.1")
            follow(host, "Upgrade")
            self.assertEqual(host.status()["node"]["e2d_version"], __version__)
            host.sh(f"kill -KILL {host.unit('MainPID')}")
            host.wait("systemctl show e2d | grep NRestarts=1")
            self.wait_whole()
            host.sh("systemctl is-active writer; systemctl stop writer")
        self.assertEqual([host.etcds() for host in self.hosts], etcds)

    def reboot_the_leader(self) -> None:
        """It is stopped in order, and comes back as the same member."""
        (leader,) = [
            each
            for each in self.hosts
            if f" {each.status()['node']['name']} is the leader"
            in each.unit("StatusText")
        ]
        members = leader.sh("etcdctl member list")
        leader.reboot()
        self.wait_whole()
        self.assertIn("Stopped\n", leader.sh("journalctl -o cat -b -1 -t e2d; echo ."))
        self.assertEqual(leader.sh("etcdctl member list"), members)
        self.assertIn("yes", leader.sh("etcdctl get kept"))
