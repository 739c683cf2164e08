"""Lays out files as the server of etcd's releases has them."""

from __future__ import annotations

import platform
import runpy
import tarfile
from hashlib import sha256
from pathlib import Path

from twisted.trial.unittest import SkipTest

from tests.packaging.tree import ROOT

RELEASES: dict[str, str] = runpy.run_path(str(ROOT / "scripts/fetch-etcd"))["RELEASES"]
NEWEST = next(iter(RELEASES))


def publish(served: Path, line: str, programs: Path) -> Path:
    """Pack a directory as the release of a line, and return the archive."""
    architecture = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine())
    if architecture is None:
        raise SkipTest("etcd is downloaded only for amd64 and arm64")
    name = f"etcd-v{RELEASES[line]}-linux-{architecture}"
    archive = served / f"v{RELEASES[line]}" / f"{name}.tar.gz"
    archive.parent.mkdir(parents=True, exist_ok=True)
    with tarfile.open(archive, "w:gz", compresslevel=1, dereference=True) as packed:
        for program in programs.glob("etcd*"):
            packed.add(program, f"{name}/{program.name}")
    archive.with_name("SHA256SUMS").write_text(
        f"{'0' * 64}  etcd-v{RELEASES[line]}-darwin-{architecture}.zip\n"
        f"{sha256(archive.read_bytes()).hexdigest()}  {archive.name}\n"
    )
    return archive
