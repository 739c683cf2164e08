"""The commands that ``e2d init`` prints, with the hosts files of distributions."""

import os
import re
import shlex
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.harness.cases import SynchronousTestCase
from tests.harness.etcd.lines import newest
from tests.harness.machines.network import Network, namespaces_missing
from tests.harness.manual.pages import shell_at
from tests.options import long, scaled
from tests.packaging.tree import ROOT

DEBIAN = "127.0.0.1 localhost\n127.0.1.1 {0}.test {0}\n::1 localhost ip6-localhost\n"
RED_HAT = (
    "127.0.0.1 localhost localhost.localdomain localhost4\n"
    "::1 localhost localhost.localdomain localhost6\n"
)


class HostsTests(SynchronousTestCase):
    """Machine N is called dbN, and has a dead proxy. The first runs ``e2d init``."""

    skip = namespaces_missing()

    def setUp(self):
        """Make the network."""
        self.root = Path(self.enterContext(TemporaryDirectory(prefix="e2d-")))
        self.network = Network()
        self.addCleanup(self.network.close)

    def machine(self, number, hosts):
        """Return a function that runs a command on a new machine."""
        home = self.root / f"db{number}"
        home.mkdir()
        others = (f"10.77.0.{other} db{other}\n" for other in {1, 2, 3} - {number})
        (home / "hosts").write_text(hosts.format(home.name) + "".join(others))
        (home / "nss").write_text("hosts: files\n")
        variables = {
            "PATH": f"{newest().directory}:{os.defpath}",
            "PYTHONPATH": str(ROOT),
            "XDG_RUNTIME_DIR": str(home),
            "https_proxy": "http://127.0.0.1:3128",
        }
        shell = shell_at(self.network.machine(number), home, variables)

        def run(line):
            script = (
                "mount --bind hosts /etc/hosts; mount --bind nss /etc/nsswitch.conf;"
                f" hostname {home.name}; {line}"
            )
            done = shell(f"unshare --mount --uts sh -ec {shlex.quote(script)}")
            self.assertEqual(done.returncode, 0, done.stdout)
            return done.stdout

        return run

    def follow(self, said, first, *others):
        """Paste the commands that need no systemd."""
        expiry, start, status, client = re.findall(
            r"(?m)^ {5}(e2d .*|.*etcdctl .*)", said
        )
        for run in others:
            run("cp -r ../db1/node .")
        for run in (first, *others):
            run(f"nohup {start} >log 2>&1 &")
        for run in (first, *others):
            run(f"e2d wait --for serving --timeout {scaled(60):.0f}s")
        first(status)
        self.assertIn("https://db1:2380", first(f"cd keep/client; {client}"))
        health = client.replace("member list", "endpoint health --cluster")
        first(f"cd keep/client; {health}")
        first(f"cd keep/client; {expiry}")

    def test_debian(self):
        """The only peer's name is 127.0.1.1, and the network comes up after init."""
        run = self.machine(1, DEBIAN)
        run("ip address flush eth0")
        said = run("e2d init --store none --peers db1 --network 10.77.0.0/24")
        self.assertIn("waiting for an address in 10.77.0.0/24", said)
        run("ip address add 198.51.100.1/24 dev eth0")
        run("ip address add 10.77.0.1/24 dev eth0")
        self.follow(said, run)

    @long
    def test_red_hat(self):
        """The only peer's name is not in the file, and nothing else resolves it."""
        run = self.machine(1, RED_HAT)
        said = run("e2d init --store none --peers db1 --network eth0")
        self.assertIn("cannot resolve db1", said)
        run("echo 10.77.0.1 db1 >>/etc/hosts")
        self.follow(said, run)

    @long
    def test_three(self):
        """Their own names mean 127.0.1.1, all own addresses, and localhost."""
        as_myhostname = RED_HAT + "198.51.100.2 {0}\n10.77.0.2 {0}\nfe80::2 {0}\n"
        kinds = (
            DEBIAN,
            as_myhostname,
            RED_HAT.replace(" localhost ", " {0} localhost "),
        )
        runs = [self.machine(number, hosts) for number, hosts in enumerate(kinds, 1)]
        runs[1]("ip address add 198.51.100.2/24 dev eth0")
        runs[1]("ip address add fe80::2/64 dev eth0")
        said = runs[0]("e2d init --store none --peers db1,db2,db3")
        self.assertIn("would use 10.77.0.1", said)
        self.follow(said, *runs)
