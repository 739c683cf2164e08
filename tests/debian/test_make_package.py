"""The result of ``make package``, with every etcd or only the newest."""

from __future__ import annotations

import tempfile
from functools import cache
from pathlib import Path

from tests.debian.bundles import GET, BundleTestCase
from tests.debian.hosts import SHARED
from tests.harness.packaging.environments import must, run, workshop
from tests.options import long, scaled
from tests.packaging.tree import ROOT

ETCDS = "/opt/e2d/current/runtime/libexec/e2d/etcd"


@cache
def made(options: str = "", etcd: str = "3.7") -> str:
    """The directory with the results, where hosts see it."""
    dest = Path(tempfile.mkdtemp(dir=workshop()))
    make = ("make", "package", f"ETCD={etcd}", f"OPTIONS=--dest={dest} {options}")
    must(run(*make, cwd=ROOT, seconds=scaled(2400)))
    return f"{SHARED}/{dest.name}/dist"


@long
class PackageTests(BundleTestCase):
    """It is built on Debian."""

    def test_default(self) -> None:
        """Without ``ETCD``, it has every minor version."""
        host = self.host()
        host.sh(f"cd {made(etcd='')}; sh install.sh .")
        self.assertEqual(host.sh(f"ls {ETCDS}").split(), ["3.5", "3.6", "3.7"])

    def test_deb(self) -> None:
        """It serves, and replaces only an e2d that has no other line."""
        host, install = self.host(), f"cd {made()}; sh install.sh . 2>&1"
        listed = host.sh(f"LC_ALL=C ls {made()}")
        self.assertRegex(listed, r"^SHA256SUMS\ne2d_.*\.deb\ninstall\.sh$")
        host.install("procps")
        host.sh(install)
        self.assertEqual(host.sh(f"ls {ETCDS}"), "3.7")
        self.start_alone(host)
        self.replace(host, install, "/opt/e2d/releases/")

        # A package with that line has it in both places.
        host.sh(f"mkdir {ETCDS}/3.6 {ETCDS.replace('current', 'package')}/3.6")
        self.assertIn('make package ETCD="3.6 3.7"', host.attempt(install).out)
        host.sh(f"test -d {ETCDS}/3.6; dpkg -s e2d | grep 'ok installed'")
        self.assertEqual(host.sh(GET), "yes")

    def test_over_debians_package(self) -> None:
        """That runs etcd 3.5, and stays."""
        host = self.installed()
        said = host.attempt(f"dpkg -i {made()}/*.deb 2>&1").out
        self.assertIn('ETCD="3.5 3.7"', said)
        host.sh("test ! -e /opt/e2d; e2d --version")

    def test_agents_rpm(self) -> None:
        """The options choose another package, which makes the same check."""
        host, files = self.bare_host(), made("--agent --format rpm")
        host.install("rpm")
        install = f"rpm -U --nodeps --replacepkgs {files}/e2d-agent-*.rpm 2>&1"
        host.sh(f"{install}; mkdir {ETCDS}/3.6")
        self.assertRegex(host.attempt(install).out, r"lacks etcd 3\.6.*\n.*%pre")
