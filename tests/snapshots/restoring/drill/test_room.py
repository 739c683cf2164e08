"""Tests of `e2d.snapshots.restoring.drill.room`."""

from __future__ import annotations

from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from e2d.snapshots.restoring.drill.room import (
    DrillSkipped,
    Room,
    free_room,
    room_to_restore,
)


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

    def test_throttled(self) -> None:
        """The lowest ``memory.high`` counts, in e2d's cgroup or in one above it."""
        files = {
            "proc/self/cgroup": "0::/a/b\n",
            "sys/fs/cgroup/a/b/memory.max": "1000\n",
            "sys/fs/cgroup/a/b/memory.high": "max\n",
            "sys/fs/cgroup/a/b/memory.stat": "anon 100\n",
            "sys/fs/cgroup/a/memory.stat": "anon 300\nshmem 100\nfile 600\n",
        }
        own, above = "sys/fs/cgroup/a/b/memory.high", "sys/fs/cgroup/a/memory.high"
        self.assertEqual(self.memory(files), 900)
        self.assertEqual(self.memory({**files, own: "2000\n"}), 900)
        self.assertEqual(self.memory({**files, own: "600\n"}), 500)
        self.assertEqual(self.memory({**files, own: "600\n", above: "600\n"}), 200)
        self.assertEqual(self.memory({**files, above: "399\n"}), 0)

    def test_files_in_memory(self) -> None:
        """The files of a tmpfs are not free, in either version of cgroups."""
        files = {
            "sys/fs/cgroup/memory.max": "1000\n",
            "sys/fs/cgroup/memory.stat": "anon 300\nshmem 200\nshmem_thp 9\n",
        }
        self.assertEqual(self.memory(files), 500)
        files = {
            "sys/fs/cgroup/memory/memory.limit_in_bytes": "1000\n",
            "sys/fs/cgroup/memory/memory.stat": "total_rss 100\ntotal_shmem 200\n",
        }
        self.assertEqual(self.memory(files), 700)

    def test_drill_in_memory(self) -> None:
        """In a tmpfs, the memory must hold a drill's files besides its etcd."""
        needed = room_to_restore(100 << 20)
        Room(disk_bytes=1 << 40, memory_bytes=600 << 20).require(needed)
        tmpfs = Room(disk_bytes=1 << 40, memory_bytes=600 << 20, is_tmpfs=True)
        with self.assertRaisesRegex(DrillSkipped, "684 MiB of free memory.*tmpfs"):
            tmpfs.require(needed)

    def test_container_with_cgroups_1(self) -> None:
        """A container has its own cgroup at the top, whatever its path is."""
        files = {
            "proc/self/cgroup": "4:memory:/docker/1\n",
            "sys/fs/cgroup/memory/memory.limit_in_bytes": "1000\n",
            "sys/fs/cgroup/memory/memory.stat": "total_rss 100\n",
        }
        self.assertEqual(self.memory(files), 900)
