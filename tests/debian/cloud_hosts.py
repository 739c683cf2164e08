"""Hosts that boot from user data, with Debian's cloud-init and a volume."""

from __future__ import annotations

import json
import os
import ssl
from collections.abc import Mapping, Sequence
from pathlib import Path

from simulation.certificates import TestAuthority
from tests.debian.hosts import DebianTestCase, Host
from tests.harness.clouds.discovery_sources import now
from tests.harness.packaging.environments import must, run
from tests.options import scaled
from tests.packaging.tree import ROOT

_SEED = "/var/lib/cloud/seed/nocloud"
_CA = "/etc/ssl/test.crt"

_ATTACH = """
[Unit]
DefaultDependencies=no
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=mknod {device} b 7 {minor}
ExecStart=mkdir -p /dev/disk/by-id
ExecStart=ln -s {device} /dev/disk/by-id/{name}
ExecStart=mount -a
"""
"""A container has no udev, and its systemd ignores the devices in fstab."""


def cloud_root(release: int) -> Path:
    """The stand-in for that Debian's cloud image."""
    must(run(ROOT / "scripts/make-cloud-root", str(release), seconds=scaled(900)))
    return ROOT / f"build/debian-cloud-{release}/root"


class CloudTestCase(DebianTestCase):
    """
    Tests whose hosts know one server by name, and have no route out of their network.

    :ivar server: the machine that has ``server_name``.
    :ivar tls: for that name, from a CA that the hosts trust.
    """

    server_name: str

    def setUp(self) -> None:
        """Make the server's machine and certificate."""
        super().setUp()
        self.directory = Path(self.mktemp()).absolute()
        self.directory.mkdir()
        self.server = self.network.machine(100)
        self._authority = TestAuthority.make(self.directory, now())
        leaf = self._authority.issue(
            "server", names=[self.server_name, self.server.host]
        )
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(leaf.cert, leaf.key)

    def volume(self, name: str) -> dict[str, str]:
        """The files that attach a new, blank disk as ``/dev/disk/by-id/NAME``."""
        file = Path(self.mktemp())
        must(run("truncate", "--size=16G", file.absolute()))
        device = must(run("losetup", "--find", "--show", file.absolute())).out.strip()
        # The kernel puts this off until the device is closed, however the test ends.
        self.addCleanup(os.close, os.open(device, os.O_RDONLY))
        must(run("losetup", "--detach", device))
        file.unlink()
        minor = os.minor(Path(device).stat().st_rdev)
        return {
            "/etc/systemd/system/attach.service": _ATTACH.format(
                device=device, minor=minor, name=name
            ),
            "/etc/systemd/system/local-fs.target.d/attach.conf": (
                "[Unit]\nWants=attach.service\nAfter=attach.service\n"
            ),
        }

    def seed(self, name: str, user_data: str) -> dict[str, str]:
        """The files from which cloud-init reads the host's name and user data."""
        identity = {"instance-id": name, "local-hostname": name}
        return {
            f"{_SEED}/meta-data": json.dumps(identity),
            f"{_SEED}/user-data": user_data,
            "/etc/hosts": (
                f"127.0.0.1 localhost {name}\n{self.server.host} {self.server_name}\n"
            ),
        }

    def boot(
        self,
        number: int,
        release: int,
        files: Mapping[str, str],
        variables: Sequence[str] = (),
    ) -> Host:
        """Boot a host with a `seed` and a `volume`. All its units get the variables."""
        variables = [
            *variables,
            f"SSL_CERT_FILE={_CA}",
            "AWS_EC2_METADATA_DISABLED=true",
        ]
        texts = {
            **files,
            _CA: self._authority.ca.read_text(),
            "/etc/apt/sources.list": "",
            "/etc/cloud/cloud.cfg.d/99_test.cfg": (
                "datasource_list: [NoCloud]\nnetwork: {config: disabled}\n"
                "ssh_genkeytypes: [ed25519]\nlocale: false\n"
            ),
            "/etc/systemd/system.conf.d/test.conf": (
                f"[Manager]\nDefaultEnvironment={' '.join(variables)}\n"
            ),
        }
        contents = {path: text.encode() for path, text in texts.items()}
        host = Host(
            self.network.machine(number), cloud_root(release), contents, variables
        )
        self.addCleanup(host.destroy)
        host.sh(f"chmod 700 {_SEED}; cloud-init schema --config-file {_SEED}/user-data")
        return host
