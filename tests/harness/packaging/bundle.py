"""
The results of ``scripts/build-dist``, built from the sources as they are now.

They have only etcd 3.7, or all lines in a long run. Each test process gets its own
copy. ``E2D_DIST=build`` takes the results of an earlier ``make dist`` instead.
"""

from __future__ import annotations

import atexit
import os
import platform
import shutil
import subprocess
import sys
import tempfile
from functools import cache
from pathlib import Path
from unittest import SkipTest

from tests.harness.packaging.environments import run
from tests.options import LONG, scaled
from tests.packaging.tree import ROOT

__all__ = ["HOST", "bundle_folder", "dist_file", "old_deb", "unavailable"]

HOST = "arm64" if platform.machine() == "aarch64" else "amd64"

_COPY_ETCD = """\
#!/bin/sh
mkdir "$2/usr" && cp -R "${0%/*}/etcds/${1%.*}" "$2/usr/bin"
"""
"""Stands in for ``scripts/build-etcd RELEASE DEST``."""


def unavailable(reason: str) -> Exception:
    """The exception for a missing program: a skip, but a failure in CI."""
    return AssertionError(reason) if os.environ.get("CI") else SkipTest(reason)


@cache
def _built(arch: str, *options: str) -> Path:
    if given := os.environ.get("E2D_DIST"):
        sys.stderr.write(f"E2D_DIST: testing {given}, which may be out of date\n")
        return ROOT / given
    if not all(map(shutil.which, ("go", "micromamba", "readelf"))):
        raise unavailable("the bundle needs go, micromamba and readelf")
    dest = Path(tempfile.mkdtemp(prefix="e2d-dist-"))
    atexit.register(shutil.rmtree, dest, ignore_errors=True)
    dest.chmod(0o755)
    command = [sys.executable, ROOT / "scripts/build-dist", f"--arch={arch}", *options]
    _build(*command, f"--dest={dest}", *([] if LONG else ["--lines=3.7"]))
    return dest


def _build(*command: str | Path) -> None:
    done = subprocess.run(
        command,
        capture_output=True,
        text=True,
        timeout=scaled(2400),
        check=False,
        # The build must not depend on this.
        umask=0o077,
    )
    assert done.returncode == 0, done.stderr


def _only(directory: Path, pattern: str) -> Path:
    found = list(directory.glob(pattern))
    assert len(found) == 1, f"{directory} has {len(found)} files like {pattern}"
    return found[0]


def bundle_folder(arch: str = HOST) -> Path:
    """The unpacked folder of a tarball. Tests share it, and must not change it."""
    return _only(_built(arch, "--only=folder") / "bundle" / arch, "e2d-*")


def dist_file(pattern: str) -> Path:
    """
    The one file like ``e2d_*_amd64.deb``, with SHA256SUMS and install.sh beside it.

    Packages and arm64 are built only for a pattern that names them.
    """
    arch = "arm64" if "arm64" in pattern or "aarch64" in pattern else HOST
    options = [] if pattern.endswith(("deb", "rpm")) else ["--only=tarball"]
    return _only(_built(arch, *options) / "dist", pattern)


def old_deb(commit: str) -> Path:
    """Build a release's deb once, with its own scripts and today's etcds."""
    dest = ROOT / f"build/releases/{commit}-deb"
    if not any(dest.glob("*.deb")):
        with tempfile.TemporaryDirectory(prefix="e2d-dist-") as work:
            tree = Path(work)
            _unpack_release(commit, tree)
            options = (f"--arch={HOST}", "--only=folder")
            _build(sys.executable, tree / "scripts/build-dist", *options)
            folder = _only(tree / "build/partial/bundle" / HOST, "e2d-*")
            _build(tree / "scripts/build-packages", folder, HOST, dest, "e2d.deb")
    return _only(dest, "*.deb")


def _unpack_release(commit: str, tree: Path) -> None:
    """Share the downloads, but not the stages: a cache keeps one result of each."""
    archive = tree / "source.tar"
    if run("git", "archive", "-o", archive, commit, cwd=ROOT).code != 0:
        raise SkipTest(f"needs git, and a clone with the commit {commit}")
    shutil.unpack_archive(archive, tree, filter="data")
    (tree / "scripts/etcds").symlink_to(bundle_folder() / "runtime/libexec/e2d/etcd")
    (tree / "scripts/build-etcd").write_text(_COPY_ETCD)
    (tree / "build/bundle-cache").mkdir(parents=True)
    for name in ("go", "nfpm", "bundle-cache/conda", "bundle-cache/lock"):
        if (shared := ROOT / "build" / name).exists():
            (tree / "build" / name).symlink_to(shared)
