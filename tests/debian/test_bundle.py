"""The self-contained packages under systemd."""

from __future__ import annotations

import json

from e2d import __version__
from tests.debian.bundles import (
    AGENT,
    BIN,
    CONFIG,
    GET,
    GLIBC_SPEC,
    NEXT_BUILD,
    BundleTestCase,
    add_store,
    deb,
    deb_of,
    next_build,
    processes,
    program,
    rpm,
    start,
)
from tests.debian.hosts import APT, SHARED, Host, package, package_of
from tests.debian.manual import (
    commands,
    configuration,
    released_configuration,
)
from tests.harness.nodes.releases import (
    PREVIOUS,
    PREVIOUS_VERSION,
)
from tests.options import long, scaled

KEEP = "-o Dpkg::Options::=--force-confold"
PROGRAMS = "find /opt /usr -name '*e2d' -o -name 'e2d*' -o -lname '/opt/e2d/*'"
OLD_CODE = "find /usr/lib/python3 -name 'e2d*'"
METRICS = r"""python3 -c '
import socket
daemon = socket.socket(socket.AF_UNIX)
daemon.connect("/run/e2d/e2d.sock")
daemon.sendall(b"GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n")
print(daemon.makefile().read())
'"""
WRITER = f"""
count=0
while etcdctl --command-timeout={scaled(60):g}s put $1/$((count += 1)) x; do
    echo $1/$count >>/root/written
    sleep 0.1
done
"""


@long
class WithoutPythonTests(BundleTestCase):
    """The debs on a Debian that has only apt and systemd."""

    def test_cluster(self) -> None:
        """Three machines serve, back up and drill."""
        hosts = first, _, last = [self.bare_host(number) for number in (15, 16, 17)]
        for host in hosts:
            host.sh(f"dpkg -i {deb()}")
            self.assertEqual(host.sh("find /usr/bin -name 'python*'"), "")
            host.write(CONFIG, configuration())
            add_store(host, f"{SHARED}/backups-bundle")
        start(*hosts)
        first.sh(f"{BIN}/etcdctl put kept yes; e2d snapshot save")
        first.wait_drilled()
        last.reboot()
        last.wait("e2d status | grep '3 of 3 voters'")
        self.assertEqual(last.sh(GET), "yes")
        last.sh("e2d snapshot verify --drill")

    def test_from_last_release(self) -> None:
        """The old deb's etcd, data and backups stay."""
        host = self.bare_host()
        host.install(f"procps {deb_of(PREVIOUS)}")
        add_store(host)
        self.start_alone(host)
        host.wait_drilled()
        old = json.loads(host.sh("e2d snapshot save --json 2>/dev/null"))["version"]
        host.wait("e2d status --json | grep -F '\"jobs\": []'")
        self.assertEqual(host.status()["node"]["e2d_version"], PREVIOUS_VERSION)

        release = f"/opt/e2d/releases/{__version__}-"
        self.replace(host, f"{APT} install {deb()}", release)
        host.sh(f"e2d snapshot verify --drill {old}; systemctl restart e2d")
        host.wait_serving()
        self.assertIn(release, program(host, processes(host)[1]))
        self.assertEqual(host.sh(GET), "yes")

    def test_life(self) -> None:
        """An upgrade, a change to the agent and back, and a purge on Debian 12."""
        self.life(self.bare_host())

    def life(self, host: Host) -> None:
        """The data and the configuration stay, and no program does."""
        host.install(deb())
        self.start_alone(host)
        host.sh("/usr/local/bin/etcdctl get kept; /usr/local/bin/etcdutl version")
        host.sh("grep CycloneDX /opt/e2d/current/sbom.cdx.json")
        host.install("procps")
        self.replace(host, f"{APT} install {next_build('e2d.deb')}", NEXT_BUILD)
        self.assertEqual(host.sh("ls /opt/e2d/releases"), NEXT_BUILD)
        host.sh(f"kill -KILL {processes(host)[1]}")
        host.wait(GET)
        self.assertIn(NEXT_BUILD, program(host, processes(host)[1]))

        host.install(f"{KEEP} {deb('e2d-agent')}")
        self.assertEqual(host.attempt("pgrep -u e2d").out, "")
        host.sh(f"{APT} purge e2d; e2d --version")
        host.install(f"{KEEP} {deb()}")
        host.sh(f"{APT} purge e2d-agent")
        add_store(host)
        start(host)
        self.assertEqual(host.sh(GET), "yes")
        host.wait_drilled()

        host.sh(f"/opt/e2d/bin/twistd e2d --help; {APT} remove e2d")
        self.assertEqual((host.sh(PROGRAMS), host.etcds()), ("", []))
        host.sh(f"ls {CONFIG} /var/lib/e2d/member")
        host.sh("\n".join(commands("Remove")))
        self.assertEqual(host.sh("find /etc /var/lib -name 'e2d*'"), "")

    def test_agent(self) -> None:
        """It drills with its own etcd, and an upgrade restarts it only if it runs."""
        host = self.bare_host()
        host.install(deb("e2d-agent"))
        self.assertEqual(host.sh(AGENT), "")
        host.sh("""
            cp /opt/e2d/current/runtime/libexec/e2d/etcd/3.6/etcd /srv/
            systemd-run --unit theirs -p Type=notify /srv/etcd --data-dir /srv/data \
                --{listen,advertise}-client-urls=http://127.0.0.1:2379 \
                --{listen,initial-advertise}-peer-urls=http://127.0.0.1:2380 \
                --initial-cluster=default=http://127.0.0.1:2380
        """)
        add_store(host)
        host.sh("systemctl enable --now e2d-agent")
        host.wait_drilled()
        before = host.sh(AGENT)
        host.install(next_build("e2d-agent.deb"))
        self.assertNotIn(host.sh(AGENT), (before, ""))
        self.assertEqual(host.sh("ls /opt/e2d/releases"), NEXT_BUILD)
        host.wait("e2d status")
        host.sh(f"systemctl stop e2d-agent; dpkg -i {deb('e2d-agent')}")
        self.assertNotEqual(host.attempt("systemctl is-active e2d-agent").code, 0)
        host.sh(f"{APT} purge e2d-agent; systemctl is-active theirs")
        self.assertEqual(host.sh(f"{PROGRAMS}; find /etc -name 'e2d*'"), "")

    def test_prefix_in_use(self) -> None:
        """A user's own e2d in /opt/e2d is refused before anything changes."""
        host = self.bare_host()
        before = host.sh(f"install -D /bin/true /opt/e2d/bin/e2d; {PROGRAMS}")
        self.assertIn("another installation", host.attempt(f"dpkg -i {deb()}").out)
        self.assertEqual(host.sh(PROGRAMS), before)

    def test_opt_is_a_link(self) -> None:
        """The package works behind the link, which a removal leaves."""
        host = self.bare_host()
        host.sh(f"mv /opt /srv/; ln -s srv/opt /opt; dpkg -i {deb()}; e2d --version")
        host.sh("dpkg --remove e2d")
        self.assertEqual(host.sh("readlink /opt; ls -A /opt/"), "srv/opt")

    def test_without_sysusers_and_debconf(self) -> None:
        """The package needs neither."""
        host = self.bare_host()
        host.sh("rm /bin/systemd-sysusers /usr/share/debconf/confmodule")
        host.sh(f"dpkg -i {deb()}")
        self.start_alone(host)
        self.assertIn("is kept", host.sh("dpkg --purge e2d"))


@long
class TakeoverTests(BundleTestCase):
    """Between Debian 13's own packages and the self-contained ones."""

    def test_from_last_release(self) -> None:
        """No write fails or is lost, and the cluster stays on etcd 3.5."""
        released = package_of(PREVIOUS)
        hosts = [self.installed(number, released) for number in (15, 16, 17)]
        for host in hosts:
            host.write(CONFIG, released_configuration())
        start(*hosts)
        for host in hosts:
            self.take_over(host)
        hosts[0].wait("e2d status --json | grep '\"safe_to_stop\": true'")
        hosts[0].sh("e2d restart --rolling --yes")
        for host in hosts:
            host.sh(f"{APT} autopurge etcd-server etcd-client")
            self.assertRegex(program(host, processes(host)[1]), r"^/opt/.*/3\.5/etcd$")
            keys = host.sh(f"{BIN}/etcdctl get --prefix '' --keys-only").split()
            self.assertEqual(set(host.sh("cat /root/written").split()) - {*keys}, set())

    def take_over(self, host: Host) -> None:
        """Install the deb under a writer. Nothing stays in the system's Python."""
        host.sh("apt-mark manual procps")
        host.write("/root/writer", WRITER)
        host.sh(f"systemd-run -u writer sh /root/writer {host.machine.host}")
        host.wait("test -s /root/written")
        said = self.replace(host, f"{APT} install {deb()}", "/opt/e2d/releases/")
        self.assertIn("e2d.e2db", said)
        host.sh("test ! -e /usr/local/bin/etcdctl")
        self.assertEqual(host.sh(OLD_CODE), "")
        self.assertNotRegex(host.sh("runuser -u e2d -- twistd3 --help"), "e2d|cache")
        host.sh(f"{APT} autopurge; ls /usr/bin/etcd /var/lib/etcd")
        host.sh("systemctl is-active writer; systemctl stop writer")

    def test_before_configuration(self) -> None:
        """An older daemon keeps working when dpkg has deleted its files."""
        host = self.installed(deb=package_of(PREVIOUS))
        host.sh(f"sed -i s/CHOOSE/1/ {CONFIG}")
        add_store(host, every=1)
        start(host)
        self.drill_while_unpacked(host, deb())
        self.replace(host, "dpkg --configure e2d", "/opt/e2d/releases/")
        self.assertEqual(host.sh(OLD_CODE), "")

    def drill_while_unpacked(self, host: Host, new: str) -> None:
        """Unpack a deb, and check that the old version has metrics and drills."""
        self.wait_for_drills(host, 1)
        host.sh(f"dpkg --unpack {new}")
        self.assertIn(f'version="{PREVIOUS_VERSION}"', host.sh(METRICS))
        host.sh("/opt/e2d/package/bin/e2d snapshot save")
        self.wait_for_drills(host, 2)

    def wait_for_drills(self, host: Host, count: int) -> None:
        """Wait until so many drills have passed, and no job would delay a reexec."""
        host.wait(f"""
            test $(journalctl | grep -c 'passed a restore drill') = {count}
            PATH=/opt/e2d/package/bin:$PATH e2d status --json | grep -F '"jobs": []'
        """)

    def test_back(self) -> None:
        """The manual's command leads back to Debian's package, and empties /opt."""
        host = self.installed()
        host.sh(f"sed -i s/CHOOSE/1/ {CONFIG}")
        start(host)
        self.replace(host, f"{APT} install {deb()}", "/opt/e2d/releases/")
        host.sh("systemctl restart e2d; etcdctl put kept yes")
        (back,) = commands("Changing between the two debs")
        self.replace(host, f"cd $(dirname {package()}); {back}", "/usr/bin/")
        self.assertIn("yes", host.sh("systemctl restart e2d; etcdctl get kept"))
        host.sh("test ! -e /opt/e2d")

    def test_agent(self) -> None:
        """A running agent of the last release is restarted from the new package."""
        host = self.host()
        host.install("etcd-server")
        host.install(package_of(PREVIOUS).replace("/e2d_", "/e2d-agent_"))
        add_store(host, every=1)
        host.sh("systemctl enable --now e2d-agent")
        self.drill_while_unpacked(host, deb("e2d-agent"))
        host.sh("dpkg --configure e2d-agent")
        self.assertEqual(host.sh(OLD_CODE), "")
        host.wait("pgrep -u e2d -f /opt/e2d/releases/; e2d snapshot verify --drill")


@long
class RpmTests(BundleTestCase):
    """The rpms, with the rpm and the dnf of Debian 12."""

    def test_life(self) -> None:
        """An upgrade, a swap with the agent and back, and an erasure."""
        host = self.bare_host()
        host.install("dnf procps rpm")
        self.assertIn("glibc >= 2.28", host.attempt(f"rpm -U {rpm()}").out)
        host.write("/root/glibc.spec", GLIBC_SPEC)
        host.sh("cd; rpmbuild -bb glibc.spec; rpm -i rpmbuild/RPMS/*/*.rpm")
        dnf = "dnf -y --releasever=8"
        host.sh(f"{dnf} install {rpm()}")
        self.start_alone(host)
        self.replace(host, f"rpm -U {next_build('e2d.rpm')}", NEXT_BUILD)
        self.assertEqual(host.sh("ls /opt/e2d/releases"), NEXT_BUILD)

        host.sh(f"{dnf} swap e2d {rpm('e2d-agent')}; e2d --version")
        self.assertEqual(host.attempt("pgrep -u e2d").out, "")
        host.sh(f"{dnf} swap e2d-agent {rpm()}")
        add_store(host)
        start(host)
        self.assertEqual(host.sh(GET), "yes")
        host.wait_drilled()

        host.sh(f"rpm --erase e2d; ls {CONFIG}.rpmsave /var/lib/e2d/member")
        self.assertEqual((host.sh(PROGRAMS), host.etcds()), ("", []))
        self.assertEqual(host.sh("find /etc/systemd -name 'e2d*'"), "")
