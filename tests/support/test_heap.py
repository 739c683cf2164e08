"""What the daemon does to keep its memory small."""

import gc
import linecache
import platform
import subprocess
import sys
import weakref

from attrs import frozen

from twisted.trial.unittest import SynchronousTestCase

from e2d.support.machine.heap import clean_up_after_imports
from tests.options import slow
from tests.packaging.tree import ROOT

TRIMMING = """
import mmap, pathlib
from twisted.internet.task import Clock
from e2d.support.machine.heap import TRIM_SECONDS, HeapTrimmer

def resident():
    return int(pathlib.Path("/proc/self/statm").read_text().split()[1]) * mmap.PAGESIZE

clock = Clock()
trimmer = HeapTrimmer(clock=clock)
trimmer.startService()
clock.advance(0)
last = [b"x" * 100_000 for _ in range(200)][-1]
before = resident()
clock.advance(TRIM_SECONDS)
trimmer.stopService()
print(before - resident(), len(clock.getDelayedCalls()))
"""


class HeapTrimmerTests(SynchronousTestCase):
    """`HeapTrimmer`."""

    if platform.libc_ver()[0] != "glibc":
        skip = "needs glibc"

    @slow
    def test_returns_freed_memory(self) -> None:
        """Memory below a buffer that is still in use goes back to the system."""
        output = subprocess.check_output([sys.executable, "-c", TRIMMING], cwd=ROOT)  # noqa: S603
        returned, timers = map(int, output.split())
        self.assertGreater(returned, 10_000_000)
        self.assertEqual(timers, 0)


class CleanUpTests(SynchronousTestCase):
    """`clean_up_after_imports`."""

    def test_frees_what_attrs_leaves(self) -> None:
        """Generated source and discarded classes are freed."""
        gc.freeze()  # so that only this test's objects are examined
        self.addCleanup(gc.unfreeze)
        self.addCleanup(gc.enable)
        gc.disable()

        class Point:
            x: int

        discarded = weakref.ref(Point)
        source = frozen(Point).__init__.__code__.co_filename
        del Point
        self.assertIn(source, linecache.cache)
        clean_up_after_imports()
        self.assertNotIn(source, linecache.cache)
        self.assertIsNone(discarded())
