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

from tests.options import LONG, scaled
from tests.packaging.tree import ROOT

__all__ = ["HOST", "bundle_folder", "dist_file", "unavailable"]

HOST = "arm64" if platform.machine() == "aarch64" else "amd64"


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
    done = subprocess.run(
        [*command, f"--dest={dest}", *([] if LONG else ["--lines=3.7"])],
        capture_output=True,
        text=True,
        timeout=scaled(2400),
        check=False,
        # The build must not depend on this.
        umask=0o077,
    )
    assert done.returncode == 0, done.stderr
    return dest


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
