"""
Runs podman with storage of its own, on a base image that needs no registry.

Only builds have the machine's network, for apt and pip.
"""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
from functools import cache
from pathlib import Path

from twisted.trial.unittest import SkipTest

from tests.harness.cases import SynchronousTestCase
from tests.harness.packaging.environments import Outcome, must, run, workshop
from tests.harness.watching import until
from tests.options import scaled

__all__ = ["PodmanTestCase", "build", "save"]

BASE = "localhost/debian:13"
BUILD_SECONDS = scaled(1200)


@cache
def _variables() -> dict[str, str]:
    """Set up the storage and the base image; what podman needs to find them."""
    if os.geteuid() != 0 or not all(
        map(shutil.which, ("podman", "runc", "mmdebstrap"))
    ):
        raise SkipTest("takes root, podman, runc and mmdebstrap")
    place = workshop() / "podman"
    place.mkdir()
    storage, containers = place / "storage.conf", place / "containers.conf"
    storage.write_text(
        f'[storage]\ndriver="overlay"\ngraphroot="{place}/root"\n'
        f'runroot="{place}/run"\n[storage.options.overlay]\nskip_mount_home="true"\n'
    )
    containers.write_text(
        f'[engine]\ntmp_dir="{place}/engine"\nevents_logger="none"\n'
        # crun does not support hosts that have both versions of cgroups.
        'runtime="runc"\n'
        # The defaults of podman may be above the hard limits of this process.
        '[containers]\ndefault_ulimits=["nofile=4096:4096", "nproc=4096:4096"]\n'
    )
    variables = {
        "CONTAINERS_STORAGE_CONF": str(storage),
        "CONTAINERS_CONF": str(containers),
    }
    archive = place / "base.tar"
    must(run("mmdebstrap", "--variant=minbase", *_pip_hooks(), "trixie", archive))
    must(run("podman", "import", archive, BASE, env=variables))
    return variables


def _pip_hooks() -> list[str]:
    """Make pip in the image trust the authorities that it trusts outside."""
    if "PIP_CERT" not in os.environ:
        return []
    hooks = (
        f'cp {shlex.quote(os.environ["PIP_CERT"])} "$1/etc/pip.pem"',
        r'printf "[global]\ncert = /etc/pip.pem\n" > "$1/etc/pip.conf"',
    )
    return [f"--customize-hook={each}" for each in hooks]


def build(command: str, directory: Path) -> None:
    """Run a ``podman build`` on the base image."""
    options = f"--network host --pull=never --build-arg BASE={BASE}"
    line = command.replace("podman build", f"podman build {options}")
    must(run("sh", "-c", line, cwd=directory, env=_variables(), seconds=BUILD_SECONDS))


def save(image: str, path: Path) -> Path:
    """Write the archive of an image, and return its path."""
    must(run("podman", "save", "--output", path, image, env=_variables()))
    return path


class PodmanTestCase(SynchronousTestCase):
    """
    Gives each test a directory and a network namespace, and removes its container.

    The container and its volume are called ``e2d``.
    """

    def setUp(self) -> None:
        """The namespace lasts until the standard input of its process is closed."""
        _variables()
        self.directory = workshop() / self.id()
        self.directory.mkdir()
        self._namespace = subprocess.Popen(
            ["unshare", "--net", "sh", "-ec", "ip link set lo up; echo up; exec cat"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        self.addCleanup(self._namespace.communicate)
        self.assertEqual(self._namespace.stdout.readline(), b"up\n")
        self.addCleanup(self.shell, "podman rm -ft 0 e2d; podman volume rm e2d")

    def shell(self, line: str) -> Outcome:
        """Run a command line in the directory and the namespace."""
        enter = ("nsenter", "--net", f"--target={self._namespace.pid}")
        return run(*enter, "sh", "-c", line, cwd=self.directory, env=_variables())

    def output(self, line: str) -> str:
        """What a command line prints, which must succeed."""
        return must(self.shell(line)).out.strip()

    def inside(self, line: str) -> str:
        """What a command line prints in the container, where it must succeed."""
        return self.output(f"podman exec e2d sh -ec {shlex.quote(line)}")

    def wait_status(self, text: str) -> None:
        """Wait until ``e2d status`` in the container prints a text."""

        def reached() -> bool:
            done = self.shell("podman exec e2d e2d status")
            # 3 is a daemon that does not listen yet. podman's own codes are higher.
            assert done.code in (0, 3), done.err + self.shell("podman logs e2d").err
            return text in done.out

        until(f"the status says {text}", reached)
