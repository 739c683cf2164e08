"""A root directory that has only glibc 2.28, a shell and an unpacked tarball."""

from __future__ import annotations

import atexit
import os
import shutil
import tempfile
from functools import cache
from pathlib import Path

from tests.harness.packaging.bundle import HOST, dist_file, unavailable
from tests.harness.packaging.environments import must, run
from tests.packaging.tree import ROOT

__all__ = ["FOLDER", "entering", "glibc_root"]

FOLDER = "/my programs/e2d"
"""The tarball's folder, as seen inside."""

_NOBODY = 65534
_MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}
_ENTER = """
root=$1 shared=$2
shift 2
mount --bind "$root" "$root"
mount -o remount,bind,ro "$root"
mount --rbind /proc "$root/proc"
for device in null urandom; do mount --bind /dev/$device "$root/dev/$device"; done
mount -t tmpfs tmpfs "$root/tmp"
mkdir -p "$root$shared"
mount --bind "$shared" "$root$shared"
exec chroot "$@"
"""


def _fetched(name: str) -> Path:
    if not (path := ROOT / "build" / name).exists():
        raise unavailable(f"{path} is missing: run `make programs` or `long-programs`")
    return path


@cache
def glibc_root(arch: str = HOST) -> Path:
    """The root. That of another architecture also has ``/bin/qemu``."""
    root, machine = Path(tempfile.mkdtemp(prefix="e2d-root-")), _MACHINES[arch]
    atexit.register(shutil.rmtree, root, ignore_errors=True)
    folder = root / FOLDER[1:]
    for name in ("bin", "dev", "proc", "tmp", folder):
        (root / name).mkdir(parents=True)
    for device in ("null", "urandom"):
        (root / "dev" / device).touch()
    shutil.copytree(_fetched(f"glibc/{machine}"), root / "lib64", symlinks=True)
    (root / "lib").symlink_to("lib64")
    shutil.copy(_fetched("bash-static/bin/bash-static"), root / "bin/sh")
    if arch != HOST:
        shutil.copy(_fetched(f"qemu/usr/bin/qemu-{machine}-static"), root / "bin/qemu")
    # The links of an installation.
    (root / "current").symlink_to(FOLDER[1:])
    (root / "bin/e2d").symlink_to("../current/bin/e2d")
    must(run("chmod", "-R", "a+rX", root))
    tarball = dist_file(f"e2d-*-linux-{arch}.tar.gz")
    must(run("tar", "-xpf", tarball, "--touch", "--strip-components=1", "-C", folder))
    return root


def entering(shared: Path, arch: str = HOST) -> tuple[str, ...]:
    """
    The words that run a command in the read-only root, without privileges.

    :param shared: a directory below /tmp that is writable inside, at the same path.
    """
    unshare, user = ["unshare", "--mount"], []
    if os.geteuid() == 0:
        must(run("chown", "-R", f"{_NOBODY}:{_NOBODY}", shared))
        user = [f"--userspec={_NOBODY}:{_NOBODY}"]
    else:
        unshare.append("--map-root-user")
    if run(*unshare, "true").code:
        raise unavailable("this user cannot make a mount namespace")
    root = str(glibc_root(arch))
    return (*unshare, "sh", "-ec", _ENTER, "sh", root, str(shared), *user, root)
