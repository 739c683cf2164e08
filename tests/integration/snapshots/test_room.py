"""What e2d writes leaves etcd its room: on the disk, and in its quota."""

import os
from contextlib import closing

from e2d.support.files import spare_bytes
from tests.harness.clients.load import Gateway
from tests.harness.etcd.lines import on_newest_line
from tests.harness.machines.disks import mount_disk, small_disk
from tests.harness.snapshots.restores import command, start
from tests.harness.snapshots.undoing import UndoCase, numbered
from tests.harness.watching import until
from tests.options import long

MIB = 1024 * 1024


@on_newest_line
class DiskTests(UndoCase):
    """One node on a small disk."""

    def begin_small(self, etcd, store) -> None:
        """Its store is at a path below the node's directory."""
        node = self.cluster(etcd, requiredClusterSize=1, discovery=None).add("n1")
        self.node, self.filler = node, self.enterContext(small_disk(node, 1024))
        self.store = node.root / store
        self.store.mkdir()
        node.configure(snapshot={"file": f"file://{self.store}/", "interval": "1h"})
        node.serve()
        self.gateway = self.enterContext(closing(Gateway(node.client)))
        self.stored(self.gateway.put("first", "x"), node)

    def leave(self, spare) -> None:
        """Fill the disk, but for the reserve and so many bytes."""
        with self.filler.open("wb") as file:
            size = spare_bytes(str(self.filler.parent)) - spare
            os.posix_fallocate(file.fileno(), 0, size)

    def test_store_and_fetch(self, etcd) -> None:
        """They stop on etcd's disk. A smaller disk elsewhere may be filled."""
        self.begin_small(etcd, "disk/store")
        self.leave(-200 * MIB)
        output = self.filler.with_name("fetched")
        for words in (["save"], ["fetch", f"--output={output}"]):
            refused = command(self.node, "snapshot", *words, code=1)
            self.assertIn("leaves 256 MiB to etcd", refused.err)
        self.assertEqual(list(output.parent.glob("*fetched*")), [])
        other = mount_disk(self, self.node.root / "other", 10)
        command(self.node, "snapshot", "fetch", f"--output={other}/fetched")
        self.filler.unlink()
        self.stored(self.gateway.put("last", "x"), self.node)

    @long
    def test_restore(self, etcd) -> None:
        """Beside an etcd that serves, a restore needs the reserve as well."""
        self.begin_small(etcd, "store")
        path, _ = self.fetch(self.node)
        self.leave(10 * MIB)
        for source in ([path], []):
            words = ("snapshot", "restore", *source, "--yes")
            refused = command(self.node, *words, code=1)
            self.assertIn("restoring needs 384 MiB", refused.err)
        self.assertEqual(self.gateway.get("first"), "x")

    @long
    def test_drill_with_log(self, etcd) -> None:
        """No manifest says how much the change log adds, but it counts."""
        self.begin_small(etcd, "store")
        for key in numbered(12):
            revision = self.write({key: bytes(MIB)})
        self.stored(revision, self.node)
        self.leave((192 + 20) * MIB)
        words = ("snapshot", "verify", "--drill", f"--revision={revision}")
        refused = command(self.node, *words, code=1)
        self.assertIn("of free disk", refused.err)
        self.assertNotIn("restoring", refused.err)

    @long
    def test_drill_on_own_disk(self, etcd) -> None:
        """A disk that is mounted for drills is the one that is measured."""
        self.begin_small(etcd, "store")
        mount_disk(self, self.node.data / "e2d/drill", 500)
        self.leave(10 * MIB)
        command(self.node, "snapshot", "verify", "--drill")


@on_newest_line
class QuotaTests(UndoCase):
    """A quota of 64 MiB, and files of 40 MiB whose free pages are scattered."""

    def scatter(self, etcd, size):
        """Lose 130 values of 200 kB. Return the nodes, and the words that undo it."""
        # With a snapshot each second, retention would soon delete the one to undo from.
        hourly = {"interval": "1h", "continuous": {"enabled": False}}
        cluster = self.backed_up(
            etcd,
            requiredClusterSize=size,
            etcd={"binary": etcd.binary("etcd"), "quotaBackendBytes": "64MiB"},
            snapshot=self.directory() | hourly,
        )
        nodes = cluster.prepare(size)
        start(*nodes)
        cluster.await_voters(*cluster.nodes)
        self.node = nodes[0]
        self.node.e2d("pause")
        self.gateway = self.enterContext(closing(Gateway(self.node.client)))
        for key in numbered(130):
            revision = self.write({key: bytes(200_000)})
        command(self.node, "snapshot", "save")
        self.node.ctl("compact", "--physical", str(self.delete(b"/k/")))
        for each in nodes:
            each.ctl("defrag")
        names = (b"/%d/%d" % (n % 20 < 8, n) for n in range(5000))
        self.write(dict.fromkeys(names, bytes(8000)))
        self.node.ctl("compact", "--physical", str(self.delete(b"/1/")))
        until("etcd has counted the free pages", self.has_free_pages)
        return nodes, ("restore", "--prefix=/k/", f"--revision={revision}", "--yes")

    def has_free_pages(self):
        """Etcd counts them after a write."""
        self.gateway.put("count", "x")
        status = self.gateway.call("/v3/maintenance/status")
        return int(status["dbSizeInUse"]) < 28 * MIB

    def test_file(self, etcd) -> None:
        """Nothing is written, and the advice works."""
        _, words = self.scatter(etcd, 1)
        self.assertIn("e2d defrag", self.keys(*words, code=1).err)
        self.assertEqual(self.content(b"/k/"), {})
        self.node.e2d("resume")
        command(self.node, "defrag", "--yes")
        self.assertEqual(self.told(*words)["counts"]["put_back"], 130)
        self.node.ctl("put", "more", "x")

    @long
    def test_other_member(self, etcd) -> None:
        """Any member's file would raise the alarm. A dead member is no obstacle."""
        nodes, words = self.scatter(etcd, 3)
        for each in nodes[:2]:
            each.ctl("defrag")
        self.assertIn("e2d defrag", self.keys(*words, code=1).err)
        nodes[2].stop()
        self.assertEqual(self.told(*words)["counts"]["put_back"], 130)
