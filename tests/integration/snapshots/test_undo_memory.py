"""The memory of ``e2d keys history``, ``diff`` and ``restore`` after a huge delete."""

import contextlib
import os
import sys

from tests.harness.clients.load import GatewayError
from tests.harness.etcd.histories import b64
from tests.harness.etcd.lines import on_newest_line
from tests.harness.nodes.daemon import E2D
from tests.harness.snapshots.restores import command
from tests.harness.snapshots.undoing import UndoCase, numbered
from tests.harness.watching import until
from tests.options import long, scaled

MEGABYTES = 200

_MEASURE = """
import resource, subprocess, sys
subprocess.run(sys.argv[1:], stdout=subprocess.DEVNULL, check=True)
print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss * 1024 // 10**6)
"""


@long
@on_newest_line
class MemoryTests(UndoCase):
    """The keys of ``/k/`` are read from the cluster, and then from a snapshot."""

    timeout = 3600

    def peak(self, *words):
        """The most megabytes that a command has."""
        line = (*E2D, "keys", *words, "--prefix=/k/", "-c", str(self.node.config))
        done = self.node.run(
            sys.executable, "-c", _MEASURE, *line, seconds=scaled(1800)
        )
        self.assertEqual(done.code, 0, done.err)
        return int(done.out)

    def undo(self, count) -> None:
        """Delete so many keys, and put them back."""
        before = self.gateway.put("before", "x")
        at = f"--revision={before}"
        with contextlib.suppress(GatewayError):  # etcd times out, and goes on
            self.delete(b"/k/")
        until("the keys are deleted", self.is_deleted, scaled(600))
        peaks = {"diff": self.peak("diff", at, "--values")}
        command(self.node, "snapshot", "save")
        self.node.ctl("compact", f"--command-timeout={scaled(60):g}s", str(before + 1))
        peaks["json"] = self.peak("diff", at, "--values", "--json")
        peaks["to"] = self.peak("diff", at, f"--to={before + 1}", "--values")
        span = f"--since={before + 1}", f"--until={before + 1}"
        peaks["history"] = self.peak("history", *span, "--values", "--json")
        peaks["restore"] = self.peak("restore", at, "--yes")
        print(f"\n{self.id()}: {peaks}", flush=True)  # noqa: T201 - for the manual
        self.assertLess(max(peaks.values()), MEGABYTES, peaks)
        keys = {"key": b64(b"/k/"), "range_end": b64(b"/k0"), "count_only": True}
        self.assertEqual(int(self.gateway.call("/v3/kv/range", **keys)["count"]), count)

    def is_deleted(self):
        """Whether etcd takes writes again."""
        with contextlib.suppress(GatewayError):
            return self.gateway.put("after", "x")

    def large_values(self, etcd, count, small=600) -> None:
        """They follow small ones, and so come as a surprise."""
        self.begin_without_log(etcd)
        self.write(numbered(small))
        for number in range(count):
            self.write({b"/k/large/%03d" % number: os.urandom(1_000_000)})
        at = f"--revision={self.gateway.put('kept', 'x')}"
        self.assertLess(self.peak("diff", at), MEGABYTES)
        self.undo(small + count)

    def test_large_values(self, etcd) -> None:
        """300 values of 1 MB are more than one answer of etcd may have."""
        self.large_values(etcd, 300)

    def test_largest_answer(self, etcd) -> None:
        """65 such values fit into 64 MiB."""
        self.large_values(etcd, 65)

    def test_large_pages(self, etcd) -> None:
        """So few of them allow large pages, of which one has them all."""
        self.large_values(etcd, 22, small=10_000)

    def test_many_of_both(self, etcd) -> None:
        """Many small keys alone allow no large page."""
        self.large_values(etcd, 300, small=20_000)

    def test_many_keys(self, etcd) -> None:
        """Two million keys."""
        self.begin_without_log(etcd)
        for part in range(200):
            self.write({b"/k/%03d/%04d" % (part, n): b"x" for n in range(10_000)})
        self.undo(2_000_000)
