"""Tests of `e2d.support.machine.limits`, and of its measurements."""

from functools import partial
from pathlib import Path
from random import Random

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.support.machine.limits import UsageWatch, store_usage
from e2d.support.machine.usage import (
    aside_usage,
    disk_usage,
    memory_limit_clause,
    process_usage,
)
from tests.etcd.on_disk import at_once


class UsageTests(SynchronousTestCase):
    """The machine is measured."""

    def machine(self, files):
        """The root of a machine with these files."""
        root = Path(self.mktemp())
        for name, text in files.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(text)
        return root

    def measured(self, files):
        """The used fractions on a machine with these files."""
        root = self.machine(files)
        watch = UsageWatch(
            clock=Clock(), run_in_pool=at_once, measure=partial(process_usage, root)
        )
        watch.startService()
        watch._clock.advance(0)
        self.successResultOf(watch.stopService())
        return {usage.name: usage.ratio for usage in watch.usage}

    def test_tightest(self) -> None:
        """The tightest limit counts, also a parent's; the page cache does not."""
        files = {
            "proc/meminfo": "MemTotal: 10 kB\nMemAvailable: 9 kB\n",
            "proc/self/cgroup": "0::/a/b\n",
            "sys/fs/cgroup/a/b/memory.max": "100\n",
            "sys/fs/cgroup/a/b/memory.stat": "anon 50\nfile 50\n",
            "sys/fs/cgroup/a/b/pids.max": "max\n",
            "sys/fs/cgroup/a/pids.max": "10\n",
            "sys/fs/cgroup/a/pids.current": "9\n",
        }
        self.assertEqual(self.measured(files), {"memory_bytes": 0.5, "tasks": 0.9})

    def test_throttled(self) -> None:
        """``memory.high`` is measured, and named, if it is below ``memory.max``."""
        files = {
            "sys/fs/cgroup/memory.max": f"{128 << 20}\n",
            "sys/fs/cgroup/memory.high": f"{64 << 20}\n",
            "sys/fs/cgroup/memory.stat": f"anon {48 << 20}\n",
        }
        self.assertEqual(self.measured(files), {"memory_bytes": 0.75})
        self.assertRegex(memory_limit_clause(self.machine(files)), "64 MiB")

    def test_memory_limit(self) -> None:
        """Both versions of cgroups give their lowest limit, and "no limit" is none."""
        two = {
            "proc/self/cgroup": "0::/a/b\n",
            "sys/fs/cgroup/a/b/memory.max": "max\n",
            "sys/fs/cgroup/a/memory.max": f"{64 << 20}\n",
            "sys/fs/cgroup/a/memory.stat": "anon 50\n",
        }
        limit = "sys/fs/cgroup/memory/memory.limit_in_bytes"
        one = {
            "proc/meminfo": "MemTotal: 1000000 kB\nMemAvailable: 9 kB\n",
            "proc/self/cgroup": "4:memory:/docker/1\n",
            limit: f"{64 << 20}\n",
            "sys/fs/cgroup/memory/memory.stat": "total_rss 50\n",
        }
        self.assertRegex(memory_limit_clause(self.machine(two)), "64 MiB")
        self.assertRegex(memory_limit_clause(self.machine(one)), "64 MiB")
        unlimited = {**one, limit: "9223372036854771712\n"}
        self.assertEqual(memory_limit_clause(self.machine(unlimited)), "")
        self.assertEqual(memory_limit_clause(self.machine({})), "")

    def test_not_known(self) -> None:
        """What has no limit, or can't be read, has no row."""
        self.assertEqual(self.measured({}), {})
        self.assertEqual(list(disk_usage("disk", "/proc")), [])
        self.assertEqual(list(disk_usage("disk", self.mktemp())), [])

    def test_aside(self) -> None:
        """All copies count, links are not followed, and without any there is no row."""
        data = Path(self.mktemp())
        self.assertEqual(list(aside_usage(str(data))), [])
        for name in ("member", "e2d/aside/first/member", "e2d/aside/second/member"):
            (data / name).mkdir(parents=True)
            (data / name / "db").write_bytes(Random(1).randbytes(2**20))
        (data / "e2d/aside/link").symlink_to((data / "member").absolute())
        (usage,) = aside_usage(str(data))
        self.assertEqual((usage.used >> 20, usage.path), (2, f"{data}/e2d/aside"))

    def test_each_disk_once(self) -> None:
        """A store has rows only if its disk has none yet."""
        stores = {"store": "./snapshot.db", "copy": "./"}
        self.assertEqual(store_usage(str(Path.cwd()), stores), [])
        names = {usage.name for usage in store_usage("/proc", stores)}
        self.assertEqual(names - {"store_inodes"}, {"store_bytes"})

    def test_hanging_disk(self) -> None:
        """A measurement that hangs is not repeated, and does not delay a stop."""
        clock, calls = Clock(), []
        watch = UsageWatch(
            clock=clock,
            run_in_pool=lambda call: calls.append(call) or Deferred(),
            measure=tuple,
        )
        watch.startService()
        clock.pump([60] * 5)
        self.successResultOf(watch.stopService())
        self.assertEqual((len(calls), clock.getDelayedCalls()), (1, []))
