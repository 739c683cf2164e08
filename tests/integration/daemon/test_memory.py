"""The memory of a real daemon."""

from __future__ import annotations

import platform
from pathlib import Path

from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_newest_line
from tests.harness.nodes.daemon import DaemonTestCase

HEAP_BYTES = 64 * 1024 * 1024
"""What glibc reserves for each arena but the first, at a multiple of this size."""


def further_arenas(pid: int) -> int:
    """Count the reserves: each is inaccessible from the end of its used part on."""
    count = 0
    for line in Path(f"/proc/{pid}/maps").read_text().splitlines():
        addresses, rights, *_ = line.split()
        start, end = (int(each, 16) for each in addresses.split("-"))
        is_large = HEAP_BYTES // 2 < end - start < HEAP_BYTES
        count += rights == "---p" and is_large and end % HEAP_BYTES == 0
    return count


@on_newest_line
class ArenaTests(DaemonTestCase):
    """See Note [One arena] in `e2d.support.machine.heap`."""

    if platform.libc_ver()[0] != "glibc" or platform.architecture()[0] != "64bit":
        skip = "needs glibc with 64 bits"

    def test_one(self, etcd: EtcdLine) -> None:
        """No thread keeps freed memory for itself."""
        node = self.daemon(etcd)
        node.serve()
        self.assertEqual(further_arenas(node.running.pid), 0)

    def test_variable(self, etcd: EtcdLine) -> None:
        """An operator's ``MALLOC_ARENA_MAX`` holds."""
        node = self.daemon(etcd)
        node.variables = {"MALLOC_ARENA_MAX": "2"}
        node.serve()
        self.assertEqual(further_arenas(node.running.pid), 1)
