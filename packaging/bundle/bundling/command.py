"""
Builds the tarballs, debs and rpms of a release in build/dist.

Each tarball's folder is left in build/bundle/ARCH. A build of less than everything goes
to build/partial, and has a file named PARTIAL. Stages are kept in build/bundle-cache.
With --package, build/dist gets one package.
"""

from __future__ import annotations

import argparse
import fcntl
import os
import re
import shutil
import signal
import sys
from pathlib import Path

from . import release
from .application import VERSION
from .etcds import LINES
from .locks import refresh_locks
from .machine import missing_tools, native_format
from .stages import CACHE, MACHINES, ROOT, Failed, files, host, say

_INSTALLER = ROOT / "scripts/install.sh"
_OURS = re.compile(r"e2d.*(-linux-.*|\.deb|\.rpm)|install\.sh|PARTIAL|SHA256SUMS")


def _parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--package", action="store_true", help="only the package for this machine")
    add("--format", choices=("deb", "rpm", "tarball"), help="of that package")
    add("--agent", action="store_true", help="make that package the backup agent's")
    add("--arch", choices=MACHINES, help="only this architecture")
    add("--lines", nargs="+", choices=LINES, help="only these etcds")
    add("--only", choices=("folder", "tarball"), help="stop after this")
    add("--dest", type=Path, help="replace DEST/dist and DEST/bundle/ARCH instead")
    add("--tag", help="fail unless this is the tag of e2d's version")
    add("--refresh-locks", action="store_true", help="rewrite packaging/bundle/locks")
    return parser.parse_args()


def _check_dest(dest: Path) -> None:
    for name in ("dist", *(f"bundle/{arch}" for arch in MACHINES)):
        if not all(_OURS.fullmatch(path.name) for path in dest.glob(f"{name}/*")):
            raise Failed(f"{dest / name} has other files: choose another --dest")


def _check(options: argparse.Namespace) -> None:
    if options.tag not in (None, f"v{VERSION}"):
        raise Failed(f"the tag is {options.tag}, but e2d is {VERSION}: tag v{VERSION}")
    if options.package and options.only:
        raise Failed("--only is for `make dist`: use --format")
    if not options.package and (options.format or options.agent):
        raise Failed("--format and --agent choose one package: use `make package`")
    if options.dest:
        _check_dest(options.dest)
    host()
    if missing := missing_tools():
        raise Failed(missing)


def _make_one(options: argparse.Namespace, lines: tuple[str, ...]) -> list[Path]:
    arch, suffix = options.arch or host(), options.format or native_format()
    if lines != LINES:
        say(
            f"this package gets only etcd {' and '.join(lines)}; for a cluster or"
            " backups of another minor version, run `make package` without ETCD"
        )
    folder = release.make_folder(arch, lines)
    if suffix == "tarball":
        return files(release.make_tarball(folder, arch, lines))
    name = "e2d-agent" if options.agent else "e2d"
    return files(release.make_packages(folder, arch, lines, f"{name}.{suffix}"))


def _make_all(
    options: argparse.Namespace, lines: tuple[str, ...], dest: Path
) -> list[Path]:
    made = []
    for arch in [options.arch] if options.arch else MACHINES:
        folder = release.make_folder(arch, lines)
        release.publish_folder(folder, dest / "bundle" / arch)
        if options.only == "folder":
            print(dest / "bundle" / arch / folder.name)
            continue
        made += files(release.make_tarball(folder, arch, lines))
        if not options.only:
            made += files(release.make_packages(folder, arch, lines))
    return made


def _build(options: argparse.Namespace) -> None:
    lines = tuple(line for line in LINES if line in (options.lines or LINES))
    complete = options.package or not (lines != LINES or options.arch or options.only)
    dest = options.dest or ROOT / ("build" if complete else "build/partial")
    if options.package:
        made = _make_one(options, lines)
    else:
        made = _make_all(options, lines, dest)
    if made:
        release.publish_files([_INSTALLER, *made], dest / "dist", complete=complete)
        print(*files(dest / "dist"), sep="\n")


def main() -> None:
    """Print the paths of the results, or exit with the reason."""
    options = _parse_options()
    os.umask(0o022)
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    try:
        _check(options)
        CACHE.mkdir(parents=True, exist_ok=True)
        with (CACHE / "lock").open("w") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                say("waiting for another build")
                fcntl.flock(lock, fcntl.LOCK_EX)
            if options.refresh_locks:
                refresh_locks()
            else:
                _build(options)
    except Failed as error:
        sys.exit(f"dist: {error}")
    except shutil.Error as error:
        sys.exit(f"dist: {error.args[0][0][2]}")
    except OSError as error:
        sys.exit(f"dist: {error.filename or CACHE}: {error.strerror or error}")
