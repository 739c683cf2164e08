"""A disk that a test can fill."""

from __future__ import annotations

import contextlib
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

from twisted.trial.unittest import SkipTest

from tests.harness.cases import SynchronousTestCase
from tests.harness.nodes.daemon import Daemon


@contextlib.contextmanager
def small_disk(node: Daemon, megabytes: int) -> Iterator[Path]:
    """
    Put the data directory on a disk of its own.

    :return: a file on it, to be made as large as one likes.
    """
    if os.geteuid() != 0:
        raise SkipTest("only root can mount a disk")
    disk = node.root / "disk"
    disk.mkdir()
    options = ["-t", "tmpfs", "-o", f"size={megabytes}m"]
    if subprocess.run(["mount", *options, "tmpfs", disk], check=False).returncode:
        raise SkipTest("no file system can be mounted here")
    node.data = disk / "data"
    node.configure(dataDir=str(node.data))
    try:
        yield disk / "filler"
    finally:
        if node.alive:
            node.kill()
        node.kill_etcd()
        subprocess.run(["umount", disk], check=True)


def mount_disk(test: SynchronousTestCase, disk: Path, megabytes: int) -> Path:
    """Make a directory that is a disk of its own until the test ends."""
    disk.mkdir()
    line = ["mount", "-t", "tmpfs", "-o", f"size={megabytes}m", "tmpfs", disk]
    if subprocess.run(line, check=False, stderr=subprocess.DEVNULL).returncode:
        raise SkipTest("no file system can be mounted here")
    test.addCleanup(subprocess.run, ["umount", "--lazy", disk], check=True)
    return disk


_LIMITED = """
mount -t tmpfs none /sys/fs/cgroup
echo $((($0 + 1) << 20)) >/sys/fs/cgroup/"$1"
echo anon 1048576 >/sys/fs/cgroup/memory.stat
shift
exec "$@"
"""


def with_free_memory(mib: int, limit: str = "memory.max") -> list[str]:
    """The prefix of a command to which a cgroup's files show so much free memory."""
    return ["unshare", "--mount", "sh", "-ec", _LIMITED, str(mib), limit]
