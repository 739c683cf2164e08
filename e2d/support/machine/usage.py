"""
Measures this machine's disks, memory, tasks and file descriptors. Blocks.

A resource that has no limit, or can't be measured, is left out.
"""

from __future__ import annotations

import errno
import os
import re
import shutil
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

from e2d.model.limits import Usage

_MIB = 1024 * 1024

_STAT_BLOCK_BYTES = 512
"""The unit of ``st_blocks``: see stat(2)."""

ETCD_RESERVE_MEMORY_BYTES = 64 * _MIB
"""The memory that e2d's own work leaves free, for etcd to grow meanwhile."""

COMMAND_BYTES = 64 * _MIB
"""The memory for the buffers and caches of a command that reads a whole database."""


def disk_usage(kind: str, path: str) -> Iterator[Usage]:
    """Yield ``KIND_bytes`` and ``KIND_inodes``, without root's reserve, as df does."""
    with suppress(OSError):
        disk = os.statvfs(path)
        used = (disk.f_blocks - disk.f_bfree) * disk.f_frsize
        if limit := used + disk.f_bavail * disk.f_frsize:
            yield Usage(f"{kind}_bytes", used, limit, path)
        if disk.f_files >= max(1, disk.f_favail):  # Btrfs has no limit, and reports 0
            used = disk.f_files - disk.f_favail
            yield Usage(f"{kind}_inodes", used, disk.f_files, path)


def aside_usage(data_dir: str) -> Iterator[Usage]:
    """Yield the share of its disk that ``e2d/aside`` takes, as du counts, if any."""
    path = Path(data_dir, "e2d", "aside")
    with suppress(OSError):
        files = (place / name for place, _, names in path.walk() for name in names)
        used = sum(file.lstat().st_blocks for file in files) * _STAT_BLOCK_BYTES
        if used and (limit := shutil.disk_usage(path).total):
            yield Usage("aside_bytes", used, limit, str(path))


def process_usage(root: Path = Path("/")) -> Iterator[Usage]:
    """
    Yield each limit on this process's memory, tasks and file descriptors.

    :param root: where ``proc`` and ``sys`` are.
    """
    yield from memory_usage(root)
    for group in (*_cgroups(root, ""), *_cgroups(root, "pids")):
        yield from _within("tasks", group / "pids.max", "pids.current", r"(\d+)")
    limit = os.sysconf("SC_OPEN_MAX")
    try:
        yield Usage("e2d_descriptors", len(os.listdir(root / "proc/self/fd")), limit)
    except OSError as error:
        if error.errno == errno.EMFILE:
            yield Usage("e2d_descriptors", limit, limit)


def memory_usage(root: Path) -> Iterator[Usage]:
    """
    Yield the memory of the host and of e2d's cgroups, without the page cache.

    Files in a tmpfs count, since the kernel cannot drop them. They are ``shmem``.
    ``memory.high`` is a limit too: above it, the kernel throttles all processes of the
    cgroup, etcd among them, and kills none to end that. For both, see
    https://docs.kernel.org/admin-guide/cgroup-v2.html#memory-interface-files
    """
    total = _find(root / "proc/meminfo", r"MemTotal: +(\d+) kB")
    available = _find(root / "proc/meminfo", r"MemAvailable: +(\d+) kB")
    if total and available:
        limit = int(total) * 1024
        yield Usage("memory_bytes", limit - int(available) * 1024, limit)
    for controller, file, line in (
        ("", "memory.max", r"(?:anon|shmem) (\d+)"),
        ("", "memory.high", r"(?:anon|shmem) (\d+)"),
        ("memory", "memory.limit_in_bytes", r"total_(?:rss|shmem) (\d+)"),
    ):
        for group in _cgroups(root, controller):
            yield from _within("memory_bytes", group / file, "memory.stat", line)


def free_memory(root: Path = Path("/")) -> int | None:
    """The bytes that are free under the tightest limit; None if that is not known."""
    free = (max(0, usage.limit - usage.used) for usage in memory_usage(root))
    return min(free, default=None)


def lack_of_memory(size_bytes: int) -> str | None:
    """A clause with the figures, if so many more bytes would take etcd's reserve."""
    free = free_memory()
    if free is None or free >= size_bytes + ETCD_RESERVE_MEMORY_BYTES:
        return None
    return (
        f"only {free // _MIB} MiB of memory are free, but e2d needs"
        f" {size_bytes // _MIB + 1} MiB and leaves"
        f" {ETCD_RESERVE_MEMORY_BYTES // _MIB} MiB to etcd"
    )


def require_memory(size_bytes: int, error: Callable[[str], Exception]) -> None:
    """Raise ``error``, with advice, if so many more bytes would take etcd's reserve."""
    if lack := lack_of_memory(size_bytes):
        raise error(f"{lack}: add memory or raise its limit, or use another machine")


def memory_limit_clause(root: Path = Path("/")) -> str:
    """A clause that names the cgroups' lowest limit below the host's memory, or ""."""
    lowest = min(memory_usage(root), key=lambda usage: usage.limit, default=None)
    if lowest is None or lowest.path is None:
        return ""
    return f"; the memory limit is {lowest.limit >> 20} MiB"


def _cgroups(root: Path, controller: str) -> list[Path]:
    """This process's cgroup and those above it. Version 2 has the controller ""."""
    own = Path(_find(root / "proc/self/cgroup", rf"\d+:{controller}:/(.*)") or "")
    return [
        root / "sys/fs/cgroup" / controller / group for group in (own, *own.parents)
    ]


def _within(name: str, limit_file: Path, used_file: str, line: str) -> Iterator[Usage]:
    limit = _find(limit_file, r"([1-9]\d*)")
    if limit and (used := _find_all(limit_file.with_name(used_file), line)):
        yield Usage(name, sum(map(int, used)), int(limit), str(limit_file.parent))


def _find(path: Path, line: str) -> str | None:
    return next(iter(_find_all(path, line)), None)


def _find_all(path: Path, line: str) -> list[str]:
    try:
        return re.findall(f"^{line}$", path.read_text(errors="replace"), re.MULTILINE)
    except OSError:
        return []
