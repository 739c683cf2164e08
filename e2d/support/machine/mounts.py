"""Reads which file systems are mounted, and which should be."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

_ESCAPE = re.compile(rb"\\([0-3][0-7]{2})")
"""The pattern of an octal escape in fstab(5), such as that of a space."""

_MOUNTS = "/proc/self/mounts"
"""Unlike ``os.path.ismount``, this table has bind mounts and waiting automounts."""


def fstab_path() -> str:
    """The path of the table of mounts that a boot makes."""
    return os.environ.get("LIBMOUNT_FSTAB", "/etc/fstab")  # as for mount(8)


def listed_mounts() -> set[str]:
    """The mount points in fstab, with any links in them unresolved. Blocks."""
    return set(map(os.path.normpath, _mount_points(fstab_path())))


def present_mounts() -> set[str]:
    """The paths at which something is mounted. Blocks."""
    return set(_mount_points(_MOUNTS))


def is_mount_point(path: str) -> bool:
    """Whether something is mounted at a path, even by a bind mount. Blocks."""
    return os.path.realpath(path) in present_mounts()


def is_in_memory(path: str) -> bool:
    """Whether a path is on a tmpfs; False if that is not known. Blocks."""
    with suppress(OSError):
        device = os.stat(path).st_dev
        if os.major(device):  # a tmpfs is an "unnamed device" of Linux's devices.txt
            return False
        # The fields are in proc_pid_mountinfo(5).
        line = rb"(?m)^\d+ \d+ %d:%d .* - tmpfs " % (os.major(device), os.minor(device))
        return bool(re.search(line, Path("/proc/self/mountinfo").read_bytes()))
    return False


def missing_mount(path: str, mounts: str = _MOUNTS) -> str | None:
    """Return a message if fstab lists a mount for this path that is missing. Blocks."""
    fstab = fstab_path()
    mounted = set(_mount_points(mounts))
    listed = set(map(os.path.realpath, set(_mount_points(fstab)) - mounted))
    path = os.path.realpath(path)
    while mounted and path != "/" and path not in mounted:
        if path in listed:
            return f"{path} is not mounted, although {fstab} lists it"
        path = os.path.dirname(path)
    return None


def _mount_points(table: str) -> Iterator[str]:
    with suppress(OSError):  # a container may have none
        for line in Path(table).read_bytes().splitlines():
            padded_fields = line.split() + [b""] * 4  # a line may be short or empty
            source, point, kind, options, *_ = padded_fields
            is_due = kind != b"swap" and b"noauto" not in options.split(b",")
            if is_due and point.startswith(b"/") and not source.startswith(b"#"):
                yield os.fsdecode(
                    _ESCAPE.sub(lambda match: bytes([int(match[1], 8)]), point)
                )
