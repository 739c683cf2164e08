"""
Runs podman in namespaces of its own, with e2d's image and no route to the outside.

The machine's network, mounts and cgroups stay as they are. So containers get no limits,
and their health checks get no timer.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import tempfile
from contextlib import AbstractContextManager
from functools import cache
from pathlib import Path
from typing import Any

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from tests.harness.machines.network import in_namespace
from tests.harness.packaging.environments import TIMEOUT, Outcome, must, run, workshop
from tests.harness.watching import until
from tests.options import scaled
from tests.packaging.tree import ROOT

__all__ = ["IMAGE", "EmptyPodman", "Podman", "image_archive"]

IMAGE = "localhost/e2d:latest"

_PROGRAMS = (
    "podman crun catatonit iptables mmdebstrap go micromamba"
    " /usr/lib/podman/netavark /usr/lib/podman/aardvark-dns"
)
_STORAGE = """\
[storage]
driver = "overlay"
graphroot = "/var/lib/containers/storage"
runroot = "/run/containers/storage"
"""
_CONTAINERS = """\
[containers]
cgroups = "disabled"
log_driver = "k8s-file"
http_proxy = false
# podman's defaults may be above the hard limits of this process.
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
[engine]
runtime = "crun"
cgroup_manager = "cgroupfs"
events_logger = "file"
lock_type = "file"
pull_policy = "never"
[network]
network_backend = "netavark"
network_config_dir = "/var/lib/containers/networks"
"""
_SETUP = """
ip link set lo up
mkdir -p containers /var/lib/containers
mount --bind containers /var/lib/containers
echo 'nameserver 127.0.0.1' >resolv.conf
mount -t tmpfs none /run
mount -t tmpfs none /dev/shm
if [ -e /etc/resolv.conf ]; then mount --bind resolv.conf /etc/resolv.conf
else install -D resolv.conf "$(readlink -m /etc/resolv.conf)"; fi
# crun refuses a machine that has both versions of cgroups.
umount --lazy /sys/fs/cgroup
mount -t sysfs none /sys
mount -t cgroup2 -o ro none /sys/fs/cgroup
echo up
exec catatonit -- cat
"""
"""Everything in the namespaces ends when the standard input of this is closed."""

_NAMESPACES = ("--net", "--mount", "--uts", "--ipc", "--cgroup")


def _need_programs() -> None:
    if os.geteuid() != 0 or not all(map(shutil.which, _PROGRAMS.split())):
        raise SkipTest(f"takes root, and {_PROGRAMS}")


@cache
def image_archive() -> Path:
    """The image of the current sources, or the archive that ``E2D_IMAGE`` names."""
    _need_programs()
    if given := os.environ.get("E2D_IMAGE"):
        sys.stderr.write(f"E2D_IMAGE: testing {given}, which may be out of date\n")
        return ROOT / given
    must(run(ROOT / "scripts/make-test-image", seconds=scaled(3600)))
    return ROOT / "build/image/e2d.tar"


class EmptyPodman:
    """
    An engine without images. Its containers, networks and volumes end with the test.

    :ivar directory: where commands run. The test can put files for mounts there.
    :ivar variables: added to the environment of each command.
    """

    def __init__(self, test: SynchronousTestCase) -> None:
        _need_programs()
        self.directory = Path(tempfile.mkdtemp(dir=workshop()))
        self.directory.chmod(0o755)
        test.addCleanup(shutil.rmtree, self.directory)
        (self.directory / "storage.conf").write_text(_STORAGE)
        (self.directory / "containers.conf").write_text(_CONTAINERS)
        (self.directory / "config.json").write_text("{}")
        self.variables = {
            "CONTAINERS_STORAGE_CONF": f"{self.directory}/storage.conf",
            "CONTAINERS_CONF": f"{self.directory}/containers.conf",
            "DOCKER_CONFIG": str(self.directory),
            "DOCKER_HOST": f"unix://{self.directory}/podman.sock",
            "XDG_RUNTIME_DIR": "/run",
        }
        processes = ("--pid", "--kill-child", "--mount-proc")
        self._keeper = subprocess.Popen(
            ["unshare", *_NAMESPACES, *processes, "sh", "-ec", _SETUP],
            cwd=self.directory,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            start_new_session=True,
        )
        test.addCleanup(self._keeper.communicate)
        test.assertEqual(self._keeper.stdout.readline(), b"up\n")

    def __call__(self, *arguments: str | Path) -> str:
        """The output of a command of podman, which must succeed."""
        return must(self.run("podman", *arguments)).out.strip()

    def run(self, *command: str | Path, seconds: float = TIMEOUT) -> Outcome:
        """Run any program in the namespaces."""
        pid = self._keeper.pid
        enter = (f"--target={pid}", f"--pid=/proc/{pid}/ns/pid_for_children")
        there = ("env", f"--chdir={self.directory}", *command)
        inside = ("nsenter", *enter, *_NAMESPACES, *there)
        return run(*inside, env=self.variables, seconds=seconds)

    def spawn(self, *command: str | Path) -> None:
        """Start a server in the namespaces. Its output goes to ``servers.log``."""
        must(self.run("sh", "-c", '"$@" >>servers.log 2>&1 &', "-", *command))


class Podman(EmptyPodman):
    """An engine that has `IMAGE`."""

    def __init__(self, test: SynchronousTestCase) -> None:
        archive = image_archive()
        super().__init__(test)
        self("load", "--quiet", "--input", archive)

    def serve(self) -> None:
        """Offer Docker's API at ``DOCKER_HOST``."""
        self.spawn("podman", "system", "service", "-t0", self.variables["DOCKER_HOST"])
        until("podman listens", (self.directory / "podman.sock").exists)

    def entered(self) -> AbstractContextManager[None]:
        """Meanwhile, this thread's new sockets reach containers and published ports."""
        return in_namespace(Path(f"/proc/{self._keeper.pid}/ns/net"))

    def address(self, container: str) -> str:
        """The address of a container that is on one network."""
        field = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"
        return self("inspect", "--format", field, container)

    def logs(self, container: str) -> str:
        """Everything that a container has printed."""
        done = self.run("podman", "logs", container)
        return done.out + done.err

    def status(self, container: str) -> dict[str, Any] | None:
        """The status of the e2d in a container, or None if it does not answer."""
        return json.loads(self._get(container, "status") or "null")

    def wait_healthy(self, container: str, seconds: float = scaled(200)) -> None:
        """Wait until the status says healthy. A failure shows it, and the log."""

        def is_healthy() -> bool:
            return "\ne2d_healthy 1" in self._get(container, "metrics")

        try:
            until(f"{container} is healthy", is_healthy, seconds, poll=2)
        except AssertionError as error:
            status = self.run("podman", "exec", container, "e2d", "status").out
            log = self.logs(container)[-8000:]
            raise AssertionError(f"{error}\n{status}\n{log}") from None

    def _get(self, container: str, route: str) -> str:
        ask = f"curl -sfm10 --unix-socket /tmp/e2d.sock localhost/{route}"
        done = self.run("podman", "exec", container, *ask.split())
        return "" if done.code else done.out
