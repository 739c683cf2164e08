"""Runs a container engine in namespaces of its own, with no route to the outside."""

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

__all__ = ["IMAGE", "Engine", "image_archive", "need_programs"]

IMAGE = "localhost/e2d:latest"

_SETUP = """
ip link set lo up
echo 'nameserver 127.0.0.1' >resolv.conf
mount -t tmpfs none /run
mount -t tmpfs none /dev/shm
if [ -e /etc/resolv.conf ]; then mount --bind resolv.conf /etc/resolv.conf
else install -D resolv.conf "$(readlink -m /etc/resolv.conf)"; fi
umount --lazy /sys/fs/cgroup
mount -t sysfs none /sys
%s
echo up
exec catatonit -- cat
"""
"""Everything in the namespaces ends when the standard input of this is closed."""

_NAMESPACES = ("--net", "--mount", "--uts", "--ipc", "--cgroup")


def need_programs(programs: str) -> None:
    """Skip the test without root, or without one of these programs."""
    if os.geteuid() != 0 or not all(map(shutil.which, programs.split())):
        raise SkipTest(f"takes root, and {programs}")


@cache
def image_archive() -> Path:
    """The image of the current sources, or the archive that ``E2D_IMAGE`` names."""
    need_programs("podman mmdebstrap go micromamba")
    if given := os.environ.get("E2D_IMAGE"):
        sys.stderr.write(f"E2D_IMAGE: testing {given}, which may be out of date\n")
        return ROOT / given
    must(run(ROOT / "scripts/make-test-image", seconds=scaled(3600)))
    return ROOT / "build/image/e2d.tar"


class Engine:
    """
    An engine whose containers, networks and volumes end with the test.

    :param program: its command.
    :param setup: shell commands that prepare the namespaces for it.
    :ivar directory: where commands run. The test can put files for mounts there.
    :ivar variables: added to the environment of each command.
    """

    def __init__(self, test: SynchronousTestCase, program: str, setup: str) -> None:
        need_programs("catatonit")
        self._program = program
        self.directory = Path(tempfile.mkdtemp(dir=workshop()))
        self.directory.chmod(0o755)
        test.addCleanup(shutil.rmtree, self.directory)
        (self.directory / "config.json").write_text("{}")
        self.variables = {
            "DOCKER_CONFIG": str(self.directory),
            "DOCKER_HOST": f"unix://{self.directory}/{program}.sock",
            "XDG_RUNTIME_DIR": "/run",
        }
        processes = ("--pid", "--kill-child", "--mount-proc")
        self._keeper = subprocess.Popen(
            ["unshare", *_NAMESPACES, *processes, "sh", "-ec", _SETUP % setup],
            cwd=self.directory,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            start_new_session=True,
        )
        test.addCleanup(self._keeper.communicate)
        test.assertEqual(self._keeper.stdout.readline(), b"up\n")

    def __call__(self, *arguments: str | Path) -> str:
        """The output of a command of the engine, which must succeed."""
        return must(self.attempt(*arguments)).out.strip()

    def attempt(self, *arguments: str | Path) -> Outcome:
        """Run a command of the engine."""
        return self.run(self._program, *arguments)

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

    def entered(self) -> AbstractContextManager[None]:
        """Meanwhile, this thread's new sockets reach containers and published ports."""
        return in_namespace(Path(f"/proc/{self._keeper.pid}/ns/net"))

    def address(self, container: str) -> str:
        """The address of a container that is on one network."""
        field = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"
        return self("inspect", "--format", field, container)

    def logs(self, container: str) -> str:
        """Everything that a container has printed."""
        done = self.attempt("logs", container)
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
            status = self.attempt("exec", container, "e2d", "status", "--full").out
            log = self.logs(container)[-8000:]
            raise AssertionError(f"{error}\n{status}\n{log}") from None

    def _get(self, container: str, route: str) -> str:
        ask = f"curl -sfm10 --unix-socket /tmp/e2d.sock localhost/{route}"
        done = self.attempt("exec", container, *ask.split())
        return "" if done.code else done.out
