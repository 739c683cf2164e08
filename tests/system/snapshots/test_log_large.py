"""The change log takes changes of any size, and leaves etcd its disk."""

import os
import re
import shutil
import signal
from contextlib import contextmanager
from pathlib import Path

from e2d.snapshots.restoring.drill.room import free_room
from tests.archive.bbolt.databases import rows_of
from tests.harness.clients.load import Gateway
from tests.harness.etcd.lines import on_newest_line
from tests.harness.machines.disks import small_disk
from tests.harness.nodes.clusters import FORMING
from tests.harness.snapshots.change_log import LOGGED
from tests.harness.snapshots.undoing import UndoCase
from tests.harness.watching import until
from tests.options import long, scaled

MB = 1_000_000


class LargeCase(UndoCase):
    """One node."""

    timeout = 1800

    def values(self, count, size=MB):
        """Write values that do not compress, and return the last revision."""
        return max(self.write({b"/k/%d" % n: os.urandom(size)}) for n in range(count))

    def snapshots(self):
        """How many the store has. A gap brings another one."""
        return len(list(self.store.glob("*/*/*.snap")))


@on_newest_line
class LargeChangeTests(LargeCase):
    """All of a change falls between two turns of the log."""

    def memory(self, name):
        """Of the daemon, in bytes."""
        status = Path(f"/proc/{self.node.process.pid}/status").read_text()
        return int(re.search(rf"{name}:\s+(\d+)", status)[1]) * 1024

    @contextmanager
    def at_once(self, seconds=FORMING):
        """The log has what is written inside, with no gap and in little memory."""
        self.stored(self.gateway.put("before", "x"), self.node)
        memory, snapshots = self.memory("VmRSS"), self.snapshots()
        os.kill(self.node.process.pid, signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(self.node.process.pid, signal.SIGCONT)
        self.stored(self.gateway.put("after", "x"), self.node, seconds=seconds)
        self.assertEqual(self.snapshots(), snapshots)
        self.assertLess(self.memory("VmHWM") - memory, 64 * MB)

    def assert_exact(self):
        """A restore from the log has the rows that etcd has."""
        fetched, _ = self.fetch(self.node)
        saved = os.path.abspath(self.mktemp())
        self.node.ctl("snapshot", "save", saved)
        ours, theirs = (rows_of(Path(each).read_bytes()) for each in (fetched, saved))
        self.assertTrue(ours == theirs)

    def test_burst(self, etcd) -> None:
        """70 values of 1 MB. Their history is read from the log, which spares etcd."""
        self.begin(etcd, snapshot=self.sealed())
        with self.at_once():
            self.values(70)
        self.assert_exact()
        found = self.told("history", "--prefix=/k/", "--limit=1000")
        self.assertEqual(len(found["changes"]), 70)
        self.assertNotIn("cluster", [each["source"] for each in found["sources"]])

    @long
    def test_huge_delete(self, etcd) -> None:
        """The keys alone have 300 MB."""
        self.begin(etcd, snapshot=self.sealed())
        for _ in range(300):
            self.write({b"/k/" + os.urandom(1000): b"" for _ in range(1000)})
        with self.at_once():
            self.delete(b"/k/")
        self.assert_exact()
        found = self.told("history", "--prefix=/k/")
        self.assertEqual(found["changes"][-1]["deletes"], 300_000)

    @long
    def test_fragments(self, etcd) -> None:
        """More than the 2 GiB that etcd sends in one message."""
        if free_room("/").memory_bytes < 12_000 * MB:
            self.skipTest("it needs 12 GB of memory")
        flags = {"max-request-bytes": str(4 * MB)}
        self.begin(etcd, quotaBackendBytes="4GiB", extraArgs=flags)
        with self.at_once(
            seconds=scaled(600)
        ):  # syncs wait behind gigabytes of etcd's writes
            for _ in range(740):
                self.write({b"/k/1": bytes(1_500_000), b"/k/2": bytes(1_500_000)})
        found = self.told("history", "--prefix=/k/", "--limit=1000")
        self.assertEqual([each["puts"] for each in found["changes"]], [2] * 740)


@on_newest_line
class SpoolRoomTests(LargeCase):
    """The data directory has a small disk of its own."""

    def test_store_away(self, etcd) -> None:
        """The spool gives its room back, and takes none of etcd's last megabytes."""
        snapshot = {**self.directory(), **LOGGED}
        cluster = self.backed_up(
            etcd, requiredClusterSize=1, discovery=None, snapshot=snapshot
        )
        node = self.node = cluster.add("n1")
        with small_disk(node, 600) as filler:
            node.serve()
            self.gateway = Gateway(node.client)
            self.addCleanup(self.gateway.close)
            self.stored(self.gateway.put("first", "x"), node)
            self.stored(self.gateway.put("logged", "x"), node)
            [log] = self.store.glob("*/*/changes")
            away = log.rename(self.mktemp())
            log.touch()
            spool = node.data / "e2d" / "changes"
            self.values(2, 100_000)
            until("segments wait", lambda: any(spool.iterdir()))

            filler.write_bytes(bytes(shutil.disk_usage(spool).free - 20 * MB))
            until("the spool gives way", lambda: not any(spool.iterdir()))
            last = self.values(120, 100_000)

            log.unlink()
            away.rename(log)
            self.stored(last, node)
            self.assertEqual((self.snapshots(), self.fetch(node)[1]), (1, last))
