"""
A cluster with as much data as this machine holds, from 4 GB to etcd's suggested 8 GB.

``LARGE_GB``, such as ``0.2``, sets another size. Each phase prints its time, and
the peak memory of the daemons so far.
"""

import json
import os
import re
import shutil
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from random import Random

from twisted.trial.unittest import SkipTest

from e2d.rpc import methods
from e2d.rpc.channel import open_channel
from e2d.rpc.errors import CallError
from tests.harness.nodes.cluster_node import UNSETTLED
from tests.harness.nodes.daemon import E2D
from tests.harness.snapshots.restores import (
    RestoreTestCase,
    lose,
    record_of,
    set_aside,
    start,
)
from tests.harness.watching import until
from tests.options import long, scaled

MB, GB = 10**6, 10**9

PATIENCE = scaled(3600)
"""Seconds for any wait, so that only the time limits of e2d itself are tested."""

VALUE_BYTES = 4000
BATCH_KEYS = 16
PAGE_BATCHES = 32


def largest_size() -> int:
    """The bytes of each member's database."""
    if "LARGE_GB" in os.environ:
        return int(float(os.environ["LARGE_GB"]) * GB)
    # Three members, two copies of a drill, and the store. Over 8 GB stay free.
    by_disk = (shutil.disk_usage("/tmp").free - 12 * GB) // 7  # noqa: S108 - as `Daemon`
    # etcd maps its whole database.
    by_memory = (proc_bytes("meminfo", "MemAvailable") - 3 * GB) // 3
    if min(by_disk, by_memory) < 4 * GB:
        raise SkipTest("needs 40 GB of disk and 15 GB of memory; or set LARGE_GB")
    return min(by_disk, by_memory, 8 * GB)


def proc_bytes(path: str, name: str) -> int:
    """A size in a file below ``/proc``."""
    text = Path("/proc", path).read_text()
    return int(re.search(rf"{name}:\s+(\d+) kB", text)[1]) * 1024


def key_of(batch: int, number: int = 0) -> bytes:
    """Keys sort by their numbers."""
    return b"large/%08d/%02d" % (batch, number)


def pairs_of(batch: int) -> list[tuple[bytes, bytes]]:
    """The keys and values of a transaction. A quarter of each value is random."""
    chance = Random(batch)
    return [
        (key_of(batch, number), chance.randbytes(VALUE_BYTES // 4).ljust(VALUE_BYTES))
        for number in range(BATCH_KEYS)
    ]


def connect(node):
    """A channel to its etcd, for a ``with`` block."""
    return closing(open_channel("127.0.0.1", node.client))


def call(channel, method, **fields):
    """Make a request, and repeat it while etcd is too busy."""

    def answered():
        try:
            return [channel.call_blocking(method, fields, PATIENCE, ())]
        except CallError as error:
            if not UNSETTLED.search(str(error)):
                raise
        return None

    return wait("etcd answers", answered)[0]


def write(channel, batch: int) -> int:
    """Write a batch, and return its revision."""
    puts = [{"request_put": {"key": k, "value": v}} for k, v in pairs_of(batch)]
    return call(channel, methods.TXN, success=puts).header.revision


def wait(what, condition):
    """As `until`, patiently."""
    return until(what, condition, PATIENCE, 1.0)


def backups(node):
    """The section ``snapshots`` of its status."""
    return wait(f"{node.name} answers", node.view)["snapshots"]


def database_bytes(node) -> int:
    """The size that its etcd reports."""
    with connect(node) as channel:
        return call(channel, methods.STATUS).dbSize


@long
class LargeTests(RestoreTestCase):
    """
    Three nodes with the change log on, and with e2d's default time limits.

    :ivar batches: those that the cluster has to hold.
    :ivar memory: for each node, the peak bytes of its daemon at each measurement.
    """

    def test_life_of_a_cluster(self) -> None:
        """No operation fails or loses a key, and no daemon grows with the data."""
        size = largest_size()
        self.begin()
        with self.phase("fill"):
            self.fill(0.95 * size)
        with self.phase("snapshot"):
            self.snapshot()
        with self.phase("fill the rest"):  # which drill and restore take from the log
            self.fill(size)
        with self.phase("drill"):
            self.drill()
        with self.phase("replacement"):
            self.replace()
        with self.phase("defragmentation"):
            self.defragment()
        with self.phase("comparison"):
            self.compare()
        with self.phase("total loss"):
            self.lose_all()
        with self.phase("comparison"):
            self.compare()
        self.assertLessEqual(self.growth(), 64 * MB, self.memory)

    def begin(self) -> None:
        """Form an empty cluster."""
        self.batches, self.memory = range(0), {}
        snapshot = {**self.directory(), "interval": "6h", "drill": {"enabled": False}}
        self.addCleanup(shutil.rmtree, self.store)
        self.large = self.backed_up(snapshot={**snapshot, "compression": True})
        self.large.keys["healthCheckInterval"] = None
        self.large.keys["gossip"]["profile"] = "lan"
        self.nodes = self.large.prepare(3)
        for node in self.nodes:
            etcd = node.keys["etcd"]
            # etcd would keep 15,000 large transactions in memory.
            etcd["extraArgs"]["snapshot-count"] = "2000"
            node.configure(etcd={**etcd, "quotaBackendBytes": "8GiB"})
        self.start(*self.nodes)

    def start(self, *nodes) -> None:
        """Start daemons, and wait until all three are voters."""
        start(*nodes)
        self.large.await_voters(*self.large.nodes, seconds=PATIENCE)
        self.measure()

    def measure(self) -> None:
        """Note the memory of the daemons. Call this before one is ended."""
        for node in self.nodes:
            self.assertNotIn("Traceback", node.log())
            peak = proc_bytes(f"{node.running.pid}/status", "VmHWM")
            self.memory.setdefault(node.name, []).append(peak)

    def growth(self) -> int:
        """The most that a daemon has needed beyond that of the empty cluster."""
        return max(max(peaks) - peaks[0] for peaks in self.memory.values())

    @contextmanager
    def phase(self, name):
        """Print the figures of a block."""
        began = time.perf_counter()
        yield
        seconds = time.perf_counter() - began
        self.measure()
        peaks = ", ".join(str(each[-1] // MB) for each in self.memory.values())
        print(  # noqa: T201
            f"\n{name}: {seconds:.0f} s; database"
            f" {database_bytes(self.nodes[0]) / GB:.2f} GB; daemons {peaks} MB; most"
            f" growth {self.growth() // MB} MB",
            end="",
            flush=True,
        )

    def command(self, node, *words) -> str:
        """The output of a command of e2d, which has to succeed."""
        done = node.run(*E2D, *words, "-c", str(node.config), seconds=PATIENCE)
        self.assertEqual(done.code, 0, done)
        return done.out

    def fill(self, size) -> None:
        """Write until the database has this size, and the log has stored it all."""
        leader = self.large.leader()
        with connect(leader) as channel, ThreadPoolExecutor(4) as pool:
            while True:
                more = range(len(self.batches), len(self.batches) + PAGE_BATCHES)
                self.revision = max(pool.map(partial(write, channel), more))
                self.batches = range(more.stop)
                if call(channel, methods.STATUS).dbSize >= size:
                    break

        def is_stored(node) -> bool:
            changes = backups(node)["changes"] or {}
            return (changes.get("revision") or 0) >= self.revision

        wait("the log has all changes", lambda: any(map(is_stored, self.nodes)))

    def snapshot(self) -> None:
        """Have a daemon take one: ``e2d snapshot save`` would do the work itself."""
        node = self.large.followers()[0]
        with socket.socket(socket.AF_UNIX) as control:
            control.settimeout(PATIENCE)
            control.connect(str(node.data / "e2d/e2d.sock"))
            control.sendall(b"POST /snapshot HTTP/1.0\r\nContent-Length: 0\r\n\r\n")
            self.assertIn(b" 200 ", control.recv(4096))
        shown = json.loads(self.command(node, "snapshot", "show", "--json"))
        self.assertGreaterEqual(shown["revision"], self.revision)

    def drill(self) -> None:
        """Restart the daemons with drills switched on. The first one has to pass."""
        snapshot = self.nodes[0].keys["snapshot"]
        for node in self.nodes:
            node.kill()
            node.configure(snapshot={**snapshot, "drill": {"delay": "20s"}})
        self.start(*self.nodes)

        def passed() -> bool:
            for node in self.nodes:
                self.assertNotRegex(node.log(), "drill (failed|was skipped)")
            return all(backups(each)["drill"]["verified"] for each in self.nodes)

        wait("a drill has passed", passed)
        for node in self.nodes:
            node.configure(snapshot=snapshot)

    def replace(self) -> None:
        """An empty machine takes a follower's place, at the first attempt."""
        node = self.large.followers()[0]
        before = node.identity()
        lose(node)
        self.start(node)
        self.assertNotEqual(node.identity(), before)
        self.assertEqual(set_aside(node), [])

    def defragment(self) -> None:
        """Each member is stopped for it, and keeps its membership."""
        before = [each.identity() for each in self.nodes]
        # A new member causes a snapshot, and its hash stalls the member that gives it.
        self.large.await_looks(3, *self.nodes)
        wait(
            "no snapshot is being taken",
            lambda: not any(backups(each)["taking"] for each in self.nodes),
        )
        self.large.await_looks(3, *self.nodes)
        self.command(self.nodes[0], "defrag", "--yes")
        self.assertEqual([each.identity() for each in self.nodes], before)
        for node in self.nodes:
            self.assertEqual(node.status()["space"]["defrags"]["offline"], 1)

    def lose_all(self) -> None:
        """Empty machines restore the cluster by themselves."""
        self.fill(0)
        lose(*self.nodes)
        self.start(*self.nodes)
        wait(
            "the restore has ended",
            lambda: not any(record_of(each).phase for each in self.nodes),
        )

    def compare(self) -> None:
        """One member has each value that was written, and the others have its hash."""
        with connect(self.nodes[0]) as channel:
            for first in self.batches[::PAGE_BATCHES]:
                end = first + PAGE_BATCHES
                page = call(
                    channel, methods.RANGE, key=key_of(first), range_end=key_of(end)
                )
                found = [(each.key, each.value) for each in page.kvs]
                written = [p for batch in range(first, end) for p in pairs_of(batch)]
                self.assertTrue(found == written, f"batches {first} to {end} differ")

        def hash_of(node, revision):
            with connect(node) as channel:
                call(channel, methods.RANGE, key=b"mark")  # waits for the revision
                answer = call(channel, methods.HASH_KV, revision=revision)
            return answer.compact_revision, answer.hash

        def comparable():  # they are not if a compaction comes between them
            answer = json.loads(self.nodes[0].ctl("put", "mark", "x", "-w", "json"))
            ask = partial(hash_of, revision=answer["header"]["revision"])
            with ThreadPoolExecutor() as pool:
                hashes = set(pool.map(ask, self.nodes))
            return len(dict(hashes)) == 1 and hashes

        self.assertEqual(len(wait("the hashes are comparable", comparable)), 1)
