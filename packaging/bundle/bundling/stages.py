"""Runs programs, and keeps the result of each stage until its inputs change."""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterable
from email.utils import parsedate_to_datetime
from pathlib import Path

CODE = Path(__file__).resolve().parent
BUNDLE = CODE.parent
ROOT = BUNDLE.parent.parent
CACHE = ROOT / "build/bundle-cache"

MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}
GLIBC = (2, 28)
"""The oldest that a bundle runs on: that of RHEL 8."""

LITTER = ("__pycache__", "dropin.cache")
"""Running e2d leaves these among its sources."""


class Failed(Exception):
    """The build cannot go on. The message has one line for each fault."""


def say(message: str) -> None:
    """Print a line on standard error."""
    print(f"dist: {message}", file=sys.stderr)


def host() -> str:
    """The architecture of this machine."""
    for arch, machine in MACHINES.items():
        if (sys.platform, os.uname().machine) == ("linux", machine):
            return arch
    raise Failed("the build needs Linux on amd64 or arm64")


def epoch() -> int:
    """The time of all files: ``SOURCE_DATE_EPOCH``, or that of the last release."""
    if given := os.environ.get("SOURCE_DATE_EPOCH"):
        if not given.isdecimal():
            raise Failed("SOURCE_DATE_EPOCH must be the seconds since 1970")
        return int(given)
    lines = (ROOT / "debian/changelog").read_text().splitlines()
    signature = next(line for line in lines if line.startswith(" -- "))
    return int(parsedate_to_datetime(signature.partition(">")[2]).timestamp())


def run(*command: str | Path, **variables: str) -> str:
    """Run a program with more variables, and return its output."""
    unwanted = ("PYTHON", "PIP_CONSTRAINT", "PIP_BUILD_CONSTRAINT", "PIP_USER")
    kept = {k: v for k, v in os.environ.items() if not k.startswith(unwanted)}
    done = subprocess.run(
        command,
        env=kept | {"LC_ALL": "C.UTF-8"} | variables,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        errors="replace",
        check=False,
    )
    if done.returncode:
        sys.stderr.write(done.stdout[-2000:] + done.stderr[-4000:])
        raise Failed(f"{Path(command[0]).name} failed: its output is above")
    return done.stdout


def files(tree: Path) -> list[Path]:
    """The regular files below a directory, in order."""
    return sorted(p for p in tree.rglob("*") if p.is_file() and not p.is_symlink())


def sha256(path: Path) -> str:
    """The checksum of a file."""
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def remove(tree: Path, *patterns: str) -> None:
    """Delete the files and directories that match."""
    for pattern in patterns:
        for path in sorted(tree.glob(pattern), reverse=True):
            if path.is_dir() and not path.is_symlink():
                shutil.rmtree(path)
            else:
                path.unlink()


def copy(source: Path, target: Path) -> None:
    """Copy a file or directory of sources, following links."""
    if source.is_dir():
        for child in source.iterdir():
            if child.name not in LITTER:
                copy(child, target / child.name)
    else:
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(source, target)
        target.chmod(0o755 if source.stat().st_mode & 0o100 else 0o644)


def merge(source: Path, target: Path) -> None:
    """Add the result of a stage to a directory, by hard links."""
    shutil.copytree(
        source, target, symlinks=True, copy_function=os.link, dirs_exist_ok=True
    )


def _fingerprint(source: str | Path) -> str:
    if isinstance(source, str):
        return source
    if source.is_dir():
        children = sorted(p for p in source.iterdir() if p.name not in LITTER)
        return f"{source.name}({','.join(map(_fingerprint, children))})"
    return f"{source.name} {source.stat().st_mode & 0o100} {sha256(source)}"


def stage(
    name: str,
    inputs: Iterable[str | Path],
    fill: Callable[[Path], object],
    cache: Path = CACHE,
) -> Path:
    """
    The directory that ``fill`` has filled, now or earlier with the same inputs.

    Its name depends on the inputs, so that name serves as an input of later stages.

    :param inputs: words, and sources whose content counts.
    """
    described = "\0".join(map(_fingerprint, [name, Path(__file__), *inputs]))
    result = cache / name / hashlib.sha256(described.encode()).hexdigest()[:16]
    done = result.with_suffix(".done")
    if not (done.exists() and result.exists()):
        say(f"making {name}")
        remove(cache, name)
        result.mkdir(parents=True)
        fill(result)
        done.touch()
    return result
