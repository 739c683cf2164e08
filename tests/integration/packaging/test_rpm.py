"""
packaging/e2d.spec is built and installed as docs/installing.rst says.

This happens on Debian 13, where rpm knows of no other package. So it gets ``--nodeps``.
"""

from __future__ import annotations

import re
from functools import cache

from tests.harness.environments import source_copy
from tests.harness.installing import script
from tests.harness.podman import PodmanTestCase, build
from tests.options import long

CONTAINERFILE = """\
ARG BASE
FROM $BASE
RUN apt-get update && apt-get install -y --no-install-recommends \
    etcd-client etcd-server procps python3-build python3-pip python3-venv rpm systemd
COPY . /source
RUN cd /source && {build} --nodeps && rm -r /source
"""
CONFIGURE = r"""
sed -i s/CHOOSE/1/ /etc/e2d/e2d.yaml
printf 'clientAddr: 127.0.0.1:2379\npeerAddr: 127.0.0.1:2380\n' >> /etc/e2d/e2d.yaml
"""
INSTALL = f"{script('install-rpm')} --nodeps"


@cache
def build_rpm() -> None:
    """Build an image that holds the package, once."""
    source = source_copy("rpm-source")
    text = CONTAINERFILE.format(build=script("build-rpm"))
    (source / "Containerfile").write_text(text)
    build("podman build -t rpm .", source)


@long
class RpmTests(PodmanTestCase):
    """The package in a container, where systemd is installed and does not run."""

    def setUp(self) -> None:
        """Install the package."""
        super().setUp()
        build_rpm()
        # Debian's rpm runs scriptlets in namespaces of their own.
        options = "--name e2d --network none --cap-add SYS_ADMIN"
        self.output(f"podman run -d {options} localhost/rpm sleep inf")
        self.inside(INSTALL)

    def start(self) -> None:
        """Configure a single node, and run the unit's command as the unit's user."""
        self.inside(CONFIGURE)
        self.inside("install -d -o e2d /run/e2d /var/lib/e2d-host")
        self.output(
            "podman exec -d -u e2d -e RUNTIME_DIRECTORY=/run/e2d e2d"
            " /usr/libexec/e2d/start"
        )
        self.wait_status("serving: healthy")

    def test_install(self) -> None:
        """The unit is valid and disabled, and no file names the build directory."""
        self.assertEqual(self.inside("systemctl is-enabled e2d || :"), "disabled")
        self.assertEqual(
            self.inside("systemd-analyze verify --man=no e2d.service 2>&1"), ""
        )
        self.assertEqual(self.inside("grep -rl /root/rpmbuild /usr/lib/e2d || :"), "")
        self.assertEqual(self.inside("stat -c %U:%a /var/lib/e2d"), "e2d:700")

    def test_links_of_the_news(self) -> None:
        """Each leads to a file of the package."""
        news = self.inside("cat /usr/share/doc/e2d*/NEWS.md")
        links = re.findall(r"\]\((?!https?:)([^)#]+)", news)
        self.assertNotEqual(links, [])
        self.inside(f"cd /usr/share/doc/e2d* && ls {' '.join(links)}")

    def test_replacing_keeps_etcd(self) -> None:
        """When the package is replaced, etcd and the configuration stay."""
        self.start()
        before = self.inside("pgrep -x etcd; cat /etc/e2d/e2d.yaml")
        self.assertNotIn("not running yet", self.inside(f"{INSTALL} --replacepkgs"))
        self.wait_status("serving: healthy")
        self.assertEqual(self.inside("pgrep -x etcd; cat /etc/e2d/e2d.yaml"), before)

    def test_removal_keeps_data(self) -> None:
        """The program goes, with what twistd cached, and the data stays."""
        self.start()
        self.inside("/usr/lib/e2d/bin/twistd e2d --help; systemctl enable e2d")
        self.inside("rpm --erase e2d")
        self.assertEqual(self.inside("find /usr /etc/systemd -name 'e2d*'"), "")
        self.assertIn("db", self.inside("ls /var/lib/e2d/member/snap"))
