"""The self-contained packages, and the steps that their tests share."""

from __future__ import annotations

import json
import platform
import shutil
from functools import cache

from e2d import __version__
from tests.debian.hosts import SHARED, DebianTestCase, Host
from tests.debian.manual import commands
from tests.harness.packaging.bundle import HOST, bundle_folder, dist_file, old_deb
from tests.harness.packaging.environments import must, run, workshop
from tests.packaging.tree import ROOT

CONFIG = "/etc/e2d/e2d.yaml"
BIN = "/opt/e2d/current/bin"
GET = f"{BIN}/etcdctl get kept --print-value-only"
NEXT_BUILD = f"{__version__}.1-next"
AGENT = "systemctl show --value -p InvocationID e2d-agent"
GLIBC_SPEC = """\
Name: glibc
Version: 2.28
Release: 1
Summary: Tells rpm of Debian's glibc
License: none
%description
%files
"""


@cache
def shared(pattern: str) -> str:
    """A file of ``make dist``, where hosts see it."""
    file = dist_file(pattern)
    shutil.copy(file, workshop())
    return f"{SHARED}/{file.name}"


def deb(name: str = "e2d") -> str:
    """A self-contained deb."""
    return shared(f"{name}_*_{HOST}.deb")


def deb_of(commit: str) -> str:
    """The self-contained deb of an earlier release."""
    file = old_deb(commit)
    (workshop() / f"{commit}-deb").mkdir(exist_ok=True)  # its name may be that of ours
    shutil.copy(file, workshop() / f"{commit}-deb")
    return f"{SHARED}/{commit}-deb/{file.name}"


def rpm(name: str = "e2d") -> str:
    """An rpm."""
    return shared(f"{name}-[0-9]*.{platform.machine()}.rpm")


@cache
def next_build(kind: str) -> str:
    """A package such as ``e2d.deb`` of another build, with a higher version."""
    folder = workshop() / "next"
    if not folder.exists():
        shutil.copytree(bundle_folder(), folder, symlinks=True)
        (folder / "BUILD").write_text(f"{NEXT_BUILD}\n")
    built = must(run(ROOT / "scripts/build-packages", folder, HOST, workshop(), kind))
    return built.out.strip().replace(str(workshop()), SHARED)


def add_store(host: Host, store: str = "/srv/backups", **drill: int) -> None:
    """Configure backups, and drills with these settings. A single node is local."""
    local = "clientAddr: 127.0.0.1:2379\\npeerAddr: 127.0.0.1:2380"
    is_chosen = f"grep -qE '^(discovery|clientAddr|caCert):' {CONFIG}"
    host.sh(f"{is_chosen} || printf '\\n{local}\\n' >>{CONFIG}")
    drills = json.dumps({"delay": "1s", **drill})
    keys = f'file: "file://{store}/", encryption: false, drill: {drills}'
    setting = f"snapshot: {{{keys}}}"
    host.sh(f"install -d -o e2d {store}; printf '\\n%s\\n' '{setting}' >>{CONFIG}")


def start(*hosts: Host) -> None:
    """Start a cluster as the manual says."""
    for host in hosts:
        host.sh("\n".join(commands("Starting without e2d init")))
    for host in hosts:
        host.wait_serving()


def processes(host: Host) -> list[str]:
    """The ids of the daemon and of the member's etcd, which is older than a drill's."""
    return [host.unit("MainPID"), host.sh("pgrep --oldest -x etcd")]


def program(host: Host, pid: str) -> str:
    """The file that a process runs."""
    return host.sh(f"readlink /proc/{pid}/exe")


class BundleTestCase(DebianTestCase):
    """Steps of several tests."""

    def start_alone(self, host: Host) -> None:
        """The installation has started nothing; start a cluster of one."""
        self.assertEqual(host.unit("UnitFileState"), "disabled")
        self.assertEqual(host.unit("ActiveState"), "inactive")
        host.sh(f"sed -i s/CHOOSE/1/ {CONFIG}")
        start(host)
        host.sh(f"{BIN}/etcdctl put kept yes; systemctl reload e2d")
        host.wait("journalctl -t e2d | grep Reloaded")

    def replace(self, host: Host, command: str, directory: str) -> str:
        """After a command the daemon runs from a directory, and no pid has changed."""
        kept = f"cat {CONFIG}; systemctl is-enabled e2d"
        before = (processes(host), host.sh(kept))
        said = host.sh(command)
        self.assertIn("has taken over", said)
        host.wait_serving()
        self.assertEqual((processes(host), host.sh(kept)), before)
        self.assertIn(directory, program(host, host.unit("MainPID")))
        self.assert_no_traceback(host)
        return said
