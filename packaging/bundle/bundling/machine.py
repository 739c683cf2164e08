"""
Finds out which tools the building machine lacks, and which package it would install.

Python 3.6 can import this module, so that an old Python is named with the other tools.
"""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

GO = (Path(__file__).parent.parent / "go-version").read_text().strip()
"""The one minor version of Go that etcd is built with: see README.md."""

# The tool, its command, the oldest version, and where to get it.
_TOOLS = (
    ("Python", (sys.executable, "-V"), "3.13", "name it, as in make PYTHON=python3.15"),
    (
        "Go",
        ("go", "version"),
        GO,
        f"install the newest go{GO}.N of https://go.dev/dl, or set GOTOOLCHAIN to it",
    ),
    (
        "micromamba",
        ("micromamba", "--version"),
        "2.0",
        "see https://github.com/mamba-org/micromamba-releases",
    ),
    # That of RHEL 8, the oldest system on which the bundle's Python runs.
    ("readelf", ("readelf", "--version"), "2.30", "install the package binutils"),
)


def _output(*command: str) -> str:
    """The output of a command, or nothing if it fails."""
    try:
        output = subprocess.check_output(
            command, stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL
        )
    except (OSError, subprocess.CalledProcessError):
        return ""
    return output.decode(errors="replace").strip()


def _fault(name: str, command: "tuple[str, ...]", oldest: str) -> "str | None":
    path = shutil.which(command[0])
    if path is None:
        return "not on PATH"
    found = re.search(r"(\d+)\.(\d+)[.\d]*", _output(*command))
    if found is None:
        return f"{path} does not run"
    minor, wanted = [*map(int, found.groups())], [*map(int, oldest.split("."))]
    if minor < wanted or (name == "Go" and minor > wanted):
        return f"{path} is {found[0]}"
    return None


def missing_tools() -> str:
    """A message with a line for each tool that is missing or unfit, or nothing."""
    lines = ""
    for name, command, oldest, remedy in _TOOLS:
        fault = _fault(name, command, oldest)
        if fault:
            newer = "and no newer" if name == "Go" else "or newer"
            lines += f"\n  {name} {oldest} {newer} ({fault}): {remedy}"
    return lines and f"the build needs these tools:{lines}"


def native_format() -> str:
    """The format that ``install.sh`` prefers on this machine."""
    states = _output("dpkg-query", "-Wf", r"${db:Status-Status}\n", "libc6")
    if "installed" in states.split():
        return "deb"
    # A query would create a database on a system that merely has the program.
    has_database = os.path.isdir(_output("rpm", "-E", "%{_dbpath}"))
    return "rpm" if has_database and _output("rpm", "-q", "glibc") else "tarball"
