"""
The rpm is installed by rpm. `tests.debian.test_bundle` has it under a running systemd.

This happens on Debian 13, where rpm knows of no other package. So it gets ``--nodeps``.
"""

from __future__ import annotations

import platform
import re
from functools import cache

from tests.harness.packaging.bundle import dist_file
from tests.harness.packaging.environments import workshop
from tests.harness.packaging.podman import PodmanTestCase, build
from tests.harness.watching import until
from tests.options import long
from tests.packaging.tree import ROOT

CONTAINERFILE = """\
ARG BASE
FROM $BASE
RUN apt-get update && apt-get install -y --no-install-recommends \
    etcd-client etcd-server procps rpm systemd
"""
CONFIGURE = r"""
sed -i s/CHOOSE/1/ /etc/e2d/e2d.yaml
printf 'clientAddr: 127.0.0.1:2379\npeerAddr: 127.0.0.1:2380\n' >> /etc/e2d/e2d.yaml
"""
INSTALL = "rpm --upgrade --nodeps /new.rpm"
LEFT = "find /opt /usr /etc/systemd -name 'e2d*'"


@cache
def build_image() -> None:
    """Build an image with rpm and systemd, once."""
    (context := workshop() / "rpm").mkdir(exist_ok=True)
    (context / "Containerfile").write_text(CONTAINERFILE)
    build("podman build -t rpm .", context)


@long
class RpmTests(PodmanTestCase):
    """The package in a container, where systemd is installed and does not run."""

    def setUp(self) -> None:
        """Start a container with the package's file."""
        super().setUp()
        new = dist_file(f"e2d-[0-9]*.{platform.machine()}.rpm")
        build_image()
        # Debian's rpm runs scriptlets in namespaces of their own.
        options = "--name e2d --network none --cap-add SYS_ADMIN"
        self.output(f"podman run -d {options} localhost/rpm sleep inf")
        self.output(f"podman cp {new} e2d:/new.rpm")

    def start(self) -> None:
        """Configure a single node, and run the unit's command as the unit's user."""
        self.inside(CONFIGURE)
        self.inside("install -d -o e2d /run/e2d /var/lib/e2d-host")
        self.output("podman exec -d -u e2d e2d /usr/libexec/e2d/start")
        self.wait_status("serving: healthy")

    def test_install(self) -> None:
        """The unit is valid and disabled, and no file names the build directory."""
        self.inside(f"{INSTALL}; rpm --verify --nodeps e2d")
        self.assertEqual(self.inside("systemctl is-enabled e2d || :"), "disabled")
        self.assertEqual(
            self.inside("systemd-analyze verify --man=no e2d.service 2>&1"), ""
        )
        self.assertEqual(self.inside(f"grep -rlF {ROOT}/build /opt/e2d || :"), "")
        self.assertEqual(self.inside("stat -c %U:%a /var/lib/e2d"), "e2d:700")
        self.assertIn("CycloneDX", self.inside("cat /opt/e2d/current/sbom.cdx.json"))

    def test_links_of_the_news(self) -> None:
        """Each leads to a file of the package."""
        self.inside(INSTALL)
        news = self.inside("cat /usr/share/doc/e2d*/NEWS.md")
        links = re.findall(r"\]\((?!https?:)([^)#]+)", news)
        self.assertNotEqual(links, [])
        self.inside(f"cd /usr/share/doc/e2d* && ls {' '.join(links)}")

    def test_replacing_keeps_etcd(self) -> None:
        """When the package is replaced, etcd and the configuration stay."""
        self.inside(INSTALL)
        self.start()
        before = self.inside("pgrep -x etcd; cat /etc/e2d/e2d.yaml")
        self.assertIn("has taken over", self.inside(f"{INSTALL} --replacepkgs"))
        self.wait_status("serving: healthy")
        self.assertEqual(self.inside("pgrep -x etcd; cat /etc/e2d/e2d.yaml"), before)

    def test_removal_keeps_data(self) -> None:
        """The program goes, with what twistd cached, and the data stays."""
        self.inside(INSTALL)
        self.start()
        self.inside("/opt/e2d/bin/twistd e2d --help; systemctl enable e2d")
        self.inside("kill $(pgrep --oldest -u e2d)")
        until("e2d has ended", lambda: not self.inside("pgrep -u e2d -r DRS || :"))
        self.inside("rpm --erase e2d")
        self.assertEqual(self.inside(LEFT), "")
        self.assertIn("db", self.inside("ls /var/lib/e2d/member/snap"))
        self.assertIn("clientAddr", self.inside("cat /etc/e2d/e2d.yaml.rpmsave"))
