"""Boots Debian in containers, and builds the package in one."""

from __future__ import annotations

import atexit
import json
import os
import signal
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path
from shutil import rmtree
from typing import Any

from twisted.trial.unittest import SkipTest

from tests.harness.cases import SynchronousTestCase
from tests.harness.machines.network import Machine, Network
from tests.harness.packaging.environments import (
    Outcome,
    must,
    run,
    source_copy,
    workshop,
)
from tests.harness.watching import until
from tests.options import scaled
from tests.packaging.tree import ROOT

DEBIAN = ROOT / "build/debian/root"
APT = "apt-get -y -qq"
SHARED = "/mnt"
"""Where hosts see the `workshop`."""

_BOOT = """
set -e
mount -t overlay -o "lowerdir=$1,upperdir=$2/disk,workdir=$2/work" overlay "$2/root"
mount -t cgroup2 cgroup2 "$2/cgroup"
mount --bind "$2/cgroup" /sys/fs/cgroup
name=${2##*/}
group=/sys/fs/cgroup/$name
mkdir "$group"
trap 'find "$group" -depth -type d -delete' EXIT
sh -c 'echo $$ >"$0/cgroup.procs"; exec "$@"' "$group" \
    systemd-nspawn --quiet --boot --register=no --keep-unit --console=pipe \
    --link-journal=no --resolv-conf=off --directory="$2/root" --machine="$name" \
    --network-namespace-path="/run/netns/$3" --capability=CAP_NET_ADMIN --bind="$4"
"""
"""
Runs in a mount namespace of its own, so it leaves no mount. Each systemd needs a cgroup
of version 2 for itself, also where the machine runs no systemd.
"""


def _children(pid: int) -> list[int]:
    return [int(each) for each in run("pgrep", "-P", str(pid)).out.split()]


class Host:
    """
    A machine with a disk of its own, on which Debian has just been installed.

    :param files: the contents of further files on that disk, by their paths.
    :param variables: ``NAME=value``, for root's shell.
    """

    def __init__(
        self,
        machine: Machine,
        root: Path = DEBIAN,
        files: Mapping[str, bytes] | None = None,
        variables: Sequence[str] = (),
    ) -> None:
        self.machine = machine
        self._variables = variables
        self._root = root
        name = f"e2d-{os.urandom(4).hex()}"
        self._directory = Path(tempfile.gettempdir(), name)
        for each in ("disk", "work", "root", "cgroup"):
            (self._directory / each).mkdir(parents=True)
        self.disk = self._directory / "disk"
        for path, content in (files or {}).items():
            file = self.disk / path.lstrip("/")
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(content)
        self.boot()

    def boot(self) -> None:
        """Switch it on, and wait until systemd has started everything."""
        places = (self._root, self._directory, self.machine.namespace)
        console = self._directory / "console"
        with console.open("w") as log:
            self._process = subprocess.Popen(
                [
                    "unshare",
                    "-m",
                    "sh",
                    "-c",
                    _BOOT,
                    "-",
                    *places,
                    f"{workshop()}:{SHARED}",
                ],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

        def init() -> int | None:
            assert self._process.poll() is None, console.read_text()
            for nspawn in _children(self._process.pid):
                if found := run("pgrep", "-x", "-P", str(nspawn), "systemd").out:
                    return int(found)
            return None

        self._init = until("systemd runs", init)
        self.wait("systemctl is-active multi-user.target")

    def reboot(self) -> None:
        """Shut it down in order, and boot it."""
        self.attempt("systemctl reboot")
        self._process.wait(timeout=scaled(120))
        self.boot()

    def shut_down(self) -> None:
        """Shut it down in order."""
        self.attempt("systemctl poweroff")
        self._process.wait(timeout=scaled(120))

    def is_on(self) -> bool:
        """Whether it runs. One that reboots by itself is off until `boot`."""
        return self._process.poll() is None

    def cut_power(self) -> None:
        """End all its processes at once."""
        if self.is_on():
            os.kill(self._init, signal.SIGKILL)
        self._process.wait(timeout=scaled(60))

    def destroy(self) -> None:
        """Cut its power, and remove its disk."""
        self.cut_power()
        rmtree(self._directory)

    def shell(self) -> tuple[str, ...]:
        """The command for root's shell there."""
        return (
            *("nsenter", "--all", f"--target={self._init}", "env", "-i", "HOME=/root"),
            *("PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C.UTF-8"),
            *("DEBIAN_FRONTEND=noninteractive", *self._variables, "bash"),
        )

    def attempt(self, script: str) -> Outcome:
        """Run lines of shell there as root."""
        return run(*self.shell(), "-ec", f"exec 2>&1\n{script}")

    def sh(self, script: str) -> str:
        """The output of lines of shell that must succeed."""
        return must(self.attempt(script)).out.strip()

    def wait(self, script: str) -> None:
        """Wait until lines of shell succeed."""
        try:
            until(script, lambda: self.attempt(script).code == 0, scaled(120), poll=0.5)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.journal()}") from None

    def write(self, path: str, text: str) -> None:
        """Write a file there."""
        Path(f"/proc/{self._init}/root{path}").write_text(text)

    def install(self, package: str) -> str:
        """Install a .deb or a package of Debian's; what apt printed."""
        return self.sh(f"{APT} install {package}")

    def unit(self, name: str) -> str:
        """A property of e2d.service."""
        return self.sh(f"systemctl show --value -p {name} e2d")

    def wait_serving(self) -> None:
        """Wait until systemd says that etcd serves."""
        self.wait("systemctl is-active e2d; systemctl show e2d | grep Text=serving:")

    def wait_drilled(self) -> None:
        """Wait until a snapshot has passed a drill."""
        self.wait("e2d status --json | grep -F '\"verified\": {'")

    def status(self) -> dict[str, Any]:
        """``e2d status``."""
        return json.loads(self.attempt("e2d status --json 2>/dev/null").out)

    def etcds(self) -> list[str]:
        """The ids of all processes of etcd."""
        return self.attempt("pgrep -x etcd").out.split()

    def journal(self) -> str:
        """The log of the service."""
        return self.attempt("journalctl -o cat -u e2d -u e2d-agent").out


@cache
def builder() -> Host:
    """A host with what the package needs to be built, and the tree in ``source``."""
    source_copy("source")
    network = Network()
    atexit.register(network.close)
    host = Host(network.machine(1))
    atexit.register(host.destroy)
    host.sh(f"{APT} build-dep {SHARED}/source")
    return host


@cache
def package() -> str:
    """The package of this tree, as ``make deb`` builds it."""
    return builder().sh(f"make -s -C {SHARED}/source deb").split()[-1]


@cache
def package_of(commit: str, change: str = "") -> str:
    """The package of an earlier commit, built after these lines of shell."""
    name = commit.replace("~", "-before")
    archive = workshop() / f"{name}.tar"
    if run("git", "archive", "-o", archive, commit, cwd=ROOT).code != 0:
        raise SkipTest(f"needs git, and a clone with the commit {commit}")
    unpack = f"mkdir {SHARED}/{name}; cd $_; tar xf ../{archive.name}"
    return builder().sh(f"{unpack}\n{change}\nmake -s deb").split()[-1]


class DebianTestCase(SynchronousTestCase):
    """Tests with hosts on a network of their own."""

    if os.geteuid() != 0 or not DEBIAN.exists():
        skip = "needs root and a root of Debian 13: make deb-test"

    def setUp(self) -> None:
        """Make the network."""
        self.network = Network()
        self.addCleanup(self.network.close)

    def host(self, number: int = 1, root: Path = DEBIAN) -> Host:
        """Boot a host at 10.77.0.NUMBER."""
        host = Host(self.network.machine(number), root)
        self.addCleanup(host.destroy)
        return host

    def bare_host(self, number: int = 1, release: int = 12) -> Host:
        """Boot a host with an older Debian, which has neither Python nor etcd."""
        must(run(ROOT / "scripts/make-debian-root", str(release), seconds=scaled(900)))
        return self.host(number, ROOT / f"build/debian-{release}/root")

    def assert_no_traceback(self, host: Host) -> None:
        """The service has logged no traceback."""
        self.assertNotIn("Traceback", host.journal())

    def installed(self, number: int = 1, deb: str | None = None) -> Host:
        """Boot a host with the package, and without Debian's etcd.service."""
        host = self.host(number)
        host.install(deb or package())
        host.sh("systemctl disable --now etcd")
        return host
