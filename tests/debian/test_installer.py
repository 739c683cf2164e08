"""install.sh as root, on a Debian 12 without Python."""

from __future__ import annotations

from tests.debian.bundles import (
    AGENT,
    CONFIG,
    GLIBC_SPEC,
    NEXT_BUILD,
    BundleTestCase,
    add_store,
    deb,
    next_build,
    rpm,
    shared,
)
from tests.debian.hosts import SHARED, Host
from tests.harness.manual.installing import script
from tests.harness.packaging.environments import workshop
from tests.harness.packaging.installer import SCRIPT, next_tarball, real_tarball
from tests.options import long

INSTALL = "cd /srv/dist; umask 077; sh install.sh"
STATE = "find /etc /opt /usr /var/lib/dpkg -printf '%p %m\\n' | sort | cksum"


def tarball() -> str:
    """The tarball, where hosts see it."""
    return shared(real_tarball().name)


def offer(host: Host, *files: str) -> None:
    """Make these files the release in /srv/dist."""
    host.sh(f"""
        rm -rf /srv/dist; mkdir /srv/dist; cd /srv/dist
        ln -s {" ".join(files)} .; sha256sum e2d* >SHA256SUMS
    """)
    host.write("/srv/dist/install.sh", SCRIPT.read_text())


@long
class InstallerTests(BundleTestCase):
    """Each of the three formats."""

    def refused(self, host: Host, reason: str, command: str = f"{INSTALL} .") -> None:
        """A command gives one line with this reason, and changes nothing."""
        before = host.sh(STATE)
        done = host.attempt(command)
        self.assertRegex(done.out, rf"\Ae2d: .*{reason}.*\n\Z")
        self.assertEqual((done.code, host.sh(STATE)), (1, before))

    def life(self, host: Host, *newer: str) -> None:
        """Bad disks, an installation, and an upgrade under the running member."""
        host.install("procps")
        for option, reason in (("size=200m", "not enough space"), ("noexec", "noexec")):
            host.sh(f"mount -t tmpfs -o {option} tmpfs /opt")
            self.refused(host, reason)
            host.sh("umount /opt")
        said = host.sh(f"cd /srv/dist; umask 077; {script('install-on-server')}")
        self.assertEqual(host.unit("ActiveState"), "inactive")
        self.assertEqual(host.unit("UnitFileState"), "disabled")
        self.assertEqual(host.sh("find /opt /etc/e2d ! -user 0 -o ! -perm -4"), "")
        self.assertIn("    e2d init --peers ", said)
        host.sh("EDITOR='sed -i s/CHOOSE/1/'" + said.partition("instead:")[2])
        host.wait_serving()
        self.refused(host, "remove e2d first", f"{INSTALL} --agent .")
        self.replace(host, f"{INSTALL} .", "/opt/e2d/releases/")
        offer(host, *newer)
        self.replace(host, f"{INSTALL} .", NEXT_BUILD)
        self.assertEqual(host.sh("ls /opt/e2d/releases"), NEXT_BUILD)
        self.refused(host, "leave out", f"{INSTALL} --prefix /opt/e2d .")

    def test_deb(self) -> None:
        """Debian gets the deb, and then neither an older one nor the tarball."""
        host = self.bare_host()
        offer(host, deb(), rpm(), tarball())
        self.life(host, next_build("e2d.deb"))
        offer(host, deb(), tarball())
        self.refused(host, "downgrade")
        self.refused(host, "from the deb", f"{INSTALL} *.tar.gz")

    def test_rpm(self) -> None:
        """A system whose glibc is from an rpm gets the rpm."""
        host = self.bare_host()
        host.install("procps rpm")
        host.write("/root/glibc.spec", GLIBC_SPEC)
        host.sh("cd; rpmbuild -bb glibc.spec; rpm -i rpmbuild/RPMS/*/*.rpm")
        host.sh("rm /usr/bin/dpkg-query")
        offer(host, deb(), rpm(), tarball())
        self.life(host, next_build("e2d.rpm"))
        offer(host, rpm())
        self.refused(host, "newer")

    def test_tarball(self) -> None:
        """It stays a tarball beside a deb, and the manual's commands remove it."""
        host = self.bare_host()
        offer(host, tarball())
        newer = next_tarball(workshop() / "newer", NEXT_BUILD)
        self.life(host, f"{SHARED}/newer/{newer.name}", deb())
        host.sh("ls -L /usr/local/share/man/man1/e2d.1* /usr/share/doc/e2d/index.rst")
        host.reboot()
        host.wait_serving()
        host.sh(script("remove-tarball"))
        left = host.sh("ls -A /opt/e2d; find /usr /etc/systemd -name '*e2d*' | xargs")
        self.assertEqual((left, host.etcds()), ("", []))
        host.sh(f"ls {CONFIG} /var/lib/e2d/member")

    def test_agent_stays(self) -> None:
        """A second run without --agent restarts the agent."""
        for number, files in enumerate(([tarball()], [deb(), deb("e2d-agent")]), 1):
            host = self.bare_host(number)
            offer(host, *files)
            host.sh(f"{INSTALL} --agent .")
            self.assertEqual(host.sh(AGENT), "")
            add_store(host)
            host.sh("systemctl enable --now e2d-agent")
            host.wait("test -S /run/e2d/e2d.sock")
            before = host.sh(AGENT)
            host.sh(f"{INSTALL} .")
            self.assertNotIn(host.sh(AGENT), (before, ""))
            self.assertEqual(host.unit("LoadState"), "not-found")

    def test_own_files(self) -> None:
        """A user's e2d is refused, and a configuration is kept without a question."""
        host = self.bare_host()
        offer(host, deb())
        self.refused(host, "as root", f"runuser -u nobody -- sh -c '{INSTALL} .'")
        for path in ("/usr/bin/e2d", "/opt/e2d/bin/e2d"):
            host.sh(f"install -D /bin/true {path}")
            self.refused(host, "move it away")
            host.sh(f"rm {path}")
        host.sh("mount -o bind,ro /usr /usr")
        self.refused(host, "Read-only")
        host.sh(f"umount -l /usr; mkdir /etc/e2d; echo mine >{CONFIG}")
        host.sh(f"unset DEBIAN_FRONTEND; {INSTALL} .")
        self.assertEqual(host.sh(f"cat {CONFIG}"), "mine")
