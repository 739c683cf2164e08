"""Tests of `e2d.snapshots.restoring.drill.room`."""

from __future__ import annotations

from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from e2d.snapshots.restoring.drill.room import free_room


class FreeMemoryTests(SynchronousTestCase):
    """`free_room`."""

    def memory(self, files: dict[str, str]) -> int | None:
        """What is free on a host with these files."""
        root = Path(self.mktemp())
        for name, content in files.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(content)
        return free_room(".", root).memory_bytes

    def test_host(self) -> None:
        """Without a limit the host's memory counts, if that is known."""
        self.assertEqual(
            self.memory({"proc/meminfo": "MemTotal:  9 kB\nMemAvailable:  2 kB\n"}),
            2048,
        )
        self.assertIsNone(self.memory({}))

    def test_cgroup(self) -> None:
        """The limit of a cgroup above e2d's counts, and its page cache is free."""
        files = {
            "proc/meminfo": "MemTotal:  9 kB\nMemAvailable:  2 kB\n",
            "proc/self/cgroup": "0::/a/b\n",
            "sys/fs/cgroup/a/b/memory.max": "max\n",
            "sys/fs/cgroup/a/memory.max": "1000\n",
            "sys/fs/cgroup/a/memory.stat": "anon 300\nfile 600\n",
        }
        self.assertEqual(self.memory(files), 700)

    def test_container_with_cgroups_1(self) -> None:
        """A container has its own cgroup at the top, whatever its path is."""
        files = {
            "proc/self/cgroup": "4:memory:/docker/1\n",
            "sys/fs/cgroup/memory/memory.limit_in_bytes": "1000\n",
            "sys/fs/cgroup/memory/memory.stat": "total_rss 100\n",
        }
        self.assertEqual(self.memory(files), 900)
